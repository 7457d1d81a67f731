"""Makes the records that store a message in the queues that it reaches, for `queues/publishing`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.node.amqp.errors import AmqpError, precondition_failed
from odradek.node.amqp.messages import AmqpMessage, Destination, entry_of
from odradek.node.gateway.call import CallPorts
from odradek.node.queues.publishing.batch import RecordCopy
from odradek.node.queues.publishing.writer import log_left_out

_OVERHEAD_BYTES: Final = 512
"""More than a record needs besides its body and properties, and about what it takes in memory while it waits."""


class MessageCopier:
    """Copies published messages and dead letters. The test broker has a subclass that follows its clock."""

    def __init__(self, ports: CallPorts) -> None:
        self._ports = ports

    def copies_of(self, message: AmqpMessage, destinations: Sequence[Destination]) -> list[RecordCopy]:
        """Raises AmqpError for a message that a topic would refuse, because that would fail its whole batch.

        If the destination is optional, its copy is left out instead."""
        now_ms = self._ports.wall_ms()
        content = message.content
        if content.eta_ms and not self._ports.config().amqp_hold_tasks:
            message = message._replace(content=content._replace(eta_ms=0))
        body_bytes = len(message.body)
        other_bytes = len(content.encoded) + len(message.routing_key) + _OVERHEAD_BYTES
        copies = []
        for to in destinations:
            queue = to.queue
            # The record for an alias has the headers and the routing key more than once.
            size = body_bytes + len(to.publisher) + (3 * other_bytes if queue.is_alias else other_bytes)
            try:
                if size > queue.max_message_bytes:
                    limit = f"max.message.bytes={queue.max_message_bytes} of the topic '{queue.topic}'"
                    raise precondition_failed(f"message size {body_bytes} and its properties exceed {limit}")
                # Whoever creates a topic can leave it in this state, in which it makes producers wait.
                if (
                    queue.is_optional
                    and queue.is_alias
                    and self._ports.image().is_being_restored(queue.topic)
                ):
                    raise precondition_failed("it is being restored")
                copies.append(RecordCopy(queue, entry_of(message, to, now_ms), size))
            except AmqpError as refusal:
                if not queue.is_optional:
                    raise
                log_left_out(queue.topic, str(refusal))
        return copies
