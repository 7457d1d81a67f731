"""Finds the topics of ordered queues, whose keys must stay in their partitions."""

from __future__ import annotations

from odradek.common.slices import Steps
from odradek.node.coordinator.runtime import CoordinatorRuntime
from odradek.node.groups.share.state import ShareStates
from odradek.node.metadata.image import MetadataImage, ResourceType
from odradek.proto.queue_configs import is_ordered


def ordered_queues_by_topic(image: MetadataImage, coordinators: CoordinatorRuntime) -> Steps[dict[str, str]]:
    """Return one ordered queue for each topic that has any. Only a controller has all the shards that say so."""
    found = {}
    for shard in coordinators.state_machines():
        for group_id, states in list(shard.machine(ShareStates).groups.items()):
            if is_ordered(image.config(ResourceType.GROUP, group_id)):
                for topic in filter(None, map(image.topics_by_id.get, states)):
                    found[topic.name] = group_id
            yield
    return found
