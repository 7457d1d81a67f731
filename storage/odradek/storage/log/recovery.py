"""Loads a log from its directory at its first use, and recovers it after a crash, like Kafka's LogLoader.

After a clean shutdown only the headers behind the active segment's last index entry are scanned, and the producer state
comes from the snapshot at the log end.

After a crash, every segment that reaches past the recovery point is checked from the last index entry before that point
on: headers, order of offsets, CRC. The first invalid batch ends the log: the file is truncated there, and later
segments are removed. The log also ends at a closed segment that stops short of the next one: syncs are in order, so no
later record was acknowledged. The indexes are rebuilt for the checked part, which is then synced and counts as flushed.
A segment whose check stops short of the recovery point has `damage`, and nothing is truncated. The log continues with
the next segment, or after the last one at the recovery point.

An epoch file that is missing, damaged or contradicts the batches is rebuilt from the headers of the segments in which
an epoch begins, and a missing snapshot from those after the last good one. A snapshot has one batch per producer. Up to
four more come from the headers before it, so that a producer's retries are recognized after a restart too.

Source: Kafka's LogLoader and LogSegment.recover; "Protocol-Aware Recovery" (Alagappan and others, FAST 2018).
"""

from __future__ import annotations

import logging
import re
import sys
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Collection, Sequence
from contextlib import suppress
from operator import itemgetter
from typing import Final, NamedTuple

from odradek.common.slices import Steps, collect
from odradek.proto.kafka.record_batch import HEADER_SIZE, BatchHeader, HeaderFields, parse_header
from odradek.proto.topic_ids import is_temporary
from odradek.storage.directory.checkpoints import (
    LEADER_EPOCHS,
    PARTITION_METADATA,
    decode_partition_metadata,
    encode_partition_metadata,
)
from odradek.storage.directory.folder_names import STRAY_SUFFIX
from odradek.storage.directory.log_dir import LogDirectory
from odradek.storage.disk.flusher import PathSync
from odradek.storage.disk.port import Disk, DiskFullError, MissingFileError, replace_file
from odradek.storage.log.cleaner_checkpoint import (
    CLEANER_CHECKPOINT,
    NOTHING_CLEANED,
    CleanerCheckpoint,
    after_cut,
    read_cleaner_checkpoint,
)
from odradek.storage.log.damage import find_bit_rot, find_gaps, scan_checked
from odradek.storage.log.leader_epoch_cache import CorruptCheckpoint, LeaderEpochCache, decode
from odradek.storage.log.producer_replay import has_good_snapshot, load_producers
from odradek.storage.log.purge_point import PURGE_POINT, PurgePoint, read_purge_point
from odradek.storage.log_config import LogConfig
from odradek.storage.producers.producer_batches import ProducerBatches
from odradek.storage.producers.producer_state import ProducerState
from odradek.storage.producers.txn_index import TxnIndex
from odradek.storage.segment.segment import Chunk, CorruptSegmentError, Segment, segment_name
from odradek.storage.segment.segments import Segments

log = logging.getLogger(__name__)

SEGMENT_FILES: Final = (".log", ".index", ".timeindex", ".txnindex")
SWAP_MARK: Final = ".swap"
_LEFTOVERS: Final = (".deleted", ".cleaned", ".tmp")
_leader_epoch_of: Final = itemgetter(BatchHeader._fields.index("partition_leader_epoch"))


class LoadedLog(NamedTuple):
    """The segments, leader epochs and producer state of a log after loading. If `is_new`, it has no directory yet."""

    segments: Segments
    epochs: LeaderEpochCache
    producers: ProducerState
    aborts: TxnIndex
    log_start_offset: int
    epochs_are_saved: bool
    """Whether the file `leader-epoch-checkpoint` matches the loaded leader epochs."""
    snapshots: list[int]
    """Offsets of the producer snapshots, ascending."""
    is_new: bool
    cut_bytes: int
    names_are_synced: bool = True
    """False if a killed process may have left unsynced directory entries, which a power cut could still lose."""
    damaged_offset: int = -1
    """The offset of the first record found to be lost or corrupt (see `damage`), or -1."""
    was_clean: bool = False
    cleaned: CleanerCheckpoint = NOTHING_CLEANED
    purge_point: PurgePoint | None = None
    """The content of the file `purge-point`, or None if that is missing or damaged."""
    was_compacted: bool = False
    """Whether the log's directory has a `cleaner-checkpoint` or a `purge-point` file."""
    unsynced: Sequence[PathSync] = ()
    """What a repair leaves to be synced before the next append."""


