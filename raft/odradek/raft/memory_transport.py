"""A Raft transport inside one process, for tests, simulation and examples."""

import asyncio

from odradek.raft.host import RaftHost
from odradek.raft.ports import Batch


class MemoryNetwork:
    """Delivers Raft messages between hosts in one process: in order, from the event loop, and unless a link is cut.
    Pass it to each host as its transport, and `connect` each host once it has started."""

    def __init__(self, delay_ms: int = 0) -> None:
        self.delay_ms = delay_ms
        self._hosts: dict[int, RaftHost] = {}
        self._cut: set[tuple[int, int]] = set()

    def connect(self, host: RaftHost) -> None:
        """Deliver to `host` from now on; it replaces an earlier host of the same node."""
        self._hosts[host.node_id] = host

    def disconnect(self, node_id: int) -> None:
        self._hosts.pop(node_id, None)

    def cut(self, *sides: set[int]) -> None:
        """Partition the network: drop the messages between the sides, until `repair`."""
        self._cut = {
            (a, b) for one in sides for other in sides if one is not other for a in one for b in other
        }

    def repair(self) -> None:
        self._cut = set()

    def send(self, to: int, batch: Batch) -> None:
        asyncio.get_running_loop().call_later(self.delay_ms / 1000, self._deliver, to, tuple(batch))

    def _deliver(self, to: int, batch: Batch) -> None:
        host = self._hosts.get(to)
        if host is not None and (batch[0][1].sender, to) not in self._cut:
            host.receive(batch)
