import logging

import pytest
from tests.support.clients.kafka_messages import build
from tests.support.in_process.handlers import CONTEXT
from tests.unit.node.api.kafka.handlers.responses import error, pick

from odradek.node.requests.router import after
from odradek.proto.kafka.messages.configs import IncrementalAlterConfigsRequest

PACKAGE, MODULE = "odradek.node.replication", "odradek.node.replication.isr_tracker"
SET, DELETE, APPEND = 0, 1, 2


@pytest.fixture(autouse=True)
def _levels_are_restored(caplog):
    caplog.set_level(logging.NOTSET, PACKAGE)
    caplog.set_level(logging.INFO)


def loggers(*changes, node="1"):
    configs = [dict(zip(("name", "value", "config_operation"), one, strict=False)) for one in changes]
    return {"resource_type": 8, "resource_name": node, "configs": configs}


async def alter(kafka, *resources, **more):
    return (await kafka.ask("INCREMENTAL_ALTER_CONFIGS", resources=list(resources), **more)).responses


async def levels(kafka):
    asked = {"resource_type": 8, "resource_name": "1", "configuration_keys": ["root", MODULE]}
    (result,) = (await kafka.ask("DESCRIBE_CONFIGS", resources=[asked])).results
    assert pick(result.configs, "name config_source") == [("root", 6), (MODULE, 6)]
    return pick(result.configs, "value")


async def test_a_level_holds_for_the_loggers_below_until_it_is_deleted_and_is_not_stored(kafka, caplog):
    index = kafka.node.image.applied_index
    assert error(await alter(kafka, loggers((PACKAGE, "DEBUG")), validate_only=True)) == ["NONE"]
    assert await levels(kafka) == ["INFO", "INFO"]
    assert error(await alter(kafka, loggers((PACKAGE, "TRACE"), ("root", "WARN")))) == ["NONE"]
    assert await levels(kafka) == ["WARN", "TRACE"] and logging.getLogger(MODULE).isEnabledFor(logging.DEBUG)
    assert f"User:ANONYMOUS sets the log level of {PACKAGE} to TRACE" in caplog.text
    assert error(await alter(kafka, loggers((PACKAGE, None, DELETE)))) == ["NONE"]
    assert await levels(kafka) == ["WARN", "WARN"] and kafka.node.image.applied_index == index


async def test_a_wrong_change_gets_kafkas_error_and_stops_the_others_of_its_resource(kafka):
    good = (PACKAGE, "DEBUG")
    for resource, expected, says in (
        (loggers(good, ("kafka.server", "INFO")), "INVALID_CONFIG", "there is no logger kafka.server"),
        (loggers(good, ("node.replication", "INFO")), "INVALID_CONFIG", f"did you mean {PACKAGE}?"),
        (loggers(good, ("root", "debug")), "INVALID_CONFIG", "expected one of TRACE, DEBUG"),
        (loggers(good, ("root", None)), "INVALID_REQUEST", "can only be set to a value"),
        (loggers(good, ("root", "INFO", APPEND)), "INVALID_REQUEST", "can only be set to a value"),
        (loggers(good, ("root", None, DELETE)), "INVALID_REQUEST", "cannot be deleted"),
        (loggers(good, good), "INVALID_REQUEST", "more than once"),
        (loggers(good, node="2"), "INVALID_REQUEST", "this is broker 1"),
        (loggers(good, node=""), "INVALID_REQUEST", "this is broker 1"),
    ):
        (result,) = await alter(kafka, resource)
        assert error(result) == expected and says in result.error_message
    assert error(await alter(kafka, loggers(good), loggers(good))) == ["INVALID_REQUEST"] * 2
    assert await levels(kafka) == ["INFO", "INFO"]


async def test_one_request_changes_loggers_and_stored_configs(kafka):
    await kafka.create("t")
    change = {"resource_type": 2, "configs": [{"name": "retention.ms", "value": "5"}]}
    resources = [
        change | {"resource_name": "no"},
        loggers((PACKAGE, "ERROR")),
        change | {"resource_name": "t"},
    ]
    request = build(IncrementalAlterConfigsRequest, {"resources": resources})
    results = (await kafka.node.router.send(CONTEXT, request, after(10))).responses
    assert pick(results, "resource_name") == ["no", "1", "t"]
    assert error(results) == ["UNKNOWN_TOPIC_OR_PARTITION", "NONE", "NONE"]
    assert await levels(kafka) == ["INFO", "ERROR"] and kafka.node.image.config(2, "t") == {
        "retention.ms": "5"
    }
