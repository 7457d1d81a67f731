"""Delivery, positions and commits of a Consume stream, when requests fail or race."""

from asyncio import create_task, sleep
from itertools import pairwise
from types import SimpleNamespace

import pytest
from tests.support.in_process.stream_node import on_node, settle

from odradek.node.gateway.consume.service import WOKEN_PER_TURN
from odradek.proto.kafka import record_batch
from odradek.proto.kafka.errors import ErrorCode
from odradek.v1 import record_service_pb2 as pb

E = ErrorCode


def committed(node):
    return [one.topics[0].partitions[0].committed_offset for one in node.sent["OffsetCommit"]]


@on_node
async def test_nothing_is_fetched_without_credit_or_while_the_client_does_not_read(node):
    client = await node.subscribe(credit=1)
    await node.write(0, b"a", b"b")
    assert (client.offsets(), len(node.sent["Fetch"])) == ([0], 1)
    client.reading.clear()
    await client.send(credit=9)
    await node.write(0, b"c")
    assert (client.offsets(), len(node.sent["Fetch"])) == ([0, 1], 2)
    client.reading.set()
    await settle()
    assert client.offsets() == [0, 1, 2]


@on_node
async def test_a_client_that_does_not_read_gives_its_memory_to_the_next(node):
    memory = node.services.memory
    memory.limit_bytes = 1_000_000
    stalled, healthy = await node.subscribe(), await node.subscribe()
    stalled.reading.clear()
    await node.write(0, *[bytes(100_000)] * 3)
    assert (stalled.offsets(), healthy.offsets(), memory.waiters) == ([0], [], 1)
    await sleep(1)
    assert (healthy.offsets(), memory.used_bytes) == ([0, 1, 2], 0)
    stalled.reading.set()
    await settle()
    assert stalled.offsets() == [0, 1, 2]


@on_node
async def test_a_stream_that_pauses_at_every_step_delivers_and_commits_everything(node, monkeypatch):
    for name in ("FIRST_SLICE_S", "SLICE_S"):
        monkeypatch.setattr(f"odradek.common.slices.{name}", 0)
    await node.create("wide", 600)
    client = await node.subscribe(["t", "wide"], group_id="g", credit=300)
    await node.write(0, *[b"v"] * 700)
    await client.send(credit=400)
    await client.acknowledge(699)
    await client.ending(None)
    assert (client.offsets(), committed(node)) == (list(range(700)), [700])
    assert [len(one.topics) for one in node.sent["ListOffsets"]] == [500, 102]


@on_node
async def test_streams_that_one_record_wakes_take_turns(node):
    clients = [await node.subscribe() for _ in range(3 * WOKEN_PER_TURN)]
    writing, served = create_task(node.write(0, b"a")), [0]
    while served[-1] < len(clients):
        await sleep(0)
        served.append(sum(len(one.offsets()) for one in clients))
    await writing
    assert max(after - before for before, after in pairwise(served)) <= 2 * WOKEN_PER_TURN


@on_node
async def test_credit_in_bytes_stops_inside_a_batch(node, monkeypatch):
    monkeypatch.setattr("odradek.node.gateway.consume.delivery.MESSAGE_BYTES_MAX", 1_000)
    await node.write(0, *[bytes(600)] * 5)
    client = await node.subscribe(credit_bytes=1_000)
    for credit_bytes, count in ((0, 2), (100, 2), (200, 3), (10_000, 5)):
        await client.send(credit_bytes=credit_bytes)
        assert client.offsets() == list(range(count))
    assert len(client.events("records")) == 5


@pytest.mark.parametrize(
    ("credit", "credit_bytes", "max_bytes"),
    [(1, 0, 262_144), (4_000, 0, 512_000), (10**6, 300_000, 300_000), (10**6, 0, 943_718)],
)
@on_node
async def test_a_fetch_grows_with_the_credit(node, credit, credit_bytes, max_bytes):
    await node.subscribe(credit=credit, credit_bytes=credit_bytes)
    assert [one.max_bytes for one in node.sent["Fetch"]] == [max_bytes]


