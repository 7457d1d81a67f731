"""Handles ReportOffsets, with which a node collects offsets and lag of the cluster (`history/lag`).

The response has only what is certain. Kafka's APIs would need a request for each type of group, and ListOffsets loads
every log that it is asked about.
"""

from __future__ import annotations

from odradek.common.slices import Steps
from odradek.node.groups.group import SHARE, AnyGroup
from odradek.node.groups.shard import GroupShard
from odradek.node.metadata.image import PartitionImage
from odradek.node.node import Node
from odradek.node.partition.partition import LocalPartition
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.messages.between_nodes import ReportOffsetsRequest, ReportOffsetsResponse
from odradek.proto.kafka.schema import ZERO_UUID


def report_offsets(
    node: Node, context: RequestContext, request: ReportOffsetsRequest, version: int
) -> Steps[ReportOffsetsResponse]:
    response = ReportOffsetsResponse()
    # Commits come first, so that none of this node is ahead of its high watermarks.
    for shard in () if request.omits_groups else node.coordinators.state_machines():
        if shard.is_leading:
            groups = yield from _groups(node, shard.machine(GroupShard), request.group_ids)
            if shard.is_leading:
                response.shards.append(response.LedShard(number=shard.index, groups=groups))
    if request.omits_topics or not node.config.is_broker:
        return response
    if node.service_state.why_out:  # other nodes may lead its partitions by now
        return response
    topics = node.image.topics_by_id
    for topic in filter(None, map(topics.get, request.topic_ids or topics)):
        led = response.LedTopic(topic_id=topic.topic_id)
        for index, partition in enumerate(topic.partitions):
            is_led = partition.leader == node.node_id
            if is_led and (offsets := (yield from _offsets(node, topic.name, index, partition))):
                led.partitions.append(index)
                led.log_start_offsets.append(offsets[0])
                led.high_watermarks.append(offsets[1])
            yield
        if led.partitions:
            response.topics.append(led)
    return response


def _groups(node: Node, machine: GroupShard, only: list[str]) -> Steps[list[ReportOffsetsResponse.Group]]:
    groups = []
    for group_id in only or list(machine.stored.groups.keys() | machine.groups):
        live = machine.groups.get(group_id)
        if live is None and group_id not in machine.stored.groups:
            continue
        group = ReportOffsetsResponse.Group(group_id=group_id, members=0 if live is None else live.size)
        if live is not None and live.size and live.TYPE != SHARE:
            yield from _add_subscription(node, live, group)
        for name, commits in machine.committed_offsets(group_id).items():
            if (topic := node.image.topic(name)) is None:
                continue
            committed = ReportOffsetsResponse.CommittedTopic(topic_id=topic.topic_id)
            for index, commit in commits.items():
                # Another id is that of a deleted topic of the same name. A client commits -1 for "none".
                is_current = commit.topic_id in (topic.topic_id, ZERO_UUID)
                if is_current and commit.offset >= 0 and 0 <= index < len(topic.partitions):
                    committed.partitions.append(index)
                    committed.offsets.append(commit.offset)
                yield
            if committed.partitions:
                group.topics.append(committed)
        groups.append(group)
        yield
    return groups


def _add_subscription(node: Node, live: AnyGroup, group: ReportOffsetsResponse.Group) -> Steps[None]:
    yield from live.read_subscriptions()
    group.is_subscribed = bool(live.subscribed_topics)
    if group.is_subscribed and live.rebalances and live.rebalance is None:
        group.assigned_ms = live.rebalances[-1].started_ms + live.rebalances[-1].duration_ms
    for topic in map(node.image.topic, live.subscribed_topics or ()):
        if topic is not None:
            group.subscribed_ids.append(topic.topic_id)
        yield


def _offsets(node: Node, topic: str, index: int, image: PartitionImage) -> Steps[tuple[int, int] | None]:
    """Return the log start offset and the high watermark of a partition that is led here, or None if not known."""
    if node.replicas.get(topic, index) is None:
        if not node.image.is_tiered(topic) and (stored := _checkpointed(node, topic, index, image)):
            return stored
        yield from node.replicas.prepare(topic, index)
    partition = node.replicas.find(topic, index)
    if not isinstance(partition, LocalPartition) or partition.log.is_offline:
        return None
    replica = partition.replica
    # A new leader may be below what the last one reported, and `rate` takes a decrease for the reset of a counter.
    if replica.is_catching_up:
        return None
    return node.replicas.first_offset(partition), replica.high_watermark


def _checkpointed(node: Node, topic: str, index: int, image: PartitionImage) -> tuple[int, int] | None:
    """Return the offsets of an unused log if they are known without loading it: it has no files, or it is the only
    replica and was closed by a clean shutdown."""
    name, high_watermark = f"{topic}-{index}", node.log_dirs.last_high_watermark(topic, index)
    log_dir = next((one for one in node.log_dirs.dirs if name in one.names), None)
    if log_dir is None:
        return (0, 0) if high_watermark == 0 else None
    is_exact = len(image.replicas) == 1 and (
        name in log_dir.last_stop.clean_names or name in log_dir.last_stop.synced_names
    )
    if not is_exact or high_watermark < 0 or log_dir.error is not None:
        return None
    return log_dir.log_start_offsets.get(name, 0), high_watermark
