"""A port of AMQP, or of SQS and SNS, on which the supervisor of `--processes` listens for all processes.

It offers each connection to the next process in turn (`net/handoff`), and never reads from one: TLS, logins and limits
are the process's job. A process declines if it is not in service, or has reached a connection limit. If all do, one of
them must take the connection, and refuses the client. A process that does not answer in time loses its offers, and gets
no more until it has answered a probe.

Each receive and delete of SQS waits for a coordinator shard. So the controller of a large host gets a connection of
that port only if no other process can take it. AMQP needs the shards less often, and gains more from that core.

Processes that accept from one inherited socket get very unequal shares. With `SO_REUSEPORT` a frozen process would keep
its share, and a second node could bind the port unnoticed.

The cost is a hop between processes for most messages, because a connection's process seldom leads its queue. One busy
queue can lose by that, so `odradek.processes.spread.connections=false` keeps all connections in the first process.
Quotas and connection limits count for each process. So the supervisor keeps no count that a dead process could spoil.
"""

from __future__ import annotations

import errno
import logging
import socket
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from itertools import count
from typing import Final

from odradek.common.addresses import format_address
from odradek.common.clock import monotonic
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.config.listeners import AMQP_LISTENER, AWS_LISTENER, cannot_listen
from odradek.node.net.handoff import (
    OFFERS_MAX,
    HandoffKind,
    HandoffMessage,
    handoff_pair,
    received_handoffs,
    send_handoff,
)
from odradek.node.net.listener import keep_accepted_alive
from odradek.storage.disk import descriptors

ANSWER_S: Final = 0.5
"""How long a process may take to answer an offer."""
RETRY_S: Final = 0.1
"""The pause after the system had no descriptor or no memory for a connection."""
_SPARE_DESCRIPTORS: Final = 64
"""What the supervisor needs at least for the ports themselves, and for connections on their way."""

log = logging.getLogger(__name__)


class _TakerState(Enum):
    """Whether a process gets offers."""

    CLOSED = auto()
    """The process is starting, stopping or dead."""
    READY = auto()
    SILENT = auto()
    """The process has yet to answer a probe."""


@dataclass(slots=True)
class _Arrival:
    """An accepted connection that no process has taken yet."""

    connection: socket.socket
    declined_by: set[int] = field(default_factory=set)
    due_s: float = 0.0
    """When the answer to its latest offer is late."""


@dataclass(slots=True)
class _Taker:
    """One process, with both ends of its socket pair and its unanswered offers by number, oldest first."""

    node_id: int
    ours: socket.socket
    theirs: socket.socket
    state: _TakerState = _TakerState.CLOSED
    offers: dict[int, _Arrival] = field(default_factory=dict)
    may_have_clients: bool = False

    @property
    def due_s(self) -> float | None:
        if self.state is not _TakerState.READY or not self.offers:
            return None
        return next(iter(self.offers.values())).due_s


