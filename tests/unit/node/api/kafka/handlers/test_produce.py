import asyncio
import itertools

import pytest
from tests.support.clients.kafka_stream import KafkaStream
from tests.support.in_process.data_path import NOW_MS, Place, World, batch, produce_request
from tests.unit.node.api.kafka.sides import Side

from odradek.node.api.kafka.handlers import produce
from odradek.proto.kafka.headers import RequestHeader, encode_request_frame
from odradek.proto.kafka.record_batch import iter_headers
from odradek.storage.log_config import LogConfig


@pytest.fixture
def world():
    return World()


@pytest.mark.parametrize("acks", [-1, 0, 1])
def test_one_sync_answers_all_that_was_appended_and_nothing_is_answered_before(world, acks):
    outcomes = [world.produce(("t", 0, batch(3)), acks=acks) for _ in range(2)]
    assert not any(one.done for one in outcomes)
    world.flush()
    assert [one.response and one.base_offsets for one in outcomes] == ([[0], [3]] if acks else [None, None])


def test_a_topic_that_relaxes_its_flush_is_answered_at_once(world):
    world.topics.config = LogConfig(flush_messages=1000)
    assert world.produce(("t", 0, batch())).errors == ["NONE"]


@pytest.mark.parametrize("version", [9, 10, 13])
def test_each_partition_has_its_own_result(world, version):
    transactional = batch(producer_id=7, sequence=0)
    transactional[22] |= 0x10
    cases = [
        (("t", 0, batch()), "NONE"),
        (("t", 0, batch()), "INVALID_REQUEST"),
        (("t", 1, transactional), "TRANSACTIONAL_ID_AUTHORIZATION_FAILED"),
        (("t", 7, batch()), "UNKNOWN_TOPIC_OR_PARTITION"),
        (("missing", 0, batch()), "UNKNOWN_TOPIC_ID" if version == 13 else "UNKNOWN_TOPIC_OR_PARTITION"),
        (("u", 0, None), "INVALID_RECORD"),
        (("u", 1, batch(timestamp=2 * NOW_MS)), "INVALID_TIMESTAMP"),
        (("led", 0, batch()), "NOT_LEADER_OR_FOLLOWER"),
    ]
    outcome = world.produce(*(asked for asked, _ in cases), version=version)
    world.flush()
    assert outcome.errors == [error for _, error in cases]
    assert [world.partition("t", index).log.log_end_offset for index in (0, 1)] == [1, 0]
    *_, late, elsewhere = outcome.partitions
    assert late.record_errors[0].batch_index_error_message in late.error_message
    hint = elsewhere.current_leader.leader_id, [one.node_id for one in outcome.response.node_endpoints]
    assert hint == ((2, [2]) if version >= 10 else (-1, []))


def test_bad_acks_are_refused_and_a_failure_with_acks_0_closes_the_connection(world):
    assert world.produce(("t", 0, batch()), acks=2).errors == ["INVALID_REQUIRED_ACKS"]
    assert "acks=0 gets no response" in str(world.produce(("t", 7, batch()), acks=0).response)


def test_a_retry_of_an_idempotent_batch_gets_its_first_offset_and_waits_for_its_sync(world):
    first, retry = (world.produce(("t", 0, batch(2, producer_id=7, sequence=0))) for _ in range(2))
    assert not retry.done
    world.flush()
    assert first.base_offsets == retry.base_offsets == [0]


def test_each_request_times_out_at_its_own_deadline_and_its_records_stay(world):
    patient, hasty = (world.produce(("t", 0, batch()), timeout_ms=ms) for ms in (500, 100))
    world.pass_time(99)
    assert not hasty.done
    world.pass_time(1)
    world.flush()
    assert (hasty.errors, hasty.base_offsets, patient.errors) == (["REQUEST_TIMED_OUT"], [-1], ["NONE"])
    assert world.partition().replica.high_watermark == 2


def test_behind_a_batch_that_found_no_room_nothing_is_taken_and_nothing_is_out_of_order(world):
    def send(sequence, *, full=False):
        world.disk.capacity = world.disk.used_bytes if full else None
        outcome = world.produce(("t", 0, batch(producer_id=7, sequence=sequence)))
        world.flush()
        return outcome.errors[0]

    for first in (0, 2):
        assert send(first, full=True) == "KAFKA_STORAGE_ERROR"
        assert send(first + 1) == "NOT_LEADER_OR_FOLLOWER", "its success would be read as that of the first"
        assert [send(first), send(first + 1)] == ["NONE", "NONE"]


