"""What clients use of their quotas."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from enum import Enum

from odradek.node.app.context import RequestContext
from odradek.node.config import NodeConfig
from odradek.node.controller.image import MetadataImage


class Quota(Enum):
    PRODUCE = "producer_byte_rate"
    FETCH = "consumer_byte_rate"
    REQUEST = "request_percentage"
    MUTATION = "controller_mutation_rate"
    CONNECTION = "connection_creation_rate"


class Quotas:
    def __init__(
        self,
        config: Callable[[], NodeConfig],
        image: Callable[[], MetadataImage],
        monotonic_ms: Callable[[], int],
    ) -> None:
        self.throttled_ms: Counter[Quota] = Counter()

    def charge(self, context: RequestContext, quota: Quota, amount: float) -> int:
        """For how many milliseconds the client is throttled. `amount`: bytes, or seconds for REQUEST."""
        return 0

    def admit(self, client_host: str) -> int:
        """For how many milliseconds a new connection from that address is throttled."""
        return 0
