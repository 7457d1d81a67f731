"""The asyncio producer: batching, sending, retries and transactions. Start with `producer`, then `accumulator`."""

from odradek.client.producer.producer import Producer

__all__ = ["Producer"]
