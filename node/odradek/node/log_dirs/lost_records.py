"""Finds the topics of which this broker may have lost acknowledged records, to report them when it registers.

These are topics with `flush.messages` above 1 after the page cache was lost, and topics with a missing partition
directory. Another replica may have the records, so the controller first removes this broker from the ISR and the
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


def topics_that_may_lack_records(
    log_dirs: LogDirs,
    topics: Iterable[TopicImage],
    node_id: int,
    log_config: Callable[[str], LogConfig],
) -> list[bytes]:
    """Return the ids of the topics whose local replicas may lack acknowledged records."""
    has_lost_logs = any(log_dir.lost_names for log_dir in log_dirs.dirs)
    if not log_dirs.have_lost_writes and not has_lost_logs:
        return []

    def has_here(topic: TopicImage, is_concerned: Callable[[str, int], bool]) -> bool:
        return any(
            node_id in partition_image.replicas and is_concerned(topic.name, index)
            for index, partition_image in enumerate(topic.partitions)
        )

    topics = list(topics)
    lost = [topic for topic in topics if has_lost_logs and has_here(topic, log_dirs.is_lost)]
    if lost:
        log.error(
            "the logs of %d topics, such as %s, are incomplete: directories of partitions are missing. Other in-sync"
            " replicas are preferred as leaders",
            len(lost),
            lost[0].name,
        )
    found = [
        topic
        for topic in topics
        if log_config(topic.name).flush_messages > 1 and has_here(topic, log_dirs.may_lack_records)
    ]
    if found:
        log.warning(
            "%d topics with flush.messages above 1, such as %s, may lack their last records here after a power failure:"
            " other in-sync replicas are preferred as leaders",
            len(found),
            found[0].name,
        )
    return list({topic.topic_id: None for topic in (*lost, *found)})
