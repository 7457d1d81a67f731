"""Lists the gRPC services. Each rpc of a .proto file is served by the function of its name in that file's module.

A service's module is imported at its first call. Together they would make each start 7 % slower, also that of a node
which only Kafka clients use.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from functools import cache, partial
from importlib import import_module
from typing import Any, Final, NamedTuple

from odradek.node.api.grpc.arguments import RECORDS_MAX
from odradek.node.api.grpc.methods import GrpcCall, GrpcMethod, MethodType, Servicer
from odradek.node.api.grpc.records.log_messages import decode_produce
from odradek.node.api.grpc.refusal import invalid, with_statuses
from odradek.node.api.grpc.serving import large_messages

_Function = Callable[[GrpcCall, Any], Awaitable[Any]]

_RECORDS_BYTES_MAX: Final = 16 * 1024 * 1024
"""The largest request that has records. gRPC blocks the event loop while it copies one."""
_SECURITY_BYTES_MAX: Final = 256 * 1024
"""The largest request about security. It keeps a request's lists short enough for one turn of the event loop."""
_PRODUCE: Final = "odradek.v1.LogService.Produce"


class _Service(NamedTuple):
    """The module that implements a service. It has the name of the service's .proto file."""

    module: str
    bytes_max: int | None = None


SERVICES: Final = (
    _Service("odradek.node.api.grpc.records.record_service", _RECORDS_BYTES_MAX),
    _Service("odradek.node.api.grpc.queues.queue_service", _RECORDS_BYTES_MAX),
    _Service("odradek.node.api.grpc.admin.security_service", _SECURITY_BYTES_MAX),
    _Service("odradek.node.api.grpc.admin.backup_service"),
    _Service("odradek.node.api.grpc.records.log_service"),
    _Service("odradek.node.api.grpc.records.transaction_service"),
    _Service("odradek.node.api.grpc.admin.topic_service"),
    _Service("odradek.node.api.grpc.admin.config_service"),
    _Service("odradek.node.api.grpc.admin.group_service"),
    _Service("odradek.node.api.grpc.admin.cluster_service"),
)


def servicers() -> list[Servicer]:
    return [_servicer(service) for service in SERVICES]


def _servicer(service: _Service) -> Servicer:
    proto_file = service.module.rpartition(".")[2]
    messages = import_module(f"odradek.v1.{proto_file}_pb2")
    (described,) = messages.DESCRIPTOR.services_by_name.values()
    methods = []
    for rpc in described.methods:
        function = with_statuses(_imported_when_called(service.module, rpc.name))
        request = getattr(messages, rpc.input_type.name)
        check = _check_record_count if rpc.name in ("Publish", "PublishStream") else None
        parse = (
            decode_produce
            if rpc.full_name == _PRODUCE
            else partial(large_messages.parse, request, check=check)
        )
        method_type = MethodType((rpc.client_streaming, rpc.server_streaming))
        methods.append(GrpcMethod(rpc.name, function, method_type, parse, service.bytes_max))
    return Servicer(described.full_name, methods)


def _check_record_count(begun: Any) -> None:
    """Raise StatusError if the start of a request to publish has too many records already."""
    if len(begun.records) > RECORDS_MAX:
        raise invalid(f"too many records: at most {RECORDS_MAX} in a request")


def _imported_when_called(module: str, rpc_name: str) -> _Function:
    function = cache(partial(function_of, module, rpc_name))
    return lambda call, request: function()(call, request)


def function_of(module: str, rpc_name: str) -> _Function:
    """Import the module of a service, and return its function for an rpc."""
    name = re.sub(r"\B(?=[A-Z])", "_", rpc_name).lower()
    function: _Function = getattr(import_module(module), name)
    return function
