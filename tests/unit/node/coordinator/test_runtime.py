"""The shell: a real loop, an in-memory log, timers of a few milliseconds where time has to pass."""

from __future__ import annotations

import asyncio
from itertools import count
from types import SimpleNamespace

import pytest
from tests.support.in_process.coordinator_config import coordinator_config
from tests.support.waiting import until
from tests.unit.raft.raft_cluster import in_virtual_time

from odradek.common.slices import finish
from odradek.node.coordinator.machine import Machine
from odradek.node.coordinator.records import encode_entry, encode_pieces, record_types, replay_entry
from odradek.node.coordinator.result import Result
from odradek.node.coordinator.runtime import CoordinatorRuntime, java_hash, shard_of
from odradek.node.coordinator.timers import Timers
from odradek.node.groups.commands import (
    CommitOffsets,
    CommitResult,
    DeleteGroup,
    GroupProtocol,
    JoinGroup,
    JoinResult,
    OffsetToCommit,
)
from odradek.node.groups.shard import GroupShard
from odradek.node.groups.stored import offset_tombstone
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.schema import Message, int32, string
from odradek.raft.ports import NotLeaderError, ProposalQueueFullError, ProposalTooLargeError


class MemoryLog:
    """Commits when told to, or at once with `auto`."""

    def __init__(self, machine, auto=True):
        self.is_leader = True
        self.leader_id = 1
        self.auto = auto
        self.refusal = None
        self.asked_ahead: asyncio.Future[int]
        self._machine = machine
        self._waiting = []
        self._index = 0
        self._before_write = None
        self.entries = []

    def propose(self, data):
        future = asyncio.get_running_loop().create_future()
        if self.refusal is not None:
            future.set_exception(self.refusal)
            return future
        self._waiting.append((data, future))
        self.entries.append(data)
        if self.auto:
            self.commit()
        return future

    def before_write(self, propose):
        self._before_write = propose
        asyncio.get_running_loop().call_soon(self.write)

    def write(self):
        """End Raft's turn."""
        propose = self._before_write
        self._before_write = None
        if propose:
            propose()

    def read_index(self, applied):
        self.waits_for_apply = applied
        self.asked_ahead = asyncio.get_running_loop().create_future()
        if self.auto:
            self.asked_ahead.set_result(self._index)
        return self.asked_ahead

    def commit(self):
        self.write()
        for data, future in self._waiting:
            self._index += 1
            finish(self._machine.apply(self._index, data))
            future.set_result(self._index)
        self._waiting.clear()

    def lose_leadership(self):
        self.is_leader = False
        self.leader_id = None
        for _, future in self._waiting:
            future.set_exception(NotLeaderError(None))
        self._waiting.clear()
        self._machine.on_leadership(False, 2)


class LockRecord(Message, key=100, versions="0", flexible="0+"):
    """`ttl_ms` 0 releases the lock."""

    topic: str = string("0+")
    ttl_ms: int = int32("0+")


class Locks(Machine):
    """A second machine: locks on topics, which expire."""

    RECORD_TYPES = (LockRecord,)

    def __init__(self):
        self.held = {}
        self.timers = Timers()

    def apply(self, record):
        self.held[record.topic] = record
        if not record.ttl_ms:
            del self.held[record.topic]

    def snapshot(self):
        return encode_pieces(list(self.held.values()))

    def lead(self, clock):
        for record in self.held.values():
            self.on_committed(record, clock())
            yield
        return Result()

    def resign(self):
        self.timers = Timers()
        return ()

    @property
    def next_deadline_ms(self):
        return self.timers.next_deadline_ms

    def on_deadline(self, now):
        out = Result()
        while topic := self.timers.pop_due(now.monotonic_ms):
            out.records.append(LockRecord(topic=topic))
        return out

    def on_committed(self, record, now):
        self.timers.set(record.topic, now.monotonic_ms + record.ttl_ms)
        return Result()

    def on_refused(self, result, error, now):
        return Result()

    def lock(self, record, token, now):
        """Also deletes the offsets of group g in the topic. Answers with the image that it saw."""
        out = Result()
        out.records += [record, offset_tombstone("g", [(record.topic, 0)])]
        out.then.append(record)
        out.reply(token, now.image)
        return out


def lock(runtime, ttl_ms=60_000, topic="t"):
    return runtime.write(Locks, topic, Locks.lock, LockRecord(topic=topic, ttl_ms=ttl_ms))


def locked(runtime):
    return list(runtime.state_machines()[0].machine(Locks).held)


