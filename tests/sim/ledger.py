"""Checks that readers saw exactly what transactional producers committed: invariants I and C of tests/sim/README.md.

The topic LEDGER keeps everything. STATE is compacted, and has few keys. A record's value names its transaction, and
the key of a tombstone is found by its offset.
"""

from dataclasses import dataclass, field
from typing import NamedTuple

LEDGER, STATE = "ledger", "state"
PARTITIONS = [(LEDGER, 0), (LEDGER, 1), (STATE, 0)]
_KEYS = [b"k%d" % number for number in range(6)]


class Entry(NamedTuple):
    offset: int
    key: bytes
    value: bytes | None


@dataclass(eq=False)
class Transaction:
    name: str
    serial: int
    may_commit: bool = False
    """Its commit was sent. Otherwise nothing of it may be seen."""
    is_committed: bool = False
    """The commit was acknowledged, or a part of the transaction was seen."""
    has_offset: bool = False
    writes: list = field(default_factory=list, repr=False)


@dataclass(eq=False)
class Write:
    transaction: Transaction
    tp: tuple
    key: bytes
    value: bytes | None
    offset: int = -1
    """Known when it is acknowledged, so before any commit."""


class Ledger:
    def __init__(self, verdict):
        self.verdict = verdict
        self._transactions = {}  # by transactional id, in the order of their serial numbers
        self._writes = {tp: [] for tp in PARTITIONS}
        self._reads = []
        self.has_short_lived_keys = False
        """Keys that get one value and later one tombstone. No later record hides that a replica has missed it."""
        self._short_lived = []

    def begin(self, name):
        earlier = self._transactions.setdefault(name, [])
        earlier.append(Transaction(name, len(earlier)))
        return earlier[-1]

    def new_write(self, transaction, tp, random):
        value = f"{transaction.name} {transaction.serial}.{len(transaction.writes)}".encode()
        is_tombstone = tp[0] == STATE and random.random() < 0.2
        key = random.choice(_KEYS)
        if tp[0] == STATE and self.has_short_lived_keys and random.random() < 0.6:
            is_tombstone = len(self._short_lived) > 4
            key = self._short_lived.pop(0) if is_tombstone else value
            self._short_lived += [] if is_tombstone else [key]
        write = Write(transaction, tp, key, None if is_tombstone else value)
        transaction.writes.append(write)
        self._writes[tp].append(write)
        return write

    def on_read(self, tp, start, end, entries):
        """A read_committed consumer went from `start` to `end`, and got `entries`."""
        by_offset = {write.offset: write for write in self._writes[tp]} if entries else {}
        for entry in entries:
            write = by_offset.get(entry.offset)
            is_same = write is not None and (write.key, write.value) == (entry.key, entry.value)
            self.verdict.check(
                is_same, "I1 a record is where it was acknowledged, and only there (C2)", tp, entry
            )
            self._on_seen(write.transaction, entry)
        self._reads.append((tp, start, end, {entry.offset for entry in entries}))
        self.verdict.count("committed records read", len(entries))

    def _on_seen(self, transaction, what):
        self.verdict.check(
            transaction.may_commit, "I4 nothing aborted or open is seen (C3)", transaction, what
        )
        transaction.is_committed = True

    def on_stable_offset(self, name, serial):
        """An OffsetFetch with require_stable, while the producer has no commit under way."""
        transactions = self._transactions.get(name, [])
        if serial >= 0:
            self._on_seen(transactions[serial], "its offset")
        latest = max((one.serial for one in transactions if one.is_committed and one.has_offset), default=-1)
        self.verdict.check(
            serial == latest, "I4 offsets become visible with their transaction", name, serial, latest
        )

    def check_final(self, contents, offsets):
        """`contents`: all entries by partition and node. `offsets`: the stable one of each transactional id."""
        for (tp, _), entries in contents.items():
            self.on_read(tp, 0, float("inf"), entries)
        for name, serial in offsets.items():
            self.on_stable_offset(name, serial)
        committed = {
            tp: [one for one in all_ if one.transaction.is_committed] for tp, all_ in self._writes.items()
        }
        needed = {tp: writes if tp[0] == LEDGER else _latest(writes) for tp, writes in committed.items()}
        for tp, start, end, seen in self._reads:
            for write in needed[tp]:
                name = (
                    "I4 a transaction is there as a whole"
                    if tp[0] == LEDGER
                    else "C1 the latest value of a key stays"
                )
                self.verdict.check(write.offset in seen or not start <= write.offset < end, name, write)
        expected = {write.key: write.value for write in needed[STATE, 0]}
        for (tp, node), entries in contents.items():
            if tp[0] == STATE:
                state = {
                    key: value for key, value in {one.key: one.value for one in entries}.items() if value
                }
                self.verdict.check(
                    state == expected, "C2 a deleted key does not return", node, state, expected
                )
                self.verdict.count("records compacted away", len(committed[tp]) - len(entries))


def _latest(writes):
    """Those that compaction has to keep for ever."""
    by_key = {write.key: write for write in sorted(writes, key=lambda write: write.offset)}
    return [write for write in by_key.values() if write.value is not None]
