"""Receive streams on a node in virtual time: credit, settlements, locks, failures and the end of a stream."""

import asyncio
from unittest.mock import patch

import pytest
from tests.support.in_process import stream_node
from tests.support.in_process.queue_worker import ACCEPT, REJECT, RELEASE, RENEW, Queue, Worker
from tests.support.in_process.stream_node import on_node, settle, with_remote_leader

from odradek.node.api.grpc.queues import queue_stream
from odradek.node.calls.consuming import FETCH_BYTES_MAX, MESSAGE_BYTES_MAX, RECORD_COPIES, TIGHT_DIVISOR
from odradek.node.net.peer import PeerNotReachedError
from odradek.node.queues.catalog.lookup import queue_exists
from odradek.node.queues.consuming import worker_fetcher
from odradek.node.queues.consuming.acquisition import Acquisition
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.v1 import queue_service_pb2 as pb

LOCK_S = 30
NOT_HELD, EXPIRED = "INVALID_REQUEST", "INVALID_RECORD_STATE"


async def queue_with(node, *values, **fields):
    queue = await Queue(node.services).create(**fields)
    if values:
        await queue.publish(*values)
    return queue


def numbered(count):
    return [b"%d" % one for one in range(count)]


@on_node
@with_remote_leader
async def test_a_settled_message_frees_its_credit_when_it_is_stored(node):
    queue = await queue_with(node, *numbered(5), max_deliveries=7, backoff_ms=9)
    worker = await queue.worker(credit=2)
    joined = worker.responses[0].joined
    assert (joined.topics, joined.max_deliveries, joined.backoff_ms) == (["q"], 7, 9)
    await asyncio.sleep(1)
    assert worker.values == numbered(2) and await queue.counts() == {"ready": 3, "in_progress": 2}
    assert joined.lock_duration_ms == worker.responses[1].deliveries[0].lock_duration_ms == 1000 * LOCK_S
    async with node.holding("ShareAcknowledge", is_eager=True):
        worker.send(settlements=[{"ids": [2], "outcome": ACCEPT}])
        await asyncio.sleep(1)
        assert len(worker.got) == 2 and not worker.results
    assert worker.results == {2: [(ACCEPT, "")]} and worker.values == numbered(3)
    worker.send(credit=9)
    assert await worker.message(5) == (5, 0, 4, b"4", 1)


@on_node
async def test_each_outcome_in_one_request(node):
    queue = await queue_with(node, *numbered(4), backoff_ms=10_000)
    worker = await queue.worker()
    await worker.message(4)
    worker.send(
        settlements=[
            {"ids": [1], "outcome": RENEW},
            {"ids": [1], "outcome": ACCEPT},
            {"ids": [2], "outcome": RELEASE, "delay_ms": 2000},
            {"ids": [3], "outcome": RELEASE},
            {"ids": [4], "outcome": REJECT, "reason": "x" + "ä" * 1000},
        ]
    )
    await asyncio.sleep(1.9)
    assert worker.results[1] == [(RENEW, ""), (ACCEPT, "")] and len(worker.got) == 4
    assert await queue.counts() == {"backing_off": 2, "dead": 1}
    (dead,) = (await queue.ask("peek", state=pb.MESSAGE_STATE_DEAD)).messages
    assert (dead.record.value, dead.record.offset, dead.reason) == (b"3", 3, "x" + "ä" * 499)
    await asyncio.sleep(0.2)
    assert worker.got[4:] == [(5, 0, 1, b"1", 2)]
    assert await worker.message(6) == (6, 0, 2, b"2", 2)


