import asyncio
from itertools import count
from unittest.mock import DEFAULT, Mock

import pytest
from tests.support.in_process.data_path import Place, Topic, World, at, batch
from tests.support.in_process.storage_kit import end_txn, produce
from tests.support.waiting import until

from odradek.node.api.kafka.handlers import fetch
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest
from odradek.storage.log_config import LogConfig

SIZE = len(batch(2))
FOLLOWER = {"replica_id": 2}


def write(world, *indexes, value=b"v"):
    for index in indexes:
        world.produce(("t", index, batch(2, value)))
    world.flush()


@pytest.fixture
def world(monkeypatch):
    """Partition 0 of t has the batches 0, 2 and 4. Node 2 is a replica outside the ISR."""
    monkeypatch.setattr("odradek.node.dataplane.fetch.STEPS_AT_ONCE", 1000)
    world = World(is_rack_aware=True)
    world.topics.known["t"].partitions = [Place(replicas=(1, 2))] * 20
    write(world, 0, 0, 0)
    world.reads = world.node.fetch.reader.read = Mock(wraps=world.node.fetch.reader.read)
    return world


@pytest.fixture
def session(world):
    """At the end of all partitions of t."""
    full = world.fetch(at(6), *(at(0, index) for index in range(1, 20)), session=(0, 0), max_wait_ms=0)
    assert len(full.partitions) == 20
    world.reads.reset_mock()
    return full.response.session_id


@pytest.mark.parametrize(
    ("asked", "fields", "expected"),
    [
        ([at(3)], {}, {0: [2, 4]}),
        ([at(3)], FOLLOWER, {0: [2, 4, 6]}),
        ([at(3)], {"version": 15, "replica_state": FetchRequest.ReplicaState(replica_id=2)}, {0: [2, 4, 6]}),
        ([at(3, epoch=0, last_epoch=0)], {"isolation_level": 1}, {0: [2, 4]}),
        ([at(0, max_bytes=1), at(0, 1)], {"max_bytes": 1}, {0: [0], 1: []}),
        ([at(0), at(0, 1)], {"max_bytes": 3 * SIZE + 10}, {0: [0, 2, 4], 1: []}),
    ],
)
def test_who_reads_how_far(world, asked, fields, expected):
    write(world, 1)
    world.produce(("t", 0, batch()))
    outcome = world.fetch(*asked, **fields)
    first = outcome.partitions[0]
    assert outcome.batches == expected
    assert (first.log_start_offset, first.last_stable_offset, first.high_watermark) == (0, 6, 6)
    assert first.aborted_transactions == ([] if "isolation_level" in fields else None)


@pytest.mark.parametrize(
    ("asked", "fields", "error"),
    [
        (at(-1), {}, "OFFSET_OUT_OF_RANGE"),
        (at(7), FOLLOWER, "OFFSET_OUT_OF_RANGE"),
        (at(3, last_epoch=5), FOLLOWER, "OFFSET_OUT_OF_RANGE"),
        (at(0, epoch=1), {}, "UNKNOWN_LEADER_EPOCH"),
        (at(0, topic="missing"), {}, "UNKNOWN_TOPIC_OR_PARTITION"),
        (at(0, topic="missing"), {"version": 13}, "UNKNOWN_TOPIC_ID"),
        (at(0), {"replica_id": 9}, "NOT_LEADER_OR_FOLLOWER"),  # CVE-2018-1288
        (at(0, epoch=0), {"replica_id": 9}, "UNKNOWN_LEADER_EPOCH"),
    ],
)
def test_errors_are_answered_at_once_and_move_no_follower(world, asked, fields, error):
    assert world.fetch(asked, **fields).errors == [error]
    assert world.partition().replica.followers[2].log_end_offset == -1


def test_a_delayed_fetch_from_before_a_followers_restart_does_not_move_it(world):
    def errors(offset, broker_epoch):
        state = FetchRequest.ReplicaState(replica_id=2, replica_epoch=broker_epoch)
        return world.fetch(at(offset), version=15, replica_state=state).errors

    assert errors(4, broker_epoch=7) == ["NONE"]
    assert errors(2, broker_epoch=8) == ["NONE"]
    assert errors(4, broker_epoch=7) == ["NOT_LEADER_OR_FOLLOWER"]
    assert world.partition().replica.followers[2].log_end_offset == 2


def test_omit_records_waits_for_a_record_and_reads_none(world, monkeypatch):
    monkeypatch.setattr("odradek.node.dataplane.fetch_reader.read_for_consumer", read_log := Mock())
    (answer,) = world.fetch(at(0), omit_records=True).partitions
    assert (answer.error_code, answer.high_watermark, answer.records) == (0, 6, b"")
    waiting = world.fetch(at(6), at(0, 1), omit_records=True)
    assert not waiting.done
    write(world, 1)
    assert [(one.high_watermark, one.records) for one in waiting.partitions] == [(6, b""), (2, b"")]
    assert not read_log.called  # no quota would count it
    assert world.fetch(at(4), omit_records=True, **FOLLOWER).batches == {0: [4]}


