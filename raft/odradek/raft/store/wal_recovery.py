"""Rebuilds the Raft groups from the bytes of the write-ahead log, and tells a torn tail from corruption.

A bad record that a later one shows to have been synced is never dropped silently: every group that it may belong to is
marked as having lost data (`core/damage`). Files before a gap in the numbering are not read. Each file repeats the
term, vote and log end of all groups, so only entries can be missing then, and that is detected.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

from odradek.raft.core.damage import RecoveredGroup
from odradek.raft.store.wal_format import (
    END,
    ENTRIES,
    HARD_STATE,
    MARKER_MIN,
    NO_MARKER,
    SEGMENT,
    SEGMENT_BATCH_SIZE,
    Frame,
    check_segment,
    decode_entries,
    decode_frame,
    decode_hard_state,
    find_frame,
    last_marker,
)


@dataclass(slots=True)
class WalSegment:
    """One file of the write-ahead log: its number, its intact size in bytes, and its last index of each group."""

    number: int
    size: int
    marker: int = NO_MARKER
    """The marker of the file's last frames. It is NO_MARKER if a release before format 16 wrote them."""
    last_indexes: dict[int, int] = field(default_factory=dict)


@dataclass(slots=True)
class Recovery:
    """The result of reading the write-ahead log: the Raft groups, and the files to keep (`segments`), in order.
    `unknown_loss`: data was lost whose group cannot be determined."""

    groups: dict[int, RecoveredGroup] = field(default_factory=dict)
    segments: list[WalSegment] = field(default_factory=list)
    last_batch: int = 0
    corrupt_frames: int = 0
    unknown_loss: bool = False


@dataclass(slots=True)
class _Problem:
    """A missing or corrupt record in write number `batch` of the log. `frame` is set if its header is intact."""

    batch: int
    frame: Frame | None


class _Scan:
    """Replays the files of the write-ahead log, one complete write at a time. After the first bad record it buffers the
    rest, because only later records show whether that is a torn tail or corruption."""

    def __init__(self, recovery: Recovery, node_id: int, durable: int) -> None:
        self._recovery = recovery
        self._node_id = node_id
        self._waiting: list[tuple[WalSegment, int, Frame | _Problem]] = []
        self._has_problem = False
        self._durable = durable
        # The batch that the next frame must belong to (None if any), and the lowest batch that it can belong to.
        self._expected: int | None = None
        self._at_least = 1
        # The marker of the last intact frame, at which reading resumes after garbage.
        self._marker = NO_MARKER

    def add_file(self, segment: WalSegment, data: bytes) -> None:
        position = 0
        while position < len(data):
            frame = decode_frame(data, position)
            if frame is None:
                self._add_problem(segment, position, self._at_least, None)
                self._expected = None
                if position == 0 and self._marker == NO_MARKER:
                    self._marker = last_marker(data)
                position = find_frame(data, position, self._marker) or len(data)
                continue
            if position == 0:
                self._forgive_end(frame)
            if frame.kind != END:
                self._marker = frame.marker if frame.marker >= MARKER_MIN else NO_MARKER
                segment.marker = self._marker
            if self._expected not in (None, frame.batch):
                self._add_problem(segment, position, self._at_least, None)
            if frame.durable > self._durable:
                self._durable = frame.durable
            self._expected = self._at_least = frame.batch if frame.marker else frame.batch + 1
            if frame.payload is None:
                self._add_problem(segment, position, frame.batch, frame)
            else:
                self._waiting.append((segment, position, frame))
                if not frame.marker and not self._has_problem:
                    self._apply_waiting()
            position = frame.end

    def _add_problem(self, segment: WalSegment, position: int, batch: int, frame: Frame | None) -> None:
        self._has_problem = True
        self._waiting.append((segment, position, _Problem(batch, frame)))

    def _forgive_end(self, first: Frame) -> None:
        """Ignore garbage at the end of the previous file if no write is missing before this file's `first` record. The
        garbage can then only be a torn end-of-file marker (CONTINUED)."""
        last = self._waiting[-1][2] if self._waiting else None
        if isinstance(last, _Problem) and last.frame is None and last.batch == first.batch:
            self._waiting.pop()
            self._has_problem = any(isinstance(event, _Problem) for _, _, event in self._waiting)

    def _apply_waiting(self) -> None:
        for segment, _, event in self._waiting:
            if isinstance(event, Frame):
                _apply(self._recovery, segment, event, self._node_id)
            else:
                _note_loss(self._recovery, event.frame)
                if event.frame is not None:
                    segment.size = event.frame.end
                    self._recovery.last_batch = event.frame.batch
        self._waiting.clear()

    def finish(self) -> None:
        """End the replay. Drop all from the first torn write that was never synced, and so never acknowledged."""
        cut: int | None = None
        if self._waiting:
            segment, _, last = self._waiting[-1]
            if isinstance(last, Frame) and last.marker:
                if last.batch > self._durable:
                    cut = last.batch
                else:
                    self._add_problem(segment, segment.size, last.batch, None)
        for _, _, event in self._waiting:
            if isinstance(event, _Problem) and event.batch > self._durable:
                cut = event.batch
                break
        if cut is not None:
            torn = next(at for at, (_, _, event) in enumerate(self._waiting) if event.batch >= cut)
            segment, position, _ = self._waiting[torn]
            del self._waiting[torn:]
            kept = self._recovery.segments
            del kept[kept.index(segment) + 1 :]
            if position == 0:
                kept.remove(segment)
        self._apply_waiting()


