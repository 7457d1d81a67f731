"""The asyncio consumer: its stream, buffered records, positions and commits. Start with `consumer`, then `state`.

`queue_consumer` is the consumer of a queue, which shares only `stream` with it.
"""

from odradek.client.consumer.consumer import Consumer

__all__ = ["Consumer"]
