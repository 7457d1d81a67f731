"""Changes of a queue's bindings, on a node in virtual time."""

import asyncio

import pytest
from tests.support.in_process.queue_worker import Queue
from tests.support.in_process.stream_node import on_node

from odradek.node.api.grpc.refusal import StatusError, check
from odradek.node.controller.configs.configs import ConfigOperation
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.configs import IncrementalAlterConfigsRequest
from odradek.proto.queue_configs import BINDINGS


async def bindings(queue):
    return (await queue.ask("describe")).queue.topics[0].bindings


async def configure(queue, operation, value):
    """Changes the bindings as a Kafka client does."""
    asked = IncrementalAlterConfigsRequest()
    configs = [asked.AlterableConfig(name=BINDINGS, config_operation=operation, value=value)]
    asked.resources = [asked.AlterConfigsResource(resource_type=32, resource_name="q", configs=configs)]
    (result,) = (await queue.call().send(asked)).responses
    check(result.error_code, result.error_message)


ONLY_B = {
    "create": lambda queue: queue.ask("create", bindings=["b"]),
    "create by config": lambda queue: queue.ask("create", configs={BINDINGS: "q:b"}),
    "bind": lambda queue: queue.ask("bind", add=["b"], replace=True),
    "dry run": lambda queue: queue.ask("bind", add=["b"], replace=True, validate_only=True),
    "set": lambda queue: configure(queue, ConfigOperation.SET, "q:b"),
}


@pytest.mark.parametrize("old", [pytest.param([], marks=pytest.mark.ci), ["a", "b"]])
@pytest.mark.parametrize("door", ONLY_B)
@on_node
async def test_bindings_that_would_drop_waiting_messages_are_refused(node, old, door):
    queue = await Queue(node.services).create(bindings=old)
    for route in "abab":
        await queue.publish(*[route.encode()] * 20, route=route)
    await queue.publish(b"later", route="a", delay_ms=60_000)
    worker = await queue.worker(credit=1)  # the leader takes further records ahead
    await worker.message(1)
    await worker.close()
    before = await queue.counts()
    with pytest.raises(StatusError, match=r"POLICY_VIOLATION: .* would drop 40 waiting messages"):
        await ONLY_B[door](queue)
    assert (await bindings(queue), await queue.counts()) == (old, before)
    await queue.ask("purge")
    await ONLY_B[door](queue)


@on_node
async def test_a_pattern_goes_if_no_waiting_message_needs_it(node):
    queue = await Queue(node.services).create(bindings=["a.x", "b"])
    await queue.publish(b"1", route="a.x")
    with pytest.raises(StatusError, match="would drop 1 waiting message of"):
        await configure(queue, ConfigOperation.SUBTRACT, "q:a.x")
    await configure(queue, ConfigOperation.SUBTRACT, "q:b")
    await queue.ask("bind", add=["a.*"], remove=["a.x"])
    assert (await bindings(queue), await queue.counts()) == (["a.*"], {"ready": 1})


@on_node
async def test_changes_at_once_all_count_and_leave_a_binding(node):
    queue = await Queue(node.services).create(bindings=["a"])
    await asyncio.gather(*(queue.ask("bind", add=[one]) for one in "bc"))
    assert await bindings(queue) == ["a", "b", "c"]
    done = await asyncio.gather(*(queue.ask("bind", remove=[one]) for one in "abc"), return_exceptions=True)
    assert (
        await bindings(queue) == [one for one, end in zip("abc", done) if isinstance(end, StatusError)] != []
    )


@on_node
async def test_with_a_silent_leader_a_pattern_can_only_be_added(node):
    queue = await Queue(node.services).create(bindings=["a"])
    node.errors["ManageSharePartition"] = [E.KAFKA_STORAGE_ERROR] * 100
    assert not (await queue.ask("bind", add=["b"])).HasField("added")
    with pytest.raises(StatusError, match="cannot count"):
        await queue.ask("bind", remove=["a"])
    assert await bindings(queue) == ["a", "b"]


@on_node
async def test_a_wrong_change_is_refused(node):
    queue = await Queue(node.services).create(bindings=["a"])
    for fields, text in [
        ({"queue": "x"}, "no queue"),
        ({"topic": "t"}, "does not read"),
        ({"add": ["a*"]}, "whole words"),
        ({"replace": True}, "every message"),
    ]:
        with pytest.raises(StatusError, match=text):
            await queue.ask("bind", **fields)


@pytest.mark.ci
@pytest.mark.parametrize("has_worked", [False, True])
@on_node
async def test_a_new_binding_counts_the_earlier_messages_that_it_adds(node, has_worked):
    queue = await Queue(node.services).create(bindings=["a"])
    for route in "bac":
        await queue.publish(b"1", b"2", route=route)
    if has_worked:
        await (await queue.worker(credit=2)).message(2)
    await queue.publish(b"later", route="b", delay_ms=60_000)
    before = sum((await queue.counts()).values())
    bound = await queue.ask("bind", add=["b"], remove=["typo"])
    assert bound.added == sum((await queue.counts()).values()) - before == (1 if has_worked else 3)
    assert bound.missing == ["typo"]
