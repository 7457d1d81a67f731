"""Reads the options of a declared queue from its AMQP arguments or its SQS attributes. Pure.

`options_of` returns the same type for every queue. `proto/queue_options` says which field gets which of them.
"""

from __future__ import annotations

import json
from functools import lru_cache
from typing import Any, Final, NamedTuple

from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.image import MetadataImage, ResourceType
from odradek.node.metadata.queue_kinds import AMQP_KIND, SQS_KIND, QueueKind
from odradek.node.metadata.sqs_queues import decode_pairs
from odradek.proto.amqp.tables import read_table, value_of
from odradek.proto.aws.names import is_fifo_name, queue_key, queue_name_of_arn
from odradek.proto.queue_configs import is_ordered
from odradek.proto.queue_options import QUEUE_OPTIONS, Overflow, QueueOption

_DEDUPLICATION_MS: Final = 5 * 60_000


class DeclaredOptions(NamedTuple):
    """What a declared queue asks for. None stands for an option that it does not have."""

    kind: QueueKind
    """The behaviours that no client can set."""
    settings: tuple[tuple[str, Any], ...] = ()
    """The fields of `ShareSettings` that its arguments or attributes set, with their values."""
    ttl_ms: int | None = None
    expires_ms: int | None = None
    max_priority: int | None = None
    delivery_limit: int | None = None
    dead_letter_exchange: str | None = None
    dead_letter_routing_key: str | None = None
    max_length: int | None = None
    max_length_bytes: int | None = None
    is_single_active: bool = False
    target_topic: str | None = None
    target_group: str | None = None
    overflow: Overflow = Overflow.DROP_HEAD
    consumer_timeout_ms: int | None = None
    is_quorum: bool = False
    keeps_unrouted: bool = False
    """Whether a dead letter that reaches no queue waits for one."""
    is_balanced: bool = False
    """Whether the least loaded broker should lead it, in place of the one at which it is declared."""
    is_ordered: bool = False
    """Whether it keeps the order of each key."""
    retention_ms: int = 0
    """The age at which a message expires without a dead letter. 0 for never."""
    deduplication_ms: int = 0
    """How long a deduplication id keeps out a second message. 0 if the queue has no such ids."""
    deduplicates_by_key: bool = False
    """Whether it keeps out only a message with the same key."""
    dead_letter_queue: str = ""
    """The key of the declared queue that gets the dead letters, or empty. That queue may be missing."""
    max_receives: int = 0
    """How often a message is received before it goes to `dead_letter_queue`. 0 for no limit."""

    @property
    def has_length_limit(self) -> bool:
        return self.max_length is not None or self.max_length_bytes is not None


def options_of(queue: DeclaredQueueRecord) -> DeclaredOptions:
    """Return the options that are in effect. They change with the queue's policy or attributes."""
    if queue.sqs is None:
        return queue_options(queue.effective_arguments or queue.arguments)
    return _of_attributes(queue.sqs.attributes, is_fifo_name(queue.name))


@lru_cache(1024)
def queue_options(arguments: bytes) -> DeclaredOptions:
    """Read the encoded arguments of an AMQP queue."""
    table = read_table(arguments)
    given = []
    for option in QUEUE_OPTIONS:
        if argument := option.argument:
            value = value_of(table.get(argument.name))
            if value is not None and value is not False:
                given.append((option, argument.convert(value)))
    options = _with_values(AMQP_KIND, given)
    # RabbitMQ's at-least-once needs reject-publish too.
    return options._replace(keeps_unrouted=options.keeps_unrouted and options.overflow is Overflow.REJECT)


@lru_cache(1024)
def _of_attributes(encoded: bytes, is_fifo: bool) -> DeclaredOptions:
    """Read the encoded attributes of an SQS queue."""
    attributes = decode_pairs(encoded)
    given = [
        (option, attribute.convert(text))
        for option in QUEUE_OPTIONS
        if (attribute := option.attribute) and (text := attributes.get(attribute.name, attribute.default))
    ]
    redrive = json.loads(attributes.get("RedrivePolicy") or "{}")
    dead_letter_name = queue_name_of_arn(redrive.get("deadLetterTargetArn", ""))
    return _with_values(SQS_KIND, given)._replace(
        is_ordered=is_fifo,
        deduplication_ms=_DEDUPLICATION_MS if is_fifo else 0,
        dead_letter_queue=queue_key(dead_letter_name) if dead_letter_name else "",
        max_receives=int(redrive.get("maxReceiveCount", 0)),
    )


def _with_values(kind: QueueKind, given: list[tuple[QueueOption, Any]]) -> DeclaredOptions:
    settings = tuple((option.setting, value) for option, value in given if option.setting)
    fields = {option.declared: value for option, value in given if option.declared}
    return DeclaredOptions(kind, settings, **fields)


class Deduplication(NamedTuple):
    """How a queue finds duplicates: see `DeclaredOptions`."""

    interval_ms: int
    is_by_key: bool = False


def deduplication_of(image: MetadataImage, topic: str) -> Deduplication | None:
    """Return None unless the topic is that of a queue which drops duplicates."""
    queue = image.declared_queue_of(topic)
    if queue is None or queue.sqs is None:
        return None
    options = _of_attributes(queue.sqs.attributes, is_fifo_name(queue.name))
    if options.deduplication_ms:
        return Deduplication(options.deduplication_ms, options.deduplicates_by_key)
    if topic in image.sns_fifo_sources:
        return Deduplication(_DEDUPLICATION_MS)
    return None


def is_ordered_alias(image: MetadataImage, queue: DeclaredQueueRecord) -> bool:
    """Whether a declared queue stands for a native one that keeps the order of each key."""
    return bool(queue.target_group) and is_ordered(image.config(ResourceType.GROUP, queue.target_group))
