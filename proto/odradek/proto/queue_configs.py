"""The group configs that make a share group a queue. Nodes act on them, and a restore reads them in a backup."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

DEAD_LETTER_TOPIC: Final = "errors.deadletterqueue.topic.name"
DELETING: Final = "odradek.share.deleting"
QUEUE_MARK: Final = {"odradek.share.backoff.ms": "0"}
"""Makes a share group a queue. It spells out a default, since a controller of 0.3.0 would refuse a new name."""
BINDINGS: Final = "odradek.share.bindings"
MAX_MESSAGES: Final = "odradek.share.max.messages"
MAX_BYTES: Final = "odradek.share.max.bytes"


def is_queue(own: Mapping[str, str]) -> bool:
    """Whether a share group with the configs `own` is a queue: whether it has a config that Kafka does not know.

    CreateQueue sets `QUEUE_MARK`. That of 0.3.0 did not, and its queues are known by the configs that it always set."""
    if any(name.startswith("odradek.") and name != DELETING for name in own):
        return True
    return "share.isolation.level" in own and (
        "errors.deadletterqueue.copy.record.enable" in own or own.get(DEAD_LETTER_TOPIC) == ""
    )
