"""Defines what the group coordinator takes from the rest of its node. All shards of a node share it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from odradek.node.metadata.image import TopicImage


@dataclass(slots=True)
class RebalanceTotals:
    """Sums up the rebalances that have ended on this node, for its metrics. The keys are group types."""

    count: Counter[tuple[str, str]] = field(default_factory=Counter)  # by type and cause
    duration_ms: Counter[str] = field(default_factory=Counter)
    waited_ms: Counter[str] = field(default_factory=Counter)
    moved: Counter[str] = field(default_factory=Counter)


@dataclass(frozen=True, slots=True)
class GroupPorts:
    """What the group coordinator asks its node. By default there are no internal topics or ACLs."""

    internal_topic: Callable[[str], TopicImage | None] = lambda name: None
    may_match: Callable[[str, str, str], bool] = lambda principal, host, topic: True
    wake_member: Callable[[str, str], None] = lambda group_id, member_id: None
    """Asks the node of a share group's member for a heartbeat. That may get lost."""
    may_resume: Callable[[str, bytes, int, int], bool] = lambda topic, topic_id, partition, offset: False
    """Whether a partition's log may still reach back to an offset."""
    totals: RebalanceTotals = field(default_factory=RebalanceTotals)