@on_node
@with_remote_leader
async def test_many_messages_cost_one_range(node):
    worker = await (await queue_with(node, *numbered(1000))).worker(credit=1000)
    await worker.message(1000)
    worker.send(
        settlements=[
            {"ids": range(1000, 500, -1), "outcome": ACCEPT},
            {"ids": range(1, 501), "outcome": ACCEPT},
        ]
    )
    await worker.until(lambda: len(worker.results) == 1000)
    batches = [
        each
        for one in node.sent["ShareAcknowledge"]
        for each in one.topics[0].partitions[0].acknowledgement_batches
    ]
    assert len(worker.responses[1].deliveries) == 1 and len(batches) <= 2


@on_node
async def test_an_id_that_is_not_held_fails_alone(node):
    queue = await queue_with(node, *numbered(3))
    worker = await queue.worker()
    await worker.message(3)
    assert await worker.settle(ACCEPT, 2) == [""]
    assert (
        await worker.settle(ACCEPT, -(2**63), 0, 1, 2, 4, 2**63 - 1) == [NOT_HELD] * 2 + [""] + [NOT_HELD] * 3
    )
    worker.send(settlements=[{"ids": [3, 3], "outcome": ACCEPT}])
    await settle()
    assert sorted(worker.results[3]) == [(ACCEPT, ""), (ACCEPT, NOT_HELD)] and await queue.counts() == {}


@on_node
@with_remote_leader
async def test_a_lock_that_the_leader_has_ended_fails_alone(node):
    queue = await queue_with(node)
    worker = await queue.worker(credit=3, auto_renew_ms=0)
    await asyncio.sleep(1)
    async with node.holding("ShareFetch", is_eager=True):  # so the stream thinks that the lock lasts longer
        await queue.publish(b"early")
        await asyncio.sleep(6)
    await queue.publish(b"b", b"c")
    await asyncio.sleep(LOCK_S - 3)
    assert await worker.settle(ACCEPT, 1, 2, 3) == [EXPIRED, "", ""]


@on_node
@with_remote_leader
async def test_the_node_renews_a_lock_for_as_long_as_it_was_asked_to(node):
    queue = await queue_with(node, b"a", b"b")
    worker = await queue.worker(credit=2, auto_renew_ms=50_000)
    await worker.message(2)
    other = await queue.worker()
    await asyncio.sleep(49)
    assert await worker.settle(ACCEPT, 1) == [""] and not other.got
    worker.send(credit=1)
    await asyncio.sleep(LOCK_S + 1)
    assert other.got == [(1, 0, 1, b"b", 2)] and len(node.sent["ShareAcknowledge"]) < 13


@on_node
async def test_a_message_whose_lock_has_expired_keeps_its_credit_and_cannot_settle_the_next_delivery(node):
    queue = await queue_with(node, b"a", backoff_ms=0)
    worker = await queue.worker(credit=1, auto_renew_ms=0)
    await asyncio.sleep(LOCK_S - 1)
    assert await worker.settle(RENEW, 1) == [""]
    await asyncio.sleep(LOCK_S - 1)
    assert await queue.counts() == {"in_progress": 1}
    await asyncio.sleep(2)
    assert await queue.counts() == {"ready": 1} and len(worker.got) == 1
    worker.send(credit=2)
    assert (await worker.message(2)).deliveries == 2
    assert await worker.settle(REJECT, 1) == [EXPIRED] and await queue.counts() == {"in_progress": 1}


