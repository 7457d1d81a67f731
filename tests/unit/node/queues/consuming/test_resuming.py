"""A worker keeps its locks over the end of its stream, and over the loss of the leader's memory. In virtual time."""

import asyncio
from dataclasses import replace

import pytest
from tests.support.in_process.queue_worker import ACCEPT, REJECT, Queue
from tests.support.in_process.stream_node import on_node, with_remote_leader

from odradek.node.api.grpc.queues.queue_service import cancel_message
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.calls.consuming import ConsumeError
from odradek.node.queues.consuming.worker import RESUME_GRACE_S
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.topics import DeleteTopicsRequest
from odradek.v1.queue_service_pb2 import CancelMessageRequest


async def holding(node, *options, **fields):
    """A queue, and a first stream that holds a message for each of the options."""
    queue = await Queue(node.services).create(**fields)
    for one in options or [{}]:
        await queue.publish(b"a", **one)
    first = await queue.stream(1, credit=len(options) or 1)
    await first.message(len(options) or 1)
    return queue, first


def crash(node):
    """End the streams and drop the leader's memory, without a last word from either."""
    for stream in node.services.consume._consumers:
        stream.acknowledger.cancel()
        stream.fail(ConsumeError(E.BROKER_NOT_AVAILABLE, "gone"))
    for partition in list(node.services.shares.groups["q"].partitions.values()):
        partition.close(E.NOT_LEADER_OR_FOLLOWER)


@pytest.mark.parametrize("is_noticed", [True, False])
@on_node
async def test_a_new_stream_keeps_what_it_names_and_the_rest_was_not_delivered(node, is_noticed):
    queue, first = await holding(node, {}, {}, max_deliveries=1)
    rival = await queue.worker()
    if is_noticed:
        first.task.cancel()
    await asyncio.sleep(2)
    second = await queue.stream(2, first.held()[0], credit=1)
    await asyncio.sleep(3.1)
    assert rival.got == [(1, 0, 1, b"a", 1)] and len((await queue.ask("describe")).queue.workers) == 2
    first.task.cancel()
    await asyncio.sleep(40)
    assert await second.settle(ACCEPT, 1) == [""] and not second.got


@on_node
async def test_a_worker_that_comes_late_gets_back_only_what_nobody_has_had(node):
    queue, first = await holding(node, {}, {})
    rival = await queue.worker(credit=1)
    first.task.cancel()
    await asyncio.sleep(RESUME_GRACE_S + 0.1)
    assert rival.got == [(1, 0, 0, b"a", 2)]
    second = await queue.stream(2, *first.held())
    assert second.responses[0].resumed.lost_ids == [1]
    second.results.clear()
    assert await second.settle(ACCEPT, 2) == [""] and not second.got


@pytest.mark.ci
@pytest.mark.parametrize(("held_s", "away_s"), [(0, 1), (0.3, 11)])
@pytest.mark.parametrize("options", [[{}, {}], [{"priority": 7}, {"delay_ms": 50}, {"tenant": "t"}]])
@on_node
async def test_a_new_leader_leaves_locks_to_their_worker_stored_or_not(node, options, held_s, away_s):
    queue, first = await holding(node, *options, max_deliveries=1)
    await asyncio.sleep(held_s)
    crash(node)
    rival = await queue.worker()
    await asyncio.sleep(away_s)
    second = await queue.stream(2, *first.held())
    await asyncio.sleep(15)
    assert set(await second.settle(ACCEPT, *(one.id for one in first.got))) == {""}
    assert not rival.got and not second.got and await queue.counts() == {}


@pytest.mark.ci
@on_node
async def test_a_stored_lock_that_nobody_reclaims_has_its_duration_and_was_no_delivery(node):
    queue, _ = await holding(node, max_deliveries=1, lock_duration_ms=60_000)
    await asyncio.sleep(1)
    crash(node)
    rival = await queue.worker()
    await asyncio.sleep(59)
    assert not rival.got and (await rival.message(1)).deliveries == 1


@pytest.mark.ci
@pytest.mark.parametrize(("kept", "wait_s"), [(0, 9), (1, 4)])
@on_node
async def test_a_worker_that_returns_frees_the_stored_locks_that_it_never_got(node, kept, wait_s):
    queue, first = await holding(node, {}, {}, lock_duration_ms=60_000)
    await asyncio.sleep(1)
    crash(node)
    second = await queue.stream(2, *first.held()[:kept])
    await asyncio.sleep(wait_s)
    assert [one.deliveries for one in second.got] == [1] * (2 - kept)


