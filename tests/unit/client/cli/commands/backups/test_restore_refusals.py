"""A restore and a promotion change nothing if they would lose unread records, or show guarded ones to everybody."""

from contextlib import ExitStack

import pytest
from confluent_kafka import TopicPartition
from tests.unit.client.cli.commands.backups.backup_clients import commit, put
from tests.unit.client.cli.commands.backups.standby_sites import Sites, snapshot_of, topic_of

from odradek.client.backup.location.promoted import FILE
from odradek.client.backup.restoring.aws import RestoredAws
from odradek.client.cli import exits
from odradek.client.descriptions import Acl
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER
from odradek.v1 import backup_service_pb2 as pb

DAY_S = 86_400
SECURED = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}
ci = pytest.mark.ci


@pytest.fixture
def sites(alone, tmp_path):
    with ExitStack() as stack:
        yield Sites(alone, tmp_path, stack)


def save_orders(sites):
    """Of the two topics with a week's retention, a group has finished one."""
    for name, offset in ("orders", 1), ("read", 2):
        sites.source.create_topic(name, 1, {"retention.ms": 7000 * DAY_S})
        put(sites.source, name, b"a", b"b")
        commit(sites.source, "billing", TopicPartition(name, 0, offset))
    sites.save()


def retention_days(node, name):
    return int(topic_of(node, name).configs["retention.ms"]) // (1000 * DAY_S)


def test_a_restore_in_a_script_refuses_to_let_unread_records_expire(sites):
    save_orders(sites)
    sites.standby.advance_clock(8 * DAY_S)
    said = sites.run("backup restore LOCATION", sites.standby, exits.FAILED).err
    assert "unread by billing" in said and "--keep-expired" in said and "--drop-expired" in said
    assert not snapshot_of(sites.standby).topics


@pytest.mark.parametrize(
    ("follows", "more"),
    [(True, ""), pytest.param(True, "--without-location", marks=ci), pytest.param(False, "", marks=ci)],
)
def test_a_promotion_refuses_to_let_unread_records_expire_and_can_keep_them(sites, follows, more):
    save_orders(sites)
    if follows:
        sites.follow()
    sites.standby.advance_clock(8 * DAY_S)
    for mode in "", "--dry-run":
        said = sites.promote(f"{more} {mode}", exits.FAILED).err
        assert "of orders" in said and "--keep-expired" in said
        assert mode or "of read" not in said
    assert not (sites.location / FILE).exists()
    assert "standby promoting" not in snapshot_of(sites.standby).migration_notes
    said = sites.promote(f"{more} --keep-expired").err
    assert f"odradek config set topic:orders retention.ms={7000 * DAY_S}" in said
    assert [retention_days(sites.standby, one) for one in ("orders", "read")] == [-1, 7]


@ci
def test_a_promotion_loses_messages_with_a_ttl_only_if_told(sites):
    sites.run("queue create q", sites.source)
    put(sites.source, "q", b"plain")
    put(sites.source, "q", b"overdue", ttl=3600)
    sites.save_and_follow()
    sites.standby.advance_clock(DAY_S)
    assert "1 waiting message of q will expire" in sites.promote("", exits.FAILED).err
    assert "backup restore --keep-expired" in sites.promote("--keep-expired", exits.FAILED).err
    sites.promote("--drop-expired")


@ci
def test_a_promotion_refuses_to_let_a_size_limit_delete_unread_records(sites):
    sites.source.create_topic("t", 1, {"retention.bytes": 500})
    put(sites.source, "t", bytes(1000), bytes(1000))
    sites.save_and_follow()
    assert "(retention.bytes=500)" in sites.promote("", exits.FAILED).err


@pytest.mark.parametrize(("age_days", "expiring", "unkeepable"), [(1, 0, 0), (4, 1, 0), (14, 1, 1)])
def test_the_oldest_message_of_an_sqs_queue_counts_also_in_a_new_backup(age_days, expiring, unkeepable):
    now = pb.ClusterSnapshot(time_ms=20_000 * DAY_S)
    source = pb.ClusterSnapshot(time_ms=now.time_ms)
    source.topics.add(name="sqs.jobs", partitions=[{"high_watermark": 1}])
    source.aws.queues.add(name="jobs")
    restored = RestoredAws(source, now, {})
    restored.note_ages({"sqs.jobs": now.time_ms - age_days * 1000 * DAY_S})
    assert (len(restored.expiry_warnings()), len(restored.unkeepable_warnings())) == (expiring, unkeepable)


@pytest.mark.parametrize(
    ("settings", "way_on"),
    [
        ({}, "turn on authorization"),
        pytest.param(
            SECURED | {"allow.everyone.if.no.acl.found": "true"}, "without allow.everyone", marks=ci
        ),
    ],
)
def test_guarded_records_are_not_restored_where_everybody_could_read_them(sites, settings, way_on):
    sites.source = sites.node(SECURED)
    put(sites.source, sites.source.create_topic("payroll"), b"salary")
    sites.save()
    target = sites.node(settings) if settings else sites.standby
    for more in "", "--topic payroll", "--dry-run":
        assert way_on in sites.run(f"backup restore LOCATION {more}", target, exits.FAILED).err
    assert not snapshot_of(target).topics


def test_a_copy_needs_the_denials_of_its_topic(sites):
    sites.source = sites.node(SECURED)
    put(sites.source, sites.source.create_topic("payroll"), b"salary")
    with sites.source.admin() as admin:
        denial = Acl("User:bob", "read", "topic", "payroll", deny=True)
        admin.create_acls([Acl("User:bob", "read", "topic", "*"), denial])
        sites.save()
        line = "backup restore LOCATION --topic payroll --as copy"
        assert "User:bob could read copy" in sites.run(line, sites.source, exits.FAILED).err
        admin.create_acls([Acl("User:bob", "read", "topic", "copy", deny=True)])
        sites.run(line, sites.source)
