"""Finds the partitions that a Consume stream with the offset reset LATEST reads from their start.

For a group, those are all in which it has no offset, because its first start has stored the others (`first_start`).
For a stream without a group, they are those that are younger than the stream.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.common.slices import Steps
from odradek.node.controller.controller import Controller
from odradek.node.gateway.consume.subscription import Subscription
from odradek.proto.kafka.timestamps import LATEST


class AddedPartitions:
    """Follows the partition counts of one stream's topics."""

    def __init__(self, controller: Controller, subscription: Subscription) -> None:
        self._controller = controller
        self._subscription = subscription
        self._old_counts: dict[bytes, int] = {}
        """By topic id, how many partitions start at their end."""

    def is_new(self, topic_id: bytes | None, index: int) -> bool:
        return topic_id is None or index >= self._old_counts.get(topic_id, 0)

    def note_first_topics(self) -> Steps[None]:
        """Remember the subscribed topics that exist when the stream begins."""
        if self._subscription.offset_reset != LATEST:
            return
        image = self._controller.image
        # A topic is not new just because the client gets the permission to see it later.
        for name in (yield from self._subscription._replace(is_visible=bool).matching(image)):
            topic = image.topic(name)
            if topic is not None and (not self._subscription.group_id or image.is_being_restored(name)):
                self._old_counts[topic.topic_id] = len(topic.partitions)
            yield

    def note_changed_topics(self, changed: Iterable[str]) -> Steps[None]:
        """Remember the topics of a restore or a migration, which have old records."""
        if self._subscription.offset_reset != LATEST or self._subscription.assigned:
            return
        image = self._controller.image
        for name in changed:
            if (topic := image.topic(name)) is not None and image.is_being_restored(name):
                self._old_counts[topic.topic_id] = len(topic.partitions)
            yield
