"""ShareFetch and ShareAcknowledge as frames of a connection, where they pass the router by."""

import asyncio
from dataclasses import replace

import pytest
from tests.support.clients.kafka_messages import build
from tests.support.in_process.handlers import CONTEXT
from tests.support.in_process.share_members import ACCEPT, RELEASE, ShareMember, counts, make_queue, publish
from tests.support.security.kafka_permissions import AUTHORIZER, grant, revoke
from tests.unit.node.api.kafka.handlers.responses import error

from odradek.node.api.kafka.session import KafkaSession
from odradek.node.queues.leader import acquiring, partition
from odradek.proto.kafka.api import ApiKey, request_class, response_class
from odradek.proto.kafka.codec import decode_exactly
from odradek.proto.kafka.headers import RequestHeader, encode_request_frame


class Wire:
    """A connection, which a `ShareMember` can use in place of `Kafka`."""

    def __init__(self, kafka, version=2, *, has_fast_paths=True, **context):
        self.node, self.version, self.written = kafka.node, version, asyncio.Queue()
        routes = self.node.router.routes()
        if not has_fast_paths:
            routes = {key: route._replace(fast_path=None) for key, route in routes.items()}
        self.session = KafkaSession(self, routes, lambda *_: replace(CONTEXT, **context))

    def write(self, buffers):
        self.written.put_nowait(b"".join(buffers))

    async def ask(self, api, context=(), **fields):
        key = ApiKey[api]
        frame = encode_request_frame(
            RequestHeader(key, self.version, 7, "a"), build(request_class(key), fields)
        )
        self.session.receive(memoryview(b"".join(frame))[4:])
        self.frame = await asyncio.wait_for(self.written.get(), 10)
        return decode_exactly(response_class(key), self.version, self.frame, 9)


@pytest.mark.parametrize(("version", "size", "batches"), [(1, 0, 0), (2, 1, 1), (1, 70_000, 1), (2, 9, 130)])
async def test_the_fast_path_and_the_handler_give_the_same_bytes(kafka, version, size, batches):
    t, u = await kafka.create("t", (1,), (1,)), await kafka.create("u")
    for _ in range(batches):
        await publish(kafka, {}, value=bytes(size))
    named = [
        {"topic_id": topic, "partitions": [{"partition_index": at}]} for topic, at in [(t, 0), (u, 0), (t, 1)]
    ]
    frames = []
    for group_id in "fast", "general":
        await make_queue(kafka, group_id=group_id, partitions=(0, 1))
        wire = Wire(kafka, version, has_fast_paths=group_id == "fast")
        limits = {"max_records": 500, "batch_size": 1, "min_bytes": 1, "max_wait_ms": batches and 5000}
        response = await wire.ask("SHARE_FETCH", group_id=group_id, member_id="a", topics=named, **limits)
        assert len(response.responses[0].partitions[0].acquired_records) == batches
        frames.append(wire.frame)
    assert frames[0] == frames[1]


async def test_a_connection_loses_its_permissions_at_once(start):
    kafka = await start(AUTHORIZER)
    await kafka.create("t")
    await make_queue(kafka)
    await publish(kafka, {}, {}, {})
    wire = Wire(kafka, **await grant(kafka.node, "alice", "READ GROUP q", "READ TOPIC t"))
    member = ShareMember(wire)
    assert await member.offsets(2) == [0, 1] and await member.acknowledge((0, 0, ACCEPT)) == "NONE"
    assert error(await ShareMember(wire, group_id="r").ask("SHARE_FETCH", [])) == "GROUP_AUTHORIZATION_FAILED"
    await revoke(kafka.node, "alice")
    await grant(kafka.node, "alice", "READ GROUP q")
    (answer,) = (await member.ask("SHARE_FETCH", [], max_records=1)).responses[0].partitions
    assert (error(answer), answer.acquired_records) == ("TOPIC_AUTHORIZATION_FAILED", [])
    assert await member.acknowledge((1, 1, ACCEPT)) == "TOPIC_AUTHORIZATION_FAILED"
    await revoke(kafka.node, "alice")
    assert error(await member.ask("SHARE_FETCH", [])) == "GROUP_AUTHORIZATION_FAILED"


async def test_the_fetch_of_a_closed_connection_acquires_nothing(indexed):
    await make_queue(indexed)
    parked = asyncio.create_task(ShareMember(wire := Wire(indexed)).fetch())
    await indexed.until(wire.session.unanswered)
    wire.session.closed()
    parked.cancel()
    await publish(indexed, {})
    assert await counts(indexed, "ready acquired") == (1, 0)


async def test_a_partition_that_was_empty_is_looked_at_after_a_change(any_topic, monkeypatch):
    monkeypatch.setattr(acquiring, "_KEPT_MS", 600_000)
    for module in acquiring, partition:
        monkeypatch.setattr(module, "EMPTY_MS", 600_000)
        monkeypatch.setattr(module, "WRITE_WITHIN_MS", 600_000)
    await make_queue(any_topic)
    member = ShareMember(Wire(any_topic))
    assert await member.nothing()
    await publish(any_topic, {})
    assert await member.fetch(wait_ms=60_000) == [(0, 1)]
    assert await member.nothing()
    assert await member.fetch(wait_ms=60_000, acks=[(0, 0, RELEASE)]) == [(0, 2)]


@pytest.mark.parametrize("count", [126, 127])
async def test_a_response_has_as_many_partitions_as_one_byte_counts_and_more(kafka, count):
    await kafka.create("t", *[(1,)] * count)
    await make_queue(kafka)
    member = ShareMember(Wire(kafka), partitions=range(count))
    assert await member.fetch(most=0) == []
    assert [one.partition_index for one in member.response.responses[0].partitions] == [*range(count)]


async def test_each_request_is_decided_anew_if_allowed_ones_are_audited(start):
    kafka = await start(AUTHORIZER)
    await kafka.create("t")
    await make_queue(kafka)
    member = ShareMember(Wire(kafka, **await grant(kafka.node, "alice", "READ GROUP q", "READ TOPIC t")))
    audit, decisions = kafka.node.access.audit, []
    audit.events, audit.decision = {"allowed"}, lambda *decision: decisions.append(decision)
    assert await member.nothing() and await member.nothing()
    assert [name for _, _, api, *_, name in decisions if api == "SHARE_FETCH"] == ["q", "t", "q", "t"]
