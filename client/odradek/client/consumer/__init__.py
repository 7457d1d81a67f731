"""The asyncio consumer: its stream, buffered records, positions and commits. Start with `consumer`, then `state`."""

from odradek.client.consumer.consumer import (
    IDLE_RELEASE_S,
    SLOW_REBALANCE_S,
    Callback,
    Consumer,
    ConsumerSettings,
    log,
)

__all__ = ["IDLE_RELEASE_S", "SLOW_REBALANCE_S", "Callback", "Consumer", "ConsumerSettings", "log"]
