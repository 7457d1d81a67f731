"""The outgoing gRPC connection to one Raft peer: connects, makes the handshake, and writes the queued messages.

The link reconnects with a growing back-off, and at once when the peer connects to this node. One write combines all
queued messages up to a limit. Forwarded Kafka requests use the same connection, so they notice a break at once too.
Messages that were queued when a stream broke are dropped, because the peer may be another process by then. Each attempt
has its own gRPC channel: otherwise gRPC shares one back-off per address in the process, which cannot be cut short.
"""

import asyncio
import logging
import re
from collections.abc import Callable
from contextlib import nullcontext, suppress
from typing import Any, Final

import grpc
import grpc.aio

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.raft.core.messages import Message
from odradek.raft.ports import Address, Batch, CannotBeAskedError, NotAskedError, Relay
from odradek.raft.transport.handshake import HandshakeRequest, HandshakeResponse, given_up
from odradek.raft.transport.limits import BATCHES_PER_RECEIPT, WANTS_RECEIPTS, TransportLimits
from odradek.raft.transport.message_codec import (
    MalformedBatchError,
    decode_answer,
    decode_handshake_response,
    encode_ask,
    encode_batch,
    encode_handshake,
    weigh,
)
from odradek.raft.transport.peer_addresses import PeerAddresses
from odradek.raft.transport.send_queue import SendQueue

logger = logging.getLogger(__name__)

METHOD: Final = "/odradek.proto.v1.RaftTransportService/Exchange"
ASK_METHOD: Final = "/odradek.proto.v1.RaftTransportService/Ask"
UNREACHABLE_AFTER_FAILURES: Final = 8
"""A warning is logged only after this many failed attempts in a row (about 5 s), because nodes start at different
times."""


class _LinkBrokenError(Exception):
    """A stream to a peer ended or could not be opened. `is_refusal`: the peer rejected this node. `is_given_up`: it did
    so permanently, because the cluster continued without this node."""

    def __init__(self, reason: str, is_refusal: bool = False, is_given_up: bool = False) -> None:
        super().__init__(reason)
        self.is_refusal = is_refusal
        self.is_given_up = is_given_up


