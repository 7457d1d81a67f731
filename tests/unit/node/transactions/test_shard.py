"""The machine by hand: the test commits its records, completes its markers and moves its clock."""

import itertools

import pytest
from tests.support.in_process.coordinator_config import coordinator_config

from odradek.common.slices import finish
from odradek.node.coordinator.records import encode_entry, record_types, replay_entry
from odradek.node.coordinator.result import MachineContext
from odradek.node.metadata.image import EMPTY_IMAGE
from odradek.node.transactions.shard import COMPLETE_MS, PARKED_MS_MAX, TransactionShard
from odradek.node.transactions.states import (
    EPOCH_MAX,
    NO_PRODUCER,
    NUMBER_MAX,
    UNKNOWN,
    Delay,
    ProducerIdAndEpoch,
    TxnEvent,
    TxnMetadata,
    TxnRequest,
    TxnState,
    decide,
)
from odradek.proto.kafka.errors import ErrorCode as E

TIMEOUT_MS, EXPIRATION_MS = 5_000, 100_000


class World:
    def __init__(self):
        self.now_ms, self.wall_ms = 0, 1_700_000_000_000
        self.holds = False
        self.entries, self.proposed, self.marked, self.answers = 0, [], [], {}
        self._tokens, self._ids = itertools.count(), itertools.count(7)
        self.shard = self._new_shard()
        self.producer = self.init().transaction.producer

    def _new_shard(self):
        return TransactionShard(
            coordinator_config(transactional_id_expiration_ms=EXPIRATION_MS),
            lambda *marked: self.marked.append(marked),
        )

    def now(self):
        return MachineContext(self.now_ms, self.wall_ms + self.now_ms, EMPTY_IMAGE)

    @property
    def transaction(self):
        return self.shard.describe("x")

    def carry_out(self, result):
        if result.records and self.holds:
            self.proposed.append(result)
            return
        if result.records:
            self.entries += 1
            finish(
                replay_entry(
                    encode_entry(result.records), record_types(self.shard.RECORD_TYPES), self.shard.apply
                )
            )
        for stored in result.then:
            self.carry_out(self.shard.on_committed(stored, self.now()))
        self.answers |= dict(result.replies)

    def release(self):
        self.holds = False
        while self.proposed:
            self.carry_out(self.proposed.pop(0))

    def send(self, event, producer=None, indexes=(), **more):
        partitions = {"t": frozenset(indexes)} if indexes else {}
        request = TxnRequest(event, "x", producer or self.producer, partitions, TIMEOUT_MS, **more)
        self.carry_out(self.shard.ask(request, token := next(self._tokens), self.now()))
        return token

    def ask(self, *arguments, **more):
        token = self.send(*arguments, **more)
        if self.answers[token].outcome is Delay.NEEDS_PRODUCER_ID:
            return self.ask(*arguments, **more, spare_producer_id=next(self._ids))
        return self.answers[token]

    def init(self):
        return self.ask(TxnEvent.INIT, NO_PRODUCER)

    def add(self, *indexes, **more):
        return self.ask(TxnEvent.ADD, indexes=indexes, **more)

    def write_markers(self):
        self.carry_out(self.shard.complete(self.marked.pop(), next(self._tokens), self.now()))

    def advance(self, ms):
        until_ms = self.now_ms + ms
        while (due_ms := self.shard.next_deadline_ms) is not None and due_ms <= until_ms:
            self.now_ms = max(self.now_ms, due_ms)
            self.carry_out(self.shard.on_deadline(self.now()))
        self.now_ms = until_ms

    def fail_over(self, meanwhile=lambda: None):
        snapshot, self.shard = encode_entry(()) + b"".join(self.shard.snapshot()), self._new_shard()
        self.marked.clear()
        finish(replay_entry(snapshot, record_types(self.shard.RECORD_TYPES), self.shard.apply))
        self.carry_out(finish(self.shard.lead(self.now)))
        meanwhile()
        self.advance(0)


@pytest.fixture
def world():
    return World()


