"""Tells the controller when a replica is not in the log directory that the metadata names (KIP-858).

A directory gets a new id when its disk is replaced or its `meta.properties` is damaged. If it has no log of a replica,
the broker first reports the replica as LOST, so that it is not elected, and the new directory only when the metadata
shows that. Nothing is written to the new log before the metadata has it. So a log that is found in an unexpected
directory is the one that was in sync, and is reported as it is.

Invariant: a replica with a wrong directory in the metadata does not start to fetch, so it is not in sync before it
could lead. A replica without an assigned directory may lead and fetch.

Source: Kafka's AssignmentsManager, for the outcomes. Kafka does not report a new disk as LOST first.
"""

from __future__ import annotations

from odradek.node.metadata.image import (
    LOST_DIRECTORY,
    UNASSIGNED_DIRECTORY,
    PartitionImage,
    TopicImage,
    assigned_directory,
)
from odradek.node.partition.damaged_replica import must_leave_isr
from odradek.node.partition.ports import ReplicationPorts
from odradek.node.partition.replicas import Replicas
from odradek.storage.manager.log_dirs import LogDirs


def directory_to_report(assigned: bytes, actual: bytes, *, is_lost: bool) -> bytes | None:
    """The directory id to report for a replica that is in `actual` and assigned to `assigned`; None if they agree.

    `is_lost`: the assigned directory is gone, and the actual one does not have the log."""
    if assigned == actual:
        return None
    return LOST_DIRECTORY if is_lost and assigned not in (UNASSIGNED_DIRECTORY, LOST_DIRECTORY) else actual


class DirectoryAssignments:
    """Checks each local replica's log directory against the metadata. Without directory ids, all replicas pass."""

    def __init__(self, replicas: Replicas, logs: LogDirs, ports: ReplicationPorts) -> None:
        self._replicas = replicas
        self._node_id = replicas.node_id
        self._logs = logs
        self._ports = ports

    def may_be_followed(self, topic: TopicImage, index: int, partition_image: PartitionImage) -> bool:
        """Whether the local replica may fetch. A wrong directory or a damaged log is reported to the controller."""
        opened = self._replicas.get(topic.name, index)
        if opened is not None and must_leave_isr(partition_image, self._node_id, opened.log.damaged_offset):
            self._ports.report_directory(topic.topic_id, index, LOST_DIRECTORY, is_damaged=True)
            return False
        ids = self._ports.directory_ids()
        assigned = assigned_directory(partition_image, self._node_id)
        if not ids or (len(ids) == 1 and assigned in ids.values()):
            return True
        is_assigned_here = assigned in ids.values()
        found = self._find(topic.name, index, may_wait=is_assigned_here or assigned == UNASSIGNED_DIRECTORY)
        actual = None if found is None else ids.get(found[0])
        if found is None or actual is None:
            return True
        # The leader's log is authoritative, whatever it contains.
        is_lost = not is_assigned_here and not found[1] and partition_image.leader != self._node_id
        told = directory_to_report(assigned, actual, is_lost=is_lost)
        if told is None:
            return True
        self._ports.report_directory(topic.topic_id, index, told)
        return assigned == UNASSIGNED_DIRECTORY

    def _find(self, topic: str, index: int, *, may_wait: bool) -> tuple[str, bool] | None:
        """Return the log's directory and whether it was written. A new log gets a directory unless it `may_wait`."""
        found = self._logs.where(topic, index)
        if found is None and not may_wait:
            log = self._replicas.find_log(topic, index)
            return None if log is None else (log.log_dir.path, False)
        return found
