"""Tells a node whose machine or network has failed from one whose process is only busy.

The kernel of a paused process still acknowledges bytes and accepts connections. So this node asks its own kernel
whether it has had to repeat anything to another node. If so, it makes many connection attempts, because a lossy link
drops some. If all fail, the address is *unreachable*, and this node aborts its connections there. Raft then holds
elections, and requests that waited are sent to the new leaders. If an attempt succeeds, this node aborts only the
connections that TCP has put off for seconds.

Only Linux reports repetitions. Elsewhere a check begins when a connection has timed out and the next one fails.
"""

from __future__ import annotations

import asyncio
import errno
import logging
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from itertools import cycle, islice
from typing import Any, Final

from odradek.common.addresses import format_address
from odradek.node.net import names
from odradek.node.net.liveness import has_backed_off, is_established, is_repeating
from odradek.raft.ports import Address

ATTEMPTS: Final = 16
"""On a link that loses a fifth of its packets in each direction, all of them fail in one of ten million checks."""
_LOOK_S: Final = 0.25
_RECOVERY_S: Final = 0.5
"""How long one attempt to connect to an unreachable address waits."""
CLOSED_AFTER_S: Final = (0, 0.005, 0.02, 0.1)
"""The kernel closes the sockets of a killed process one by one."""
_OUT_OF_RESOURCES: Final = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
"""An attempt that fails so says nothing about the other node, which then counts as reachable."""

log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Route:
    """What this node knows of one address of another node."""

    transports: list[asyncio.Transport] = field(default_factory=list)
    """The connections to the address, oldest first."""
    resolved: Address | None = None
    """The IP address of the last connection. Checks use it, because a name server may fail while the node is well."""
    is_unreachable: bool = False
    has_aborted: bool = False
    """Whether this node has ended the last connections itself, so that the other process may still run."""
    check: asyncio.Task[None] | None = None

    def open_transports(self) -> list[asyncio.Transport]:
        self.transports = [one for one in self.transports if not one.is_closing()]
        return self.transports


