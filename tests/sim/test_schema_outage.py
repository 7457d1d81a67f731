"""What a node answers while the registry's topic or the controller is away, in virtual time."""

import asyncio
from unittest.mock import patch

import pytest
from tests.sim.guards.clients import Clients, Refused, parse_here
from tests.sim.settings.stage import Stage
from tests.support.clients.schema_registry import record

from odradek.node.schemas.topic import SchemaTopic
from odradek.proto.schemas import SCHEMAS_TOPIC
from odradek.proto.schemas.worker import SchemaWorker

SETTINGS = {"odradek.http.api": "read-write"}


def clients_of(stage, node):
    with patch.object(stage, "node", node):
        clients = Clients(stage)

    def http(line, body=None):
        with patch.object(stage, "node", node):
            return clients.http(line, body)

    return http


@pytest.fixture
def stage(monkeypatch):
    """Node 2 has the only replica of the registry's topic. Node 1 has never had a request for it."""
    monkeypatch.setattr("odradek.node.schemas.topic._FOLLOW_WAIT_MS", 3000)
    with patch.object(SchemaWorker, "run", parse_here), Stage(SETTINGS, brokers=2) as stage:
        assert stage.node.broker._node.loaded_schemas is None
        other = clients_of(stage, stage.other)
        other("POST /subjects/s/versions", record())
        stage.reassign(SCHEMAS_TOPIC, 2)
        stage.wait(4)  # longer than one Fetch waits
        other("POST /subjects/s/versions", record("a"))
        stage.wait(0.05)
        yield stage


@pytest.mark.parametrize(
    "fault", ["kill", *(pytest.param(one, marks=pytest.mark.ci) for one in ("freeze", "no controller"))]
)
def test_memory_answers_what_it_has_and_denies_nothing(stage, fault, monkeypatch):
    monkeypatch.setattr("odradek.node.schemas.topic.TIMEOUT_S", 1)
    http = clients_of(stage, stage.node)
    if fault == "no controller":
        stage.cluster.nodes[-1].kill()
    getattr(stage.other, "freeze" if fault == "freeze" else "kill")()
    began_ms = stage.now_ms()
    assert http("POST /subjects/s/versions", record("a")) == {"id": 2}
    assert http("POST /subjects/s", record())["version"] == 1
    assert http("GET /schemas/ids/2") == record("a")
    assert http("GET /subjects/s/versions/latest")["id"] == 2
    assert http("GET /subjects") == ["s"]
    assert stage.now_ms() - began_ms < 3000
    assert stage.node.broker._node.schemas.counts.answers_from_memory == 5
    for line, body in [
        ("GET /schemas/ids/3", None),
        ("GET /subjects/s/versions/3", None),
        ("POST /subjects/s", record("b")),
        ("POST /subjects/s/versions", record("b")),
        ("POST /compatibility/subjects/s/versions", record("b")),
    ]:
        with pytest.raises(Refused, match="50002"):
            http(line, body)


@pytest.mark.ci
def test_after_an_outage_a_node_is_current_again(stage):
    http = clients_of(stage, stage.node)
    stage.other.kill()
    http("GET /subjects")
    stage.start(stage.other)
    clients_of(stage, stage.other)("DELETE /subjects/s/versions/2")
    registry = stage.node.broker._node.schemas
    stage.wait(0.05)
    assert len(registry.topic.state.versions("s")) == 1
    assert http("GET /subjects/s/versions") == [1]
    assert registry.counts.answers_from_memory == 1


@pytest.mark.ci
def test_a_deposed_leader_denies_nothing(monkeypatch):
    monkeypatch.setattr("odradek.node.schemas.topic.TIMEOUT_S", 3)
    with patch.object(SchemaWorker, "run", parse_here), Stage(SETTINGS, brokers=3) as stage:
        http = clients_of(stage, stage.node)
        http("POST /subjects/s/versions", record())
        stage.reassign(SCHEMAS_TOPIC, 1, 2, 3)
        for node in stage.cluster.nodes[1:]:
            stage.cluster.network.cut(node.machine, stage.node.machine)
            stage.cluster.network.cut(stage.node.machine, node.machine)
        stage.wait(12)
        assert clients_of(stage, stage.other)("POST /subjects/s/versions", record("a")) == {"id": 2}
        assert http("GET /schemas/ids/1") == record()
        with pytest.raises(Refused, match="50002"):
            http("GET /schemas/ids/2")


@pytest.mark.ci
def test_a_known_id_does_not_wait_while_a_new_leaders_log_is_read(stage, monkeypatch):
    fetch = SchemaTopic._fetch

    async def slow_fetch(*arguments):
        await asyncio.sleep(4)
        return await fetch(*arguments)

    monkeypatch.setattr(SchemaTopic, "_fetch", slow_fetch)
    stage.reassign(SCHEMAS_TOPIC, 1)
    began_ms = stage.now_ms()
    assert clients_of(stage, stage.node)("GET /schemas/ids/2") == record("a")
    assert stage.now_ms() - began_ms < 1000
