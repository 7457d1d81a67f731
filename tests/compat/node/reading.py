"""Reads a whole partition of a single node with confluent-kafka."""

from __future__ import annotations

from tests.support.clients import confluent, wire
from tests.support.processes.servers import Server


def read_all(server: Server, topic: str, partition: int) -> dict[int, bytes]:
    """Offset -> value of everything in a partition."""
    with server.connect() as connection:
        (end,) = wire.list_offsets(connection, {topic: [partition]})
    consumer = confluent.consumer(server, f"auditor-{topic}-{partition}")
    confluent.assign(consumer, topic, [partition])
    messages = confluent.poll(consumer, end.offset)
    consumer.close()
    assert len(messages) == end.offset
    return {int(message.offset() or 0): bytes(message.value() or b"") for message in messages}