@on_node
async def test_a_worker_hears_once_that_the_node_cannot_renew(node):
    queue = await queue_with(node, b"a", configs={"share.renew.acknowledge.enable": "false"})
    worker = await queue.worker()
    await asyncio.sleep(LOCK_S - 1)
    assert worker.results == {1: [(RENEW, EXPIRED)]} and await worker.settle(ACCEPT, 1) == [""]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("outcome", "errors", "reason", "attempts"),
    [
        (ACCEPT, [E.COORDINATOR_NOT_AVAILABLE, ConnectionError()], "", 3),
        (ACCEPT, [("done", E.NOT_LEADER_OR_FOLLOWER)], "", 2),
        (RELEASE, [PeerNotReachedError()], "", 2),
        (RELEASE, [E.COORDINATOR_NOT_AVAILABLE], "", 2),
        (RENEW, [E.NOT_LEADER_OR_FOLLOWER], "", 2),
        (RELEASE, [ConnectionError()], "", 2),
        (REJECT, [ConnectionError(), E.INVALID_RECORD_STATE], "REQUEST_TIMED_OUT", 2),
        (ACCEPT, [E.NOT_LEADER_OR_FOLLOWER], "", 2),
    ],
)
@on_node
@with_remote_leader
async def test_a_settlement_is_repeated_for_the_same_delivery(node, outcome, errors, reason, attempts):
    worker = await (await queue_with(node, b"a", b"b")).worker(credit=1)
    await worker.message(1)
    node.errors["ShareAcknowledge"] = list(errors)
    assert await worker.settle(outcome, 1) == [reason] and len(node.sent["ShareAcknowledge"]) == attempts
    assert (
        node.sent["ShareAcknowledge"][-1].topics[0].partitions[0].acknowledgement_batches[0].reclaimed_count
        == 1
    )
    await worker.message(1 if outcome == RENEW else 2)


@on_node
@with_remote_leader
async def test_a_stream_outlasts_failed_fetches_and_heartbeats(node):
    queue = await queue_with(node, b"a")
    node.errors["ShareFetch"] = [E.NOT_LEADER_OR_FOLLOWER, ConnectionError(), PeerNotReachedError()]
    worker = await queue.worker()
    await worker.message(1)
    node.errors["BatchedShareHeartbeat"] = [E.NOT_COORDINATOR] * 1000
    await asyncio.sleep(50)
    assert not (await queue.ask("describe")).queue.workers
    node.errors.clear()
    await asyncio.sleep(2)
    (member,) = (await queue.ask("describe")).queue.workers
    assert member.member_id == worker.responses[0].joined.member_id and member.partitions
    assert await worker.settle(ACCEPT, 1) == [""]


@on_node
@with_remote_leader
async def test_credit_0_is_confirmed_when_no_acquisition_is_left(node):
    queue = await queue_with(node)
    worker = await queue.worker()
    await asyncio.sleep(1)
    async with node.holding("ShareFetch"):
        worker.send(credit=0)
        await worker.until(lambda: worker.responses[-1].HasField("credit"))
    await queue.publish(b"a")
    await asyncio.sleep(1)
    assert not worker.got and await queue.counts() == {"ready": 1}
    async with node.holding("ShareFetch", is_eager=True):
        worker.send(credit=1)
        await settle()
        worker.send(credit=0)
        await settle()
    assert worker.got == [(1, 0, 0, b"a", 1)]
    assert worker.responses[-2].deliveries and worker.responses[-1] == pb.ReceiveResponse(credit=0)


@on_node
async def test_a_busy_worker_gets_no_message_after_its_credit_has_gone(node):
    queue = await queue_with(node, b"a")
    worker = await queue.worker(credit=5)
    await worker.message(1)
    worker.send(credit=0)
    await settle()
    await queue.publish(b"b")
    await asyncio.sleep(1)
    assert worker.values == [b"a"]


@pytest.mark.parametrize("end", ["half-close", "disconnect", "bad request"])
@on_node
@with_remote_leader
async def test_the_end_of_a_stream_stores_its_settlements_and_releases_the_rest(node, end):
    queue = await queue_with(node, b"a", b"b", backoff_ms=60_000)
    worker = await queue.worker()
    await worker.message(2)
    async with node.holding("ShareAcknowledge"):
        worker.send(settlements=[{"ids": [1], "outcome": RENEW}, {"ids": [1], "outcome": ACCEPT}])
        await settle()
        if end == "disconnect":
            worker.task.cancel()
        else:
            worker.requests.put_nowait(None if end == "half-close" else pb.ReceiveRequest(credit=-1))
        await settle()
    await asyncio.sleep(0.1)
    assert end != "half-close" or (worker.task.result(), worker.results[1][-1]) == (None, (ACCEPT, ""))
    assert await queue.counts() == {"ready": 1} and not (await queue.ask("describe")).queue.workers
    assert await (await queue.worker()).message(1) == (1, 0, 1, b"b", 2)