@pytest.mark.ci
@pytest.mark.parametrize(("lives_s", "locked_s"), [(0, 30), (1.1, 60)])
@on_node
async def test_a_long_lock_outlasts_the_node_of_its_stream_once_that_has_mentioned_it(
    node, lives_s, locked_s
):
    queue, _ = await holding(node, lock_duration_ms=60_000, backoff_ms=0)
    await asyncio.sleep(lives_s)
    next(iter(node.services.consume._consumers)).acknowledger.cancel()
    await asyncio.sleep(locked_s - 1)
    assert await queue.counts() == {"in_progress": 1}
    await asyncio.sleep(2)
    assert await queue.counts() == {"ready": 1}


@pytest.mark.ci
@on_node
async def test_short_streams_renew_a_lock_but_not_beyond_their_limit(node):
    queue, stream = await holding(node, backoff_ms=0)
    held, rival = stream.held, await queue.worker()
    for number in range(1, 15):
        await asyncio.sleep(5.1)
        stream.task.cancel()
        stream = await queue.stream(number + 1, *held(held_ms=5000 * number), credit=0, auto_renew_ms=42_000)
        assert bool(rival.got) == (number == 14)


@on_node
async def test_another_key_or_principal_takes_nothing_over(node):
    queue, first = await holding(node)
    stranger = Queue(node.services, context=replace(node.services.router.own, principal="User:eve"))
    for other in await stranger.stream(2, *first.held()), await queue.stream(2, *first.held(), key=b"x"):
        assert other.responses[0].resumed.lost_ids == [1]
    assert await first.settle(ACCEPT, 1) == [""]


@on_node
@with_remote_leader
async def test_a_message_that_was_acquired_and_not_sent_was_not_delivered(node):
    queue = await Queue(node.services).create(max_deliveries=1)
    worker = await queue.worker()
    await asyncio.sleep(1)
    async with node.holding("ShareFetch", is_eager=True):
        await queue.publish(b"a")
        await asyncio.sleep(1)
        assert await queue.counts() == {"in_progress": 1}
        await worker.close()
    assert await queue.counts() == {"ready": 1}


@pytest.mark.ci
@pytest.mark.parametrize("held_s", [0, 6])  # after 7.5 s it renews
@on_node
async def test_a_broken_stream_counts_no_delivery_for_what_its_successor_gave_back(node, held_s):
    queue, first = await holding(node, max_deliveries=1)
    await asyncio.sleep(held_s)
    (stream,) = node.services.consume._consumers
    stream._held.runs[0].known_epoch = -1  # as after a change of leader
    first.task.cancel()
    second = await queue.stream(2, *first.held())
    second.send(last_seen_id=0)
    await second.close()
    await asyncio.sleep(4)
    assert await queue.counts() == {"ready": 1}


@pytest.mark.ci
@pytest.mark.parametrize(("held_s", "grace_s"), [(0, 5), (60, 15), (120, 25)])
@on_node
async def test_a_long_task_waits_longer_for_its_worker(node, held_s, grace_s):
    queue, first = await holding(node)
    await asyncio.sleep(held_s)
    first.task.cancel()
    await asyncio.sleep(grace_s - 0.5)
    assert await queue.counts() == {"in_progress": 1}
    await asyncio.sleep(1)
    assert await queue.counts() == {"ready": 1}


async def accept_again(queue, first):
    second = await queue.stream(2, *first.held(accepted=True), credit=0)
    await second.until(lambda: len(second.results) == len(first.got))
    return [reason for _, ((_, reason),) in sorted(second.results.items())]


@pytest.mark.ci
@pytest.mark.parametrize("has_new_leader", [False, True])
@pytest.mark.parametrize("options", [[{}, {}, {}], [{"delay_ms": 60}, {"delay_ms": 30}, {"tenant": "t"}]])
@on_node
async def test_a_repeated_accept_is_confirmed_whether_or_not_the_first_came(node, options, has_new_leader):
    queue, first = await holding(node, *options)
    await first.settle(ACCEPT, 2)
    if has_new_leader:
        crash(node)
    assert await accept_again(queue, first) == [""] * 3 and await queue.counts() == {}


