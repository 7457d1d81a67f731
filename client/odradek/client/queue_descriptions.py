"""The immutable values that the queue methods of `Admin` return, by the rules of `descriptions`."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, NamedTuple

from odradek.client.aws_descriptions import PeekedSqsMessage, SqsQueue, sqs_message_of, sqs_queue_of
from odradek.client.descriptions import ValueT, enum_text, error_of, value_of
from odradek.client.errors import OdradekError
from odradek.client.records import ConsumerRecord
from odradek.client.text.wording import counted
from odradek.proto.message_ids import format_message_id

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from odradek.v1 import queue_service_pb2 as pb


class CreatedQueue(NamedTuple):
    """The result of `create_queue`."""

    #: Whether the call created the queue.
    created: bool
    topic: str
    #: The topic that receives the queue's dead letters, or "" if the queue discards them.
    dead_letter_topic: str
    #: How many messages that were already in the topic the new queue will not deliver. To have them delivered, create
    #: the queue with `start="earliest"`.
    skipped: int = 0
    #: The new queue will deliver at most this many of the messages that were already in the topic.
    included: int = 0
    #: How many messages already in the topic an existing queue will now deliver, because they match its new `bindings`
    #: but did not match the old ones.
    added: int | None = None
    #: Whether the queue existed, and now reads `topic` in addition to its other topics.
    topic_added: bool = False


class BoundQueue(NamedTuple):
    """The result of `bind_queue`."""

    topic: str
    bindings: tuple[str, ...]
    #: How many messages already in the topic the queue will now deliver because they match a new binding, or None if
    #: the number is unknown.
    added: int | None
    #: The patterns that you asked `bind_queue` to remove, but that the queue did not have.
    missing: tuple[str, ...]


def added_count(done: pb.CreateQueueResponse | pb.BindQueueResponse) -> int | None:
    return done.added if done.HasField("added") else None


def skipped_text(name: str, queue: CreatedQueue) -> str:
    return (
        f"queue {name} leaves out up to {counted(queue.skipped, 'earlier message')} of topic {queue.topic}: "
        "to get all, delete the queue and create it with --from-start"
    )


class QueueCounts(NamedTuple):
    """How many messages of a queue, or of one of its partitions, are in each state."""

    #: Messages that wait for a worker.
    ready: int
    #: Messages that a worker holds.
    in_progress: int
    #: Messages that failed and wait for their retry.
    backing_off: int
    #: Messages that were published with a delay and are not due yet.
    delayed: int
    #: Dead letters that have been neither returned to the queue nor dropped.
    dead: int
    #: Dead letters that are not yet written to the dead-letter topic.
    dead_pending: int
    #: How long the oldest ready message has been waiting, or 0 if no message is ready.
    oldest_ready_age_ms: int
    #: When the next delayed message is due, or 0 if no message is delayed.
    next_due_ms: int
    #: The total number of messages that expired, because they waited longer than their time to live (`ttl`).
    expired: int
    #: The total number of dead letters that were dropped because the queue has no dead-letter topic.
    discarded: int
    #: The total number of unfinished messages and dead letters that retention or `delete_records` removed.
    lost: int
    #: The size of the records that retention would delete, but that are kept because the queue has unfinished
    #: messages. Each replica uses this much disk space.
    held_bytes: int = 0
    #: When a message was last rejected or used up its attempts, or 0 if none has. In a queue with a dead-letter topic,
    #: it is also 0 while there are no dead letters.
    last_failure_ms: int = 0
    #: When a message last expired, or 0 as for `last_failure_ms`.
    last_expiry_ms: int = 0
    #: When `lost` last rose, or 0 if it never has.
    last_loss_ms: int = 0
    #: In an ordered queue, the ready messages that are known to wait for an earlier message with their key.
    blocked: int = 0
    #: The total number of messages that the queue refused because it was full.
    refused: int = 0
    #: The total number of messages that the queue gave up on to stay within its length limit.
    dropped: int = 0
    #: The total number of messages that left the queue unfinished and without a dead letter, by reason, such as
    #: `{"purged": 3}`. The manual's page on queues lists the reasons.
    discards: Mapping[str, int] = MappingProxyType({})


class QueueStop(NamedTuple):
    """A limit that keeps a partition of a queue from delivering new messages."""

    #: The state of most of the messages that fill the limit: "retries", "in_progress" or "dead_letters".
    cause: str
    #: The queue's setting for the limit, or "" if the limit is fixed, as in an SQS queue.
    setting: str
    #: The limit, in messages.
    limit: int
    #: Whether only one tenant or priority is stopped, because it has filled its half of the limit.
    partial: bool


class QueuePartition(NamedTuple):
    """The message counts of a queue in one partition. If the partition is unreachable, `error` is set and the counts
    are 0."""

    topic: str
    partition: int
    #: The offset of the oldest message that the queue has not finished, or -1 if that is not known.
    start_offset: int
    counts: QueueCounts
    #: Why the queue cannot write to its dead-letter topic, or "" if there is no such problem.
    dead_letter_error: str
    error: OdradekError | None
    #: Whether the partition has reached its part of the queue's length limit.
    full: bool = False
    #: The first 64 bytes of the key whose waiting messages keep an ordered queue from reaching further messages, or
    #: None. To see it, you need the Read permission on the topic.
    blocking_key: bytes | None = None
    #: The limit that keeps the partition from delivering new messages, or None.
    stop: QueueStop | None = None


class QueueWorker(NamedTuple):
    """A worker that is connected to a queue, with the partitions that it gets messages from."""

    member_id: str
    client_id: str
    client_host: str
    partitions: tuple[tuple[str, int], ...]
    #: In a queue with a single active consumer, whether this worker is that consumer. For other queues, it is False.
    active: bool = False


class AmqpBinding(NamedTuple):
    """A routing rule of RabbitMQ (AMQP) clients. These clients publish to a named router, the `exchange`. The rule
    forwards matching messages to `destination`, which names a queue or another exchange."""

    exchange: str
    destination: str
    routing_key: str
    arguments: Mapping[str, Any]
    #: The topic that gets the messages. "" if the destination is an exchange.
    topic: str
    #: The queue that gets the messages. The name is "" if the rule forwards to an exchange, or directly to a topic
    #: instead of a queue.
    queue: str
    #: For an exchange of the type "x-consistent-hash", the destination's share of the routing keys, relative to the
    #: other bindings. For other exchanges, it is 0.
    weight: float = 0


class AmqpExchange(NamedTuple):
    """An exchange: a named router to which RabbitMQ (AMQP) clients publish messages. Its `bindings` are the rules that
    decide which queues get each message."""

    virtual_host: str
    name: str
    #: The name of this exchange in access rules (ACLs). ACLs treat an exchange as a topic, so grant permissions on a
    #: topic with this name.
    resource: str
    type: str
    durable: bool
    auto_delete: bool
    internal: bool
    arguments: Mapping[str, Any]
    bindings: tuple[AmqpBinding, ...]
    #: The name of the policy that applies to the exchange, or "".
    policy: str = ""


class AmqpQueue(NamedTuple):
    """The options with which a RabbitMQ (AMQP) client created a queue, and the rules that route messages to it."""

    virtual_host: str
    name: str
    durable: bool
    auto_delete: bool
    exclusive: bool
    arguments: Mapping[str, Any]
    bindings: tuple[AmqpBinding, ...]
    #: The name of the policy that applies to the queue, or "".
    policy: str = ""
    #: The arguments that are in effect: `arguments` merged with the policy's definition.
    effective_arguments: Mapping[str, Any] = MappingProxyType({})
    #: Whether only one consumer at a time receives messages, while the others stand by.
    single_active_consumer: bool = False
    #: How long a consumer may hold a message without acknowledging it, or 0 if there is no limit.
    consumer_timeout_ms: int = 0


class Queue(NamedTuple):
    """A queue with its message counts, workers and settings. `Admin.create_queue` explains the settings.

    If you lack the permission to view the queue's settings (DescribeConfigs), the settings and bindings are reported as
    0 or empty. To grant this permission, write an ACL for a group with the queue's name."""

    name: str
    #: Maps each topic to its bindings, the patterns that select messages by `route`. If a topic has no bindings, the
    #: queue gets all its messages.
    topics: Mapping[str, tuple[str, ...]]
    counts: QueueCounts
    partitions: tuple[QueuePartition, ...]
    workers: tuple[QueueWorker, ...]
    max_deliveries: int
    backoff_ms: int
    backoff_max_ms: int
    lock_duration_ms: int
    dead_letter_topic: str
    #: The settings that were set explicitly for this queue, rather than left at their defaults.
    configs: Mapping[str, str]
    #: The options with which a RabbitMQ (AMQP) client created the queue, or None for any other queue. For an AMQP
    #: queue, `max_deliveries` is 32768 if the number of attempts is unlimited.
    amqp: AmqpQueue | None = None
    #: Whether the queue delivers the messages with one key one after the other. It is shown without DescribeConfigs.
    ordered: bool = False
    #: The number of ready messages at which the queue is full, or None if there is no such limit.
    max_length: int | None = None
    #: The size of the ready messages' values at which the queue is full, or None if there is no such limit.
    max_bytes: int | None = None
    #: What a full queue does with a further message, or "" if it has no limit. With "reject-publish", it refuses the
    #: message. An AMQP queue can also have "reject-publish-dlx" (refuse it and write a dead letter) or "drop-head"
    #: (give up on the oldest message).
    overflow: str = ""
    #: The attributes with which an SQS client created the queue, or None for any other queue. Receivers of SQS are not
    #: among `workers`, and the messages that they hold count as in progress.
    sqs: SqsQueue | None = None

    @property
    def full(self) -> bool:
        """Whether the queue has reached its length limit in at least one partition."""
        return any(one.full for one in self.partitions)


