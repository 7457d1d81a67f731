"""The consumer: its stream to a node, buffered records, positions and commits. Start with `consumer`, then `state`."""

from odradek.client.consumer.consumer import Callback, Consumer, ConsumerSettings

__all__ = ["Callback", "Consumer", "ConsumerSettings"]
