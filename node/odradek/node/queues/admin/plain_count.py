"""Counts the queues of plain logs from their stored state and the log's offsets, without a count of the index.

`PartitionLog.plain_offsets` says what a plain log is. `count_plain` gives all counts of the most common queue, which
has taken a prefix of its log and finished all of that. `count_without_log` gives only totals, and so needs no log.
"""

from __future__ import annotations

from functools import partial

from odradek.common.slices import Steps
from odradek.node.metadata.node_bound import has_ended_with_node
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.state.counts import add_history, count_stored
from odradek.node.queues.state.progress import ShareProgress, offsets_of, progress_of
from odradek.node.queues.state.settings import ShareSettings, share_settings
from odradek.proto.kafka.codec import DecodeError
from odradek.proto.kafka.messages.between_nodes import ShareCounts, SharePartitionUpdate
from odradek.storage.manager.log_dirs import LogDirs


def count_plain(
    partition: LocalPartition, state: SharePartitionUpdate, settings: ShareSettings
) -> Steps[ShareCounts | None]:
    """Return counts that do not change with the time, or None for any other queue. Raises DecodeError and DiskError."""
    if settings.bindings or settings.retention_ms or settings.length_limit or settings.is_ordered:
        return None  # these settings hold back or drop some records
    if state.ranges or state.is_reset or state.start_offset < 0:
        return None  # some records have a state of their own, or the queue has yet to find its start
    index = partition.log.queue
    if index is None:
        return None
    if index.end_offset < partition.replica.high_watermark:
        yield from index.catch_up()
    offsets = partition.log.plain_offsets()
    if offsets is None or len(index.lanes) > 1:
        return None  # the log is not plain, or priorities or tenants change the order of its records
    progress = progress_of(state)
    first = _prefix_end(partition, progress) if state.progress else state.start_offset
    if first is None or progress.dead_letters or not offsets.start <= first <= offsets.stop:
        return None
    counts = ShareCounts(start_offset=first, ready=offsets.stop - first)
    add_history(counts, progress, settings)
    if counts.ready:
        counts.oldest_ready_ms = yield from index.arrival_at(first)
    return counts


def _prefix_end(partition: LocalPartition, progress: ShareProgress) -> int | None:
    """Return the offset below which all records of this log are taken, and from which on none is, if there is one."""
    end = max([progress.first_offset, *offsets_of(progress.cursors)])
    if end != progress.passed:
        return None  # the passed offsets are not exactly those below the highest cursor
    if progress.leader_epoch < 0:
        return end
    _, kept_end = partition.end_of_epoch(progress.leader_epoch)  # an unclean election may have cut the log
    return end if end <= kept_end else None


def count_without_log(
    ports: SharePorts, log_dirs: LogDirs, group_id: str, state: SharePartitionUpdate
) -> ShareCounts | None:
    """Return the totals of a declared queue whose log is not loaded, if it is blank or a clean stop has left it plain.

    Otherwise the first listing after a restart would load thousands of logs."""
    image = ports.image()
    topic = image.topics_by_id.get(state.topic_id)
    if topic is None or topic.partitions[0].leader != ports.replicas.node_id:
        return None
    log = log_dirs.get(topic.name, 0)
    if log is not None and log.is_loaded:
        return None
    offsets = log_dirs.last_plain_offsets(topic.name, 0)
    if offsets is None:
        return None
    if not offsets:
        return ShareCounts(end_offset=offsets.stop)
    settings = partial(share_settings, ports.config(), image, group_id)
    try:
        counts = count_stored(state, offsets, settings, partial(has_ended_with_node, image), ports.wall_ms())
    except DecodeError:
        return None  # `counting` reports it
    if counts is not None:
        counts.end_offset = offsets.stop
    return counts
