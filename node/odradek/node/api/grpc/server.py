"""Runs the gRPC server of a node, which passes each call to its method and turns errors into statuses.

Besides the services of `odradek.v1` it offers reflection and `grpc.health.v1` (per service, and "" for the node).
A bug in a method fails only its call (INTERNAL). At a stop, waiting calls get UNAVAILABLE before connections close.
So do the calls that need the cluster (`GrpcCall.require_service`) when the node goes out of service.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final, TypeVar

import grpc
import grpc.aio
from grpc_health.v1 import health, health_pb2

from odradek.common.addresses import format_address
from odradek.node.api.grpc.methods import LATE_REQUEST_S, GrpcCall, GrpcMethod, MethodType, Servicer
from odradek.node.api.grpc.refusal import DETAILS_KEY, FAULT, StatusError, details, invalid, refused
from odradek.node.api.grpc.serving.message_memory import MessageMemory
from odradek.node.api.grpc.serving.security import GrpcSecurity
from odradek.node.api.grpc.serving.standard_services import standard_servicers
from odradek.node.api.grpc.serving.throttle import CallThrottle
from odradek.node.api.grpc.serving.unary import encoded, serve_unary
from odradek.node.cluster.addresses import GRPC_LISTENER
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.node.runtime.memory_limit import MemoryClaim
from odradek.node.security.authentication.open_logins import CLOSED_BY_OPERATOR
from odradek.proto.call_metadata import CLUSTER_ID_KEY, LEADER_ID_KEY
from odradek.proto.kafka.errors import ErrorCode

CLIENT_ID_KEY: Final = "client-id"
STOP_GRACE_S: Final = 1.0
KEEPALIVE_MS: Final = 10_000
"""The server pings a connection that is silent for this long, and closes it after as long again."""
CALLS_MAX: Final = 50_000
"""The most concurrent calls, streams included. Further ones are refused with RESOURCE_EXHAUSTED."""
_LOOK_AGAIN_S: Final = 0.25

T = TypeVar("T")

log = logging.getLogger(__name__)


class GrpcServer:
    """The server of one gRPC listener. Call `bind`, then `start` when the node can serve, then `stop`."""

    def __init__(
        self,
        node: Node,
        servicers: Sequence[Servicer],
        own_address: Callable[[], tuple[str, int]],
        *,
        is_internal: bool = False,
    ) -> None:
        self._node = node
        self._servicers = servicers
        self._own_address = own_address
        self._is_internal = is_internal
        self._server: grpc.aio.Server | None = None
        self._health = health.aio.HealthServicer()
        self._is_stopping = False
        self._calls: dict[asyncio.Task[Any], GrpcCall | None] = {}
        """The tasks that serve calls, each with its call while the method runs."""
        self._reporting: asyncio.Task[None] | None = None
        """Keeps the health at NOT_SERVING while the node is out of service."""
        self._streams: dict[_Stream, None] = {}
        self.host = ""
        self.port = 0

    @property
    def address(self) -> str:
        return format_address(self.host, self.port)

    def for_internal_listener(self) -> GrpcServer:
        """Return a second server with the same services. One would not do: gRPC does not tell a call's local port."""
        return GrpcServer(self._node, self._servicers, self._own_address, is_internal=True)

    def bind(self, host: str, port: int) -> None:
        """Bind the listener's port. Calls are served only after `start`. Raises OSError or ConfigError."""
        self._security = GrpcSecurity(self._node)
        logging.getLogger("grpc._cython.cygrpc").addFilter(_is_worth_logging)
        server = grpc.aio.server(options=self._options(), maximum_concurrent_rpcs=CALLS_MAX)
        check = grpc.stream_unary_rpc_method_handler(
            self._check_health,
            health_pb2.HealthCheckRequest.FromString,
            health_pb2.HealthCheckResponse.SerializeToString,
        )
        served = [grpc.method_handlers_generic_handler(health.SERVICE_NAME, {"Check": check})]
        names = [servicer.service for servicer in self._servicers]
        for service, methods in (*self._servicers, *standard_servicers(self._health, names)):
            handlers = {method.name: self._handler(service, method) for method in methods}
            served.append(grpc.method_handlers_generic_handler(service, handlers))
        server.add_generic_rpc_handlers(served)
        address, credentials = format_address(host or "::", port), self._security.credentials
        try:
            if relay := self._security.relay:
                server.add_insecure_port(relay.address)
                bound = relay.bind(host, port, KEEPALIVE_MS)
            elif credentials is None:
                bound = server.add_insecure_port(address)
            else:
                bound = server.add_secure_port(address, credentials)
        except RuntimeError:
            bound = 0
        if bound == 0:
            raise OSError("the address is in use, or is not one of this machine")
        self._server, self.host, self.port = server, host, bound
        self._memory = MessageMemory(self._node.memory, bound)
        self._node.authenticator.open_logins.add(self._close_logins)

    async def start(self) -> None:
        assert self._server is not None, "bind comes first"
        await self._server.start()
        if self._security.relay:
            await self._security.relay.start()
        await self._set_health(health_pb2.HealthCheckResponse.SERVING)

    def send_clients_away(self, reason: str) -> None:
        """End the calls that need the cluster. `gateway/consume/service` ends the streams that have a consumer."""
        for task, call in self._calls.items():
            if call is not None and call.needs_service and not call.why_sent_away:
                call.why_sent_away = reason
                task.cancel()
        if self._server is not None and (self._reporting is None or self._reporting.done()):
            self._reporting = asyncio.get_running_loop().create_task(self._report_out_of_service())

    async def _report_out_of_service(self) -> None:
        await self._set_health(health_pb2.HealthCheckResponse.NOT_SERVING)
        while self._node.service_state.why_out:  # noqa: ASYNC110  no event announces the end
            await asyncio.sleep(_LOOK_AGAIN_S)
        await self._set_health(health_pb2.HealthCheckResponse.SERVING)

    async def _set_health(self, status: int) -> None:
        for name in ("", *(servicer.service for servicer in self._servicers)):
            await self._health.set(name, status)

    async def stop(self) -> None:
        """Let calls end, then close every connection and the port."""
        server, self._server = self._server, None
        if server is None:
            return
        if self._reporting is not None:
            self._reporting.cancel()
        if self._security.relay:
            self._security.relay.stop_accepting()
        await self._health.enter_graceful_shutdown()
        ending = asyncio.get_running_loop().create_task(server.stop(2 * STOP_GRACE_S))
        await asyncio.wait((ending,), timeout=STOP_GRACE_S)
        self._is_stopping = True
        for call in self._calls:  # those that remain may wait for long, such as a parked Fetch
            call.cancel()
        if self._security.relay:  # gRPC waits for ever to write to a client that does not read
            await asyncio.wait((ending,), timeout=STOP_GRACE_S)
            self._security.relay.close()
        await ending

    # -- calls

    def _handler(self, service: str, method: GrpcMethod) -> Any:
        """Build gRPC's handler, always as client-streaming: gRPC reads unary requests before login and quota checks."""
        is_stream = method.type is MethodType.BIDIRECTIONAL
        make = grpc.stream_stream_rpc_method_handler if is_stream else grpc.stream_unary_rpc_method_handler
        return make(partial(self._serve, service, method))

    async def _check_health(self, _requests: Any, context: Any) -> Any:
        """Answer without a login. If the listener requires one, ignore the request and give the node's status."""
        relay = self._security.relay
        is_guarded = self._security.needs_login or (relay is not None and context.peer() not in relay.callers)
        request = grpc.aio.EOF if is_guarded else await context.read()
        return await self._health.Check(request or health_pb2.HealthCheckRequest(), context)

    async def _serve(self, service: str, method: GrpcMethod, _requests: Any, context: Any) -> Any:
        """Serve one call. Returns its response, or aborts the call with a status."""
        task = asyncio.current_task()
        assert task is not None
        self._calls[task] = None
        call = None
        try:
            call = self._calls[task] = await self._call(context)
            stream = _Stream(self._memory, self._security, method, call, context)
            if method.type is MethodType.UNARY:  # it is short, and the next call has its own login
                return await stream.serve()
            self._streams[stream] = None
            try:
                return await stream.serve()
            finally:
                del self._streams[stream]
        except StatusError as refusal:
            self._calls[task] = None
            await _abort(task, context, refusal)
        except asyncio.CancelledError:
            reason = "this node is shutting down" if self._is_stopping else call and call.why_sent_away
            if not reason:
                raise  # the client has cancelled, or is gone
            await _abort(task, context, refused(ErrorCode.BROKER_NOT_AVAILABLE, reason))
        except Exception as error:
            if isinstance(error, grpc.aio.InternalError) or context.cancelled() or context.done():
                return None  # gRPC's way of saying that the client is gone
            log.exception("/%s/%s failed", service, method.name)
            await _abort(task, context, refused(ErrorCode.UNKNOWN_SERVER_ERROR, FAULT))
        finally:
            del self._calls[task]
            if call is not None and call.claim.size:  # gRPC sends the response later in this task
                task.add_done_callback(lambda _: call.claim.release())
            elif call is not None:
                call.claim.release()

    def _close_logins(self, principal: str) -> int:
        found = [stream for stream in self._streams if stream.is_open_for(principal)]
        for stream in found:
            # UNAVAILABLE makes a client connect again, which succeeds if its credentials are still valid.
            stream.end_login(refused(ErrorCode.BROKER_NOT_AVAILABLE, CLOSED_BY_OPERATOR))
        return len(found)

    async def _call(self, context: Any) -> GrpcCall:
        metadata = dict(context.invocation_metadata() or ())
        # Before the login: the client's user belongs to the other cluster too.
        if CLUSTER_ID_KEY in metadata and metadata[CLUSTER_ID_KEY] != self._node.image.cluster_id:
            message = f"this node belongs to another cluster than {metadata[CLUSTER_ID_KEY]}"
            raise StatusError(grpc.StatusCode.UNAVAILABLE, ErrorCode.INCONSISTENT_CLUSTER_ID.name, message)
        peer = self._security.peer(context)
        client_host = _host_of(peer)
        login = await self._security.identify(context, metadata, client_host)
        host, port = self._own_address()
        client = RequestContext(
            client_id=metadata.get(CLIENT_ID_KEY),
            principal=login.principal,
            listener=GRPC_LISTENER,
            local_host=host,
            local_port=port,
            connection_id=peer,
            client_host=client_host,
            is_token_login=login.is_token,
        )
        remaining_s = context.time_remaining()
        deadline_s = None if remaining_s is None else asyncio.get_running_loop().time() + remaining_s
        return GrpcCall(
            self._node,
            client,
            deadline_s,
            is_internal=self._is_internal,
            is_for_other_leader=LEADER_ID_KEY in metadata
            and metadata[LEADER_ID_KEY] != str(self._node.node_id),
        )

    def _options(self) -> list[tuple[str, Any]]:
        return [
            ("grpc.max_send_message_length", -1),
            ("grpc.max_receive_message_length", self._node.config.socket_request_max_bytes),
            ("grpc.http2.max_frame_size", 4 << 20),
            ("grpc.keepalive_time_ms", KEEPALIVE_MS),
            ("grpc.keepalive_timeout_ms", KEEPALIVE_MS),
            ("grpc.http2.ping_timeout_ms", KEEPALIVE_MS),
            ("grpc.http2.max_pings_without_data", 0),
            ("grpc.keepalive_permit_without_calls", 1),  # or the idle connection of a lost client would stay
            # Never disconnect a client for sending too many keepalive pings.
            ("grpc.http2.max_ping_strikes", 0),
            ("grpc.so_reuseport", 0),  # two nodes must not share a port unnoticed
        ]