class SharedPort:
    """Listens from when the first process is ready. Unless it is required, it takes a free port if its own is in use.

    No method blocks. The caller waits for `readers` until `due_s`, and then calls `advance`. Raises ConfigError."""

    def __init__(
        self, name: str, node_ids: Sequence[int], backlog: int, *, is_required: bool, spares_first: bool
    ) -> None:
        self.name = name
        self.host = ""
        self.port = 0
        self._backlog = backlog
        self._is_required = is_required
        self._setting = f"odradek.{name.lower()}.listener"
        self._first_id = node_ids[0]
        self._spares_first = spares_first
        self._takers = {node_id: _Taker(node_id, *handoff_pair()) for node_id in node_ids}
        self._turns = deque(self._takers.values())
        self._sockets: list[socket.socket] = []
        self._is_listening = False
        self._is_draining = False
        self._waiting: deque[_Arrival] = deque()
        self._numbers = count()
        self._retry_s: float | None = None
        self._failures = RateLimitedLog(log)

    @property
    def address(self) -> str:
        return format_address(self.host, self.port)

    def open(self, host: str, port: int) -> bool:
        """Bind the sockets without listening yet, and return whether that has worked."""
        for one in port, 0:
            try:
                self._sockets = _bind(host, one)
            except OSError as error:
                address = format_address(host, one)
                if self._is_required:
                    raise cannot_listen(address, self._setting, error) from None
                log.info("the %s listener cannot have %s: %s", self.name, address, error.strerror)
            else:
                self.host = host
                self.port = self._sockets[0].getsockname()[1]
                return True
        return False

    def inlet_of(self, node_id: int) -> socket.socket:
        """In a forked process: return its end of its socket pair, and close its copies of all other sockets."""
        for bound in self._sockets:
            bound.close()
        for arrival in self._waiting:
            arrival.connection.close()
        for taker in self._takers.values():
            for arrival in taker.offers.values():
                arrival.connection.close()
            taker.ours.close()
            if taker.node_id != node_id:
                taker.theirs.close()
        return self._takers[node_id].theirs

    def drain(self) -> None:
        """Stop listening, and have the processes close their clients. `is_drained` tells when they have."""
        self._is_draining = True
        self._is_listening = False
        for bound in self._sockets:
            bound.close()
        for taker in self._takers.values():
            if taker.state is not _TakerState.CLOSED:
                taker.state = _TakerState.CLOSED
                send_handoff(taker.ours, HandoffMessage(HandoffKind.DRAIN))

    @property
    def is_drained(self) -> bool:
        return not any(taker.may_have_clients for taker in self._takers.values())

    def close(self) -> None:
        """Stop listening, and close the connections that no process has taken."""
        for bound in self._sockets:
            bound.close()
        for taker in self._takers.values():
            self._on_closed(taker)
        while self._waiting:
            self._waiting.pop().connection.close()

    @property
    def readers(self) -> dict[socket.socket, Callable[[], None]]:
        """The sockets to wait for, each with the function to call when it is readable."""
        readers: dict[socket.socket, Callable[[], None]] = {
            taker.ours: partial(self._read_answers, taker) for taker in self._takers.values()
        }
        if self._is_listening and not self._waiting and self._retry_s is None:
            readers |= {bound: partial(self._accept, bound) for bound in self._sockets}
        return readers

    @property
    def due_s(self) -> float | None:
        """The time of `monotonic` at which `advance` has work although no socket was readable."""
        times = [self._retry_s, *(taker.due_s for taker in self._takers.values())]
        return min((one for one in times if one is not None), default=None)

    def advance(self, now_s: float) -> None:
        """Take back the offers that are not answered in time, and offer the waiting connections."""
        if self._retry_s is not None and self._retry_s <= now_s:
            self._retry_s = None
        for taker in self._takers.values():
            if taker.due_s is not None and taker.due_s <= now_s:
                self._take_back(taker)
                self._probe(taker)
        while self._waiting and self._retry_s is None and self._place(self._waiting[0], now_s):
            self._waiting.popleft()

    def on_exit(self, node_id: int) -> None:
        """Note that a process has ended. What it has not taken goes to the others."""
        taker = self._takers[node_id]
        self._read_answers(taker)
        self._on_closed(taker)
        taker.may_have_clients = False

    def _listen(self) -> None:
        try:
            for bound in self._sockets:
                bound.listen(self._backlog)
        except OSError as error:  # another program has bound the same address meanwhile
            if self._is_required or error.errno != errno.EADDRINUSE:
                raise cannot_listen(self.address, self._setting, error) from None
            for bound in self._sockets:
                bound.close()
            if not self.open(self.host, 0):
                raise cannot_listen(self.address, self._setting, error) from None
            self._listen()
            for taker in self._takers.values():
                if taker.state is not _TakerState.CLOSED:
                    self._probe(taker)  # which tells it the new port
        self._is_listening = True

    def _accept(self, bound: socket.socket) -> None:
        while len(self._waiting) < OFFERS_MAX:
            # The supervisor needs the last descriptors to restart a process.
            if scarce := descriptors.refusal(descriptors.lowest_free()):
                self._pause(f"cannot accept a connection: {scarce}", monotonic())
                return
            try:
                connection, _ = bound.accept()
            except (BlockingIOError, ConnectionAbortedError):
                return
            except OSError as error:
                self._pause(f"cannot accept a connection: {error.strerror}", monotonic())
                return
            with suppress(OSError):  # macOS refuses this if the client has left already
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._waiting.append(_Arrival(connection))

    def _pause(self, reason: str, now_s: float) -> None:
        self._failures.warn(reason, "the %s listener %s", self.name, reason)
        self._retry_s = now_s + RETRY_S

    def _place(self, arrival: _Arrival, now_s: float) -> bool:
        """Offer a connection to the next process, or close it if none runs. Returns False if it has to wait."""
        if all(taker.state is _TakerState.CLOSED for taker in self._turns):
            arrival.connection.close()  # a start may take long, and the client may know another host
            return True
        ready = [taker for taker in self._turns if taker.state is _TakerState.READY]
        if self._spares_first:
            ready.sort(key=lambda taker: taker.node_id == self._first_id)
        untried = [taker for taker in ready if taker.node_id not in arrival.declined_by]
        taker = next((one for one in untried or ready if len(one.offers) < OFFERS_MAX), None)
        if taker is None:
            return False
        kind = HandoffKind.OFFER if untried else HandoffKind.LAST_OFFER
        number = next(self._numbers)
        self._turns.remove(taker)
        self._turns.append(taker)
        if not send_handoff(taker.ours, HandoffMessage(kind, number, arrival.connection)):
            self._pause("cannot pass a connection on: the system has no room for it", now_s)
            return False
        arrival.due_s = now_s + ANSWER_S
        taker.offers[number] = arrival
        taker.may_have_clients = True
        return True

    def _read_answers(self, taker: _Taker) -> None:
        for answer in received_handoffs(taker.ours):
            match answer.kind:
                case HandoffKind.TAKEN | HandoffKind.DECLINED if answer.number not in taker.offers:
                    pass  # the offer counted as lost, and an error here would end the whole host
                case HandoffKind.TAKEN:
                    taker.offers.pop(answer.number).connection.close()
                case HandoffKind.DECLINED:
                    self._on_declined(taker, taker.offers.pop(answer.number))
                case HandoffKind.OPENED if not self._is_draining:
                    self._on_opened(taker)
                case HandoffKind.READY if taker.state is _TakerState.SILENT:
                    taker.state = _TakerState.READY
                    self._withdraw(taker)  # answers come in order, so these offers were lost on the way
                case HandoffKind.CLOSED:
                    self._on_closed(taker)
                case HandoffKind.DRAINED:
                    taker.may_have_clients = False

    def _on_declined(self, taker: _Taker, arrival: _Arrival) -> None:
        if taker.node_id in arrival.declined_by:  # it was the last offer
            arrival.connection.close()
        else:
            arrival.declined_by.add(taker.node_id)
            self._waiting.append(arrival)

    def _on_opened(self, taker: _Taker) -> None:
        if taker.node_id == self._first_id and not self._is_listening:
            self._listen()
        self._probe(taker)

    def _on_closed(self, taker: _Taker) -> None:
        taker.state = _TakerState.CLOSED
        self._take_back(taker)
        self._withdraw(taker)

    def _withdraw(self, taker: _Taker) -> None:
        self._waiting.extend(taker.offers.values())
        taker.offers.clear()

    def _take_back(self, taker: _Taker) -> None:
        """Read the offers that a process has not read, and let their connections wait again."""
        for unread in received_handoffs(taker.theirs):
            if unread.connection is not None:
                unread.connection.close()
            is_offer = unread.kind in (HandoffKind.OFFER, HandoffKind.LAST_OFFER)
            if is_offer and unread.number in taker.offers:
                self._waiting.append(taker.offers.pop(unread.number))

    def _probe(self, taker: _Taker) -> None:
        taker.state = _TakerState.SILENT
        send_handoff(taker.ours, HandoffMessage(HandoffKind.PROBE, self.port))


