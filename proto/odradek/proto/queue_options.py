"""Lists the options of queues, each with its name and its allowed values on every surface that has it.

A native queue stores an option as a config of its group. A declared queue stores it as an AMQP argument or an SQS
attribute. The code of each surface loops over `QUEUE_OPTIONS`, and ARCHITECTURE.md says how to add a row.

Names that a node accepts without effect have no row, and neither have the JSON documents of SQS.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from enum import Enum, auto
from functools import partial
from types import EllipsisType
from typing import Any, Final, NamedTuple

from odradek.proto import queue_configs as names
from odradek.proto.queue_quantities import count_up_to, duration_ms, length_limit, size_limit

COUNTED_DELIVERIES_MAX: Final = 32_767
"""The highest delivery count that a response can name. Without a limit of deliveries, the count stays there."""
TIME_MS_MAX: Final = 315_360_000_000
"""Ten years, as in RabbitMQ."""
_BALANCED_LOCATORS: Final = ("balanced", "least-leaders", "min-masters", "random")
"""RabbitMQ treats the other three as old names of `balanced`."""

AllowedValues = range | Collection[str] | type
"""The numbers or the texts that an option may have. `bool` stands for a flag, `str` for a name, `object` for all."""


def _unchanged(value: Any) -> Any:
    return value


class Overflow(Enum):
    """What a queue does with a message that exceeds its length limit."""

    DROP_HEAD = "drop-head"
    """It stores the message, and dead-letters or discards its oldest one."""
    REJECT = "reject-publish"
    REJECT_WITH_DEAD_LETTER = "reject-publish-dlx"
    """It refuses the message, and writes a dead letter of it."""


class Winner(Enum):
    """Which value applies if both a policy and a queue's own argument set an option."""

    STRICTER = auto()
    """The lower one. A negative limit is none."""
    ARGUMENT = auto()
    POLICY = auto()
    POLICY_IN_QUORUM_QUEUES = auto()


class ShareConfig(NamedTuple):
    """An option as a config of the queue's group, for `config/group_configs` and the reference of settings."""

    name: str
    type: str
    default: str | EllipsisType
    """`...` stands for the broker setting `group.` + name."""
    allowed: str
    """In the notation of `kafka/config_types`."""
    documentation: str


class QueueFlag(NamedTuple):
    """An option as a field of a definitions file and, with dashes, as a flag of `odradek queue create`.

    Both set the option's config."""

    name: str
    parse: Callable[[str], int]
    metavar: str
    help: str


class AmqpArgument(NamedTuple):
    """An option as an argument of AMQP's queue.declare. Reading takes the value `false` for a missing argument."""

    name: str
    allowed: AllowedValues
    convert: Callable[[Any], Any] = _unchanged
    may_be_false: bool = False
    """Whether `false` is allowed too, for no limit."""
    is_compared: bool = True
    """Whether a repeated declaration must agree in it."""


class PolicyKey(NamedTuple):
    """An option as a key of an AMQP policy, which sets the option's argument."""

    name: str
    winner: Winner
    allowed: AllowedValues | None = None
    """None stands for the values of the argument."""
    to_argument: Callable[[Any], Any] = _unchanged
    """Brings a value into the range of the argument. Programs write huge numbers for "never"."""


class SqsQueueAttribute(NamedTuple):
    """An option as an attribute of an SQS queue. Its values are texts."""

    name: str
    allowed: range | Collection[str] | type[bool]
    default: str | None = None
    convert: Callable[[str], Any] = int
    is_only_for_fifo: bool = False


class QueueOption(NamedTuple):
    """One option: first where a node keeps its value, and then the surfaces on which a client sets it."""

    setting: str = ""
    """The field of `ShareSettings` that gets the value. An argument or an attribute overrides the config.

    It is empty if no leader applies the option, or if `queues/state/settings` derives a field from it."""
    declared: str = ""
    """The field of `DeclaredOptions` that gets the argument or the attribute, for code other than the leader's."""
    config: ShareConfig | None = None
    field: str = ""
    """Its field in CreateQueue, and its keyword in Python. A new option gets none, and travels in `configs`."""
    flag: QueueFlag | None = None
    argument: AmqpArgument | None = None
    policy: PolicyKey | None = None
    attribute: SqsQueueAttribute | None = None