def write(runtime, operation, command):
    return runtime.write(GroupShard, command.group_id, operation, command)


@pytest.fixture
def start():
    def make(auto=True, lead=True, **config):
        numbers = count(1)
        runtime = CoordinatorRuntime(
            1,
            1,
            lambda: [
                GroupShard(coordinator_config(**config), lambda prefix: f"{prefix}-{next(numbers)}"),
                Locks(),
            ],
            asyncio.get_running_loop(),
            lambda: 1_000,
        )
        machine = runtime.state_machines()[0]
        log = MemoryLog(machine, auto)
        log.is_leader = lead
        runtime.attach(0, log)
        if lead:
            machine.on_leadership(True, 1)
        return runtime, log

    return make


def commit(value=5):
    return CommitOffsets("g", -1, "", None, -1, (OffsetToCommit("t", bytes(16), 0, value, -1, ""),))


def join(member_id="", session_ms=10_000):
    protocols = (GroupProtocol("x", b""),)
    return JoinGroup("g", member_id, None, "c", "/h", session_ms, 30_000, "consumer", protocols, False)


async def turn():
    """Let the loop call what is ready."""
    for _ in range(3):
        await asyncio.sleep(0)


def committed(runtime):
    shard = runtime.read(GroupShard, "g")
    assert not isinstance(shard, ErrorCode)
    found = shard.committed_offsets("g").get("t", {}).get(0)
    return found and found.offset


def test_groups_are_spread_like_kafkas():
    assert java_hash("") == 0
    assert java_hash("my-group") == -1906497762
    assert java_hash("polygenelubricants") == -(1 << 31)
    assert java_hash("😀") == 1772899
    assert shard_of("polygenelubricants", 8) == 0
    assert all(0 <= shard_of(f"group-{i}", 7) < 7 for i in range(100))


async def test_an_answer_waits_for_its_records(start):
    runtime, log = start(auto=False)
    answer = write(runtime, GroupShard.commit, commit())
    await turn()
    assert not answer.done and committed(runtime) is None
    log.commit()
    await turn()
    assert answer.value == CommitResult((ErrorCode.NONE,))
    assert committed(runtime) == 5


def offsets_in(entry):
    """Return the first offset of each commit in an entry."""
    records = []
    finish(replay_entry(entry, record_types(GroupShard.RECORD_TYPES), records.append))
    return [record.topics[0].partitions[0].offset for record in records]


def commit_with(value, metadata, partitions=1):
    offsets = (OffsetToCommit("t", bytes(16), index, value, -1, metadata) for index in range(partitions))
    return commit()._replace(offsets=tuple(offsets))


async def test_the_commands_of_a_turn_share_an_entry_which_a_follower_applies_alike(start):
    runtime, log = start()
    answers = [write(runtime, GroupShard.commit, commit_with(value, "é", 2)) for value in (3, 1)]
    lock(runtime)
    answers.append(write(runtime, GroupShard.commit, commit()._replace(group_id="other")))
    await turn()
    assert not any(any(answer.value.errors) for answer in answers)
    (entry,) = log.entries
    follower = start(lead=False)[0].shard("g")
    finish(follower.apply(1, entry))
    assert b"".join(follower.snapshot()) == b"".join(runtime.shard("g").snapshot())
    offsets = follower.machine(GroupShard).committed_offsets("g")["t"]
    assert {index: one.offset for index, one in offsets.items()} == {1: 1}


async def test_an_entry_has_a_limited_number_of_results(start):
    runtime, log = start()
    for value in range(130):
        write(runtime, GroupShard.commit, commit(value))
    await turn()
    assert list(map(offsets_in, log.entries)) == [list(range(64)), list(range(64, 128)), [128, 129]]


async def test_an_entry_has_a_limited_size_and_a_large_result_has_its_own(start):
    runtime, log = start()
    for value, partitions in enumerate((5, 5, 1, 9, 1)):
        answer = write(runtime, GroupShard.commit, commit_with(value, "m" * 4000, partitions))
    await answer.wait()
    assert list(map(offsets_in, log.entries)) == [[0, 1], [2], [3], [4]]


@pytest.mark.parametrize("is_small", [False, True])
async def test_records_that_cannot_be_encoded_fail_alone(start, is_small):
    runtime, log = start()
    first = write(runtime, GroupShard.commit, commit(1))
    bad = write(runtime, GroupShard.commit, commit(1 << 70)) if is_small else lock(runtime, ttl_ms=1 << 70)
    last = write(runtime, GroupShard.commit, commit(3))
    await turn()
    assert bad.value is ErrorCode.UNKNOWN_SERVER_ERROR
    assert first.value == last.value == CommitResult((ErrorCode.NONE,))
    assert list(map(offsets_in, log.entries)) == [[1, 3]]