def test_a_failed_sync_is_never_acknowledged_and_the_directory_serves_nothing_more(world):
    outcome = world.produce(("t", 0, batch()))
    world.disk.fail_call(1, sticky=True)
    world.flush()
    world.disk.heal()
    later = world.produce(("t", 0, batch()), ("u", 0, batch()))
    assert outcome.errors + later.errors == ["KAFKA_STORAGE_ERROR"] * 3


def test_a_disk_that_fails_in_the_middle_of_a_request_ends_it_once(world):
    world.produce(("t", 0, batch()), ("t", 1, batch()))
    world.flush()
    world.disk.fail_call(2, sticky=True)
    outcome = world.produce(("t", 0, batch()), ("t", 1, batch()), ("u", 0, batch()))
    world.turn()
    world.pass_time(10_000)
    assert outcome.errors == ["KAFKA_STORAGE_ERROR"] * 3


def test_deleting_the_topic_ends_the_wait(world):
    outcome = world.produce(("t", 0, batch()))
    world.replicas.on_topics_changed([world.topics.known.pop("t")], [])
    world.turn()
    assert outcome.errors == ["UNKNOWN_TOPIC_OR_PARTITION"]


async def test_draining_waits_for_the_last_answer(world):
    world.produce(("t", 0, batch()))
    draining = asyncio.ensure_future(world.node.produce.drain())
    await asyncio.sleep(0)
    assert not draining.done()
    world.flush()
    await asyncio.wait_for(draining, 10)


def test_every_failure_tells_where_the_log_starts(world):
    world.produce(("t", 0, batch(3)))
    world.flush()
    world.replicas.delete_before(world.partition(), 2)
    outcomes = [world.produce(("t", 0, bytearray(5))), world.produce(("t", 0, batch()))]
    world.pass_time(100)
    world.partition().replica.has_enough_replicas = False
    outcomes.append(world.produce(("t", 0, batch())))
    assert [one.errors[0] for one in outcomes] == [
        "INVALID_RECORD",
        "REQUEST_TIMED_OUT",
        "NOT_ENOUGH_REPLICAS",
    ]
    assert {one.partitions[0].log_start_offset for one in outcomes} == {2}


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_long_append_is_refused_if_the_partition_goes_meanwhile(world, is_deleted):
    vars(asyncio.get_running_loop())["slice_clock"] = itertools.count().__next__  # each step ends a slice
    world.topics.config = LogConfig(max_message_bytes=1 << 30)
    outcome = world.produce(("t", 0, batch(value=bytes(2 << 20))))
    partition = world.partition()
    for _ in range(99):
        if world.disk.used_bytes < 100_000:
            await asyncio.sleep(0)
    if is_deleted:
        world.replicas.on_topics_changed([world.topics.known.pop("t")], [])
    else:
        world.replicas.apply(partition, Place(leader=2, leader_epoch=1))
    await world.node.produce.drain()
    assert outcome.errors == ["UNKNOWN_TOPIC_OR_PARTITION" if is_deleted else "NOT_LEADER_OR_FOLLOWER"]
    assert partition.log.log_end_offset == 0 and (is_deleted or world.disk.used_bytes < 1000)


WIDE = range(40)


@pytest.fixture
def wide(world):
    """A world whose topic t has 40 partitions, each with one record."""
    world.topics.known["t"].partitions = [Place() for _ in WIDE]
    for index in WIDE:
        world.produce(("t", index, batch(producer_id=7, sequence=0)))
    world.flush()
    return world


async def answered(world, outcome):
    for _ in range(9999):
        if outcome.done:
            return outcome
        await asyncio.sleep(0)
        world.flush()
    raise AssertionError("no response")