def test_requests_behind_a_write_share_one_record(world):
    world.holds, entries = True, world.entries
    tokens = [world.send(TxnEvent.ADD, indexes=[index]) for index in range(5)]
    assert not set(tokens) & set(world.answers)
    world.release()
    assert world.entries == entries + 2 and world.transaction.partitions == {"t": set(range(5))}
    assert {world.answers[token].outcome for token in tokens} == {E.NONE}


def test_markers_follow_the_decision_in_the_log(world):
    world.add(0)
    world.holds = True
    world.send(TxnEvent.COMMIT_V1)
    assert not world.marked
    world.release()
    assert world.marked == [("x", world.transaction)] and world.transaction.state is TxnState.PREPARE_COMMIT


def test_the_next_transaction_is_written_beside_the_markers_and_begins_after_them(world):
    world.add(0)
    world.ask(TxnEvent.COMMIT_V1)
    token, entries = world.send(TxnEvent.ADD, indexes=[1]), world.entries
    assert token not in world.answers and len(world.marked) == 1
    world.write_markers()
    assert world.answers[token].transaction.number == 2 and world.entries == entries
    assert world.transaction.partitions == {"t": {1}}


def test_the_next_transaction_waits_for_its_record_if_the_markers_are_quicker(world):
    world.add(0)
    world.ask(TxnEvent.COMMIT_V1)
    world.holds = True
    token = world.send(TxnEvent.ADD, indexes=[1])
    world.write_markers()
    assert token not in world.answers
    world.release()
    assert world.answers[token].transaction.partitions == {"t": {1}} and not world.marked


def test_a_new_leader_does_not_take_the_next_commit_for_a_repeated_one(world):
    world.add(0)
    world.ask(TxnEvent.COMMIT_V1)
    world.send(TxnEvent.ADD, indexes=[1])
    world.write_markers()
    world.fail_over()
    token = world.send(TxnEvent.COMMIT_V1)
    assert token not in world.answers and world.marked[0][1].number == 1
    world.write_markers()
    ((_, marked),) = world.marked
    assert world.answers[token].outcome is E.NONE and (marked.number, marked.partitions) == (2, {"t": {1}})


@pytest.mark.parametrize("fails_over", [False, True])
@pytest.mark.parametrize("end", [TxnEvent.COMMIT_V1, TxnEvent.ABORT_V1, TxnEvent.COMMIT, TxnEvent.ABORT])
def test_a_request_waits_for_markers_only_so_long_and_then_begins_nothing(world, end, fails_over):
    world.add(0)
    world.producer = world.ask(end).transaction.producer
    before, token = world.transaction, world.send(TxnEvent.ADD, indexes=[1])
    world.advance(PARKED_MS_MAX)
    assert world.answers[token].outcome is E.CONCURRENT_TRANSACTIONS and world.transaction == before
    if fails_over:
        world.fail_over()
    world.write_markers()
    world.advance(2 * TIMEOUT_MS)
    assert world.add(2).transaction.partitions == {"t": {2}}


def test_a_refusal_waits_for_its_record_also_if_the_markers_end_meanwhile(world):
    world.add(0)
    world.ask(TxnEvent.COMMIT_V1)
    token, world.holds = world.send(TxnEvent.ADD, indexes=[1]), True
    world.advance(PARKED_MS_MAX)
    world.write_markers()
    assert token not in world.answers
    world.release()
    world.advance(2 * TIMEOUT_MS)
    assert world.answers[token].outcome is E.CONCURRENT_TRANSACTIONS
    assert world.transaction.state is TxnState.COMPLETE_COMMIT


def test_a_refusal_leaves_what_another_request_or_an_earlier_leader_has_reserved(world):
    world.add(0)
    world.ask(TxnEvent.COMMIT_V1)
    world.send(TxnEvent.ADD, indexes=[1])
    world.write_markers()
    world.fail_over()
    world.send(TxnEvent.ADD, indexes=[1, 2, 3])
    world.advance(PARKED_MS_MAX - 1)
    world.send(TxnEvent.ADD, indexes=[3])
    world.advance(1)
    world.write_markers()
    assert world.transaction.partitions == {"t": {1, 3}}
    world.ask(TxnEvent.COMMIT_V1)
    world.send(TxnEvent.ADD, indexes=[4])
    world.advance(PARKED_MS_MAX)
    world.write_markers()
    assert world.transaction.state is TxnState.COMPLETE_COMMIT