@on_node
async def test_bytes_limit_a_response_and_what_a_worker_holds(node):
    queue = await queue_with(node, topic_configs={"compression.type": "gzip"})
    for _ in range(3):
        await queue.publish(*[bytes(300_000)] * 3)
    worker = await queue.worker(credit=100, credit_bytes=2_000_000)
    await worker.message(9)
    assert max(one.ByteSize() for one in worker.responses) <= MESSAGE_BYTES_MAX
    await queue.publish(b"more")
    assert await worker.settle(ACCEPT, 1, 2) == [""] * 2
    await asyncio.sleep(1)
    assert len(worker.got) == 9 and node.services.memory.used_bytes == 0
    await worker.settle(ACCEPT, 3)
    await worker.message(10)


@on_node
@with_remote_leader
async def test_a_client_that_does_not_read_gets_no_message_whose_lock_has_ended(node):
    queue = await queue_with(node)
    worker = await queue.worker()
    await asyncio.sleep(1)
    async with node.holding("ShareFetch", is_eager=True):
        await queue.publish(b"a")
        await settle()
        worker.reading.clear()
        worker.send(settlements=[{"ids": [7], "outcome": ACCEPT}])
        await settle()
    await asyncio.sleep(LOCK_S + 1)
    worker.reading.set()
    assert (await worker.message(1)).deliveries == 2


@on_node
async def test_a_worker_gets_messages_while_memory_is_short(node):
    queue = await queue_with(node)
    claim = queue.call().claim
    claim.hold(node.services.memory.limit_bytes)
    worker = await queue.worker()
    await settle()
    await queue.publish(b"a")
    await worker.message(1)
    await settle()
    assert node.services.memory.used_bytes == claim.size, "no acquisition waits with a reservation"
    claim.release()