def test_a_follower_that_has_diverged_is_told_the_offsets_again(world):
    """It has only truncated its log, and would not learn the log start until the next write."""
    world.partition().log.advance_log_start_offset(2)
    diverged = world.fetch(at(30, last_epoch=0), session=(0, 0), **FOLLOWER)
    session = diverged.response.session_id, 1
    (answer,) = world.fetch(at(6, last_epoch=0), session=session, max_wait_ms=0, **FOLLOWER).partitions
    assert (answer.log_start_offset, answer.high_watermark) == (2, 6)


def test_a_follower_with_another_history_is_told_where_it_diverges(world):
    (answer,) = world.fetch(at(30, last_epoch=0), **FOLLOWER).partitions
    assert (answer.error_code, answer.diverging_epoch.epoch, answer.diverging_epoch.end_offset) == (0, 0, 6)
    assert world.partition().replica.followers[2].log_end_offset == -1


@pytest.mark.parametrize(("version", "leader"), [(15, -1), (16, 2)])
def test_another_leader_is_told_at_once_and_named_from_version_16(world, version, leader):
    outcome = world.fetch(at(6), at(0, topic="led"), version=version)
    assert outcome.errors == ["NONE", "NOT_LEADER_OR_FOLLOWER"]
    assert outcome.partitions[1].current_leader.leader_id == leader


def test_without_its_lease_a_node_does_not_make_a_consumer_reset_its_position(world):
    assert world.fetch(at(7)).errors == ["OFFSET_OUT_OF_RANGE"]
    world.lease.held = False
    assert world.fetch(at(7), at(-1, 1), at(0, 2)).errors == [
        "NOT_LEADER_OR_FOLLOWER",
        "OFFSET_OUT_OF_RANGE",
        "NONE",
    ]
    assert world.fetch(at(7), **FOLLOWER).errors == ["OFFSET_OUT_OF_RANGE"]


def test_a_former_leader_serves_only_consumers_that_know_of_followers(world):
    parked = world.fetch(at(6), version=10)
    world.replicas.apply(world.partition(), Place(leader=2, leader_epoch=1, replicas=(1, 2)))
    world.turn()
    assert parked.errors == world.fetch(at(0), **FOLLOWER).errors == ["NOT_LEADER_OR_FOLLOWER"]
    assert world.fetch(at(4), version=11).batches == {0: [4]}


def test_a_consumer_in_another_rack_is_sent_there(world):
    world.replication.preferred_replica = lambda partition, rack, offset: 2 if rack == "far" else -1
    (answer,) = world.fetch(at(4), rack_id="far").partitions
    assert (answer.preferred_read_replica, answer.records, answer.high_watermark) == (2, b"", 6)
    for fields in ({"rack_id": "near"}, {"rack_id": "far", **FOLLOWER}):
        assert world.fetch(at(4), **fields).batches == {0: [4]}


def test_the_throttle_counts_only_what_is_sent_to_followers(world):
    world.partition().log.update_config(LogConfig(leader_replication_throttled_replicas=("*",)))
    world.replication.throttle.set_rates(1, 1)
    session = world.fetch(at(6), session=(0, 0), **FOLLOWER).response.session_id
    assert not world.fetch(at(4), session=(session, 1), min_bytes=10_000, **FOLLOWER).done
    assert [world.fetch(at(4), **who).batches[0] for who in (FOLLOWER, FOLLOWER, {})] == [[4], [], [4]]


def test_an_offline_directory_is_an_error_even_at_the_log_end(world):
    world.disk.fail_call(1, sticky=True)
    write(world, 1)
    assert world.fetch(at(6)).errors == ["KAFKA_STORAGE_ERROR"]


def test_a_parked_fetch_ends_with_its_time_or_its_connection_and_leaves_nothing(world):
    outcome, abandoned = world.fetch(at(6), at(0, topic="missing")), world.fetch(at(6))
    abandoned.deferred.abandon()
    world.pass_time(499)
    assert not outcome.done
    world.pass_time(10)
    assert outcome.errors == ["NONE", "UNKNOWN_TOPIC_OR_PARTITION"]
    assert not abandoned.done and len(world.replicas.watchers) == 0