class _Stream:
    """Runs one gRPC call: passes its messages, applies quotas, and ends it if the login expires or is revoked."""

    def __init__(
        self, memory: MessageMemory, security: GrpcSecurity, method: GrpcMethod, call: GrpcCall, context: Any
    ) -> None:
        self._memory = memory
        self._security = security
        self._method = method
        self._call = call
        self._context = context
        self._throttle = CallThrottle(call, method.name)
        self._began_s = call.now_s()
        self._refusal: StatusError | None = None
        self._interruptible: asyncio.Timeout | None = None

    async def serve(self) -> bytes | None:
        """Run the method and return its encoded response, or None if it has streamed its responses."""
        if self._method.type is MethodType.UNARY:
            data = await serve_unary(self._call, self._method, self._sole_request)
            self._memory.hold(self._call, data, self._call.claim)
            return data
        watching = asyncio.create_task(self._watch_login()) if self._security.needs_login else None
        try:
            if self._method.type is MethodType.BIDIRECTIONAL:
                return await self._unless_refused(self._serve)
            return await self._serve()
        finally:
            if watching is not None:
                watching.cancel()

    def is_open_for(self, principal: str) -> bool:
        return self._call.context.principal == principal and self._refusal is None

    async def _watch_login(self) -> None:
        try:
            refusal = await self._security.until_refused(self._context)
        except Exception:  # no caller awaits this task, and a stream must not go on unchecked
            log.exception("the login of a %s stream cannot be checked", self._method.name)
            refusal = refused(ErrorCode.UNKNOWN_SERVER_ERROR, FAULT)
        self.end_login(refusal)

    def end_login(self, refusal: StatusError) -> None:
        """End the stream with this error, unless it is ending with another."""
        if self._refusal is not None:
            return
        self._refusal = refusal
        self._call.is_login_over = True
        if self._interruptible is not None:
            self._interruptible.reschedule(0)

    async def _unless_refused(self, work: Callable[[], Awaitable[T]]) -> T:
        """Run `work`. If the login ends first, cancel it and raise StatusError."""
        try:
            if self._refusal is None:
                async with asyncio.timeout(None) as self._interruptible:
                    return await work()
        except TimeoutError:
            if self._refusal is None:
                raise
        finally:
            self._interruptible = None
        raise self._refusal

    async def _serve(self) -> bytes | None:
        await self._throttle.begin()
        return await self._throttle.timed(self._respond())

    async def _sole_request(self) -> Any:
        request = await self._receive()
        if request is None:
            raise invalid("the call ended before its request")
        if self._security.needs_login and self._call.now_s() - self._began_s > LATE_REQUEST_S:
            metadata = dict(self._context.invocation_metadata())
            await self._security.identify(self._context, metadata, self._call.context.client_host)
        return request

    async def _respond(self) -> bytes | None:
        response = await self._method.call(self._call, self)
        if response is None:
            return None
        data = await encoded(response)
        self._memory.hold(self._call, data, self._call.claim)
        self._throttle.on_response(len(data))
        return data

    async def read(self) -> Any | None:
        # PublishStream is refused between two requests, so that it can say how many records it has written.
        is_between = self._method.type is MethodType.CLIENT_STREAM
        return await (self._unless_refused(self._read) if is_between else self._read())

    async def _read(self) -> Any | None:
        self._call.claim.release()
        await self._throttle.before_request()
        if (request := await self._receive()) is not None:
            await self._throttle.on_request(request, self._call.request_bytes)
        return request

    async def _receive(self) -> Any | None:
        data = await self._context.read()
        return None if data is grpc.aio.EOF else await self._memory.receive(self._call, self._method, data)

    async def write(self, response: Any) -> None:
        claim = MemoryClaim(self._call.node.memory)
        try:
            if type(response) is not bytes:
                response = response.SerializeToString()  # rebinding the name frees the message
            self._memory.hold(self._call, response, claim)
            self._throttle.on_response(len(response))
            await self._context.write(response)
        finally:
            claim.release()


