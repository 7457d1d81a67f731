"""Decides when a backup leaves out a tiered topic whose old records cannot be read, so that it saves the others.

A manifest has a topic whole or not at all, as for an offline partition. So no restore can hide a gap, and pruning keeps
the last backup that has the topic.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from odradek.client.errors import OdradekError
from odradek.client.filling.calls import Calls, is_slow_read
from odradek.client.unreadable import NO_ANSWER, UnreadableRanges
from odradek.v1.backup_service_pb2 import TopicSnapshot

AWAY_S: Final = 35.0
"""For how long a backup waits for a store that fails. One that is only slow gets minutes (`is_slow_read`)."""
RETRY_S: Final = 2.0
"""For how long it waits for an object that is known to be unreadable, or once the store has turned out to be away.
A node repeats its last error for a moment, even if the object is back."""


class TopicLeftOutError(Exception):
    """Ends the copy of a partition whose topic the backup does without."""


class UnreadableTopics:
    """The topics that one backup has given up. `warn` is told why."""

    def __init__(self, calls: Calls, warn: Callable[[str], object]) -> None:
        self._calls = calls
        self._warn = warn
        self._is_store_away = False
        self.ids: set[bytes] = set()

    def raise_if_left_out(self, topic: TopicSnapshot) -> None:
        if topic.topic_id in self.ids:
            raise TopicLeftOutError

    async def on_unread(
        self, topic: TopicSnapshot, index: int, offset: int, error: OdradekError, waited_s: float
    ) -> None:
        """Hear of a fetch that has brought no records. Raises TopicLeftOutError unless it is to be repeated."""
        self.raise_if_left_out(topic)
        if waited_s < RETRY_S:
            error.is_retriable = True
            return
        if is_slow_read(error, waited_s) and not self._is_store_away:
            return
        is_damaged = error.reason == "CORRUPT_MESSAGE"
        cause = (await UnreadableRanges.look_up(self._calls.send, topic.name)).cause(index, offset)
        if not cause and not is_damaged:
            self._is_store_away |= waited_s >= AWAY_S
            if not self._is_store_away:
                await asyncio.sleep(RETRY_S / 2)  # each look-up asks all brokers
                return
        self.raise_if_left_out(topic)  # another partition may have come first
        self.ids.add(topic.topic_id)
        cause = cause or ("its batch is damaged" if is_damaged else NO_ANSWER)
        self._warn(f"{topic.name} is left out, as {topic.name}/{index} stops at offset {offset}: {cause}")
        raise TopicLeftOutError
