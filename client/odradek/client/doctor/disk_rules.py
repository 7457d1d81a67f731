"""The rules of `diagnosis` about disks. `odradek cluster health` applies `refusing_disks` and `slow_disks` too."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from odradek.client.doctor.facts import DoctorFinding, Facts
from odradek.client.text.quantities import format_size
from odradek.common.addresses import is_loopback

if TYPE_CHECKING:
    from odradek.client.descriptions import LogDir

SLOW_FSYNC_MS: Final = 20.0
VERY_SLOW_FSYNC_MS: Final = 100.0
LITTLE_SPACE: Final = 0.10
NO_SPACE: Final = 0.03
_KAFKAS_FOLDERS: Final = ("/tmp/kafka-logs", "/tmp/kraft-")
"""How the default of `log.dirs` begins, and its values in Kafka's sample files."""


def refusing_disks(facts: Facts) -> Iterator[DoctorFinding]:
    """Find the log directories and Raft logs that take no writes, because their disk is full, hangs or has failed."""
    for node_id, log_dir in facts.log_dirs:
        if log_dir.error:
            yield DoctorFinding(
                "critical", "disk", f"node {node_id} {log_dir.path}",
                f"The log directory {log_dir.path} of node {node_id} is offline: {log_dir.error}.",
                "Replace the disk or repair the file system, then restart the node.",
                "OdradekDiskFailed",
            )  # fmt: skip
    for node in facts.storage:
        for what, reasons in ("log directory", node.unwritable), ("Raft log", node.unwritable_raft):
            for path, reason in reasons.items():
                yield DoctorFinding(
                    "critical", "disk", f"node {node.node_id} {path}",
                    f"The {what} {path} of node {node.node_id} takes no writes: {reason}.",
                    "Make room on its disk, or see why that hangs. The node needs no restart.",
                    "OdradekDiskTakesNoWrites",
                )  # fmt: skip


def slow_disks(facts: Facts) -> Iterator[DoctorFinding]:
    """Find the log directories that their nodes call slow. One that hangs is slow too, but has its own finding."""
    for node in facts.storage:
        for path, sync_ms in node.slow_ms.items():
            if path in node.unwritable:
                continue
            effect = (
                "Its replicas are taken out of the in-sync replicas wherever others can take over."
                if path in node.left_isrs
                else "Its replicas are not taken out of the in-sync replicas, so writes wait for it."
            )
            yield DoctorFinding(
                "warning", "slow-disk", f"node {node.node_id} {path}",
                f"The log directory {path} of node {node.node_id} is slow: a sync takes {sync_ms} ms. {effect}",
                "Look for another program that uses the disk, a throttled volume, or disk errors in the kernel's log."
                " The node needs no restart.",
                "OdradekDiskSlow",
            )  # fmt: skip


def temporary_directories(facts: Facts) -> Iterator[DoctorFinding]:
    """Find data that a reboot may erase. It is only a note in a trial on one machine, in a folder chosen for that."""
    is_trial = all(is_loopback(one.host) for node in facts.nodes for one in node.listeners)
    for node in facts.storage:
        for path in node.temporary:
            yield DoctorFinding(
                "note" if is_trial and not path.startswith(_KAFKAS_FOLDERS) else "warning",
                "temporary-data", f"node {node.node_id} {path}",
                f"Node {node.node_id} stores data in {path}, which a reboot or the system's cleaning may erase.",
                "Stop the node, move the directory to a place such as /var/lib/odradek, and name that in log.dirs or"
                " metadata.log.dir.",
            )  # fmt: skip


def has_little_space(log_dir: LogDir) -> bool:
    return log_dir.total_bytes > 0 and log_dir.usable_bytes < LITTLE_SPACE * log_dir.total_bytes


def filling_disks(facts: Facts) -> Iterator[DoctorFinding]:
    advice = (
        "Lower retention.ms or retention.bytes of large topics (`odradek cluster logdirs`), move partitions away, or"
        " add disk space."
    )
    if facts.tiers:
        advice += (
            " Tiered topics leave the disk by themselves while their uploads work, so check those first."
        )
    for node_id, log_dir in facts.log_dirs:
        if has_little_space(log_dir):
            yield DoctorFinding(
                "critical" if log_dir.usable_bytes < NO_SPACE * log_dir.total_bytes else "warning",
                "disk", f"node {node_id} {log_dir.path}",
                f"{format_size(log_dir.usable_bytes)} of {format_size(log_dir.total_bytes)} are left in"
                f" {log_dir.path} of node {node_id}.",
                advice,
                "OdradekDiskSpaceLow",
            )  # fmt: skip


def slow_fsyncs(facts: Facts) -> Iterator[DoctorFinding]:
    if not facts.fsync_ms:
        return
    took = sorted(facts.fsync_ms)
    median, slowest = took[len(took) // 2], took[-1]
    if median >= SLOW_FSYNC_MS or slowest >= 10 * VERY_SLOW_FSYNC_MS:
        yield DoctorFinding(
            "critical" if median >= VERY_SLOW_FSYNC_MS else "warning", "fsync", facts.fsync_path,
            f"The disk of {facts.fsync_path} takes {median:.1f} ms for an fsync (slowest {slowest:.0f} ms): every"
            " record that is acknowledged waits for one.",
            "Use a local SSD or NVMe disk, not a network or overlay file system, and keep other writers off it.",
        )  # fmt: skip
