"""What the storage tests share: batches, and a node's storage on a disk in memory that can be crashed."""

from random import Random

from odradek.proto.kafka.record_batch import TRANSACTIONAL, EndTxnMarker, Record, build_batch, iter_headers
from odradek.storage.directory.checkpoints import _offset_in, _read_lines
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.limits import StorageLimits
from odradek.storage.log_config import LogConfig
from odradek.storage.manager.log_dirs import LogDirs

TOPIC_ID = bytes(range(16))
NOW_MS = 1_700_000_000_000
JOURNAL_SIZES = (0, 700, 1 << 20)
"""No journal, one that is full after a few writes, and one that never is."""
SMALL = LogConfig(segment_bytes=1000, index_interval_bytes=150)


def batch(
    count=1, *, base_offset=0, timestamp=NOW_MS, value=b"value", codec=0, producer=None, leader_epoch=0
):
    """A batch of `count` records, 1 ms apart. `producer` is (id, epoch, first sequence)."""
    records = [Record(base_offset + i, timestamp + i, None, value) for i in range(count)]
    producer_id, producer_epoch, sequence = producer or (-1, -1, -1)
    return build_batch(
        records,
        codec=codec,
        base_offset=base_offset,
        producer_id=producer_id,
        producer_epoch=producer_epoch,
        base_sequence=sequence,
        leader_epoch=leader_epoch,
    )


class Storage:
    """One node's log directories on one disk. Nothing is flushed before `flush` is called.

    `journal_bytes` fill a file of the journal, which takes writes of up to 300 bytes. With 0 there is no journal, so
    that a start does not mend what a test has damaged.
    """

    def __init__(self, disk=None, paths=("data",), journal_bytes=0, **limits):
        self.limits = StorageLimits(journal_file_bytes=journal_bytes, journal_write_bytes=300, **limits)
        self.random = Random(0)
        self.memory = MemoryDisk()
        self.disk = self.memory if disk is None else disk
        self.paths = paths
        self.failures = []
        self.dirs = self._start()

    def _start(self):
        self.posted = []
        dirs = LogDirs(
            self.disk,
            self.paths,
            self.posted.append,
            flusher=lambda name, post, on_failure: SteppedFlusher(name, None, on_failure),
            limits=self.limits,
            on_log_dir_failure=lambda log_dir, error: self.failures.append((log_dir, error)),
        )
        dirs.start(NOW_MS)
        dirs.enable_journals(self.random.randbytes)
        return dirs

    def open(self, config=SMALL, topic="t", partition=0):
        return self.dirs.open(topic, partition, TOPIC_ID, config)

    def flush(self):
        """One round of every flusher."""
        for log_dir in self.dirs.dirs:
            flusher = log_dir.flusher
            assert isinstance(flusher, SteppedFlusher)
            flusher.step()

    def work(self, steps=1 << 30):
        """Let the directories' workers take so many steps, or go on until they have nothing to do."""
        while self.posted and steps:
            self.posted.pop(0)()
            steps -= 1

    def restart(self):
        """Stop cleanly and start again."""
        self.dirs.close()
        self.dirs = self._start()

    def kill(self):
        """Kill the process: what was written is still in the page cache."""
        self.dirs.release_locks()
        self.dirs = self._start()

    def crash(self, rng=None):
        """Cut the power and start again."""
        self.memory.crash(rng)
        self.dirs = self._start()


def append(log, count=1, *, timestamp=NOW_MS, value=b"value"):
    """Append `count` records in one batch and expect success."""
    result = log.append_as_leader(batch(count, timestamp=timestamp, value=value), 0, NOW_MS)
    assert result.error == 0, result
    return result


def read_all(log, max_bytes=400):
    """(base offset, last offset) of every batch from the log start to the end, read in pieces."""
    found = []
    offset = log.log_start_offset
    while offset < log.log_end_offset:
        data = log.read(offset, max_bytes, log.log_end_offset)
        assert not isinstance(data, int), f"read at {offset}: {data!r}"
        headers = [header for _, header in iter_headers(data)]
        assert headers, f"nothing at {offset}, the log ends at {log.log_end_offset}"
        assert headers[0].base_offset <= offset <= headers[0].last_offset
        assert sum(header.size for header in headers) == len(data), "a batch is cut off"
        found += [(header.base_offset, header.last_offset) for header in headers]
        offset = headers[-1].last_offset + 1
    return found


def keyed(pairs, producer=(-1, -1, -1), *, in_txn=False, timestamp=NOW_MS, codec=0):
    """A batch of (key, value) pairs, 1 ms apart. `producer` is (id, epoch, first sequence)."""
    return build_batch(
        [Record(i, timestamp + i, key, value) for i, (key, value) in enumerate(pairs)],
        codec=codec,
        producer_id=producer[0],
        producer_epoch=producer[1],
        base_sequence=producer[2],
        attributes=TRANSACTIONAL if in_txn else 0,
    )


def produce(log, pairs, producer_id=-1, *, leader_epoch=0, timestamp=NOW_MS, **options):
    """Append the producer's next batch and expect success. Returns its base offset."""
    entry = log.producer(producer_id)
    epoch, sequence = (entry.epoch, entry.last_sequence + 1) if entry else (0, 0)
    producer = (producer_id, epoch, sequence) if producer_id >= 0 else (-1, -1, -1)
    result = log.append_as_leader(
        keyed(pairs, producer, timestamp=timestamp, **options), leader_epoch, timestamp
    )
    assert result.error == 0, result
    return result.base_offset


def queued(*headers, timestamp=NOW_MS, producer=(-1, -1, -1), value=b"value", **options):
    """A batch with a record for each dict, such as {"delay.ms": 5}, whose names get the prefix of queue headers."""
    records = [
        Record(
            i, timestamp, None, value, [(f"odradek.{name}", str(text).encode()) for name, text in its.items()]
        )
        for i, its in enumerate(headers)
    ]
    return build_batch(
        records, producer_id=producer[0], producer_epoch=producer[1], base_sequence=producer[2], **options
    )


def end_txn(log, producer_id, *, commit, version=1, leader_epoch=0, timestamp=NOW_MS):
    """Append a marker and expect success. Returns its offset."""
    epoch = log.producer(producer_id).epoch + (version == 2)
    result = log.append_marker(producer_id, epoch, EndTxnMarker(commit, 0), version, leader_epoch, timestamp)
    assert result.error == 0, result
    return result.base_offset


def read_offsets(disk, path):
    """The offsets of a checkpoint file; None if it is missing or damaged."""
    lines = _read_lines(disk, path)
    return None if lines is None else {name: _offset_in(line) for name, line in lines.items()}
