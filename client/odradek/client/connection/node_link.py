"""The client's connection to one address, on which it has asked the node for its cluster id and node id.

A gRPC channel would reconnect by itself: to whatever listens at the address by then, with the certificates that it was
made with, and after a failed DNS lookup with a backoff of up to two minutes. So each channel serves one connection, and
the link opens a new channel for the next.

This is also the one place that refuses a node which is too old for this client. Such a node would ignore the fields
that it does not know, and so give a wrong result without an error.

The cost is one more round trip for each connection. A node of another cluster also sees the login of that first call.
"""

from __future__ import annotations

import asyncio
import logging
import re
from typing import TYPE_CHECKING, Any, Final

import grpc
import grpc.aio

from odradek.client.connection.refusals import REFUSED, Refusals
from odradek.client.connection.rpc import GrpcRequest, ResponseT, Rpc, rpc_of
from odradek.client.errors import AuthenticationError, OdradekError, from_rpc, from_status, unavailable
from odradek.client.network import wrong_port
from odradek.client.network.channel_options import SETUP_TIMEOUT_MS, options_for
from odradek.client.network.keepalive import Keepalive
from odradek.client.network.proxies import proxy_advice
from odradek.client.network.tcp_timeout import TimeoutShortener
from odradek.client.runtime import forking
from odradek.client.runtime.timeouts import GrpcTimeout
from odradek.client.security import Security
from odradek.common.windows import let_grpc_outlive_this_loop
from odradek.proto.call_metadata import CLUSTER_ID_KEY
from odradek.v1.cluster_service_pb2 import GetClusterRequest, GetClusterResponse

if TYPE_CHECKING:
    from collections.abc import Callable

    Stream = grpc.aio.StreamStreamCall[GrpcRequest[ResponseT], ResponseT]
    _Unary = grpc.aio.UnaryUnaryMultiCallable[GrpcRequest[ResponseT], ResponseT]

CallMetadata = tuple[tuple[str, str], ...]

OTHER_CLUSTER: Final = "INCONSISTENT_CLUSTER_ID"
TOO_OLD: Final = "UNSUPPORTED_VERSION"
SILENCE_S: Final = 3.0
"""A new channel that has neither connected nor failed after this time is logged. A DNS lookup can take much longer."""
HEAD_START_S: Final = 0.3
"""How long a call waits for a new connection before it tries another address as well."""
RETRY_S: Final = 0.1
"""The shortest pause between two attempts to connect. The callers add their own backoff."""
SPARE_RETRY_S: Final = 1.0
"""The pause between two attempts to connect while calls can use another address."""
OLDEST_RELEASE: Final = (0, 6, 0)
_ATTEMPT_S: Final = SETUP_TIMEOUT_MS / 1000 + 5
_GET_CLUSTER: Final = rpc_of(GetClusterRequest)
_WHY_SILENT: Final = "Is the host name right? If the node is still starting, its log says what it waits for"

_CLOSED_AT_ONCE: Final = (
    "(?i)failed to connect.*(closed|reset|broken pipe|handshake|verification|peer name|unwrap)"
)
_NOT_VERIFIED: Final = "(?i)failed to connect.*certificate"
_OTHER_PROTOCOL: Final = (
    "(?i)failed to connect.*(closed|reset|broken pipe|HTTP/2|http1|ALPN|handshake)|Method not found"
)

log = logging.getLogger(__name__)


class ClientIdentity:
    """What the links of one client share. `cluster_id` is empty until the first node has answered."""

    def __init__(self, client_id: str, security: Security) -> None:
        self.client_id = client_id
        self.security = security
        self.cluster_id = ""
        self.refusals = Refusals()

    def metadata(self, cluster_id: str) -> CallMetadata:
        """Return the metadata of a call for this cluster, or for any if the id is empty. Raises AuthenticationError."""
        pin = ((CLUSTER_ID_KEY, cluster_id),) if cluster_id else ()
        return (("client-id", self.client_id), *pin, *self.security.metadata())


