"""Refuses to restore guarded records into a cluster in which more clients could read them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.client.backup.location.archive import BackupError
from odradek.client.filling.node_settings import ALLOW_EVERYONE
from odradek.client.filling.settings import is_true
from odradek.v1 import security_service_pb2 as pb
from odradek.v1.backup_service_pb2 import ClusterSnapshot

_EVERYONE: Final = "User:*"
_READING: Final = (pb.ACL_OPERATION_READ, pb.ACL_OPERATION_ALL)


def is_guarded(source: ClusterSnapshot) -> bool:
    """Whether a cluster may refuse a client some of its records."""
    return source.has_authorizer and (bool(source.acls) or _denies_by_default(source))


def _denies_by_default(source: ClusterSnapshot) -> bool:
    """Whether the cluster refuses what no ACL allows. A backup from before release 0.5.0 lacks the setting."""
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


def check_topic_access(
    source: ClusterSnapshot, target: ClusterSnapshot, old_names: Mapping[str, str]
) -> None:
    """Raise BackupError if topics, which come without their ACLs, would get readers whom those have kept out.

    `old_names` has each topic's name in the backup, by its name in the target."""
    if not is_guarded(source):
        return
    for new, old in sorted(old_names.items()):
        before, after = _acls_on(source, old), _acls_on(target, new)
        if before and not after and is_true(target.node_settings, ALLOW_EVERYONE):
            raise BackupError(
                f"every client could read {new}, because it has no ACL, while {old} had one in the backup's cluster:"
                f" first give {new} an ACL with `odradek acl add`"
            )
        if reader := _denied_reader(before, after):
            raise BackupError(
                f"{reader} could read {new}, but was denied {old} in the backup's cluster: first deny it Read on {new}"
                " with `odradek acl add`"
            )


def _acls_on(cluster: ClusterSnapshot, topic: str) -> list[pb.Acl]:
    return [
        one
        for one in cluster.acls
        if one.resource_type == pb.ACL_RESOURCE_TYPE_TOPIC
        and (topic.startswith(one.resource_name) if one.prefixed else one.resource_name in (topic, "*"))
    ]


def _denied_reader(before: list[pb.Acl], after: list[pb.Acl]) -> str | None:
    """Return a principal whom an ACL of `before` denies Read, and whom those of `after` allow it."""

    def principals(acls: list[pb.Acl], *, deny: bool) -> set[str]:
        return {one.principal for one in acls if one.deny == deny and one.operation in _READING}

    was_denied, is_denied = principals(before, deny=True), principals(after, deny=True)
    is_allowed = principals(after, deny=False)
    for principal in sorted(was_denied | is_allowed):
        names = {principal, _EVERYONE}
        if names & was_denied and names & is_allowed and not names & is_denied:
            return principal
    return None
