"""Names the group configs that make a share group a queue. Nodes act on them, and a restore reads them in a backup.

`queue_options` defines them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.proto.amqp.names import PREFIXES as AMQP_PREFIXES
from odradek.proto.aws.names import QUEUE_PREFIX as SQS_PREFIX

DECLARED_PREFIXES: Final = (*AMQP_PREFIXES, SQS_PREFIX)
"""The topic and the group of a declared queue begin with one of them. So may a client's own."""
DEAD_LETTER_TOPIC: Final = "errors.deadletterqueue.topic.name"
DEAD_LETTER_ENABLE: Final = "errors.deadletterqueue.group.enable"
DEAD_LETTER_SUFFIX: Final = ".dlq"
"""Ends the name of the topic to which the consumer groups of the Python client write their dead letters."""
REDRIVE_SUFFIX: Final = ".redrive"
"""Follows the name of such a topic in that of the group which stores how far its dead letters are redriven."""
DEAD_LETTER_DEFAULTS: Final = {"cleanup.policy": "delete", "retention.bytes": "-1", "retention.ms": "-1"}
"""The topic configs that a dead-letter topic has instead of the cluster's defaults, which are for logs."""
DELETING: Final = "odradek.share.deleting"
COPIES_RECORDS: Final = "errors.deadletterqueue.copy.record.enable"
ISOLATION_LEVEL: Final = "share.isolation.level"
LOCK: Final = "share.record.lock.duration.ms"
MAX_DELIVERIES: Final = "odradek.share.max.deliveries"
BACKOFF: Final = "odradek.share.backoff.ms"
BACKOFF_MAX: Final = "odradek.share.backoff.max.ms"
QUEUE_MARK: Final = {BACKOFF: "0"}
"""Makes a share group a queue. It spells out a default, since a controller of 0.3.0 would refuse a new name."""
BINDINGS: Final = "odradek.share.bindings"
MAX_MESSAGES: Final = "odradek.share.max.messages"
MAX_BYTES: Final = "odradek.share.max.bytes"
LIMITED_TOPICS: Final = "odradek.share.limited.topics"
QUEUE_FULL: Final = "the queue '{}' is full"
"""Begins the message with which a queue at its length limit refuses a batch. The Python client looks for it."""
ORDERED: Final = "odradek.share.ordered"
RULES: Final = (ORDERED, MAX_MESSAGES, MAX_BYTES, LIMITED_TOPICS)
"""The configs of a queue's order and length limit. A queue without such a rule does not store them."""


def is_queue(own: Mapping[str, str]) -> bool:
    """Whether a share group with the configs `own` is a queue: whether it has a config that Kafka does not know.

    CreateQueue sets a backoff. That of 0.3.0 did not, and its queues are known by the configs that it always set."""
    if any(name.startswith("odradek.") and name != DELETING for name in own):
        return True
    return ISOLATION_LEVEL in own and (COPIES_RECORDS in own or own.get(DEAD_LETTER_TOPIC) == "")


def keeps_dead_letters(topic: str, own: Mapping[str, str]) -> bool:
    """Whether a topic with the configs `own` is the dead-letter topic of a queue or of a consumer group."""
    return topic.endswith(DEAD_LETTER_SUFFIX) or own.get(DEAD_LETTER_ENABLE, "").strip().lower() == "true"


def has_limit(own: Mapping[str, str]) -> bool:
    """Whether the configs `own` give a queue a length limit."""
    return any(own.get(name, "").strip().lstrip("+-0") for name in (MAX_MESSAGES, MAX_BYTES))


def is_ordered(own: Mapping[str, str]) -> bool:
    """Whether a queue with the configs `own` delivers in order by key."""
    return own.get(ORDERED, "").strip().lower() == "true"
