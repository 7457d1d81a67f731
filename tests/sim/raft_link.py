"""Raft's real transport on the simulated network, with an observer for what is sent.

In rough weather a batch may also be lost, doubled or overtaken before it enters its connection. That is worse than TCP,
and all that Raft asks for.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from tests.sim.network import Machine

from odradek.node.ports import OnAsk
from odradek.raft.ports import Batch
from odradek.raft.transport.tcp_transport import TcpTransport

OnSend = Callable[[int, int, Batch], None]
"""Gets the sender, the receiver and the batch."""


class RoughTransport(TcpTransport):
    """The transport of one process."""

    def __init__(
        self, machine: Machine, incarnation: int, on_send: OnSend, *args: Any, on_ask: OnAsk
    ) -> None:
        super().__init__(*args, on_ask=on_ask)
        self.incarnation = incarnation
        self._machine = machine
        self._on_send = on_send

    def send(self, to: int, batch: Batch) -> None:
        self._on_send(self.node_id, to, batch)
        network = self._machine.network
        if network.weather.loss or network.weather.repeat:
            network.send(self._machine, self._machine, partial(super().send, to, batch))
        else:
            super().send(to, batch)
