"""Refuses to restore guarded records into a cluster in which every client could read them."""

from __future__ import annotations

from odradek.client.backup.location.archive import BackupError
from odradek.client.filling.node_settings import ALLOW_EVERYONE
from odradek.client.filling.settings import is_true
from odradek.v1.backup_service_pb2 import ClusterSnapshot


def is_guarded(source: ClusterSnapshot) -> bool:
    """Whether a cluster may refuse a client some of its records."""
    return source.has_authorizer and (bool(source.acls) or _denies_by_default(source))


def _denies_by_default(source: ClusterSnapshot) -> bool:
    """Releases before 0.5.0 do not save the setting."""
    return ALLOW_EVERYONE in source.node_settings and not is_true(source.node_settings, ALLOW_EVERYONE)


def check_access(source: ClusterSnapshot, target: ClusterSnapshot) -> None:
    """Raise BackupError unless the target enforces ACLs as strictly as the source did."""
    if not is_guarded(source):
        return
    why = "the backup's cluster guarded its records"
    if not target.has_authorizer:
        raise BackupError(
            f"{why} with ACLs, and this one has no authorizer, so every client could read them: turn on authorization"
            " with authorizer.class.name and super.users on all nodes, and restore as a super user"
        )
    if _denies_by_default(source) and is_true(target.node_settings, ALLOW_EVERYONE):
        raise BackupError(
            f"{why}, and here every client could read the topics that have no ACL: run all nodes without"
            f" {ALLOW_EVERYONE}"
        )
