"""What a node does whose Raft log lost something, and when it counts again.

A group is *damaged* on a node when something may be missing that the node had made durable: entries that it
acknowledged, or a vote. A torn end that was never synced is no damage.

1. `RecoveredGroup` collects what the write-ahead log still tells of a group, and decides whether something is missing.
2. A damaged group begins with nothing, not even its snapshot (`RecoveredGroup.restored`). Its remaining log may end
   with entries that a later leader replaced, and a leader that knows nothing of the loss could add to it.
3. Until it is refilled the node neither votes nor campaigns, and it accepts nothing: to everything that the leader
   sends it answers that its log was lost, and how far it is refilled (`following`).
4. The leader sends everything again. It lets the node count once no older promise of it can matter (`may_count_again`),
   and says so by telling it that an entry of the leader's term is committed (`is_refilled`).
5. Without another voter there is no leader to refill it. The node does not start (`node/quorum/quorum`), until the
   operator restores the log, or goes on with what is left of it (`only_here` of `RaftHost.open_group`).

A disk that was replaced by an empty one knows of no loss: see `election`.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from odradek.raft.core.log_view import LogView
from odradek.raft.core.quorum import Configuration, quorum_size
from odradek.raft.core.types import NO_NODE, Entry, HardState, SnapshotMeta

_UNKNOWN_LAST: Final = 1 << 63


class EntryRun(NamedTuple):
    """Entries without a gap, after the one at `prev_index`; (0, 0) for the beginning of a log."""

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
        """The log after a snapshot, as far as this run goes on from it. Where it disagrees, it was written for a leader
        that lost."""
        fits = self.term_at(index) == term
        return LogView(index, term, self.entries[index - self.prev_index :] if fits else [])


@dataclass(slots=True)
class RecoveredGroup:
    """One group as the write-ahead log tells it, write by write."""

    hard_state: HardState = field(default_factory=HardState)
    run: EntryRun = field(default_factory=lambda: EntryRun(0, 0, []))
    # Runs that ended where entries are missing.
    former: list[EntryRun] = field(default_factory=list)
    # Invariant: the log once durably ended here. Ending earlier means loss, unless a snapshot makes up for it.
    expected_last: int = 0
    # The end of entries that cannot be read and that no later entry has been seen to follow; 0: there are none.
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

    # -- what the write-ahead log tells, in its order

    def add(self, first_index: int, prev_term: int, entries: Sequence[Entry], commit: int) -> None:
        """Append, or replace from `first_index` on; without entries the log ends before it.

        Where they fit, nothing before them is missing: logs that agree on the term at one index agree up to there."""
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
        """End the log at `index`, in the newest run that has this entry, or in a new one."""
        runs = [*self.former, self.run]
        fitting = [run for run in runs if run.term_at(index) == term]
        self.run = fitting[-1] if fitting else EntryRun(index, term, [])
        self.former = [run for run in runs if run is not self.run]
        del self.run.entries[index - self.run.prev_index :]

    def add_hard_state(self, state: HardState, last_index: int) -> None:
        """`last_index` is where the log ended. That says nothing of entries that are lost: the older ones in their
        places may end there too."""
        self.hard_state = state
        self.hard_state_lost = False
        self.expected_last = last_index
        self.commit = max(self.commit, state.commit)

    def lose_entries(self, last_index: int) -> None:
        """Entries up to `last_index` were here, and cannot be read. They may have replaced others."""
        self.lost_last = max(self.lost_last, last_index)

    def lose_anything(self) -> None:
        """Something was here that cannot be read, perhaps of this group."""
        self.hard_state_lost = True
        self.expected_last = _UNKNOWN_LAST

    # -- what that means

    def is_damaged(self, snapshot_index: int) -> bool:
        """Something that was made durable is missing, given a snapshot that covers up to `snapshot_index`."""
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
        """What the group begins with; a damaged one must not use `snapshot` either. `only_here`: no other node will
        refill it, so the best of what is left is the log."""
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
    """The leader of `term` says that an entry of its own, held here, is committed: everything that was ever
    acknowledged precedes that entry."""
    return log.term_at(told_commit) == term


def may_count_again(configuration: Configuration, lost: int, is_holder: Callable[[int], bool]) -> bool:
    """Whether the voters that lost nothing have shut out every leader to whom `lost` may have promised something.

    `is_holder`: has an entry of the present term that is younger than the loss, and lost nothing itself. Among any
    majority with such a promise there has to be one of these."""
    halves = (configuration.incoming, configuration.outgoing)
    return all(_shuts_out(half, lost, is_holder) for half in halves if half)


def _shuts_out(half: frozenset[int], lost: int, is_holder: Callable[[int], bool]) -> bool:
    holders = sum(map(is_holder, half))
    # A majority that includes the lost one has one voter less among the others, so fewer of those meet it.
    return holders >= (len(half) + 1) // 2 if lost in half else holders >= quorum_size(len(half))
