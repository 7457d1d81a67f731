"""Nodes 1 and 2 pass requests on to node 9. Then a real node, with sockets."""

import asyncio
from dataclasses import replace

import pytest
from tests.support.clients.kafka_errors import errors_in
from tests.support.clients.kafka_messages import build
from tests.support.clients.kafka_stream import KafkaStream
from tests.support.in_process.stream_node import Client, on_node, settle
from tests.support.security.kafka_permissions import AUTHORIZER, grant
from tests.support.waiting import until

from odradek.common.slices import finish
from odradek.node.api.kafka.table import TABLE
from odradek.node.net.liveness import ClientLiveness
from odradek.node.requests import request_order
from odradek.node.requests.api import settled
from odradek.node.requests.context import RequestContext, Stamp
from odradek.node.requests.envelope import wrap
from odradek.node.requests.request_order import MAY_BE_LATE, RequestOrder, subjects_of
from odradek.node.requests.router import after
from odradek.proto.kafka.api import ApiKey, request_class
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.controller import EnvelopeResponse
from odradek.proto.kafka.messages.offsets import OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest
from odradek.testing import Broker

CLIENT = RequestContext("me", "User:alice", "PLAINTEXT", "h", 1, "c1", "10.0.0.7")


class Nodes:
    def __init__(self):
        self.owner, self.proxy = RequestOrder(9), {1: RequestOrder(1), 2: RequestOrder(2)}
        self.proxy[2]._now_us += 10**15  # its clock is far ahead

    def sent(self, node_id, client=CLIENT):
        """The context of a request that is on its way."""
        self.proxy[node_id].on_response(9, self.owner.now_us())
        return replace(CLIENT, stamp=self.proxy[node_id].stamp(client, 9))

    def admits(self, context, subject="g"):
        return self.owner.admit(context, (subject,))


@pytest.mark.parametrize("later_from", [1, 2, 9])
@pytest.mark.parametrize("earlier_from", [1, 2])
async def test_a_request_under_way_does_not_follow_a_later_one(earlier_from, later_from):
    nodes = Nodes()
    earlier = nodes.sent(earlier_from)
    assert nodes.admits(CLIENT if later_from == 9 else nodes.sent(later_from))
    assert not nodes.admits(earlier)
    assert nodes.admits(earlier, "another group")
    assert nodes.admits(nodes.sent(earlier_from))


async def test_requests_of_one_node_need_not_wait_for_each_other():
    nodes = Nodes()
    assert all(map(nodes.admits, [nodes.sent(1) for _ in range(3)]))


@pytest.mark.parametrize("later_from", [1, 2])
async def test_what_is_sent_after_its_client_has_left_keeps_the_old_stamp(later_from):
    nodes, client = Nodes(), replace(CLIENT, liveness=ClientLiveness())
    assert nodes.admits(nodes.sent(1, client))
    client.liveness.end()
    assert nodes.admits(nodes.sent(1, client))
    assert nodes.admits(nodes.sent(later_from))
    nodes.proxy[1]._now_us += 10**6
    assert not nodes.admits(nodes.sent(1, client))


async def test_a_connection_follows_its_own_change_without_asking_the_kernel(monkeypatch):
    nodes = Nodes()
    client, other = (replace(CLIENT, liveness=ClientLiveness()) for _ in range(2))
    assert nodes.admits(client) and nodes.admits(other, "another group")
    other.liveness.end()
    earlier = nodes.sent(1)
    with monkeypatch.context() as patch:
        patch.delattr(ClientLiveness, "is_connected")
        assert nodes.admits(client)
    assert not nodes.admits(earlier) and not nodes.admits(other)
    client.liveness.end()
    assert nodes.admits(client)
    assert nodes.admits(CLIENT) and not nodes.admits(client)


async def test_what_the_owner_cannot_know_counts_as_changed(monkeypatch):
    monkeypatch.setattr(request_order, "SUBJECTS_MAX", 2)
    nodes = Nodes()
    earlier = nodes.sent(1)
    nodes.owner.on_leadership_change()
    assert not nodes.admits(earlier)
    earlier = nodes.sent(1)
    assert all(nodes.admits(nodes.sent(2), subject) for subject in "ghi")
    assert not nodes.admits(earlier) and len(nodes.owner._changes) == 2
    nodes.proxy[1].on_response(9, 10**18)
    assert not nodes.admits(replace(CLIENT, stamp=nodes.proxy[1].stamp(CLIENT, 9)))


