"""The consumer's side of a rebalance in the consumer protocol, in which partition 1 moves and partition 0 stays."""

from functools import partial

import pytest
from tests.unit.client import responses
from tests.unit.client.fake_node import FakeNode
from tests.unit.client.fake_stream import Streams
from tests.unit.client.promises import Told
from tests.unit.client.responses import records, revoking

from odradek.client.consumer.config import ConsumerConfig
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.exactly_once import ExactlyOnceState
from odradek.client.consumer.state import ConsumerState
from odradek.client.records import Position, TopicPartition
from odradek.v1 import record_service_pb2 as pb

T0, T1 = TopicPartition("t", 0), TopicPartition("t", 1)
MEMBER = {"topics": ("t",), "group_id": "g", "group_protocol": "consumer"}
EXACTLY_ONCE = {"exactly_once": True, "isolation_level": "read_committed"}
assigned = partial(responses.assigned, is_incremental=True)


def revoked(kind=ConsumerState, **settings):
    """The program has the first record of each partition, and the second is buffered."""
    state = kind(ConsumerConfig(**MEMBER, auto_commit=False, **settings))
    for response in assigned((0, 0), (1, 0)), records(1, [0]), records(0, [0, 1]), records(1, [1]):
        state.on_response(response)
    held = state.take() + state.take()
    state.take_events()
    state.on_response(revoking(1))
    return state, held


def places(state):
    return [(one.partition, one.offset) for taken in iter(state.take, []) for one in taken]


def test_the_kept_partition_is_handed_out_and_the_release_does_not_wait_for_it():
    state, (moving, _) = revoked()
    assert places(state) == [(0, 1)] and not state.is_finished(wants_more=True)
    state.acknowledge(moving, 0)
    assert state.is_finished(wants_more=False)
    state.release()
    state.on_response(assigned((0, 2)))
    assert state.take_events() == [("revoked", (T1,)), ("assigned", (T0,))]


@pytest.mark.parametrize(("committed", "position"), [(5, 1), (7, 1), (8, 8)])
def test_a_seek_back_survives_a_reconnect_unless_another_member_has_read_further(committed, position):
    state = ConsumerState(ConsumerConfig(**MEMBER))
    for response in assigned((0, 5)), records(0, [5, 6]):
        state.on_response(response)
    state.take(2)
    state.seek(T0, Position.at(1), Told())
    state.on_response(responses.seeked(1, 0, 1))
    state.on_disconnected()
    state.on_response(assigned((0, committed), generation=2))  # any change of the group raises the epoch
    asked = [one.seek.position.offset for one in state.take_requests(0) if one.HasField("seek")]
    assert (state.progress(T0).position, asked) == (position, [1] if position == 1 else [])


def test_a_commit_has_the_revoked_partition_only_until_the_release():
    state, _ = revoked()
    state.commit(None, Told())
    state.release()
    state.commit(None, Told())
    before, _, after = state.take_requests(0)
    assert [[one.partition for one in request.commit.offsets] for request in (before, after)] == [[0, 1], [0]]


def test_a_loss_during_a_revocation_is_announced_for_the_other_partitions():
    state, _ = revoked()
    state.on_response(assigned())
    assert state.take_events() == [("revoked", (T1,)), ("revoked", (T0,)), ("assigned", ())]
    assert places(state) == []


def test_a_revoked_partition_that_the_next_stream_has_continues_after_the_last_record():
    state, _ = revoked()
    state.on_disconnected()
    state.on_response(assigned((0, 0), (1, 0)))
    assert [(one.seek.partition, one.seek.position.offset) for one in state.take_requests(0)] == [
        (0, 1),
        (1, 1),
    ]


def test_exactly_once_keeps_the_records_of_the_kept_partition():
    state, _ = revoked(ExactlyOnceState, **EXACTLY_ONCE)
    assert not state.is_finished(wants_more=True) and len(state.claim().inputs) == 2
    state.settle(is_committed=True)
    assert places(state) == [(0, 1)] and state.is_finished(wants_more=False)
    state.release()
    state.on_response(assigned((0, 2), generation=2))
    claim = state.claim()
    assert (claim.offsets, claim.generation) == ({T0: 2}, 2) and not state.settle(is_committed=True)


@pytest.mark.parametrize("is_released", [True, False])
def test_exactly_once_commits_nothing_if_the_program_has_records_of_a_partition_that_is_gone(is_released):
    state, _ = revoked(ExactlyOnceState, **EXACTLY_ONCE)
    if is_released:
        state.release()
    state.on_response(assigned((0, 2)) if is_released else assigned())
    assert state.claim() is None and state.settle(is_committed=False)


async def test_a_busy_iteration_releases_and_the_request_has_the_protocol():
    async with FakeNode() as node:
        streams = Streams(node)
        async with Consumer(node.address, **MEMBER) as consumer:
            end = await streams.opened()
            subscribe = (await end.heard()).subscribe
            assert (subscribe.group_protocol, subscribe.session_timeout_ms) == (pb.GROUP_PROTOCOL_CONSUMER, 0)
            await end.say(assigned((0, 0), (1, 0)), records(1, [0]))
            await anext(consumer)
            await end.say(records(0, range(9)), revoking(1))
            while not consumer._state.owes_release:
                await consumer._wait(None)
            assert (await anext(consumer)).partition == 0 and not consumer._state.owes_release
            await end.hears("release")
            end.end()


@pytest.mark.parametrize("is_incremental", [True, False])
async def test_a_node_that_uses_the_classic_protocol_causes_a_warning(is_incremental, caplog):
    async with FakeNode() as node:
        streams = Streams(node)
        async with Consumer(node.address, **MEMBER) as consumer:
            end = await streams.opened()
            await end.say(assigned((0, 0), is_incremental=is_incremental), records(0, [0]))
            await anext(consumer)
            end.end()
    assert ("uses the classic protocol for group g" in caplog.text) is not is_incremental
