"""Finds the virtual hosts, queues, exchanges and bindings that a client may describe.

Each function reads one metadata image. A `vhost` of None stands for all virtual hosts.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain
from typing import NamedTuple

from odradek.common.slices import Steps
from odradek.node.amqp.routing import _PREDECLARED as PREDECLARED
from odradek.node.amqp.routing import find_exchange
from odradek.node.api.management.call import ManagementCall
from odradek.node.metadata.amqp_tables import AmqpBindingRecord, AmqpExchangeRecord, AmqpQueueRecord
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.node_bound import has_ended_with_node
from odradek.node.requests.api import Operation
from odradek.proto.amqp.names import DEFAULT_VHOST, resource_name


class NamedBinding(NamedTuple):
    """A binding with the names of its ends, of which its record has only the keys."""

    vhost: str
    source: str
    destination: str
    record: AmqpBindingRecord


def is_live(image: MetadataImage, queue: AmqpQueueRecord) -> bool:
    """Whether a queue is no exclusive one that has ended with its connection's node."""
    return not (queue.owner and has_ended_with_node(image, queue.owner))


def may_use_vhost(call: ManagementCall, vhost: str) -> Steps[bool]:
    """Whether the client has any permission in a virtual host."""
    access = call.node.access
    if not access.is_enabled:
        return True
    client = call.context
    prefix = resource_name(vhost, "")
    return (yield from access.authorizer.may_use_any_topic(client.principal, client.client_host, prefix))


def vhosts(call: ManagementCall) -> Steps[list[str]]:
    """Return the default virtual host, and those in which something is declared."""
    image = call.node.image
    used = {DEFAULT_VHOST: None}
    for row in chain[AmqpQueueRecord | AmqpExchangeRecord](
        image.amqp_queues.values(), image.amqp_exchanges.values()
    ):
        used[row.vhost] = None
        yield
    found = []
    for vhost in used:
        if (yield from may_use_vhost(call, vhost)):
            found.append(vhost)
        yield
    return found


def queues(call: ManagementCall, vhost: str | None) -> Steps[list[AmqpQueueRecord]]:
    image = call.node.image
    found = []
    for queue in image.amqp_queues.values():
        if (
            vhost in (None, queue.vhost)
            and is_live(image, queue)
            and call.allows(Operation.DESCRIBE, queue.key)
        ):
            found.append(queue)
        yield
    return found


def exchanges(call: ManagementCall, vhost: str | None) -> Steps[list[AmqpExchangeRecord]]:
    """Return the declared exchanges, and those that every virtual host has."""
    image = call.node.image
    chosen = (yield from vhosts(call)) if vhost is None else [vhost]
    predeclared = (find_exchange(image, one, name) for one in chosen for name in PREDECLARED)
    found = []
    for exchange in chain(filter(None, predeclared), image.amqp_exchanges.values()):
        if vhost in (None, exchange.vhost) and call.allows(Operation.DESCRIBE, exchange.key):
            found.append(exchange)
        yield
    return found


def bindings(
    call: ManagementCall, image: MetadataImage, records: Iterable[AmqpBindingRecord], vhost: str | None
) -> Steps[list[NamedBinding]]:
    """Return those of `records` that are in the virtual host, and whose two ends the client may describe."""
    prefix = "" if vhost is None else resource_name(vhost, "")
    found = []
    for record in records:
        ends = (record.source, record.destination)
        if record.source.startswith(prefix) and all(call.allows(Operation.DESCRIBE, key) for key in ends):
            found.append(named_binding(image, record, vhost))
        yield
    return found


def named_binding(image: MetadataImage, record: AmqpBindingRecord, vhost: str | None) -> NamedBinding:
    """Look up the ends of a binding. An exchange that every virtual host has is known only by its key."""
    source = image.amqp_exchanges.get(record.source)
    destination = (image.amqp_exchanges if record.is_to_exchange else image.amqp_queues).get(
        record.destination
    )
    prefix, _, source_name = record.source.partition(".")
    if declared := source or destination:
        vhost = declared.vhost
    return NamedBinding(
        vhost=vhost or prefix.partition("-")[2] or DEFAULT_VHOST,
        source=source.name if source else source_name,
        destination=destination.name if destination else record.destination.partition(".")[2],
        record=record,
    )


def default_binding(queue: AmqpQueueRecord) -> NamedBinding:
    """Return the binding by which the default exchange reaches a queue. It is not stored."""
    record = AmqpBindingRecord(destination=queue.key, routing_key=queue.name)
    return NamedBinding(queue.vhost, "", queue.name, record)
