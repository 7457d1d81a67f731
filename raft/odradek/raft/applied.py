"""Applies the committed entries and snapshots of a Raft group to its state machine, in order."""

from collections import deque
from collections.abc import Iterator, Sequence
from typing import Final

from odradek.common.slices import Steps
from odradek.raft.core.types import NORMAL, Entry
from odradek.raft.ports import ApplyError, StateMachine

_LOG_BYTES_MIN: Final = 128 * 1024
_ENTRY_OVERHEAD_BYTES: Final = 64
"""The size of an entry without its data, in memory and on disk."""


class Applier:
    """Applies a backlog of Raft entries and snapshots to a state machine, a short piece of work per call of `step`.

    `index` is the last entry that is applied completely. An exception of the state machine becomes an ApplyError, which
    stops the group.
    """

    def __init__(self, group_id: int, machine: StateMachine) -> None:
        self._group_id = group_id
        self._machine = machine
        self.backlog: deque[Steps[None]] = deque()
        self.index = 0
        self.is_within_entry = False
        self.log_bytes = 0
        """The bytes of log that were applied since the last snapshot began."""
        self.snapshot_bytes = 0
        """The size of the last snapshot."""

    def add_entries(self, first_index: int, entries: Sequence[Entry]) -> None:
        self.backlog.append(self._apply(first_index, entries))

    def needs_snapshot(self, log_bytes_max: int) -> bool:
        """Whether enough log was applied. A small state is saved sooner: that costs little, and shortens a start."""
        sooner = _LOG_BYTES_MIN + 8 * self.snapshot_bytes
        return self.log_bytes > max(min(log_bytes_max, sooner), self.snapshot_bytes)

    def add_snapshot(self, index: int, data: bytes) -> None:
        self.backlog.append(self._restore(index, data))

    def step(self) -> None:
        """Apply the next entry of the backlog, or the next part of a large entry or snapshot. There must be one."""
        try:
            next(self.backlog[0])
        except StopIteration:
            self.backlog.popleft()

    def notify_leadership(self, is_leader: bool, term: int) -> None:
        try:
            self._machine.on_leadership(is_leader, term)
        except Exception as error:
            raise ApplyError(self._group_id, self.index) from error

    def snapshot(self) -> Iterator[bytes]:
        """Yield a snapshot of the state machine in pieces. It has the state at the time the first piece is pulled."""
        assert not self.is_within_entry, self.index
        index, self.log_bytes = self.index, 0
        try:
            data = self._machine.snapshot()
            yield from data if isinstance(data, Iterator) else (data,)
        except Exception as error:
            raise ApplyError(self._group_id, index) from error

    def _apply(self, first_index: int, entries: Sequence[Entry]) -> Steps[None]:
        for index, entry in enumerate(entries, first_index):
            if index > first_index:
                yield
            if entry.kind == NORMAL:
                self.is_within_entry = True
                try:
                    yield from self._machine.apply(index, entry.data) or ()
                except Exception as error:
                    raise ApplyError(self._group_id, index) from error
                self.is_within_entry = False
            self.log_bytes += len(entry.data) + _ENTRY_OVERHEAD_BYTES
            self.index = index

    def _restore(self, index: int, data: bytes) -> Steps[None]:
        try:
            yield from self._machine.restore(data) or ()
        except Exception as error:
            raise ApplyError(self._group_id, index) from error
        self.index = index
        self.log_bytes, self.snapshot_bytes = 0, len(data)
