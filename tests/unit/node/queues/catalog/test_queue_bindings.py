"""Changes of a queue's bindings, on a node in virtual time."""

import asyncio

import pytest
from tests.support.in_process.queue_worker import Queue
from tests.support.in_process.stream_node import on_node

from odradek.node.api.grpc.refusal import StatusError
from odradek.proto.kafka.errors import ErrorCode as E


async def bindings(queue):
    return (await queue.ask("describe")).queue.topics[0].bindings


@pytest.mark.ci
@pytest.mark.parametrize("old", [[], ["a", "b"]])
@pytest.mark.parametrize(
    ("verb", "fields"), [("create", {"bindings": ["b", "c"]}), ("bind", {"add": ["b", "c"], "remove": ["a"]})]
)
@on_node
async def test_the_number_is_what_is_dropped_also_of_the_records_taken_ahead(node, old, verb, fields):
    queue = await Queue(node.services).create(bindings=old)
    for route in "ababc":
        await queue.publish(*[route.encode()] * 20, route=route)
    await queue.publish(b"later", route="a", delay_ms=60_000)
    worker = await queue.worker(credit=1)
    await worker.message(1)
    await worker.close()
    before = await queue.counts()
    assert (await queue.ask("bind", add=["b"], replace=True, validate_only=True)).dropped == (
        40 if old else 60
    )
    assert await queue.counts() == before
    assert (await queue.ask(verb, **fields)).dropped == 40 and await queue.counts() == {"ready": 61}
    assert await queue.discards() == {"unbound": 40}
    worker = await queue.worker(credit=100)
    await worker.message(61)
    assert worker.values.count(b"a") == 1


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
async def test_a_silent_leader_makes_the_number_unknown(node):
    queue = await Queue(node.services).create()
    node.errors["ManageSharePartition"] = [E.KAFKA_STORAGE_ERROR] * 3
    assert not (await queue.ask("bind", add=["a"])).HasField("dropped") and await bindings(queue) == ["a"]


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
    assert (bound.dropped, bound.missing) == (0, ["typo"])