async def _abort(task: asyncio.Task[Any], context: Any, refusal: StatusError) -> None:
    try:
        await context.abort(refusal.status, refusal.message, ((DETAILS_KEY, details(refusal)),))
    except grpc.aio.InternalError as error:
        log.debug("the client disconnected before the node could send %s: %s", refusal.reason, error)
    except grpc.aio.AbortError as error:
        task.add_done_callback(partial(_drop_tracebacks, error))
        raise


def _drop_tracebacks(error: BaseException | None, _task: object) -> None:
    """Break the reference cycle of a kept error and its frames, which would keep the request in memory."""
    while error is not None:
        error.__traceback__, error.__context__, error = None, None, error.__context__


def _is_worth_logging(record: logging.LogRecord) -> bool:
    """Filter out the traceback that gRPC logs for each client that disconnects while its response is sent."""
    return not (record.exc_info and isinstance(record.exc_info[1], grpc.aio.InternalError))


def _host_of(peer: str) -> str:
    """Return the host of a gRPC peer, such as "ipv4:127.0.0.1:5000" or "ipv6:%5B::1%5D:5000"; "" for other kinds."""
    kind, _, rest = peer.partition(":")
    if kind not in ("ipv4", "ipv6"):
        return ""
    host = rest.rpartition(":")[0]
    return host.replace("%5B", "").replace("%5D", "").strip("[]")
