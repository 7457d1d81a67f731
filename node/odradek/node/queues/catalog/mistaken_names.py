"""Keeps a message that is published to a queue's name from being confirmed into a topic that the queue does not read.

Neither such a topic nor such a queue can be created. Both may exist all the same, as after a restore. Then gRPC refuses
the topic's publishers, while Kafka's Produce treats it as any topic.

The queues of AMQP and SQS and the topics of SNS have names of their own, which an application may use for topics too.
So only a publisher of gRPC is kept from creating such a topic in passing.
"""

from __future__ import annotations

from typing import Final

from odradek.node.calls.call import CallError, CallPorts, ClientCall
from odradek.node.metadata import guards
from odradek.node.metadata.awaited_topics import awaited_by, awaited_configs
from odradek.node.metadata.image import ResourceType
from odradek.node.queues.catalog.lookup import stored_topics
from odradek.node.requests.api import Operation, Resource
from odradek.proto.amqp.names import DEFAULT_VHOST, resource_name
from odradek.proto.aws.names import TOPIC_PREFIX, queue_key, topic_key
from odradek.proto.kafka.errors import ErrorCode

_LOOK_UP_S: Final = 2.0
"""The longest wait for the queue's coordinator, because the same request may be about other topics too."""
_NAMED_TOPICS_MAX: Final = 5


def require_no_namesake(call: ClientCall, queue: str, topic: str) -> None:
    """Refuse a new queue on `topic` if another topic has its name. Raises CallError."""
    if topic != queue and call.ports.image().topic(queue) is not None:
        message = (
            f"there is a topic '{queue}', whose messages would not reach a queue of that name on topic '{topic}':"
            " give the queue another name, or delete that topic"
        )
        raise CallError(ErrorCode.POLICY_VIOLATION, message, field="queue")


def may_be_mistaken(ports: CallPorts, name: str) -> bool:
    """Whether a queue has this name, while the topic of this name is missing or is no queue's."""
    own = ports.image().config(ResourceType.GROUP, name)
    return guards.is_kept_queue(own) and not ports.log_config(name).queue_enable


async def refusal_of_topic(call: ClientCall, name: str) -> CallError | None:
    """Return why a client may neither create the topic `name` nor publish to it, or None."""
    ports = call.ports
    if not may_be_mistaken(ports, name):
        return None
    knows_queue = ports.access.allows(call.context, Operation.DESCRIBE, Resource.GROUP, name)
    if not knows_queue and ports.image().topic(name) is not None:
        return None  # otherwise the owner of a group could stop the publishers of another team's topic
    try:
        topics = await stored_topics(ClientCall(ports, call.context, call.now_s() + _LOOK_UP_S), name)
    except CallError:
        message = f"'{name}' is a queue, and its coordinator does not say which topics it reads"
        return CallError(ErrorCode.LEADER_NOT_AVAILABLE, message, topic=name)
    topics += awaited_by(ports.image(), name)
    if not topics or name in topics:
        return None
    visible = [
        topic
        for topic in sorted(set(topics))
        if knows_queue and ports.access.allows(call.context, Operation.DESCRIBE, Resource.TOPIC, topic)
    ]
    target = " or ".join(f"topic '{topic}'" for topic in visible[:_NAMED_TOPICS_MAX]) or "its topic"
    message = f"'{name}' is a queue that reads no topic of that name: to reach it, publish to {target}"
    return CallError(ErrorCode.INVALID_TOPIC_EXCEPTION, message, topic=name)


def refusal_of_new_topic(call: ClientCall, name: str) -> CallError | None:
    """Return why a publisher may not create the topic `name` by publishing to it, or None."""
    image = call.ports.image()
    if image.topic(name) is not None or not (meant := namesake(call, name)) or awaited_configs(image, name):
        return None
    message = f"there is no topic '{name}', and {meant}. If you mean a new topic, create it first"
    return CallError(ErrorCode.INVALID_TOPIC_EXCEPTION, message, topic=name)


def namesake(call: ClientCall, name: str) -> str:
    """Return which queue of AMQP or SQS, or topic of SNS, a client may mean by a missing topic, or ""."""
    image = call.ports.image()

    def may_see(key: str) -> bool:
        return call.ports.access.allows(call.context, Operation.DESCRIBE, Resource.TOPIC, key)

    for protocol, key in ("SQS", queue_key(name)), ("AMQP", resource_name(DEFAULT_VHOST, name)):
        if image.declared_queue_of(key) is not None and may_see(key):
            return f"the {protocol} queue of that name has the topic '{key}'"
    bare = name.removeprefix(TOPIC_PREFIX)
    if bare in image.sns_topics and may_see(topic_key(bare)):
        return f"'{bare}' is an SNS topic, which only SNS clients reach (see `odradek queue sns-topics`)"
    return ""
