"""What the channels of one AMQP connection share: the socket, the client's identity, and the limits on its speed."""

from __future__ import annotations

from abc import abstractmethod
from functools import partial
from typing import Final

from pamqp import commands

from odradek.node.amqp.errors import AmqpError, ReplyCode
from odradek.node.amqp.topology import ClientTopology
from odradek.node.api.amqp.frame_socket import FrameSocket
from odradek.node.api.amqp.frames import method_frame
from odradek.node.net.listener import SocketListener
from odradek.node.node import Node
from odradek.node.quotas.rules import QuotaType

PARTIAL_BYTES_MAX: Final = 64 * 1024 * 1024
CONSUMERS_MAX: Final = 10_000
_WAITING_BYTES_MAX: Final = 4 * 1024 * 1024
"""Reading stops while so much waits to be stored, or waits for an earlier method of its channel."""


class ClientLink(FrameSocket):
    """`topology` and `user` are set when the connection is open."""

    topology: ClientTopology
    user: str

    def __init__(self, node: Node, listener: SocketListener) -> None:
        super().__init__(listener)
        self.node = node
        self.service = node.amqp
        self.is_open = False
        """From `connection.open-ok` until either side begins to close."""
        self.capabilities: dict[str, object] = {}
        self.is_sent_away = False
        """Whether the node has closed it for a reason of its own, so that the client will want to come back."""
        self.adjusts_prefetch = False
        """Whether a prefetch count also applies to the consumers that its channel has already."""
        self.consumer_count = 0
        self.has_cancelled = False
        """Whether the client has cancelled a consumer of a queue."""
        self.published_bytes = 0
        self._is_throttled = False

    @abstractmethod
    def forget_channel(self, number: int) -> None: ...

    @abstractmethod
    def fail_channel(self, number: int, error: AmqpError) -> None:
        """Close a channel for an error that none of its methods has caused, and log that."""

    def takes_deliveries(self) -> bool:
        if not self.node.lease.is_held():  # its consumers may count as gone, and an exclusive one be replaced
            self.pause_while("lease", self._awaits_lease)
            return False
        return self.is_open and not (self.is_choked or self._is_throttled)

    def hold(self, size: int) -> None:
        """Count memory that the node frees by itself, or with a negative size, its end."""
        self.held_bytes += size
        if self.held_bytes - self.partial_bytes > _WAITING_BYTES_MAX:
            self.pause("backlog")
        elif size < 0:
            self.count_memory()
            self.resume("backlog")

    def room(self) -> int:
        """Return how much more `hold` may count before reading stops."""
        return _WAITING_BYTES_MAX - self.held_bytes + self.partial_bytes

    def hold_partial(self, size: int) -> None:
        """Count the memory of an incomplete message or of an open transaction. Raises AmqpError."""
        if self.partial_bytes + size > PARTIAL_BYTES_MAX:
            text = f"the incomplete messages and open transactions of a connection may have {PARTIAL_BYTES_MAX} bytes"
            raise AmqpError(ReplyCode.RESOURCE_ERROR, text)
        self.held_bytes += size
        self.partial_bytes += size
        self.count_memory()

    def block_if_full(self) -> None:
        """Stop reading a publisher while the node has no memory, unless only its further frames can free some."""
        memory, is_told = self.node.memory, bool(self.capabilities.get("connection.blocked"))

        def is_full() -> bool:
            if not (is_still := memory.used_bytes > memory.limit_bytes) and is_told and self.is_open:
                self.send(method_frame(0, commands.Connection.Unblocked))
            return is_still

        if memory.used_bytes > memory.limit_bytes and not self.partial_bytes and "memory" not in self.pauses:
            self.pause_while("memory", is_full)
            if is_told:
                self.send(method_frame(0, commands.Connection.Blocked, "low on memory"))

    def before_frames(self) -> None:
        # Other nodes may have stopped waiting for this one to learn of their bindings.
        if self.is_open and not self.node.lease.is_held():
            self.pause_while("lease", self._awaits_lease)

    def _awaits_lease(self) -> bool:
        if not self.node.lease.is_held():
            return self.is_open
        self.on_writable()  # which wakes the consumers
        return False

    def after_frames(self, seconds: float) -> None:
        published, self.published_bytes = self.published_bytes, 0
        if self.node.quotas.is_used and self.is_open:
            quotas, context = self.node.quotas, self.topology.context
            for quota, amount in (QuotaType.PRODUCE, published), (QuotaType.REQUEST, seconds):
                if amount and quotas.charge(context, quota, amount):
                    self.pause_while(quota.name, partial(self._is_above, quota))

    def _is_above(self, quota: QuotaType) -> bool:
        return self.is_open and self.node.quotas.delay_ms(self.topology.context, quota) > 0

    def send_deliveries(self, data: bytes) -> None:
        self.send(data, is_delivery=True)
        if self.node.quotas.is_used:
            self.node.quotas.charge(self.topology.context, QuotaType.FETCH, len(data))
            if not self._is_throttled:
                self._throttle()

    def _throttle(self) -> None:
        was_throttled, self._is_throttled = self._is_throttled, self._is_above(QuotaType.FETCH)
        if self._is_throttled:
            delay_ms = self.node.quotas.delay_ms(self.topology.context, QuotaType.FETCH)
            self.loop.call_later(min(delay_ms / 1000, 1), self._throttle)  # the quota may be raised
        elif was_throttled:
            self.on_writable()

    def obey_quotas(self) -> None:
        """Let a new connection wait like the client's earlier ones, or reconnecting would evade the quotas."""
        self._throttle()
        if self._is_above(QuotaType.PRODUCE):
            self.pause_while(QuotaType.PRODUCE.name, partial(self._is_above, QuotaType.PRODUCE))
