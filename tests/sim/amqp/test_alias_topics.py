"""The consumers of an alias follow the topics of its native queue."""

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.health.checks import CheckedStage
from tests.sim.settings.stage import Stage

from odradek.node.queues.consuming.local_leader import LocalLeader
from odradek.node.security.authorization.access import Access


@pytest.mark.ci
def test_a_consumer_waits_for_the_other_topics_when_one_is_deleted(monkeypatch):
    with listening(Stage()) as stage:
        names = ["kept", "deleted"]
        topics = [{"name": name, "num_partitions": 1, "replication_factor": 1} for name in names]
        assert not stage.ask("CREATE_TOPICS", topics=topics, timeout_ms=3000).topics[0].error_code
        from_start = [{"partition_index": 0, "start_offset": 0}]
        starts = [{"topic_name": name, "partitions": from_start} for name in names]
        assert not stage.ask("ALTER_SHARE_GROUP_OFFSETS", group_id="both", topics=starts).error_code
        client = StagedClient(stage)
        client.declare("alias", {"x-odradek-queue": "both"})
        client.declare("topic", {"x-odradek-topic": "kept"})
        client.consume("alias")
        stage.wait(1)
        deletion = stage.ask("DELETE_TOPICS", topics=[{"name": "deleted"}], timeout_ms=3000)
        assert not deletion.responses[0].error_code
        stage.wait(1)

        demands = []
        acquire = LocalLeader.acquire
        monkeypatch.setattr(LocalLeader, "acquire", lambda *given: demands.append(given) or acquire(*given))
        stage.wait(1)
        assert not demands
        client.publish("", "topic", b"task")
        assert [one.body for one in client.deliveries] == [b"task"]


def bodies_after_a_heartbeat(stage, client):
    stage.wait(6)
    return [one.body for one in client.deliveries]


def test_a_consumer_gets_the_topics_and_partitions_that_its_queue_gains():
    with listening(CheckedStage()) as stage:
        stage.admin("create_queue", "mails")
        client = StagedClient(stage)
        client.declare("alias", {"x-odradek-queue": "mails"})
        client.consume("alias")
        client.publish("", "alias", b"held")
        stage.admin("create_queue", "mails", topic="more")
        stage.write("more", b"gained")
        assert bodies_after_a_heartbeat(stage, client) == [b"held", b"gained"]
        stage.admin("create_partitions", "more", 2)
        stage.write("more", b"added", index=1)
        assert bodies_after_a_heartbeat(stage, client) == [b"held", b"gained", b"added"]
        for one in client.deliveries:
            client.ack(one)
        counts = stage.admin("describe_queue", "mails").counts
        assert (counts.ready, counts.in_progress) == (0, 0)

        stage.admin("create_queue", "mails", topic="third")
        stage.write("third", b"got")
        assert client.get("alias").body == b"got"


def test_a_consumer_gets_a_gained_topic_only_once_it_may_read_it(monkeypatch):
    with listening(CheckedStage()) as stage:
        stage.admin("create_queue", "mails")
        client = StagedClient(stage)
        client.declare("alias", {"x-odradek-queue": "mails"})
        client.consume("alias")
        stage.admin("create_queue", "mails", topic="secret")
        monkeypatch.setattr(Access, "allows", lambda *asked, **_: "secret" not in asked)
        stage.write("secret", b"secret")
        client.publish("", "alias", b"open")
        assert bodies_after_a_heartbeat(stage, client) == [b"open"]
        monkeypatch.undo()
        stage.admin("create_queue", "mails", max_deliveries=9)  # a change of the ACLs causes a heartbeat too
        assert bodies_after_a_heartbeat(stage, client) == [b"open", b"secret"]
