"""Resolves the settings of a share group that a partition's leader applies."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final, NamedTuple, cast

from odradek.node.config import NodeConfig
from odradek.node.config.group_configs import CoordinatorSettings
from odradek.node.controller.features import SHARE_VERSION
from odradek.node.metadata.image import MetadataImage, ResourceType
from odradek.node.metadata.queue_kinds import NATIVE_KIND, QueueKind
from odradek.node.queues.limits.rule import LengthLimit, declared_limit, native_limit
from odradek.node.queues.options import DeclaredOptions, options_of, queue_options
from odradek.node.queues.state.destinations import Destination, ToExchange, ToQueue, ToTopic
from odradek.proto import queue_configs as names
from odradek.proto.queue_options import COUNTED_DELIVERIES_MAX, QUEUE_OPTIONS
from odradek.proto.routes import Bindings, parse_bindings

_QUORUM_DELIVERY_LIMIT: Final = 20
"""RabbitMQ's default. Without a dead-letter exchange it would drop messages that nobody has acknowledged."""
IN_FLIGHT_MAX: Final = 120_000
"""How many messages of a queue may be in flight at once."""
WAITING_MAX: Final = 120_000
"""An ordered queue looks no further ahead while more than so many records wait behind their keys."""
_TAKEN_MAX: Final = 2 * IN_FLIGHT_MAX
"""No queue takes more records. Each may be stored as a range of its own, and all must fit one entry of a Raft log."""


DEAD_LETTERS_SHARE_VERSION: Final = 2
"""The level of the feature `share.version` from which groups have dead letters."""
_CACHED_MAX: Final = 256
"""How many different settings are cached. A listing passes all queues in turn."""

_Configs = tuple[tuple[str, str], ...]


class ShareSettings(NamedTuple):
    """The settings of one share group. `proto/queue_options` describes them."""

    lock_ms: int
    max_deliveries: int
    max_locks: int
    max_open: int
    backoff_ms: int
    backoff_max_ms: int
    offset_reset: str
    reads_committed: bool
    may_renew: bool
    dead_letters: Destination | None
    copies_records: bool
    bindings: Mapping[str, Bindings]
    is_queue: bool
    """False for a plain share group, which has only Kafka's configs and keeps Kafka's behaviour."""
    is_ordered: bool = False
    length_limit: LengthLimit | None = None
    # No config sets the rest. `_of_options` does, for a declared queue.
    kind: QueueKind = NATIVE_KIND
    passes_failing: bool = False
    """Whether other messages pass one that keeps failing: see `failing`."""
    is_single_active: bool = False
    """Whether only subscriptions may acquire, because these deliver to one consumer (`members/single_active`)."""
    retention_ms: int = 0
    """The age at which a message expires without a dead letter, whatever its state. 0 for never."""
    max_receives: int = 0
    """After so many deliveries a record dies: at the next receive, or when a member releases it. 0 for never."""
    delays_block_keys: bool = False
    """Whether a delayed record is taken in offset order, and backs off. Later records with its key wait for it."""

    @property
    def dead_letter_topic(self) -> str:
        """The topic that gets the dead letters, or empty."""
        return self.dead_letters.name if isinstance(self.dead_letters, ToTopic) else ""

    @property
    def max_taken(self) -> int:
        """How many records may be open. An ordered queue has room for its look-ahead on top of `max_open`."""
        return min(self.max_open + WAITING_MAX, _TAKEN_MAX) if self.is_ordered else self.max_open

    def counts_like(self, other: ShareSettings) -> bool:
        """Whether both have the same length limit, and count the same records for it."""
        has_same_records = self.bindings == other.bindings and self.reads_committed == other.reads_committed
        return self.length_limit == other.length_limit and has_same_records


def share_settings(config: NodeConfig, image: MetadataImage, group_id: str) -> ShareSettings:
    configs = tuple(image.config(ResourceType.GROUP, group_id).items())
    has_dead_letters = image.features.get(SHARE_VERSION, 0) >= DEAD_LETTERS_SHARE_VERSION
    queue = image.declared_queue_of(group_id)
    if queue is None:
        return _of_configs(config, configs, has_dead_letters)
    options = options_of(queue)
    declared_deliveries = max_deliveries_of(queue_options(queue.arguments))
    settings = _of_options(config, configs, has_dead_letters, options, declared_deliveries)
    # These name one queue, and so are not cached.
    if options.has_length_limit:
        settings = settings._replace(length_limit=declared_limit(queue.topic, options))
    if queue.has_dead_letters:
        settings = settings._replace(dead_letters=ToExchange(queue))
    return settings


