"""Publishes the dead messages of a queue to its dead-letter exchange, with their history in the header `x-death`.

`share/dead_letters` finishes a message only after that. The letters are written with the permissions of the client that
has declared the queue, or its arguments could reach any other.

If letters go to the default exchange, the declaring user needs Write on the queue in `x-dead-letter-routing-key`, or
without that argument on the new queue. Without it letters can reach any queue, so no other user can take over by
redeclaring.

Source: RabbitMQ's "Dead Letter Exchanges", and RabbitMQ 4.2, observed.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from dataclasses import replace
from typing import Final

from odradek.node.amqp.arguments import queue_options
from odradek.node.amqp.errors import AmqpError
from odradek.node.amqp.messages import AmqpMessage, changed, message_of
from odradek.node.amqp.publishing import destinations_of
from odradek.node.amqp.routing import ExchangeRouter, find_exchange
from odradek.node.amqp.writer import MessageWriter, RecordCopy
from odradek.node.gateway.call import CallPorts
from odradek.node.metadata.amqp_tables import AmqpQueueRecord
from odradek.node.share.ports import DeadMessage
from odradek.node.share.queue import EXCEEDED, EXPIRED
from odradek.proto.amqp.tables import (
    Table,
    array_field,
    field_of,
    read_array,
    read_table,
    table_field,
    value_of,
)
from odradek.proto.kafka.record_batch import Record

_REASONS: Final = {EXPIRED: "expired", EXCEEDED: "delivery_limit"}
_REJECTED: Final = "rejected"
_PASSED_HEADER: Final = "amqp.passed"


async def publish_dead(
    ports: CallPorts,
    router: ExchangeRouter,
    writer: MessageWriter,
    queue: AmqpQueueRecord,
    dead: list[DeadMessage],
) -> None:
    """Write letters, and set the `problem` of each that must wait."""
    options = queue_options(queue.arguments)
    name = options.dead_letter_exchange or ""
    unrouted = f"the dead-letter exchange '{name}' leads to no queue" if options.keeps_unrouted else ""
    if (exchange := find_exchange(ports.image(), queue.vhost, name)) is None:
        for one in dead:
            one.problem = unrouted
        return
    context = replace(
        ports.router.own, principal=queue.principal, client_host=queue.client_host, is_node=False
    )
    by_partition: dict[tuple[str, int], list[tuple[DeadMessage, RecordCopy]]] = defaultdict(list)
    for one in dead:
        record, reason = one.record, _REASONS.get(one.reason, _REJECTED)
        letter, keys = letter_of(message_of(record, queue.name), queue, reason, ports.wall_ms())
        passed = [] if reason == _REJECTED else _passed(record, queue)
        reached = router.route(ports.image(), exchange, keys, letter.content.headers).queues.values()
        one.problem = "" if reached or one.written_to else unrouted
        queues = [found for found in reached if found[0].key.encode() not in passed]
        try:
            copies = writer.copies_of(
                letter, destinations_of(ports, context, exchange, queues, letter.routing_key)
            )
        except AmqpError as refusal:
            one.problem, copies = str(refusal), []
        for to, (now_ms, key, body, headers), size in copies:
            own = [(_PASSED_HEADER, b" ".join(passed))] if passed and not to.is_alias else []
            copy = RecordCopy(to, (now_ms, key, body, [*headers, *own]), size + sum(map(len, passed)))
            if (to.topic, to.partition) not in one.written_to:
                by_partition[to.topic, to.partition].append((one, copy))
    writes = [writer.write_all([copy for _, copy in some], is_dead=True) for some in by_partition.values()]
    for partition, failure in zip(by_partition, await asyncio.gather(*writes), strict=True):
        for one, _ in by_partition[partition]:
            if failure:
                one.problem = failure
            else:
                one.written_to.add(partition)


def _passed(record: Record, queue: AmqpQueueRecord) -> list[bytes]:
    """Return the queues in which a message has died since a client published or rejected it.

    It would circle by itself if it came to one again. `x-death` cannot tell, because clients publish it too."""
    return [*(dict(record.headers).get(_PASSED_HEADER) or b"").split(), queue.key.encode()]


def letter_of(
    message: AmqpMessage, queue: AmqpQueueRecord, reason: str, now_ms: int
) -> tuple[AmqpMessage, list[str]]:
    """Return a dead letter, and its routing keys."""
    options, content = queue_options(queue.arguments), message.content
    properties, headers = dict(content.properties), dict(content.headers)
    copies = value_of(headers.get("CC"))
    keys = [message.routing_key.decode(errors="surrogateescape")]
    keys += (key for key in copies if isinstance(key, str)) if isinstance(copies, list) else ()
    death = {
        "count": field_of(1),
        "reason": field_of(reason),
        "queue": field_of(queue.name),
        "time": b"T" + (now_ms // 1000).to_bytes(8),
        "exchange": field_of(message.exchange),
        "routing-keys": array_field(map(field_of, keys)),
    }
    if (expiration := properties.pop("expiration", None)) is not None:
        death["original-expiration"] = field_of(expiration)
    deaths = _with_death(headers.get("x-death", b"V"), death)
    headers["x-death"] = array_field(map(table_field, deaths))
    for name in ("reason", "queue", "exchange"):
        headers.setdefault(f"x-first-death-{name}", death[name])
        headers[f"x-last-death-{name}"] = death[name]
    routing_key = message.routing_key
    if options.dead_letter_routing_key is not None:
        keys = [options.dead_letter_routing_key]
        routing_key = keys[0].encode(errors="surrogateescape")
        headers.pop("CC", None)
    exchange = (options.dead_letter_exchange or "").encode(errors="surrogateescape")
    return AmqpMessage(exchange, routing_key, changed(content, properties, headers), message.body), keys


def _with_death(field: bytes, death: Table) -> list[Table]:
    """Return the deaths of a message, the latest first. One in the same queue for the same reason is counted up."""
    earlier = read_array(field[5:]) if field.startswith(b"A") else []
    deaths = [death]
    for one in (read_table(one[5:]) for one in earlier if one.startswith(b"F")):
        count = value_of(one.get("count"))
        if (one.get("queue"), one.get("reason")) != (death["queue"], death["reason"]):
            deaths.append(one)
        elif type(count) is int and 0 < count < 2**62:
            deaths[0] = one | {"count": field_of(count + 1)}
    return deaths
