"""Reads those counters and gauges of a process that the first process of its host reports for all.

The clients of AMQP and SQS know one port, and any process may get their connections. So their numbers mean something
only as sums, which `api/metrics/host` makes. A process without an HTTP listener also runs this code.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from odradek.common.durations import SUM
from odradek.common.slices import Steps
from odradek.node.config.listeners import GRPC_LISTENER
from odradek.node.node import Node
from odradek.node.quotas.buckets import QuotaType
from odradek.node.runtime.metrics import TopicTraffic
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.messages.between_nodes import ReportedCount

Series = tuple[str, ...]
"""The values of a sample's labels."""
Counts = dict[str, dict[Series, int]]
"""Numbers by their name and their series."""

TRAFFIC: Final = "traffic"
"""The name of the counters of topics. A series has the topic's id in hex, or "" for the total, and a field of
`TopicTraffic`."""

_AMQP_OUTCOMES: Final = ("published", "unroutable", "failed", "delivered")
_COPY_OUTCOMES: Final = ("delivered", "filtered", "dead_lettered", "dropped")
_UNREAD_REQUEST: Final = ("sqs", "unknown", "refused")
"""This series is always there, so that the metric is."""


def read_counters(node: Node) -> Counts:
    """Return the numbers that only grow while the process runs. Every process returns the same names."""
    amqp = node.loaded_amqp.counts if node.loaded_amqp else Counter()
    sns = node.loaded_sns.counts if node.loaded_sns else None
    aws = [node.aws_listener] if node.aws_listener else []
    handshakes = node.certificates.failed_handshakes
    with_tls = [one for one in node.certificates.loaded if one != GRPC_LISTENER]  # gRPC reports no handshakes
    overflows = node.queues.limits.overflows
    return {
        **{f"amqp_{outcome}": {(): amqp[outcome]} for outcome in _AMQP_OUTCOMES},
        "aws_requests": dict([(_UNREAD_REQUEST, 0), *node.aws_answers.items()]),
        "aws_accepted": {(one.name,): one.accepted for one in aws},
        "aws_refused": {(one.name,): one.refused for one in aws},
        "aws_bytes_in": {(one.name,): one.bytes_in for one in aws},
        "aws_bytes_out": {(one.name,): one.bytes_out for one in aws},
        "sqs_duplicates": {(): node.queues.unique_writer.duplicates},
        "sns_published": {(): sns.published if sns else 0},
        "sns_copies": {(outcome,): getattr(sns, outcome) if sns else 0 for outcome in _COPY_OUTCOMES},
        "queues_refused": {(): overflows.refused},
        "queues_dropped": {(): overflows.dropped},
        "tier_failed_reads": {(): node.tiers.reader.failed_reads if node.tiers else 0},
        "logins": dict(node.authenticator.successes.items()),
        "failed_logins": dict(node.authenticator.failures.items()),
        "failed_handshakes": {(listener,): handshakes[listener] for listener in with_tls},
        "denials": {(resource,): count for resource, count in node.access.denials.items()},
        "throttled_ms": {(quota.value,): node.quotas.throttled_ms[quota] for quota in QuotaType},
    }


def read_gauges(node: Node) -> Counts:
    """Return the numbers of what is open now. Every process returns the same names."""
    clients: list[Any] = list(node.loaded_amqp.clients) if node.loaded_amqp else []
    aws = [node.aws_listener] if node.aws_listener else []
    return {
        "amqp_connections": {(): len(clients)},
        "amqp_channels": {(): sum(len(one.channels) for one in clients)},
        "amqp_consumers": {(): sum(one.consumer_count for one in clients)},
        "aws_connections": {(one.name,): one.connection_count for one in aws},
        "sqs_polls": {(): node.queues.receiving.waiting},
    }


def read_traffic(node: Node) -> dict[str, TopicTraffic]:
    """Return the traffic by topic. As in Kafka, the total, under "", counts a request once."""
    traffic = node.replicas.traffic
    produces = sum(node.router.durations[ApiKey.PRODUCE][:SUM])
    fetches = sum(node.router.durations[ApiKey.FETCH][:SUM])
    return {"": replace(traffic.total(), produces=produces, fetches=fetches), **traffic.topics}


def report_counters(node: Node) -> Steps[list[ReportedCount]]:
    """Return the counters for the first process. A process that cannot be scraped adds its topics' traffic, because it
    leads some of the host's queues."""
    reported = list(as_reported(read_counters(node)))
    if node.config.http_listener is not None:
        return reported
    for name, traffic in read_traffic(node).items():
        topic = node.image.topic(name)
        if topic is not None or not name:
            topic_id = topic.topic_id.hex() if topic else ""
            fields: dict[Series, int] = {(topic_id, one): getattr(traffic, one) for one in traffic.__slots__}
            reported += (one for one in as_reported({TRAFFIC: fields}) if one.value)
        yield
    return reported


def as_reported(counts: Counts) -> Iterator[ReportedCount]:
    for name, values in counts.items():
        for series, value in values.items():
            yield ReportedCount(name=name, labels=list(series), value=value)
