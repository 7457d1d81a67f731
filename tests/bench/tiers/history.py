"""Reads of records that have left the local disk: in bulk, by time, and by many readers at once."""

import math
import os
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from functools import cache, partial
from typing import NamedTuple

from tests.bench.kafka_load import in_warm_jvm
from tests.bench.migrate import peak_mb
from tests.bench.stage import PATIENCE_S
from tests.bench.tiers.nodes import MIB, SEGMENT_BYTES, TieredStage
from tests.bench.tiers.writes import RECORD_BYTES
from tests.support.clients import wire

from odradek.proto.kafka.record_batch import iter_headers

DELAY_S = 0.05
MEMORY_LIMIT_BYTES = 256 * MIB
READERS = 50
_BATCH_RECORDS = 125
_SEEKS = 3
_SHORT_HISTORY_SEGMENTS = 5


class _Shape(NamedTuple):
    """The size of a history to read. `segments` counts the closed segments of each partition."""

    partitions: int
    segments: int
    segment_bytes: int = SEGMENT_BYTES


ONE_PARTITION = _Shape(partitions=1, segments=12)
MANY_PARTITIONS = _Shape(partitions=100, segments=1, segment_bytes=8 * MIB)


class _History(NamedTuple):
    """A topic of which each partition has `batches` in the store, and one more on the disk.

    The timestamps of a partition's batches are 1 ms apart."""

    topic: str
    batches: int
    first_ms: int