@pytest.mark.parametrize("in_session", [False, True])
def test_a_fetch_for_many_bytes_reads_only_when_there_can_be_enough(world, session, in_session):
    outcome = world.fetch(
        at(4), at(0, 1), min_bytes=3 * SIZE, session=(session, 1) if in_session else (0, -1)
    )
    write(world, 1)
    assert not outcome.done and world.reads.call_count == 2
    write(world, 0)
    assert outcome.batches == {0: [4, 6], 1: [0]}
    assert world.replicas.traffic.of("t").bytes_out == 3 * SIZE


def test_a_parked_fetch_without_a_session_rereads_only_what_has_changed(world):
    outcome = world.fetch(at(6), at(0, 1), at(0, 2), at(0, 1))
    write(world, 1)
    assert [len(one.records) for one in outcome.partitions] == [0, SIZE, 0, SIZE]
    assert outcome.partitions[0].high_watermark == 6 and world.reads.call_count == 4 + 2


def test_a_read_that_ends_with_its_segment_is_answered_when_there_is_more(world):
    world.topics.config = LogConfig(segment_bytes=SIZE)
    write(world, 1, 1)
    assert [world.fetch(at(offset, 1), min_bytes=10_000).done for offset in (0, 2)] == [True, False]


def test_a_parked_fetch_that_fails_takes_no_other_with_it(world):
    unlucky, other = world.fetch(at(6)), world.fetch(at(6))
    world.reads.side_effect = [MemoryError(), DEFAULT]
    write(world, 0)
    assert unlucky.response.error_code == ErrorCode.UNKNOWN_SERVER_ERROR and other.batches == {0: [6]}


def test_a_response_that_fails_takes_no_other_with_it(world, monkeypatch):
    _, other = world.fetch(at(6)), world.fetch(at(6))
    monkeypatch.setattr(fetch, "_fill", Mock(wraps=fetch._fill, side_effect=[MemoryError(), DEFAULT]))
    write(world, 0)
    assert other.batches == {0: [6]}


@pytest.mark.parametrize("is_rack_aware", [False, True])
def test_a_consumer_is_answered_in_the_turn_in_which_the_follower_confirms(is_rack_aware):
    world = World(is_rack_aware=is_rack_aware)
    world.topics.known["t"].partitions = [Place(replicas=(1, 2), isr=(1, 2))]
    write(world, 0)
    consumer, full = world.fetch(at(0)), world.fetch(at(0), session=(0, 0), **FOLLOWER)
    assert not consumer.done
    follower = world.fetch(at(2), session=(full.response.session_id, 1), **FOLLOWER)
    assert consumer.batches == {0: [0]} and follower.done == is_rack_aware


def test_a_session_reads_and_tells_only_what_changed(world, session):
    replaced, parked = world.fetch(session=(session, 1)), world.fetch(session=(session, 2))
    assert replaced.batches == {} and not parked.done
    write(world, 7, 8)
    assert parked.batches == {7: [0], 8: [0]} and world.reads.call_count == 2
    assert world.fetch(at(2, 7), at(2, 8), session=(session, 3), max_wait_ms=0).batches == {}
    assert world.fetch(session=(session, 9)).response.error_code == ErrorCode.INVALID_FETCH_SESSION_EPOCH


def test_a_session_tells_new_offsets_and_the_end_of_an_error_once(world, session):
    epochs = count(1)

    def errors(*asked):
        return world.fetch(*asked, session=(session, next(epochs)), max_wait_ms=0).errors

    assert [errors(at(6, epoch=1)), errors(at(6)), errors(at(6))] == [["UNKNOWN_LEADER_EPOCH"], ["NONE"], []]
    world.replicas.delete_before(world.partition(), 2)
    world.turn()
    assert [errors(), errors()] == [["NONE"], []]


@pytest.mark.parametrize("room", [SIZE, SIZE + 10])
def test_a_partition_that_found_no_room_comes_first_next_time(world, session, room):
    write(world, 1, 2, 1)
    assert world.fetch(session=(session, 1), max_bytes=room).batches[1] == [0]
    assert world.fetch(at(2, 1), session=(session, 2), max_bytes=room).batches == {2: [0]}


def test_what_a_session_forgets_or_ends_is_not_watched(world, session):
    forgotten = [FetchRequest.ForgottenTopic(topic="t", partitions=[1])]
    world.fetch(session=(session, 1), forgotten_topics_data=forgotten)
    assert [world.partition("t", index) in world.replicas.watchers.by_partition for index in (0, 1)] == [
        True,
        False,
    ]
    world.fetch(session=(session, -1))
    assert len(world.replicas.watchers) == 0


