"""Handles GetTelemetrySubscriptions and PushTelemetry (KIP-714). `node/telemetry` keeps the clients' metrics."""

from __future__ import annotations

from odradek.common.slices import Steps
from odradek.node.log_dirs.identity import format_uuid, random_uuid
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.compression import GZIP, LZ4, NONE, SNAPPY, ZSTD, DecompressionLimitError, decompress
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.telemetry import (
    GetTelemetrySubscriptionsRequest,
    GetTelemetrySubscriptionsResponse,
    PushTelemetryRequest,
    PushTelemetryResponse,
)
from odradek.proto.kafka.schema import ZERO_UUID

_CODECS = [ZSTD, LZ4, GZIP, SNAPPY]


def get_subscriptions(
    node: Node, context: RequestContext, request: GetTelemetrySubscriptionsRequest, version: int
) -> GetTelemetrySubscriptionsResponse:
    instance_id = request.client_instance_id
    if instance_id == ZERO_UUID:
        instance_id = random_uuid(node.random.randbytes)
    subscription = node.client_metrics.subscription(node.image, context, format_uuid(instance_id))
    return GetTelemetrySubscriptionsResponse(
        client_instance_id=instance_id,
        subscription_id=subscription.subscription_id,
        accepted_compression_types=_CODECS,
        push_interval_ms=subscription.interval_ms,
        telemetry_max_bytes=node.config.telemetry_max_bytes,
        delta_temporality=False,  # the counters of Prometheus are cumulative
        requested_metrics=subscription.prefixes,
    )


def push(
    node: Node, context: RequestContext, request: PushTelemetryRequest, version: int
) -> Steps[PushTelemetryResponse]:
    instance, now_ms = format_uuid(request.client_instance_id), node.monotonic_ms()
    subscription = node.client_metrics.subscription(node.image, context, instance)
    if request.client_instance_id == ZERO_UUID:
        return PushTelemetryResponse(error_code=ErrorCode.INVALID_REQUEST)
    if request.subscription_id != subscription.subscription_id:
        return PushTelemetryResponse(error_code=ErrorCode.UNKNOWN_SUBSCRIPTION_ID)
    if not request.terminating and node.client_metrics.is_early(instance, subscription, now_ms):
        return PushTelemetryResponse(error_code=ErrorCode.THROTTLING_QUOTA_EXCEEDED)
    if request.compression_type not in (NONE, *_CODECS):
        return PushTelemetryResponse(error_code=ErrorCode.UNSUPPORTED_COMPRESSION_TYPE)
    try:
        payload = request.metrics and decompress(
            request.compression_type, request.metrics, node.config.telemetry_max_bytes
        )
        yield from node.client_metrics.store(context.client_id or "", instance, subscription, payload, now_ms)
    except DecompressionLimitError:
        return PushTelemetryResponse(error_code=ErrorCode.TELEMETRY_TOO_LARGE)
    except ValueError:
        return PushTelemetryResponse(error_code=ErrorCode.INVALID_RECORD)
    return PushTelemetryResponse()