class _Listing(NamedTuple):
    """The files found in a log's directory, with segments and snapshots given by their offsets."""

    bases: list[int]
    snapshots: list[int]
    has_epochs: bool
    strays: Collection[int]
    """The offsets in the names of index and snapshot files that have no segment file."""
    txn_indexes: Collection[int]
    cleaned: CleanerCheckpoint
    was_compacted: bool


def load_log(
    log_dir: LogDirectory,
    name: str,
    topic_id: bytes,
    config: LogConfig,
    now_ms: int,
    *,
    is_repairing: bool = False,
) -> Steps[LoadedLog]:
    """Load the log `name` from `log_dir`, or return an empty log if it is not there. Raises DiskError.

    With `is_repairing` the log is truncated at its first corrupt batch, where the caller has put the recovery point.
    """
    is_missing = name in log_dir.lost_names
    listing = yield from _list(log_dir, name, topic_id)
    if listing is None or not listing.bases:
        return (yield from _without_segments(log_dir, name, listing, config, now_ms, is_missing=is_missing))
    loader = _Loader(log_dir, name, listing, config, now_ms, is_repairing=is_repairing)
    if name in log_dir.last_stop.clean_names:  # a stop during the load must not count as a loss of records
        log_dir.last_stop.clean_names.remove(name)
        log_dir.last_stop.synced_names.add(name)
    loaded = yield from loader.load(log_dir.log_start_offsets.get(name, 0))
    log_dir.last_stop.synced_names.discard(name)
    log_dir.last_stop.suspects.discard(name)
    return loaded


def _without_segments(
    log_dir: LogDirectory,
    name: str,
    listing: _Listing | None,
    config: LogConfig,
    now_ms: int,
    *,
    is_missing: bool,
) -> Steps[LoadedLog]:
    """Return the empty log that continues where the checkpoints say. `is_missing`: its folder was lost before."""
    path = f"{log_dir.path}/{name}"
    start = log_dir.log_start_offsets.get(name, 0)
    log_dir.last_stop.clean_names.discard(name)
    log_dir.last_stop.synced_names.discard(name)
    end = start if listing is None else max(start, log_dir.recovery_points.get(name, 0))
    is_damaged = name in log_dir.lost_names or end > start
    if is_missing or end > start:
        log.error(
            "%s: the files from offset %d on are missing; the log continues at offset %d",
            path,
            start,
            end,
        )
    snapshots = []
    if config.remote_storage_enable and end == start > 0:  # it was starting over, and needs its producers
        if has_good_snapshot(log_dir.disk, path, start):
            snapshots.append(start)
        else:
            is_damaged = True
    for offset in listing.snapshots if listing else ():
        if offset not in snapshots:
            log_dir.disk.remove(f"{path}/{segment_name(offset)}.snapshot")
    if listing is not None and after_cut(log_dir.disk, path, listing.cleaned, 0) != listing.cleaned:
        yield from log_dir.sync_folder(path)
    segment = Segment.create(log_dir.disk, path, end, now_ms)
    segments = Segments(log_dir.disk, path, [segment])
    producers, aborts = yield from load_producers(log_dir, path, [segment], snapshots, start)
    epochs, damaged_offset, is_new = LeaderEpochCache(), start if is_damaged else -1, listing is None
    return LoadedLog(
        segments, epochs, producers, aborts, start, True, snapshots, is_new, 0, damaged_offset=damaged_offset
    )