class PeerLink:
    """Keeps a gRPC stream to one Raft peer open, sends messages on it, and reports each connect and disconnect."""

    def __init__(
        self,
        peer: int,
        addresses: PeerAddresses,
        limits: TransportLimits,
        relay: Relay | None,
        handshake_for: Callable[[int], HandshakeRequest],
        on_up: Callable[[HandshakeResponse], None],
        on_down: Callable[[int], None],
        on_given_up: Callable[[str], None],
    ) -> None:
        self.peer = peer
        self.addresses = addresses
        self._channel: grpc.aio.Channel | None = None
        """The channel of the stream; None while it is down."""
        self._last_failure = "it has not answered yet"
        self._relay = relay
        self._handshake_for = handshake_for
        self._on_up, self._on_down, self._on_given_up = on_up, on_down, on_given_up
        self._limits = limits
        self._queue: SendQueue[tuple[int, Message]] = SendQueue(
            limits.queue_bytes_max, limits.queue_messages_max
        )
        self._lost_before = 0
        self._loop = asyncio.get_running_loop()
        self._work = asyncio.Event()
        self._dial_now = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._attempt_task: asyncio.Task[_LinkBrokenError] | None = None
        self._was_up = False
        self._last_refusal = ""
        self._refusals = RateLimitedLog(logger)

    @property
    def address(self) -> Address:
        """The address at which the peer is connected, or else the one that is being tried."""
        return self.addresses.current

    @property
    def is_up(self) -> bool:
        """Whether the stream is open and the peer has accepted the handshake."""
        return self._channel is not None

    @property
    def lost_messages(self) -> int:
        """The number of messages dropped since the start, because the peer was unreachable or too slow."""
        return self._queue.lost

    def start(self) -> None:
        assert self._task is None, f"the link to node {self.peer} runs already"
        self._task = self._loop.create_task(self._run(), name=f"raft-link-{self.peer}")

    def take_down(self) -> None:
        """If the link is up, mark it as down, drop the queued messages and report the disconnect."""
        if self.is_up:
            self._channel = None
            self._queue.clear()
            self._on_down(self.peer)

    async def stop(self) -> None:
        self.take_down()
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])

    def send(self, batch: Batch) -> None:
        """Queue messages for the peer. If the queue is full, the oldest are dropped."""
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
        self._work.set()

    async def ask(self, frame: bytes, timeout_ms: int) -> bytes:
        """Send a Kafka request to the peer and return the response. Raises NotAskedError if it surely had no effect."""
        host, port = self.address
        channel = self._channel
        if channel is None:
            raise NotAskedError(f"node {self.peer} is not reachable at {host}:{port}: {self._last_failure}")
        method: Any = channel.unary_unary(ASK_METHOD)
        call = method(encode_ask(self._handshake_for(self.peer), frame), timeout=timeout_ms / 1000)
        answer = self._loop.create_task(_outcome(call))
        try:
            # Why not awaited itself: gRPC cancels the call when the channel is closed, which is no reason to end the
            # task that asks.
            await asyncio.wait([answer])
            if answer.cancelled():
                raise ConnectionResetError(f"the connection to node {self.peer} at {host}:{port} broke")
            return decode_answer(answer.result())
        except grpc.aio.AioRpcError as error:
            raise _failure_of(error, f"node {self.peer} at {host}:{port}") from None
        except MalformedBatchError as error:
            raise ConnectionResetError(f"node {self.peer} at {host}:{port}: {error}") from None
        finally:
            answer.cancel()

    def dial_now(self) -> None:
        """Skip the back-off and connect now, because the peer has shown that it is alive."""
        self._dial_now.set()

    def on_told(self, address: Address) -> None:
        """Note the address that the peer announced in its handshake, and try it if the link is down."""
        if self.addresses.on_told(address, is_connected=self.is_up):
            self._restart_dial()

    def redial(self) -> None:
        """Close the stream and connect to the configured address again, to learn which process answers there."""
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
            finally:
                self._attempt_task = None
                if not attempt.done():  # this link is being stopped
                    attempt.cancel()
                    await asyncio.wait([attempt])
            # Cancelled but not stopped: `redial`.
            is_redialled = attempt.cancelled()
            broken = _LinkBrokenError("it is being connected again") if is_redialled else attempt.result()
            failures = 1 if self._was_up else failures + 1
            self._last_failure = str(broken)
            if not self._was_up and not is_redialled:
                self._log_failure(broken, failures)
                self.addresses.on_failure()
            if broken.is_given_up:
                self._on_given_up(str(broken))
            # A refusal lasts until an operator changes a setting, so retry it slowly.
            is_slow = broken.is_refusal and not self._was_up
            await self._pause(self._limits.retry_max_ms if is_slow else self._limits.retry_ms(failures))

    async def _pause(self, pause_ms: int) -> None:
        try:
            async with asyncio.timeout(pause_ms / 1000):
                await self._dial_now.wait()
        except TimeoutError:
            return

    def _log_failure(self, broken: _LinkBrokenError, failures: int) -> None:
        host, port = self.address
        if self.address != self.addresses.configured:
            return  # a fallback address, whose failure is not worth a log line
        if broken.is_refusal:
            if str(broken) != self._last_refusal:
                logger.error(
                    "node %d at %s:%d rejects the connection of this node: %s", self.peer, host, port, broken
                )
            self._last_refusal = str(broken)
        elif failures >= UNREACHABLE_AFTER_FAILURES:
            self._refusals.warn(
                "",
                "node %d is not reachable at %s:%d, its address in the metadata or in controller.quorum.voters: %s",
                self.peer,
                host,
                port,
                broken,
            )

    # -- one stream

    async def _attempt(self) -> _LinkBrokenError:
        """Connect to the peer, send until the stream ends, and return why it ended. Even a bug ends only this stream.
        The error is not raised, because nobody would retrieve it if the link is stopped at that moment."""
        try:
            async with self._relay.proxy_to(self.address) if self._relay else nullcontext() as proxy:
                return await self._run_stream(proxy)
        except _LinkBrokenError as broken:
            return broken
        except OSError as error:
            reason = "connection refused" if isinstance(error, ConnectionRefusedError) else str(error)
            return _LinkBrokenError(reason or "no answer", is_refusal=isinstance(error, PermissionError))
        except Exception as error:
            logger.exception("the connection to node %d failed", self.peer)
            return _LinkBrokenError(repr(error))

    async def _run_stream(self, proxy: tuple[str, str] | None) -> _LinkBrokenError:
        """Connect and send until the stream breaks, and return why. Raises _LinkBrokenError if it cannot connect."""
        way: list[tuple[str, Any]]
        if proxy is None:  # the environment's HTTP proxy is not meant for the other nodes
            target, way = _target(self.address), [("grpc.enable_http_proxy", 0)]
        else:
            target, way = f"dns:///{proxy[1]}", [("grpc.http_proxy", proxy[0])]
        channel = grpc.aio.insecure_channel(target, options=_options(self._limits) + way)
        try:
            call: Any = channel.stream_stream(METHOD)(metadata=(WANTS_RECEIPTS,))
            response = await self._shake_hands(call)
            try:
                self._begin(channel, response)
                broken = await self._write_all(call)
                logger.info("the connection to node %d broke: %s", self.peer, broken)
                return broken
            finally:
                self.take_down()
        finally:
            await channel.close()

    async def _shake_hands(self, call: Any) -> HandshakeResponse:
        handshake = self._handshake_for(self.peer)
        try:
            async with asyncio.timeout(self._limits.handshake_timeout_ms / 1000):
                await call.write(encode_handshake(handshake))
                answer = await call.read()
            if answer is grpc.aio.EOF:
                raise _LinkBrokenError("it closed the connection without an answer")
            response = decode_handshake_response(answer)
        except TimeoutError:
            raise _LinkBrokenError(f"no answer in {self._limits.handshake_timeout_ms} ms") from None
        except (grpc.aio.AioRpcError, asyncio.InvalidStateError, MalformedBatchError) as error:
            raise await _reason(call, error) from error
        if response.node_id != self.peer:
            raise _LinkBrokenError(f"node {response.node_id} answers there", is_refusal=True)
        if response.history != handshake.history and not handshake.is_blank:
            # The peer runs an earlier release, which does not compare the lineage of logs.
            raise _LinkBrokenError(given_up(self.peer), is_refusal=True)
        return response

    def _begin(self, channel: grpc.aio.Channel, response: HandshakeResponse) -> None:
        self._channel = channel
        self._was_up = True
        self.addresses.on_answer()
        self._last_refusal = ""
        self._queue.drop_older(self._now_ms() - self._limits.queue_age_ms_max)
        self._lost_before = self._queue.lost
        logger.info("connected to node %d at %s:%d", self.peer, *self.address)
        if self.address != self.addresses.configured:
            logger.warning(
                "node %d is not at %s:%d, its address in controller.quorum.voters, but at %s:%d: correct the setting",
                self.peer,
                *self.addresses.configured,
                *self.address,
            )
        self._on_up(response)

    async def _write_all(self, call: Any) -> _LinkBrokenError:
        """Write the queued messages until the stream breaks, and return the reason.

        Each batch costs the peer several turns of its event loop, but gRPC's flow control counts only bytes. So the
        peer acknowledges every few batches, and sending pauses when two acknowledgements are due: batches then grow.
        """
        call.add_done_callback(lambda _: self._work.set())
        queue, work, write_bytes_max = self._queue, self._work, self._limits.write_bytes_max
        written = receipts = 0

        async def count_receipts() -> None:
            nonlocal receipts
            with suppress(grpc.aio.AioRpcError):  # the writer reports it
                while await call.read() is not grpc.aio.EOF:
                    receipts += 1
                    work.set()

        counting = self._loop.create_task(count_receipts())
        try:
            while not call.done():
                may_write = not receipts or written < (receipts + 1) * BATCHES_PER_RECEIPT
                if may_write and (batch := queue.take(write_bytes_max)):
                    written += 1
                    await call.write(encode_batch(batch))
                    continue
                if not queue:
                    self._lost_before = queue.lost
                work.clear()
                await work.wait()
        except (grpc.aio.AioRpcError, asyncio.InvalidStateError) as error:
            return await _reason(call, error)
        finally:
            counting.cancel()
        return await _reason(call, None)

    def _now_ms(self) -> int:
        return int(self._loop.time() * 1000)


