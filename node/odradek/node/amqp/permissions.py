"""Decides which of the queues that a message reaches may get it.

As in RabbitMQ, `topology` checks a binding, an alternate exchange and a dead-letter exchange when a client makes them,
and a publisher needs Write only on its exchange. Two kinds of destination need Write themselves, because a message
could otherwise get around their ACLs:

* The queues that the default exchange reaches by name. For dead letters, `x-dead-letter-routing-key` is checked at the
  declaration. Without it, the declarer's permissions count for each letter.
* The topics of aliases. A dead letter needs the permission of its publisher, which its record names. It needs that of
  the declarer too, because a Kafka producer can write any name into a record.

A declarer has the permissions of today, and those that it had at the declaration (but see `earlier_rule`).

A subscriber must not stop a publisher, so a refused copy is left out if it is optional (`routing.ReachedQueue`).

With `odradek.amqp.authorization=queue`, the rule of release 0.4.0 applies instead: each queue needs today's permission
of the publisher, or for dead letters that of the declarer. `controller/amqp_authorization` chooses the rule.

Source: RabbitMQ's rabbit_channel.erl, for what it checks.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.amqp.arguments import queue_options
from odradek.node.amqp.errors import AmqpError, ReplyCode, named
from odradek.node.amqp.routing import ReachedQueue
from odradek.node.controller.amqp_authorization import AT_EXCHANGE
from odradek.node.gateway.call import CallPorts
from odradek.node.metadata.amqp_tables import AmqpExchangeRecord, AmqpQueueRecord
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.security.authorization.authorizer import WriteGrants
from odradek.proto.amqp.names import resource_name

log = logging.getLogger(__name__)
_warnings: Final = RateLimitedLog(log)


class RefusedQueue(NamedTuple):
    """A queue that a dead letter may not reach."""

    reached: ReachedQueue
    reason: str


def checks_each_queue(ports: CallPorts) -> bool:
    """Whether the rule of release 0.4.0 applies."""
    return ports.config().amqp_authorization != AT_EXCHANGE


def permitted_for_message(
    ports: CallPorts,
    publisher: RequestContext,
    exchange: AmqpExchangeRecord,
    routing_keys: Sequence[str],
    reached: Iterable[ReachedQueue],
) -> list[ReachedQueue]:
    """Return the queues that get a client's message. Raises AmqpError, and then none gets it."""
    if not exchange.name:
        # Also for a queue that does not exist, or a client in the wrong virtual host would get confirms.
        for name in routing_keys:
            key = resource_name(exchange.vhost, name)
            queue = ports.image().amqp_queues.get(key)
            _require(ports, publisher, named("queue", name, exchange.vhost), queue.topic if queue else key)
        return list(reached)
    _require_exchange(ports, publisher, exchange)
    is_earlier_rule = checks_each_queue(ports)
    permitted = []
    for one in reached:
        try:
            if one.queue.target_topic or (is_earlier_rule and not _is_generated(one.queue)):
                _require_queue(ports, publisher, one.queue)
        except AmqpError as refusal:
            if is_earlier_rule or not one.is_optional:
                raise
            log_left_out(one.queue.topic, str(refusal))
        else:
            permitted.append(one)
    return permitted


def permitted_for_letter(
    ports: CallPorts,
    publisher: RequestContext,
    source: AmqpQueueRecord,
    exchange: AmqpExchangeRecord,
    reached: Iterable[ReachedQueue],
) -> tuple[list[ReachedQueue], list[RefusedQueue]]:
    """Return the queues that get a dead letter of `source`, and those for which it must wait.

    No client could be told of a refusal. So an alias is optional wherever the exchange has another place for the
    letter, whoever has bound it."""
    permitted = []
    refused = []
    for one in reached:
        try:
            _check_letter(ports, publisher, source, exchange, one.queue)
        except AmqpError as refusal:
            refused.append(RefusedQueue(one, str(refusal)))
        else:
            permitted.append(one)
    if not exchange.name:
        return permitted, refused
    keepers = [one.queue for one in permitted if not one.is_optional]
    if any(not queue.target_topic for queue in keepers):
        permitted = [one._replace(is_optional=True) if one.queue.target_topic else one for one in permitted]
    if checks_each_queue(ports):
        return permitted, refused
    awaited = []
    for refused_queue in refused:
        if keepers or refused_queue.reached.is_optional:
            log_left_out(refused_queue.reached.queue.topic, refused_queue.reason)
        else:
            awaited.append(refused_queue)
    return permitted, awaited


def declarer_of(ports: CallPorts, queue: AmqpQueueRecord) -> RequestContext:
    return replace(ports.router.own, principal=queue.principal, client_host=queue.client_host, is_node=False)


def log_left_out(topic: str, reason: str) -> None:
    _warnings.warn(topic, "the topic %r gets no copy of an AMQP message: %s", topic, reason)


def _check_letter(
    ports: CallPorts,
    publisher: RequestContext,
    source: AmqpQueueRecord,
    exchange: AmqpExchangeRecord,
    queue: AmqpQueueRecord,
) -> None:
    declarer = declarer_of(ports, source)
    if checks_each_queue(ports):
        if exchange.name:
            _require_exchange(ports, declarer, exchange)
        if not (exchange.name and _is_generated(queue)):
            _require_queue(ports, declarer, queue)
    elif queue.target_topic:
        _require_for_letter(ports, declarer, source, queue)
        _require_for_letter(ports, publisher, source, queue)
    elif not exchange.name and queue_options(source.arguments).dead_letter_routing_key is None:
        _require_for_letter(ports, declarer, source, queue)


def _is_generated(queue: AmqpQueueRecord) -> bool:
    """Whether the node has named a queue, so that no ACL could name it in advance."""
    return queue.name.startswith("amq.") and not queue.target_topic


def _require_for_letter(
    ports: CallPorts, client: RequestContext, source: AmqpQueueRecord, queue: AmqpQueueRecord
) -> None:
    is_declarer = (client.principal, client.client_host) == (source.principal, source.client_host)
    at_declaration = WriteGrants(source.declarer_allowed, source.declarer_denied)
    if not (is_declarer and at_declaration.covers(queue.topic)):
        _require_queue(ports, client, queue)


def _require_exchange(ports: CallPorts, client: RequestContext, exchange: AmqpExchangeRecord) -> None:
    _require(ports, client, named("exchange", exchange.name, exchange.vhost), exchange.key)


def _require_queue(ports: CallPorts, client: RequestContext, queue: AmqpQueueRecord) -> None:
    _require(ports, client, named("queue", queue.name, queue.vhost), queue.topic)


def _require(ports: CallPorts, client: RequestContext, what: str, topic: str) -> None:
    if denial := ports.access.refusal(client, "basic.publish", Operation.WRITE, Resource.TOPIC, topic):
        text = f"write access to {what} refused: {denial.message}, '{topic}'"
        raise AmqpError(ReplyCode.ACCESS_REFUSED, text)
