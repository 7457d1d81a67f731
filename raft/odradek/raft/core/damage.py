"""Detects that a node's Raft log has lost durable data, and decides when that node may vote again.

A Raft group is *damaged* on a node if acknowledged entries or a vote may be missing. A torn tail that was never synced
does not count. A disk that was replaced by an empty one shows no loss: `election` handles that case.

1. Recovery collects what the write-ahead log still has of the group, and finds out whether something is missing.
2. A damaged group starts empty, and ignores its snapshot too. What is left of its log may end with entries that a later
   leader replaced, and a leader that is unaware of the loss could append to them.
3. The node does not vote, campaign or acknowledge. It answers the leader with "log lost" and with how much of the log
   it has received again, and the leader resends the whole log.
4. Once no older leader can form a majority with a vote or acknowledgement that the node has forgotten, the leader sends
   it a commit index of the current term. From then on the node counts towards majorities again. If a majority has lost
   its logs, that takes an answer from every voter.
5. A single voter has no leader to resend its log. It refuses to start until the operator restores the log, or chooses
   to continue with what is left (`--force-voters`).

The cost is a transfer of the whole log and snapshot, which is acceptable because Raft holds no partition records.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from odradek.raft.core.log_view import LogView
from odradek.raft.core.quorum import Configuration, quorum_size
from odradek.raft.core.types import NO_NODE, Entry, HardState, SnapshotMeta

_UNKNOWN_LAST: Final = 1 << 63


class EntryRun(NamedTuple):
    """Consecutive entries that follow the entry at `prev_index`. A log begins after index 0, term 0."""

    prev_index: int
    prev_term: int
    entries: list[Entry]

    @property
    def last_index(self) -> int:
        return self.prev_index + len(self.entries)

    def term_at(self, index: int) -> int | None:
        position = index - self.prev_index
        if 0 < position <= len(self.entries):
            return self.entries[position - 1].term
        return self.prev_term if position == 0 else None

    def after(self, index: int, term: int) -> LogView:
        """Return the entries after the snapshot at (`index`, `term`) as a log; none if this run conflicts with it."""
        fits = self.term_at(index) == term
        return LogView(index, term, self.entries[index - self.prev_index :] if fits else [])


@dataclass(slots=True)
class RecoveredGroup:
    """The log and hard state of one Raft group, rebuilt from the write-ahead log write by write."""

    hard_state: HardState = field(default_factory=HardState)
    run: EntryRun = field(default_factory=lambda: EntryRun(0, 0, []))
    # Earlier runs of entries, each cut off from the next by lost entries.
    former: list[EntryRun] = field(default_factory=list)
    # Invariant: the log once durably ended here. Ending earlier means loss, unless a snapshot makes up for it.
    expected_last: int = 0
    # The last index of unreadable entries, if no later entry was seen to follow them; otherwise 0.
    lost_last: int = 0
    hard_state_lost: bool = False
    commit: int = 0

    @property
    def prev_index(self) -> int:
        return self.run.prev_index

    @property
    def prev_term(self) -> int:
        return self.run.prev_term

    @property
    def entries(self) -> list[Entry]:
        return self.run.entries

    @property
    def last_index(self) -> int:
        return self.run.last_index

    @property
    def last_term(self) -> int:
        return self.run.entries[-1].term if self.run.entries else self.run.prev_term

    # -- replaying the write-ahead log

    def add(self, first_index: int, prev_term: int, entries: Sequence[Entry], commit: int) -> None:
        """Replay a write of entries, which replace the log from `first_index` on. Without entries it truncates there.

        They join the recovered entries only if the one before them has `prev_term` (Raft's log matching property).
        """
        before = first_index - 1
        if before != self.run.last_index or prev_term != self.last_term:
            self._go_back(before, prev_term)
        self.run.entries.extend(entries)
        self.expected_last = before + len(entries)
        self.lost_last = 0
        # Why the minimum: committed entries are replaced only in a damaged log, which has to learn again how far it is
        # committed.
        self.commit = max(min(self.commit, before), commit)

    def _go_back(self, index: int, term: int) -> None:
        """Truncate the log after the entry (`index`, `term`). If no recovered run has that entry, start a new run."""
        runs = [*self.former, self.run]
        fitting = [run for run in runs if run.term_at(index) == term]
        self.run = fitting[-1] if fitting else EntryRun(index, term, [])
        self.former = [run for run in runs if run is not self.run]
        del self.run.entries[index - self.run.prev_index :]

    def add_hard_state(self, state: HardState, last_index: int) -> None:
        """Replay a write of the term and vote, at which the log ended at `last_index`. A log that reaches this index
        may still have lost entries: the older ones that they replaced may end there too."""
        self.hard_state = state
        self.hard_state_lost = False
        self.expected_last = last_index
        self.commit = max(self.commit, state.commit)

    def lose_entries(self, last_index: int) -> None:
        """Note that entries up to `last_index` are unreadable. They may have replaced others."""
        self.lost_last = max(self.lost_last, last_index)

    def lose_anything(self) -> None:
        """Note that an unreadable part of the write-ahead log may have belonged to this group."""
        self.hard_state_lost = True
        self.expected_last = _UNKNOWN_LAST

    # -- the result

    def is_damaged(self, snapshot_index: int) -> bool:
        """Whether durable data is missing, given a snapshot that covers the log up to `snapshot_index`."""
        # A group that has a snapshot has had a term.
        is_unknown = snapshot_index > 0 and self.hard_state.term == self.last_term == 0
        return (
            is_unknown
            or self.hard_state.damaged
            or self.hard_state_lost
            or max(self.run.prev_index, self.lost_last) > snapshot_index
            or max(self.expected_last, self.commit) > max(self.last_index, snapshot_index)
        )

    def restored(self, snapshot: SnapshotMeta | None, *, only_here: bool) -> tuple[LogView, HardState]:
        """Return the log and hard state with which the Raft group starts: an empty log if it has lost synced data. With
        `only_here` this node is the only member and no leader can resend the log, so it keeps the best one left."""
        index, term = (snapshot.index, snapshot.term) if snapshot is not None else (0, 0)
        if not self.is_damaged(index):
            return self.run.after(index, term), self.hard_state
        # No term may be used again in which this node may have voted.
        newest_term = max(self.hard_state.term, self.last_term, term)
        vote = self.hard_state.vote if newest_term == self.hard_state.term else NO_NODE
        if only_here:
            logs = [run.after(index, term) for run in (*self.former, self.run)]
            best = max(logs, key=lambda log: (log.last_term, log.last_index))
            return best, HardState(newest_term, vote)
        return LogView(0, 0, []), HardState(newest_term, vote, damaged=True)


def is_refilled(log: LogView, told_commit: int, term: int) -> bool:
    """Whether a follower that lost its log has it all again: the leader's commit index `told_commit` points to an entry
    of the leader's `term` in this log. Every entry that was ever acknowledged precedes that one."""
    return log.term_at(told_commit) == term


def may_count_again(configuration: Configuration, lost: int, is_holder: Callable[[int], bool]) -> bool:
    """Whether the voter `lost`, which lost its log, may safely count towards majorities again.

    It may have forgotten votes and acknowledgements. So every majority that used one must include a voter that would
    reject an older leader: one that lost nothing and has a current-term entry from after the loss (`is_holder`).

    For example, of the voters 1 to 5, node 5 has lost its log, and leader 1 has refilled it. Before the loss, node 5
    may have voted in a newer term for node 3, which node 4 did too. If only nodes 1 and 2 are holders, counting node 5
    would let leader 1 commit with {1, 2, 5}, while node 3 leads. Once node 3 or 4 is a holder too, the other two voters
    cannot have elected a newer leader. So it takes 3 holders among 5 voters, and 2 among 3 or 4.
    """
    halves = (configuration.incoming, configuration.outgoing)
    return all(_shuts_out(half, lost, is_holder) for half in halves if half)


def _shuts_out(half: frozenset[int], lost: int, is_holder: Callable[[int], bool]) -> bool:
    holders = sum(map(is_holder, half))
    # A majority with the lost voter has one fewer of the other voters, so fewer holders intersect it.
    return holders >= (len(half) + 1) // 2 if lost in half else holders >= quorum_size(len(half))