def _fill(stage: TieredStage, shape: _Shape) -> _History:
    segment_bytes = stage.segment_bytes(shape.segment_bytes)
    configs = {
        "segment.bytes": str(segment_bytes),
        "remote.storage.enable": "true",
        "retention.ms": "-1",
    }
    topic = stage.new_topic(shape.partitions, configs)
    values = [os.urandom(RECORD_BYTES) for _ in range(_BATCH_RECORDS)]
    batches = shape.segments * (segment_bytes // len(wire.record_batch(values)))
    first_ms = int(time.time() * 1000) - batches
    with stage.server.connect(PATIENCE_S) as connection:
        for number in range(batches + 1):
            batch = wire.record_batch(values, first_ms + number)
            answers = wire.produce(connection, {topic: range(shape.partitions)}, batch)
            assert not any(one.error for one in answers), answers
    stage.offload(topic, shape.partitions, len(batch))
    return _History(topic, batches, first_ms)


_kept = cache(_fill)


def read_all(stage: TieredStage, shape: _Shape) -> list[float]:
    """MB a second of Kafka's `ConsumerPerformance` without the time to join its group, and CPU seconds for each GB."""
    history = _kept(stage, shape)
    records = shape.partitions * (history.batches + 1) * _BATCH_RECORDS
    options = ["--bootstrap-server", stage.cluster.bootstrap, "--topic", history.topic, "--timeout", 60_000]
    cpu_s = stage.cpu_seconds()
    line = in_warm_jvm("WarmTools.java", "ConsumerPerformance", *options, "--num-records", records)
    cpu_s = stage.cpu_seconds() - cpu_s
    fields = line.split(", ")
    assert len(fields) == 10 and int(fields[4]) == records, f"ConsumerPerformance reported {line!r}"
    return [float(fields[9]) * RECORD_BYTES / 1e6, cpu_s / (records * RECORD_BYTES) * 1e9]


def read_all_from_afar(stage: TieredStage, shape: _Shape) -> list[float]:
    """MB a second without the delay, which shows what MinIO and the relay allow. Then `read_all` with the delay."""
    assert stage.link is not None, "the store is a folder"
    stage.link.delay_s = 0
    undelayed, _ = read_all(stage, shape)
    stage.link.delay_s = DELAY_S
    return [undelayed, *read_all(stage, shape)]


def _fetch(connection: wire.Connection, topic: str, offset: int) -> int:
    """Fetches until there are records, which must begin at the offset. Returns the offset after them."""
    give_up_s = time.monotonic() + PATIENCE_S
    headers = []
    while not headers:
        assert time.monotonic() < give_up_s, f"no records at offset {offset}"
        error, _, records = wire.fetch(connection, topic, 0, offset)
        assert not error, f"Fetch answered error {error}"
        headers = [header for _, header in iter_headers(records)]
    assert headers[0].base_offset == offset, f"{headers[0]} is not at offset {offset}"
    return headers[-1].last_offset + 1


def _seek_ms(stage: TieredStage, history: _History, segment: int) -> float:
    """Looks up a time in the middle of a segment, and fetches the records there."""
    number = history.batches * (2 * segment + 1) // (2 * _SEEKS)
    with stage.server.connect(PATIENCE_S) as connection:
        began_s = time.monotonic()
        (found,) = wire.list_offsets(connection, {history.topic: [0]}, history.first_ms + number)
        assert not found.error and found.offset == number * _BATCH_RECORDS, found
        _fetch(connection, history.topic, found.offset)
        return 1000 * (time.monotonic() - began_s)


def seek(stage: TieredStage) -> list[float]:
    """The median time of a seek into each segment of a new topic, of which no broker has read anything."""
    history = _fill(stage, _Shape(partitions=1, segments=_SEEKS))
    times_ms = [_seek_ms(stage, history, segment) for segment in range(_SEEKS)]
    stage.delete(history.topic)
    return [statistics.median(times_ms)]


def seek_from_afar(stage: TieredStage) -> list[float]:
    """Like `seek`, and the most requests of one seek. The topic stays, because its deletion would be counted."""
    assert stage.link is not None, "the store is a folder"
    history = _fill(stage, _Shape(partitions=1, segments=_SEEKS))
    stage.link.delay_s = DELAY_S
    times_ms = []
    requests = []
    for segment in range(_SEEKS):
        before = stage.link.requests
        times_ms.append(_seek_ms(stage, history, segment))
        time.sleep(4 * DELAY_S)  # a read-ahead would count too
        requests.append(stage.link.requests - before)
    assert min(requests), "a seek was not cold"
    return [statistics.median(times_ms), max(requests)]


def _read_share(stage: TieredStage, history: _History, reader: int) -> None:
    share = history.batches / READERS
    offset = math.floor(reader * share) * _BATCH_RECORDS
    with stage.server.connect(PATIENCE_S) as connection:
        while offset < (reader + 1) * share * _BATCH_RECORDS:
            offset = _fetch(connection, history.topic, offset)


def _restart(stage: TieredStage) -> float:
    """Returns the resident MB of the new process."""
    stage.cluster.stop()
    stage.cluster.start()
    return stage.server.resident_bytes() / 1e6


def _growth_mb(stage: TieredStage, segments: int) -> tuple[float, float]:
    """By how much a new process grows at most while it writes a history, and another while it serves the readers."""
    idle_mb = _restart(stage)
    history = _fill(stage, _Shape(partitions=1, segments=segments))
    writing_mb = peak_mb(stage.server.pid) - idle_mb

    idle_mb = _restart(stage)
    stage.records_in(history.topic)
    with ThreadPoolExecutor(READERS) as pool:
        list(pool.map(partial(_read_share, stage, history), range(READERS)))
    reading_mb = peak_mb(stage.server.pid) - idle_mb
    stage.delete(history.topic)
    return writing_mb, reading_mb


def memory(stage: TieredStage) -> list[float]:
    """Each reader fetches its own fiftieth of a partition with 335 MB, and then of one with ten times as much."""
    _, short_mb = _growth_mb(stage, _SHORT_HISTORY_SEGMENTS)
    writing_mb, long_mb = _growth_mb(stage, 10 * _SHORT_HISTORY_SEGMENTS)
    return [writing_mb, short_mb, long_mb, long_mb / short_mb]
