"""Serves the connections that other nodes have opened: their handshakes, Raft messages and Kafka requests.

Only the newest connection of each peer stays open. Nothing is delivered before the handshake is accepted, or after the
connection was closed. The sender of every message is taken to be the node that made the handshake.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import lru_cache, partial

from odradek.raft.ports import Batch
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
from odradek.raft.transport.handshake import HandshakeRefusal, HandshakeRequest, HandshakeResponse
from odradek.raft.transport.limits import TransportLimits
from odradek.raft.transport.message_codec import (
    REPEATED_BYTES_MAX,
    MalformedBatchError,
    decode_batch,
    decode_handshake,
    encode_handshake_response,
)

logger = logging.getLogger(__name__)

_decode_repeated = lru_cache(16)(decode_batch)


class IncomingConnections:
    """Passes the handshakes, messages and Kafka requests of other nodes to callbacks, and sends back the responses."""

    def __init__(
        self,
        node_id: int,
        limits: TransportLimits,
        on_handshake: Callable[[HandshakeRequest, str], HandshakeResponse | HandshakeRefusal],
        on_batch: Callable[[Batch], None],
        on_ask: Callable[[bytes], Awaitable[bytes]],
    ) -> None:
        self._node_id = node_id
        self._on_handshake, self._on_batch, self._on_ask = on_handshake, on_batch, on_ask
        self._limits = limits
        self._new: dict[SocketConnection, asyncio.TimerHandle] = {}
        """The connections whose handshake has not arrived, with its timeout."""
        self._accepted: dict[int, tuple[SocketConnection, int]] = {}
        """By node id: the peer's connection, and the random id of its process."""
        self._asked: set[asyncio.Task[None]] = set()

    def add(self, connection: SocketConnection, source: str) -> None:
        """Serve a new connection from the address `source`."""
        timeout_s, silent = self._limits.handshake_timeout_ms / 1000, ConnectionEnd("no handshake arrived")
        self._new[connection] = asyncio.get_running_loop().call_later(timeout_s, connection.close, silent)
        connection.on_frame = partial(self._on_first_frame, connection, source)
        connection.ended.add_done_callback(lambda _: self._forget(connection))

    def close(self, node_id: int, reason: str) -> None:
        """Close the connection of the peer with this node id, if there is one."""
        if (accepted := self._accepted.pop(node_id, None)) is not None:
            accepted[0].close(ConnectionEnd(reason))

    def close_all(self, reason: str) -> None:
        for node_id in self.sources:
            self.close(node_id, reason)
        for connection in self._new:
            connection.close(ConnectionEnd(reason))

    def incarnation_of(self, node_id: int) -> int | None:
        """Return the random id of the peer process that is connected under this node id, if any."""
        return self._accepted[node_id][1] if node_id in self._accepted else None

    @property
    def sources(self) -> tuple[int, ...]:
        """The ids of the nodes that are connected."""
        return tuple(self._accepted)

    def _forget(self, connection: SocketConnection) -> None:
        if (timer := self._new.pop(connection, None)) is not None:
            timer.cancel()
        self._accepted = {peer: one for peer, one in self._accepted.items() if one[0] is not connection}

    def _on_first_frame(
        self, connection: SocketConnection, source: str, kind: int, _: int, payload: bytes
    ) -> None:
        self._new.pop(connection).cancel()
        try:
            handshake = decode_handshake(payload if kind == HANDSHAKE else b"")
            answer = self._on_handshake(handshake, source)
        except MalformedBatchError as error:
            connection.close(ConnectionEnd(f"invalid handshake: {error}"))
            return
        except Exception:  # such as a disk that cannot store the caller's history
            logger.exception("the handshake of %s could not be processed", source)
            connection.close(ConnectionEnd("it had an internal error"))
            return
        if isinstance(answer, HandshakeRefusal):
            connection.close(ConnectionEnd(answer.sentence, not answer.is_passing, answer.is_given_up))
            return
        self.close(handshake.node_id, "a newer connection of the same node replaced this one")
        self._accepted[handshake.node_id] = connection, handshake.incarnation
        connection.on_frame = partial(self._on_frame, connection, handshake.node_id)
        connection.send(HANDSHAKE, 0, encode_handshake_response(answer))

    def _on_frame(
        self, connection: SocketConnection, sender: int, kind: int, number: int, payload: bytes
    ) -> None:
        try:
            if kind == BATCH:
                decode = _decode_repeated if len(payload) <= REPEATED_BYTES_MAX else decode_batch
                self._on_batch(decode(payload, sender, self._node_id))
            elif kind == ASK and len(self._asked) >= self._limits.requests_max:
                connection.send(NOT_DONE, number, b"it is serving too many requests")
            elif kind == ASK:
                # The request is carried out to its end, even if the connection breaks.
                task = asyncio.create_task(self._answer(connection, number, payload))
                self._asked.add(task)
                task.add_done_callback(self._asked.discard)
        except MalformedBatchError as error:
            logger.error("node %d sent an invalid Raft message: %s", sender, error)
            connection.close(ConnectionEnd(f"invalid Raft message: {error}"))
        except Exception:  # a bug costs this connection, and the peer opens another
            logger.exception("messages from node %d could not be processed", sender)
            connection.close(ConnectionEnd("it had an internal error"))

    async def _answer(self, connection: SocketConnection, number: int, request: bytes) -> None:
        try:
            kind, payload = ANSWER, await self._on_ask(request)
        except ValueError as error:
            kind, payload = NOT_DONE, str(error).encode()
        except Exception:
            logger.exception("a request of another controller failed")
            kind, payload = MAYBE_DONE, b"it had an internal error"
        if len(payload) > self._limits.message_bytes_max:
            kind, payload = MAYBE_DONE, b"its response of %d bytes is too large" % len(payload)
        connection.send(kind, number, payload)
