"""Stores which deleted topics the queues wait for. `queues/upkeep/returning_topics` has the rules.

They are the configs of one resource, whose type no request can name. So no client reads or changes them, and an earlier
release keeps them without using them.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.records import ConfigRecord

QUEUE_ENABLE: Final = "odradek.queue.enable"
_RESOURCE: Final = (96, "")


class AwaitedTopic(NamedTuple):
    """A deleted topic of a queue, or its dead-letter topic. The next topic of that name gets `configs`."""

    topic: str
    queue: str
    configs: dict[str, str]

    @property
    def is_read(self) -> bool:
        """Whether the queue takes messages from it, and not only writes dead letters to it."""
        return QUEUE_ENABLE in self.configs


def has_awaited_topics(image: MetadataImage) -> bool:
    return _RESOURCE in image.configs


def awaited_topics(image: MetadataImage, queue: str | None = None) -> Iterator[AwaitedTopic]:
    """Yield the awaited topics of one queue, or of all."""
    for key, value in image.config(*_RESOURCE).items():
        topic, _, its = key.partition(":")
        if queue in (None, its):
            yield AwaitedTopic(topic, its, json.loads(value))


def awaited_by(image: MetadataImage, queue: str) -> list[str]:
    """Return the deleted topics that a queue has read, and for whose successors it has no start offsets yet."""
    return sorted(one.topic for one in awaited_topics(image, queue) if one.is_read)


def awaited_configs(image: MetadataImage, topic: str) -> dict[str, str] | None:
    """Return the configs with which a deleted topic comes back, if a queue waits to read it."""
    found = (
        json.loads(value) for key, value in image.config(*_RESOURCE).items() if key.startswith(f"{topic}:")
    )
    return next((configs for configs in found if QUEUE_ENABLE in configs), None)


def awaiting_record(topics: Iterable[AwaitedTopic], *, is_over: bool) -> ConfigRecord:
    """Return the record that begins or ends the wait for these topics."""
    changes = {f"{one.topic}:{one.queue}": None if is_over else json.dumps(one.configs) for one in topics}
    return ConfigRecord.of(*_RESOURCE, changes)