def test_no_refusal_of_the_table_changes_anything():
    own, previous = ProducerIdAndEpoch(7, 5), ProducerIdAndEpoch(7, 4)
    askers = (own, previous, ProducerIdAndEpoch(7, 3), ProducerIdAndEpoch(8, 5), NO_PRODUCER)
    for state, event, asker, number in itertools.product(TxnState, TxnEvent, askers, (1, NUMBER_MAX)):
        before = TxnMetadata(own, previous, state, number, {"t": frozenset({0})})
        after, outcome = decide(before, TxnRequest(event, "x", asker, {"t": frozenset({1})}), 0)
        assert outcome is E.NONE or isinstance(outcome, Delay) or after is before, (state, event, asker)


def test_a_new_leader_sends_markers_again_unless_their_end_was_written(world):
    world.add(0)
    world.ask(TxnEvent.ABORT)
    (first,) = world.marked
    world.write_markers()
    world.fail_over()
    assert world.marked == [first]
    world.write_markers()
    world.advance(COMPLETE_MS)
    world.fail_over()
    assert not world.marked and world.transaction.state is TxnState.COMPLETE_ABORT


def test_a_new_leader_sends_markers_also_during_a_write(world):
    world.add(0)
    world.ask(TxnEvent.COMMIT_V1)
    world.holds = True
    world.fail_over(lambda: world.send(TxnEvent.ADD, indexes=[1]))
    world.release()
    assert len(world.marked) == 1


def test_markers_of_an_earlier_transaction_do_not_complete_a_later_one(world):
    world.add(0)
    world.ask(TxnEvent.COMMIT_V1)
    world.marked *= 2
    world.write_markers()
    world.add(0)
    world.ask(TxnEvent.COMMIT_V1)
    world.marked.pop()
    world.write_markers()
    assert world.transaction.state is TxnState.PREPARE_COMMIT


@pytest.mark.parametrize(("clock_step_ms", "left_ms"), [(0, 2_000), (-(10**9), TIMEOUT_MS), (10**9, 0)])
def test_a_timeout_aborts_and_fences_also_under_a_new_leader(world, clock_step_ms, left_ms):
    world.add(0)
    world.advance(3_000)
    world.add(1)
    world.wall_ms += clock_step_ms
    world.fail_over()
    if left_ms:
        world.advance(left_ms - 1)
        assert world.transaction.state is TxnState.ONGOING
        world.advance(1)
    assert world.transaction.state is TxnState.PREPARE_ABORT and len(world.marked) == 1
    assert world.ask(TxnEvent.COMMIT_V1).outcome is E.PRODUCER_FENCED


def test_a_timeout_that_the_log_refuses_is_tried_again(world):
    world.add(0)
    world.holds = True
    world.advance(TIMEOUT_MS)
    world.holds = False
    world.carry_out(world.shard.on_refused(world.proposed.pop(), E.COORDINATOR_NOT_AVAILABLE, world.now()))
    assert world.transaction.state is TxnState.ONGOING
    world.advance(100)
    assert world.transaction.state is TxnState.PREPARE_ABORT


def test_a_reservation_that_the_log_refuses_is_tried_again_after_a_pause(world):
    world.add(0)
    world.ask(TxnEvent.COMMIT_V1)
    world.holds = True
    token = world.send(TxnEvent.ADD, indexes=[1])
    world.carry_out(world.shard.on_refused(world.proposed.pop(), E.COORDINATOR_NOT_AVAILABLE, world.now()))
    assert not world.proposed
    world.holds = False
    world.advance(100)
    assert world.transaction.next_partitions == {"t": {1}}
    world.write_markers()
    assert world.answers[token].outcome is E.NONE