async def test_all_results_of_a_refused_entry_are_undone_before_the_first_answer(start):
    runtime, log = start()
    log.refusal = ProposalQueueFullError("full")
    answers = [write(runtime, GroupShard.commit, commit(value)) for value in range(3)]
    commits = runtime.read(GroupShard, "g").groups["g"].commits
    in_flight = [commits.in_flight]
    answers[0].then(lambda _: in_flight.append(commits.in_flight))
    await turn()
    assert in_flight == [3, 0]
    assert {answer.value for answer in answers} == {ErrorCode.COORDINATOR_NOT_AVAILABLE}


async def test_a_shard_is_loading_until_it_leads_and_belongs_to_whom_its_log_names(start):
    runtime, log = start(lead=False)
    loading = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    assert runtime.read(GroupShard, "g") is loading and list(runtime.read_all(GroupShard)) == [loading]
    assert write(runtime, GroupShard.commit, commit()).value is loading
    machine = runtime.state_machines()[0]
    log.leader_id = 2
    assert runtime.leader_of("g") == 2
    assert 2 in runtime.leaders()
    assert runtime.read(GroupShard, "g") is ErrorCode.NOT_COORDINATOR
    assert write(runtime, GroupShard.commit, commit()).value is ErrorCode.NOT_COORDINATOR
    log.is_leader, log.leader_id = True, 1
    machine.on_leadership(True, 2)
    assert await write(runtime, GroupShard.commit, commit()).wait() == CommitResult((ErrorCode.NONE,))


async def test_leadership_that_came_before_the_log_was_attached(start):
    runtime = CoordinatorRuntime(
        1, 1, lambda: [GroupShard(coordinator_config(), str)], asyncio.get_running_loop(), lambda: 0
    )
    machine = runtime.state_machines()[0]
    machine.on_leadership(True, 1)
    assert runtime.read(GroupShard, "g") is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    runtime.attach(0, MemoryLog(machine))
    assert isinstance(runtime.read(GroupShard, "g"), GroupShard)


async def test_lost_leadership_answers_everything_and_keeps_what_is_committed(start):
    runtime, log = start(auto=False)
    parked = write(runtime, GroupShard.join, join()._replace(group_id="other"))
    proposed = write(runtime, GroupShard.commit, commit())
    log.write()
    collected = write(runtime, GroupShard.commit, commit())
    log.lose_leadership()
    assert {parked.value, proposed.value, collected.value} == {ErrorCode.NOT_COORDINATOR}
    await turn()
    assert len(log.entries) == 1
    log.is_leader = True
    runtime.state_machines()[0].on_leadership(True, 3)
    assert committed(runtime) is None
    shard = runtime.read(GroupShard, "g")
    assert isinstance(shard, GroupShard) and not shard.groups


async def test_one_entry_changes_two_machines_and_a_snapshot_has_both_changes_or_none(start):
    runtime, log = start()
    await write(runtime, GroupShard.commit, commit(7)).wait()
    before = runtime.state_machines()[0].snapshot()
    await lock(runtime).wait()
    assert (log._index, committed(runtime), locked(runtime)) == (2, None, ["t"])
    other, _ = start(lead=False)
    shard = other.state_machines()[0]
    for snapshot, expected in ((runtime.state_machines()[0].snapshot(), (None, ["t"])), (before, (7, []))):
        shard.on_leadership(False, 1)
        list(shard.restore(b"".join(snapshot)))
        shard.on_leadership(True, 2)
        assert (committed(other), locked(other)) == expected


async def test_a_snapshot_takes_the_pieces_of_a_machine_one_at_a_time(start, monkeypatch):
    pieces = iter([b"first", b"second"])
    monkeypatch.setattr(Locks, "snapshot", lambda self: pieces)
    runtime, _ = start(lead=False)
    assert b"first" in runtime.state_machines()[0].snapshot()
    assert list(pieces) == [b"second"]


async def test_a_large_snapshot_is_restored_in_steps_and_counts_after_the_last(start):
    runtime, _ = start(lead=False)
    data = encode_entry(LockRecord(topic=str(n), ttl_ms=1) for n in range(2000))
    assert [locked(runtime) for _ in runtime.state_machines()[0].restore(data)] == [[]] * 8
    assert len(locked(runtime)) == 2000