def _list(log_dir: LogDirectory, name: str, topic_id: bytes) -> Steps[_Listing | None]:
    """List a log's files and remove leftovers. None if it has no directory, or one of another topic with that name."""
    if name not in log_dir.names:
        return None
    path = f"{log_dir.path}/{name}"
    try:
        files = yield from collect(log_dir.disk.scandir(path))
    except MissingFileError:
        log.error("%s was removed while the node was running", path)
        yield from log_dir.before_loss(name)
        log_dir.note_lost(name)
        return None
    metadata = f"{path}/{PARTITION_METADATA}"
    found = decode_partition_metadata(log_dir.disk.read(metadata)) if PARTITION_METADATA in files else None
    if found is None:  # a later topic of that name must not get these records
        with suppress(DiskFullError):
            replace_file(log_dir.disk, metadata, encode_partition_metadata(topic_id), sync=False)
            yield from log_dir.syncs.sync(PathSync(log_dir.disk, metadata))
            yield from log_dir.sync_folder(path)
    elif found != topic_id and is_temporary(found):
        yield from log_dir.before_loss(name)
        log_dir.discard(name, found.hex(), 0)
        log_dir.note_lost(name)
        return None
    elif found != topic_id:
        yield from log_dir.before_loss(name)
        moved = log_dir.move_away(name, found.hex(), STRAY_SUFFIX)
        log.warning(
            "%s has the log of another topic with the same name (id %s), which is kept as %s",
            path,
            found.hex(),
            moved,
        )
        log_dir.note_lost(name)  # the id may be corrupt, and only the caller can know that the topic is new
        return None
    for mark in [file for file in files if re.fullmatch(rf"[0-9]+\.[0-9]+\{SWAP_MARK}", file)]:
        files = yield from _complete_swap(log_dir, path, mark, files)
    numbers: defaultdict[str, set[int]] = defaultdict(set)  # by suffix
    for file in files:
        stem, dot, suffix = file.partition(".")
        if file.endswith(_LEFTOVERS):
            log_dir.disk.remove(f"{path}/{file}")
        elif stem.isdecimal():
            numbers[dot + suffix].add(int(stem))
        yield
    bases, snapshots = numbers[".log"], numbers[".snapshot"]
    strays = snapshots - bases
    for suffix in SEGMENT_FILES:
        for number in sorted(numbers[suffix] - bases):
            strays.add(number)
            log_dir.disk.remove(f"{path}/{segment_name(number)}{suffix}")
    cleaned = read_cleaner_checkpoint(log_dir.disk, path) if CLEANER_CHECKPOINT in files else NOTHING_CLEANED
    has_epochs, was_compacted = LEADER_EPOCHS in files, CLEANER_CHECKPOINT in files or PURGE_POINT in files
    return _Listing(
        sorted(bases), sorted(snapshots), has_epochs, strays, numbers[".txnindex"], cleaned, was_compacted
    )


def _complete_swap(log_dir: LogDirectory, path: str, mark: str, files: list[str]) -> Steps[list[str]]:
    """Finish replacing segments by their compacted version after a crash, and return the names of the files left."""
    base, end, _ = mark.split(".")
    disk, new, cleaned = log_dir.disk, f"{base}.log", f"{base}.log.cleaned"
    yield from log_dir.sync_folder(path)  # a killed process may not have made the mark durable
    for file in files:
        stem = file.partition(".")[0]
        if stem.isdecimal() and int(base) <= int(stem) < int(end) and file not in (new, cleaned, mark):
            disk.remove(f"{path}/{file}")
    if cleaned in files:
        disk.rename(f"{path}/{cleaned}", f"{path}/{new}")
    yield from log_dir.sync_folder(path)
    disk.remove(f"{path}/{mark}")
    return disk.listdir(path)


def _epoch_borders(headers: list[HeaderFields]) -> list[BatchHeader]:
    """Return the headers, but only two at each end if all have one leader epoch: the others tell nothing new."""
    if len(headers) > 4 and len(set(map(_leader_epoch_of, headers))) == 1:
        headers = headers[:2] + headers[-2:]
    return list(map(BatchHeader._make, headers))