async def test_a_slow_request_is_not_overtaken_for_ever():
    nodes, asked = Nodes(), []

    def send(turns):
        async def ask(stamp):
            asked.append(turns)
            for _ in range(turns):
                await asyncio.sleep(0)
            error = 0 if nodes.admits(replace(CLIENT, stamp=stamp)) else MAY_BE_LATE
            return EnvelopeResponse(error_code=error, clock_us=nodes.owner.now_us())

        return nodes.proxy[1].pass_on(CLIENT, ("g",), 9, after(60), ask)

    slow = asyncio.create_task(send(20))
    while not slow.done():
        assert not (await send(1)).error_code and asked.count(20) < 5
    assert not slow.result().error_code and not nodes.proxy[1]._precedence


def subjects(api, version=3, **fields):
    (row,) = (one for one in TABLE if one.key.name == api)
    return set(subjects_of(row, CLIENT, build(request_class(row.key), fields), version))


def test_requests_that_can_undo_each_other_have_a_subject_in_common():
    group, name = {"group_id": "g"}, {"transactional_id": "x"}
    kinds = [
        [
            subjects("OFFSET_COMMIT", **group),
            subjects("OFFSET_DELETE", **group),
            subjects("DELETE_GROUPS", groups_names=["g"]),
        ],
        [
            subjects("OFFSET_COMMIT", member_id="m", **group),
            subjects("JOIN_GROUP", member_id="m", **group),
            subjects("LEAVE_GROUP", 2, member_id="m", **group),
            subjects("LEAVE_GROUP", members=[{"member_id": "m"}], **group),
        ],
        [subjects("JOIN_GROUP", member_id=one, group_instance_id="static", **group) for one in ("", "m")],
        [
            subjects("ADD_PARTITIONS_TO_TXN", v3_and_below_transactional_id="x"),
            *(subjects(api, **name) for api in ("INIT_PRODUCER_ID", "ADD_OFFSETS_TO_TXN", "END_TXN")),
            *(subjects("TXN_OFFSET_COMMIT", version, **name) for version in (3, 5)),
        ],
        [subjects(api) for api in ("CREATE_TOPICS", "DELETE_TOPICS", "ALTER_CONFIGS", "CREATE_ACLS")],
    ]
    assert len(set.union(*(set.intersection(*kind) for kind in kinds))) == len(kinds)
    assert not subjects("PRODUCE", **name) and not subjects("INIT_PRODUCER_ID", transactional_id=None)


def commit_of(offset):
    topics = [{"name": "t", "partitions": [{"committed_offset": offset}]}]
    return build(OffsetCommitRequest, {"group_id": "g", "topics": topics})


async def committed(router):
    fields = {"groups": [{"group_id": "g", "topics": [{"name": "t", "partition_indexes": [0]}]}]}
    response = await router.send(router.own, build(OffsetFetchRequest, fields), after(5))
    return response.groups[0].topics[0].partitions[0].committed_offset


@pytest.mark.ci
@pytest.mark.parametrize(("is_closed", "has_later", "expected"), [(1, 1, 20), (1, 0, 11), (0, 1, 11)])
async def test_a_commit_that_waits_in_a_closed_connection_is_carried_out_unless_it_was_overtaken(
    is_closed, has_later, expected
):
    """It waits behind a parked Fetch. Reading is paused then, so only the kernel knows of the close."""
    async with Broker() as broker, broker.producer() as producer:
        await broker.create_topic("t")
        node = broker._server._node
        stream = await KafkaStream.open(broker.bootstrap_servers)
        topics = [{"topic": "t", "partitions": [{"partition_max_bytes": 1000}]}]
        fetch = build(request_class(ApiKey.FETCH), {"topics": topics, "min_bytes": 1, "max_wait_ms": 60_000})
        headers = stream.write([commit_of(10), fetch, commit_of(11)], 8)
        await until(lambda: len(node.fetch.watchers))
        if is_closed:
            stream.writer.write_eof()
        if has_later:
            await node.router.send(CLIENT, commit_of(20), after(5))
        await producer.send("t", b"wakes the fetch")
        for header in headers:
            assert await stream.response(header)
        stream.close()
        assert await committed(node.router) == expected


@pytest.mark.ci
@pytest.mark.parametrize("deletes", [False, True])
@on_node
async def test_a_large_request_that_is_overtaken_between_its_steps_changes_nothing(node, deletes):
    router, large = node.services.router, commit_of(10)
    if deletes:
        large = build(OffsetDeleteRequest, {"group_id": "g", "topics": [{"name": "t", "partitions": [{}]}]})
    large.topics[0].partitions *= 20_000
    await router.send(CLIENT, commit_of(1), after(5))
    given_up = replace(CLIENT, stamp=Stamp(2, 1, router.order.now_us()))
    sending = asyncio.ensure_future(settled(router.handle_locally(given_up, large)))
    await router.send(CLIENT, commit_of(20), after(5))
    assert ErrorCode.COORDINATOR_LOAD_IN_PROGRESS in errors_in(await sending)
    assert await committed(router) == 20


