"""Injects a test's faults into gRPC calls: a status with Kafka's error, a delay, or UNAVAILABLE for a disconnect.

A streaming call is checked for faults when it begins, and at each message that holds records, so that an open Consume
or Receive stream can be cut. A fault for a topic applies to the messages that name it. Faults also apply to the
Transact message of a Consume stream, where `when="after"` loses its response.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final

from google.protobuf.message import Message
from grpc import StatusCode

from odradek.node.api.grpc.methods import GrpcCall, GrpcMethod, MethodType, Servicer, Stream
from odradek.node.api.grpc.records.log_messages import ProduceBatches
from odradek.node.api.grpc.refusal import StatusError, refused
from odradek.testing.delays import Delays
from odradek.testing.faults import NO_PLAN, Fault, FaultPlan, Faults
from odradek.v1.cluster_service_pb2 import GetClusterRequest
from odradek.v1.queue_service_pb2 import ReceiveResponse
from odradek.v1.record_service_pb2 import ConsumeResponse

_TEXT: Final = "a fault set by the test"


class GrpcFaults:
    """Wraps the gRPC servicers of a node, so that their methods apply the test's faults."""

    def __init__(self, faults: Faults, delays: Delays) -> None:
        self._faults = faults
        self._delays = delays

    def servicer(self, servicer: Servicer) -> Servicer:
        service = servicer.service.rpartition(".")[2]
        methods = [self._method(f"{service}/{method.name}", method) for method in servicer.methods]
        return Servicer(servicer.service, methods)

    def _method(self, api: str, method: GrpcMethod) -> GrpcMethod:
        faults = _MethodFaults(api, self._faults, self._delays)
        if method.type is MethodType.UNARY:

            async def unary(call: GrpcCall, request: Any) -> Any:
                if isinstance(request, GetClusterRequest) and request.identity_only:
                    return await method.call(call, request)  # a client connects; the program has not asked
                plan = faults.plan(request)
                await faults.before(plan)
                response = await method.call(call, request)
                await faults.after(plan)
                return response

            return method._replace(call=unary)

        async def streaming(call: GrpcCall, stream: Stream) -> Any:
            has_answer = method.type is MethodType.CLIENT_STREAM
            plan = faults.plan(None, has_after=has_answer)
            await faults.before(plan)
            faulty = _FaultyStream(stream, faults, method)
            response = await method.call(call, faulty)
            if has_answer:
                for one in (plan, *faulty.plans):
                    await faults.after(one)
            return response

        return method._replace(call=streaming)


class _MethodFaults:
    """Applies the faults of one gRPC method before and after each call or message."""

    def __init__(self, api: str, faults: Faults, delays: Delays) -> None:
        self._api = api
        self._faults = faults
        self._delays = delays

    def plan(self, message: Message | ProduceBatches | None, *, has_after: bool = True) -> FaultPlan:
        """Choose the faults for a call or message. `has_after=False` leaves out those that act on a response."""
        if not self._faults.is_armed(self._api):
            return NO_PLAN
        return self._faults.take(
            self._api, lambda: topics_of(message), lambda fault: has_after or fault.when == "before"
        )

    async def before(self, plan: FaultPlan) -> None:
        """Apply the delay before a request, and raise StatusError if it must fail or be dropped."""
        if plan.delay_before_s and not await self._delays.sleep(plan.delay_before_s):
            raise _broken("the broker is stopping")
        if plan.error is not None:
            raise refused(plan.error, f"{_TEXT}: {plan.error.name}")
        if plan.drops("before"):
            raise self._dropped(plan.end)

    async def after(self, plan: FaultPlan) -> None:
        """Apply the delay after a request, and raise StatusError if its response must be lost."""
        if plan.delay_after_s:
            await self._delays.sleep(plan.delay_after_s)
        if plan.drops("after"):
            raise self._dropped(plan.end)

    def _dropped(self, fault: Fault | None) -> StatusError:
        assert fault is not None
        return _broken(f"{_TEXT}: the connection breaks {fault.when} {self._api}")


class _FaultyStream:
    """Wraps a gRPC stream, and applies faults to the messages that carry records."""

    def __init__(self, plain: Stream, faults: _MethodFaults, method: GrpcMethod) -> None:
        self._plain = plain
        self._faults = faults
        self._shape = method.type
        self._responses = ReceiveResponse if method.name == "Receive" else ConsumeResponse
        self.plans: list[FaultPlan] = []
        """The faults of requests that were already read, kept to delay or drop their responses later."""

    async def read(self) -> Any | None:
        request = await self._plain.read()
        if request is not None and (self._shape is MethodType.CLIENT_STREAM or _has(request, "transact")):
            plan = self._faults.plan(request)
            await self._faults.before(plan)
            self.plans.append(plan)
        return request

    async def write(self, response: Any) -> None:
        message = self._responses.FromString(response) if type(response) is bytes else response
        if _has_records(message):
            plan = self._faults.plan(message)
            await self._faults.before(plan)
            await self._faults.after(plan)
        elif _has(message, "transacted"):
            await self._faults.after(self.plans.pop(0))
        await self._plain.write(response)


def topics_of(message: Message | ProduceBatches | None) -> Collection[str]:
    """Every topic that a message names, at any depth."""
    if isinstance(message, ProduceBatches):
        return {topic for topic, _, _ in message.partitions}
    names: set[str] = set()
    if message is not None:
        _collect(message, names)
    return names


def _collect(message: Message, names: set[str]) -> None:
    for field, value in message.ListFields():
        if field.name == "sequences":
            continue
        if field.message_type is not None:
            if not hasattr(value, "ListFields"):
                for one in value:
                    if hasattr(one, "ListFields"):
                        _collect(one, names)
            else:
                _collect(value, names)
        elif field.name == "topic":
            names.add(value)
        elif field.name == "topics":
            names.update(value)


def _has(message: Any, field: str) -> bool:
    return hasattr(message, field) and message.HasField(field)


def _has_records(response: ConsumeResponse | ReceiveResponse) -> bool:
    return bool(response.deliveries if isinstance(response, ReceiveResponse) else response.records.partitions)


def _broken(message: str) -> StatusError:
    return StatusError(StatusCode.UNAVAILABLE, "NETWORK_EXCEPTION", message)