@lru_cache(_CACHED_MAX)
def _of_configs(config: NodeConfig, configs: _Configs, has_dead_letters: bool) -> ShareSettings:
    """Return the settings of a group with these configs. Nearly all declared queues share one result."""
    broker = CoordinatorSettings(config, {})
    own = dict(configs)

    def value(name: str) -> Any:
        return broker.of_group(own, name)

    bindings: Mapping[str, Bindings] = {}
    with suppress(ValueError):  # the controller has validated them
        bindings = parse_bindings(value(names.BINDINGS) or ())
    backoff_max_ms = value(names.BACKOFF_MAX)
    if names.BACKOFF_MAX not in own:
        backoff_max_ms = max(backoff_max_ms, value(names.BACKOFF))
    dead_letter_topic = value(names.DEAD_LETTER_TOPIC) if has_dead_letters else ""
    limited_topics = value(names.LIMITED_TOPICS) or ()
    return ShareSettings(
        **{one.setting: value(one.config.name) for one in QUEUE_OPTIONS if one.setting and one.config},
        max_deliveries=value(names.MAX_DELIVERIES) or value("share.delivery.count.limit"),
        backoff_max_ms=backoff_max_ms,
        reads_committed=value(names.ISOLATION_LEVEL) == "read_committed",
        dead_letters=ToTopic(dead_letter_topic) if dead_letter_topic else None,
        bindings=bindings,
        is_queue=names.is_queue(own),
        length_limit=native_limit(value(names.MAX_MESSAGES), value(names.MAX_BYTES), limited_topics),
    )


def max_deliveries_of(options: DeclaredOptions) -> int:
    """Return how often a declared queue delivers a message, or 0 for no limit."""
    limit = options.delivery_limit
    if limit is None and options.is_quorum and options.dead_letter_exchange is not None:
        limit = _QUORUM_DELIVERY_LIMIT
    if limit is None or limit < 0:
        return 0
    return min(limit + 1, COUNTED_DELIVERIES_MAX)


@lru_cache(_CACHED_MAX)
def _of_options(
    config: NodeConfig,
    configs: _Configs,
    has_dead_letters: bool,
    options: DeclaredOptions,
    declared_deliveries: int,
) -> ShareSettings:
    """Return the settings of a declared queue's group: those of its configs, with the queue's options on top.

    `declared_deliveries` is its limit of deliveries without a policy."""
    settings = _of_configs(config, configs, has_dead_letters)._replace(**dict(options.settings))
    kind = options.kind

    delivery_limit = max_deliveries_of(options)
    is_by_policy = delivery_limit != declared_deliveries
    if not (is_by_policy or kind.has_fixed_limits):  # the group's config has the declared limit
        broker = CoordinatorSettings(config, {})
        delivery_limit = cast(int, broker.of_group(dict(configs), names.MAX_DELIVERIES))
    max_deliveries = delivery_limit or COUNTED_DELIVERIES_MAX + 1

    if kind.has_fixed_limits:
        max_open = _TAKEN_MAX  # one tenant gets half of the room
        max_locks = IN_FLIGHT_MAX
    else:
        max_open = settings.max_open
        max_locks = max_open  # a consumer may hold as many as it likes

    dead_letters: Destination
    if kind.dead_letters_to_exchange:
        # Release 0.4.0 let the group name a topic, which gets the dead letters while the queue has no exchange.
        dead_letters = settings.dead_letters or ToExchange(None)
    else:
        dead_letters = ToQueue(options.dead_letter_queue)

    return settings._replace(
        kind=kind,
        max_deliveries=max_deliveries,
        max_locks=max_locks,
        max_open=max_open,
        dead_letters=dead_letters,
        length_limit=None,
        is_ordered=options.is_ordered or settings.is_ordered,
        delays_block_keys=options.is_ordered,
        # As in RabbitMQ, a classic queue and one with a delivery limit keep their order while a message is retried.
        passes_failing=options.is_quorum and max_deliveries >= COUNTED_DELIVERIES_MAX,
        max_receives=options.max_receives,
    )
