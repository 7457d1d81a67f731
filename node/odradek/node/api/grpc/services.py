"""Lists the gRPC services. Each rpc of a .proto file is served by the function of its name in that file's module."""

from __future__ import annotations

import re
from functools import partial
from types import ModuleType

from odradek.node.api.grpc.admin import (
    backup_service,
    cluster_service,
    config_service,
    group_service,
    security_service,
    topic_service,
)
from odradek.node.api.grpc.methods import GrpcMethod, MethodType, Servicer
from odradek.node.api.grpc.queues import queue_service
from odradek.node.api.grpc.records import log_service, record_service, transaction_service
from odradek.node.api.grpc.records.log_messages import decode_produce
from odradek.node.api.grpc.refusal import with_statuses
from odradek.node.api.grpc.serving import large_messages


def servicers() -> list[Servicer]:
    return [
        _servicer(record_service, record_service.MESSAGE_BYTES_MAX),
        _servicer(queue_service, queue_service.MESSAGE_BYTES_MAX),
        _servicer(security_service, security_service.MESSAGE_BYTES_MAX),
        _servicer(backup_service),
        *map(
            _servicer,
            (log_service, transaction_service, topic_service, config_service, group_service, cluster_service),
        ),
    ]


def _servicer(module: ModuleType, bytes_max: int | None = None) -> Servicer:
    (service,) = module.pb.DESCRIPTOR.services_by_name.values()
    methods = []
    for rpc in service.methods:
        function = getattr(module, re.sub(r"\B(?=[A-Z])", "_", rpc.name).lower())
        request = getattr(module.pb, rpc.input_type.name)
        parse = decode_produce if function is log_service.produce else partial(large_messages.parse, request)
        method_type = MethodType((rpc.client_streaming, rpc.server_streaming))
        methods.append(GrpcMethod(rpc.name, with_statuses(function), method_type, parse, bytes_max))
    return Servicer(service.full_name, methods)
