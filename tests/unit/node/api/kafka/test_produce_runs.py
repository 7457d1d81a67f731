"""Produce requests of several connections that arrive in one turn of the event loop."""

import asyncio
from random import Random

import pytest
from tests.support.in_process.data_path import NOW_MS, Place, Topic, at, batch, produce_request
from tests.unit.node.api.kafka.sides import Side

from odradek.common.slices import finish
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.headers import RequestHeader, encode_request_frame
from odradek.proto.kafka.messages.produce import ProduceResponse
from odradek.proto.kafka.record_batch import iter_headers, parse_header
from odradek.storage.log_config import LogConfig
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.partition.timestamps import search_timestamp


def frame_of(batches, number=0, version=9, **fields):
    header = RequestHeader(0, version, number, "a")
    return memoryview(
        bytearray(b"".join(encode_request_frame(header, produce_request(batches, **fields)))[4:])
    )


def opened(config=None, has_fast_paths=True):
    side = Side(config or LogConfig(), has_fast_paths=has_fast_paths)
    for index in (0, 1):
        side.partition("u", index)
    side.sessions = [side.connect() for _ in range(4)]
    for session in side.sessions:  # a connection's first request ends the runs
        session.receive(frame_of([("u", 1, batch())]))
    side.flush()
    side.written.clear()
    return side


def frames_of(side):
    written = b"".join(side.written)
    side.written.clear()
    while written:
        end = 4 + int.from_bytes(written[:4])
        yield written[:end]
        written = written[end:]


def answers(side):
    """The error and the offset in each response, in the order of the correlation ids."""
    responses = [
        decode(ProduceResponse, 9, one, 9) for one in sorted(frames_of(side), key=lambda one: one[4:8])
    ]
    return [
        (one.error_code, one.base_offset) for it in responses for one in it.responses[0].partition_responses
    ]


def send_each(side, *batches, **fields):
    for number, records in enumerate(batches):
        side.sessions[number].receive(frame_of([("u", 0, records)], number, **fields))


def test_batches_of_one_turn_take_one_append_and_are_answered_after_the_sync(monkeypatch):
    side, appends, append = opened(), [], PartitionLog.append_as_leader
    monkeypatch.setattr(
        PartitionLog, "append_as_leader", lambda *all_: appends.append(all_[2]) or append(*all_)
    )
    send_each(side, batch(2), batch(1), batch(3))
    side.turn()
    assert len(appends) == 1 and not side.written and not side.handled
    side.flush()
    assert answers(side) == [(0, 0), (0, 2), (0, 3)]
    assert side.partition("u").traffic.messages_in == 4 + 6


def test_a_broken_batch_fails_alone():
    side, broken = opened(), batch()
    broken[-2] ^= 1
    send_each(side, batch(), broken, batch())
    side.flush()
    assert answers(side) == [(0, 0), (ErrorCode.CORRUPT_MESSAGE, -1), (0, 1)]


def test_a_retry_in_the_same_turn_as_its_original_is_a_duplicate():
    side = opened()
    send_each(side, batch(1, b"v", 7, 0))
    side.flush()
    assert answers(side) == [(0, 0)]
    send_each(side, batch(2, b"v", 7, 1), batch(2, b"v", 7, 1))
    side.flush()
    assert answers(side) == [(0, 1), (0, 1)]
    send_each(side, *(batch(2, b"v", 7, sequence) for sequence in (3, 5, 9)))
    side.flush()
    assert answers(side) == [(0, 3), (0, 5), (ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, -1)]


def test_a_connection_that_names_a_topic_in_both_ways_keeps_its_order():
    side = opened()
    for count, version in ((1, 9), (2, 13), (4, 9)):
        side.sessions[0].receive(frame_of([("u", 0, batch(count))], version=version))
    side.flush()
    records = side.partition("u").log.read(0, 1000, 7)
    assert [header.record_count for _, header in iter_headers(records)] == [1, 2, 4]


@pytest.mark.parametrize("before", [0, 1, 2])
def test_each_batch_of_a_run_is_found_by_offset_and_time_also_after_a_roll(before):
    side = opened(LogConfig(segment_bytes=4 * len(batch())))
    log = side.partition("u").log
    for times in ([0] * before, [1, 3, 2]):
        send_each(side, *(batch(timestamp=NOW_MS + time) for time in times))
        side.flush()
    offsets, active = range(before + 3), log.load().active
    assert active.locate(before + 2) == active.size - len(batch())
    assert [parse_header(log.read(offset, 1, before + 3)).base_offset for offset in offsets] == list(offsets)
    assert finish(search_timestamp(log, NOW_MS + 3)).offset == before + 1


