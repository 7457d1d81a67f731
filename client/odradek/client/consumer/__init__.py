"""The asyncio consumer: its stream, buffered records, positions and commits. Start with `consumer`, then `state`.

`credit` decides how many records are fetched in advance, and a loop over the consumer takes them from a `loan`.
`queue_consumer` is the consumer of a queue, which shares only `stream` and `loan` with it.
"""

from odradek.client.consumer.consumer import Consumer

__all__ = ["Consumer"]
