"""Which of the settings that a topic inherited become its own at the target."""

import pytest

from odradek.client.filling.settings import restored_settings, unkept_settings, without_retention
from odradek.storage.log_config import topic_definitions
from odradek.v1.backup_service_pb2 import ClusterSnapshot, TopicSnapshot

DEFAULTS = {name: one.default for name, one in topic_definitions().items() if one.default is not None}
TIERED = {"remote.storage.enable": "true"}
NEVER = str(2**63 - 1)


def moved(at_source, at_target=None, own=None, has_tiers=False):
    """Returns the topic's settings at the target, and those that are left behind."""
    given = ClusterSnapshot(topic_defaults=DEFAULTS | at_source), TopicSnapshot(configs=own)
    target = ClusterSnapshot(topic_defaults=DEFAULTS | (at_target or {}), has_tiered_storage=has_tiers)
    return restored_settings(*given, target), unkept_settings(*given, target)


@pytest.mark.parametrize("name", [name for name, one in topic_definitions().items() if one.synonyms])
def test_each_setting_that_brokers_can_give_is_kept_or_named(name):
    kept, left = moved({name: "7"}, own=TIERED, has_tiers=True)
    is_left = name in ("flush.messages", "preallocate", "remote.copy.lag.bytes", "remote.copy.lag.ms")
    assert (kept, left) == ((TIERED, {name: "7"}) if is_left else (TIERED | {name: "7"}, {}))


def test_tiered_storage_is_kept_only_where_the_target_has_it():
    inherited = {"local.retention.ms": "7"}
    assert moved(inherited, own=TIERED, has_tiers=True) == (TIERED | inherited, {})
    assert moved(inherited, own=TIERED) == ({}, {})
    assert moved(inherited, has_tiers=True) == ({}, {})


def test_a_topic_that_is_being_filled_frees_its_disks_and_loses_nothing():
    own = TIERED | {"local.retention.ms": "7", "retention.ms": "7", "remote.log.delete.on.disable": "true"}
    unlimited = TIERED | {"retention.ms": "-1", "retention.bytes": "-1"}
    assert without_retention(own) == unlimited | {"local.retention.ms": "7"}
    read_only = {"remote.log.copy.disable": "true"}
    as_total = {"local.retention.ms": "-2", "local.retention.bytes": "-2"}
    assert without_retention(own | read_only) == unlimited | read_only | as_total


def test_a_built_in_default_is_kept_where_the_target_has_another():
    at_target = {"compression.type": "zstd", "unclean.leader.election.enable": "true"}
    assert moved({}, at_target) == ({name: DEFAULTS[name] for name in at_target}, {})


def test_no_inherited_setting_makes_a_topic_less_durable():
    safe = {"flush.messages": "1", "flush.ms": "10", "min.insync.replicas": "2"}
    risky = {"flush.messages": "1000", "flush.ms": "5000", "min.insync.replicas": "1"}
    assert moved(safe, risky) == (safe, {})
    assert moved(risky, safe) == ({}, risky)
    assert moved(risky, safe, own=risky) == (risky, {})


def test_defaults_that_nobody_chose_are_neither_kept_nor_named():
    assert moved({"flush.messages": NEVER}, {"flush.ms": "10", "segment.bytes": "1048576"}) == ({}, {})


def test_a_setting_that_only_one_release_knows_is_no_difference():
    source = ClusterSnapshot(topic_defaults={"retention.ms": "5", "later.setting": "1"})
    target = ClusterSnapshot(topic_defaults=DEFAULTS)
    assert restored_settings(source, TopicSnapshot(), target) == {"retention.ms": "5"}


def test_a_queue_and_its_dead_letters_do_not_get_the_limits_of_the_cluster_as_their_own():
    queue = {"odradek.queue.enable": "true"}
    limit = {"retention.bytes": "7"}
    assert moved(limit, own=queue) == (queue, limit)
    assert moved({}, limit, own=queue | limit) == (queue | limit, {})
    letters = {"errors.deadletterqueue.group.enable": "true"}
    assert moved(limit | {"retention.ms": "7", "cleanup.policy": "compact"}, own=letters) == (letters, {})


@pytest.mark.parametrize(("noted", "is_kept"), [("5", False), ("6", True)])
def test_a_retention_that_0_6_has_copied_to_a_dead_letter_topic_is_left_behind(noted, is_kept):
    topic = TopicSnapshot(
        name="dlq.q", configs={"errors.deadletterqueue.group.enable": "true", "retention.ms": "5"}
    )
    source = ClusterSnapshot(topic_defaults=DEFAULTS)
    source.queue_notes.inherited_limits.add(name="dlq.q", values={"retention.ms": noted})
    assert ("retention.ms" in restored_settings(source, topic, source)) is is_kept
