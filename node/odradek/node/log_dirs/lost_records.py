"""What this node may lack at its start although it has acknowledged it.

Decides which topics the controller hears of when the node registers: those whose records were acknowledged before they
were synced (`flush.messages` above 1), where the page cache with the last of them is gone; and those with a log whose
whole directory is missing. Another replica may have these records, so the controller takes this one out of the ISR and
the eligible leaders first. Smaller losses are found when a log is loaded (`damaged`).

The present configs count. A topic whose `flush.messages` was set to 1 while this node was down is not found.
"""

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
    """Their ids."""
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
