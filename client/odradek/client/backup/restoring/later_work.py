"""Finds the groups that would count records as processed, although a restore to a point in time drops the results.

Groups come from a backup after that time. The backup before it would not do either: with its offsets, an application
would write the results again that are kept.
"""

from __future__ import annotations

from odradek.client.backup.restoring.plan import RestorePlan
from odradek.client.backup.snapshots import position_of, takes_dead_letters
from odradek.v1.backup_service_pb2 import ClusterSnapshot, GroupPartitionSnapshot


def groups_with_later_work(plan: RestorePlan, earlier: ClusterSnapshot) -> list[str]:
    """Return the groups that have gone on since `earlier` in one topic, while the plan cuts records off another."""
    cut_names = {
        topic.name
        for topic in plan.topics
        for index, one in enumerate(topic.partitions)
        if plan.partitions[topic.name, index].cut_offset < one.high_watermark
        and not takes_dead_letters(plan.snapshot, topic)  # the plan keeps the letters of restored messages
    }
    ids = {topic.name: topic.topic_id for topic in plan.topics}
    earlier_ids = {topic.name: topic.topic_id for topic in earlier.topics}
    before = {
        (group.group_id, earlier_ids.get(one.topic), one.partition): one
        for group in earlier.groups
        for one in group.partitions
    }
    return sorted(
        group.group_id
        for group in plan.groups
        if any(
            cut_names - {one.topic}
            and _has_gone_on(one, before.get((group.group_id, ids[one.topic], one.partition)))
            for one in group.partitions
        )
    )


def _has_gone_on(state: GroupPartitionSnapshot, before: GroupPartitionSnapshot | None) -> bool:
    if before is None:
        return bool(state.share_state) or state.offset > 0
    return position_of(state) > position_of(before) or state.share_state != before.share_state
