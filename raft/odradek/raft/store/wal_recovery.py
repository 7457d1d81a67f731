"""What the bytes of a write-ahead log say after a crash: pure, bytes in, group records out.

Decides where a torn tail begins, and what is corruption. What a loss means for a group is decided in `core/damage`.
Invariants: a frame that a later frame calls durable is never dropped silently, every group it may have belonged to is
told; files before a gap in the numbering are not read (the state of all groups is repeated at the start of each file,
so only entries can be missing, and that shows).
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

from odradek.raft.core.damage import RecoveredGroup
from odradek.raft.store.wal_format import (
    ENTRIES,
    HARD_STATE,
    SEGMENT,
    SEGMENT_BATCH_SIZE,
    Frame,
    check_segment,
    decode_entries,
    decode_frame,
    decode_hard_state,
    find_frame,
)


@dataclass(slots=True)
class WalSegment:
    """One file: its number, its intact size in bytes, and the last index it holds per group."""

    number: int
    size: int
    last_indexes: dict[int, int] = field(default_factory=dict)


@dataclass(slots=True)
class Recovery:
    """`segments` are those to keep, in order. `unknown_loss`: a part was lost that may have held any
    group."""

    groups: dict[int, RecoveredGroup] = field(default_factory=dict)
    segments: list[WalSegment] = field(default_factory=list)
    last_batch: int = 0
    corrupt_frames: int = 0
    unknown_loss: bool = False


@dataclass(slots=True)
class _Problem:
    """A place where no intact frame of `batch` is; `frame` when its header is intact at least."""

    batch: int
    frame: Frame | None


class _Scan:
    """Walks over the files. A batch counts as a whole; from the first problem on everything waits until it is
    clear what was durable."""

    def __init__(self, recovery: Recovery, node_id: int, durable: int) -> None:
        self._recovery = recovery
        self._node_id = node_id
        self._waiting: list[tuple[WalSegment, int, Frame | _Problem]] = []
        self._has_problem = False
        self._durable = durable
        # The batch that the next frame must belong to, None when anything may follow; and the same as a lower
        # bound.
        self._expected: int | None = None
        self._at_least = 1

    def add_file(self, segment: WalSegment, data: bytes) -> None:
        position = 0
        while position < len(data):
            frame = decode_frame(data, position)
            if frame is None:
                self._add_problem(segment, position, self._at_least, None)
                self._expected = None
                position = find_frame(data, position) or len(data)
                continue
            if position == 0:
                self._forgive_end(frame)
            if self._expected not in (None, frame.batch):
                self._add_problem(segment, position, self._at_least, None)
            if frame.durable > self._durable:
                self._durable = frame.durable
            self._expected = self._at_least = frame.batch if frame.remaining else frame.batch + 1
            if frame.payload is None:
                self._add_problem(segment, position, frame.batch, frame)
            else:
                self._waiting.append((segment, position, frame))
                if not frame.remaining and not self._has_problem:
                    self._apply_waiting()
            position = frame.end

    def _add_problem(self, segment: WalSegment, position: int, batch: int, frame: Frame | None) -> None:
        self._has_problem = True
        self._waiting.append((segment, position, _Problem(batch, frame)))

    def _forgive_end(self, first: Frame) -> None:
        """Where no batch is missing before the `first` frame of a file, a bad end of the file before it held none: only
        the news that this file had begun was being written there."""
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
        """Cut at the first batch that is incomplete and was never durable: nothing in it was acknowledged."""
        cut: int | None = None
        if self._waiting:
            segment, _, last = self._waiting[-1]
            if isinstance(last, Frame) and last.remaining:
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
    """Read the log from its files, as (number, content) in order. Raises WalFormatError for a foreign
    file."""
    recovery = Recovery()
    first = max(len(files) - 1, 0)
    while first > 0 and files[first - 1][0] == files[first][0] - 1:
        first -= 1
    if first > 0:
        # What a state at the start of the next file clears again.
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
