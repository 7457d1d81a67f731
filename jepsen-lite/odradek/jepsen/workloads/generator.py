"""Generates the operations of the workloads from a seed.

It has no clock and no I/O, so the same seed and the same responses give the same operations.

Source: jepsen.tests.kafka. A new assign or subscribe comes with probability 1/64 per operation, a third of those name
many keys ("poll-unseen": there, every key that holds something unread; here, all keys).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from random import Random
from typing import Any, Final, Literal, NamedTuple

from odradek.jepsen.history import NEVER

REASSIGN: Final = 1 / 64
WIDEN: Final = 1 / 3
REWIND: Final = 1 / 4
REWIND_RECORDS: Final = 1_000
TURN: Final = 16
ABORT: Final = 1 / 10
ABANDON: Final = 1 / 50
_TRIES: Final = 8


class Assign(NamedTuple):
    """An assign operation, with each key's start offset (None: the end). `sought` has the seeks, for the history."""

    starts: Mapping[str, int | None]
    sought: Mapping[str, int]


class Subscribe(NamedTuple):
    topics: Sequence[str]


class Poll(NamedTuple):
    pass


class Crash(NamedTuple):
    pass


ReadOperation = Assign | Subscribe | Poll | Crash


class Sends:
    """Generates the keys and values that one process sends.

    Each key gets several records in a row. Clients send a request for each partition, so changing the partition with
    every record would cost clients and nodes several times as much.
    """

    def __init__(self, random: Random, keys: Sequence[str], first_value: int, turn: int = TURN) -> None:
        """Give each key at most `turn` records in a row, and half as many on average."""
        self._random = random
        self._keys = list(keys)
        self._next = first_value
        self._turn = turn

    def next(self, limit: int, room: Callable[[str], int]) -> tuple[str, range] | None:
        """Return a key and one to `limit` values for it, or None if several random keys had no room.

        `room(key)` is the number of further records that may be in flight to the key.
        """
        for _ in range(_TRIES):
            key = self._keys[int(self._random.random() * len(self._keys))]
            count = min(limit, 1 + int(self._random.random() * self._turn), room(key))
            if count > 0:
                first = self._next
                self._next = first + count
                return key, range(first, self._next)
        return None

    def one_for_each_key(self) -> dict[str, int]:
        first = self._next
        self._next = first + len(self._keys)
        return dict(zip(self._keys, range(first, self._next)))


class Transaction(NamedTuple):
    """A planned transaction: its micro-operations and its ending. To abandon it is to drop the producer silently."""

    steps: list[list[Any]]
    ending: Literal["commit", "abort", "abandon"]


def transaction(random: Random, sends: Sends) -> Transaction:
    """Draw a transaction: two to four runs of records, and one poll somewhere among them."""
    steps: list[list[Any]] = []
    for _ in range(random.randint(2, 4)):
        turn = sends.next(TURN, lambda key: TURN)
        assert turn is not None
        steps += [["send", turn[0], value] for value in turn[1]]
    steps.insert(random.randint(0, len(steps)), ["poll"])
    chance = random.random()
    return Transaction(
        steps, "abandon" if chance < ABANDON else "abort" if chance < ABANDON + ABORT else "commit"
    )


def probe(sends: Sends) -> Transaction:
    """Return a transaction that writes to every key and commits.

    It follows a failure. Drawn transactions could leave out a key for so long that it would seem not to recover."""
    steps: list[list[Any]] = [["send", key, value] for key, value in sends.one_for_each_key().items()]
    return Transaction([*steps, ["poll"]], "commit")


@dataclass(frozen=True, slots=True)
class Habits:
    """A reader's settings: assign or subscribe, the chance of a crash per operation, and where it starts.

    The replacement of a killed client starts `from_the_end`, so that it does not read everything again. A reader that
    `keeps_all` takes all keys, and never changes them.
    """

    mode: Literal["assign", "subscribe"]
    crash: float
    from_the_end: bool = False
    keeps_all: bool = False


class Reads:
    """Generates the operations of one reading process, and tracks its position in each partition.

    It continues a partition that it keeps. When it returns to a partition, it sometimes rewinds.
    """

    def __init__(self, random: Random, keys: Sequence[str], habits: Habits) -> None:
        self._random = random
        self._keys = list(keys)
        self._topics = list(dict.fromkeys(key.rpartition("/")[0] for key in keys))
        self._habits = habits
        self._positions: dict[str, int] = {}
        self._held: frozenset[str] = frozenset()
        self._is_begun = False

    def next(self) -> ReadOperation:
        if not self._is_begun:
            self._is_begun = True
            return self._begin(wide=True)
        if self._habits.keeps_all:
            return Poll()
        chance = self._random.random()
        if chance < REASSIGN:
            return self._begin(wide=self._random.random() < WIDEN)
        if chance < REASSIGN + self._habits.crash:
            self._is_begun = False
            self._held = frozenset()
            return Crash()
        return Poll()

    def was_read(self, key: str, offset: int) -> None:
        """Advance a key's position past the last record of a poll."""
        self._positions[key] = offset + 1

    def was_lost(self) -> None:
        """Note that the consumer has failed, so that the next operation assigns or subscribes again."""
        self._is_begun = False

    def _begin(self, wide: bool) -> Assign | Subscribe:
        random = self._random
        if self._habits.mode == "subscribe":
            count = len(self._topics) if wide else random.randint(1, len(self._topics))
            return Subscribe(sorted(random.sample(self._topics, count)))
        keys = self._keys if wide else random.sample(self._keys, random.randint(1, len(self._keys)))
        starts: dict[str, int | None] = {}
        sought: dict[str, int] = {}
        for key in sorted(keys):
            position = self._positions.get(key)
            if position is None:
                starts[key] = None if self._habits.from_the_end else 0
            elif key not in self._held and random.random() < REWIND:
                # Store the position now, since the next assign may come before anything is read.
                position = max(0, position - random.randint(1, REWIND_RECORDS))
                starts[key] = sought[key] = self._positions[key] = position
            else:
                starts[key] = position
        self._held = frozenset(keys)
        return Assign(starts, sought)


class Crashes:
    """Schedules a sender's teardowns, every `mean_s` seconds on average, or never for 0. Times are in ns."""

    def __init__(self, random: Random, mean_s: float, now: int) -> None:
        self._random = random
        self._mean_s = mean_s
        self._at = self._after(now)

    def is_due(self, now: int) -> bool:
        """Return whether a teardown is due, and if so schedule the next."""
        if now < self._at:
            return False
        self._at = self._after(now)
        return True

    def _after(self, now: int) -> int:
        if self._mean_s <= 0:
            return NEVER
        return now + int(self._random.expovariate(1 / self._mean_s) * 1_000_000_000)


class Lives:
    """Draws how long a member stays in its group and away from it: half the mean, plus an exponential rest."""

    def __init__(self, random: Random, life_s: float, away_s: float) -> None:
        self._random = random
        self._life_s = life_s
        self._away_s = away_s

    def stay_ns(self) -> int:
        return int(self._long(self._life_s) * 1_000_000_000)

    def away_s(self) -> float:
        return self._long(self._away_s)

    def _long(self, mean: float) -> float:
        return mean / 2 + self._random.expovariate(2 / mean)
