"""Raft's write-ahead log: the entries, terms and votes of all Raft groups of a node, with one fdatasync for all.

All appends between two `flush` calls are one write, and writes are confirmed in order once they are synced. A file is
removed only when snapshots cover all its entries and a newer, synced file repeats every group's term and vote. After a
failure nothing is written or confirmed.

The newest file is filled with zeros a little ahead, so most syncs change no metadata. To recovery the zeros are a torn
tail like any other, and a start cuts them off together with all that a crash has left in them.
"""

from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from odradek.raft.core.damage import RecoveredGroup
from odradek.raft.core.types import Entry, HardState
from odradek.raft.store.wal_format import (
    ENTRIES,
    NO_MARKER,
    Part,
    continued,
    encode_batch,
    end_part,
    entries_parts,
    hard_state_part,
    new_marker,
    segment_part,
)
from odradek.raft.store.wal_recovery import Recovery, WalSegment, recover
from odradek.storage.disk.failed_sync import clear_failed_sync, has_failed_sync, mark_failed_sync
from odradek.storage.disk.flusher import Flusher, PathSync
from odradek.storage.disk.port import Disk, DiskFullError, DiskSyncError, File, replace_file

DEFAULT_SEGMENT_BYTES: Final = 4 * 1024 * 1024
"""Files are small because a start reads all of them before the node serves: about 0.1 s each with small entries."""
_SUFFIX: Final = ".wal"
_ZEROS_MAX: Final = 64 * 1024
"""A file doubles in size when it needs room, by at most this many zeros."""


OnDurable = Callable[[int], None]
"""Called when all appends with a number up to the argument are synced."""


@dataclass(slots=True)
class _GroupState:
    """The term, vote and log end of one Raft group, which are repeated at the start of each write-ahead log file."""

    hard_state: HardState
    last_index: int
    last_term: int
    commit: int = 0
    """The highest commit index that came with entries after `hard_state`."""
    snapshot_index: int = 0
    shortened_in: int = 0
    """The number of the last write that truncated the group's log. Until it is synced, a crash may undo that."""

    def parts(self, group_id: int) -> list[Part]:
        """Encode this state for the log. The log end comes first, so that no crash leaves a commit index beyond it."""
        end = end_part(group_id, self.last_index, self.last_term)
        state = self.hard_state._replace(commit=max(self.hard_state.commit, self.commit))
        return [end, hard_state_part(group_id, state, self.last_index)]


