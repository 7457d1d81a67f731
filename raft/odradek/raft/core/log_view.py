"""The Raft log in memory: the entries after the last snapshot, and how far they are durable, committed and applied.

Invariants: base_index <= applied <= commit <= last_index, and durable_index <= written_index <= last_index. The commit
and applied indexes never go back, and a committed entry is never truncated. Source: Raft thesis 3.5, 5.1.
"""

from collections import deque
from collections.abc import Sequence

from odradek.raft.core.types import Entry


class LogView:
    """The entries of a Raft log with an index in (`base_index`, `last_index`]. Earlier ones are in a snapshot."""

    __slots__ = (
        "_entries",
        "_writes",
        "applied",
        "base_index",
        "base_term",
        "commit",
        "durable_index",
        "last_index",
        "written_index",
    )

    def __init__(self, base_index: int, base_term: int, entries: list[Entry]) -> None:
        self.base_index = base_index
        self.base_term = base_term
        self._entries = entries
        self.last_index = base_index + len(entries)
        self.commit = base_index
        self.applied = base_index
        # Invariant: everything up to here survives a crash, and no write under way can change it.
        self.durable_index = self.last_index
        self.written_index = self.last_index  # how far the caller has taken entries to write them
        # Writes given to the caller and not synced yet: (write number, last index that the write makes durable).
        self._writes: deque[tuple[int, int]] = deque()

    @property
    def last_term(self) -> int:
        return self._entries[-1].term if self._entries else self.base_term

    def term_at(self, index: int) -> int | None:
        """The term of the entry at `index`, or None where the log holds no such entry (any more)."""
        at = index - self.base_index - 1
        if at >= 0:
            return self._entries[at].term if at < len(self._entries) else None
        return self.base_term if at == -1 else None

    def entries(self, first: int, last: int, bytes_max: int) -> list[Entry]:
        """Return the entries with indexes `first` to `last`, cut off at `bytes_max` but always at least one."""
        start, stop = first - self.base_index - 1, last - self.base_index
        assert 0 <= start <= stop <= len(self._entries), (first, last, self.base_index, len(self._entries))
        chosen = self._entries[start:stop]
        total = 0
        for count, entry in enumerate(chosen):
            total += len(entry.data)
            if total > bytes_max and count:
                return chosen[:count]
        return chosen

    def all_entries(self) -> Sequence[Entry]:
        return self._entries

    def append(self, entries: Sequence[Entry]) -> None:
        self._entries.extend(entries)
        self.last_index += len(entries)

    def merge(self, prev_index: int, entries: Sequence[Entry]) -> int | None:
        """Merge a leader's entries that follow a matching `prev_index`. Return the first index that changed, or None.

        The log is truncated only at a conflict, because a delayed or repeated request may describe a shorter log.
        """
        index = prev_index
        for position, entry in enumerate(entries):
            index += 1
            if self.term_at(index) != entry.term:
                self._truncate(index)
                self.append(entries[position:])
                return index
        return None

    def _truncate(self, index: int) -> None:
        assert index > self.commit, f"truncation at {index} would drop committed entries up to {self.commit}"
        if index > self.last_index:
            return
        del self._entries[index - self.base_index - 1 :]
        self.last_index = index - 1
        # Why: a write that is still under way may hold the dropped entries. Confirming it later must not
        # vouch for what has taken their place, even where the same entry comes back (scenario: (5, term 1)
        # written, replaced by (5, term 2), replaced by (5, term 1) again; the first confirmation arrives
        # between the second and third write).
        self.durable_index = min(self.durable_index, index - 1)
        self.written_index = min(self.written_index, index - 1)
        self._writes = deque((number, min(last, index - 1)) for number, last in self._writes)

    def commit_to(self, index: int) -> bool:
        """Advance the commit index. Return False if it was there already."""
        if index <= self.commit:
            return False
        assert index <= self.last_index, f"commit {index} beyond the last entry {self.last_index}"
        self.commit = index
        return True

    def take_unwritten(self, number: int) -> tuple[int, list[Entry]]:
        """Return (first index, entries) for the caller to write to disk. `on_durable` confirms them by `number`."""
        first = self.written_index + 1
        entries = self._entries[self.written_index - self.base_index :]
        if entries:
            self.written_index = self.last_index
            self._writes.append((number, self.last_index))
        return first, entries

    def on_durable(self, number: int) -> None:
        """Note that all writes up to `number` are synced."""
        while self._writes and self._writes[0][0] <= number:
            self.durable_index = max(self.durable_index, self._writes.popleft()[1])
        assert self.durable_index <= self.written_index <= self.last_index, (
            f"durable {self.durable_index}, written {self.written_index}, last {self.last_index}"
        )

    def take_committed(self, bytes_max: int) -> tuple[int, list[Entry]]:
        """Return (first index, entries) of the next committed entries to apply, and count them as applied."""
        first = self.applied + 1
        if self.commit < first:
            return first, []
        entries = self.entries(first, self.commit, bytes_max)
        self.applied += len(entries)
        assert self.base_index <= self.applied <= self.commit <= self.last_index, (
            f"base {self.base_index}, applied {self.applied}, commit {self.commit}, last {self.last_index}"
        )
        return first, entries

    def last_possible_match(self, index: int, term: int) -> tuple[int, int]:
        """Return (index, term) of the last entry that may match a peer's log, whose entry at `index` has `term`."""
        index = min(index, self.last_index)
        while index > self.base_index:
            own = self._entries[index - self.base_index - 1].term
            if own <= term:
                return index, own
            index -= 1
        return self.base_index, self.base_term

    def tail_start(self, index: int, bytes_max: int) -> int:
        """Return the first index of the longest run of entries that ends at `index` and fits into `bytes_max`."""
        while index > self.base_index:
            bytes_max -= len(self._entries[index - self.base_index - 1].data)
            if bytes_max < 0:
                break
            index -= 1
        return index + 1

    def compact(self, index: int) -> None:
        """Forget entries up to `index`, which a durable snapshot covers."""
        if index <= self.base_index:
            return
        assert index <= self.applied, f"compaction to {index} beyond the applied entries {self.applied}"
        term = self.term_at(index)
        assert term is not None, f"compaction to {index} beyond the last entry {self.last_index}"
        del self._entries[: index - self.base_index]
        self.base_index, self.base_term = index, term
        # The snapshot makes these entries durable, even if their own write is not synced yet.
        self.durable_index = max(self.durable_index, index)
        self.written_index = max(self.written_index, index)

    def reset(self, index: int, term: int) -> None:
        """Replace the log by the snapshot (index, term). The caller stores that snapshot before any later write."""
        assert index > self.commit, (index, self.commit)
        self.base_index, self.base_term = index, term
        self._entries = []
        self.commit = self.applied = self.durable_index = self.written_index = self.last_index = index
        self._writes.clear()
