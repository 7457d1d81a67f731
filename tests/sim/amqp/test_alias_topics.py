"""The consumers of an alias follow the topics of its native queue."""

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.queues.consuming.local_leader import LocalLeader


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
