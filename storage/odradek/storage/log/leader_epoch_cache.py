"""The leader epoch cache: the offset at which each epoch began, by which followers and consumers detect divergence.

Invariants: epochs and start offsets both ascend strictly. An entry is made by the first batch of its
epoch, never by becoming leader alone, so every entry has records unless they were deleted.

Source: KIP-101, KIP-320; LeaderEpochFileCache and LeaderEpochCheckpointFile of Kafka 4.3. The
checkpoint is text: a version line `0`, a line with the number of entries, and `<epoch> <start offset>`
lines.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from typing import Final, NamedTuple

UNDEFINED_EPOCH: Final = -1
UNDEFINED_OFFSET: Final = -1
_VERSION: Final = "0"


class EpochEntry(NamedTuple):
    """A leader epoch and the offset of its first record."""

    epoch: int
    start_offset: int


class EpochEndOffset(NamedTuple):
    """The answer to OffsetForLeaderEpoch: the largest epoch not above the one asked for, and its end offset."""

    epoch: int
    end_offset: int


class CorruptCheckpoint(NamedTuple):
    """The reason why a leader epoch checkpoint cannot be used, so that the cache is rebuilt from the log."""

    reason: str


class LeaderEpochCache:
    """The leader epochs of one partition's log with their start offsets, in memory. It does no I/O."""

    __slots__ = ("_epochs", "_starts", "latest_epoch")

    def __init__(self, entries: Iterable[EpochEntry] = ()) -> None:
        self._epochs: list[int] = []
        self._starts: list[int] = []
        self.latest_epoch = UNDEFINED_EPOCH
        """Epoch of the newest entry. Every append reads it."""
        for epoch, start_offset in entries:
            self.assign(epoch, start_offset)

    @property
    def entries(self) -> list[EpochEntry]:
        return [EpochEntry(epoch, start) for epoch, start in zip(self._epochs, self._starts, strict=True)]

    def assign(self, epoch: int, start_offset: int) -> bool:
        """Record that the batch at `start_offset` has `epoch`. Returns True if that added an entry.

        Entries that contradict the new one (an epoch or an offset not below it) are dropped: a former leader wrote
        those records, and this log no longer holds them.
        """
        epochs = self._epochs
        starts = self._starts
        if epochs and epochs[-1] == epoch and starts[-1] <= start_offset:
            return False
        if epoch < 0 or start_offset < 0:
            return False
        keep = min(bisect_left(epochs, epoch), bisect_left(starts, start_offset))
        del epochs[keep:], starts[keep:]
        assert not keep or (epochs[-1] < epoch and starts[-1] < start_offset), (
            f"epoch {epoch} at offset {start_offset} follows epoch {epochs[-1]} at offset {starts[-1]}"
        )
        self.latest_epoch = epoch
        epochs.append(epoch)
        starts.append(start_offset)
        return True

    def epoch_for(self, offset: int) -> int:
        """Leader epoch of the record at `offset`, or -1 when it lies before the first entry."""
        index = bisect_right(self._starts, offset) - 1
        return self._epochs[index] if index >= 0 else UNDEFINED_EPOCH

    def start_offset_of(self, epoch: int) -> int:
        """Start offset of exactly this epoch, or -1."""
        index = bisect_left(self._epochs, epoch)
        if index < len(self._epochs) and self._epochs[index] == epoch:
            return self._starts[index]
        return UNDEFINED_OFFSET

    def end_offset_for(self, epoch: int, log_end_offset: int) -> EpochEndOffset:
        """The largest known epoch that is not above `epoch`, and the offset at which the next one begins.

        The latest epoch ends at the log end. An epoch above it is unknown: (-1, -1). An epoch below the first known one
        is returned unchanged, with the start offset of that first one.

        For example, a leader has epoch 1 from offset 0 and epoch 3 from offset 5. A follower's log has epoch 1 from 0,
        and epoch 2 from 4 up to its end at 7. It asks for epoch 2, and gets (1, 5). Its own epoch 1 ends at 4, which is
        the lower of the two ends, so it truncates to 4.
        """
        epochs = self._epochs
        starts = self._starts
        if epoch < 0 or not epochs or epoch > epochs[-1]:
            return EpochEndOffset(UNDEFINED_EPOCH, UNDEFINED_OFFSET)
        index = bisect_right(epochs, epoch)
        if index == len(epochs):
            return EpochEndOffset(epoch, log_end_offset)
        return EpochEndOffset(epochs[index - 1] if index else epoch, starts[index])

    def truncate_from_end(self, end_offset: int) -> bool:
        """Drop the entries that begin at or after the new log end offset. Returns True if there were any."""
        keep = bisect_left(self._starts, max(end_offset, 0))
        if keep == len(self._starts):
            return False
        del self._epochs[keep:], self._starts[keep:]
        self.latest_epoch = self._epochs[-1] if keep else UNDEFINED_EPOCH
        return True

    def truncate_from_start(self, start_offset: int) -> bool:
        """Drop the epochs before the new log start offset, and let the first start there. True if anything changed."""
        index = bisect_right(self._starts, start_offset) - 1
        if index < 0 or (index == 0 and self._starts[0] == start_offset):
            return False
        del self._epochs[:index], self._starts[:index]
        self._starts[0] = start_offset
        return True

    def clear(self) -> None:
        self.truncate_from_end(0)

    def encode(self) -> bytes:
        lines = [_VERSION, str(len(self._epochs))]
        lines += [f"{epoch} {start}" for epoch, start in zip(self._epochs, self._starts, strict=True)]
        return ("\n".join(lines) + "\n").encode()


def decode(text: bytes) -> LeaderEpochCache | CorruptCheckpoint:
    """Parse the text of a `leader-epoch-checkpoint` file."""
    try:
        lines = text.decode("ascii").splitlines()
        if text and not text.endswith(b"\n"):
            return CorruptCheckpoint("cut off")
        if not lines or lines[0].strip() != _VERSION:
            return CorruptCheckpoint(f"version {lines[0]!r}" if lines else "empty")
        rows = [line.split() for line in lines[2:] if line.strip()]
        if int(lines[1]) != len(rows):
            return CorruptCheckpoint(f"{len(rows)} entries where {lines[1]} are declared")
        entries = [EpochEntry(int(epoch), int(start)) for epoch, start in rows]
    except (ValueError, IndexError) as error:
        return CorruptCheckpoint(str(error))
    cache = LeaderEpochCache(entries)
    if cache.entries != entries:
        return CorruptCheckpoint("epochs or offsets do not ascend")
    return cache