class _Channel:
    """A gRPC channel that counts its calls, so that those under way can finish when a node shuts down gracefully."""

    def __init__(self, security: Security, address: str, authority: str | None, keepalive: Keepalive) -> None:
        forking.before_channel()
        let_grpc_outlive_this_loop()
        options = options_for(address) + keepalive.next_options(_now_s())
        self.grpc = security.open_channel(address, options, authority)
        forking.on_channel_opened(self.grpc)
        self.calls = 0
        self._callables: dict[str, _Unary[Any]] = {}

    def unary(self, method: Rpc[ResponseT]) -> _Unary[ResponseT]:
        found = self._callables.get(method.name)
        if found is None:
            found = self._callables[method.name] = self.grpc.unary_unary(
                method.path,
                request_serializer=method.request.SerializeToString,
                response_deserializer=method.response.FromString,
            )
        return found

    async def close(self) -> None:
        await self.grpc.close()
        forking.on_channel_closed(self.grpc)
        # An error that the program keeps must not keep the channel, and with it gRPC, alive.
        self._callables.clear()
        del self.grpc


class NodeLink:
    """Connects to one address on demand. `is_given`: the user has named the address.

    `on_fault` gets the link and the cause whenever the node cannot be reached. `is_any_ready` tells whether any
    link of the client is connected."""

    def __init__(
        self,
        address: str,
        client: ClientIdentity,
        on_fault: Callable[[NodeLink, str], None],
        *,
        is_given: bool,
        is_any_ready: Callable[[], bool] = lambda: False,
    ) -> None:
        self.address = address
        self.is_given = is_given
        self._client = client
        self._on_fault = on_fault
        self._is_any_ready = is_any_ready
        self._keepalive = Keepalive()
        self._channel: _Channel | None = None
        self._ended: list[_Channel] = []
        """Channels whose connections have ended. The next attempt closes those that have no calls."""
        self._attempt: asyncio.Task[None] | None = None
        self._attempt_s = 0.0
        """When the last attempt began, or, if it has failed, when it ended."""
        self.node = GetClusterResponse()
        """What the node said of itself when the link last connected."""
        self.has_answered = False
        """Whether a node of the client's cluster has ever answered here."""
        self.has_refused = False
        """Whether a call here has ever ended with BROKER_NOT_AVAILABLE."""
        self.error: OdradekError | None = None
        """Why the last attempt to connect failed."""
        self.other_cluster_id = ""
        """The id of the other cluster that the last attempt found here."""
        self.is_wrong_port = False
        self.fault = ""
        """Why the node does not answer, in words; empty if it does."""

    @property
    def is_ready(self) -> bool:
        """Whether the connection on which the node has identified itself is still open."""
        if self._channel is not None and self._channel.grpc.get_state() is not grpc.ChannelConnectivity.READY:
            self.disconnect()
        return self._channel is not None

    @property
    def refusal(self) -> str | None:
        """Why the node that last answered here is avoided; None if it is not."""
        return self._client.refusals.recent(self.node.answered_by, _now_s()) if self.has_answered else None

    def disconnect(self) -> None:
        """Start no more calls on the current connection."""
        if self._channel is not None:
            self._ended.append(self._channel)
            self._channel = None

    async def close(self) -> None:
        attempt = self._attempt
        is_connecting = attempt is not None and attempt.cancel()
        self.disconnect()
        while self._ended:
            await self._ended.pop().close()
        if attempt is not None and is_connecting:
            await asyncio.wait([attempt])

    # -- calls, for a link that is ready

    async def call(
        self,
        method: Rpc[ResponseT],
        request: GrpcRequest[ResponseT],
        metadata: CallMetadata,
        timeout_s: float,
    ) -> ResponseT:
        """Make a unary call. Raises gRPC's errors."""
        channel = self._channel
        assert channel is not None, f"{self.address} is not connected"
        channel.calls += 1
        try:
            response = await channel.unary(method)(request, timeout=GrpcTimeout(timeout_s), metadata=metadata)
        finally:
            channel.calls -= 1
        self.fault = ""
        if isinstance(response, GetClusterResponse):
            self._note_service(response)
        return response

    def _note_service(self, node: GetClusterResponse) -> None:
        if node.why_out_of_service:
            self._client.refusals.note(node.answered_by, node.why_out_of_service, _now_s())

    def open_stream(self, method: Rpc[ResponseT], metadata: CallMetadata) -> Stream[ResponseT]:
        channel = self._channel
        assert channel is not None, f"{self.address} is not connected"

        def on_done(_: object) -> None:
            channel.calls -= 1

        stream: Stream[ResponseT] = channel.grpc.stream_stream(
            method.path,
            request_serializer=method.request.SerializeToString,
            response_deserializer=method.response.FromString,
        )(metadata=metadata)
        channel.calls += 1
        stream.add_done_callback(on_done)
        return stream

    def on_failure(self, failed: grpc.aio.AioRpcError) -> OdradekError:
        """Convert the status of a failed call or stream to an error."""
        error = from_rpc(failed)
        # UNAVAILABLE comes from gRPC itself; a node that answers gives one of Kafka's error names.
        if error.reason in ("UNAVAILABLE", OTHER_CLUSTER):
            self.disconnect()
            self._keepalive.on_broken(error.message, _now_s())
            self._on_fault(self, error.message)
        elif error.reason == REFUSED:
            self.has_refused = True
            if self.is_given and self.refusal is not None:
                self.disconnect()  # behind a load balancer, the next connection may reach another node
            self._client.refusals.note(self.node.answered_by, error.message, _now_s())
        return self._with_address(error)

    def _with_address(self, error: OdradekError) -> OdradekError:
        is_about_address = error.reason in ("UNAVAILABLE", "DEADLINE_EXCEEDED", REFUSED, OTHER_CLUSTER)
        if is_about_address and self.address not in error.message:
            error.message = f"{self.address}: {error.message}"
        return error

    # -- connecting

    def connect(self) -> asyncio.Task[None]:
        """Return the attempt to connect that is under way, or a new one. It ends with `is_ready` or `error` set."""
        if self._attempt is None or self._attempt.done():
            loop = asyncio.get_running_loop()
            pause_s = self._attempt_s + RETRY_S - loop.time() if self.error else 0
            self._attempt_s = loop.time()
            self._attempt = loop.create_task(self._connect(pause_s))
        return self._attempt

    async def is_ready_soon(self) -> bool:
        """Connect, for a caller that has other addresses. Waits only briefly, and not at all after a failure."""
        if self.is_ready:
            return True
        now_s = _now_s()
        if self.error is None:
            attempt = self.connect()
            if (left_s := self._attempt_s + HEAD_START_S - now_s) > 0:
                await asyncio.wait([attempt], timeout=left_s)
        elif now_s >= self._attempt_s + SPARE_RETRY_S:
            self.connect()
        return self.is_ready

    async def _connect(self, pause_s: float) -> None:
        await self._close_ended()
        if pause_s > 0:
            await asyncio.sleep(pause_s)
        try:
            await self._connect_trusting(None)
        except OdradekError as error:
            self.error = error.with_traceback(None)
            self._attempt_s = _now_s()
            self._keepalive.on_attempt_failed(error.message, _now_s(), do_others_answer=self._is_any_ready())
        await self._close_ended()

    async def _close_ended(self) -> None:
        for channel in [one for one in self._ended if not one.calls]:
            self._ended.remove(channel)
            await channel.close()

    async def _connect_trusting(self, authority: str | None) -> None:
        """Open a channel, and keep it if its node is of the client's cluster. Raises OdradekError."""
        channel = _Channel(self._client.security, self.address, authority, self._keepalive)
        self._ended.append(channel)  # until the node has proved to be the right one
        try:
            with TimeoutShortener():
                node = await self._identify(channel)
        except grpc.aio.AioRpcError as failed:
            self.other_cluster_id = ""
            is_untrusted = authority is None and re.match(_NOT_VERIFIED, failed.details() or "")
            if is_untrusted and (found := await self._client.security.authority_of(self.address)):
                return await self._connect_trusting(found)
            error = await self._diagnose(failed, authority)
        else:
            self.is_wrong_port = False
            _check_release(self.address, node.version)
            self._client.cluster_id = self._client.cluster_id or node.cluster_id
            if node.cluster_id == self._client.cluster_id:
                self._ended.remove(channel)
                self._on_connected(channel, node)
                return None
            self.other_cluster_id = node.cluster_id
            error = other_cluster(
                f"the node at {self.address} belongs to cluster {node.cluster_id}, not {self._client.cluster_id}"
            )
            self._on_fault(self, error.message)
        raise error

    async def _identify(self, channel: _Channel) -> GetClusterResponse:
        # The node at a given address may have been replaced, and then the client needs its new cluster id.
        metadata = self._client.metadata("" if self.is_given else self._client.cluster_id)
        timer = asyncio.get_running_loop().call_later(SILENCE_S, self._on_silence, channel)
        try:
            node = await channel.unary(_GET_CLUSTER)(
                GetClusterRequest(identity_only=True), timeout=GrpcTimeout(_ATTEMPT_S), metadata=metadata
            )
        finally:
            timer.cancel()
        return node

    def _on_silence(self, channel: _Channel) -> None:
        if self.error is None and channel.grpc.get_state() is not grpc.ChannelConnectivity.READY:
            self._on_fault(self, f"no connection after {SILENCE_S:g} s. {_WHY_SILENT}")

    def _on_connected(self, channel: _Channel, node: GetClusterResponse) -> None:
        if self.fault:
            log.info("%s answers again", self.address)
        self._channel = channel
        self.node = node
        self._note_service(node)
        self.has_answered = True
        self.error = None
        self.other_cluster_id = ""
        self.fault = ""

    async def _diagnose(self, failed: grpc.aio.AioRpcError, authority: str | None) -> OdradekError:
        """Find out why an attempt has failed, and report it unless a node has refused the login."""
        error = from_rpc(failed)
        details = failed.details() or ""
        security = self._client.security
        is_suspect = error.reason == "UNAVAILABLE" and re.match(_CLOSED_AT_ONCE, details)
        if is_suspect and (why := await security.why_refused(self.address, authority)):
            self.is_wrong_port = False
            # If TLS has worked with this address before, the failure may be transient (a proxy, a renewal).
            if not self.has_answered:
                self.fault = why
                return AuthenticationError("TLS_FAILED", f"{self.address}: {why}", status="UNAUTHENTICATED")
            error.message = why
        elif why := await self._why_wrong_port(details):
            return unavailable(why)
        elif error.reason == "DEADLINE_EXCEEDED":
            error = unavailable(f"the node has not answered within {_ATTEMPT_S:g} s")
        elif error.reason == "UNAVAILABLE":
            error.message += proxy_advice(self.address)
        if error.reason in ("UNAVAILABLE", OTHER_CLUSTER):
            self._on_fault(self, error.message)
        return self._with_address(error)

    async def _why_wrong_port(self, details: str) -> str | None:
        """Explain the failure if another listener than that of gRPC is at the address."""
        if self.has_answered or not re.match(_OTHER_PROTOCOL, details):
            self.is_wrong_port = False
            return None
        if not self.is_wrong_port and (why := await self._client.security.why_not_grpc(self.address)):
            wrong_port.log.warning("%s", why)
            self.is_wrong_port = True
            self.fault = why
        return self.fault if self.is_wrong_port else None


def _check_release(address: str, version: str) -> None:
    if tuple(map(int, re.findall(r"\d+", version))) < OLDEST_RELEASE:
        oldest = ".".join(map(str, OLDEST_RELEASE))
        raise from_status(
            "FAILED_PRECONDITION",
            TOO_OLD,
            f"the node at {address} runs release {version}, and this client needs {oldest} or later: upgrade the node",
        )


def other_cluster(message: str) -> OdradekError:
    """Build the retriable error for a call that was not sent, because its node is of another cluster."""
    return unavailable(message, OTHER_CLUSTER)


def _now_s() -> float:
    return asyncio.get_running_loop().time()