def recover(node_id: int, files: Sequence[tuple[int, bytes]]) -> Recovery:
    """Recover the log from its files, given as (number, content) in order. Raises WalFormatError for a foreign file."""
    recovery = Recovery()
    first = max(len(files) - 1, 0)
    while first > 0 and files[first - 1][0] == files[first][0] - 1:
        first -= 1
    if first > 0:
        # The hard states at the start of the next file clear this loss again.
        _note_loss(recovery, None)
    # Nothing is written behind the first batch of a log before that is durable.
    has_begun = bool(files) and len(files[first][1]) > SEGMENT_BATCH_SIZE
    scan = _Scan(recovery, node_id, durable=int(has_begun))
    for number, data in files[first:]:
        segment = WalSegment(number, 0)
        recovery.segments.append(segment)
        scan.add_file(segment, data)
    scan.finish()
    for group in recovery.groups.values():
        group.hard_state = group.hard_state._replace(commit=group.commit)
    recovery.segments = [segment for segment in recovery.segments if segment.size]
    return recovery


def _apply(recovery: Recovery, segment: WalSegment, frame: Frame, node_id: int) -> None:
    segment.size = frame.end
    recovery.last_batch = frame.batch
    payload = frame.payload
    assert payload is not None
    if frame.kind == END:
        return
    if frame.kind == SEGMENT:
        check_segment(payload, node_id, segment.number)
        return
    group = _group(recovery, frame.group_id)
    if frame.kind == ENTRIES:
        first_index, prev_term, _, commit, entries = decode_entries(payload)
        group.add(first_index, prev_term, entries, commit)
        if frame.last_index >= segment.last_indexes.get(frame.group_id, 0):
            segment.last_indexes[frame.group_id] = frame.last_index
    elif frame.kind == HARD_STATE:
        group.add_hard_state(*decode_hard_state(payload))


def _group(recovery: Recovery, group_id: int) -> RecoveredGroup:
    group = recovery.groups.get(group_id)
    if group is None:
        group = recovery.groups[group_id] = RecoveredGroup(hard_state_lost=recovery.unknown_loss)
    return group


def _note_loss(recovery: Recovery, frame: Frame | None) -> None:
    recovery.corrupt_frames += 1
    if frame is None:
        recovery.unknown_loss = True
        for group in recovery.groups.values():
            group.lose_anything()
    elif frame.kind == ENTRIES:
        _group(recovery, frame.group_id).lose_entries(frame.last_index)
    elif frame.kind == HARD_STATE:
        _group(recovery, frame.group_id).hard_state_lost = True
