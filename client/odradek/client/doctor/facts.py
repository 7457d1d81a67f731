"""The values that `odradek doctor` works with: what it has seen of a cluster, and its findings."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal

if TYPE_CHECKING:
    from odradek.client.descriptions import (
        ClusterNode,
        LogDir,
        NodeCondition,
        NodeStatus,
        QuorumVoter,
        Transaction,
    )
    from odradek.client.queue_descriptions import Queue
    from odradek.client.tiers import PartitionTiers
    from odradek.proto.progress_notes import ProgressReport

Severity = Literal["critical", "warning", "note"]


@dataclass(frozen=True)
class DoctorFinding:
    """One problem that `odradek doctor` reports, with its severity and advice."""

    severity: Severity
    check: str
    subject: str
    problem: str
    advice: str
    alert: str = ""

    @property
    def manual(self) -> str:
        """The section of the manual about the finding's alert, or "" without one."""
        return self.alert and f"docs/operate/alerts.md#{self.alert.lower()}"


def command_for(words: str, name: str, placeholder: str = "GROUP") -> str:
    """Return a command in backquotes, for advice. A name that quoting cannot make safe there is left to the user."""
    if "`" in name or "\\" in name or not name.isprintable():  # fish obeys backslashes in quotes
        return f"`odradek {words} {placeholder}`"
    return f"`odradek {words} {'-- ' if name.startswith('-') else ''}{shlex.quote(name)}`"


@dataclass(frozen=True)
class DialedListener:
    """An advertised listener, and the result of connecting to it from this machine. `failure` is None on success, else
    "unresolved", "refused", "timeout", "other cluster" or another text."""

    node_id: int
    name: str
    host: str
    port: int
    failure: str | None = None


@dataclass(frozen=True)
class PartitionFact:
    """The leader, replicas, ISR and min.insync.replicas of one partition."""

    topic: str
    partition: int
    leader_id: int
    replicas: tuple[int, ...]
    in_sync_replicas: tuple[int, ...]
    #: None if the user may not read the topic's configs.
    min_in_sync: int | None = None
    adding_replicas: tuple[int, ...] = ()

    @property
    def name(self) -> str:
        return f"{self.topic}/{self.partition}"

    @property
    def missing(self) -> tuple[int, ...]:
        """The replicas that are not in sync, without those that a reassignment is still filling."""
        return tuple(
            node for node in self.replicas if node not in self.in_sync_replicas + self.adding_replicas
        )


@dataclass(frozen=True)
class GroupSample:
    """The state and members of a consumer group at one moment. `generation` is 0 if it is not known."""

    group_id: str
    state: str
    members: frozenset[str]
    generation: int = 0
    type: str = "classic"
    #: The member that a rebalance in progress waits for, and since how long.
    waited_for: str = ""
    waited_ms: int = 0
    #: How long that rebalance has lasted.
    rebalancing_ms: int = 0
    #: The causes of the rebalances of the last `diagnosis.RECENT_MS`, as far as the coordinator keeps them.
    recent_causes: tuple[str, ...] = ()


@dataclass(frozen=True)
class LagFact:
    """How many records of a topic a group has not committed, and the age of the first of them."""

    group_id: str
    topic: str
    records: int
    #: Only of records that are certain to be unread.
    behind_ms: int
    #: The records in partitions without a commit, and the age if they are all unread.
    uncertain_records: int = 0
    uncertain_behind_ms: int = 0


@dataclass(frozen=True)
class StorageFact:
    """What a node reports of its logs: why directories take no writes, by path, and whose last compaction failed."""

    node_id: int
    unwritable: Mapping[str, str]
    uncompacted: Sequence[str]
    #: Whether google-crc32c runs without its C extension there.
    has_slow_crc: bool = False
    #: Why the Raft log takes no writes, by its path.
    unwritable_raft: Mapping[str, str] = field(default_factory=dict)
    #: The usual sync time of each slow log directory, by its path.
    slow_ms: Mapping[str, int] = field(default_factory=dict)
    #: The log directories whose replicas the controller keeps out of the ISRs.
    left_isrs: Sequence[str] = ()
    #: The data and metadata directories that a reboot may erase.
    temporary: Sequence[str] = ()
    #: Why the node cannot delete objects from the store of tiered storage, or "".
    deletion_error: str = ""
    #: Why its reads from that store fail, or "".
    read_error: str = ""


@dataclass(frozen=True)
class ClockFact:
    """The offset of a node's clock from the local one, and its uncertainty (half the round trip)."""

    node_id: int
    ahead_ms: float
    uncertainty_ms: float


@dataclass(frozen=True)
class Facts:
    """Everything that `odradek doctor` collected. `unknown` has a sentence for each thing that it could not look at."""

    #: The server address that the command used. It shows whether the cluster is on this machine.
    server: str = "localhost:50051"
    #: The time on the node that answered first.
    now_ms: int = 0
    #: The node that the cluster's state comes from.
    answered_by: int = -1
    controller_id: int = -1
    nodes: tuple[ClusterNode, ...] = ()
    listeners: tuple[DialedListener, ...] = ()
    partitions: tuple[PartitionFact, ...] = ()
    #: The partitions with tiered storage.
    tiers: tuple[PartitionTiers, ...] = ()
    #: Whether the active controller gives a new topic one replica, although its settings do not ask for that.
    defaults_to_one_replica: bool = False
    #: The topics that a restore has not finished.
    restoring: tuple[str, ...] = ()
    #: The topics that a migration has not finished.
    migrating: tuple[str, ...] = ()
    #: The topics that a promotion has not finished.
    promoting: tuple[str, ...] = ()
    #: How far backups, a standby and copies are. None if the node does not tell.
    progress: ProgressReport | None = None
    #: None: no leader of the quorum has answered.
    voters: tuple[QuorumVoter, ...] | None = ()
    #: The coordinator shards that have no leader although the metadata quorum has one.
    leaderless_shards: tuple[int, ...] = ()
    #: What brokers and controllers tell of their roles and settings.
    statuses: tuple[NodeStatus, ...] = ()
    #: What the nodes that run tell of their service and their links.
    conditions: tuple[NodeCondition, ...] = ()
    #: The samples of all groups, oldest first.
    groups: tuple[GroupSample, ...] = ()
    watched_ms: int = 0
    #: The groups that were too many to look at.
    skipped_groups: tuple[str, ...] = ()
    lags: tuple[LagFact, ...] = ()
    queues: tuple[Queue, ...] = ()
    #: The dead-letter topics of consumer groups that have a record of the last `queue_rules.NEWS_MS`.
    growing_letter_topics: tuple[str, ...] = ()
    #: The transactions that are open, or whose markers are not all written.
    transactions: tuple[Transaction, ...] = ()
    #: Each with the id of its node.
    log_dirs: tuple[tuple[int, LogDir], ...] = ()
    storage: tuple[StorageFact, ...] = ()
    clocks: tuple[ClockFact, ...] = ()
    #: The node whose clock they are compared with. None for that of this machine.
    clock_node_id: int | None = None
    #: By node id, why the node runs in pure Python and what to do; empty if it has the compiled core.
    why_not_compiled: Mapping[int, str] = field(default_factory=dict)
    #: By node id, who may read and write at its HTTP listener.
    http_access: Mapping[int, str] = field(default_factory=dict)
    #: The directory of the fsync probe, and the duration of each fsync; empty without --data.
    fsync_path: str = ""
    fsync_ms: tuple[float, ...] = ()
    #: The security findings that the nodes report about themselves, and failed TLS handshakes.
    security: tuple[DoctorFinding, ...] = ()
    unknown: tuple[str, ...] = ()
