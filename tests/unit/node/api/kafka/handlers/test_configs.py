import pytest
from tests.unit.node.api.kafka.handlers.responses import error, pick

from odradek.node.config.node_config import ConfigSource

TOPIC, BROKER, LOGGER, METRICS, GROUP = 2, 4, 8, 16, 32
SESSION = "consumer.session.timeout.ms"


def resource(kind, name, config=None, value=None):
    named = {"resource_type": kind, "resource_name": name}
    return named if config is None else {**named, "configs": [{"name": config, "value": value}]}


async def alter(kafka, *resources, api="INCREMENTAL_ALTER_CONFIGS", **more):
    return (await kafka.ask(api, resources=list(resources), **more)).responses


async def describe(kafka, kind, name, *keys, **more):
    resources = [{**resource(kind, name), "configuration_keys": list(keys)}]
    return (await kafka.ask("DESCRIBE_CONFIGS", resources=resources, **more)).results[0]


@pytest.mark.parametrize(
    ("kind", "name", "config", "before", "source"),
    [
        (TOPIC, "t", "segment.ms", [("604800000", 5)], ConfigSource.DYNAMIC_TOPIC_CONFIG),
        (BROKER, "1", "message.max.bytes", [("1048588", 5)], ConfigSource.DYNAMIC_BROKER_CONFIG),
        (BROKER, "", "message.max.bytes", [], ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG),
        (GROUP, "g", SESSION, [("46000", 4)], ConfigSource.DYNAMIC_GROUP_CONFIG),
        (METRICS, "m", "interval.ms", [("300000", 5)], ConfigSource.DYNAMIC_CLIENT_METRICS_CONFIG),
    ],
)
async def test_a_config_is_described_with_its_source(start, kind, name, config, before, source):
    kafka = await start({f"group.{SESSION}": 46000})
    await kafka.create("t")
    for validate_only, expected in ((True, before), (False, [("50000", source)])):
        assert error(
            await alter(kafka, resource(kind, name, config, "50000"), validate_only=validate_only)
        ) == ["NONE"]
        found = await describe(kafka, kind, name, config, "nope", include_synonyms=True)
        assert pick(found.configs, "value config_source") == expected
    assert pick(found.configs[0].synonyms[0], "name value source") == (config, "50000", source)


async def test_defaults_of_topics_follow_the_broker_and_details_come_on_request(kafka):
    await kafka.create("t")
    every = (await describe(kafka, TOPIC, "t")).configs
    assert len(every) == 37 and not any(one.synonyms or one.documentation for one in every)
    await alter(kafka, resource(BROKER, "", "log.retention.ms", "7"))
    (one,) = (await describe(kafka, TOPIC, "t", "retention.ms", include_documentation=True)).configs
    assert pick(one, "value config_type read_only") == ("7", 5, False) and one.documentation


async def test_a_broker_describes_its_logger_and_hides_its_secrets(kafka):
    name = "listener.name.internal.ssl.keystore.password"
    await alter(kafka, resource(BROKER, "1", name, "hush"))
    found = await describe(kafka, BROKER, "1", include_synonyms=True, include_documentation=True)
    assert (name, None, True) in pick(found.configs, "name value is_sensitive") and "hush" not in repr(found)
    assert ("node.id", True) in pick(found.configs, "name read_only")
    assert pick((await describe(kafka, LOGGER, "1")).configs, "name value config_source") == [
        ("root", "INFO", 6)
    ]


async def test_resources_that_cannot_be_described(kafka):
    for expected, resources in {
        "UNKNOWN_TOPIC_OR_PARTITION": [(TOPIC, "no")],
        "INVALID_TOPIC_EXCEPTION": [(TOPIC, "n o"), (TOPIC, "")],
        "INVALID_REQUEST": [
            (BROKER, "2"),
            (LOGGER, "x"),
            (LOGGER, ""),
            (GROUP, ""),
            (METRICS, ""),
            (-1, "x"),
        ],
    }.items():
        for kind, name in resources:
            found = await describe(kafka, kind, name)
            assert pick(found, "resource_type resource_name configs") == (kind, name, [])
            assert error(found) == expected and found.error_message


async def test_alter_configs_replaces_all_and_the_incremental_form_has_operations(kafka):
    await kafka.create("t", configs={"flush.ms": "9"})
    asked = [(BROKER, "9"), (TOPIC, "t"), (LOGGER, "1"), (TOPIC, "no")]
    found = await alter(kafka, *(resource(*one, "retention.ms", "5") for one in asked), api="ALTER_CONFIGS")
    assert pick(found, "resource_type resource_name") == asked
    assert error(found) == ["INVALID_REQUEST", "NONE", "INVALID_REQUEST", "UNKNOWN_TOPIC_OR_PARTITION"]
    append = {"name": "cleanup.policy", "config_operation": 2, "value": "compact"}
    await alter(kafka, {**resource(TOPIC, "t"), "configs": [append]})
    assert kafka.node.image.config(TOPIC, "t") == {"retention.ms": "5", "cleanup.policy": "delete,compact"}


async def test_a_forwarded_change_may_name_only_the_broker_that_received_it(kafka):
    await kafka.register(2)
    changes = [resource(BROKER, name, "log.cleaner.threads", "2") for name in ("1", "2", "")]
    found = await alter(kafka, *changes, context={"received_by": 2})
    assert error(found) == ["INVALID_REQUEST", "NONE", "NONE"]
    assert "broker 2: send requests for broker '1'" in found[0].error_message


async def test_resources_are_listed_by_type(kafka):
    await kafka.create("t")
    await alter(kafka, resource(GROUP, "g", SESSION, "50000"), resource(METRICS, "m", "interval.ms", "1000"))
    every = [(TOPIC, "t"), (BROKER, "1"), (LOGGER, "1"), (METRICS, "m"), (GROUP, "g")]
    for version, kinds, expected in (
        (0, [], [(METRICS, "m")]),
        (1, [], every),
        (1, [TOPIC, TOPIC], every[:1]),
    ):
        response = await kafka.ask("LIST_CONFIG_RESOURCES", version, resource_types=kinds)
        assert pick(response.config_resources, "resource_type resource_name") == expected
    assert error(await kafka.ask("LIST_CONFIG_RESOURCES", resource_types=[TOPIC, 3])) == "UNSUPPORTED_VERSION"