@pytest.mark.ci
@pytest.mark.parametrize("deletes", [False, True])
async def test_a_large_request_that_is_cancelled_does_not_follow_a_later_one(monkeypatch, deletes):
    monkeypatch.setattr("odradek.node.groups.offsets.STEP_ITEMS", 1)
    large = commit_of(10)
    if deletes:
        large = build(OffsetDeleteRequest, {"group_id": "g", "topics": [{"name": "t", "partitions": [{}]}]})
    large.topics[0].partitions *= 5_000
    async with Broker(grpc=False) as broker:
        await broker.create_topic("t")
        router, shard = broker._server._node.router, broker._server._node.coordinators.shard("g")
        await router.send(CLIENT, commit_of(1), after(5))
        sending = asyncio.create_task(router.send(CLIENT, large, after(60)))
        await until(lambda: shard._due, pause_s=0)
        sending.cancel()
        await asyncio.wait([sending])
        await router.send(CLIENT, commit_of(20), after(60))
        await until(lambda: not shard._due, pause_s=0)
        assert await committed(router) == 20


@on_node
async def test_a_request_that_is_overtaken_between_its_steps_is_asked_for_with_a_new_stamp(node):
    router, large = node.services.router, commit_of(10)
    large.topics[0].partitions *= 300
    envelope = finish(wrap(CLIENT, large, 8, 2, 0, Stamp(2, 1, router.order.now_us())))
    async with node.holding("OffsetCommit"):
        sending = asyncio.ensure_future(settled(router.handle_locally(router.own, envelope)))
        await settle()
        assert router.admit(CLIENT, commit_of(20), 8)
    assert len(node.sent["OffsetCommit"]) == 1 and (await sending).error_code == MAY_BE_LATE


async def test_a_request_without_permission_overtakes_none():
    async with Broker(grpc=False, settings=AUTHORIZER) as broker:
        await broker.create_topic("t")
        node = broker._server._node
        alice = replace(CLIENT, **await grant(node, "alice", "READ GROUP g", "READ TOPIC t"))
        stamp = Stamp(2, 1, node.router.order.now_us())

        async def passed_on(client, offset, stamp):
            envelope = finish(wrap(client, commit_of(offset), 8, 2, 0, stamp))
            return (await settled(node.router.handle_locally(node.router.own, envelope))).error_code

        bob = replace(CLIENT, principal="User:bob")
        refused = await node.router.send(bob, commit_of(20), after(5))
        assert ErrorCode.GROUP_AUTHORIZATION_FAILED in errors_in(refused)
        assert not await passed_on(bob, 20, Stamp(3, 1, node.router.order.now_us()))
        assert not await passed_on(alice, 10, stamp) and await committed(node.router) == 10


@on_node
async def test_a_stream_that_its_node_ends_commits_although_another_reader_of_the_group_has(node):
    await node.write(0, b"a", b"b")
    fields = {"group_id": "g", "partitions": [{"topic": "t"}], "commit_interval_ms": 60_000}
    reader, other = Client(node), commit_of(5)
    await reader.send(assign=fields, credit=10)
    await reader.acknowledge(1)
    other.topics[0].partitions[0].partition_index = 1
    await node.services.router.send(CLIENT, other, after(5))
    await node.services.consume.stop()
    assert await reader.ending() == "BROKER_NOT_AVAILABLE"
    assert await committed(node.services.router) == 2


@on_node
async def test_the_last_commit_of_a_broken_stream_does_not_undo_that_of_the_next(node):
    await node.write(0, b"a", b"b", b"c")
    fields = {"group_id": "g", "partitions": [{"topic": "t"}], "commit_interval_ms": 60_000}
    broken = Client(node)
    await broken.send(assign=fields, credit=10)
    await broken.acknowledge(0)
    node.errors["OffsetCommit"] = [ErrorCode.COORDINATOR_NOT_AVAILABLE]
    broken.task.cancel()
    await settle()
    following = Client(node)
    await following.send(assign=fields, credit=10)
    await following.commit(3)
    await asyncio.sleep(10)
    assert len(node.sent["OffsetCommit"]) > 2 and await committed(node.services.router) == 3