@pytest.mark.parametrize("version", [3, 9, 13])
async def test_a_wide_request_appends_its_usual_batches_in_groups(wide, version, monkeypatch):
    alone = []
    find = wide.node.produce.find
    monkeypatch.setattr(wide.node.produce, "find", lambda *key: alone.append(key) or find(*key))
    cases = [(("t", index, batch(producer_id=7, sequence=1)), "NONE", 1) for index in WIDE]
    cases[2] = ("t", 2, batch(producer_id=7, sequence=0)), "NONE", 0  # a retry
    cases[3] = ("t", 3, batch(producer_id=7, sequence=5)), "OUT_OF_ORDER_SEQUENCE_NUMBER", -1
    cases[5] = ("t", 4, batch()), "INVALID_REQUEST", -1
    cases[6] = ("t", 6, bytearray(5)), "INVALID_RECORD", -1
    cases[30] = ("t", 30, batch(value=bytes(20_000))), "NONE", 1
    cases[31] = ("led", 0, batch()), "NOT_LEADER_OR_FOLLOWER", -1
    cases[32] = ("u", 0, batch()), "NONE", 0
    asked, errors, offsets = map(list, zip(*cases))

    outcome = wide.produce(*asked, version=version)
    for _ in range(99):
        await asyncio.sleep(0)
    assert not outcome.done, "nothing is synced yet"

    await answered(wide, outcome)
    assert (outcome.errors, outcome.base_offsets) == (errors, offsets)
    assert [one.index for one in outcome.partitions] == [index for _, index, _ in asked]
    assert alone == [("t", 4), ("t", 30), ("led", 0), ("u", 0)]
    assert not wide.node.produce.deadlines_ms


async def test_a_wide_request_pauses_between_groups_and_sees_what_happened_meanwhile(wide):
    vars(asyncio.get_running_loop())["slice_clock"] = itertools.count().__next__  # each step ends a slice
    logs = [wide.partition("t", index).log for index in WIDE]
    outcome = wide.produce(*(("t", index, batch()) for index in WIDE))
    assert 0 < sum(log.log_end_offset == 2 for log in logs) <= 2 * produce._GROUP_SIZE
    for index in 0, 39:
        wide.replicas.apply(wide.partition("t", index), Place(leader=2, leader_epoch=1))
    await answered(wide, outcome)
    assert outcome.errors == ["NOT_LEADER_OR_FOLLOWER", *["NONE"] * 38, "NOT_LEADER_OR_FOLLOWER"]
    assert logs[39].log_end_offset == 1


async def test_a_wide_request_of_full_batches_pauses_after_each(wide):
    vars(asyncio.get_running_loop())["slice_clock"] = itertools.count().__next__  # each step ends a slice
    logs = [wide.partition("t", index).log for index in WIDE]
    outcome = wide.produce(*(("t", index, batch(value=bytes(16_000))) for index in WIDE))
    assert 0 < sum(log.log_end_offset == 2 for log in logs) <= 2
    assert (await answered(wide, outcome)).base_offsets == [1] * 40


async def test_a_disk_that_fails_within_a_group_fails_every_batch(wide):
    wide.disk.fail_call(5, sticky=True)
    outcome = await answered(wide, wide.produce(*(("t", index, batch()) for index in WIDE)))
    assert outcome.errors == ["KAFKA_STORAGE_ERROR"] * 40


async def test_pipelined_requests_keep_their_order_across_pauses(kafka):
    await kafka.create("t", *[[1]] * 40, configs={"max.message.bytes": "9000000", "segment.bytes": "9000000"})
    vars(asyncio.get_running_loop())["slice_clock"] = itertools.count().__next__  # each step ends a slice
    requests = [[("t", index, batch(1)) for index in range(40)], [("t", 39, batch(2))]]
    requests += [[("t", 39, batch(3, bytes(500_000)))], [("t", 39, batch(4))]]
    log = kafka.node.replicas.find("t", 39).log
    stream = await KafkaStream.open(kafka.broker._server.addresses[0])
    for sent in stream.write([produce_request(batches, -1, 9000) for batches in requests], 9):
        assert await stream.response(sent)
    stream.close()
    assert [header.record_count for _, header in iter_headers(log.read(0, 1 << 30, log.high_watermark))] == [
        1,
        2,
        3,
        4,
    ]


async def test_the_fast_path_does_not_overtake_a_request_that_has_paused():
    vars(asyncio.get_running_loop())["slice_clock"] = itertools.count().__next__
    side, shared = Side(LogConfig(flush_messages=99), has_fast_paths=True), memoryview(bytearray(4096))
    log = side.partition("u").log
    for batches in [("missing", 0, batch())] * 9 + [("u", 0, batch(1))], [("u", 0, batch(2))]:
        frame = b"".join(encode_request_frame(RequestHeader(0, 9, 1, "a"), produce_request(batches)))[4:]
        shared[: len(frame)] = frame
        assert side.session.receive(shared[: len(frame)])
        shared[:] = bytes(len(shared))
    await side.node.produce.drain()
    assert [header.record_count for _, header in iter_headers(log.read(0, 999, 3))] == [1, 2]
