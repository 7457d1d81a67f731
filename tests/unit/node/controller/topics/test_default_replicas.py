"""The replicas of topics, queues and the schema registry's topic where no setting names a number."""

from dataclasses import replace
from random import Random

import pytest
from tests.support.in_process.image_world import ImageWorld, broker

from odradek.node.config import NodeConfig
from odradek.node.controller.brokers import brokers
from odradek.node.controller.configs.effective_configs import EffectiveConfigs
from odradek.node.controller.partitions.reassignment import NewReassignment, alter_reassignments
from odradek.node.controller.topics import topics
from odradek.node.controller.topics.default_replicas import (
    do_schemas_lag,
    replicate_schemas,
    topic_defaults,
    with_minimum_of_brokers,
)
from odradek.node.metadata.image import CORDON, ResourceType
from odradek.node.metadata.records import ConfigRecord
from odradek.node.metadata.topic_names import SCHEMAS_CONFIGS
from odradek.proto.schemas import SCHEMAS_TOPIC

QUEUE = {"odradek.queue.enable": "true"}
MINIMUM = "min.insync.replicas"


def join(world, broker_id, **fields):
    world.heard |= {broker_id}
    world.register(replace(broker(broker_id), **fields))
    world.unfence(broker_id)


def cordon(world, broker_id):
    world.commit([ConfigRecord.of(ResourceType.BROKER, str(broker_id), {CORDON: "*"})])


def rules_of(world, settings=None):
    """The election rules of a controller with these settings."""
    configs = EffectiveConfigs(NodeConfig(settings or {}))
    return lambda topic: with_minimum_of_brokers(world.image, configs.topic_rules(world.image, topic))


def needed(world, settings=None):
    return world.at("jobs").needed_in_sync(rules_of(world, settings)("jobs").min_insync_replicas)


def created(world, configs=QUEUE, replicas=-1, settings=None):
    """The number of replicas of a new topic, and how many of them must be in sync."""
    defaults = topic_defaults(world.image, EffectiveConfigs(NodeConfig(settings or {})).node(world.image))
    new = topics.NewTopic("jobs", 1, replicas, configs=configs)
    world.run(lambda image: topics.create_topics(image, [new], defaults, lambda _: None, Random(1)))
    return len(world.at("jobs").replicas), needed(world, settings)


@pytest.mark.parametrize(("hosts", "expected"), [(1, (1, 1)), (2, (2, 1)), (3, (3, 2)), (5, (3, 2))])
@pytest.mark.parametrize("configs", [QUEUE, {}])
def test_a_topic_gets_a_replica_on_each_host_up_to_three(hosts, configs, expected):
    assert created(ImageWorld(range(1, hosts + 1)), configs) == expected


@pytest.mark.parametrize(
    ("asked", "expected"),
    [
        ({"configs": QUEUE}, (3, 2)),
        ({"configs": {"errors.deadletterqueue.group.enable": " TRUE"}}, (3, 2)),
        ({"configs": {}}, (1, 1)),
        ({"configs": {"odradek.queue.enable": "false"}}, (1, 1)),
        ({"configs": {}, "settings": {"default.replication.factor": "2"}}, (2, 1)),
    ],
)
def test_in_an_upgraded_cluster_only_the_topics_of_queues_get_them(asked, expected, monkeypatch):
    monkeypatch.setattr(brokers, "note_of_new_cluster", lambda: ConfigRecord.of(ResourceType.BROKER, "", {}))
    assert created(ImageWorld(), **asked) == expected


@pytest.mark.parametrize(
    ("asked", "expected"),
    [
        ({"configs": {}, "settings": {"default.replication.factor": "1"}}, (1, 1)),
        ({"replicas": 1}, (1, 1)),
        ({"replicas": 3}, (3, 2)),
        ({"settings": {"default.replication.factor": "1"}}, (1, 1)),
        ({"settings": {"default.replication.factor": "3"}}, (3, 2)),
        ({"settings": {MINIMUM: "1"}}, (3, 1)),
        ({"configs": QUEUE | {MINIMUM: "1"}}, (3, 1)),
    ],
)
def test_a_named_number_is_obeyed(asked, expected):
    assert created(ImageWorld(), **asked) == expected


@pytest.mark.parametrize(
    ("registered", "expected"),
    [({"default_replication_factor": 1}, (1, 1)), ({"sets_min_insync_replicas": True}, (3, 1))],
)
def test_a_number_in_the_file_of_a_broker_is_obeyed(registered, expected):
    world = ImageWorld((1, 2))
    join(world, 3, **registered)
    assert created(world) == expected


