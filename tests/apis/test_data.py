"""Records in and out, at each api: what one writes the others read."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

import pytest
from tests.apis.api import CODECS, EARLIEST, LATEST, NOW_MS, Sender, batch_of, values
from tests.apis.inside import Api, NewTopic

from odradek.proto.kafka.record_batch import Record

#: Everything that a record can be, beside an ordinary one.
STRANGE = [
    Record(0, NOW_MS, b"k", b"v", [("a", b"1"), ("a", b"2"), ("b", None), ("", b"x"), ("ü€", b"")]),
    Record(1, NOW_MS, None, b"no key", ()),
    Record(2, NOW_MS, b"tombstone", None, ()),
    Record(3, NOW_MS, None, None, [("only", None)]),
    Record(4, NOW_MS, b"", b"", ()),
    Record(5, NOW_MS, b"\xff\xfe\x00", b"\x00\xff", [("k", b"\xff")]),
    Record(6, 0, b"at the epoch", b"", ()),
    Record(7, NOW_MS - 1, b"earlier than the one before", b"", ()),
]


def plain(records: Sequence[Record]) -> list[tuple[object, ...]]:
    return [(*record[:4], list(record.headers)) for record in records]


@pytest.mark.parametrize("codec", CODECS)
async def test_what_one_api_writes_all_read(
    api: Api, apis: dict[str, Api], new_topic: NewTopic, codec: str
) -> None:
    topic = await new_topic()
    written = await api.produce(topic, 0, batch_of(STRANGE, codec))
    assert written == ("NONE", 0, -1)
    for reader in apis.values():
        fetched = await reader.fetch(topic, 0, 0)
        assert (fetched.error, fetched.high_watermark, fetched.log_start_offset) == ("NONE", len(STRANGE), 0)
        assert plain(fetched.records) == plain(STRANGE), reader.name


async def test_all_apis_read_the_same_bytes(apis: dict[str, Api], new_topic: NewTopic) -> None:
    topic = await new_topic()
    for api in apis.values():
        await api.produce(topic, 0, batch_of(values(api.name.encode())))
    found = {(await api.fetch(topic, 0, 1)).batches for api in apis.values()}
    assert len(found) == 1 and found != {b""}


async def test_log_append_time_is_the_nodes(api: Api, apis: dict[str, Api], new_topic: NewTopic) -> None:
    topic = await new_topic(message_timestamp_type="LogAppendTime")
    written = await api.produce(topic, 0, batch_of(values(b"a", b"b", timestamp_ms=5)))
    assert written.error == "NONE" and written.append_time_ms > NOW_MS
    for reader in apis.values():
        times = {record.timestamp for record in (await reader.fetch(topic, 0, 0)).records}
        assert times == {written.append_time_ms}, reader.name


async def test_acks_of_the_leader_alone(api: Api, new_topic: NewTopic) -> None:
    topic = await new_topic()
    assert (await api.produce(topic, 0, batch_of(values(b"a")), acks=1)).offset == 0
    assert (await api.produce(topic, 0, batch_of(values(b"a")), acks=7)).error == "INVALID_REQUIRED_ACKS"


# -- where to read


async def test_ends_and_times(api: Api, new_topic: NewTopic) -> None:
    topic = await new_topic()
    assert await api.list_offset(topic, 0, EARLIEST) == ("NONE", 0, -1)
    assert await api.list_offset(topic, 0, LATEST) == ("NONE", 0, -1)
    assert await api.list_offset(topic, 0, NOW_MS) == ("NONE", -1, -1)
    for step in range(3):
        await api.produce(topic, 0, batch_of(values(b"a", b"b", timestamp_ms=NOW_MS + 10 * step)))
    assert await api.list_offset(topic, 0, LATEST) == ("NONE", 6, -1)
    assert await api.list_offset(topic, 0, NOW_MS + 1) == ("NONE", 2, NOW_MS + 10)
    assert await api.list_offset(topic, 0, NOW_MS + 10) == ("NONE", 2, NOW_MS + 10)
    assert await api.list_offset(topic, 0, 0) == ("NONE", 0, NOW_MS)
    assert await api.list_offset(topic, 0, NOW_MS + 21) == ("NONE", -1, -1)


async def test_deleted_records_are_gone_for_all(api: Api, apis: dict[str, Api], new_topic: NewTopic) -> None:
    topic = await new_topic()
    for content in (b"a", b"b", b"c"):
        await api.produce(topic, 0, batch_of(values(content)))
    assert await api.delete_records(topic, 0, 2) == "NONE"
    for reader in apis.values():
        assert (await reader.list_offset(topic, 0, EARLIEST)).offset == 2
        assert (await reader.fetch(topic, 0, 1)).error == "OFFSET_OUT_OF_RANGE"
        fetched = await reader.fetch(topic, 0, 2)
        assert [record.value for record in fetched.records] == [b"c"] and fetched.log_start_offset == 2
    assert await api.delete_records(topic, 0, 4) == "OFFSET_OUT_OF_RANGE"


@pytest.mark.parametrize("offset", [-1, 2, 1 << 40])
async def test_an_offset_out_of_range(api: Api, new_topic: NewTopic, offset: int) -> None:
    topic = await new_topic()
    await api.produce(topic, 0, batch_of(values(b"a")))
    assert (await api.fetch(topic, 0, offset)).error == "OFFSET_OUT_OF_RANGE"
    assert (await api.fetch(topic, 0, 1)).error == "NONE"


async def test_a_small_limit_brings_one_whole_batch(api: Api, new_topic: NewTopic) -> None:
    topic = await new_topic()
    batch = batch_of(values(*[bytes(1000)] * 5))
    for _ in range(2):
        await api.produce(topic, 0, batch)
    fetched = await api.fetch(topic, 0, 3, max_bytes=1)
    assert [record.offset for record in fetched.records] == list(range(5)) and fetched.high_watermark == 10
    assert fetched.batches[16:] == batch[16:]  # all that follows the leader epoch


async def test_a_fetch_waits_for_what_another_api_writes(
    api: Api, apis: dict[str, Api], new_topic: NewTopic, node_api: Callable[[str], Api]
) -> None:
    topic = await new_topic()
    reader = node_api(api.name)
    waiting = asyncio.ensure_future(reader.fetch(topic, 0, 0, max_wait_ms=15_000))
    await apis["kafka"].list_offset(topic, 0, LATEST)
    await apis["grpc"].produce(topic, 0, batch_of(values(b"here")))
    assert [record.value for record in (await waiting).records] == [b"here"]


# -- what is refused


async def test_topics_and_partitions_that_do_not_exist(api: Api, new_topic: NewTopic) -> None:
    topic = await new_topic()
    unknown = "UNKNOWN_TOPIC_OR_PARTITION"
    for name, partition in (("nobody-made-this", 0), (topic, 1), (topic, -1), (topic, 1 << 30)):
        assert (await api.produce(name, partition, batch_of(values(b"a")))).error == unknown
        assert (await api.fetch(name, partition, 0)).error == unknown
        assert (await api.list_offset(name, partition, LATEST)).error == unknown
    assert await api.partition_count("nobody-made-this") == unknown


async def test_leader_epochs(api: Api, new_topic: NewTopic) -> None:
    topic = await new_topic()
    await api.produce(topic, 0, batch_of(values(b"a")))
    assert (await api.fetch(topic, 0, 0, leader_epoch=0)).error == "NONE"
    assert (await api.fetch(topic, 0, 0, leader_epoch=9)).error == "UNKNOWN_LEADER_EPOCH"
    assert (await api.list_offset(topic, 0, LATEST, leader_epoch=9)).error == "UNKNOWN_LEADER_EPOCH"


def _flip(batch: bytes, at: int) -> bytes:
    return batch[:at] + bytes([batch[at] ^ 1]) + batch[at + 1 :]


GOOD = batch_of(values(b"a" * 50, b"b"))


@pytest.mark.parametrize(
    ("batch", "error"),
    [
        (_flip(GOOD, 80), "CORRUPT_MESSAGE"),
        (_flip(GOOD, 17), "CORRUPT_MESSAGE"),
        (GOOD[:-3], "INVALID_RECORD"),
        (GOOD[:20], "INVALID_RECORD"),
        (b"", "INVALID_RECORD"),
        (GOOD + GOOD, "INVALID_RECORD"),
    ],
    ids=["value", "checksum", "cut", "less than a header", "nothing", "two at once"],
)
async def test_batches_that_are_none(api: Api, new_topic: NewTopic, batch: bytes, error: str) -> None:
    topic = await new_topic()
    assert (await api.produce(topic, 0, batch)).error == error
    assert (await api.list_offset(topic, 0, LATEST)).offset == 0


async def test_timestamps_out_of_the_topics_bounds(api: Api, new_topic: NewTopic) -> None:
    topic = await new_topic(message_timestamp_before_max_ms="1000")
    for timestamp_ms in (NOW_MS, 0, -5):
        batch = batch_of(values(b"old", timestamp_ms=timestamp_ms))
        assert (await api.produce(topic, 0, batch)).error == "INVALID_TIMESTAMP"


async def test_a_compacted_topic_wants_keys(api: Api, new_topic: NewTopic) -> None:
    topic = await new_topic(cleanup_policy="compact")
    assert (await api.produce(topic, 0, batch_of(values(b"a")))).error == "INVALID_RECORD"


@pytest.mark.parametrize("codec", ["none", "gzip"])
async def test_a_queue_topic_refuses_a_malformed_header(api: Api, new_topic: NewTopic, codec: str) -> None:
    topic = await new_topic(odradek_queue_enable="true")
    for delay, error in ((b"soon", "INVALID_RECORD"), (b"999999999999", "INVALID_RECORD"), (b" 5", "NONE")):
        batch = batch_of([Record(0, NOW_MS, None, bytes(200), [("odradek.delay.ms", delay)])], codec)
        assert (await api.produce(topic, 0, batch)).error == error


# -- idempotence


async def test_duplicates_are_recognised_whichever_api_they_come_through(
    api: Api, apis: dict[str, Api], new_topic: NewTopic
) -> None:
    topic = await new_topic()
    producer_id, epoch = await api.producer_id()
    first = batch_of(values(b"a", b"b"), sender=Sender(producer_id, epoch, 0))
    second = batch_of(values(b"c"), sender=Sender(producer_id, epoch, 2))
    assert (await api.produce(topic, 0, first)).offset == 0
    assert (await api.produce(topic, 0, second)).offset == 2
    for other in apis.values():
        assert await other.produce(topic, 0, first) == ("NONE", 0, -1)
        assert await other.produce(topic, 0, second) == ("NONE", 2, -1)
    assert (await api.list_offset(topic, 0, LATEST)).offset == 3


async def test_gaps_and_old_epochs_are_refused(api: Api, new_topic: NewTopic) -> None:
    topic = await new_topic()
    producer_id, first_epoch = await api.producer_id()
    assert producer_id >= 0 and first_epoch == 0
    for epoch, sequence in (0, 0), (1, 0), (1, 1):
        batch = batch_of(values(b"a"), sender=Sender(producer_id, epoch, sequence))
        assert (await api.produce(topic, 0, batch)).error == "NONE"
    for sender, error in (
        (Sender(producer_id, 1, 3), "OUT_OF_ORDER_SEQUENCE_NUMBER"),
        (Sender(producer_id, 0, 2), "INVALID_PRODUCER_EPOCH"),
        (Sender(producer_id, 2, 1), "OUT_OF_ORDER_SEQUENCE_NUMBER"),
    ):
        assert (await api.produce(topic, 0, batch_of(values(b"x"), sender=sender))).error == error
    assert (await api.list_offset(topic, 0, LATEST)).offset == 3


async def test_producer_ids_differ_whoever_asks(apis: dict[str, Api]) -> None:
    ids = [(await api.producer_id())[0] for api in apis.values() for _ in range(3)]
    assert len(set(ids)) == 6
