"""Planted faults of a log directory's journal, one or more for each of its invariants (`storage/directory/journal`)."""

from __future__ import annotations

from tests.sim.cluster import Patches

from odradek.storage.directory import journal_format, journal_replay
from odradek.storage.directory.journal import Journal
from odradek.storage.directory.journal_format import Write
from odradek.storage.disk.port import Disk
from odradek.storage.log.local_log import LocalLog


def journal_not_replayed(patch: Patches) -> None:
    patch.setattr(journal_replay, "_restore_log", lambda *_: 0)


def journal_removed_before_its_replay_is_synced(patch: Patches) -> None:
    patch.setattr(journal_replay, "files_of", lambda *_: ())


def journal_removed_before_its_logs_are_synced(patch: Patches) -> None:
    patch.setattr(Journal, "_syncing", lambda self, logs: iter(()))


def journal_stands_for_a_folder_with_large_appends(patch: Patches) -> None:
    """A new log's folder is not synced with an append that the journal does not have."""
    patch.setattr(LocalLog, "_sync_new_folder", lambda self: None)


def journal_keeps_truncated_records(patch: Patches) -> None:
    patch.setattr(Journal, "release", lambda self, names: iter(()))


def journal_keeps_deleted_segments(patch: Patches) -> None:
    """Retention and compaction do not revoke its entries."""
    patch.setattr(Journal, "covers", lambda self, name, below: False)


def journal_keeps_deleted_logs(patch: Patches) -> None:
    patch.setattr(Journal, "revoke_deleted", lambda self, name: None)


def journal_used_before_a_deletion_is_synced(patch: Patches) -> None:
    patch.setattr(Journal, "is_vacating", lambda self, name: False)


def journal_used_before_a_truncation_is_synced(patch: Patches) -> None:
    patch.setattr(LocalLog, "require_sync", lambda self, path, names: None)


def journal_trusts_the_page_cache_after_a_failed_sync(patch: Patches) -> None:
    restore = journal_replay._restore_segment

    def what_is_lacking(disk: Disk, path: str, writes: list[Write]) -> int:
        found = disk.read(path) if disk.exists(path) else b""
        lacking = [write for write in writes if not found.startswith(write.data, write.position)]
        return restore(disk, path, lacking) if lacking else 0

    patch.setattr(journal_replay, "_restore_segment", what_is_lacking)


def journal_checksums_not_compared(patch: Patches) -> None:
    patch.setattr(journal_format, "crc32c", lambda data: 0)


def journal_reports_the_next_frame_too(patch: Patches) -> None:
    original = Journal.on_flushed
    patch.setattr(
        Journal, "on_flushed", lambda self, frame, generation: original(self, frame + 1, generation)
    )


def room_outlasts_a_prerequisite(patch: Patches) -> None:
    """So that an append does not wait for the sync of a truncation."""
    patch.setattr(LocalLog, "require", lambda self, prerequisite: self.prerequisites.append(prerequisite))
