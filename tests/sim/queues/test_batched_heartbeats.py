"""One batched heartbeat keeps many AMQP consumers in their groups, without heartbeats of their own."""

from collections import Counter

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.groups.shard import GroupShard
from odradek.node.groups.share.protocol import ShareProtocol
from odradek.node.queues.members import batched_heartbeat

SESSION_S = 3
SETTINGS = {
    "odradek.coordinator.shards": 1,
    "group.share.min.heartbeat.interval.ms": 1000,
    "group.share.heartbeat.interval.ms": 1000,
    "group.share.min.session.timeout.ms": 1000 * SESSION_S,
    "group.share.session.timeout.ms": 1000 * SESSION_S,
}
QUEUES = [f"queue-{number}" for number in range(5)]


@pytest.fixture
def requests(monkeypatch):
    """Counts the single and the batched heartbeats that coordinators get, and the groups that the batched ones name."""
    counts = Counter()
    heartbeat = GroupShard.share_heartbeat
    take_heartbeat = ShareProtocol.batched_heartbeat

    def on_heartbeat(shard, command, *more):
        counts["heartbeats"] += 1
        return heartbeat(shard, command, *more)

    def on_batched_heartbeat(shard, request, *more):
        result = take_heartbeat(shard, request, *more)
        counts["batched"] += 1
        counts["groups"] += len(request.groups) + len(result.replies[0].value.groups)
        return result

    monkeypatch.setattr(GroupShard, "share_heartbeat", on_heartbeat)
    monkeypatch.setattr(ShareProtocol, "batched_heartbeat", on_batched_heartbeat)
    return counts


def consuming(stage, node):
    client = StagedClient(stage, node, pause_s=0.1)
    for queue in QUEUES:
        client.declare(queue)
        client.consume(queue, no_ack=True)
    return client


def members(stage, coordinator=None):
    """Return the number of members in each queue's group."""
    group_ids = [f"amqp.{queue}" for queue in QUEUES]
    groups = stage.ask("SHARE_GROUP_DESCRIBE", to=coordinator, group_ids=group_ids).groups
    assert not any(one.error_code for one in groups)
    return [len(one.members) for one in groups]


def coordinator_of(stage):
    nodes = [node for node in stage.cluster.brokers if node.is_running]
    return next((node for node in nodes if node.broker.node.coordinators.shard("").is_leading), None)


def test_idle_consumers_cost_one_empty_request_and_leave_together(requests):
    with listening(Stage(SETTINGS)) as stage:
        client = consuming(stage, stage.node)
        stage.wait(1)
        requests.clear()
        stage.create("unrelated")
        stage.wait(2 * SESSION_S)
        assert +requests == {"batched": 2 * SESSION_S}
        assert members(stage) == [1] * 5
        client.publish("", QUEUES[0], b"task")
        assert client.receive().body == b"task"
        requests.clear()
        client.close()
        assert members(stage) == [0] * 5
        stage.wait(SESSION_S)
        assert not requests["heartbeats"] and requests["batched"] <= 2


def test_a_member_that_an_operator_has_removed_joins_again():
    with listening(Stage(SETTINGS)) as stage:
        consuming(stage, stage.node)
        stage.wait(1)
        (group,) = stage.ask("SHARE_GROUP_DESCRIBE", group_ids=["amqp.queue-0"]).groups
        member_id = group.members[0].member_id
        stage.ask("SHARE_GROUP_HEARTBEAT", group_id=group.group_id, member_id=member_id, member_epoch=-1)
        assert members(stage) == [0, 1, 1, 1, 1]
        stage.wait(2)
        assert members(stage) == [1] * 5


@pytest.mark.ci
def test_the_next_coordinator_keeps_the_living_and_drops_the_dead_without_a_heartbeat(requests, monkeypatch):
    monkeypatch.setattr(batched_heartbeat, "ITEMS_PER_REQUEST", 2)
    with listening(Stage(SETTINGS | {"default.replication.factor": 3}, 3, has_controller=False)) as stage:
        first = coordinator_of(stage)
        for node in stage.cluster.brokers:
            consuming(stage, node)
        stage.wait(2)
        requests.clear()
        first.cut_power()
        stage.until(lambda: coordinator_of(stage))
        stage.wait(SESSION_S - 0.5)
        assert members(stage, coordinator_of(stage)) == [3] * 5
        assert not requests["heartbeats"]
        stage.wait(1)
        assert members(stage, coordinator_of(stage)) == [2] * 5


@pytest.mark.ci
def test_the_members_of_a_batched_heartbeat_that_ends_go_after_their_sessions():
    with listening(Stage(SETTINGS, 2)) as stage:
        consuming(stage, stage.other)
        stage.configure("GROUP", "amqp.queue-0", {"share.session.timeout.ms": 2000 * SESSION_S})
        stage.wait(2)
        stage.other.cut_power()
        for wait_s, left in (SESSION_S - 1.1, [1] * 5), (1.2, [1, 0, 0, 0, 0]), (SESSION_S, [0] * 5):
            stage.wait(wait_s)
            assert members(stage) == left


def test_a_member_leaves_at_once_behind_more_changes_than_one_request_takes(monkeypatch):
    monkeypatch.setattr(batched_heartbeat, "ITEMS_PER_REQUEST", 2)
    with listening(Stage()) as stage:
        client = StagedClient(stage, pause_s=0)
        for queue in QUEUES:
            client.declare(queue)
        client.call("Basic.Consume", queue=QUEUES[0], consumer_tag="first", exclusive=True)
        stage.wait(6)
        for queue in QUEUES[1:]:
            client.consume(queue)
        client.cancel("first")
        stage.wait(0.1)
        assert members(stage) == [0, 1, 1, 1, 1]