@pytest.mark.parametrize(("resource", "text"), [("", "1"), ("2", "3")])
def test_a_minimum_that_was_set_at_runtime_is_obeyed(resource, text):
    world = ImageWorld()
    world.commit([ConfigRecord.of(ResourceType.BROKER, resource, {MINIMUM: text})])
    assert created(world) == (3, 1)


def test_a_broker_that_is_down_counts():
    world = ImageWorld()
    world.fence(3)
    assert created(world) == (3, 2)
    assert sorted(world.at("jobs").isr) == [1, 2]


def test_a_cordoned_broker_does_not_count():
    world = ImageWorld()
    cordon(world, 3)
    assert created(world) == (2, 1)


def test_the_processes_of_a_host_count_once():
    world = ImageWorld((1,))
    join(world, 2, first_process_id=1)
    join(world, 3, first_process_id=1)
    assert created(world) == (1, 1)


def test_the_minimum_follows_the_replicas_when_a_reassignment_ends():
    def move(*replicas):
        moves = [NewReassignment("jobs", 0, replicas)]
        world.run(lambda image: alter_reassignments(image, moves, rules_of(world)))

    world = ImageWorld()
    world.rules = rules_of(world)("jobs")
    world.create("jobs", (1,))
    move(1, 2, 3)
    assert needed(world) == 1
    world.propose("jobs", (1, 2, 3))
    assert needed(world) == 2
    world.propose("jobs", (1,))
    assert world.at("jobs").eligible_leader_replicas == (2, 3)
    move(1)
    assert (needed(world), world.at("jobs").eligible_leader_replicas) == (1, ())


def with_schemas(broker_ids, replicas):
    world = ImageWorld(broker_ids)
    world.create(SCHEMAS_TOPIC, replicas)
    world.commit([ConfigRecord.of(ResourceType.TOPIC, SCHEMAS_TOPIC, SCHEMAS_CONFIGS)])
    return world


def follow(world):
    """Let the controller act and the new replicas catch up. Returns the replicas."""
    world.run(lambda image: replicate_schemas(image, world.rules_of))
    partition = world.at(SCHEMAS_TOPIC)
    if partition.is_reassigning:
        world.propose(SCHEMAS_TOPIC, partition.replicas)
    return world.at(SCHEMAS_TOPIC).replicas


def reassign(world, replicas):
    move = NewReassignment(SCHEMAS_TOPIC, 0, replicas)
    world.run(lambda image: alter_reassignments(image, [move], world.rules_of))


def test_the_schemas_follow_a_cluster_that_grows_up_to_three_hosts():
    world = with_schemas((1,), (1,))
    join(world, 9, first_process_id=1)
    assert not do_schemas_lag(world.image)
    for broker_id, expected in (2, (1, 2)), (3, (1, 2, 3)), (4, (1, 2, 3)):
        join(world, broker_id)
        assert follow(world) == expected
        assert not do_schemas_lag(world.image)
    assert created(world, {}) == (3, 2)


def test_the_schemas_wait_for_a_broker_that_is_down_and_for_a_move():
    world = with_schemas((1, 2, 3), (1,))
    world.fence(3)
    world.run(lambda image: replicate_schemas(image, world.rules_of))
    world.heard |= {3}
    world.unfence(3)
    assert follow(world) == (1, 2)
    assert follow(world) == (1, 2, 3)


def test_the_schemas_go_to_other_racks_and_leave_a_second_process():
    world = ImageWorld((1,))
    join(world, 9, first_process_id=1)
    world.create(SCHEMAS_TOPIC, (1, 9))
    world.commit([ConfigRecord.of(ResourceType.TOPIC, SCHEMAS_TOPIC, SCHEMAS_CONFIGS)])
    for broker_id, rack in (2, None), (3, "b"), (4, "b"), (5, "c"):
        join(world, broker_id, rack=rack)
    assert follow(world) == (1, 3, 5)


def test_an_operator_who_lowers_the_replicas_is_obeyed_until_the_cluster_grows_again():
    world = with_schemas((1, 2, 3), (1, 2, 3))
    follow(world)
    reassign(world, [1])
    assert follow(world) == (1,)
    cordon(world, 3)
    assert follow(world) == (1,)
    join(world, 4)
    assert follow(world) == (1, 2, 4)
