"""Serves the actions that make, describe, change and end subscriptions."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Final

from odradek.common import slices
from odradek.node.aws import permissions
from odradek.node.aws.call import AwsCall
from odradek.node.aws.errors import AwsError
from odradek.node.aws.json_attributes import is_same_value
from odradek.node.aws.messages.message import new_message_id
from odradek.node.aws.sns import rows, shapes
from odradek.node.aws.sns.errors import (
    SUBSCRIPTION_LIMIT_EXCEEDED,
    InvalidSettingError,
    invalid_attributes,
    invalid_parameter,
    no_such_topic,
)
from odradek.node.aws.sns.subscription_attributes import DEFAULTS, dead_letter_queue_of, with_attributes
from odradek.node.aws.sqs.lookup import find_queue
from odradek.node.metadata.sns_tables import (
    SnsSubscriptionRecord,
    pack,
    subscription_of_queue,
    subscriptions_of,
    unpack,
)
from odradek.proto.aws.names import is_fifo_name, is_queue_name, queue_name_of_arn

SUBSCRIPTIONS_MAX: Final = 50_000
_ENDPOINT_LENGTH_MAX: Final = 256
_OTHER_PROTOCOLS: Final = ("application", "email", "email-json", "firehose", "http", "https", "lambda", "sms")


async def subscribe(call: AwsCall, request: shapes.SubscribeRequest) -> shapes.SubscriptionName:
    topic = rows.topic_name_of(request.topic_arn)
    call.answer_like(request.topic_arn)
    try:
        queue = subscribed_queue(topic, request.protocol, request.endpoint)
    except AwsError:
        if permissions.may_describe_topic(call, topic):
            rows.existing_topic(call, topic)  # AWS reports a missing topic first
        raise
    permissions.require_to_subscribe(call, topic, queue)
    rows.existing_topic(call, topic)
    asked = SnsSubscriptionRecord(
        topic=topic, subscription_id=new_message_id(), queue=queue, endpoint=request.endpoint
    )
    try:
        await change_subscription(call, asked, request.attributes)
    except InvalidSettingError as error:
        raise invalid_attributes(error) from None
    found = _find(call, asked) or await _create(call, asked)
    if _differs(unpack(found.attributes), unpack(asked.attributes), request.attributes):
        raise invalid_attributes("Subscription already exists with different attributes")
    if permissions.why_no_copies(call.ports, found, queue):
        # Subscribing again mends a subscription that gets no copies.
        find = partial(rows.existing_subscription, call, found.key)
        await rows.edit(call, find, partial(change_subscription, call, changes={}))
    await call.queues.catalog.spread()
    return shapes.SubscriptionName(subscription_arn=rows.arn_of_subscription(call, found))


def subscribed_queue(topic: str, protocol: str, endpoint: str) -> str:
    """Return the name of the queue that an endpoint stands for, if the topic can deliver to it."""
    if protocol in _OTHER_PROTOCOLS:
        raise invalid_parameter(
            f"Protocol Reason: Odradek delivers only to SQS queues, and not by {protocol}"
        )
    if protocol != "sqs":
        raise invalid_parameter(f"Amazon SNS does not support this protocol string: {protocol}")
    queue = queue_name_of_arn(endpoint)
    if queue is None or not is_queue_name(queue) or len(endpoint) > _ENDPOINT_LENGTH_MAX:
        raise invalid_parameter("SQS endpoint ARN")
    if is_fifo_name(queue) and not is_fifo_name(topic):
        raise invalid_parameter(
            "Invalid parameter: Endpoint Reason: FIFO SQS Queues can not be subscribed to standard SNS topics"
        )
    return queue


async def change_subscription(call: AwsCall, row: SnsSubscriptionRecord, changes: Mapping[str, str]) -> None:
    """Change the attributes of a row for a client that may subscribe, and make it the subscriber.

    Raises InvalidSettingError."""
    attributes = await slices.run(with_attributes(row, changes))
    names = [row.queue]
    if dead_letter_queue := dead_letter_queue_of(attributes):
        permissions.require_to_name_dead_letter_queue(call, dead_letter_queue)
        names.append(dead_letter_queue)
    queues = [find_queue(call.ports.image(), name) for name in names]
    row.attributes = pack(attributes)
    row.subscriber = permissions.accountable_principal(call)
    is_checked = call.ports.access.is_enabled
    row.principal = "" if is_checked else row.subscriber
    row.client_host = call.context.client_host
    row.known_creators = pack({queue.name: queue.principal for queue in queues if queue})


def _find(call: AwsCall, asked: SnsSubscriptionRecord) -> SnsSubscriptionRecord | None:
    return subscription_of_queue(call.ports.image().sns_subscription_index, asked.topic, asked.queue)


async def _create(call: AwsCall, asked: SnsSubscriptionRecord) -> SnsSubscriptionRecord:
    """Return the new row, or that of another client which was faster."""
    if len(call.ports.image().sns_subscriptions) >= SUBSCRIPTIONS_MAX:
        text = f"The cluster has {SUBSCRIPTIONS_MAX} subscriptions, which is the limit"
        raise AwsError(SUBSCRIPTION_LIMIT_EXCEEDED, text)
    if not await rows.store(call, asked):
        raise no_such_topic()
    return _find(call, asked) or rows.existing_subscription(call, asked.key)


def _differs(stored: dict[str, str], asked: dict[str, str], names: Iterable[str]) -> bool:
    ours = DEFAULTS | stored
    theirs = DEFAULTS | asked
    return not all(is_same_value(name, ours.get(name, ""), theirs.get(name, "")) for name in names)


async def unsubscribe(call: AwsCall, request: shapes.SubscriptionName) -> None:
    topic, subscription_id = rows.subscription_key_of(request.subscription_arn)
    permissions.require_to_describe_topic(call, topic)
    row = call.ports.image().sns_subscriptions.get((topic, subscription_id))
    if row is None:
        await call.queues.catalog.spread()
        return
    permissions.require_to_unsubscribe(call, topic, row.queue)
    await rows.store(
        call, SnsSubscriptionRecord(topic=topic, subscription_id=subscription_id, is_removed=True)
    )


async def get_subscription_attributes(
    call: AwsCall, request: shapes.SubscriptionName
) -> shapes.AttributesResult:
    row = _described(call, request.subscription_arn)
    subscriber = (row.principal or row.subscriber).partition(":")[2] or "ANONYMOUS"
    attributes = {
        "SubscriptionArn": rows.arn_of_subscription(call, row),
        "TopicArn": rows.arn_of_topic(call, row.topic),
        "Owner": call.account,
        "Protocol": "sqs",
        "Endpoint": row.endpoint,
        "PendingConfirmation": "false",
        "ConfirmationWasAuthenticated": "true",
        "SubscriptionPrincipal": f"arn:aws:iam::{call.account}:user/{subscriber}",
        **DEFAULTS,
        **unpack(row.attributes),
    }
    if "FilterPolicy" not in attributes:
        del attributes["FilterPolicyScope"]
    return shapes.AttributesResult(attributes=attributes)


async def set_subscription_attributes(
    call: AwsCall, request: shapes.SetSubscriptionAttributesRequest
) -> None:
    row = _described(call, request.subscription_arn)
    permissions.require_to_subscribe(call, row.topic, row.queue)
    change = partial(change_subscription, call, changes={request.attribute_name: request.attribute_value})
    try:
        await rows.edit(call, partial(rows.existing_subscription, call, row.key), change)
    except InvalidSettingError as error:
        raise invalid_parameter(str(error)) from None


def _described(call: AwsCall, arn: str) -> SnsSubscriptionRecord:
    topic, subscription_id = rows.subscription_key_of(arn)
    call.answer_like(arn)
    permissions.require_to_describe_topic(call, topic)
    return rows.existing_subscription(call, (topic, subscription_id))


async def list_subscriptions(call: AwsCall, request: shapes.ListRequest) -> shapes.ListSubscriptionsResult:
    return await _listed(call, call.ports.image().sns_subscriptions.values(), request.next_token)


async def list_subscriptions_by_topic(
    call: AwsCall, request: shapes.ListSubscriptionsByTopicRequest
) -> shapes.ListSubscriptionsResult:
    topic = rows.topic_name_of(request.topic_arn)
    call.answer_like(request.topic_arn)
    permissions.require_to_describe_topic(call, topic)
    rows.existing_topic(call, topic)
    found = subscriptions_of(call.ports.image().sns_subscription_index, topic)
    return await _listed(call, found, request.next_token)


async def _listed(
    call: AwsCall, found: Iterable[SnsSubscriptionRecord], token: str
) -> shapes.ListSubscriptionsResult:
    page = await rows.listed(call, found, token)
    subscriptions = [
        shapes.ListedSubscription(
            subscription_arn=rows.arn_of_subscription(call, row),
            owner=call.account,
            protocol="sqs",
            endpoint=row.endpoint,
            topic_arn=rows.arn_of_topic(call, row.topic),
        )
        for row in page.rows
    ]
    return shapes.ListSubscriptionsResult(subscriptions=subscriptions, next_token=page.next_token)