async def test_the_next_leader_takes_over_the_deadlines_of_each_machine(start):
    runtime, log = start()
    await lock(runtime, ttl_ms=60_000, topic="long").wait()
    lock(runtime, ttl_ms=1)
    log.write()
    log.lose_leadership()
    assert runtime.state_machines()[0].next_deadline_ms is None
    other, _ = start(lead=False, initial_rebalance_delay_ms=60_000)
    shard = other.state_machines()[0]
    list(shard.restore(b"".join(runtime.state_machines()[0].snapshot())))
    shard.on_leadership(True, 2)
    parked = write(other, GroupShard.join, join())
    assert locked(other) == ["long", "t"]
    await until(lambda: locked(other) == ["long"])
    assert not parked.done


@in_virtual_time
async def test_a_pause_of_the_node_does_not_use_a_deadline_up(start):
    runtime, _ = start()
    await lock(runtime, ttl_ms=6_000).wait()
    asyncio.get_running_loop().now += 20
    await asyncio.sleep(2.5)
    assert locked(runtime) == ["t"]
    await asyncio.sleep(1)
    assert locked(runtime) == []


async def test_one_timer_serves_barriers_and_sessions(start):
    runtime, _ = start(initial_rebalance_delay_ms=20)
    first = await write(runtime, GroupShard.join, join(session_ms=40)).wait()
    assert isinstance(first, JoinResult)
    # The first member never heartbeats and never rejoins: the second is let in when its session has ended.
    second = await write(runtime, GroupShard.join, join()).wait()
    assert isinstance(second, JoinResult)
    assert (second.generation, [m.member_id for m in second.members]) == (2, ["c-2"])


