"""Client telemetry (KIP-714): which metrics each client should push, and what it pushed last.

Subscriptions are configs of the resource type CLIENT_METRICS. The id of a client's subscription is a checksum of its
content, so any node accepts a push, also after a restart.

Metrics are parsed with protobuf messages of our own, because OpenTelemetry's exporters pin the version of its package.
"""

from __future__ import annotations

import math
import re
import zlib
from collections import OrderedDict
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.metadata.image import Configs, MetadataImage, ResourceType
from odradek.node.requests.context import RequestContext
from odradek.node.runtime.regex import compile_pattern
from odradek.proto.kafka.config_types import split_list

DEFAULT_INTERVAL_MS: Final = 300_000
OWN_INTERVAL_MS: Final = 30_000
KEPT_MS_MIN: Final = 60_000
CLIENTS_MAX: Final = 16_384
PUSH_BYTES_MAX: Final = 4 << 20
BYTES_MAX: Final = 64 << 20
"""Memory limits for the samples of one client and of all. The client that pushed longest ago is dropped first."""


class MetricsSubscription(NamedTuple):
    """The metrics that one client should push, as name prefixes, and the interval of its pushes."""

    subscription_id: int
    prefixes: list[str]
    interval_ms: int


class Sample(NamedTuple):
    """One data point that a client has pushed, with a name and labels that Prometheus accepts."""

    name: str
    is_counter: bool
    labels: dict[str, str]
    value: float


class _Push(NamedTuple):
    """The samples of a client's latest PushTelemetry request."""

    at_ms: int
    subscription: MetricsSubscription
    samples: list[Sample]
    size: int


class ClientMetrics:
    """Matches clients to metrics subscriptions, and keeps their latest samples for `/metrics`."""

    def __init__(self, prefixes: Sequence[str]) -> None:
        """With `prefixes`, from `odradek.http.metrics.clients`, this node subscribes to these of all clients."""
        own = {"metrics": ",".join(prefixes), "interval.ms": str(OWN_INTERVAL_MS)}
        self._own: list[Configs] = [own] if prefixes else []
        self._software: OrderedDict[str, tuple[str, str]] = OrderedDict()
        self._pushes: OrderedDict[str, _Push] = OrderedDict()
        self._size = 0
        self._configs: object = None
        self._subscriptions: list[Configs] = []

    def note_software(self, context: RequestContext, name: str, version: str) -> None:
        """Remembers the software that a connection names in ApiVersions, because subscriptions can select by it."""
        self._software[context.connection_id] = name[:100], version[:100]
        self._software.move_to_end(context.connection_id)
        if len(self._software) > CLIENTS_MAX:
            self._software.popitem(last=False)

    def software(self, context: RequestContext) -> tuple[str, str]:
        return self._software.get(context.connection_id, ("unknown", "unknown"))

    def subscriptions(self, image: MetadataImage) -> list[Configs]:
        if image.configs is not self._configs:
            self._configs = image.configs
            self._subscriptions = self._own + [
                one for (kind, _), one in image.configs.items() if kind == ResourceType.CLIENT_METRICS
            ]
        return self._subscriptions

    def subscription(
        self, image: MetadataImage, context: RequestContext, instance: str
    ) -> MetricsSubscription:
        """The metrics of all subscriptions that match the client, at the shortest of their intervals."""
        name, version = self.software(context)
        self.note_software(context, name, version)  # the connection is still in use
        client = {
            "client_id": context.client_id or "",
            "client_instance_id": instance,
            "client_software_name": name,
            "client_software_version": version,
            "client_source_address": context.client_host,
            "client_source_port": context.connection_id.rpartition(":")[2],
        }
        matching = [one for one in self.subscriptions(image) if _matches(one.get("match", ""), client)]
        wanted = {prefix for one in matching for prefix in split_list(one.get("metrics", ""))}
        prefixes = ["*"] if "*" in wanted else sorted(wanted)
        intervals = (int(one.get("interval.ms", DEFAULT_INTERVAL_MS)) for one in matching)
        interval_ms = min(intervals, default=DEFAULT_INTERVAL_MS)
        return MetricsSubscription(
            zlib.crc32(f"{instance}{prefixes}{interval_ms}".encode()) >> 1, prefixes, interval_ms
        )

    def is_early(self, instance: str, subscription: MetricsSubscription, now_ms: int) -> bool:
        """Whether a push comes too early: under half the interval, as clients jitter the first by 0.5 to 1.5 times."""
        last = self._pushes.get(instance)
        return (
            last is not None
            and last.subscription == subscription
            and now_ms - last.at_ms < subscription.interval_ms // 2
        )

    def store(
        self, client_id: str, instance: str, subscription: MetricsSubscription, payload: bytes, now_ms: int
    ) -> Steps[None]:
        """Replace a client's samples by those of its PushTelemetry payload. Raises ValueError if that is malformed."""
        samples, size = [], 0
        for sample in _samples(payload, tuple(prefix.removesuffix("*") for prefix in subscription.prefixes)):
            yield
            if sample is None:
                continue
            sample.labels.update(client_id=client_id, client_instance_id=instance)
            size += len(sample.name) + sum(
                150 + len(name) + len(value) for name, value in sample.labels.items()
            )
            if size > PUSH_BYTES_MAX:
                break
            samples.append(sample)
        if instance in self._pushes:
            self._size -= self._pushes.pop(instance).size
        self._pushes[instance] = _Push(now_ms, subscription, samples, size)
        self._size += size
        while self._size > BYTES_MAX or len(self._pushes) > CLIENTS_MAX:
            self._size -= self._pushes.popitem(last=False)[1].size

    def current(self, now_ms: int) -> list[list[Sample]]:
        """The samples of each client. A client is dropped after three intervals without a push."""
        for instance, push in list(self._pushes.items()):
            if now_ms - push.at_ms > max(3 * push.subscription.interval_ms, KEPT_MS_MIN):
                self._size -= self._pushes.pop(instance).size
        return [push.samples for push in self._pushes.values()]