@on_node
async def test_a_stream_that_ends_abandons_its_parked_fetch(node):
    client = await node.subscribe()
    (consumer,) = node.services.consume._consumers
    (fetch,) = consumer._fetcher._fetches.values()
    await client.ending(None)
    await node.write(0, b"a")
    assert fetch.response.cancelled()


@pytest.mark.parametrize(
    ("api", "error"),
    [
        ("Fetch", E.NOT_LEADER_OR_FOLLOWER),
        ("ListOffsets", E.OFFSET_NOT_AVAILABLE),
        ("OffsetFetch", E.COORDINATOR_LOAD_IN_PROGRESS),
        ("JoinGroup", ConnectionError()),
        ("SyncGroup", E.REBALANCE_IN_PROGRESS),
    ],
)
@on_node
async def test_a_retriable_error_is_retried(node, api, error):
    await node.write(0, b"a")
    node.errors[api] = [error] * 3
    client = await node.subscribe(group_id="g")
    await sleep(1)
    assert client.offsets() == [0] and not node.errors[api]


@pytest.mark.parametrize("leader", [-1, 9])
@on_node
async def test_a_partition_without_a_reachable_leader_is_fetched_later(node, monkeypatch, leader):
    client = await node.subscribe(credit=1)
    await node.write(0, b"a", b"b")
    place = SimpleNamespace(leader=leader, leader_epoch=1)
    monkeypatch.setattr(type(node.services.image), "partition", lambda *_: place)
    await client.send(credit=1)
    assert client.offsets() == [0]
    monkeypatch.undo()
    await sleep(0.2)
    assert client.offsets() == [0, 1]


@on_node
async def test_a_partition_whose_position_is_found_late_joins_the_parked_fetch(node, monkeypatch):
    await node.write(0, b"a")
    monkeypatch.setattr("odradek.node.calls.partition_requests.PARTITIONS_MAX", 1)
    node.errors["ListOffsets"] = [E.LEADER_NOT_AVAILABLE]
    client = await node.subscribe()
    assert [one.offset for one in client.events("assigned")[0].partitions] == [-1, 0]
    await sleep(1)
    assert client.events("reset") == [pb.Reset(topic="t")] and client.offsets() == [0]


@pytest.mark.parametrize(
    ("api", "error", "reason"),
    [
        ("Fetch", E.TOPIC_AUTHORIZATION_FAILED, None),
        ("Fetch", E.CORRUPT_MESSAGE, None),
        ("ListOffsets", E.TOPIC_AUTHORIZATION_FAILED, None),
        ("OffsetFetch", E.GROUP_AUTHORIZATION_FAILED, None),
        ("ListOffsets", TimeoutError(), "NETWORK_EXCEPTION"),
        ("OffsetFetch", TimeoutError(), "COORDINATOR_NOT_AVAILABLE"),
        ("JoinGroup", TimeoutError(), "COORDINATOR_NOT_AVAILABLE"),
    ],
)
@on_node
async def test_a_lasting_error_ends_the_stream(node, api, error, reason):
    node.errors[api] = [error] * 1000
    client = await node.subscribe(group_id="g")
    await client.seek(timestamp_ms=0)
    assert await client.ending() == (reason or error.name)


@on_node
async def test_the_records_before_a_damaged_batch_are_delivered(node, monkeypatch):
    await node.write(0, b"whole")
    await node.write(0, bytes(500))
    crc = record_batch.compute_crc
    monkeypatch.setattr(
        record_batch, "compute_crc", lambda data, at, size: crc(data, at, size) ^ (size > 500)
    )
    client = await node.subscribe()
    assert await client.ending() == "CORRUPT_MESSAGE" and client.offsets() == [0]


@on_node
async def test_unanswered_requests_are_limited(node):
    client = await node.subscribe()
    seek = pb.ConsumeRequest(seek={"topic": "t", "position": {"offset": 0}})
    assert await client.ending(*[seek] * 1002) == "THROTTLING_QUOTA_EXCEEDED"


