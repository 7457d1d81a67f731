"""Reads from the metadata how far backups, a standby and copies are (`proto/progress_notes`)."""

from __future__ import annotations

from odradek.node.metadata.image import MIGRATION_NOTES, RESTORE_ID, MetadataImage
from odradek.proto.progress_notes import ProgressReport, Task, notes_in


def progress_report(image: MetadataImage, now_ms: int) -> ProgressReport:
    notes = notes_in(image.config(*MIGRATION_NOTES))
    tasks = {note.task for note in notes}
    return ProgressReport(
        now_ms,
        takes_notes=True,
        notes=notes,
        standby_topic_count=_hidden_count(image, "standby ") if Task.STANDBY in tasks else 0,
        copy_topic_count=_hidden_count(image, "migrate ") if Task.COPY in tasks else 0,
    )


def _hidden_count(image: MetadataImage, prefix: str) -> int:
    """Count the topics whose restore id names a command (`client/filling/restore_id`)."""
    return sum(configs.get(RESTORE_ID, "").startswith(prefix) for configs in image.configs.values())