class PeekedMessage(NamedTuple):
    """A message that `peek_queue` shows."""

    #: The message. For a dead letter, the topic, partition and offset say where the message was first published, not
    #: where its copy is in the dead-letter topic.
    record: ConsumerRecord
    #: The message's state: "ready" (waiting for a worker), "in_progress" (held by a worker), "backing_off" (waiting for
    #: a retry), "delayed" (published with a delay that has not passed) or "dead" (given up on).
    state: str
    delivery_count: int
    #: The time from which the queue may deliver a delayed message or retry a failed message, or 0 for other messages.
    due_ms: int
    #: Why the message became a dead letter.
    reason: str
    #: The worker that holds the message.
    member_id: str
    #: The metadata, such as the content type, that a RabbitMQ (AMQP) client sent with the message.
    amqp_properties: Mapping[str, Any] | None = None
    #: In a queue that an SQS client created, the message's id and attributes.
    sqs: PeekedSqsMessage | None = None

    @property
    def message_id(self) -> str:
        """The id that `Admin.cancel_message` and similar methods take, such as "mails/0@17" (topic mails, partition 0,
        offset 17)."""
        return format_message_id(self.record.topic, self.record.partition, self.record.offset)


class RedriveOutcome(NamedTuple):
    """The result of `redrive_queue`."""

    #: How many dead letters were returned to the queue.
    redriven: int
    #: How many dead letters were skipped because their original records have been deleted.
    missing: int
    #: How many dead letters are left because the call stopped early. The call stops at `limit`, at its timeout, or when
    #: too many messages of a partition are in progress or waiting for a retry (`odradek.share.max.open.records`).
    remaining: int