def test_a_deleted_topic_is_told_and_a_new_one_of_its_name_is_found(world, session):
    parked, by_id = world.fetch(session=(session, 1)), world.fetch(at(6), version=13)
    world.replicas.on_topics_changed([world.topics.known.pop("t")], [])
    world.flush()
    assert set(parked.errors) == {"UNKNOWN_TOPIC_OR_PARTITION"} and by_id.errors == ["UNKNOWN_TOPIC_ID"]
    world.topics.known["t"] = Topic("t", b"T" * 16)
    waiting = world.fetch(at(0), session=(session, 2))
    write(world, 0)
    assert waiting.batches[0] == [0]


@pytest.mark.parametrize("meanwhile", ["nothing", "eviction", "deletion", "abandonment"])
def test_a_fetch_waits_for_records_that_are_not_in_the_page_cache(world, meanwhile):
    write(world, 1, 1, value=bytes(50_000))
    world.disk.evict()
    cold = world.fetch(at(4), at(0, 1), max_wait_ms=0)
    world.pass_time(1000)
    assert not cold.done and world.fetch(at(4)).done
    if meanwhile == "eviction":
        world.disk.warm = Mock()
    elif meanwhile == "deletion":
        world.replicas.on_topics_changed([world.topics.known.pop("t")], [])
    elif meanwhile == "abandonment":
        cold.deferred.abandon()
    world.turn()
    if meanwhile == "abandonment":
        assert not cold.done
    else:
        assert cold.batches == ({0: [], 1: []} if meanwhile == "deletion" else {0: [4], 1: [0, 2]})


async def test_a_fetch_of_committed_records_waits_while_a_lost_transaction_index_is_rebuilt(world):
    log = world.partition().log
    produce(log, [(b"k", b"v")], 1, in_txn=True)
    end_txn(log, 1, commit=False)
    world.flush()
    log.producers.aborts.runs[0].data = b""
    world.disk.remove(f"{log.path}/{0:020}.txnindex")
    waiting = [world.fetch(at(6), isolation_level=1, max_wait_ms=0) for _ in range(2)]
    assert not waiting[0].done and world.fetch(at(6)).batches == {0: [6, 7]}
    await until(lambda: all(one.done for one in waiting), pause_s=0)
    assert [one.partitions[0].aborted_transactions[0].first_offset for one in waiting] == [6, 6]


def test_a_disk_that_hangs_does_not_keep_the_records_of_other_partitions(world):
    write(world, 1, 1, value=bytes(50_000))
    world.disk.evict()
    cold = world.fetch(at(0, 1), at(4))
    for ms in (510, 2010):
        assert not cold.done
        world.pass_time(ms)
    assert cold.batches == {1: [], 0: [4]}
    world.turn()


def test_a_session_that_forgets_everything_ends(world, session):
    forgotten = [FetchRequest.ForgottenTopic(topic="t", partitions=list(range(20)))]
    assert world.fetch(session=(session, 1), forgotten_topics_data=forgotten).response.session_id == 0
    assert len(world.node.fetch.sessions) == 0


def test_a_caller_in_the_process_gets_large_records_as_bytes(world):
    write(world, *[1] * 22, value=bytes(50_000))
    assert world.fetch(at(0, 1, max_bytes=1 << 22), at(4)).batches == {1: [*range(0, 44, 2)], 0: [4]}


async def half_read(world, monkeypatch, **fields):
    """A Fetch at the end of all partitions but the first, which pauses at each step."""
    monkeypatch.setattr("odradek.node.dataplane.fetch.STEPS_AT_ONCE", 1)
    asyncio.get_running_loop().slice_clock = count().__next__
    outcome = world.fetch(*(at(0, index) for index in range(1, 20)), **fields)
    await until(lambda: world.reads.call_count >= 5, pause_s=0)
    assert world.reads.call_count < 10
    return outcome


@pytest.mark.parametrize(("epoch", "max_wait_ms"), [(-1, 500), (0, 500), (0, 0)])
async def test_records_that_arrive_behind_a_long_fetch_are_not_missed(world, monkeypatch, epoch, max_wait_ms):
    outcome = await half_read(world, monkeypatch, session=(0, epoch), max_wait_ms=max_wait_ms)
    write(world, 1)
    await until(lambda: outcome.done, pause_s=0)
    if not max_wait_ms:
        outcome = world.fetch(session=(outcome.response.session_id, 1))
        await until(lambda: outcome.done, pause_s=0)
    assert outcome.batches[1] == [0]


@pytest.mark.parametrize("is_displaced", [False, True])
async def test_a_long_fetch_that_is_given_up_ends_its_session(world, monkeypatch, is_displaced):
    outcome = await half_read(world, monkeypatch, session=(0, 0))
    if not is_displaced:
        outcome.deferred.abandon()
    assert world.fetch(session=(1, 1)).response.error_code == ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    await until(lambda: not world.replicas.watchers.by_partition, pause_s=0)
    assert outcome.done == is_displaced and world.reads.call_count < 10
