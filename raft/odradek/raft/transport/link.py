"""The outgoing connection to one Raft peer: connects, makes the handshake, and writes messages and requests.

The link reconnects with a growing back-off, and at once when the peer connects to this node. Messages are queued only
while it is down or the peer does not keep up. Those that were queued when a connection broke are dropped, because the
peer may be another process by then. Forwarded Kafka requests use the same connection, so they notice a break at once.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any, Final

from odradek.common.addresses import format_address
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.raft.core.messages import Heartbeat, HeartbeatResponse, Message
from odradek.raft.ports import Address, Batch, NotAskedError
from odradek.raft.transport.connection import (
    ANSWER,
    ASK,
    BATCH,
    HANDSHAKE,
    MAYBE_DONE,
    NOT_DONE,
    ConnectionEnd,
    SocketConnection,
)
from odradek.raft.transport.handshake import HandshakeRequest, HandshakeResponse
from odradek.raft.transport.limits import TransportLimits
from odradek.raft.transport.message_codec import (
    REPEATED_BYTES_MAX,
    MalformedBatchError,
    decode_handshake_response,
    encode_batch,
    encode_handshake,
    weigh,
)
from odradek.raft.transport.peer_addresses import PeerAddresses
from odradek.raft.transport.send_queue import SendQueue

logger = logging.getLogger(__name__)

Dial = Callable[[Address], Awaitable[SocketConnection]]
"""Opens a connection to a peer within a limited time. Raises OSError, and PermissionError if the peer refuses it."""
UNREACHABLE_AFTER_FAILURES: Final = 8
"""A warning is logged only after this many failed attempts in a row (about 5 s), because nodes start at different
times."""
_HEARTBEATS: Final = (Heartbeat, HeartbeatResponse)
_TIMED_OUT: Final = -2
_ERRORS: Final = {
    _TIMED_OUT: TimeoutError,
    NOT_DONE: NotAskedError,
    MAYBE_DONE: ConnectionResetError,
}


class PeerLink:
    """Keeps a connection to one Raft peer open, sends messages on it, and reports each connect and disconnect."""

    def __init__(
        self,
        peer: int,
        addresses: PeerAddresses,
        limits: TransportLimits,
        dial: Dial,
        handshake_for: Callable[[int], HandshakeRequest],
        on_up: Callable[[HandshakeResponse], None],
        on_down: Callable[[int], None],
        on_given_up: Callable[[str], None],
    ) -> None:
        self.peer = peer
        self.addresses = addresses
        self._connection: SocketConnection | None = None
        """None until the peer has accepted the handshake, and while the link is down."""
        self._last_failure = "it has not answered yet"
        self._dial = dial
        self._handshake_for = handshake_for
        self._on_up, self._on_down, self._on_given_up = on_up, on_down, on_given_up
        self._limits = limits
        self._queue: SendQueue[tuple[int, Message]] = SendQueue(
            limits.queue_bytes_max, limits.queue_messages_max
        )
        self._lost_before = 0
        self._loop = asyncio.get_running_loop()
        self._asked: dict[int, asyncio.Future[tuple[int, bytes]]] = {}
        """By number, the requests that wait for the kind and the payload of their outcome."""
        self._number = 0
        self._repeated: deque[tuple[Batch, bytes]] = deque(maxlen=4)
        """The last shared heartbeats and responses, with their encodings. An idle node sends the same all the time."""
        self._dial_now = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._attempt_task: asyncio.Task[ConnectionEnd] | None = None
        self._was_up = False
        self._last_refusal = ""
        self._refusals = RateLimitedLog(logger)

    @property
    def address(self) -> Address:
        """The address at which the peer is connected, or else the one that is being tried."""
        return self.addresses.current

    @property
    def is_up(self) -> bool:
        """Whether the connection is open and the peer has accepted the handshake."""
        return self._connection is not None

    @property
    def lost_messages(self) -> int:
        """The number of messages dropped since the start, because the peer was unreachable or too slow."""
        return self._queue.lost

    def start(self) -> None:
        assert self._task is None, f"the link to node {self.peer} runs already"
        self._task = self._loop.create_task(self._run(), name=f"raft-link-{self.peer}")

    def take_down(self) -> None:
        """If the link is up, mark it as down, drop what waits for it and report the disconnect."""
        if self.is_up:
            self._connection = None
            self._queue.clear()
            for number in self._asked:
                self._on_frame(MAYBE_DONE, number, b"the connection broke")
            self._on_down(self.peer)

    async def stop(self) -> None:
        self.take_down()
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])
            self.take_down()  # a handshake may have ended meanwhile

    def send(self, batch: Batch) -> None:
        """Send messages to the peer, or queue them. If the queue is full, the oldest are dropped."""
        connection = self._connection
        if connection is not None and connection.is_writable:
            data = self._encode(batch)
            if len(data) <= self._limits.message_bytes_max:
                connection.send(BATCH, 0, data)
                return
        queue, now_ms = self._queue, self._now_ms()
        lost = queue.lost
        for item in batch:
            weight = weigh(item[1])
            if weight > self._limits.message_bytes_max:
                logger.error(
                    "a Raft message of %d bytes for node %d exceeds the limit of %d bytes and is dropped",
                    weight,
                    self.peer,
                    self._limits.message_bytes_max,
                )
                continue
            queue.put(item, weight, now_ms)
        if self.is_up and queue.lost > lost == self._lost_before:
            # Logged once, until the queue is empty again.
            logger.warning("node %d is too slow: the oldest Raft messages for it are dropped", self.peer)
        self._write_queued()

    def _encode(self, batch: Batch) -> bytes:
        first = batch[0][1]
        if not isinstance(first, _HEARTBEATS) or first.read_round:
            return encode_batch(batch)
        for known, data in self._repeated:
            if known == batch:
                return data
        data = encode_batch(batch)
        if len(data) <= REPEATED_BYTES_MAX:
            self._repeated.appendleft((batch, data))
        return data

    async def ask(self, frame: bytes, timeout_ms: int) -> bytes:
        """Send a Kafka request to the peer and return the response. Raises NotAskedError if it surely had no effect."""
        address = format_address(*self.address)
        connection = self._connection
        if connection is None:
            raise NotAskedError(f"node {self.peer} is not reachable at {address}: {self._last_failure}")
        if len(frame) > self._limits.message_bytes_max:
            raise NotAskedError(f"a request of {len(frame)} bytes is too large for node {self.peer}")
        if connection.unsent_bytes() > self._limits.queue_bytes_max:
            raise NotAskedError(f"node {self.peer} at {address} has not read the earlier requests")
        number = self._number = (self._number + 1) & 0xFFFFFFFF
        outcome: asyncio.Future[tuple[int, bytes]] = self._loop.create_future()
        self._asked[number] = outcome
        timer = self._loop.call_later(
            timeout_ms / 1000, self._on_frame, _TIMED_OUT, number, b"no answer in time"
        )
        try:
            connection.send(ASK, number, frame)
            kind, payload = await outcome
        finally:
            timer.cancel()
            del self._asked[number]
        if kind != ANSWER:
            raise _ERRORS[kind](f"node {self.peer} at {address}: {payload.decode(errors='replace')}")
        return payload

    def dial_now(self) -> None:
        """Skip the back-off and connect now, because the peer has shown that it is alive."""
        self._dial_now.set()

    def on_told(self, address: Address) -> None:
        """Note the address that the peer announced in its handshake, and try it if the link is down."""
        if self.addresses.on_told(address, is_connected=self.is_up):
            self._restart_dial()

    def redial(self) -> None:
        """Close the connection and connect to the configured address again, to learn which process answers there."""
        self.addresses.start_over()
        self._restart_dial()

    def _restart_dial(self) -> None:
        self._dial_now.set()
        if self._attempt_task is not None:
            self._attempt_task.cancel()

    # -- the loop of attempts

    async def _run(self) -> None:
        failures = 0
        while True:
            self._dial_now.clear()
            self._was_up = False
            attempt = self._loop.create_task(self._attempt())
            self._attempt_task = attempt
            try:
                await asyncio.wait([attempt])
            except asyncio.CancelledError:  # this link is being stopped
                attempt.cancel()
                await asyncio.wait([attempt])
                raise
            self.take_down()
            # Cancelled but not stopped: `redial`.
            is_redialled = attempt.cancelled()
            broken = ConnectionEnd("it is being connected again") if is_redialled else attempt.result()
            failures = 1 if self._was_up else failures + 1
            self._last_failure = broken.reason
            if not self._was_up and not is_redialled:
                self._log_failure(broken, failures)
                self.addresses.on_failure()
            if broken.is_given_up:
                self._on_given_up(broken.reason)
            # A refusal lasts until an operator changes a setting, so retry it slowly.
            is_slow = broken.is_refusal and not self._was_up
            await self._pause(self._limits.retry_max_ms if is_slow else self._limits.retry_ms(failures))

    async def _pause(self, pause_ms: int) -> None:
        try:
            async with asyncio.timeout(pause_ms / 1000):
                await self._dial_now.wait()
        except TimeoutError:
            return

    def _log_failure(self, broken: ConnectionEnd, failures: int) -> None:
        address = format_address(*self.address)
        if self.address != self.addresses.configured:
            return  # a fallback address, whose failure is not worth a log line
        if broken.is_refusal:
            if broken.reason != self._last_refusal:
                logger.error(
                    "node %d at %s rejects the connection of this node: %s",
                    self.peer,
                    address,
                    broken.reason,
                )
            self._last_refusal = broken.reason
        elif failures >= UNREACHABLE_AFTER_FAILURES:
            self._refusals.warn(
                "",
                "node %d is not reachable at %s, its address in the metadata or in controller.quorum.voters: %s",
                self.peer,
                address,
                broken.reason,
            )

    # -- one connection

    async def _attempt(self) -> ConnectionEnd:
        """Connect to the peer, send until the connection ends, and return why. Even a bug ends only this connection."""
        try:
            connection = await self._dial(self.address)
            try:
                return await self._use(connection)
            finally:
                connection.close(ConnectionEnd("this node closed the connection"))
        except MalformedBatchError as error:
            return ConnectionEnd(f"invalid handshake: {error}")
        except OSError as error:
            reason = "connection refused" if isinstance(error, ConnectionRefusedError) else str(error)
            return ConnectionEnd(reason or "no answer", is_refusal=isinstance(error, PermissionError))
        except Exception as error:
            logger.exception("the connection to node %d failed", self.peer)
            return ConnectionEnd(repr(error))

    async def _use(self, connection: SocketConnection) -> ConnectionEnd:
        handshake, timeout_ms = self._handshake_for(self.peer), self._limits.handshake_timeout_ms
        answer: asyncio.Future[bytes] = self._loop.create_future()

        def on_first_frame(kind: int, _: int, payload: bytes) -> None:
            connection.on_frame = self._on_frame
            answer.set_result(payload if kind == HANDSHAKE else b"")

        connection.on_frame = on_first_frame
        connection.send(HANDSHAKE, 0, encode_handshake(handshake))
        either: list[asyncio.Future[Any]] = [answer, connection.ended]
        await asyncio.wait(either, timeout=timeout_ms / 1000, return_when=asyncio.FIRST_COMPLETED)
        if connection.ended.done():
            return connection.ended.result()
        if not answer.done():
            return ConnectionEnd(f"no answer in {timeout_ms} ms")
        response = decode_handshake_response(answer.result())
        if response.node_id != self.peer:
            return ConnectionEnd(f"node {response.node_id} answers there", is_refusal=True)
        self._begin(connection, response)
        end = await asyncio.shield(connection.ended)
        logger.info("the connection to node %d broke: %s", self.peer, end.reason)
        return end

    def _begin(self, connection: SocketConnection, response: HandshakeResponse) -> None:
        self._connection = connection
        self._was_up = True
        self.addresses.on_answer()
        self._last_refusal = ""
        self._queue.drop_older(self._now_ms() - self._limits.queue_age_ms_max)
        self._lost_before = self._queue.lost
        logger.info("connected to node %d at %s", self.peer, format_address(*self.address))
        if self.address != self.addresses.configured:
            logger.warning(
                "node %d is not at %s, its address in controller.quorum.voters, but at %s: correct the setting",
                self.peer,
                format_address(*self.addresses.configured),
                format_address(*self.address),
            )
        connection.on_writable = self._write_queued
        self._write_queued()
        self._on_up(response)

    def _write_queued(self) -> None:
        """Write queued messages while the connection takes them, so that a writable one has none waiting."""
        connection, queue = self._connection, self._queue
        while queue and connection is not None and connection.is_writable:
            connection.send(BATCH, 0, encode_batch(queue.take(self._limits.write_bytes_max)))
        if not queue:
            self._lost_before = queue.lost

    def _on_frame(self, kind: int, number: int, payload: bytes) -> None:
        outcome = self._asked.get(number)
        if outcome is not None and not outcome.done() and (kind == ANSWER or kind in _ERRORS):
            outcome.set_result((kind, payload))

    def _now_ms(self) -> int:
        return int(self._loop.time() * 1000)
