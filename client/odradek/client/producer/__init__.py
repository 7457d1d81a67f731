"""The asyncio producer: batching, sending, retries and transactions. Start with `producer`, then `accumulator`."""

from odradek.client.producer.producer import Producer, ProducerSettings, log

__all__ = ["Producer", "ProducerSettings", "log"]
