"""Raft's ReadIndex: finds the index that a node must have applied to serve a linearizable read, without a log write.

That index is the leader's commit index at a moment after the read began, once the leader has committed an entry of its
own term. It is returned only after a quorum, asked after that moment, has confirmed the leader. Rounds are numbered per
term and read ids are unique across restarts, so no old response serves a new read. Source: Raft thesis 6.4.
"""

from collections import deque
from dataclasses import dataclass

from odradek.raft.core.quorum import Configuration
from odradek.raft.core.types import Random

READ_ID_MAX = 1 << 62


@dataclass(frozen=True, slots=True)
class ReadResult:
    """The result of a linearizable read: the `index` to wait for, or None if it failed and may be retried."""

    read_id: int
    index: int | None


class ReadRounds:
    """Batches linearizable reads on the leader. A batch is served once a quorum answers a round of heartbeats."""

    __slots__ = ("_acknowledged", "_gathered", "_node_id", "_rounds", "_waiting_max", "number", "waiting")

    def __init__(self, node_id: int, waiting_max: int) -> None:
        self._node_id = node_id
        self._waiting_max = waiting_max
        self.waiting = 0
        # The newest round; 0 before the first.
        self.number = 0
        self._gathered: list[tuple[int, int]] = []
        self._rounds: deque[tuple[int, int, list[tuple[int, int]]]] = deque()
        self._acknowledged: dict[int, int] = {}

    def gather(self, reader: int, read_id: int) -> bool:
        """Queue a read of node `reader` for the next round. Return False if too many wait."""
        if self.waiting >= self._waiting_max:
            return False
        self.waiting += 1
        self._gathered.append((reader, read_id))
        return True

    def begin(self, commit: int) -> bool:
        """Start a round for the queued reads at this commit index. Return False if there are none."""
        if not self._gathered:
            return False
        self.number += 1
        self._rounds.append((self.number, commit, self._gathered))
        self._gathered = []
        return True

    def on_acknowledged(self, voter: int, number: int) -> None:
        """Note that `voter` has answered the heartbeat of round `number` in this term."""
        if number > self._acknowledged.get(voter, 0):
            self._acknowledged[voter] = number

    def take_confirmed(self, configuration: Configuration) -> list[tuple[int, int, int]]:
        """Return the reads that a quorum has confirmed, as (reader, read id, index)."""
        if not self._rounds:
            return []
        number = configuration.quorum_value(
            lambda voter: self.number if voter == self._node_id else self._acknowledged.get(voter, 0)
        )
        confirmed = []
        while self._rounds and self._rounds[0][0] <= number:
            _, index, readers = self._rounds.popleft()
            confirmed += [(reader, read_id, index) for reader, read_id in readers]
        self.waiting -= len(confirmed)
        return confirmed


class PendingReads:
    """Tracks this node's linearizable reads until the leader answers or they time out."""

    __slots__ = ("_next_id", "_open", "_results", "deadlines", "has_news")

    def __init__(self, random: Random) -> None:
        self._next_id = random.randrange(1, READ_ID_MAX)
        self._open: int | None = None
        # By read id, oldest first. No read times out before an older one.
        self.deadlines: dict[int, int] = {}
        self._results: list[ReadResult] = []
        self.has_news = False
        """Whether a read has begun or ended since the last `take_results`."""

    def open(self, deadline_ms: int) -> int:
        """Begin a read and return its id. It shares the id of a read that is not sent to the leader yet, if any."""
        if self._open is None:
            self._open, self.has_news = self._next_id, True
            self._next_id += 1
            self.deadlines[self._open] = deadline_ms
        return self._open

    def take_open(self) -> int | None:
        """Return the id of the read that has not been sent to the leader yet, if any."""
        read_id, self._open = self._open, None
        return read_id

    def finish(self, read_id: int, index: int | None) -> None:
        """Complete a read with its index, or fail it with None. Only the first result counts."""
        if self.deadlines.pop(read_id, None) is not None:
            self._results.append(ReadResult(read_id, index))
            self.has_news = True

    def fail_all(self) -> None:
        """Fail all reads, because the leader that was asked will not answer."""
        self._open = None
        for read_id in list(self.deadlines):
            self.finish(read_id, None)

    def on_timer(self, now_ms: int) -> None:
        """Fail the reads that have timed out."""
        while self.deadlines:
            read_id, deadline_ms = next(iter(self.deadlines.items()))
            if deadline_ms > now_ms:
                return
            if read_id == self._open:
                self._open = None
            self.finish(read_id, None)

    @property
    def next_deadline(self) -> int | None:
        return next(iter(self.deadlines.values()), None)

    def take_results(self) -> list[ReadResult]:
        results, self._results, self.has_news = self._results, [], False
        return results
