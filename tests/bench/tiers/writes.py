"""Writes to a topic with tiers while its segments are uploaded, and the same writes to a topic without tiers.

The writer repeats one encoded request, so it takes little from the cores that the broker needs for its uploads.
"""

import itertools
import os
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from tests.bench.kafka_load import p50_and_p99
from tests.bench.stage import PATIENCE_S
from tests.bench.tiers.nodes import MIB, TieredStage
from tests.support.clients import wire
from tests.support.waiting import wait_until

RECORD_BYTES = 1000
_turns: defaultdict[tuple[TieredStage, "_Writes"], itertools.count] = defaultdict(itertools.count)


class _Writes(NamedTuple):
    """Requests with one batch for each partition. Without `interval_s`, they are sent as fast as the broker reads."""

    partitions: int
    batch_records: int
    requests: int
    interval_s: float = 0.0
    frees_disk: bool = False
    """Whether the topic with tiers has a local retention below one segment, so that each upload is urgent."""


_AT_FULL_SPEED = _Writes(partitions=6, batch_records=125, requests=2000)
_WITH_SMALL_DISK = _AT_FULL_SPEED._replace(frees_disk=True)
_AT_50_MB_A_SECOND = _Writes(partitions=1, batch_records=50, requests=6000, interval_s=0.001)


class _Outcome(NamedTuple):
    """The CPU time includes the uploads that are left after the last write."""

    megabytes_a_second: float
    p99_ms: float
    cpu_s_a_gigabyte: float
    waiting_percent: float


def _send(stage: TieredStage, frame: bytes, requests: int, interval_s: float) -> tuple[float, list[float]]:
    """Returns the seconds for all requests, and for each the milliseconds from when it was due to its response."""
    with ThreadPoolExecutor() as pool, stage.server.connect(PATIENCE_S) as connection:
        began_s = time.monotonic()

        def send_all() -> None:
            for number in range(requests):
                if (early_s := began_s + number * interval_s - time.monotonic()) > 0:
                    time.sleep(early_s)
                connection.send(frame)

        sending = pool.submit(send_all)
        waits_ms = []
        for number in range(requests):
            response = wire.Reader(connection.receive()[4:])
            waits_ms.append(1000 * (time.monotonic() - began_s - number * interval_s))
            failed = [one for one in wire.produced(response) if one.error]
            assert not failed, f"Produce answered {failed}"
        sending.result()
        return time.monotonic() - began_s, waits_ms


def _write(stage: TieredStage, writes: _Writes, *, is_tiered: bool) -> _Outcome:
    segment_bytes = stage.segment_bytes()
    configs = {"segment.bytes": str(segment_bytes), "remote.storage.enable": str(is_tiered).lower()}
    if is_tiered and writes.frees_disk:
        configs["local.retention.bytes"] = str(segment_bytes // 2)
    topic = stage.new_topic(writes.partitions, configs)
    batch = wire.record_batch([os.urandom(RECORD_BYTES) for _ in range(writes.batch_records)])
    frame = wire.request(wire.PRODUCE, 3, 0, wire.produce_body({topic: range(writes.partitions)}, batch))
    requests = stage.scaled(writes.requests)
    written_bytes = requests * writes.partitions * len(batch)
    active_batches = (requests - 1) % (segment_bytes // len(batch)) + 1
    closed_bytes = written_bytes - active_batches * writes.partitions * len(batch)
    assert closed_bytes, "the scale is too small for an upload"

    os.sync()
    cpu_s = stage.cpu_seconds()
    took_s, waits_ms = _send(stage, frame, requests, writes.interval_s)
    waiting_percent = max(0, 100 - 100 * stage.stored_bytes() / closed_bytes)
    if is_tiered:
        wait_until(lambda: stage.stored_bytes() >= closed_bytes, PATIENCE_S, f"the upload of {topic}")
    cpu_s = stage.cpu_seconds() - cpu_s

    stage.expect_records(topic, requests * writes.partitions * writes.batch_records)
    stage.delete(topic)
    wait_until(lambda: stage.stored_bytes() < MIB // 2, PATIENCE_S, f"the deletion of the objects of {topic}")
    return _Outcome(
        megabytes_a_second=written_bytes / took_s / 1e6,
        p99_ms=p50_and_p99(waits_ms)[1],
        cpu_s_a_gigabyte=cpu_s / written_bytes * 1e9,
        waiting_percent=waiting_percent,
    )


def _without_and_with_tiers(stage: TieredStage, writes: _Writes) -> tuple[_Outcome, _Outcome]:
    order = (True, False) if next(_turns[stage, writes]) % 2 else (False, True)
    outcomes = {is_tiered: _write(stage, writes, is_tiered=is_tiered) for is_tiered in order}
    return outcomes[False], outcomes[True]


def greatest_rate(stage: TieredStage) -> list[float]:
    """1.5 GB to 6 partitions, in batches of 125 kB."""
    plain, tiered = _without_and_with_tiers(stage, _AT_FULL_SPEED)
    return [
        plain.megabytes_a_second,
        tiered.megabytes_a_second,
        tiered.megabytes_a_second / plain.megabytes_a_second,
        tiered.waiting_percent,
        plain.cpu_s_a_gigabyte,
        tiered.cpu_s_a_gigabyte,
    ]


def rate_with_small_disk(stage: TieredStage) -> list[float]:
    """The same writes, while the uploads must keep up with them."""
    plain, tiered = _without_and_with_tiers(stage, _WITH_SMALL_DISK)
    return [
        tiered.megabytes_a_second,
        tiered.megabytes_a_second / plain.megabytes_a_second,
        tiered.waiting_percent,
    ]


def latency(stage: TieredStage) -> list[float]:
    """A batch of 50 kB every millisecond for 6 s, during which four segments are closed."""
    plain, tiered = _without_and_with_tiers(stage, _AT_50_MB_A_SECOND)
    return [plain.p99_ms, tiered.p99_ms, tiered.p99_ms / plain.p99_ms]
