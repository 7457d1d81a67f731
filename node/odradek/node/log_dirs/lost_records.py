"""Finds the logs of which this broker may have lost acknowledged records, to report them when it registers.

These are topics with `flush.messages` above 1 after the page cache was lost, and partitions whose directory is
missing. Another replica may have the records, so the controller first removes this broker from the ISR and the
eligible leader replicas. Smaller losses are found when a log is loaded (`partition/damaged_replica`).

The check uses the current configs, so it misses a topic whose `flush.messages` was set to 1 while this node was
down."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable

from odradek.node.metadata.image import TopicImage
from odradek.storage.log_config import LogConfig
from odradek.storage.manager.log_dirs import LogDirs

log = logging.getLogger(__name__)


def logs_that_may_lack_records(
    log_dirs: LogDirs,
    topics: Iterable[TopicImage],
    node_id: int,
    log_config: Callable[[str], LogConfig],
) -> list[tuple[bytes, int]]:
    """Return topic id and partition (-1 for all) of the local replicas that may lack acknowledged records."""
    has_lost_logs = any(log_dir.lost_names for log_dir in log_dirs.dirs)
    if not log_dirs.have_lost_writes and not has_lost_logs:
        return []

    def here(topic: TopicImage) -> list[int]:
        return [index for index, partition in enumerate(topic.partitions) if node_id in partition.replicas]

    topics = list(topics)
    # By partition: the intact logs of such a topic may be the only ones left. One without a folder may have been lost
    # too, before a checkpoint named it.
    lost = [
        (topic, index)
        for topic in (topics if has_lost_logs else ())
        if any(log_dirs.is_lost(topic.name, index) for index in here(topic))
        for index in here(topic)
        if log_dirs.is_lost(topic.name, index) or log_dirs.is_absent(topic.name, index)
    ]
    if lost:
        log.error(
            "the directories of %d partitions, such as %s-%d, are missing. Other in-sync replicas are preferred as"
            " leaders",
            len(lost),
            lost[0][0].name,
            lost[0][1],
        )
    found = [
        topic
        for topic in topics
        if log_config(topic.name).flush_messages > 1
        and any(log_dirs.may_lack_records(topic.name, index) for index in here(topic))
    ]
    if found:
        log.warning(
            "%d topics with flush.messages above 1, such as %s, may lack their last records here after a power failure:"
            " other in-sync replicas are preferred as leaders",
            len(found),
            found[0].name,
        )
    return [(topic.topic_id, index) for topic, index in lost] + [(topic.topic_id, -1) for topic in found]
