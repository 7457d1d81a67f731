"""The node at which a queue is declared leads it, unless the client or the node's state speaks against that."""

from collections import Counter

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.amqp.topology import BALANCED
from tests.sim.cluster import CLIENT_PORT, RAFT_PORT
from tests.sim.settings.stage import Stage

from odradek.node.config.node_config import ProcessOfHost
from odradek.node.controller.queues import amqp_topology
from odradek.node.metadata.image import CORDON


@pytest.fixture
def stage():
    with listening(Stage({"default.replication.factor": 2}, 3, has_controller=False)) as stage:
        yield stage


def leaders_of(stage, names, arguments=None, **flags):
    """Declare queues at node 1, and count how many of them each node leads."""
    client = StagedClient(stage)
    for name in names:
        client.declare(name, arguments, **flags)
    return Counter(stage.partition(f"amqp.{name}").leader_id for name in names)


def test_the_argument_chooses_between_the_declaring_node_and_the_least_loaded(stage):
    assert leaders_of(stage, "abc", BALANCED) == {1: 1, 2: 1, 3: 1}
    assert leaders_of(stage, "de") == {1: 2}
    assert leaders_of(stage, "fg", {"x-queue-leader-locator": "client-local"}) == {1: 2}
    # The first replica is the one to which the controller moves leadership back.
    replicas = {tuple(stage.partition(f"amqp.{name}").replica_nodes) for name in "defg"}
    assert replicas == {(1, 2), (1, 3)}
    assert leaders_of(stage, "hi", {"x-queue-leader-locator": "min-masters"}) == {2: 1, 3: 1}


@pytest.mark.ci
def test_a_node_far_above_its_share_gets_only_exclusive_queues_and_a_cordoned_one_none(stage, monkeypatch):
    monkeypatch.setattr(amqp_topology, "EXTRA_LEADERSHIPS_MAX", 2)
    assert leaders_of(stage, "abcdef") == {1: 4, 2: 1, 3: 1}
    assert leaders_of(stage, "gh", exclusive=True) == {1: 2}
    monkeypatch.undo()
    stage.configure("BROKER", "1", {CORDON: "*"})
    assert leaders_of(stage, "ij") == {2: 1, 3: 1}


def host_of_three_and_another(*, is_controller=False):
    """Return a stage on which nodes 1 to 3 are the processes of one host, and node 4 is a host of its own.

    The controller is node 1 if that host `is_controller`, and otherwise a further node."""
    stage = listening(Stage({"default.replication.factor": 2}, 4, has_controller=not is_controller))
    if is_controller:
        first, *others = stage.cluster.nodes
        stage.cluster.voters = [first]
        for node in stage.cluster.nodes:
            own = stage.cluster.settings_of[node.node_id]
            own["controller.quorum.voters"] = f"1@{first.machine.address}:{RAFT_PORT}"
            if node in others:
                own["process.roles"] = "broker"
                own["listeners"] = f"PLAINTEXT://{node.machine.address}:{CLIENT_PORT}"
    config_of = stage.cluster.config

    def as_process(node):
        config = config_of(node)
        is_on_host = node.node_id in (1, 2, 3)
        process = ProcessOfHost((1, 2, 3), {}, {})
        return config.for_process(config.static_settings(), process) if is_on_host else config

    stage.cluster.config = as_process
    return stage


@pytest.mark.ci
def test_the_processes_of_the_declaring_host_share_its_queues():
    with host_of_three_and_another() as stage:
        assert leaders_of(stage, "a") == {1: 1}
        names = "bcdefghi"
        clients = [StagedClient(stage) for _ in names]
        at_once = [one.begin("Queue.Declare", queue=name) for one, name in zip(clients, names, strict=True)]
        stage.until(lambda: all(task.done() for task in at_once))
        assert Counter(stage.partition(f"amqp.{name}").leader_id for name in names) == {1: 2, 2: 3, 3: 3}
        assert leaders_of(stage, "jk", exclusive=True) == {1: 2}
        assert leaders_of(stage, "lm", BALANCED) == {4: 2}
        stage.stop(stage.cluster.brokers[1])
        assert leaders_of(stage, "no") == {3: 2}
        stage.configure("BROKER", "1", {CORDON: "*"})
        assert leaders_of(stage, "pq") == {3: 2}


@pytest.mark.ci
def test_the_first_process_of_a_large_host_leads_a_queue_only_if_no_other_can(monkeypatch):
    monkeypatch.setattr(amqp_topology, "LARGE_HOST_PROCESSES", 3)
    with host_of_three_and_another(is_controller=True) as stage:
        assert leaders_of(stage, "abcd") == {2: 2, 3: 2}
        assert leaders_of(stage, "efghi", BALANCED) == {2: 1, 3: 1, 4: 3}
        for node in stage.cluster.brokers[1:3]:
            stage.stop(node)
        assert leaders_of(stage, "j") == {1: 1}


@pytest.mark.ci
def test_all_processes_of_a_large_host_without_a_controller_lead_queues(monkeypatch):
    monkeypatch.setattr(amqp_topology, "LARGE_HOST_PROCESSES", 3)
    with host_of_three_and_another() as stage:
        assert leaders_of(stage, "abc") == {1: 1, 2: 1, 3: 1}
