"""Translates a backup's `AwsSnapshot` to rows of the metadata, and refuses what no client could have created.

A row keeps the users that it names, so a subscription has no more rights than it had.
"""

from __future__ import annotations

from odradek.common.slices import Steps
from odradek.node.api.grpc.arguments import required, short_id
from odradek.node.api.grpc.refusal import invalid
from odradek.node.aws.errors import AwsError
from odradek.node.aws.sns.errors import InvalidSettingError
from odradek.node.aws.sns.shapes import Tag
from odradek.node.aws.sns.subscription_attributes import with_attributes
from odradek.node.aws.sns.subscriptions import subscribed_queue
from odradek.node.aws.sns.topics import checked_topic_attributes, with_tags
from odradek.node.aws.sqs.attribute_rules import merged
from odradek.node.aws.sqs.lifecycle import checked_attributes
from odradek.node.aws.sqs.tags import check_tags
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.sns_tables import SnsSubscriptionRecord, SnsTopicRecord, pack
from odradek.node.metadata.sqs_queues import new_sqs_queue
from odradek.proto.aws.names import is_topic_name
from odradek.proto.kafka.codec import encode_to_bytes
from odradek.proto.kafka.messages.between_nodes import RestoreMetadataRequest
from odradek.v1 import backup_service_pb2 as pb


def plan_restore(saved: pb.AwsSnapshot) -> Steps[list[RestoreMetadataRequest]]:
    """Return the requests to the controller. Subscriptions come last, because they need their topics.

    Raises StatusError."""
    ends = RestoreMetadataRequest()
    links = RestoreMetadataRequest()
    try:
        for queue in saved.queues:
            ends.declared_queues.append(encode_to_bytes(_queue_row(queue), 0))
            yield
        for topic in saved.topics:
            ends.sns_topics.append(encode_to_bytes(_topic_row(topic), 0))
            yield
        for subscription in saved.subscriptions:
            row = yield from _subscription_row(subscription)
            links.sns_subscriptions.append(encode_to_bytes(row, 0))
            yield
    except (AwsError, InvalidSettingError) as error:
        raise invalid(f"aws: {error}") from None
    return [ends, links]


def _queue_row(saved: pb.SqsQueueSnapshot) -> DeclaredQueueRecord:
    attributes = merged({}, checked_attributes(saved.name, saved.attributes))
    check_tags(saved.name, saved.tags)
    row = new_sqs_queue(saved.name, attributes, dict(saved.tags), saved.create_time_ms)
    assert row.sqs is not None
    row.sqs.changed_ms = saved.change_time_ms
    row.principal = short_id(saved.principal, "principal")
    row.client_host = short_id(saved.client_host, "client_host")
    return row


def _topic_row(saved: pb.SnsTopicSnapshot) -> SnsTopicRecord:
    if not is_topic_name(saved.name):
        raise invalid(f"aws: {saved.name[:300]!r} is not the name of an SNS topic")
    tags = [Tag(key=key, value=value) for key, value in sorted(saved.tags.items())]
    return SnsTopicRecord(
        name=saved.name,
        created_ms=saved.create_time_ms,
        attributes=pack(checked_topic_attributes(saved.name, saved.attributes)),
        tags=pack(with_tags({}, tags)),
    )


def _subscription_row(saved: pb.SnsSubscriptionSnapshot) -> Steps[SnsSubscriptionRecord]:
    row = SnsSubscriptionRecord(
        topic=short_id(saved.topic, "topic"),
        subscription_id=short_id(required(saved.subscription_id, "subscription_id"), "subscription_id"),
        queue=subscribed_queue(saved.topic, "sqs", saved.endpoint),
        endpoint=saved.endpoint,
        principal=short_id(saved.principal, "principal"),
        client_host=short_id(saved.client_host, "client_host"),
        known_creators=pack(dict(saved.known_creators)),
        subscriber=short_id(saved.subscriber, "subscriber"),
    )
    row.attributes = pack((yield from with_attributes(row, saved.attributes)))
    return row