@on_node
async def test_a_pause_ends_an_acquisition_that_waits_for_memory(node):
    queue = await queue_with(node, b"a")
    claim = queue.call().claim
    claim.hold(node.services.memory.limit_bytes)
    other = queue.call().claim
    assert other.reserve(RECORD_COPIES * (FETCH_BYTES_MAX // TIGHT_DIVISOR), "own share fetch", lambda: None)
    worker = await queue.worker()
    await asyncio.sleep(1)
    assert worker.values == []
    worker.send(credit=0)
    await settle()
    other.release()
    claim.release()
    await asyncio.sleep(1)
    assert worker.values == []
    assert worker.responses[-1] == pb.ReceiveResponse(credit=0)
    worker.send(credit=1)
    assert (await worker.message(1)).deliveries == 1


@pytest.mark.ci
@pytest.mark.parametrize("source_partitions", [6, 2])
@on_node
async def test_an_idle_worker_helps_a_busy_one(node, source_partitions, monkeypatch):
    monkeypatch.setattr(worker_fetcher, "SOURCE_PARTITIONS_MAX", source_partitions)
    queue = await queue_with(node, b"long", partition_count=6)
    await (await queue.worker(credit=1)).message(1)
    idle = await queue.worker()
    await asyncio.sleep(12)
    for partition in range(6):
        await queue.publish(b"a", partition=partition)
    await asyncio.sleep(0.1)
    assert len(idle.got) == 6


@on_node
async def test_a_worker_without_credit_is_assigned_no_partition(node):
    queue = await queue_with(node, partition_count=4)
    stopping, _ = await queue.worker(), await queue.worker()
    for credit, expected in (0, [0, 4]), (1, [2, 2]):
        stopping.send(credit=credit)
        await asyncio.sleep(16)
        assert sorted(len(one.partitions) for one in (await queue.ask("describe")).queue.workers) == expected


@pytest.mark.ci
@on_node
async def test_a_new_worker_of_a_large_queue_gets_messages_before_its_assignment(node):
    queue = await queue_with(node, partition_count=40)
    for partition in range(40):
        await queue.publish(b"a", partition=partition)
    await queue.worker(credit=0)
    worker = await queue.worker(credit=40)
    await asyncio.sleep(0.4)
    assert len(worker.got) == 40


@on_node
async def test_a_worker_that_is_no_member_ends_with_its_queue_and_does_not_create_it_again(node):
    queue = await queue_with(node)
    node.errors["ShareGroupHeartbeat"] = [E.GROUP_MAX_SIZE_REACHED]
    worker = await queue.worker(credit=0)
    await Queue(node.services).ask("delete")
    await asyncio.sleep(6)
    assert not await queue_exists(node.call(), "q")
    assert worker.task.result().reason == "GROUP_ID_NOT_FOUND"


@patch.object(stream_node, "SETTINGS", [*stream_node.SETTINGS, "group.share.max.size=1"])
@on_node
async def test_a_worker_that_a_full_group_refuses_works_and_joins_when_there_is_room(node):
    queue = await queue_with(node, b"a")
    member = await queue.worker(credit=0)
    worker = await queue.worker()
    await worker.message(1)
    await asyncio.sleep(LOCK_S + 1)
    member_id = worker.responses[0].joined.member_id
    assert await worker.settle(ACCEPT, 1) == [""]
    assert sum(one.member_id == member_id for one in node.sent["ShareGroupHeartbeat"]) < 20
    assert len((await queue.ask("describe")).queue.workers) == 1
    await member.close()
    await asyncio.sleep(6)
    assert member_id in {one.member_id for one in (await queue.ask("describe")).queue.workers}


@on_node
async def test_a_stream_with_topics_makes_its_group_and_follows_a_topic_that_is_created_later(node):
    queue = Queue(node.services)
    worker = await queue.worker(topics=["later"])
    await node.create("later", 1)
    await queue.publish(b"a", topic="later")
    assert (await worker.message(1)).value == b"a"
    assert (await queue.worker()).responses[0].joined.topics == ["later"]


JOIN = {"join": {"queue": "q"}, "credit": 1}


MALFORMED_REQUESTS = [
    ([{"credit": 1}], "must have join"),
    ([{"join": {"queue": "q"}}], "must have credit"),
    ([JOIN | {"credit": 10_001}], "credit 10001: allowed are 0 to 10000"),
    ([JOIN | {"settlements": [{}]}], "only its own messages"),
    ([JOIN | {"join": {}}], "queue is empty"),
    ([JOIN | {"join": {"queue": "other"}}], "GROUP_ID_NOT_FOUND: there is no queue 'other'"),
    ([JOIN | {"join": {"queue": "g"}}], "INCONSISTENT_GROUP_PROTOCOL: 'g' is a classic group"),
    ([JOIN | {"join": {"queue": "g", "topics": ["t"]}}], "INCONSISTENT_GROUP_PROTOCOL"),
    ([JOIN | {"join": {"queue": "q", "topics": ["a b"]}}], "INVALID_TOPIC_EXCEPTION"),
    ([JOIN | {"join": {"queue": "q", "auto_renew_ms": -1}}], "must not be negative"),
    ([JOIN | {"join": {"queue": "q", "resume": {"stream_number": 1}}}], "worker_key of 16 to 64 bytes"),
    (
        [
            JOIN
            | {
                "join": {
                    "queue": "q",
                    "resume": {"worker_key": bytes(16), "stream_number": 1, "held": [{}]},
                }
            }
        ],
        "lacks the receipt",
    ),
    ([JOIN, {"last_seen_id": -1}], "must not be negative"),
    ([JOIN, JOIN], "join is allowed only in the first request"),
    ([JOIN, {"settlements": [{"ids": [1]}]}], "outcome 0: allowed are OUTCOME_ACCEPT"),
    ([JOIN, {"settlements": [{"outcome": ACCEPT}]}], "has 0 ids"),
    (
        [JOIN, {"settlements": [{"ids": [1], "outcome": ACCEPT, "delay_ms": 1}]}],
        "only with OUTCOME_RELEASE",
    ),
    ([JOIN, {"settlements": [{"ids": [1], "outcome": RELEASE, "delay_ms": -1}]}], "delay_ms -1"),
]


@on_node
async def test_a_malformed_request_ends_the_stream(node):
    queue = await queue_with(node)
    await node.subscribe(group_id="g")
    for requests, text in MALFORMED_REQUESTS:
        worker = Worker(queue.call(), **requests[0])
        for request in requests[1:]:
            worker.send(**request)
        assert text in str(await worker.task)


@on_node
async def test_a_client_that_does_not_read_its_results_is_refused(node, monkeypatch):
    monkeypatch.setattr(queue_stream, "BACKLOG_MAX", 5)
    worker = await (await queue_with(node)).worker()
    for _ in range(3):
        await worker.settle(ACCEPT, 1, 2, 3)
    worker.send(settlements=[{"ids": [1, 2, 3], "outcome": ACCEPT}] * 3)
    assert (await worker.task).status.name == "RESOURCE_EXHAUSTED"


@pytest.mark.ci
@on_node
async def test_a_worker_follows_new_topics_and_settings_of_its_queue(node):
    queue = await queue_with(node)
    worker, fixed = await queue.worker(), await queue.worker(topics=["q"])
    await queue.create(topic="more", max_deliveries=9)
    await queue.publish(b"a", topic="more")
    await asyncio.sleep(20)
    assert [one.value for one in worker.got] == [b"a"]
    for stream, topics in (worker, ["more", "q"]), (fixed, ["q"]):
        told = [one.joined for one in stream.responses if one.HasField("joined")]
        assert [(one.topics, one.max_deliveries) for one in told] == [(["q"], 5), (topics, 9)]


@on_node
async def test_a_first_join_does_not_bring_back_a_queue_that_was_just_deleted(node):
    queue = await queue_with(node)
    async with node.holding("DescribeShareGroupOffsets", is_eager=True):
        worker = Worker(queue.call(), join={"queue": "q"}, credit=1)
        await asyncio.sleep(0.1)
        await Queue(node.services).ask("delete")
    await asyncio.sleep(1)
    assert not await queue_exists(node.call(), "q")
    assert worker.task.result().reason == "GROUP_ID_NOT_FOUND"


@on_node
async def test_a_worker_does_not_follow_a_topic_that_it_may_not_read(node):
    queue = await queue_with(node)
    with pytest.MonkeyPatch.context() as patch:  # the stream keeps the method
        patch.setattr(type(node.services.access), "refusal", lambda *asked: "secret" in asked or None)
        worker = await queue.worker()
    for topic in ("secret", "open"):
        await queue.create(topic=topic)
        await queue.publish(topic.encode(), topic=topic)
    await asyncio.sleep(20)
    assert [one.value for one in worker.got] == [b"open"]


@on_node
async def test_idle_workers_acquire_nothing_and_a_message_costs_only_its_source(node, monkeypatch):
    monkeypatch.setattr(worker_fetcher, "SOURCE_PARTITIONS_MAX", 2)
    queue = await queue_with(node, partition_count=6)
    workers = [await queue.worker() for _ in range(6)]
    await asyncio.sleep(12)
    with patch.object(Acquisition, "send", autospec=True, side_effect=Acquisition.send) as send:
        await asyncio.sleep(100)
        assert send.call_count == 0
        await queue.publish(b"a", partition=5)
        await asyncio.sleep(1)
    assert {len(call.args[0].demand.partitions) for call in send.call_args_list} == {2}
    assert sum(len(one.got) for one in workers) == 1
