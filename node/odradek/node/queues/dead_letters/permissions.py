"""Decides who may choose the dead-letter topic of a share group.

A partition's leader writes dead letters in its own name. So without this check, a client that may configure its group
could write to the dead-letter topic of another team. Kafka checks only the permission on the group.
"""

from __future__ import annotations

from typing import Final

from odradek.common.slices import Steps, run
from odradek.node.calls.call import CallError, CallPorts
from odradek.node.controller.configs.configs import ConfigAlteration, ConfigOperation
from odradek.node.metadata.image import MetadataImage, ResourceType
from odradek.node.queues.dead_letters.topic_names import default_dead_letter_topic
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.proto.queue_configs import DEAD_LETTER_TOPIC

_OF_OWNERS: Final = (Operation.CREATE, Operation.ALTER_CONFIGS)
"""The creator of a queue has one of these on its dead-letter topic, but needs no Write."""


async def require_dead_letter_topic(
    ports: CallPorts, context: RequestContext, asked: ConfigAlteration
) -> None:
    """Raise CallError if a client's change of a group names a dead-letter topic that the client may not use."""
    group_id = asked.resource_name
    current = ports.image().config(ResourceType.GROUP, group_id).get(DEAD_LETTER_TOPIC, "")
    default = default_dead_letter_topic(ports.config(), group_id)
    for change in asked.changes:
        if change.name != DEAD_LETTER_TOPIC or change.operation == ConfigOperation.DELETE:
            continue
        topic = (change.value or "").strip()
        if topic in ("", current.strip()) or _is_owner(ports, context, topic):
            continue
        if topic == default and not await run(_is_chosen(ports.image(), topic)):
            continue
        if denial := ports.access.refusal(context, "AlterConfigs", Operation.WRITE, Resource.TOPIC, topic):
            message = f"the group would write its dead letters to topic '{topic}': {denial.message}"
            raise CallError(denial.error, message, topic=topic)


def _is_chosen(image: MetadataImage, topic: str) -> Steps[bool]:
    """Whether a group has this dead-letter topic. One group's default name may be the choice of another."""
    for configs in image.configs.values():
        if configs.get(DEAD_LETTER_TOPIC, "").strip() == topic:
            return True
        yield
    return False


def _is_owner(ports: CallPorts, context: RequestContext, topic: str) -> bool:
    """Whether the client may configure the topic, or create it."""
    # A restore has this permission. Its user could grant itself any other.
    if ports.access.allows(context, Operation.ALTER, Resource.CLUSTER):
        return True
    if any(ports.access.allows(context, operation, Resource.TOPIC, topic) for operation in _OF_OWNERS):
        return True
    is_new = ports.image().topic(topic) is None
    return is_new and ports.access.allows(context, Operation.CREATE, Resource.CLUSTER)
