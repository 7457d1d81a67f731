"""Holds what a node keeps for SNS between requests."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

from odradek.common.slices import SharedSteps, Steps
from odradek.node.aws.sns.message_ids import NUMBERS_PER_MS
from odradek.node.aws.sns.routes import TopicRoutes
from odradek.node.metadata.sns_tables import SnsSubscriptionRecord, SubscriptionIndex


@dataclass(slots=True)
class SnsCounts:
    """Counts the messages that this node has answered as published, and what became of each subscription's copy."""

    published: int = 0
    delivered: int = 0
    filtered: int = 0
    dead_lettered: int = 0
    dropped: int = 0
    """The copies that neither their queue nor a dead-letter queue could get."""


class _Compiled(NamedTuple):
    """The routes that `filling` makes of a topic's rows. All publishers that need them share that work."""

    rows: Mapping[str, SnsSubscriptionRecord]
    routes: TopicRoutes
    filling: SharedSteps


class SnsService:
    """The compiled subscriptions of the topics that got messages at this node, its sequence numbers, and its counts.

    The node is the process `position`, counted from 0, of the `processes` of its host."""

    def __init__(self, position: int = 0, processes: int = 1) -> None:
        self._position = position
        self._processes = processes
        self.counts = SnsCounts()
        self.unattended: set[asyncio.Task[None]] = set()
        """The fan-outs whose publishers have disconnected."""
        self._compiled: dict[str, _Compiled] = {}
        self._last_number = 0

    def next_number(self, now_ms: int) -> int:
        """Return a number that is above this node's earlier ones, and above those of other nodes' earlier times.

        No other process of the host returns the same one."""
        lowest = max(self._last_number + 1, now_ms * NUMBERS_PER_MS)
        self._last_number = lowest + (self._position - lowest) % self._processes
        return self._last_number

    def routes_of(self, index: SubscriptionIndex, topic: str) -> Steps[TopicRoutes]:
        subscriptions = index.get(topic)
        if subscriptions is None:
            return TopicRoutes()
        rows = subscriptions.by_id
        compiled = self._compiled.get(topic)
        if compiled is None or compiled.rows is not rows:
            routes = TopicRoutes()
            earlier = compiled.routes.by_id if compiled else {}
            compiled = _Compiled(rows, routes, SharedSteps(routes.fill(rows, earlier)))
            self._compiled[topic] = compiled
        yield from compiled.filling.join()
        if len(self._compiled) > 2 * len(index):
            yield from self._forget_deleted(index)
        return compiled.routes

    def _forget_deleted(self, index: SubscriptionIndex) -> Steps[None]:
        for topic in list(self._compiled):
            if topic not in index:
                self._compiled.pop(topic, None)
            yield