@pytest.mark.parametrize(
    ("refusal", "code"),
    [
        (ProposalQueueFullError("full"), ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (ProposalTooLargeError("large"), ErrorCode.UNKNOWN_SERVER_ERROR),
    ],
)
async def test_a_refused_entry_fails_only_who_waits_for_it(start, refusal, code):
    runtime, log = start(initial_rebalance_delay_ms=60_000)
    parked = write(runtime, GroupShard.join, join()._replace(group_id="other"))
    log.refusal = refusal
    assert await write(runtime, GroupShard.commit, commit()).wait() is code
    log.refusal = None
    assert not parked.done
    assert await write(runtime, GroupShard.commit, commit()).wait() == CommitResult((ErrorCode.NONE,))


async def test_state_that_ran_ahead_of_a_refusing_log_is_made_anew(start):
    runtime, log = start()
    await write(runtime, GroupShard.commit, commit()).wait()
    log.refusal = ProposalQueueFullError("full")
    neighbour = write(runtime, GroupShard.commit, commit()._replace(group_id="other"))
    answer = await write(runtime, GroupShard.delete_group, DeleteGroup("g")).wait()
    assert answer is neighbour.value is ErrorCode.NOT_COORDINATOR
    log.refusal = None
    await turn()
    shard = runtime.read(GroupShard, "g")
    assert isinstance(shard, GroupShard) and list(shard.groups) == ["g"]
    assert await write(runtime, GroupShard.delete_group, DeleteGroup("g")).wait() is ErrorCode.NONE


@in_virtual_time
async def test_state_is_made_anew_after_a_pause_while_the_leadership_is_handed_over(start):
    """A load may write, and would be refused again at once."""
    runtime, log = start()
    await write(runtime, GroupShard.commit, commit()).wait()
    log.refusal = NotLeaderError(2)
    assert await write(runtime, GroupShard.delete_group, DeleteGroup("g")).wait() is ErrorCode.NOT_COORDINATOR
    log.refusal = None
    await turn()
    assert runtime.read(GroupShard, "g") is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    await asyncio.sleep(1)
    assert list(runtime.read(GroupShard, "g").groups) == ["g"]


async def test_state_is_made_anew_only_when_the_entries_in_flight_are_applied(start):
    runtime, log = start()
    await write(runtime, GroupShard.commit, commit()).wait()
    log.auto = False
    write(runtime, GroupShard.commit, commit()._replace(group_id="late"))
    log.write()
    log.refusal = ProposalQueueFullError("full")
    assert await write(runtime, GroupShard.delete_group, DeleteGroup("g")).wait() is ErrorCode.NOT_COORDINATOR
    await turn()
    assert runtime.read(GroupShard, "g") is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    log.commit()
    await turn()
    assert list(runtime.read(GroupShard, "g").groups) == ["g", "late"]


async def test_a_log_that_stopped_leading_is_not_written_to(start):
    runtime, log = start()
    log.refusal = NotLeaderError(2)
    log.is_leader, log.leader_id = False, 2
    assert await write(runtime, GroupShard.commit, commit()).wait() is ErrorCode.NOT_COORDINATOR
    assert runtime.read(GroupShard, "g") is ErrorCode.NOT_COORDINATOR


def deletion(topic_id=bytes(16)):
    delta = MetadataDelta(EMPTY_IMAGE)
    delta.deleted_topics[topic_id] = SimpleNamespace(name="t", topic_id=topic_id)
    return delta


async def test_machines_see_the_image_and_on_the_leader_its_changes(start):
    runtime, _ = start()
    await write(runtime, GroupShard.commit, commit()).wait()
    runtime.on_image(MetadataDelta(EMPTY_IMAGE), first := MetadataImage(cluster_id="first"))
    assert await lock(runtime, topic="u").wait() is first and committed(runtime) == 5
    runtime.on_image(deletion(), EMPTY_IMAGE)
    await turn()
    assert committed(runtime) is None


@pytest.mark.parametrize(("topic_id", "left"), [(b"o" * 16, None), (b"n" * 16, 5)])
@in_virtual_time
async def test_a_new_leader_removes_the_offsets_of_a_topic_that_was_deleted_before(start, topic_id, left):
    runtime, log = start()
    offsets = (OffsetToCommit("t", topic_id, 0, 5, -1, ""),)
    await write(runtime, GroupShard.commit, commit()._replace(offsets=offsets)).wait()
    log.lose_leadership()
    runtime.on_image(deletion(b"o" * 16), EMPTY_IMAGE)
    runtime.state_machines()[0].on_leadership(True, 3)
    await asyncio.sleep(1)
    assert committed(runtime) == left


async def test_only_the_latest_deletions_are_remembered(start, monkeypatch):
    monkeypatch.setattr("odradek.node.coordinator.runtime._DELETED_TOPICS_KEPT", 1)
    runtime, _ = start()
    for topic_id in b"a", b"b", b"c":
        runtime.on_image(deletion(topic_id), EMPTY_IMAGE)
    assert list(runtime.now().deleted_topics) == [b"b", b"c"]


async def test_stopping_answers_and_stays_silent(start):
    runtime, _ = start(initial_rebalance_delay_ms=10)
    parked = write(runtime, GroupShard.join, join())
    runtime.stop()
    assert parked.value is ErrorCode.NOT_COORDINATOR
    assert runtime.read(GroupShard, "g") is ErrorCode.NOT_COORDINATOR


async def test_a_request_that_comes_while_answers_leave_sees_a_consistent_shard(start):
    """A connection starts its next request from inside the answer to the one before."""
    runtime, log = start(auto=False)
    later = []
    parked = write(runtime, GroupShard.join, join())
    parked.then(lambda _: later.append(write(runtime, GroupShard.join, join()).done))
    log.lose_leadership()
    assert later == [True]


async def test_what_commits_around_a_change_of_leadership_is_settled_once(start):
    """The entry is applied, leadership goes and comes back, and only then does the proposal's future call."""
    problems = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: problems.append(context))
    runtime, log = start()
    machine = runtime.state_machines()[0]
    answer = write(runtime, GroupShard.commit, commit())
    log.write()
    machine.on_leadership(False, 2)
    machine.on_leadership(True, 3)
    await turn()
    assert answer.value is ErrorCode.NOT_COORDINATOR
    assert committed(runtime) == 5 and not problems


async def test_a_read_is_confirmed_by_the_log_and_not_by_what_this_node_believes(start):
    runtime, log = start()
    assert await runtime.shard("g").confirm() is ErrorCode.NONE
    log.auto = False
    for replaced in (False, True):
        answer = asyncio.create_task(runtime.shard("g").confirm())
        await turn()
        assert not answer.done()
        if replaced:
            log.asked_ahead.set_exception(NotLeaderError(2))
        else:
            log.asked_ahead.set_result(0)
        assert await answer is (ErrorCode.NOT_COORDINATOR if replaced else ErrorCode.NONE)


async def test_an_error_that_awaits_the_quorum_is_dropped_with_the_leadership(start):
    runtime, log = start(auto=False)
    answer = write(runtime, GroupShard.join, join("unknown"))
    await turn()
    assert not answer.done
    log.lose_leadership()
    log.asked_ahead.set_result(7)
    await turn()
    assert answer.value is ErrorCode.NOT_COORDINATOR


