"""Serves the actions that create, describe, change and delete topics."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from odradek.node.aws import permissions
from odradek.node.aws.call import AwsCall
from odradek.node.aws.errors import AwsError
from odradek.node.aws.policies import allowing_statement, check_unrestricting, without_label
from odradek.node.aws.sns import rows, shapes
from odradek.node.aws.sns.errors import (
    INVALID_PARAMETER,
    RESOURCE_NOT_FOUND,
    TAG_LIMIT_EXCEEDED,
    TOPIC_LIMIT_EXCEEDED,
    InvalidSettingError,
    invalid_attributes,
    invalid_parameter,
)
from odradek.node.aws.sns.topic_attributes import (
    OWNERS_ACTIONS,
    policy_of,
    shown_attributes,
    value_in,
    with_attribute,
)
from odradek.node.aws.sqs.lookup import check_not_standby
from odradek.node.metadata.sns_tables import SnsTopicRecord, pack, subscriptions_of, unpack
from odradek.proto.aws.names import is_fifo_name, is_topic_name
from odradek.proto.aws.restrictions import statements_of

TOPICS_MAX: Final = 10_000
_TAGS_MAX: Final = 50
_TAG_KEY_LENGTH_MAX: Final = 128
_TAG_VALUE_LENGTH_MAX: Final = 256

_Statements = list[Any]


async def create_topic(call: AwsCall, request: shapes.CreateTopicRequest) -> shapes.TopicName:
    name = request.name
    asked = dict(request.attributes)
    is_fifo = asked.pop("FifoTopic", "").lower() == "true"
    if not is_topic_name(name) or is_fifo != is_fifo_name(name):
        raise invalid_parameter("Topic Name")
    permissions.require_to_create_topic(call, name, exists=name in call.ports.image().sns_topics)
    if request.data_protection_policy:
        raise invalid_parameter("DataProtectionPolicy Reason: Odradek does not inspect or mask messages")
    check_not_standby(call.ports.image(), INVALID_PARAMETER)
    attributes = checked_topic_attributes(name, asked)
    check_unrestricting(call, attributes, INVALID_PARAMETER)
    tags = with_tags({}, request.tags)
    if name in call.ports.image().sns_topics:
        await call.queues.catalog.spread()
    else:
        await _create(call, name, attributes, tags)
    topic = rows.existing_topic(call, name)
    stored = unpack(topic.attributes)
    if any(value_in(stored, one) != value_in(attributes, one) for one in asked):
        raise invalid_attributes("Topic already exists with different attributes")
    if not tags.items() <= unpack(topic.tags).items():
        raise invalid_parameter("Tags Reason: Topic already exists with different tags")
    return shapes.TopicName(topic_arn=rows.arn_of_topic(call, name))


def checked_topic_attributes(name: str, asked: Mapping[str, str]) -> dict[str, str]:
    """Return the attributes to store for a new topic."""
    attributes: dict[str, str] = {}
    try:
        for attribute, value in asked.items():
            attributes = with_attribute(name, attributes, attribute, value)
    except InvalidSettingError as error:
        raise invalid_attributes(error) from None
    return attributes


async def _create(call: AwsCall, name: str, attributes: dict[str, str], tags: dict[str, str]) -> None:
    if len(call.ports.image().sns_topics) >= TOPICS_MAX:
        raise AwsError(
            TOPIC_LIMIT_EXCEEDED, f"The cluster has {TOPICS_MAX} topics of SNS, which is the limit"
        )
    now_ms = call.ports.wall_ms()
    topic = SnsTopicRecord(name=name, created_ms=now_ms, attributes=pack(attributes), tags=pack(tags))
    await rows.store(call, topic)


async def delete_topic(call: AwsCall, request: shapes.TopicName) -> None:
    name = rows.topic_name_of(request.topic_arn)
    permissions.require_to_delete_topic(call, name)
    topic = call.ports.image().sns_topics.get(name)
    if topic is None:
        await call.queues.catalog.spread()
    else:
        await rows.store(call, SnsTopicRecord(name=name, created_ms=topic.created_ms, is_removed=True))


async def list_topics(call: AwsCall, request: shapes.ListRequest) -> shapes.ListTopicsResult:
    page = await rows.listed(call, call.ports.image().sns_topics.values(), request.next_token)
    topics = [shapes.TopicName(topic_arn=rows.arn_of_topic(call, topic.name)) for topic in page.rows]
    return shapes.ListTopicsResult(topics=topics, next_token=page.next_token)


# -- attributes


async def get_topic_attributes(call: AwsCall, request: shapes.TopicName) -> shapes.AttributesResult:
    name = rows.topic_name_of(request.topic_arn)
    permissions.require_to_describe_topic(call, name)
    call.answer_like(request.topic_arn)
    stored = unpack(rows.existing_topic(call, name).attributes)
    count = len(subscriptions_of(call.ports.image().sns_subscription_index, name))
    shown = shown_attributes(stored, rows.arn_of_topic(call, name), call.account, count)
    return shapes.AttributesResult(attributes=shown)


async def set_topic_attributes(call: AwsCall, request: shapes.SetTopicAttributesRequest) -> None:
    async def change(topic: SnsTopicRecord) -> None:
        _set_attribute(topic, request.attribute_name, request.attribute_value)
        check_unrestricting(call, {request.attribute_name: request.attribute_value}, INVALID_PARAMETER)

    name = rows.topic_name_of(request.topic_arn)
    permissions.require_to_configure_topic(call, name)
    await rows.edit(call, partial(rows.existing_topic, call, name), change)


def _set_attribute(topic: SnsTopicRecord, name: str, value: str) -> None:
    try:
        topic.attributes = pack(with_attribute(topic.name, unpack(topic.attributes), name, value))
    except InvalidSettingError as error:
        raise invalid_parameter(str(error)) from None


async def add_permission(call: AwsCall, request: shapes.AddTopicPermissionRequest) -> None:
    def added(statements: _Statements) -> _Statements:
        if without_label(statements, request.label) != statements:
            raise invalid_parameter("Statement already exists")
        if not set(request.action_name) <= {*OWNERS_ACTIONS, "Receive"}:
            raise invalid_parameter("Policy statement action out of service scope!")
        actions = [f"SNS:{action}" for action in request.action_name]
        statement = allowing_statement(
            request.label, request.aws_account_id, actions, rows.arn_of_topic(call, name)
        )
        return [*statements, statement]

    name = rows.topic_name_of(request.topic_arn)
    call.answer_like(request.topic_arn)
    await _edit_policy(call, name, added)


async def remove_permission(call: AwsCall, request: shapes.RemoveTopicPermissionRequest) -> None:
    await _edit_policy(
        call, rows.topic_name_of(request.topic_arn), partial(without_label, label=request.label)
    )


async def _edit_policy(call: AwsCall, name: str, changed: Callable[[_Statements], _Statements]) -> None:
    async def change(topic: SnsTopicRecord) -> None:
        policy = policy_of(unpack(topic.attributes), rows.arn_of_topic(call, name), call.account)
        policy["Statement"] = changed(statements_of(policy))
        _set_attribute(topic, "Policy", json.dumps(policy))

    permissions.require_to_configure_topic(call, name)
    await rows.edit(call, partial(rows.existing_topic, call, name), change)


# -- tags


async def list_tags_for_resource(
    call: AwsCall, request: shapes.ListTagsForResourceRequest
) -> shapes.ListTagsForResourceResult:
    name = rows.topic_name_of(request.resource_arn, "ResourceArn")
    permissions.require_to_describe_topic(call, name)
    tags = unpack(_tagged_topic(call, name).tags)
    return shapes.ListTagsForResourceResult(tags=[shapes.Tag(key=key, value=tags[key]) for key in tags])


async def tag_resource(call: AwsCall, request: shapes.TagResourceRequest) -> shapes.Empty:
    async def change(topic: SnsTopicRecord) -> None:
        topic.tags = pack(with_tags(unpack(topic.tags), request.tags))

    name = rows.topic_name_of(request.resource_arn, "ResourceArn")
    permissions.require_to_configure_topic(call, name)
    await rows.edit(call, partial(_tagged_topic, call, name), change)
    return shapes.Empty()


async def untag_resource(call: AwsCall, request: shapes.UntagResourceRequest) -> shapes.Empty:
    async def change(topic: SnsTopicRecord) -> None:
        removed = set(request.tag_keys)
        topic.tags = pack({key: value for key, value in unpack(topic.tags).items() if key not in removed})

    name = rows.topic_name_of(request.resource_arn, "ResourceArn")
    permissions.require_to_configure_topic(call, name)
    await rows.edit(call, partial(_tagged_topic, call, name), change)
    return shapes.Empty()


def _tagged_topic(call: AwsCall, name: str) -> SnsTopicRecord:
    topic = call.ports.image().sns_topics.get(name)
    if topic is None:
        raise AwsError(RESOURCE_NOT_FOUND, "Resource does not exist")
    return topic


def with_tags(current: dict[str, str], tags: list[shapes.Tag]) -> dict[str, str]:
    added = {tag.key: tag.value for tag in tags}
    if len(added) < len(tags):
        raise invalid_parameter("Duplicated keys are not allowed.")
    if len(current | added) > _TAGS_MAX:
        raise AwsError(TAG_LIMIT_EXCEEDED, "Could not complete request: tag quota of per resource exceeded")
    for key, value in added.items():
        if not 0 < len(key) <= _TAG_KEY_LENGTH_MAX or len(value) > _TAG_VALUE_LENGTH_MAX:
            limits = f"1 to {_TAG_KEY_LENGTH_MAX} characters, and a value at most {_TAG_VALUE_LENGTH_MAX}"
            raise invalid_parameter(f"Tags Reason: A key has {limits}")
    return current | added
