"""A restore of single topics brings no ACLs, and must not show their records to more users than the backup's did."""

import pytest

from odradek.client.backup.location.archive import BackupError
from odradek.client.backup.restoring.access import check_topic_access
from odradek.client.filling.node_settings import ALLOW_EVERYONE
from odradek.v1 import security_service_pb2 as pb
from odradek.v1.backup_service_pb2 import ClusterSnapshot


def cluster(acls, allows_everyone=False):
    """Each of `acls` is like `!bob:pay*`, for a denial of Read on a prefix."""
    snapshot = ClusterSnapshot(has_authorizer=True)
    snapshot.node_settings[ALLOW_EVERYONE] = str(allows_everyone).lower()
    for text in acls.split():
        user, name = text.removeprefix("!").split(":")
        snapshot.acls.add(
            principal=f"User:{user}",
            operation=pb.ACL_OPERATION_READ,
            resource_type=pb.ACL_RESOURCE_TYPE_TOPIC,
            resource_name=name.removesuffix("*") or "*",
            prefixed=name[1:].endswith("*"),
            deny=text.startswith("!"),
        )
    return snapshot


@pytest.mark.parametrize(
    ("acls", "allows_everyone", "words"),
    [
        ("bob:* !bob:pay", False, "User:bob could read copy"),
        ("*:* !bob:pa*", False, "User:bob could read copy"),
        ("bob:co* !*:pay", False, "User:bob could read copy"),
        ("bob:pay", True, "every client could read copy"),
    ],
)
def test_a_copy_under_another_name_is_refused_if_it_escapes_the_acls(acls, allows_everyone, words):
    both = cluster(acls, allows_everyone=allows_everyone)
    with pytest.raises(BackupError, match=words):
        check_topic_access(both, both, {"copy": "pay"})


@pytest.mark.parametrize(
    ("acls", "allows_everyone"),
    [
        ("bob:pay", False),
        ("bob:* !bob:pay !bob:copy", False),
        ("carol:* !bob:pay", False),
        ("bob:pay bob:co*", True),
        ("bob:other", True),
    ],
)
def test_a_copy_that_is_guarded_as_well_is_not(acls, allows_everyone):
    both = cluster(acls, allows_everyone=allows_everyone)
    check_topic_access(both, both, {"copy": "pay"})
