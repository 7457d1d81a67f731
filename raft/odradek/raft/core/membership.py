"""The voters and learners of a Raft group, and the configuration entries that change them.

The newest configuration entry of the log is in force, committed or not, and truncating it brings back the one before. A
change of voters passes through a joint configuration, so that there are never two disjoint majorities. Source: Raft
thesis 4.1 and 4.3 (joint consensus), 4.2.1 (learners).
"""

import struct
from collections.abc import Iterable, Sequence
from typing import Final

from odradek.raft.core.log_view import LogView
from odradek.raft.core.quorum import Configuration
from odradek.raft.core.types import CONFIGURATION, Entry, SnapshotMeta

_HEADER: Final = struct.Struct("<BHHH")
_VERSION: Final = 1
MEMBERS_MAX: Final = 1000
"""The limit for each kind of member in a configuration that is read from disk or network."""


class MembershipHistory:
    """Tracks how the voters and learners change along one Raft log, starting from the configuration `base`."""

    __slots__ = ("_base", "_changes", "configuration", "index", "is_recorded")

    def __init__(self, base: Configuration, is_recorded: bool) -> None:
        self._base = base
        self._changes: list[tuple[int, Configuration]] = []
        self.is_recorded = is_recorded
        self.configuration = base
        # Where the configuration in force stands in the log; 0 when it precedes the log.
        self.index = 0

    def replace_from(self, first_index: int, entries: Sequence[Entry]) -> None:
        """Note that `entries` replace the log from `first_index` on."""
        while self._changes and self._changes[-1][0] >= first_index:
            self._changes.pop()
        for index, entry in enumerate(entries, first_index):
            if entry.kind == CONFIGURATION:
                self._changes.append((index, decode_configuration(entry.data)))
        self._settle()

    def compact(self, index: int) -> None:
        """Note that the log was compacted up to `index`."""
        while self._changes and self._changes[0][0] <= index:
            self._base = self._changes.pop(0)[1]
            self.is_recorded = True
        self._settle()

    def reset(self, configuration: Configuration) -> None:
        """Note that a snapshot with this configuration replaced the log."""
        self._base, self.is_recorded = configuration, True
        self._changes.clear()
        self._settle()

    def at(self, index: int) -> Configuration:
        """The configuration that was in force at `index`, which is not below the log's base."""
        found = self._base
        for changed, configuration in self._changes:
            if changed > index:
                break
            found = configuration
        return found

    def may_lead(self, node_id: int, commit: int) -> bool:
        """Whether a node may campaign. A removed voter may until its removal is committed, because its log may be the
        only one that can win an election (thesis 4.2.2)."""
        return node_id in self.configuration.voters or node_id in self.at(commit).voters

    @property
    def needs_record(self) -> bool:
        """Whether neither a snapshot nor the log has a configuration yet, so that the leader has to write one."""
        return not self.is_recorded and not self._changes

    def _settle(self) -> None:
        self.index, self.configuration = self._changes[-1] if self._changes else (0, self._base)


def changed(current: Configuration, voters: Iterable[int], learners: Iterable[int]) -> Configuration:
    """Return the configuration that starts a membership change: a joint one (old and new) if the voters differ. Raises
    ValueError if there are no voters, or a node is both voter and learner."""
    assert not current.is_joint, current
    target = Configuration(frozenset(voters), frozenset(), frozenset(learners))
    if target.incoming == current.incoming:
        # Learners do not count, so no majority changes.
        return target
    return Configuration(target.incoming, current.incoming, target.learners)


def left(joint: Configuration) -> Configuration:
    """Return the configuration that ends a change of voters: only the new voters of the joint one, and its learners."""
    assert joint.is_joint, joint
    return Configuration(joint.incoming, frozenset(), joint.learners)


def make_only_member(node_id: int, log: LogView, term: int, snapshot: SnapshotMeta | None) -> frozenset[int]:
    """Make this node the only member of its Raft group (`--force-voters`), by appending a configuration entry if
    needed. Return the members that this removes. `term` is the newest term that this node has seen."""
    alone = Configuration(frozenset({node_id}))
    membership = MembershipHistory(
        snapshot.configuration if snapshot is not None else alone, snapshot is not None
    )
    membership.replace_from(log.base_index + 1, log.all_entries())
    if membership.configuration != alone:
        # Why a new term: the others may have entries at this index.
        entry = Entry(max(term, log.last_term) + 1, CONFIGURATION, encode_configuration(alone))
        log.append([entry])
    return membership.configuration.members - {node_id}


def encode_configuration(configuration: Configuration) -> bytes:
    """Return the data of a configuration entry. Equal configurations have equal bytes."""
    groups = [sorted(part) for part in _parts(configuration)]
    header = _HEADER.pack(_VERSION, *map(len, groups))
    return header + b"".join(struct.pack(f"<{len(group)}i", *group) for group in groups)


def decode_configuration(data: bytes) -> Configuration:
    """Read the data of a configuration entry. Raises ValueError if it is malformed."""
    if len(data) < _HEADER.size:
        raise ValueError(f"a configuration of {len(data)} bytes is too short")
    version, *counts = _HEADER.unpack_from(data)
    if version != _VERSION or max(counts) > MEMBERS_MAX or len(data) != _HEADER.size + 4 * sum(counts):
        raise ValueError(f"not a configuration: version {version}, counts {counts}, {len(data)} bytes")
    numbers = struct.unpack_from(f"<{sum(counts)}i", data, _HEADER.size)
    incoming, outgoing = counts[0], counts[0] + counts[1]
    return Configuration(
        frozenset(numbers[:incoming]),
        frozenset(numbers[incoming:outgoing]),
        frozenset(numbers[outgoing:]),
    )


def _parts(configuration: Configuration) -> tuple[frozenset[int], frozenset[int], frozenset[int]]:
    return configuration.incoming, configuration.outgoing, configuration.learners
