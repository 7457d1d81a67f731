"""How fast compaction is: dirty bytes, before compression, for each second of CPU time, with real files.

Keys are drawn at random so that about half of the records stay. So nearly every batch is rewritten.
"""

from __future__ import annotations

import tempfile
import time
from collections.abc import Iterator
from random import Random

from odradek.common.slices import finish
from odradek.proto.kafka.compression import CODEC_NAMES
from odradek.proto.kafka.record_batch import build_new_batch
from odradek.storage.compaction.compaction import Compaction
from odradek.storage.compaction.plan import plan_compaction
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.disk.os_disk import OsDisk
from odradek.storage.log_config import LogConfig
from odradek.storage.manager.log_dirs import LogDirs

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