def test_only_an_idle_id_expires(world):
    world.advance(EXPIRATION_MS - 1)
    world.add(0)
    world.advance(2 * EXPIRATION_MS)
    assert world.transaction.state is TxnState.PREPARE_ABORT, "its markers are due"
    world.write_markers()
    world.advance(EXPIRATION_MS - 1)
    assert world.transaction is not UNKNOWN
    world.advance(1)
    assert not world.shard.stored and world.shard.next_deadline_ms is None
    assert world.add(0).outcome is E.INVALID_PRODUCER_ID_MAPPING


def test_a_new_leader_waits_for_the_brokers_settings_before_it_expires_an_id(world):
    world.advance(EXPIRATION_MS - 1)
    world.fail_over()
    world.advance(min(30_000, EXPIRATION_MS) - 1)
    assert world.shard.stored
    world.advance(1)
    assert not world.shard.stored


def test_an_old_epoch_cannot_fence_the_live_producer(world):
    zombie, world.producer = world.producer, world.init().transaction.producer
    world.add(0)
    assert world.ask(TxnEvent.INIT, zombie).outcome is E.PRODUCER_FENCED
    assert world.transaction.state is TxnState.ONGOING


def test_the_last_epoch_gives_way_to_a_new_id_after_its_markers(world):
    world.producer = last = ProducerIdAndEpoch(world.producer.producer_id, EPOCH_MAX)
    world.shard.stored["x"] = world.transaction._replace(producer=last)
    world.add(0)
    token = world.send(TxnEvent.COMMIT)
    assert world.marked[0][1].producer == (last.producer_id, EPOCH_MAX + 1) and token not in world.answers
    world.write_markers()
    assert world.answers[token].outcome is Delay.NEEDS_PRODUCER_ID
    for _ in range(2):  # the first response is lost
        assert world.ask(TxnEvent.COMMIT).transaction.producer == (last.producer_id + 1, 0)
    assert world.add(0).outcome is E.INVALID_PRODUCER_ID_MAPPING


def test_the_last_number_gives_way_to_a_new_id(world):
    world.shard.stored["x"] = world.transaction._replace(number=NUMBER_MAX)
    assert world.add(0).outcome is E.INVALID_PRODUCER_ID_MAPPING
    old, world.producer = world.producer, world.ask(TxnEvent.INIT).transaction.producer
    assert world.producer == (old.producer_id + 1, 0) and world.add(0).transaction.number == 1


@pytest.mark.parametrize("fails_over", [False, True])
def test_end_txn_of_v1_on_an_older_connection_is_refused_once(world, fails_over):
    def end(name, connected_ms):
        return world.ask(TxnEvent.COMMIT_V1, connection_id=name, connected_ms=connected_ms).outcome

    world.advance(10)
    for name, connected_ms, refusals in (("own", 5, int(fails_over)), ("old", 5, 1), ("new", 10**6, 0)):
        world.add(0, connection_id="own", connected_ms=5)
        if fails_over:
            world.fail_over()
        assert [end(name, connected_ms) for _ in range(refusals + 1)] == [
            *[E.CONCURRENT_TRANSACTIONS] * refusals,
            E.NONE,
        ]
        world.write_markers()


def test_many_transactions_leave_no_timers_behind(world):
    for _ in range(300):
        world.add(0)
        world.ask(TxnEvent.COMMIT_V1)
        world.write_markers()
        world.advance(1_000)
    assert len(world.shard._timers._heap) <= 4


def test_an_administrator_aborts_the_chosen_transaction(world):
    world.add(0)
    token = world.send(TxnEvent.INIT, NO_PRODUCER, chosen_start_ms=world.transaction.start_ms)
    world.write_markers()
    assert world.answers[token].outcome is E.NONE
    assert world.ask(TxnEvent.COMMIT).outcome is E.PRODUCER_FENCED


def test_an_administrator_fences_nobody_once_the_chosen_transaction_is_committed(world):
    def abort():
        before = world.transaction
        assert world.ask(TxnEvent.INIT, NO_PRODUCER, chosen_start_ms=start_ms).outcome is E.INVALID_TXN_STATE
        assert world.transaction == before

    world.add(0)
    start_ms = world.transaction.start_ms
    world.ask(TxnEvent.COMMIT_V1)
    abort()
    world.write_markers()
    abort()
    world.advance(1)
    world.add(0)
    abort()