class Reachability:
    """Watches the connections that this node opens to other nodes. A check of an address takes up to `check_ms`."""

    def __init__(self, check_ms: int, on_change: Callable[[], None]) -> None:
        self._check_s = check_ms / 1000
        self._on_change = on_change
        self._loop = asyncio.get_running_loop()
        self._routes: dict[Address, _Route] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._is_stopped = False

    def stop(self) -> None:
        self._is_stopped = True
        if self._timer is not None:
            self._timer.cancel()
        for route in self._routes.values():
            if route.check is not None:
                route.check.cancel()
        self._routes.clear()

    # -- from the dialer

    def on_connected(self, address: Address, transport: asyncio.Transport) -> None:
        peer = transport.get_extra_info("peername")
        if self._is_stopped or not peer:
            return
        route = self._routes.setdefault(address, _Route())
        route.open_transports().append(transport)
        route.resolved = (peer[0], peer[1])
        route.has_aborted = False
        if route.check is not None:
            route.check.cancel()
            route.check = None
        self._note_reachable(address, route)
        if self._timer is None:
            self._look_later()

    def on_failed(self, address: Address) -> None:
        """Check an address to which a connection could not be made."""
        if not self._is_stopped:
            self._suspect(address, self._routes.setdefault(address, _Route()))

    # -- questions

    @property
    def has_unreachable(self) -> bool:
        return any(route.is_unreachable for route in self._routes.values())

    @property
    def has_silent(self) -> bool:
        """Whether an unreachable node has left its connections open. One whose process has ended closes them."""
        return any(route.is_unreachable and route.has_aborted for route in self._routes.values())

    @property
    def has_only_ended(self) -> bool:
        """Whether nodes are unreachable, and all of them have closed their connections."""
        return self.has_unreachable and not self.has_silent

    def is_unreachable(self, address: Address) -> bool:
        """Whether the last check of an address has failed. Asking also tries it again, in the background."""
        route = self._routes.get(address)
        if route is None or not route.is_unreachable:
            return False
        if route.check is None:
            self._start(route, self._recover(address, route))
        return True

    def resolved(self, address: Address) -> Address:
        """Return the IP address at which this node has last connected to an address, or else the address itself."""
        route = self._routes.get(address)
        return address if route is None or route.resolved is None else route.resolved

    async def accepts(self, address: Address) -> bool:
        """Check now whether an address accepts a connection."""
        return await accepts_connections(self.resolved(address), self._check_s)

    async def has_closed_all(self, address: Address) -> bool:
        """Whether the other side has closed all connections to an address, as the kernel does for an ended process."""
        route = self._routes.get(address, _Route())
        for pause_s in CLOSED_AFTER_S:
            await asyncio.sleep(pause_s)
            if not any(map(is_established, route.transports)):
                return not route.has_aborted
        return False

    # -- inside

    def _look_later(self) -> None:
        # Just after a multiple of the interval, the node's other timers are awake too.
        now_s = self._loop.time()
        self._timer = self._loop.call_at(now_s - now_s % _LOOK_S + _LOOK_S + 0.001, self._look)

    def _look(self) -> None:
        """Ask the kernel about one connection to each address. Its keepalive makes even an idle one tell."""
        self._timer = None
        for address, route in self._routes.items():
            transports = route.transports
            if transports and transports[0].is_closing():
                transports = route.open_transports()
            if not transports:
                continue
            if self._timer is None:
                self._look_later()
            if is_repeating(transports[0].get_extra_info("socket")):
                self._suspect(address, route)

    def _suspect(self, address: Address, route: _Route) -> None:
        if route.check is None and not route.is_unreachable:
            self._start(route, self._check(address, route))

    def _start(self, route: _Route, work: Coroutine[Any, Any, None]) -> None:
        def forget(task: asyncio.Task[None]) -> None:
            if route.check is task:
                route.check = None

        route.check = self._loop.create_task(work)
        route.check.add_done_callback(forget)

    async def _check(self, address: Address, route: _Route) -> None:
        if await self.accepts(address):
            for transport in route.open_transports():
                if has_backed_off(transport.get_extra_info("socket")):
                    route.has_aborted = True
                    transport.abort()
            return
        silent = route.open_transports()
        if silent and not is_repeating(silent[0].get_extra_info("socket")):
            return  # only new connections fail, as with a full table in a firewall
        route.is_unreachable = True
        if silent:
            log.warning("the node at %s has become unreachable", format_address(*address))
            route.has_aborted = True
        for transport in silent:
            transport.abort()
        self._on_change()

    async def _recover(self, address: Address, route: _Route) -> None:
        # By name, because a machine may return with another address.
        targets = await _resolve(address)
        if await _accepts_one(targets, len(targets), _RECOVERY_S):
            route.resolved = None
            self._note_reachable(address, route)

    def _note_reachable(self, address: Address, route: _Route) -> None:
        if route.is_unreachable:
            route.is_unreachable = False
            log.debug("the node at %s is reachable again", format_address(*address))
            self._on_change()


async def accepts_connections(address: Address, within_s: float) -> bool:
    """Whether an address accepts one of `ATTEMPTS` connections, which are spread over `within_s`."""
    try:
        async with asyncio.timeout(within_s):
            targets = await _resolve(address)
    except TimeoutError:
        return False
    return await _accepts_one(targets, ATTEMPTS, within_s)


async def _resolve(address: Address) -> list[Address]:
    """Return the IP addresses of a host, each with the port. Empty if it has none."""
    try:
        return await names.resolve(address)
    except OSError:
        return []


async def _accepts_one(targets: Sequence[Address], count: int, within_s: float) -> bool:
    """Begin `count` connection attempts at even intervals, and return as soon as one succeeds.

    The attempts are counted and not timed, so that a pause of this process does not use them up."""
    accepted: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    attempts = []
    try:
        for target in islice(cycle(targets), count):
            attempts.append(asyncio.create_task(_attempt(target, accepted)))
            await asyncio.wait([accepted], timeout=within_s / count)
            if accepted.done():
                return True
        return False
    finally:
        for attempt in attempts:
            attempt.cancel()


async def _attempt(target: Address, accepted: asyncio.Future[None]) -> None:
    try:
        transport, _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, *target)
    except OSError as error:
        if error.errno not in _OUT_OF_RESOURCES:
            return
    else:
        transport.abort()
    if not accepted.done():
        accepted.set_result(None)