@pytest.mark.ci
@pytest.mark.parametrize("has_new_leader", [False, True])
@pytest.mark.parametrize("held_s", [0, 1])
@pytest.mark.parametrize("outcome", [ACCEPT, REJECT])
@on_node
async def test_a_repeated_accept_is_not_confirmed_by_the_work_of_another(
    node, outcome, held_s, has_new_leader
):
    queue, first = await holding(node, {"delay_ms": 5_000})
    await asyncio.sleep(held_s)
    crash(node) if has_new_leader else first.task.cancel()
    rival = await queue.worker()
    await asyncio.sleep(30)
    await rival.settle(outcome, (await rival.message(1)).id)
    await asyncio.sleep(1)
    assert await accept_again(queue, first) == ["REQUEST_TIMED_OUT"]


async def delete(queue):
    await queue.ask("delete")


@on_node
async def test_the_queue_of_a_killed_worker_can_be_deleted_at_once(node):
    queue, first = await holding(node)
    first.task.cancel()
    await asyncio.sleep(0.1)
    await delete(queue)
    await queue.create(start="EDGE_EARLIEST", max_deliveries=1)
    await asyncio.sleep(40)
    assert await queue.counts() == {"ready": 1}


@pytest.mark.ci
@pytest.mark.parametrize("change", ["purge", "cancel", "new queue", "new topic"])
@on_node
async def test_a_receipt_neither_reopens_its_message_nor_takes_another(node, change):
    queue, first = await holding(node)
    first.task.cancel()
    await asyncio.sleep(RESUME_GRACE_S + 1)
    if change == "purge":
        await queue.ask("purge")
    elif change == "cancel":
        await cancel_message(queue.call(), CancelMessageRequest(queue="q", message_id="q/0@0"))
    elif change == "new queue":
        await delete(queue)
    else:
        router = node.services.router
        await router.send(
            router.own, DeleteTopicsRequest(topics=[DeleteTopicsRequest.DeleteTopicState(name="q")]), after(5)
        )
    await (await queue.create()).publish(b"later")
    second = await queue.stream(2, *first.held(), credit=0)
    assert await second.settle(ACCEPT, 1) != [""] and await queue.counts() == {"ready": 1}


@on_node
@with_remote_leader
async def test_the_wait_for_a_worker_ends_before_the_lock_of_a_message_that_was_not_sent(node):
    queue, first = await holding(node, max_deliveries=1, lock_duration_ms=15_000)
    await asyncio.sleep(100)
    await queue.publish(b"unsent")
    async with node.holding("ShareFetch", is_eager=True):
        first.send(credit=2)
        await asyncio.sleep(1)
        first.task.cancel()
        await asyncio.sleep(30)
    assert await queue.counts() == {"ready": 1, "dead": 1}


@on_node
async def test_a_half_open_stream_gets_nothing_after_its_successor_has_closed(node):
    queue = await Queue(node.services).create(max_deliveries=1)
    first = await queue.stream(1)
    first.reading.clear()
    first.send(credit=0)  # the answer blocks the stream, so it asks no leader while its successor lives
    await asyncio.sleep(1)
    await (await queue.stream(2)).close()
    await queue.publish(b"a")
    first.send(credit=1)
    first.reading.set()
    await asyncio.sleep(1)
    first.task.cancel()
    await asyncio.sleep(RESUME_GRACE_S + 1)
    assert await queue.counts() == {"ready": 1} and not node.services.shares.sessions._sessions


@on_node
async def test_a_sleeping_stream_ends_when_its_worker_opens_another(node):
    queue = await Queue(node.services).create()
    first = await queue.stream(1)
    await asyncio.sleep(1)
    await queue.stream(2)
    await asyncio.sleep(0.1)
    assert first.task.result().reason == "FENCED_INSTANCE_ID"


@on_node
async def test_a_sleeping_stream_keeps_its_session_when_the_node_has_no_room_for_another(node, monkeypatch):
    monkeypatch.setattr(node.services.queues.shares.sessions, "_sessions_max", 1)
    queue = await Queue(node.services).create()
    sleeping = await queue.stream(1)
    await asyncio.sleep(100)
    with pytest.raises(StatusError, match=r"max\.share\.sessions"):
        await queue.stream(1, key=b"o")
    await queue.publish(b"a")
    await sleeping.message(1)
