"""The proxy's links: each listens on a port, and changes or closes its connections together."""

from __future__ import annotations

import asyncio

from odradek.jepsen.proxy.behaviour import Behaviour
from odradek.jepsen.proxy.exchange import LinkState
from odradek.jepsen.proxy.relay import Conduit, End

#: How long closing a link waits for the held requests and replays that it releases.
CLOSE_TIMEOUT_S = 2.0


class Link:
    """A listening port of the proxy whose connections are forwarded to one target."""

    def __init__(self, target: tuple[str, int], behaviour: Behaviour) -> None:
        self._target = target
        self._state = LinkState(behaviour)
        self._server: asyncio.Server | None = None
        self._conduits: set[Conduit] = set()
        self._none_left = asyncio.Event()
        self._ordinal = 0

    async def open(self, address: str) -> int:
        """Listen on a free port and return it."""
        loop = asyncio.get_running_loop()
        self._server = await loop.create_server(self._accept, address, 0, backlog=512)
        return int(self._server.sockets[0].getsockname()[1])

    def _accept(self) -> End:
        self._ordinal += 1
        self._state.counts["connections"] += 1
        conduit = Conduit(self._state, self._ordinal, self._target, self._on_closed)
        self._conduits.add(conduit)
        return conduit.client

    def _on_closed(self, conduit: Conduit) -> None:
        self._conduits.discard(conduit)
        if not self._conduits:
            self._none_left.set()

    def change(self, behaviour: Behaviour) -> None:
        """Change the behaviour of new and open connections, resetting those that cannot switch."""
        self._state.change(behaviour)
        for conduit in list(self._conduits):
            if not conduit.change():
                self._state.counts["reset_by_change"] += 1

    def reset(self, *, deliver: bool) -> None:
        """Reset all open connections. With `deliver`, held requests still reach the target, at once."""
        for conduit in list(self._conduits):
            if deliver:
                conduit.release()
            else:
                conduit.abort()

    def counts(self) -> dict[str, int]:
        """Return the link's counters, and the number of current connections as `open`."""
        return {**self._state.counts, "open": len(self._conduits)}

    async def close(self, *, deliver: bool) -> dict[str, int]:
        """Close the port and all connections, and return the counters. With `deliver`, held requests arrive first."""
        if self._server is not None:
            self._server.close()
        if deliver and self._conduits:
            self._none_left.clear()
            for conduit in list(self._conduits):
                conduit.release()
            try:
                async with asyncio.timeout(CLOSE_TIMEOUT_S):
                    await self._none_left.wait()
            except TimeoutError:
                self._state.counts["not_ended_in_time"] += len(self._conduits)
        for conduit in list(self._conduits):
            conduit.end()
        return self.counts()
