"""Defines the metadata records of AMQP's queues, exchanges and bindings. They are rows like those of `tables`.

They need level 14 of `odradek.data.version`. The `key` of a queue or an exchange is its name as a topic
(`proto/amqp/names`), and `arguments` is an encoded field table.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from odradek.common.slices import Steps
from odradek.node.metadata.persistent_map import PersistentMap
from odradek.proto.kafka.schema import Message, Struct, array, boolean, int64, octets, string, struct

FROM_EXCHANGE: Final = "from "
TO_EXCHANGE: Final = "to exchange "
TO_QUEUE: Final = "to queue "

BindingKey = tuple[str, bool, str, str, bytes]


class DeclaredQueueRecord(Message, versions="0", flexible="0+"):
    """A declared queue. It exists exactly as long as the topic `key`, unless it is an *alias* with a `target_topic`."""

    class Sqs(Struct):
        attributes: bytes = octets("0+")
        tags: bytes = octets("0+")
        """Both are JSON objects of strings (`metadata/sqs_queues`)."""
        created_ms: int = int64("0+")
        changed_ms: int = int64("0+")
        """When its attributes were last set."""
        revision: int = int64("0+")
        """Counts its changes, so that the controller can refuse one that would undo another."""

    key: str = string("0+")
    vhost: str = string("0+")
    name: str = string("0+")
    is_durable: bool = boolean("0+")
    is_auto_delete: bool = boolean("0+")
    owner: str = string("0+")
    """The connection to which an exclusive queue belongs (`metadata/node_bound`)."""
    arguments: bytes = octets("0+")
    has_dead_letters: bool = boolean("0+")
    """Whether its arguments or its policy name a dead-letter exchange."""
    principal: str = string("0+")
    client_host: str = string("0+")
    """With `principal`, the client that has declared it. Some dead letters need its permissions."""
    was_consumed: bool = boolean("0+")
    """Whether an auto-delete queue has had a consumer."""
    target_topic: str = string("0+")
    target_group: str = string("0+")
    is_removed: bool = boolean("0+")
    declarer_allowed: list[str] = array(string, "0+", tag=0)
    declarer_denied: list[str] = array(string, "0+", tag=1)
    """The declarer's `WriteGrants` at the declaration. Without them, as from release 0.4.0, only its ACLs count."""
    effective_arguments: bytes = octets("0+", tag=2)
    """`arguments` merged with the definition of a policy. Empty if no policy changes them."""
    policy: str = string("0+", tag=3)
    """The name of its policy, if one applies."""
    sqs: Sqs | None = struct("Sqs", "0+", nullable="0+", default=None, tag=4)
    """Makes it a queue of SQS, which has no virtual host and no arguments. It needs level 22."""

    @property
    def protocol(self) -> str:
        """The protocol that has declared it, for messages to clients."""
        return "AMQP" if self.sqs is None else "SQS"

    def is_in(self, vhost: str | None) -> bool:
        """Whether AMQP has it in this virtual host, or with None in any."""
        return self.sqs is None and vhost in (None, self.vhost)

    @property
    def topic(self) -> str:
        return self.target_topic or self.key

    @property
    def group(self) -> str:
        """Its share group. Empty for the alias of a topic, which has no consumers."""
        return self.target_group if self.target_topic else self.key


class AmqpExchangeRecord(Message, versions="0", flexible="0+"):
    """An exchange. Those that every virtual host has, such as `amq.topic`, have no record."""

    key: str = string("0+")
    vhost: str = string("0+")
    name: str = string("0+")
    kind: str = string("0+")
    is_durable: bool = boolean("0+")
    is_auto_delete: bool = boolean("0+")
    is_internal: bool = boolean("0+")
    arguments: bytes = octets("0+")
    is_removed: bool = boolean("0+")


class AmqpBindingRecord(Message, versions="0", flexible="0+"):
    """A binding from an exchange to a queue or another exchange, which it names by their keys."""

    source: str = string("0+")
    is_to_exchange: bool = boolean("0+")
    destination: str = string("0+")
    routing_key: str = string("0+")
    arguments: bytes = octets("0+")
    is_removed: bool = boolean("0+")
    is_of_subscriber: bool = boolean("0+", tag=0)
    """Whether the client that made it last was no owner of the source. False in a row of release 0.4.0."""

    @property
    def key(self) -> BindingKey:
        return self.source, self.is_to_exchange, self.destination, self.routing_key, self.arguments


BindingIndex = PersistentMap[str, PersistentMap[BindingKey, AmqpBindingRecord]]
"""Has each binding twice: under `FROM_EXCHANGE` + its source, and `TO_EXCHANGE` or `TO_QUEUE` + its destination."""


def bindings_at(index: BindingIndex, end: str, key: str) -> Collection[AmqpBindingRecord]:
    found = index.get(end + key)
    return () if found is None else found.values()


def updated_index(
    index: BindingIndex, changes: Mapping[BindingKey, AmqpBindingRecord | None]
) -> Steps[BindingIndex]:
    by_end: dict[str, dict[BindingKey, AmqpBindingRecord | None]] = {}
    for key, binding in changes.items():
        source, is_to_exchange, destination, _, _ = key
        for end in FROM_EXCHANGE + source, (TO_EXCHANGE if is_to_exchange else TO_QUEUE) + destination:
            by_end.setdefault(end, {})[key] = binding
        yield
    updated = {}
    for end, rows in by_end.items():
        updated[end] = (yield from (index.get(end) or PersistentMap()).updated_in_steps(rows)) or None
    return (yield from index.updated_in_steps(updated))
