"""Finds the queues that a message reaches from an exchange. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from odradek.node.amqp.arguments import EXCHANGE_TYPES, exchange_options
from odradek.node.amqp.consistent_hash import HashedBindings
from odradek.node.amqp.matchers import DirectMatcher, FanoutMatcher, HeadersMatcher, TopicMatcher, TrieMatcher
from odradek.node.amqp.policies.matching import alternate_by_policy
from odradek.node.metadata.amqp_tables import (
    FROM_EXCHANGE,
    AmqpBindingRecord,
    AmqpExchangeRecord,
    BindingKey,
    DeclaredQueueRecord,
)
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.node_bound import has_ended_with_node
from odradek.node.metadata.persistent_map import PersistentMap
from odradek.proto.amqp.names import CONSISTENT_HASH_TYPE, DELAYED_TYPE, resource_name
from odradek.proto.amqp.properties import Properties
from odradek.proto.amqp.tables import Table

PREDECLARED: Final = {"": "direct", "amq.match": "headers"} | {f"amq.{one}": one for one in EXCHANGE_TYPES}
_MATCHERS: Final[dict[str, type[TrieMatcher]]] = {
    "direct": DirectMatcher,
    "fanout": FanoutMatcher,
    "headers": HeadersMatcher,
    "topic": TopicMatcher,
}


def find_exchange(image: MetadataImage, vhost: str, name: str) -> AmqpExchangeRecord | None:
    key = resource_name(vhost, name)
    if name in PREDECLARED:
        return AmqpExchangeRecord(key=key, vhost=vhost, name=name, kind=PREDECLARED[name], is_durable=True)
    return image.amqp_exchanges.get(key)


def routing_type(exchange: AmqpExchangeRecord) -> str:
    is_delayed = exchange.kind == DELAYED_TYPE
    return str(exchange_options(exchange.arguments).delayed_type) if is_delayed else exchange.kind


class ReachedQueue(NamedTuple):
    """A queue that a message reaches.

    Of several ways there, one without a subscriber's binding counts first, and then one without a delayed exchange."""

    queue: DeclaredQueueRecord
    is_delayed: bool
    """Whether a delayed exchange is on the way there."""
    is_optional: bool
    """Whether each way there has a subscriber's binding, so that a refusal causes only a nack, or fails a commit."""


@dataclass(slots=True)
class Routed:
    """The queues that a message reaches, by key."""

    queues: dict[str, ReachedQueue] = field(default_factory=dict)
    has_read_content: bool = False
    """Whether headers or properties have counted. If not, the routing keys alone decide."""


class _FollowedExchange:
    """The matcher of one exchange, and the version of the bindings that it holds."""

    def __init__(self, exchange: AmqpExchangeRecord) -> None:
        self.kind = exchange.kind
        self.arguments = exchange.arguments
        kind = routing_type(exchange)
        self.matcher = (
            HashedBindings(exchange.arguments) if kind == CONSISTENT_HASH_TYPE else _MATCHERS[kind]()
        )
        self.bindings: PersistentMap[BindingKey, AmqpBindingRecord] = PersistentMap()

    def follow(self, bindings: PersistentMap[BindingKey, AmqpBindingRecord]) -> None:
        """Apply the difference to another version. That may be an older one, as for a round of dead letters."""
        removed, added = bindings.difference_from(self.bindings)
        for binding in removed.values():
            self.matcher.remove(binding)
        for binding in added.values():
            self.matcher.add(binding)
        self.bindings = bindings


class ExchangeRouter:
    """Routes messages. It keeps a matcher for each exchange, which the first message after a change updates."""

    def __init__(self) -> None:
        self._followed: dict[str, _FollowedExchange] = {}
        """By the exchange's key in the index of bindings."""
        self._recent: set[str] = set()
        """The keys that are new since `forget_unbound`. They may stem from an image that was outdated by then."""

    def forget_unbound(self, before: MetadataImage, image: MetadataImage) -> None:
        """Drop the matchers of the exchanges that have lost their last binding."""
        if not self._followed:
            return
        index = image.amqp_binding_index
        changed, _ = index.difference_from(before.amqp_binding_index)
        for key in self._recent.union(changed):
            if key in self._followed and key not in index:
                del self._followed[key]
        self._recent.clear()

    def route(
        self,
        image: MetadataImage,
        first: AmqpExchangeRecord,
        routing_keys: Sequence[str],
        headers: Table,
        properties: Properties,
    ) -> Routed:
        """Each queue gets the message once. The result depends on the image, but not on the order of its bindings.

        The alias of a deleted topic gets nothing, and neither does a queue that is only left to be deleted."""
        routed = Routed()
        if not first.name:
            for key in routing_keys:
                _add_queue(
                    image, routed, resource_name(first.vhost, key), is_delayed=False, is_optional=False
                )
            return routed
        left = [(first, False, False)]
        seen = set()
        while left:
            exchange, is_delayed, is_optional = left.pop()
            is_delayed |= exchange.kind == DELAYED_TYPE
            # An exchange is searched again for another kind of way, because that may be the one that counts.
            if (way := (exchange.key, is_delayed, is_optional)) in seen:
                continue
            seen.add(way)
            targets = []
            if (matcher := self._matcher_of(image, exchange)) is not None:
                routed.has_read_content |= matcher.reads_content
                targets = matcher.matching(routing_keys, headers, properties)
            for one in targets:
                leads_to_optional = is_optional or one.is_of_subscriber
                if not one.is_to_exchange:
                    _add_queue(image, routed, one.destination, is_delayed, leads_to_optional)
                elif further := _by_key(image, first, one.destination):
                    left.append((further, is_delayed, leads_to_optional))
            alternate = None if targets else _alternate_of(image, exchange)
            if alternate and (further := find_exchange(image, first.vhost, alternate)):
                left.append((further, is_delayed, is_optional))
        return routed

    def _matcher_of(
        self, image: MetadataImage, exchange: AmqpExchangeRecord
    ) -> TrieMatcher | HashedBindings | None:
        """Return None for an exchange without bindings."""
        key = FROM_EXCHANGE + exchange.key
        bindings = image.amqp_binding_index.get(key)
        if bindings is None:
            return None
        followed = self._followed.get(key)
        # One change of the metadata may replace an exchange with another of the same name.
        if followed is None or followed.kind != exchange.kind or followed.arguments != exchange.arguments:
            followed = self._followed[key] = _FollowedExchange(exchange)
            self._recent.add(key)
        if followed.bindings is not bindings:
            followed.follow(bindings)
        return followed.matcher


def _alternate_of(image: MetadataImage, exchange: AmqpExchangeRecord) -> str | None:
    declared = exchange_options(exchange.arguments).alternate
    return alternate_by_policy(image, exchange) if declared is None else declared


def _add_queue(image: MetadataImage, routed: Routed, key: str, is_delayed: bool, is_optional: bool) -> None:
    queue = image.declared_queues.get(key)
    if queue is None or not image.topic(queue.topic):
        return
    if queue.owner and has_ended_with_node(image, queue.owner):
        return
    known = routed.queues.get(key)
    if known is None or (is_optional, is_delayed) < (known.is_optional, known.is_delayed):
        routed.queues[key] = ReachedQueue(queue, is_delayed, is_optional)


def _by_key(image: MetadataImage, neighbour: AmqpExchangeRecord, key: str) -> AmqpExchangeRecord | None:
    """Find an exchange of the same virtual host. The key of a predeclared one ends with its name."""
    return image.amqp_exchanges.get(key) or find_exchange(image, neighbour.vhost, key.partition(".")[2])