def _present(message: Message, name: str) -> Any:
    """Return an optional field of a message, or None if it is absent."""
    return getattr(message, name) if message.HasField(name) else None


def _with_arguments(
    cls: Callable[..., ValueT], message: pb.AmqpQueue | pb.AmqpExchange | pb.AmqpBinding, **given: Any
) -> ValueT:
    return value_of(cls, message, arguments=json.loads(message.arguments or "{}"), **given)


def _with_bindings(
    cls: Callable[..., ValueT], message: pb.AmqpQueue | pb.AmqpExchange, **given: Any
) -> ValueT:
    bindings = tuple(_with_arguments(AmqpBinding, one) for one in message.bindings)
    return _with_arguments(cls, message, bindings=bindings, **given)


def _amqp_queue_of(message: pb.AmqpQueue) -> AmqpQueue:
    return _with_bindings(
        AmqpQueue, message, effective_arguments=json.loads(message.effective_arguments or "{}")
    )


def exchanges_of(messages: Iterable[pb.AmqpExchange]) -> list[AmqpExchange]:
    """Join the parts of exchanges that several pages have."""
    found: dict[str, pb.AmqpExchange] = {}
    for one in messages:
        if found.setdefault(one.resource, one) is not one:
            found[one.resource].bindings.extend(one.bindings)
    return [_with_bindings(AmqpExchange, one) for one in found.values()]


def _counts_of(message: pb.QueueCounts) -> QueueCounts:
    return value_of(QueueCounts, message, discards=dict(sorted(message.discards.items())))


def _partition_of(message: pb.QueuePartition) -> QueuePartition:
    return value_of(
        QueuePartition,
        message,
        counts=_counts_of(message.counts),
        error=error_of(message),
        blocking_key=_present(message, "blocking_key"),
        stop=_stop_of(message.stop) if message.HasField("stop") else None,
    )


def _stop_of(message: pb.QueueStop) -> QueueStop:
    return value_of(QueueStop, message, cause=enum_text(message, "cause"))


def queue_of(message: pb.Queue) -> Queue:
    return value_of(
        Queue,
        message,
        topics={one.topic: tuple(one.bindings) for one in message.topics},
        counts=_counts_of(message.counts),
        partitions=tuple(map(_partition_of, message.partitions)),
        workers=tuple(
            value_of(QueueWorker, one, partitions=tuple((tp.topic, tp.partition) for tp in one.partitions))
            for one in message.workers
        ),
        configs=dict(message.configs),
        amqp=_amqp_queue_of(message.amqp) if message.HasField("amqp") else None,
        sqs=sqs_queue_of(message.sqs) if message.HasField("sqs") else None,
        max_length=_present(message, "max_length"),
        max_bytes=_present(message, "max_bytes"),
    )


def peeked_of(message: pb.PeekedMessage) -> PeekedMessage:
    found = message.record
    record = ConsumerRecord(
        message.topic,
        message.partition,
        found.offset,
        found.timestamp_ms,
        _present(found, "key"),
        _present(found, "value"),
        tuple((header.key, _present(header, "value")) for header in found.headers),
    )
    state, properties = enum_text(message, "state"), json.loads(message.amqp_properties or "null")
    sqs = sqs_message_of(message.sqs) if message.HasField("sqs") else None
    return value_of(PeekedMessage, message, record=record, state=state, amqp_properties=properties, sqs=sqs)
