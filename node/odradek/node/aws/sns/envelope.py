"""Writes the JSON object in which a queue gets a notification unless its subscription is raw. Pure."""

from __future__ import annotations

import json
from base64 import b64encode
from datetime import UTC, datetime
from typing import Any, Final

from odradek.node.aws.messages.attributes import BINARY, Attribute
from odradek.node.aws.sns.message_ids import sequence_number_of
from odradek.node.aws.sns.notifications import Notification
from odradek.node.aws.sns.topic_attributes import PublishingRules

_NO_SIGNATURE: Final = b64encode(b"unsigned").decode()
_NO_CERTIFICATE: Final = "https://sns.unsigned.amazonaws.com:0/SimpleNotificationService-unsigned.pem"
""".NET's `Message.ParseMessage` refuses any other form of host. There is no such region, and no port 0."""
_UNSUBSCRIBE: Final = "https://sns.invalid/?Action=Unsubscribe&SubscriptionArn="
"""The listener takes no unsigned GET for this. Nor may the publisher's `Host` choose an address for the receivers."""


class Envelope:
    """The envelope of one notification. It differs between subscriptions only in its last member."""

    __slots__ = ("_start",)

    def __init__(self, notification: Notification, topic_arn: str, rules: PublishingRules) -> None:
        members = _members(notification, topic_arn, rules)
        members["UnsubscribeURL"] = f"{_UNSUBSCRIBE}{topic_arn}:"
        text = json.dumps(members, ensure_ascii=False).removesuffix('"}')
        # JSON has escaped all other characters that SQS forbids.
        self._start = text.replace("\ufffe", "\\ufffe").replace("\uffff", "\\uffff").encode()

    def body_for(self, subscription_id: str) -> bytes:
        return b'%s%s"}' % (self._start, subscription_id.encode())


def _members(notification: Notification, topic_arn: str, rules: PublishingRules) -> dict[str, Any]:
    message = notification.message
    members: dict[str, Any] = {"Type": "Notification", "MessageId": message.id}
    if rules.is_fifo:
        members["SequenceNumber"] = sequence_number_of(message.id)
    members["TopicArn"] = topic_arn
    if notification.subject is not None:
        members["Subject"] = notification.subject
    members["Message"] = message.body.decode()
    members["Timestamp"] = _timestamp(message.sent_ms)
    if not rules.is_fifo:
        members["SignatureVersion"] = rules.signature_version
        members["Signature"] = _NO_SIGNATURE
        members["SigningCertURL"] = _NO_CERTIFICATE
    if message.attributes:
        members["MessageAttributes"] = {name: _member(one) for name, one in message.attributes.items()}
    return members


def _timestamp(wall_ms: int) -> str:
    seconds, ms = divmod(wall_ms, 1000)
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}.{ms:03}Z"


def _member(attribute: Attribute) -> dict[str, str]:
    value = b64encode(attribute.value) if attribute.base_type == BINARY else attribute.value
    return {"Type": attribute.data_type, "Value": value.decode()}