@in_virtual_time
async def test_a_former_leader_reads_as_a_follower_for_a_second(start):
    runtime, log = start()
    log.auto = False
    answer = asyncio.create_task(runtime.shard("g").confirm())
    await turn()
    log.lose_leadership()
    log.asked_ahead.set_result(7)
    await turn()
    assert not answer.done() and log.waits_for_apply, "the successor may have committed more"
    log.asked_ahead.set_exception(NotLeaderError(None))
    await asyncio.sleep(0.1)
    log.asked_ahead.set_result(7)
    assert await answer is ErrorCode.NONE
    await asyncio.sleep(1)
    assert await runtime.shard("g").confirm() is ErrorCode.NOT_COORDINATOR


async def test_a_leader_that_is_replaced_in_the_pause_before_a_reload_still_reads(start):
    runtime, log = start()
    await write(runtime, GroupShard.commit, commit()).wait()
    log.refusal = NotLeaderError(2)
    await write(runtime, GroupShard.delete_group, DeleteGroup("g")).wait()
    log.lose_leadership()
    assert await runtime.shard("g").confirm() is ErrorCode.NONE


async def test_a_leader_that_is_replaced_before_its_entry_is_written_still_reads(start, caplog):
    runtime, log = start()
    answer = write(runtime, GroupShard.commit, commit())
    log.is_leader, log.leader_id, log.refusal = False, 2, NotLeaderError(2)
    log.write()  # Raft asks for the entry before it reports the loss
    log.lose_leadership()
    assert answer.value is ErrorCode.NOT_COORDINATOR
    assert await runtime.shard("g").confirm() is ErrorCode.NONE
    assert not caplog.records


def pause_after_each_step():
    asyncio.get_running_loop().slice_clock = count().__next__


@in_virtual_time
async def test_a_shard_answers_nothing_while_it_loads_and_then_sees_what_was_deleted_meanwhile(start):
    runtime, _ = start()
    runtime.on_image(MetadataDelta(EMPTY_IMAGE), MetadataImage(cluster_id="c"))
    for group_id in "abcdefg":
        await write(runtime, GroupShard.commit, commit()._replace(group_id=group_id)).wait()
    pause_after_each_step()
    runtime.state_machines()[0].on_leadership(True, 2)
    assert runtime.read(GroupShard, "g") is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    runtime.on_image(deletion(), EMPTY_IMAGE)
    await asyncio.sleep(1)
    assert committed(runtime) is None


@pytest.mark.parametrize("loses", [False, True])
@in_virtual_time
async def test_an_entry_that_is_encoded_in_slices_keeps_its_place_and_ends_with_the_leadership(start, loses):
    runtime, log = start()
    pause_after_each_step()
    offsets = tuple(OffsetToCommit("t", bytes(16), partition, 1, -1, "") for partition in range(2_000))
    large = write(runtime, GroupShard.commit, commit()._replace(offsets=offsets))
    while not runtime.read(GroupShard, "g").groups:
        await turn()
    write(runtime, GroupShard.commit, commit(2))
    assert log._index == 0
    if loses:
        log.lose_leadership()
        runtime.state_machines()[0].on_leadership(True, 3)
    await asyncio.sleep(1)
    assert (large.value is ErrorCode.NOT_COORDINATOR, committed(runtime)) == (loses, None if loses else 2)


@in_virtual_time
async def test_the_answers_of_a_large_group_leave_in_slices(start):
    runtime, log = start(initial_rebalance_delay_ms=60_000)
    pause_after_each_step()
    parked = [write(runtime, GroupShard.join, join()) for _ in range(20)]
    log.lose_leadership()
    assert not parked[-1].done
    assert {await answer.wait() for answer in parked} == {ErrorCode.NOT_COORDINATOR}


async def test_frozen_records_are_applied_for_their_own_entry_and_without_a_copy(start):
    def frozen(machine, record, token, now):
        out = Result()
        out.records, out.is_frozen = [record], True
        return out

    runtime, log = start(auto=False)
    shard, record = runtime.shard("b"), LockRecord(topic="b", ttl_ms=1)
    shard.write(Locks, frozen, LockRecord(topic="lost", ttl_ms=1))
    log.write()
    log.lose_leadership()
    log.is_leader = True
    shard.on_leadership(True, 3)
    lock(runtime, topic="a")
    shard.write(Locks, frozen, record)
    log.commit()
    assert locked(runtime) == ["a", "b"] and shard.machine(Locks).held["b"] is record