def open_shared_ports(config: NodeConfig) -> list[SharedPort]:
    """Bind the ports that the processes of a host share. `config` is that of the first. Raises ConfigError."""
    if not config.spreads_connections:
        return []
    _check_descriptors(config)
    backlog = config.socket_listen_backlog_size
    ports = []
    for name, address, is_required in (
        (AMQP_LISTENER, config.amqp_listener, config.amqp_required),
        (AWS_LISTENER, config.aws_listener, config.aws_required),
    ):
        if address is not None:
            spares_first = name == AWS_LISTENER and config.is_left_to_coordinators
            port = SharedPort(
                name, config.process_ids, backlog, is_required=is_required, spares_first=spares_first
            )
            if port.open(*address):
                ports.append(port)
    return ports


def _check_descriptors(config: NodeConfig) -> None:
    """Raise ConfigError unless the supervisor can have its link to each process, and a socket pair for each port."""
    port_count = sum(one is not None for one in (config.amqp_listener, config.aws_listener))
    process_count = len(config.process_ids)
    needed = descriptors.count() + process_count * (1 + 2 * port_count) + _SPARE_DESCRIPTORS
    missing = needed - descriptors.limit()
    if missing > 0:
        raise ConfigError(
            f"{process_count} processes need {missing} more open files than the limit allows: raise ulimit -Hn"
            " (LimitNOFILE in systemd), or run fewer processes"
        )


def _bind(host: str, port: int) -> list[socket.socket]:
    """Bind a socket for each address of `host`, as the event loop does for a single process. Raises OSError."""
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    sockets: list[socket.socket] = []
    failure = OSError(errno.EADDRNOTAVAIL, "the host has no address")
    try:
        for family, kind, protocol, _, address in dict.fromkeys(found):
            try:
                bound = socket.socket(family, kind, protocol)
            except OSError as error:  # such as IPv6 on a system without it
                failure = error
                continue
            sockets.append(bound)
            bound.setblocking(False)
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            keep_accepted_alive(bound)
            bound.bind(address)
    except OSError:
        for bound in sockets:
            bound.close()
        raise
    if not sockets:
        raise failure
    return sockets
