from tests.support.in_process.image_world import ImageWorld

from odradek.common.slices import finish
from odradek.node.controller.rule_changes import follow_rules, touched_topics
from odradek.node.metadata.records import ConfigRecord, RemoveTopicRecord


def test_which_topics_a_change_touches():
    assert finish(touched_topics([RemoveTopicRecord(topic_id=bytes(16))])) == []
    assert finish(touched_topics([ConfigRecord.of(2, "t", {"retention.ms": "1"})])) == []
    small = ConfigRecord.of(2, "t", {"min.insync.replicas": "1"})
    unclean = ConfigRecord.of(2, "u", {"unclean.leader.election.enable": None})
    assert finish(touched_topics([small, unclean])) == ["t", "u"]
    assert finish(touched_topics([small, ConfigRecord.of(4, "", {"min.insync.replicas": None})])) is None


def test_a_smaller_minimum_ends_eligibility_at_once():
    world = ImageWorld()
    world.create("t", (1, 2))
    world.create("u", (1, 2))
    world.propose("t", (1,))
    world.propose("u", (1,))
    world.rules = world.rules._replace(min_insync_replicas=1)
    world.commit(finish(follow_rules(world.image, {"t"}, world.rules_of)))
    assert not world.at("t").eligible_leader_replicas
    assert world.at("u").eligible_leader_replicas == (2,)
    world.commit(finish(follow_rules(world.image, None, world.rules_of)))
    assert not world.at("u").eligible_leader_replicas
    assert not finish(follow_rules(world.image, None, world.rules_of))