@pytest.mark.parametrize("change", ["lease", "leader", "deleted", "config"])
async def test_a_change_between_arrival_and_append_applies(change):
    side = opened()
    partition = side.partition("u")
    send_each(side, batch(), batch())
    if change == "lease":
        side.lease.held = False
        side.flush()
        side.replicas.acknowledgements.on_lease_renewed()  # the controller refuses it
        await asyncio.sleep(0)
    elif change == "leader":
        side.replicas.apply(partition, Place(leader=2, leader_epoch=1, partition_epoch=1, replicas=(1, 2)))
    elif change == "deleted":
        side.replicas.on_topics_changed([side.topics.known["u"]], [])
        side.topics.known["u"] = Topic("u", b"U" * 16)
    else:
        side.topics.config = LogConfig(max_message_bytes=10)
        side.replicas.on_topics_changed([], ["u"])
    side.flush()
    assert [error != 0 for error, _ in answers(side)] == [True, True]
    assert side.replicas.get("u", 0).log.log_end_offset == 0


def test_every_request_of_a_run_times_out():
    side = opened()
    send_each(side, batch(), batch())
    side.turn()
    side.pass_time(100)
    assert answers(side) == [(ErrorCode.REQUEST_TIMED_OUT, -1)] * 2


@pytest.mark.ci
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.ci) for seed in (1, 2))])
async def test_runs_give_the_answers_and_the_log_of_one_request_after_the_other(seed):
    asyncio.get_running_loop().slice_clock = int  # long work never pauses
    random = Random(seed)
    choice = random.choice
    config = [LogConfig(), LogConfig(flush_messages=9), LogConfig(max_message_bytes=500)][seed]
    sides = direct, general = opened(config), opened(config, has_fast_paths=False)
    sequences, number = {}, 0

    def draw(index):
        producer, count = choice([-1, -1, 1, 2]), choice([1, 1, 3])
        sequence = sequences.get((producer, index), 0)
        first = choice([sequence] * 30 + [max(0, sequence - count), sequence + 1])
        value = bytes(choice([0, 10, 10, 10, 400] * 5 + [40_000]))
        if first == sequence and (seed < 2 or len(value) <= 10):
            sequences[producer, index] = sequence + count
        timestamp = choice([NOW_MS] * 50 + [-1])
        return batch(count, value, producer, first, timestamp, choice([0] * 15 + [3] * (len(value) <= 10)))

    for _ in range(100):
        version = choice([9, 13])  # runs by topic name and by id may overtake each other
        for _ in range(random.randrange(12)):
            indexes = choice([[0], [0], [1], [0, 1], [1, 0]] * 5 + [[0, 9]])
            fields = choice([{}] * 20 + [{"acks": 1}, {"timeout_ms": 5}, {"version": 3}])
            number, connection = number + 1, random.randrange(3)
            frame = frame_of(
                [("u", index, draw(index)) for index in indexes], number, **{"version": version, **fields}
            )
            for side in sides:
                side.sessions[connection].receive(memoryview(bytearray(frame)))
        for side in sides:
            side.flush()
        assert sorted(frames_of(direct)) == sorted(frames_of(general))
    for index in (0, 1):
        assert direct.fetch(at(0, index, "u")).response == general.fetch(at(0, index, "u")).response
    assert direct.handled[0] < 0.2 * general.handled[0]


def test_a_run_whose_append_raises_after_the_write_is_not_appended_again(monkeypatch, caplog):
    side, append = opened(), PartitionLog.append_as_leader
    monkeypatch.setattr(PartitionLog, "append_as_leader", lambda *all_: append(*all_) and 1 / 0)
    send_each(side, batch(), batch())
    side.flush()
    assert answers(side) == [(ErrorCode.UNKNOWN_SERVER_ERROR, -1)] * 2
    assert side.partition("u").log.log_end_offset == 2
    caplog.clear()


@pytest.mark.parametrize("acks", [1, -1])
def test_a_retry_waits_for_the_sync_of_its_original_behind_requests_that_timed_out(acks):
    side = opened()
    send_each(side, batch(1, b"v", 7, 0), batch(1, b"v", 7, 1), acks=acks)
    side.turn()
    side.pass_time(100)
    assert answers(side) == [(ErrorCode.REQUEST_TIMED_OUT, -1)] * 2
    send_each(side, batch(1, b"v", 7, 0), acks=acks)
    side.turn()
    assert not side.written
    side.flush()
    assert answers(side) == [(0, 0)]
    assert not side.partition("u").produce_waiters and not side.partition("u").durable_waiters
