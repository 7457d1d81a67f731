"""The runs of one loaded log: built from its batches or found in its folder, and removed with its segments.

Invariants: the runs follow each other without a hole, and only the last one grows. A file is used only if its CRC is
right and the log has the batch that the file names as its last, with the same leader epoch and CRC. Every generator may
be abandoned at any `yield`, and must be when runs are dropped or the log is truncated below `end`.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from operator import attrgetter
from typing import Final

from odradek.common.slices import Steps
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import (
    LOG_OVERHEAD,
    TRANSACTIONAL,
    BatchHeader,
    compute_crc,
    crc_steps,
    iter_headers,
    parse_header,
)
from odradek.proto.kafka.schema import Buffer
from odradek.storage.disk.port import DiskFullError
from odradek.storage.log.local_log import LocalLog
from odradek.storage.log.region import Region
from odradek.storage.log.retention import NEVER
from odradek.storage.queue.due_order import DueOrder
from odradek.storage.queue.entries import GAP, PLAIN, Traits, like_ranges, plain_prefix
from odradek.storage.queue.run import LAST_PLACE, NO_PRODUCER, IndexRun, place_of
from odradek.storage.queue.run_file import SUFFIX, path_of, read_run_file, write_run

_READ_BYTES: Final = 128 * 1024
_BULK_BYTES: Final = 4096
"""A longer read is first searched for plain batches that can be added together."""
_MAX_LOG_BYTES: Final = 64 << 20
"""The bytes of log that finish a run. A start reads at most about this much to build the unfinished run again."""
_MAX_ROUTES: Final = 16384
_RANGES_PER_STEP: Final = 64
_OFFSETS_PER_RANGE: Final = 256
"""Adding this many like records takes about as long as adding one other."""
_MAX_ADDED: Final = 8192
_identity: Final = attrgetter("base_offset", "partition_leader_epoch", "crc")


class Runs:
    """The index of the offsets from the log start to `end`. Its generators raise DiskError."""

    def __init__(self, local: LocalLog) -> None:
        self.local = local
        self.end = local.offsets.log_start
        self.all: list[IndexRun] = []
        self.lanes: dict[int, int] = {}
        self.gaps: dict[int, tuple[int, int]] = {}
        """For each lane, the last range (first, end) without its records. Its later records are consecutive."""
        self.orders: dict[int, DueOrder] = {}
        self.has_expiries = False
        self.growing: IndexRun | None = None
        self.unwritten: list[IndexRun] = []
        """The finished runs that are still in memory, because the disk was full."""
        self.is_listed = False
        self.files: list[int] = []
        """The bases of the files that were found and are not checked yet, descending."""
        self.replacements = 0
        """How often compaction has replaced runs."""
        self._log_bytes = 0

    def read_batches(self, offset: int, max_bytes: int) -> Buffer | ErrorCode:
        """Return batches whose checksums may be wrong. Indexing checks them, but a run's file outlasts such damage."""
        found = self.local.read(
            offset, max_bytes, self.local.offsets.log_end, True, None, None, verifies=False
        )
        assert found is not None and not isinstance(found, Region), found
        return found

    def extend(self, target: int) -> Steps[ErrorCode]:
        """Get nearer to the offset `target`, by one file or one read of the log."""
        if not self.is_listed:
            yield from self._list_files()
        elif self.files and self.files[-1] <= self.end:
            yield from self.finish_growing()
            yield from self._use_file(self.files[-1])
            self.files.pop()
        else:
            run, local = self.growing, self.local
            if run and run.base < local.active.base_offset and run.base < local.segments.base_of(self.end):
                yield from self.finish_growing()
            batches, target = self.read_batches(self.end, _READ_BYTES), min([target, *self.files[-1:]])
            if isinstance(batches, ErrorCode):
                return batches
            if _BULK_BYTES < len(batches) <= _READ_BYTES and self._add_plain(bytes(batches), target):
                return ErrorCode.NONE
            return (yield from self._index(batches, target))
        return ErrorCode.NONE

    # files

    def _list_files(self) -> Steps[None]:
        local, bases = self.local, []
        for number, name in enumerate(local.log_dir.disk.listdir(local.path) if local.has_directory else ()):
            if name.endswith(SUFFIX) and (stem := name.removesuffix(SUFFIX)).isdecimal():
                bases.append(int(stem))
            if number % 1024 == 1023:
                yield
        first = max((base for base in bases if base <= self.end), default=self.end)
        kept = range(first, local.end_offset if self.end < local.end_offset else first)
        yield from self.remove_files(base for base in bases if base not in kept)
        self.files = sorted((base for base in bases if base in kept), reverse=True)
        self.is_listed = True

    def remove_files(self, bases: Iterable[int]) -> Steps[None]:
        for base in bases:
            self.local.log_dir.disk.remove(path_of(self.local.path, base))
            yield

    def _use_file(self, base: int) -> Steps[None]:
        local, run = self.local, None
        if base == self.end or not self.all:
            run = yield from read_run_file(local.log_dir.queue_pages, local.path, local.topic_id, base)
        if run is None or not self.end < run.end <= local.end_offset or not self._is_of_this_log(run):
            yield from self.remove_files([base])
            return
        ends = {
            lane: base + place_of(keys.by_offset[len(keys.by_offset) - 1]) + 1
            for lane, keys in run.keys.items()
        }
        self.all.append(run)
        self.end = run.end
        for lane, end in ends.items():
            if len(ends) > 1 or run.gaps is not None:
                self.gaps[lane] = end, end
            elif self.lanes.get(lane) != base:
                self.gaps[lane] = base, base
        self.lanes.update(ends)
        self.has_expiries |= bool(run.expiries)
        for lane, keys in run.keys.items():
            if keys.by_due:
                self._note_delay(lane, run)

    def _is_of_this_log(self, run: IndexRun) -> bool:
        batch = self.read_batches(run.end - 1, 1)
        return not isinstance(batch, ErrorCode) and _identity(parse_header(batch)) == run.last_batch

    def finish_growing(self) -> Steps[None]:
        """Finish the last run, and write those that are in memory, as far as the disk has room."""
        if self.growing is not None:
            self.unwritten.append(self.growing)
            self.growing.route_numbers = {}
            self.growing = None
            yield from self.write()

    def write(self) -> Steps[None]:
        local, log_dir = self.local, self.local.log_dir
        while self.unwritten:
            try:
                yield from write_run(log_dir.queue_pages, local.path, local.topic_id, self.unwritten[0])
            except DiskFullError as error:
                log_dir.warnings.warn(
                    "queue index", "the index of a queue stays in memory for now: %s", error
                )
                with suppress(DiskFullError):
                    log_dir.disk.remove(path_of(local.path, self.unwritten[0].base))
                return
            del self.unwritten[0]
            yield

    def drop_below(self, offset: int) -> list[int]:
        """Forget the runs that end at or below `offset`, and return their bases."""
        if not self.all or self.all[0].end > offset:
            return []
        dropped = [run.base for run in self.all if run.end <= offset]
        del self.all[: len(dropped)]
        self.unwritten = [run for run in self.unwritten if run.end > offset]
        start = self.all[0].base if self.all else self.end
        if not self.all:
            self.growing = None
        self.lanes = {lane: end for lane, end in self.lanes.items() if end > start}
        for order in self.orders.values():
            order.drop_below(start)
        self.orders = {lane: order for lane, order in self.orders.items() if order.runs}
        return dropped

    def replace(self, draft: DraftRuns, remove_ms: int) -> bool:
        """Put the runs of a compacted segment in place of the old ones, unless one of those reaches beyond it.

        A reader that has paused can go on with an old run until its file is removed, at `remove_ms`."""
        base = draft.all[0].base
        old = [run for run in self.all if run.end > base and run.base < draft.end]
        if not old or old[0].base < base or old[-1].end != draft.end:
            return False
        for run in old:
            self._retire_file(run, remove_ms)
        at = self.all.index(old[0])
        self.all[at : at + len(old)] = draft.all
        self.unwritten = [run for run in self.unwritten if not base <= run.base < draft.end]
        self.unwritten += [run for run in draft.all if run.keys]
        if self.growing is old[-1]:
            self.growing = None
        self.gaps = {
            lane: (max(first, draft.end), max(end, draft.end)) for lane, (first, end) in self.gaps.items()
        }
        self._order_delays()
        self.replacements += 1
        return True

    def _retire_file(self, run: IndexRun, remove_ms: int) -> None:
        local = self.local
        disk = local.log_dir.disk
        path = path_of(local.path, run.base)
        if run.file is None or not disk.exists(path):
            disk.remove(path)  # a write may have begun
            return
        run.file.path = f"{path}.{local.swaps}.deleted"
        disk.rename(path, run.file.path)
        local.log_dir.remove_later(remove_ms, run.file.path)

    def _order_delays(self) -> None:
        self.orders = {}
        for run in self.all:
            for lane, keys in run.keys.items():
                if keys.by_due:
                    self._note_delay(lane, run)

    # batches

    def _index(self, batches: Buffer, target: int) -> Steps[ErrorCode]:
        view, work, most = memoryview(batches), 0, self.local.log_dir.limits.queue_run_offsets
        for position, header in iter_headers(view):
            if header.base_offset >= target:
                break
            size = LOG_OVERHEAD + header.batch_length
            batch, identity = view[position : position + size], _identity(header)
            crc = (yield from crc_steps(batch)) if size > _READ_BYTES else compute_crc(batch, 0, size)
            if crc != header.crc or not 0 <= self.end - header.base_offset <= header.last_offset_delta:
                self.local.note_loss(min(header.base_offset, self.end))
                return ErrorCode.CORRUPT_MESSAGE
            self._log_bytes += size
            for like_range in like_ranges(batch, header):
                if like_range is None:
                    work = 0
                    yield
                    continue
                end, traits = like_range
                while self.end < end:
                    if self.files and self.files[-1] <= self.end:
                        return ErrorCode.NONE
                    if traits is GAP:
                        yield from self._add_gap(min([end, *self.files[-1:]]), identity)
                        continue
                    run = self.growing or self._begin_run()
                    limit = min(run.base + most, self.files[-1]) if self.files else run.base + most
                    count = min(end, limit, self.end + _MAX_ADDED) - self.end
                    self._add(run, count, traits)
                    if header.attributes & TRANSACTIONAL:
                        _note_batch(run, header)
                    run.last_batch = identity
                    if (
                        self.end == limit
                        or run.route_count == _MAX_ROUTES
                        or self._log_bytes > _MAX_LOG_BYTES
                    ):
                        yield from self.finish_growing()
                    work += 1 + count // _OFFSETS_PER_RANGE
                    if work >= _RANGES_PER_STEP:
                        work = 0
                        yield
        return ErrorCode.NONE

    def _add_plain(self, batches: bytes, target: int) -> bool:
        """Add the plain batches at the start of a read at once, and return whether there were any.

        It leaves to `_index` the batch that finishes a run.
        """
        run = self.growing
        if run is not None and (run.route_count + 1 >= _MAX_ROUTES or self._log_bytes > _MAX_LOG_BYTES):
            return False
        full = (self.end if run is None else run.base) + self.local.log_dir.limits.queue_run_offsets
        found = plain_prefix(batches, self.end, min(target, full - 1, self.end + _MAX_ADDED))
        if found is None:
            return False
        size, last = found
        run = run or self._begin_run()
        self._add(run, last.last_offset + 1 - self.end, PLAIN)
        self._log_bytes += size
        run.last_batch = _identity(last)
        return True

    def _add_gap(self, end: int, last_batch: tuple[int, int, int]) -> Steps[None]:
        run = self.growing
        if run is None or end >= run.base + self.local.log_dir.limits.queue_run_offsets:
            yield from self.finish_growing()
            run = IndexRun(self.end)
            self.all.append(run)
        run.add_gap(end)
        run.last_batch = last_batch
        self.end = end

    def _begin_run(self) -> IndexRun:
        self.growing, self._log_bytes = IndexRun(self.end), 0
        self.all.append(self.growing)
        return self.growing

    def _add(self, run: IndexRun, count: int, traits: Traits) -> None:
        lane, due_ms, expiry_ms, _ = traits
        if (lane_end := self.lanes.get(lane, -1)) != self.end:
            self.gaps[lane] = lane_end, self.end
        run.add(count, traits)
        self.end = self.lanes[lane] = run.end
        self.has_expiries |= expiry_ms > 0
        if due_ms:
            self._note_delay(lane, run)

    def _note_delay(self, lane: int, run: IndexRun) -> None:
        order = self.orders.get(lane) or self.orders.setdefault(lane, DueOrder(lane))
        if not order.runs or order.runs[-1] is not run:
            order.runs.append(run)


class DraftRuns(Runs):
    """The runs of a segment that compaction is writing. They stay in memory, because the old runs have their files."""

    def __init__(self, local: LocalLog, base_offset: int) -> None:
        super().__init__(local)
        self.end = base_offset

    def add(self, batches: Buffer) -> Steps[None]:
        error = yield from self._index(batches, NEVER)
        assert not error, (self.local.path, self.end, error)

    def write(self) -> Steps[None]:
        yield


def _note_batch(run: IndexRun, header: BatchHeader) -> None:
    """List a batch whose records may be no messages, once in each run that has some of them."""
    first = max(header.base_offset, run.base)
    if not run.batches or run.batches[-3] != first:
        producer_id = NO_PRODUCER if header.is_control else header.producer_id
        run.batches.extend((first, min(header.last_offset, run.base + LAST_PLACE) + 1, producer_id))