@on_node
async def test_commits_are_sent_one_at_a_time_and_answered_in_the_order_asked(node):
    client = await node.subscribe(group_id="g")
    async with node.holding("OffsetCommit"):
        await client.commit(7)
        await client.send(
            commit={"offsets": [{"topic": "t"}, {"topic": "u"}, {"topic": "t", "partition": 1}]}
        )
        assert committed(node) == [7]
    reasons = [one.reason for one in client.events("committed")[1].partitions]
    assert reasons == ["", "UNKNOWN_TOPIC_OR_PARTITION", ""]


@on_node
async def test_the_highest_acknowledgement_is_committed_until_that_succeeds(node):
    client = await node.subscribe(group_id="g")
    node.errors["OffsetCommit"] = [E.REBALANCE_IN_PROGRESS, ConnectionError()]
    await client.acknowledge(4)
    await client.acknowledge(2)
    await sleep(9)
    await client.ending(None)
    assert committed(node) == [5, 5, 5]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("error", "reason"), [(E.NOT_COORDINATOR, None), (E.UNKNOWN_MEMBER_ID, "COORDINATOR_NOT_AVAILABLE")]
)
@on_node
async def test_the_last_commit_waits_only_for_a_coordinator_that_moves(node, error, reason):
    client = await node.subscribe(group_id="g")
    node.errors["OffsetCommit"] = [error]
    await client.acknowledge(4)
    assert await client.ending(None) == reason


@on_node
async def test_a_commit_and_a_half_close_outlast_an_election(node):
    client = await node.subscribe(group_id="g")
    election = [E.NOT_COORDINATOR, TimeoutError(), *[E.COORDINATOR_LOAD_IN_PROGRESS] * 100]
    node.errors["OffsetCommit"] = list(election)
    await client.commit(7)
    await sleep(11)
    assert [one.partitions[0].reason for one in client.events("committed")] == [""]
    node.errors["OffsetCommit"] = list(election)
    await client.acknowledge(8)
    assert await client.ending(None) is None and committed(node)[-1] == 9


@pytest.mark.parametrize("error", [E.ILLEGAL_GENERATION, E.COORDINATOR_NOT_AVAILABLE])
@on_node
async def test_a_commit_fails_if_the_group_rejects_it_or_never_gets_a_coordinator(node, error):
    client = await node.subscribe(group_id="g")
    node.errors["OffsetCommit"] = [E.NOT_COORDINATOR, *[error] * 400]
    await client.commit(7)
    await sleep(31 if error.retriable else 1)
    assert [one.partitions[0].reason for one in client.events("committed")] == [error.name]


@on_node
async def test_a_commit_is_not_repeated_after_its_stream_broke(node):
    client = await node.subscribe(group_id="g")
    node.errors["OffsetCommit"] = [E.NOT_COORDINATOR] * 5
    await client.commit(7)
    await client.ending(ConnectionError())
    await sleep(1)
    assert node.errors["OffsetCommit"]


@on_node
async def test_a_commit_from_before_a_seek_does_not_hide_later_acknowledgements(node):
    client = await node.subscribe(group_id="g")
    await client.commit(99)
    async with node.holding("OffsetCommit"):
        await client.commit(100)
        await client.commit(101)  # is sent after the seek
        await client.seek(offset=0)
    await client.acknowledge(7)
    await client.ending(None)
    assert committed(node) == [99, 100, 101, 8]


@pytest.mark.parametrize(("group", "offset", "commits"), [("g", 5, [5]), ("g", 4, []), ("", 5, [])])
@on_node
async def test_a_seek_keeps_the_acknowledgements_before_its_offset(node, group, offset, commits):
    await node.write(0, *[b"v"] * 9)
    client = await node.subscribe(group_id=group)
    await client.acknowledge(4)
    await client.seek(offset=offset)
    await client.ending(None)
    assert committed(node) == commits
