"""Keeps the open records of an ordered queue in order, key by key. Pure.

A `KeyLine` has the records of one key (in SQS, one message group), and only its first record is delivered.

None of this is stored: a leader reads the keys from its log (`look_ahead`). Invariants:

1. A record is in `unread` until its key is read and `join` has put it into that key's line. It is not delivered before,
   but a member may reclaim its lock.
2. The first record of a line stays the first. The others are in the order of their offsets.
3. A finished record leaves its line only when it is stored as finished. Otherwise the next leader could deliver it
   again after the next record of its key.
4. If a record is finished before its key is read, nobody knows which record must wait for it. So no record joins a line
   until that record is stored as finished.

For example, offsets 0 to 3 have the keys A, B, A and A. The lines are A: [0, 2, 3] and B: [1], so 0 and 1 are
delivered. A member accepts 0, which stays the first of its line. If 2 were delivered now and the leader crashed, the
next leader would deliver 0 again, after 2. So 0 leaves when a write has stored its end, and only then is 2 delivered.

So stored state, backups and workers are the same as for any queue, and the order can be turned on and off. The cost is
one write to the coordinator between two records of a key, and a look-ahead that one key's backlog can fill. An index of
keys would avoid the second, but every publisher of the topic would pay for it.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import OrderedDict
from dataclasses import dataclass
from hashlib import blake2b
from itertools import filterfalse
from typing import Final

from odradek.node.queues.state.settings import WAITING_MAX

KEY_BYTES_KEPT: Final = 64
"""A line keeps so much of its key, and a digest in place of the rest."""
_DIGEST_BYTES: Final = 16
_FULL_PART: Final = 0.9
"""Full lines still count as full down to this part of their limit, because busy workers keep them a little below it."""


def short_key(key: bytes | None) -> bytes | None:
    """Return the form of a record's key that names its line."""
    if key is None or len(key) <= KEY_BYTES_KEPT:
        return key
    return key[:KEY_BYTES_KEPT] + blake2b(key, digest_size=_DIGEST_BYTES).digest()


@dataclass(slots=True, eq=False)
class KeyLine:
    """The offsets of the records with one key, in the order of their delivery. It is never empty."""

    key: bytes
    offsets: list[int]
    turn: int = 0
    """The queue's `turn` in which its records were last put in flight."""


class KeyOrder:
    """The lines of one share partition. `OpenRecords` reports to it which records are opened and finished."""

    __slots__ = (
        "_ends",
        "_joins_after_write",
        "_line_of",
        "_lines",
        "_writes_begun",
        "_writes_stored",
        "delivered",
        "is_full",
        "needs_write",
        "unread",
        "waiting",
    )

    def __init__(self) -> None:
        self.unread: set[int] = set()
        """The offsets whose keys are not read yet. They are to be passed to `join`."""
        self.delivered: set[int] = set()
        """Those of them that a member has had."""
        self.waiting = 0
        """How many records are in a line, and not its first."""
        self.is_full = False
        """Whether those have exceeded `WAITING_MAX`, and have stayed near it since."""
        self.needs_write = False
        """Whether records wait for a write of the queue that has not begun."""
        self._lines: dict[bytes, KeyLine] = {}
        self._line_of: dict[int, KeyLine | None] = {}
        """The records that have joined. One without a key has no line."""
        self._ends: OrderedDict[int, int] = OrderedDict()
        """The finished records that are still in a line, each with the number of the write that stores its end."""
        self._writes_begun = 0
        self._writes_stored = 0
        self._joins_after_write = 0

    # -- records

    def admits(self, first: int, end: int) -> bool:
        """Note that records are open, and return whether all of them may be delivered.

        If not, they are added to `unread`, so that `join` finds those that are the first of their keys. Those that wait
        in a line are left to `leave`: joining them again would wake a waiter that has just put them back."""
        offsets = range(first, end)
        if self._ends:
            for offset in offsets:
                self._ends.pop(offset, None)  # it was redriven before it had left its line
        if all(map(self._is_first, offsets)):
            return True
        self.unread.update(filterfalse(self._is_waiting, offsets))
        return False

    def note_delivered(self, first: int, end: int) -> None:
        self.delivered.update(self.unread.intersection(range(first, end)))

    @property
    def has_room(self) -> bool:
        """Whether the queue may look further ahead."""
        return self.waiting <= WAITING_MAX

    def _is_waiting(self, offset: int) -> bool:
        line = self._line_of.get(offset)
        return line is not None and line.offsets[0] != offset

    def _is_first(self, offset: int) -> bool:
        if offset not in self._line_of:
            return False
        line = self._line_of[offset]
        return line is None or line.offsets[0] == offset

    def has_joined(self, offset: int) -> bool:
        """Whether a record has joined already, so that `join` does not need its key."""
        return offset in self._line_of

    def line_of(self, offset: int) -> KeyLine | None:
        """Return the line of a record that has joined, or None if it has no key."""
        return self._line_of[offset]

    @property
    def may_join(self) -> bool:
        return self._writes_stored >= self._joins_after_write

    def join(self, offset: int, key: bytes | None) -> bool:
        """Put an unread record into the line of its `short_key`, and return whether it may be delivered."""
        assert self.may_join, (self._writes_stored, self._joins_after_write)
        self.unread.remove(offset)
        if offset in self.delivered:
            self.delivered.remove(offset)
        if offset in self._line_of:
            return self._is_first(offset)
        if key is None:
            self._line_of[offset] = None
            return True
        line = self._lines.get(key)
        if line is None:
            line = KeyLine(key, [offset])
            self._lines[key] = line
        else:
            insort(line.offsets, offset, lo=1)
            self.waiting += 1
            if self.waiting > WAITING_MAX:
                self.is_full = True
        self._line_of[offset] = line
        return len(line.offsets) == 1

    def on_finished(self, first: int, end: int) -> None:
        for offset in range(first, end):
            if offset in self.unread:
                self.unread.remove(offset)
                self.delivered.discard(offset)
            if offset not in self._line_of:
                self.await_write()
            elif self._line_of[offset] is None:
                del self._line_of[offset]
            else:
                self._ends[offset] = self._writes_begun + 1
                self.needs_write = True

    def await_write(self) -> None:
        """Let no record join before the next write is stored, because records with unknown keys have ended."""
        self._joins_after_write = self._writes_begun + 1
        self.needs_write = True

    # -- writes, of which one is in flight at a time

    def on_write(self) -> None:
        self._writes_begun += 1
        self.needs_write = False

    def on_stored(self) -> None:
        self._writes_stored = self._writes_begun

    @property
    def has_stored_ends(self) -> bool:
        return bool(self._ends) and next(iter(self._ends.values())) <= self._writes_stored

    def leave(self) -> int | None:
        """Remove one record whose end is stored from its line. Returns the line's new first offset, if it has one."""
        offset, write = self._ends.popitem(last=False)
        assert write <= self._writes_stored, (offset, write, self._writes_stored)
        line = self._line_of.pop(offset)
        assert line is not None, offset
        at = 0 if line.offsets[0] == offset else bisect_left(line.offsets, offset, lo=1)
        assert line.offsets[at] == offset, (
            f"offset {offset} leaves a line that has {line.offsets[at]} in its place"
        )
        del line.offsets[at]
        if not line.offsets:
            del self._lines[line.key]
            return None
        self.waiting -= 1
        if self.waiting < _FULL_PART * WAITING_MAX:
            self.is_full = False
        return line.offsets[0] if at == 0 else None

    def longest_line(self) -> KeyLine | None:
        return max(self._lines.values(), key=lambda line: len(line.offsets), default=None)
