"""Reads from the metadata how far backups, a standby and copies are (`proto/progress_notes`)."""

from __future__ import annotations

from odradek.node.metadata.image import MIGRATION_NOTES, RESTORE_ID, MetadataImage
from odradek.proto.progress_notes import ProgressReport, Task, notes_in


def progress_report(image: MetadataImage, now_ms: int, *, takes_notes: bool) -> ProgressReport:
    notes = notes_in(image.config(*MIGRATION_NOTES))
    restore_ids = []
    if any(note.task != Task.BACKUP for note in notes):
        restore_ids = [configs[RESTORE_ID] for configs in image.configs.values() if configs.get(RESTORE_ID)]
    copy_count = sum(one.startswith("migrate ") for one in restore_ids)
    return ProgressReport(now_ms, takes_notes, notes, len(restore_ids) - copy_count, copy_count)