class _Loader:
    """Loads one log that has segment files, and recovers it if it was not closed cleanly."""

    def __init__(
        self,
        log_dir: LogDirectory,
        name: str,
        listing: _Listing,
        config: LogConfig,
        now_ms: int,
        *,
        is_repairing: bool,
    ) -> None:
        self._log_dir = log_dir
        self._disk: Disk = log_dir.disk
        self._path = f"{log_dir.path}/{name}"
        self._listing = listing
        self._interval = config.index_interval_bytes
        self._is_tiered = config.remote_storage_enable
        self._now_ms = now_ms
        self._clean = name in log_dir.last_stop.clean_names
        self._is_suspect = name in log_dir.last_stop.suspects
        self._is_synced = log_dir.last_stop.is_synced
        self._recovery_point = log_dir.recovery_points.get(name, 0)
        self._cut_bytes = 0
        self._must_sync_names = False
        self._epochs_are_stale = False
        self._damages: list[int] = []
        self._is_repairing = is_repairing
        self._unsynced: list[PathSync] = []
        self._gaps: Collection[int] = ()
        self._epochs = LeaderEpochCache()
        self._segments: list[Segment] = []
        self._scanned_from = sys.maxsize
        """The offset of the first batch that recovery has scanned."""
        self._producer_batches: ProducerBatches | None = None
        """What the producer state needs of the newest scanned batches, which spares a second scan."""

    def load(self, log_start_offset: int) -> Steps[LoadedLog]:
        bases = self._listing.bases
        ends = [*bases[1:], bases[-1]]
        self._segments = yield from collect(
            Segment(self._disk, self._path, base, end) for base, end in zip(bases, ends)
        )
        file = self._read_epochs()
        if not self._is_repairing:
            yield from self._find_damage(log_start_offset)
        yield from self._recover_segments()
        if self._must_sync_names:
            yield from self._sync(self._path)
        end = self._segments[-1].next_offset
        assert end >= self._recovery_point or self._damages or self._is_repairing, (
            f"{self._path} ends at offset {end}, below its recovery point {self._recovery_point}, without damage"
        )
        start = min(log_start_offset, end)
        self._epochs.truncate_from_end(end)
        if self._is_tiered and bases[0] == end:  # the file may be from before the log started over
            self._epochs.clear()
        if not (yield from self._are_epochs_right(file, start, end)):
            yield from self._rebuild_epochs(file)
        snapshots = self._usable_snapshots(end)
        if self._is_tiered and not self._clean:
            yield from self._restore_snapshots(snapshots)
        scanned = self._usable_scan(snapshots)
        producers, aborts = yield from load_producers(
            self._log_dir, self._path, self._segments, snapshots, start, scanned=scanned
        )
        if (active := self._segments[-1].base_offset) in self._listing.txn_indexes:
            aborts.trim(active)
        cleaned = after_cut(self._disk, self._path, self._listing.cleaned, active)
        if cleaned != self._listing.cleaned:
            yield from self._sync(self._path)
        aborts.forget_segments_before(cleaned.compacted_end)
        for segment in self._segments[:-1]:
            segment.unload()
            yield
        return LoadedLog(
            Segments(self._disk, self._path, self._segments),
            self._epochs,
            producers,
            aborts,
            start,
            file == self._epochs.encode(),
            snapshots,
            False,
            self._cut_bytes,
            self._clean or self._is_synced or self._must_sync_names,
            -1 if self._is_repairing else min(self._damages, default=-1),
            self._clean,
            cleaned,
            read_purge_point(self._disk, self._path) if self._listing.was_compacted else None,
            self._listing.was_compacted,
            self._unsynced,
        )

    def _find_damage(self, log_start_offset: int) -> Steps[None]:
        first = self._segments[0].base_offset
        if first > log_start_offset:  # segments are deleted only below a checkpointed log start offset
            log.error("%s: the files from offset %d to %d are missing", self._path, log_start_offset, first)
            self._damages.append(log_start_offset)
        self._gaps = yield from find_gaps(self._segments, self._listing.strays)
        self._damages += self._gaps
        rotten = (
            -1
            if self._clean
            else (yield from find_bit_rot(self._log_dir, self._segments, self._recovery_point))
        )
        if rotten >= 0:
            self._damages.append(rotten)

    # segments

    def _recover_segments(self) -> Steps[None]:
        segments = self._segments
        active = segments[-1]
        if self._clean:
            active.load()
            active.open_end()
            self._check_end(active)
            if active.next_offset < self._recovery_point:
                yield from self._continue_after(active)
            return
        for number, segment in enumerate(segments):
            if segment is not active and segment.next_offset <= self._recovery_point:
                continue
            limit = segment.next_offset
            start, cut = yield from self._recover(segment)
            if segment.next_offset > self._recovery_point or cut:
                if self._is_suspect:
                    segment.rewrite(start)
                if cut or not self._is_synced:
                    yield from self._sync(segment.log_path)  # a killed process leaves its writes unsynced
                    self._must_sync_names = True
            if segment is active:
                return
            if cut or (segment.next_offset != limit and segment.next_offset not in self._gaps):
                self._must_sync_names = True  # or a crash could bring the dropped segments back
                yield from self._drop_after(number)
                return
            segment.next_offset = limit
            yield from self._store_indexes(segment)
            segment.unload()

    def _sync(self, path: str) -> Steps[None]:
        target = PathSync(self._disk, path, is_directory=path == self._path)
        if self._is_repairing:  # the partition is open, so any request may complete this load without a pause
            self._unsynced.append(target)
        else:
            yield from self._log_dir.syncs.sync(target)

    def _store_indexes(self, closed: Segment) -> Steps[None]:
        closed.finish_indexes()
        closed.write_indexes()
        if closed.size:  # or every later load of this segment might have to rebuild it
            yield from self._sync(closed.index_paths[1])

    def _check_end(self, active: Segment) -> None:
        """Exclude a last batch that spans the recovery point and has a wrong CRC: its last offset may be wrong."""
        if active.base_offset < self._recovery_point < active.next_offset:
            position = active.locate(active.next_offset - 1)
            base_offset = parse_header(active.open().pread(position, HEADER_SIZE)).base_offset
            if base_offset < self._recovery_point and not any(scan_checked(active, position)):
                active.next_offset = base_offset

    def _keep_damaged(self, damaged: Segment, end: int) -> None:
        """Note the damage at which the check of a segment has stopped, and let the segment reach to `end`."""
        log.error(
            "%s: damaged at offset %d; the log continues at offset %d",
            *(damaged.log_path, damaged.next_offset, end),
        )
        self._damages.append(damaged.next_offset)
        damaged.next_offset = end

    def _continue_after(self, damaged: Segment) -> Steps[None]:
        """Keep a last segment that ends before the recovery point, and begin a new segment at that point.

        The log must not end earlier: a leader would make its followers truncate, and would use offsets again.
        """
        self._keep_damaged(damaged, self._recovery_point)
        yield from self._store_indexes(damaged)
        active = Segment.create(self._disk, self._path, self._recovery_point, self._now_ms)
        active.create_files()
        self._must_sync_names = True
        self._segments.append(active)

    def _recover(self, segment: Segment) -> Steps[tuple[int, int]]:
        """Check a segment past the recovery point and cut off an invalid tail.

        Returns the position at which the check began, and the number of bytes cut off.
        """
        limit = segment.next_offset
        position = segment.start_recovery(self._recovery_point)
        end = yield from self._scan(segment, position)
        if end == position and position:  # the index entry is wrong, or its batch is corrupt
            position = segment.start_recovery(0)
            end = yield from self._scan(segment, 0)
        cut = segment.size - end
        is_last = segment is self._segments[-1]
        if segment.next_offset < self._recovery_point and not self._is_repairing:
            if is_last:
                yield from self._continue_after(segment)
            else:
                self._keep_damaged(segment, limit)
            return position, 0
        if segment.next_offset < self._recovery_point and is_last:
            self._log_dir.recovery_points[self._path.rpartition("/")[2]] = segment.next_offset
        if cut:
            log.warning(
                "%s: removed the last %d bytes, from offset %d on: they hold no complete batch",
                *(segment.log_path, cut, segment.next_offset),
            )
            segment.cut(end)
            self._cut_bytes += cut
        return position, cut

    def _scan(self, segment: Segment, position: int) -> Steps[int]:
        """Index all valid batches from `position` on, and return the position where they end."""
        start = position
        # A wrong CRC below the recovery point ends the scan only in a repair, which fetches the rest again.
        synced_offset = 0 if self._is_repairing else self._recovery_point
        for chunk in scan_checked(segment, position, synced_offset):
            yield
            if chunk is None:
                continue
            headers = chunk.headers
            if position == start:
                first = BatchHeader._make(headers[0])
                if start and not segment.offsets.has_entry(first.last_offset, start):
                    break
                # The file is replaced without a sync; a power cut may have brought back an older one, which
                # knows nothing of batches that are not looked at here.
                self._epochs_are_stale |= (
                    self._epochs.epoch_for(first.base_offset) != first.partition_leader_epoch
                )
                self._scanned_from = min(self._scanned_from, first.base_offset)
            self._collect_producer_batches(segment, chunk)
            segment.index_chunk(chunk, self._interval)
            for header in _epoch_borders(headers):
                self._assign_epoch(header)
            position = chunk.stop
        return position

    def _drop_after(self, number: int) -> Steps[None]:
        end = self._segments[number].next_offset
        for segment in self._segments[number + 1 :]:
            log.warning("%s: removed, because the segment before it ends at offset %d", segment.log_path, end)
            self._cut_bytes += segment.size
            segment.unload()
            for suffix in SEGMENT_FILES:
                self._disk.remove(f"{segment.path}{suffix}")
            yield
        del self._segments[number + 1 :]
        self._damages.append(end)

    # leader epochs

    def _read_epochs(self) -> bytes | None:
        """Load the leader epoch checkpoint and return its content, or None if it cannot be used."""
        if not self._listing.has_epochs:
            return None
        data = self._disk.read(f"{self._path}/{LEADER_EPOCHS}")
        found = decode(data)
        if isinstance(found, CorruptCheckpoint):
            log.warning("%s/%s: %s; rebuilt from the batches", self._path, LEADER_EPOCHS, found.reason)
            return None
        self._epochs = found
        return data

    def _are_epochs_right(self, file: bytes | None, start: int, end: int) -> Steps[bool]:
        """Whether the epochs of the checkpoint `file`, with those that the scan has added, fit the log."""
        first = self._segments[0].base_offset
        if file is None:  # as in a log that has had no checkpoint yet
            return self._scanned_from == first and not self._damages
        if self._epochs_are_stale or self._epochs.epoch_for(max(start, first)) < 0:
            return False
        return (yield from self._epochs_fit(end))

    def _assign_epoch(self, header: BatchHeader) -> None:
        if header.partition_leader_epoch > self._epochs.latest_epoch:
            self._epochs.assign(header.partition_leader_epoch, header.base_offset)

    def _rebuild_epochs(self, file: bytes | None) -> Steps[None]:
        """Rebuild the leader epochs from the batches, and detect a batch whose epoch, which no CRC covers, is corrupt.

        An outdated checkpoint `file` differs from all batches up to the log end, so a single differing batch is
        corrupt. Trusting its epoch would let a former leader keep divergent records at these offsets.
        """
        stored = LeaderEpochCache() if file is None else decode(file)
        assert isinstance(stored, LeaderEpochCache), stored
        self._epochs.clear()
        differing, before = 0, 0
        for segment in self._segments:
            if segment is not self._segments[-1] and self._has_no_new_epoch(segment):
                segment.unload()
                yield
                continue
            for chunk in segment.scan_chunks(0):
                for header in _epoch_borders(chunk.headers):
                    known = stored.epoch_for(header.base_offset), stored.epoch_for(header.last_offset)
                    if header.partition_leader_epoch not in known:
                        differing += 1
                    else:
                        if differing == 1 and (epoch := stored.epoch_for(before)) >= 0:
                            log.error("%s: the leader epoch at offset %d is damaged", self._path, before)
                            self._damages.append(before)
                            self._epochs.truncate_from_end(before)
                            self._epochs.assign(epoch, before)
                        differing = 0
                    before = header.base_offset
                    self._assign_epoch(header)
                yield

    def _has_no_new_epoch(self, closed: Segment) -> bool:
        """Whether the latest epoch so far lasts beyond a segment. Two batches must agree, as one may be corrupt."""
        end = closed.next_offset
        try:
            return 0 <= self._epochs.latest_epoch == self._epoch_at(end - 1) == self._epoch_at(end)
        except CorruptSegmentError:
            return False

    def _epochs_fit(self, end: int) -> Steps[bool]:
        """Whether the first and last batch of each checkpointed leader epoch, and so all between, have that epoch.

        A checkpoint file that was cut off may still parse. After a clean shutdown it was synced, and is not checked.
        """
        entries = [] if self._clean else self._epochs.entries
        first = self._segments[0].base_offset
        for number, (epoch, start) in enumerate(entries):
            stop = entries[number + 1].start_offset if number + 1 < len(entries) else end
            if stop <= first:
                continue
            try:
                if self._epoch_at(max(start, first)) != epoch or self._epoch_at(stop - 1) != epoch:
                    return False
            except CorruptSegmentError as error:
                # Corrupt batches prove nothing about their epochs, and a rebuild from them would be worse.
                log.warning("%s: %s", self._path, error)
            yield
        return True

    def _epoch_at(self, offset: int) -> int:
        """Return the leader epoch of the batch that holds the offset, or of the next batch, or -1."""
        number = bisect_right(self._segments, offset, key=lambda segment: segment.base_offset)
        if not number:
            return -1
        segment = self._segments[number - 1]
        found = segment.open().pread(segment.locate(offset), HEADER_SIZE)
        return parse_header(found).partition_leader_epoch if len(found) == HEADER_SIZE else -1

    # producers

    def _collect_producer_batches(self, segment: Segment, chunk: Chunk) -> None:
        batches = self._producer_batches
        if batches is None or batches.segment is not segment or batches.is_full:
            first = BatchHeader._make(chunk.headers[0])
            start = max([first.base_offset, *self._listing.snapshots[-1:]])
            batches = self._producer_batches = ProducerBatches(segment, start)
        batches.add(chunk)

    def _restore_snapshots(self, snapshots: list[int]) -> Steps[None]:
        """Write again the snapshots between segments that a crash has torn or lost, and add them to `snapshots`.

        Each is the only trace of the earlier producers once the segments before it have left the disk."""
        for number, segment in enumerate(self._segments[1:], 1):
            base = segment.base_offset
            if base < self._recovery_point or has_good_snapshot(self._disk, self._path, base):
                continue
            earlier = snapshots[: bisect_left(snapshots, base)]
            producers, aborts = yield from load_producers(
                self._log_dir, self._path, self._segments[:number], earlier, self._segments[0].base_offset
            )
            file = f"{self._path}/{segment_name(base)}.snapshot"
            snapshot = producers.snapshot(aborts.summary(), all_batches=True)
            with suppress(DiskFullError):  # the log must load, or retention could free no space
                replace_file(self._disk, file, snapshot, sync=False)
                snapshots[:] = sorted({*snapshots, base})
                yield from self._sync(file)
                yield from self._sync(self._path)

    def _usable_scan(self, snapshots: list[int]) -> ProducerBatches | None:
        """Return the scanned batches for the replay, unless there is damage, or a restored snapshot has them."""
        scanned = self._producer_batches
        if scanned is None or self._damages or (snapshots and snapshots[-1] > scanned.start):
            return None
        return scanned

    def _usable_snapshots(self, end: int) -> list[int]:
        snapshots = list(self._listing.snapshots)
        while snapshots and snapshots[-1] > end:
            self._disk.remove(f"{self._path}/{segment_name(snapshots.pop())}.snapshot")
        return snapshots