#: Patterns in gRPC's own error texts, and plain words for each. Any other text comes from the peer.
_LIBRARY_TEXTS: Final = (
    ("Connection refused", "connection refused"),
    ("DNS resolution failed", "the name of its host cannot be resolved"),
    ("imed out|Timeout", "no answer"),
    ("Cancelling all calls", "it is shutting down"),
    (
        "Stream removed|Socket closed|from Core|GOAWAY|Connection reset|Broken pipe|all addresses",
        "the connection broke",
    ),
)


def _plain(details: str) -> str:
    return next((words for pattern, words in _LIBRARY_TEXTS if re.search(pattern, details)), details)


async def _reason(call: Any, error: BaseException | None) -> _LinkBrokenError:
    """Return an error that says in plain words why a gRPC call ended."""
    if not call.done():
        return _LinkBrokenError(str(error))
    code: grpc.StatusCode = await call.code()
    details = _plain(await call.details() or code.name)
    is_given_up = code is grpc.StatusCode.DATA_LOSS
    return _LinkBrokenError(details, is_given_up or code is grpc.StatusCode.FAILED_PRECONDITION, is_given_up)


async def _outcome(call: Any) -> bytes:
    answer: bytes = await call
    return answer


def _failure_of(error: grpc.aio.AioRpcError, peer: str) -> Exception:
    """Translate the gRPC status of a failed request into an exception of `GrpcTransport.ask`."""
    text = f"{peer}: {_plain(error.details() or error.code().name)}"
    if error.code() is grpc.StatusCode.UNIMPLEMENTED:
        return CannotBeAskedError(text)
    if error.code() in (grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.INVALID_ARGUMENT):
        return NotAskedError(text)
    if error.code() is grpc.StatusCode.DEADLINE_EXCEEDED:
        return TimeoutError(f"{peer} did not answer in time")
    return ConnectionResetError(text)


def _target(address: Address) -> str:
    host, port = address
    return f"dns:///[{host}]:{port}" if ":" in host else f"dns:///{host}:{port}"


def _options(limits: TransportLimits) -> list[tuple[str, Any]]:
    return [
        ("grpc.max_send_message_length", limits.message_bytes_max),
        ("grpc.max_receive_message_length", limits.message_bytes_max),
        ("grpc.keepalive_time_ms", limits.keepalive_ms),
        ("grpc.keepalive_timeout_ms", limits.keepalive_timeout_ms),
        ("grpc.http2.ping_timeout_ms", limits.keepalive_timeout_ms),
        ("grpc.http2.max_pings_without_data", 0),
        ("grpc.enable_retries", 0),
        ("grpc.use_local_subchannel_pool", 1),  # no back-off shared with earlier attempts
    ]
