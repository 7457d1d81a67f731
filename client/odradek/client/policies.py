"""Defines the policies of AMQP queues and exchanges, as `admin` takes and returns them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, NamedTuple

from odradek.v1 import queue_service_pb2 as pb


class AmqpPolicy(NamedTuple):
    """A policy: options for the queues and exchanges of RabbitMQ (AMQP) clients whose names match a pattern. An example
    is `AmqpPolicy("short-lived", "^events", {"message-ttl": 60000})`."""

    name: str
    #: A regular expression, which may match any part of a name.
    pattern: str
    #: The options, by the keys that RabbitMQ has for them.
    definition: Mapping[str, Any]
    #: "all", "queues", "classic_queues", "quorum_queues" or "exchanges".
    apply_to: str = "all"
    #: Of the policies that match a name, only the one with the highest priority applies.
    priority: int = 0
    virtual_host: str = "/"


def policy_of(message: pb.AmqpPolicy) -> AmqpPolicy:
    return AmqpPolicy(
        name=message.name,
        pattern=message.pattern,
        definition=json.loads(message.definition),
        apply_to=message.apply_to,
        priority=message.priority,
        virtual_host=message.virtual_host,
    )


def policy_message(policy: AmqpPolicy) -> pb.AmqpPolicy:
    return pb.AmqpPolicy(
        virtual_host=policy.virtual_host,
        name=policy.name,
        pattern=policy.pattern,
        definition=json.dumps(dict(policy.definition)),
        apply_to=policy.apply_to,
        priority=policy.priority,
    )
