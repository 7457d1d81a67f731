"""Whether the metadata has a replica of this node in the log directory where its log is; if not, it hears of it.

Decides what the controller is told of one replica (`directory_to_report`), and whether the replica may be followed
meanwhile. Does not decide who may lead (the controller's `elections`), nor where a new log goes (`LogDirs`), but
that it goes where the metadata has it.

A directory has another id after its disk was replaced, and after damage to the file with its id. Without a log on it,
this node has nothing of the replica: it says first that it is lost, so that nobody counts on it, and only when the
metadata says so too, where the new one will be. Nothing is written to the new log before the metadata has it. So
a log that is found in another directory than the metadata says is the one that was in sync, and is reported as it is.

Invariant: a replica whose directory the metadata has wrong is not followed anew, so it does not catch up and is not in
sync before it could lead. A replica that the metadata has not assigned to any directory may lead, and be followed.

Source: KIP-858; Kafka's AssignmentsManager, for the outcomes. That a new disk counts as LOST first is our own.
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
    """What to tell the controller of a replica that it has in `assigned`, while it is in `actual`; None: nothing.

    `is_lost`: the assigned directory is not here any more, and the actual one does not have the log.
    """
    if assigned == actual:
        return None
    return LOST_DIRECTORY if is_lost and assigned not in (UNASSIGNED_DIRECTORY, LOST_DIRECTORY) else actual


class DirectoryAssignments:
    """While no directory has an id, every replica is where it should be."""

    def __init__(self, replicas: Replicas, logs: LogDirs, ports: ReplicationPorts) -> None:
        self._replicas = replicas
        self._node_id = replicas.node_id
        self._logs = logs
        self._ports = ports

    def may_be_followed(self, topic: TopicImage, index: int, partition_image: PartitionImage) -> bool:
        """`partition_image` has a replica here. If it has it in the wrong directory, or counts on a damaged one, the
        controller is told."""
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
        # Who leads has the log that counts, whatever is in it.
        is_lost = not is_assigned_here and not found[1] and partition_image.leader != self._node_id
        told = directory_to_report(assigned, actual, is_lost=is_lost)
        if told is None:
            return True
        self._ports.report_directory(topic.topic_id, index, told)
        return assigned == UNASSIGNED_DIRECTORY

    def _find(self, topic: str, index: int, *, may_wait: bool) -> tuple[str, bool] | None:
        """Where the log is; None for one that is nowhere yet. Unless that `may_wait`, it gets a place now."""
        found = self._logs.where(topic, index)
        if found is None and not may_wait:
            log = self._replicas.find_log(topic, index)
            return None if log is None else (log.log_dir.path, False)
        return found