class Wal:
    """The write-ahead log that all Raft groups of a node share, so that one write and one sync serve them all."""

    def __init__(self, disk: Disk, path: str, node_id: int, flusher: Flusher, segment_bytes: int) -> None:
        self._disk = disk
        self._path = path
        self._node_id = node_id
        self._flusher = flusher
        flusher.is_eager = True
        self._names = PathSync(disk, path, is_directory=True, must_exist=True)
        self._segment_bytes = segment_bytes
        self._segments: deque[WalSegment] = deque()
        self._file: File | None = None
        # The file before the newest one, while that is not durable yet.
        self._full: File | None = None
        self._states: dict[int, _GroupState] = {}
        self._records: dict[int, RecoveredGroup] = {}
        self._unknown_loss = False
        self._batch = 0
        self._durable_batch = 0
        # The batch that opened the newest file: older files stay until it is durable.
        self._opening_batch = 0
        # The last batch that opened a file or truncated a group's log. The sync of no other frees a file.
        self._freeing_batch = 0
        self._parts: list[Part] = []
        self._confirmations: deque[tuple[int, OnDurable, int]] = deque()  # each with its batch
        self._removing = False
        self.corrupt_frames = 0

    # -- start and end

    def open(self) -> None:
        """Recover the files, truncate a torn tail, and sync the rest. Raises DiskError, WalFormatError."""
        disk = self._disk
        disk.makedirs(self._path)
        numbers = sorted(
            int(name[: -len(_SUFFIX)]) for name in disk.listdir(self._path) if name.endswith(_SUFFIX)
        )
        contents = {number: disk.read(self._name(number)) for number in numbers}
        recovery = recover(self._node_id, list(contents.items()))
        kept = {segment.number for segment in recovery.segments}
        # Newest first: a power cut must not leave a gap before a file that was never durable.
        for number in reversed(numbers):
            if number not in kept:
                disk.remove(self._name(number))
        self._adopt(recovery)
        if has_failed_sync(disk, self._path):
            for segment in recovery.segments:
                replace_file(disk, self._name(segment.number), contents[segment.number][: segment.size])
            clear_failed_sync(disk, self._path)
        for segment in recovery.segments:
            file = disk.open(self._name(segment.number))
            if file.size > segment.size:
                file.truncate(segment.size)
            # Why: a process that died without a power cut leaves writes that look durable and are not yet.
            file.sync()
            if segment is recovery.segments[-1]:
                self._file = file
            else:
                file.close()
        if self._file is None:
            self._open_segment(max(numbers, default=0) + 1, ())
            self._file_sync_now()
        disk.sync_dir(self._path)

    def _adopt(self, recovery: Recovery) -> None:
        self._records = recovery.groups
        self._unknown_loss = recovery.unknown_loss
        self.corrupt_frames = recovery.corrupt_frames
        self._segments.extend(recovery.segments)
        self._batch = self._durable_batch = self._opening_batch = recovery.last_batch
        self._freeing_batch = self._batch + 1  # the last process may have left a file that is not needed
        for group_id, record in recovery.groups.items():
            self._states[group_id] = _GroupState(record.hard_state, record.last_index, record.last_term)

    def _file_sync_now(self) -> None:
        assert self._file is not None
        self._file.sync()
        self._durable_batch = self._batch

    def take_group(self, group_id: int) -> RecoveredGroup:
        """Return the recovered log, term and vote of a Raft group, and free this copy. Call it before any `append`."""
        record = self._records.pop(group_id, None)
        if record is None:
            record = RecoveredGroup(hard_state_lost=self._unknown_loss)
        self._states.setdefault(group_id, _GroupState(record.hard_state, record.last_index, record.last_term))
        return record

    @property
    def is_blank(self) -> bool:
        """Whether no group ever had an entry here, as far as is known."""
        return not self._unknown_loss and not any(state.last_index for state in self._states.values())

    def close(self) -> None:
        """Flush and close the log. It ends with every group's state, so that recovery can tell corruption of the last
        writes from a torn tail. Raises DiskError."""
        if self._file is None:
            return
        self._parts.extend(self._state_parts())
        self.flush()
        self._flusher.close()
        self._file.truncate(self._segments[-1].size)
        self._close_files()

    def halt(self, error: Exception) -> None:
        """Stop writing after a failure. A failed sync leaves a marker file, so that the next start rewrites the log:
        the page cache may show data that is not on disk."""
        if isinstance(error, DiskSyncError):
            mark_failed_sync(self._disk, self._path)
        self._parts.clear()
        self._confirmations.clear()
        self._close_files()

    def _close_files(self) -> None:
        for file in (self._full, self._file):
            if file is not None:
                file.close()
        self._full = self._file = None

    # -- writing

    def append(
        self,
        on_durable: OnDurable,
        number: int,
        group_id: int,
        hard_state: HardState | None,
        first_index: int,
        prev_term: int,
        entries: Sequence[Entry],
        commit: int,
    ) -> None:
        """Queue a write of `entries`, which replace the log from `first_index` on. `on_durable(number)` confirms it."""
        state = self._states[group_id]
        if entries:
            # Entries come first: a crash before the hard state must not leave a commit index beyond the log.
            self._parts += entries_parts(group_id, first_index, prev_term, entries, commit)
            if first_index <= state.last_index:
                state.shortened_in = self._freeing_batch = self._batch + 1
            state.last_index, state.last_term = first_index + len(entries) - 1, entries[-1].term
        if commit > state.commit:
            state.commit = commit
        if hard_state is not None:
            state.hard_state, state.commit = hard_state, 0
            self._parts += state.parts(group_id)
        self._confirmations.append((self._batch + 1, on_durable, number))

    def note_reset(self, group_id: int, index: int, term: int) -> None:
        """Record that a group's log now ends at (`index`, `term`), after a received snapshot or a loss of entries."""
        state = self._states[group_id]
        state.last_index, state.last_term = index, term
        state.shortened_in = self._freeing_batch = self._batch + 1
        self._parts.append(end_part(group_id, index, term))

    def flush(self) -> None:
        """Write what is queued, as one batch, and ask for the sync. Raises DiskError.

        After a DiskFullError nothing was written, everything is queued as before, and a later call may succeed.
        """
        if not self._parts or self._file is None:
            return
        segment = self._segments[-1]
        # A file of an earlier format gets no marked frames, because `last_marker` would hide its older frames.
        if segment.size >= self._segment_bytes or segment.marker == NO_MARKER:
            self._roll(self._parts)
        else:
            self._write(self._parts)
        self._parts = []
        self._flusher.submit(self, self._batch, 0, self._file)

    def _write(self, parts: Sequence[Part]) -> None:
        file, segment = self._file, self._segments[-1]
        assert file is not None
        data = encode_batch(parts, self._batch + 1, self._durable_batch, segment.marker)
        room = file.size - segment.size
        if len(data) > room:
            # Space is taken first, as a full disk refuses it. No payload is written before its header.
            file.append((bytes(len(data) - room) if room else data,))
            self._fill_ahead(file)
        if room:
            file.pwrite(segment.size, data)
        segment.size += len(data)
        self._batch += 1
        for group_id, kind, last_index, _ in parts:
            if last_index > segment.last_indexes.get(group_id, 0) and kind == ENTRIES:
                segment.last_indexes[group_id] = last_index

    def _fill_ahead(self, file: File) -> None:
        """Append zeros if the disk can spare the space. They end where the file is full.

        A file without entries gets none, because `wal_format.is_blank` could not tell them from lost entries.
        """
        count = min(file.size, _ZEROS_MAX, self._segment_bytes - file.size)
        if count > 0 and any(self._segments[-1].last_indexes.values()) and not self._disk.is_short:
            with suppress(DiskFullError):
                file.append((bytes(count),))

    def on_flushed(self, end_offset: int, generation: int) -> None:
        """Called by the flusher when the batches up to the number `end_offset` are synced."""
        if self._file is None:
            return
        may_free_files = self._durable_batch < self._freeing_batch
        self._durable_batch = end_offset
        confirmations = self._confirmations
        while confirmations and confirmations[0][0] <= end_offset:
            _, on_durable, number = confirmations.popleft()
            on_durable(number)
        if self._full is not None and end_offset >= self._opening_batch:
            self._end_full()
        if may_free_files:
            self._remove_covered()

    # -- files

    def _name(self, number: int) -> str:
        return f"{self._path}/{number:020d}{_SUFFIX}"

    def _state_parts(self) -> list[Part]:
        return [part for group_id, state in self._states.items() for part in state.parts(group_id)]

    def _open_segment(self, number: int, parts: Sequence[Part]) -> None:
        """Start a file with `parts` and the states of all groups, in one batch. The states come last, because they
        refer to entries that may be in `parts`. The caller syncs."""
        self._file = self._disk.open(self._name(number), create=True)
        # The marker stays the same, so that recovery knows it even if a crash tears the start of this file.
        marker = self._segments[-1].marker if self._segments else NO_MARKER
        self._segments.append(WalSegment(number, 0, marker or new_marker()))
        self._write([segment_part(self._node_id, number), *parts, *self._state_parts()])
        self._opening_batch = self._freeing_batch = self._batch

    def _roll(self, parts: Sequence[Part]) -> None:
        full = self._file
        assert full is not None
        number = self._segments[-1].number + 1
        try:
            self._open_segment(number, parts)
        except DiskFullError:
            opened, self._file = self._file, full
            if opened is not None and opened is not full:
                opened.close()
            if self._segments[-1].number == number:
                self._segments.pop()
            self._disk.remove(self._name(number))
            raise
        self._flusher.sync_then(full, _nothing if self._full is None else self._full.close)
        self._flusher.sync_then(self._names, _nothing)
        self._full = full

    def _end_full(self) -> None:
        """Record in the previous file that the newest one is durable, so that recovery would notice its loss."""
        full, self._full = self._full, None
        assert full is not None
        with suppress(DiskFullError):
            full.append([continued(self._opening_batch, self._segments[-1].marker)])
        self._flusher.sync_then(full, full.close)

    def note_snapshot(self, group_id: int, index: int) -> None:
        """Note that a durable snapshot covers a group up to `index`, and remove the files that are no longer needed."""
        state = self._states[group_id]
        state.snapshot_index = max(state.snapshot_index, index)
        self._remove_covered()

    def _remove_covered(self) -> None:
        """Delete the oldest file if snapshots cover it, and try the next once the deletion is synced. Raises DiskError.

        Why one by one: removals that reach the disk out of order would look like a lost file.
        """
        if self._removing or len(self._segments) < 2 or self._durable_batch < self._opening_batch:
            return
        if self._blocking(self._segments[0]):
            return
        self._removing = True
        self._disk.remove(self._name(self._segments.popleft().number))
        self._flusher.sync_then(self._names, self._on_removed)

    def _on_removed(self) -> None:
        self._removing = False
        if self._file is not None:
            self._remove_covered()

    def _blocking(self, segment: WalSegment) -> list[int]:
        """The groups whose entries in this file are still needed."""
        return [
            group_id for group_id, index in segment.last_indexes.items() if self._is_needed(group_id, index)
        ]

    def _is_needed(self, group_id: int, index: int) -> bool:
        state = self._states[group_id]
        if state.shortened_in <= self._durable_batch:
            index = min(index, state.last_index)
        return index > state.snapshot_index

    @property
    def size_bytes(self) -> int:
        return sum(segment.size for segment in self._segments)

    @property
    def durable_batch(self) -> int:
        """The number of the newest write that is synced. Each `flush` is one write."""
        return self._durable_batch

    @property
    def is_synced(self) -> bool:
        """Whether everything that was written is synced."""
        return self._durable_batch == self._batch

    def groups_to_snapshot(self, files_max: int) -> list[int]:
        """Return the groups that still need the oldest file, if there are more than `files_max` files."""
        return self._blocking(self._segments[0]) if len(self._segments) > files_max else []


def _nothing() -> None:
    """The callback for a sync that no caller waits for."""
