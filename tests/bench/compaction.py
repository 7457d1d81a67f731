"""How fast compaction is, and what it does to the latency of Produce: `python -m tests.bench.compaction`.

Speed is dirty bytes, before compression, for each second of CPU time, with real files: the best of three runs.
Keys are drawn at random so that about half of the records stay. So nearly every batch is rewritten.

Latency is that of one producer with acks=all on a real node, in turns with and without a compaction of another topic.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random

from tests.support.clients import wire
from tests.support.clients.compacted import configure
from tests.support.processes.clusters import make_topic, until
from tests.support.processes.servers import Odradek, Server

from odradek.common.slices import finish
from odradek.proto.kafka.compression import CODEC_NAMES
from odradek.proto.kafka.record_batch import build_new_batch
from odradek.storage.compaction.compaction import Compaction
from odradek.storage.compaction.plan import plan_compaction
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.disk.os_disk import OsDisk
from odradek.storage.log.cleaner_checkpoint import read_cleaner_checkpoint
from odradek.storage.log_config import LogConfig
from odradek.storage.manager.log_dirs import LogDirs

#: Bytes of key and value, records in a batch, codec.
CASES = [
    (100, 1, "none"),
    (100, 150, "none"),
    (1000, 1, "none"),
    (1000, 16, "none"),
    (10_000, 1, "none"),
    *((size, 16_000 // size, codec) for size in (100, 1000) for codec in CODEC_NAMES[1:]),
]
SEGMENT_BYTES = 16 << 20
KEY_BYTES = 16


def batches(total_bytes: int, size: int, count: int, codec: str) -> Iterator[bytearray]:
    """The values are words, which compress to about a third."""
    rng, records, now_ms = Random(1), total_bytes // size, int(time.time() * 1000)
    words = [rng.randbytes(4).hex().encode() for _ in range(200)]
    text, keys = b" ".join(rng.choices(words, k=100_000)), records * 5 // 8
    for _ in range(records // count):
        starts = [rng.randrange(len(text) - size) for _ in range(count)]
        entries = [
            (now_ms, b"%016d" % rng.randrange(keys), text[at : at + size - KEY_BYTES], ()) for at in starts
        ]
        yield build_new_batch(entries, codec=CODEC_NAMES.index(codec))


def speed(total_bytes: int, size: int, count: int, codec: str) -> float:
    """MB/s."""
    with tempfile.TemporaryDirectory() as folder:
        now_ms = int(time.time() * 1000)
        dirs = LogDirs(OsDisk(), [folder], lambda step: None, flusher=SteppedFlusher)
        dirs.start(now_ms)
        log = dirs.open("topic", 0, bytes(16), LogConfig(segment_bytes=SEGMENT_BYTES))
        for batch in batches(total_bytes, size, count, codec):
            assert not log.append_as_leader(batch, 0, now_ms).error
        local, flusher = log.load(), log.log_dir.flusher
        assert local is not None and isinstance(flusher, SteppedFlusher)
        log.roll(local, now_ms)
        flusher.step()
        log.offsets.high_watermark = log.log_end_offset
        log.update_config(LogConfig(segment_bytes=SEGMENT_BYTES, cleanup_policy=frozenset({"compact"})))
        work = Compaction(log, finish(plan_compaction(log, now_ms, may_purge=True)), now_ms, 128 << 20)
        began = time.process_time()
        do_now(work.run())
        took_s = time.process_time() - began
        assert local.cleaned.first_dirty == log.log_end_offset
        dirs.close()
    return total_bytes / took_s / 1e6


def _probe(connection: wire.Connection, goes_on: Callable[[], bool]) -> list[float]:
    """Seconds of single Produce requests, a millisecond apart."""
    batch, times = bytes(next(batches(1000, 100, 1, "none"))), []
    while goes_on():
        for _ in range(20):
            began = time.perf_counter()
            assert not wire.produce(connection, {"probe": [0]}, batch)[0].error
            times.append(time.perf_counter() - began)
            time.sleep(0.001)
    return times


def _turn(node: Server, topic: str, filling: list[bytearray]) -> tuple[list[float], list[float]]:
    """Latencies while the topic is compacted, and for as long afterwards."""
    folder = node.folder / "data" / f"{topic}-0"
    with node.connect() as connection:
        make_topic(connection, topic, 1, 1, {"segment.bytes": str(SEGMENT_BYTES)})
        for batch in filling:
            assert not wire.produce(connection, {topic: [0]}, bytes(batch))[0].error
        end = max(int(path.stem) for path in folder.glob("*.log"))
        configure(node, topic, {"cleanup.policy": "compact"})
        during = _probe(connection, lambda: read_cleaner_checkpoint(OsDisk(), str(folder)).first_dirty < end)
        turns = iter(range(len(during) // 20))
        return during, _probe(connection, lambda: next(turns, None) is not None)


def latency(total_bytes: int, turns: int) -> tuple[list[float], list[float]]:
    """Sorted seconds, with and without a compaction."""
    filling = list(batches(total_bytes, 100, 150, "none"))
    with (
        tempfile.TemporaryDirectory() as folder,
        Server(Odradek(), Path(folder), {"log.cleaner.backoff.ms": "10"}) as node,
    ):
        node.start()
        with node.connect() as connection:
            make_topic(connection, "probe", 1, 1)
            until(lambda: not wire.list_offsets(connection, {"probe": [0]})[0].error, 10, "a leader")
        found = [_turn(node, f"table-{number}", filling) for number in range(turns)]
    return sorted(t for during, _ in found for t in during), sorted(t for _, after in found for t in after)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=20, help="of each log whose speed is measured")
    parser.add_argument("--turns", type=int, default=4, help="compactions during which latency is measured")
    options = parser.parse_args()
    write = sys.stdout.write
    write("| record bytes | records in a batch | codec | MB/s |\n|---|---|---|---|\n")
    for case in CASES:
        best = max(speed(options.megabytes * 10**6, *case) for _ in range(3))
        write("| {} | {} | {} | {:.0f} |\n".format(*case, best))
    if options.turns:
        write("\n| Produce | requests | p50 ms | p99 ms |\n|---|---|---|---|\n")
        for name, times in zip(("during a compaction", "without"), latency(100 * 10**6, options.turns)):
            p50, p99 = (1000 * times[int(len(times) * share)] for share in (0.5, 0.99))
            write(f"| {name} | {len(times)} | {p50:.2f} | {p99:.2f} |\n")


if __name__ == "__main__":
    main()