def _matches(selectors: str, client: dict[str, str]) -> bool:
    """Whether a client meets all `match` selectors of a subscription. A pattern that RE2 rejects never matches."""
    pairs = (selector.partition("=") for selector in split_list(selectors))
    try:
        return all(compile_pattern(text.strip()).fullmatch(client[name.strip()]) for name, _, text in pairs)
    except ValueError:
        return False


def _samples(payload: bytes, prefixes: tuple[str, ...]) -> Iterator[Sample | None]:
    """Yields the gauges and sums (all that Kafka's clients send) of an OTLP payload, and None to allow a pause."""
    # Imported here, because a node without gRPC and subscriptions needs no protobuf.
    from google.protobuf.message import DecodeError

    from odradek.proto.v1.client_metrics_pb2 import MetricsData

    try:
        data = MetricsData.FromString(payload)
    except DecodeError as error:
        raise ValueError(str(error)) from None
    for resource in data.resource_metrics:
        shared = _labels(resource.resource.attributes)
        for metric in (metric for scope in resource.scope_metrics for metric in scope.metrics):
            yield None
            if not metric.name.startswith(prefixes):
                continue
            name, is_counter = _name(metric.name.removeprefix("org.apache.kafka.")), metric.sum.is_monotonic
            for point in metric.sum.data_points or metric.gauge.data_points:
                value = point.as_int or point.as_double
                if math.isfinite(value) and (value >= 0 or not is_counter):
                    yield Sample(name, is_counter, shared | _labels(point.attributes), value)


def _labels(attributes: Iterable[Any]) -> dict[str, str]:
    values = ((_name(one.key), str(value)) for one in attributes for _, value in one.value.ListFields())
    return {name: value for name, value in values if name and value}


def _name(text: str) -> str:
    return re.sub(r"[^a-zA-Z0-9]", "_", text).lstrip("_0123456789")
