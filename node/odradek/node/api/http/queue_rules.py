"""Writes the metrics of length limits and of order by key. Only a queue that has the rule has its series."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from odradek.node.api.http.text import Page
from odradek.node.metadata.image import ResourceType
from odradek.node.node import Node
from odradek.node.queues.options import Overflow, options_of
from odradek.proto.kafka.messages.between_nodes import ShareCounts
from odradek.proto.queue_configs import has_limit, is_ordered


class MeasuredRules(NamedTuple):
    """Those rules of a queue that have metrics."""

    overflow: Overflow | None
    """None if the queue has no length limit."""
    is_ordered: bool


class RuleFamilies:
    """These metrics on one page."""

    def __init__(self, page: Page, node: Node) -> None:
        self._image = node.image
        self._full = page.gauge(
            "odradek_queue_full_partitions", "Partitions in which a queue has reached its length limit"
        )
        self._refused = page.counter(
            "odradek_queue_refused", "Messages that a queue refused because it was full"
        )
        self._dropped = page.counter(
            "odradek_queue_dropped", "Messages that a queue gave up on to stay within its length limit"
        )
        self._blocked = page.gauge(
            "odradek_queue_blocked_messages",
            "Ready messages of an ordered queue that are known to wait for an earlier message with their key",
        )
        self._blocked_partitions = page.gauge(
            "odradek_queue_blocked_partitions",
            "Partitions in which an ordered queue reaches no further messages, because too many wait for earlier ones",
        )

    def of_queue(self, group_id: str) -> MeasuredRules:
        declared = self._image.amqp_queue_of(group_id)
        if declared is None:
            own = self._image.config(ResourceType.GROUP, group_id)
            return MeasuredRules(Overflow.REJECT if has_limit(own) else None, is_ordered(own))
        options = options_of(declared)
        is_limited = options.max_length is not None or options.max_length_bytes is not None
        return MeasuredRules(options.overflow if is_limited else None, is_ordered=False)

    def add(self, series: str, counts: Sequence[ShareCounts], rules: MeasuredRules) -> None:
        """Add the series of some partitions."""
        if rules.overflow is not None:
            full = sum(one.is_full for one in counts)
            self._full.add(full, f'{series},overflow="{rules.overflow.value}"')
            self._refused.add(sum(one.refused for one in counts), series)
            self._dropped.add(sum(one.dropped for one in counts), series)
        if rules.is_ordered:
            self._blocked.add(sum(one.blocked for one in counts), series)
            self._blocked_partitions.add(sum(one.blocking_key is not None for one in counts), series)
