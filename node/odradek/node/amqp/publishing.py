"""Finds where a message goes, and checks that its publisher may write there.

A message is copied to each of its queues when it is published. A declaration therefore waits until all live brokers
know it, and a node without its lease routes nothing.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.node.amqp.arguments import queue_options
from odradek.node.amqp.errors import AmqpError, ReplyCode, named
from odradek.node.amqp.messages import Destination
from odradek.node.gateway.call import CallPorts
from odradek.node.metadata.amqp_tables import AmqpExchangeRecord, AmqpQueueRecord
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.partitioner import partition_for


def destinations_of(
    ports: CallPorts,
    context: RequestContext,
    exchange: AmqpExchangeRecord,
    queues: Iterable[tuple[AmqpQueueRecord, bool]],
    routing_key: bytes,
) -> list[Destination]:
    """Return the partitions of the queues of a `Routed`. Raises AmqpError, and then no queue gets the message."""

    def require(kind: str, name: str, key: str) -> None:
        if denial := ports.access.refusal(context, "basic.publish", Operation.WRITE, Resource.TOPIC, key):
            text = f"write access to {named(kind, name, exchange.vhost)} refused: {denial.message}"
            raise AmqpError(ReplyCode.ACCESS_REFUSED, f"{text}, '{key}'")

    if exchange.name:
        require("exchange", exchange.name, exchange.key)
    found = []
    for queue, is_delayed in queues:
        # No ACL can name a subscriber's generated queue in advance.
        if not (exchange.name and queue.name.startswith("amq.")) or queue.target_topic:
            require("queue", queue.name, queue.topic)
        topic = ports.image().topics_by_name[queue.topic]
        partition = partition_for(routing_key, len(topic.partitions)) if queue.target_topic else 0
        options, config = queue_options(queue.arguments), ports.log_config(topic.name)
        found.append(
            Destination(topic.name, partition, options, config, bool(queue.target_topic), is_delayed)
        )
    return found