# A queue stores the arguments that its policy sets in the order of these rows, so add a row with a policy at the end.
QUEUE_OPTIONS: Final = (
    # -- expiry
    QueueOption(
        declared="ttl_ms",
        argument=AmqpArgument("x-message-ttl", range(TIME_MS_MAX + 1)),
        policy=PolicyKey("message-ttl", Winner.STRICTER, range(2**63), lambda ms: min(ms, TIME_MS_MAX)),
    ),
    QueueOption(
        declared="expires_ms",
        argument=AmqpArgument("x-expires", range(1, TIME_MS_MAX + 1)),
        policy=PolicyKey("expires", Winner.STRICTER, range(1, 2**63), lambda ms: min(ms, TIME_MS_MAX)),
    ),
    QueueOption(
        setting="retention_ms",
        declared="retention_ms",
        attribute=SqsQueueAttribute(
            "MessageRetentionPeriod", range(60, 14 * 86_400 + 1), "345600", lambda seconds: 1000 * int(seconds)
        ),
    ),
    # -- dead letters
    QueueOption(
        config=ShareConfig(
            names.DEAD_LETTER_TOPIC, "STRING", "", "",
            "Topic that receives the records that a consumer rejected, or that failed on every allowed delivery. By"
            " default, its name must begin with `dlq.`. The topic needs errors.deadletterqueue.group.enable=true."),
        field="dead_letter_topic",
    ),
    QueueOption(
        setting="copies_records",
        config=ShareConfig(
            names.COPIES_RECORDS, "BOOLEAN", "false", "",
            "Whether a dead letter contains a copy of the failed record. If false, the dead letter has no key or value,"
            " and its headers give the topic, partition and offset of the failed record."),
    ),
    QueueOption(
        declared="dead_letter_exchange",
        argument=AmqpArgument("x-dead-letter-exchange", str),
        policy=PolicyKey("dead-letter-exchange", Winner.ARGUMENT),
    ),
    QueueOption(
        declared="dead_letter_routing_key",
        argument=AmqpArgument("x-dead-letter-routing-key", str),
        policy=PolicyKey("dead-letter-routing-key", Winner.ARGUMENT),
    ),
    QueueOption(
        declared="keeps_unrouted",
        argument=AmqpArgument(
            "x-dead-letter-strategy", ("at-most-once", "at-least-once"), lambda text: text == "at-least-once"
        ),
        policy=PolicyKey("dead-letter-strategy", Winner.ARGUMENT),
    ),
    # -- length limits
    QueueOption(
        declared="max_length",
        config=ShareConfig(
            names.MAX_MESSAGES, "LONG", "0", ">=0",
            "Number of ready messages at which the queue is full, and its topics refuse further messages for it. Each"
            " partition gets an equal part of the limit. With 0, there is no limit."),
        field="max_length",
        flag=QueueFlag(
            "max_length", length_limit, "N",
            "refuse publishers while N messages are ready; default: none, which removes a limit"),
        argument=AmqpArgument("x-max-length", range(2**63), may_be_false=True),
        policy=PolicyKey("max-length", Winner.STRICTER),
    ),
    QueueOption(
        declared="max_length_bytes",
        config=ShareConfig(
            names.MAX_BYTES, "LONG", "0", ">=0",
            "Size of the values of the ready messages at which the queue is full, as for odradek.share.max.messages."
            " With 0, there is no limit."),
        field="max_bytes",
        flag=QueueFlag(
            "max_bytes", size_limit, "SIZE",
            "refuse publishers while the values of the ready messages have this size, such as 500MB or 2GiB; default:"
            " none, which removes a limit"),
        argument=AmqpArgument("x-max-length-bytes", range(2**63), may_be_false=True),
        policy=PolicyKey("max-length-bytes", Winner.STRICTER),
    ),
    QueueOption(
        config=ShareConfig(
            names.LIMITED_TOPICS, "LIST", "", "",
            "Topics that refuse messages while the queue is full. Setting a limit fills in the topics that the queue"
            " reads. You need the Read and AlterConfigs permissions on each."),
    ),
    QueueOption(
        declared="overflow",
        argument=AmqpArgument("x-overflow", [one.value for one in Overflow], Overflow),
        policy=PolicyKey("overflow", Winner.POLICY_IN_QUORUM_QUEUES),
    ),
    # -- retries
    QueueOption(
        declared="delivery_limit",
        config=ShareConfig(
            names.MAX_DELIVERIES, "INT", "0", f"0..{COUNTED_DELIVERIES_MAX}",
            "Maximum number of times that a record is delivered. With 0, share.delivery.count.limit applies instead."
            " Use this setting for a limit outside the range that share.delivery.count.limit allows."),
        field="max_deliveries",
        flag=QueueFlag(
            "max_deliveries", partial(count_up_to, COUNTED_DELIVERIES_MAX), "N",
            "give up on a message after N delivery attempts, making it a dead letter; default: 5"),
        argument=AmqpArgument("x-delivery-limit", range(-(2**63), 2**63)),
        policy=PolicyKey(
            "delivery-limit", Winner.STRICTER,
            to_argument=lambda limit: limit if limit < COUNTED_DELIVERIES_MAX - 1 else -1),
    ),
    QueueOption(
        config=ShareConfig(
            "share.delivery.count.limit", "INT", ..., ">=2",
            "Maximum number of times that a record is delivered. After the last failed attempt, the record goes to the"
            " group's dead-letter topic. A group without a dead-letter topic skips the record."),
    ),
    QueueOption(
        setting="backoff_ms",
        config=ShareConfig(
            names.BACKOFF, "INT", "0", ">=0",
            "Delay before a failed record is redelivered for the first time. The delay doubles with each further"
            " attempt. `odradek queue create` and CreateQueue set it to 1000 for a new queue."),
        field="backoff_ms",
        flag=QueueFlag(
            "backoff", duration_ms, "DURATION",
            "the delay before the first retry, such as 30s, which doubles with each retry; default: 1s"),
    ),
    QueueOption(
        config=ShareConfig(
            names.BACKOFF_MAX, "INT", "900000", ">=0", "Maximum delay before a failed record is redelivered."),
        field="backoff_max_ms",
        flag=QueueFlag(
            "backoff_max", duration_ms, "DURATION",
            "the longest delay between retries; default: 15m, or --backoff if that is longer"),
    ),
    # -- messages in progress
    QueueOption(
        setting="lock_ms",
        config=ShareConfig(
            names.LOCK, "INT", ..., ">=1000",
            "How long a consumer has to acknowledge a record, or renew its lock, before the record is redelivered. For"
            " a queue, you can set up to 12 hours, regardless of group.share.max.record.lock.duration.ms."),
        field="lock_duration_ms",
        flag=QueueFlag(
            "lock", duration_ms, "DURATION",
            "redeliver a message if its worker neither finishes it nor asks for more time within this period; up to"
            " 12h; default: 30s"),
    ),
    QueueOption(
        setting="may_renew",
        config=ShareConfig(
            "share.renew.acknowledge.enable", "BOOLEAN", "true", "",
            "Whether a consumer may renew its lock on a record to get more processing time."),
    ),
    QueueOption(
        setting="max_locks",
        config=ShareConfig(
            "share.partition.max.record.locks", "INT", ..., ">=100",
            "Maximum number of records per partition that the group's consumers can have in progress at once."),
    ),
    QueueOption(
        setting="max_open",
        config=ShareConfig(
            "odradek.share.max.open.records", "INT", "20000", "100..100000",
            "Maximum number of records per partition that are in progress or waiting for a retry. At the limit,"
            " delivery of new records pauses. Records that wait behind their key in an ordered queue do not count."),
    ),
    QueueOption(
        declared="consumer_timeout_ms",
        argument=AmqpArgument("x-consumer-timeout", range(1, 2**63), is_compared=False),
        policy=PolicyKey("consumer-timeout", Winner.STRICTER, range(2**63), lambda ms: max(ms, 1)),
    ),
    # -- which messages a queue delivers, and in what order
    QueueOption(
        config=ShareConfig(
            names.BINDINGS, "LIST", "", "",
            "Filters that select records by their route, a label that the producer sets. Write each filter as"
            " `topic:pattern`. If a topic has filters, the group receives only the records whose route matches one of"
            " the patterns. From a topic without filters, the group receives every record. In a pattern such as"
            " `order.*`, `*` matches one word and `#` matches any number of words. A change fails if a waiting record"
            " would no longer match."),
    ),
    QueueOption(
        setting="offset_reset",
        config=ShareConfig(
            "share.auto.offset.reset", "STRING", "latest", "",
            "Where a new share group starts reading: at the oldest record (`earliest`), after the newest record"
            " (`latest`), or at a time in the past such as `by_duration:PT1H` (one hour ago)."),
    ),
    QueueOption(
        config=ShareConfig(
            names.ISOLATION_LEVEL, "STRING", "read_uncommitted", "read_committed|read_uncommitted",
            "With read_committed, the group receives no records from transactions that are unfinished or were aborted"
            " (cancelled). With `read_uncommitted`, the group receives those records too."),
    ),
    QueueOption(
        setting="is_ordered",
        config=ShareConfig(
            names.ORDERED, "BOOLEAN", "false", "",
            "Whether the records with one key are delivered one after the other, each when the one before it is"
            " finished. Records with different keys are still delivered in parallel. The order holds within a"
            " partition."),
        field="ordered",
    ),
    QueueOption(declared="max_priority", argument=AmqpArgument("x-max-priority", range(256))),
    QueueOption(
        setting="is_single_active",
        declared="is_single_active",
        argument=AmqpArgument("x-single-active-consumer", bool, lambda value: value is True),
    ),
    # -- what an AMQP queue is, and where
    QueueOption(declared="target_topic", argument=AmqpArgument("x-odradek-topic", str)),
    QueueOption(declared="target_group", argument=AmqpArgument("x-odradek-queue", str)),
    QueueOption(
        declared="is_quorum",
        argument=AmqpArgument("x-queue-type", ("classic", "quorum"), lambda text: text == "quorum"),
    ),
    QueueOption(
        declared="is_balanced",
        argument=AmqpArgument("x-queue-leader-locator", object, lambda value: value in _BALANCED_LOCATORS),
        policy=PolicyKey(
            "queue-leader-locator", Winner.POLICY, ("client-local", "balanced", "random", "least-leaders")),
    ),
    # -- sending and receiving in SQS, whose actions read these with `aws/sqs/attributes`
    QueueOption(attribute=SqsQueueAttribute("DelaySeconds", range(901), "0")),
    QueueOption(attribute=SqsQueueAttribute("MaximumMessageSize", range(1024, 2**20 + 1), str(2**20))),
    QueueOption(attribute=SqsQueueAttribute("ReceiveMessageWaitTimeSeconds", range(21), "0")),
    QueueOption(attribute=SqsQueueAttribute("VisibilityTimeout", range(12 * 3600 + 1), "30")),
    QueueOption(
        attribute=SqsQueueAttribute(
            "ContentBasedDeduplication", bool, "false", lambda text: text == "true", is_only_for_fifo=True),
    ),
    QueueOption(
        declared="deduplicates_by_key",
        attribute=SqsQueueAttribute(
            "DeduplicationScope", ("queue", "messageGroup"), "queue", lambda scope: scope == "messageGroup",
            is_only_for_fifo=True),
    ),
)  # fmt: skip
