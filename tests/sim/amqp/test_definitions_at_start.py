"""The setting `odradek.definitions` in a cluster."""

import json
from collections import Counter

import pytest
from tests.sim.amqp.policies import StagedPolicies
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.amqp.staged_definitions import StagedDefinitions, binding, exchange, outcomes, queue
from tests.sim.settings.stage import Stage

from odradek.node.amqp.errors import AmqpError
from odradek.node.amqp.policies.client import ClientPolicies
from odradek.node.amqp.policies.policy import Policy
from odradek.node.config import ConfigError
from odradek.node.definitions import at_start


def policy_with(expires):
    return {"name": "p", "pattern": "^$", "definition": {"expires": expires}}


def staged(folder, brokers):
    file = {
        "topics": [{"name": "events", "partitions": 3, "replicas": brokers}],
        "native_queues": [{"name": "mails"}],
        "policies": [policy_with(1)],
        "queues": [queue(f"q{number}") for number in range(9)],
        "bindings": [binding("amq.topic", "q0")],
    }
    (folder / "definitions.json").write_text(json.dumps(file))
    settings = {"odradek.definitions": folder / "definitions.json"}
    return listening(Stage(settings, brokers, has_controller=False))


@pytest.mark.ci
def test_nodes_that_start_apart_share_the_queues_and_restarts_keep_later_changes(tmp_path):
    stage = staged(tmp_path, 3)
    *early, late = stage.cluster.nodes
    for node in early:
        node.start()
    stage.wait(8)
    assert not any(node.is_started for node in early)
    stage.start(late)
    stage.until(lambda: all(node.is_started for node in early))
    image = stage.node.broker._node.image
    leaders = Counter(image.partition(key, 0).leader for key in image.declared_queues)
    assert leaders.total() == 9
    assert len(leaders) == 3
    assert len(image.amqp_bindings) == 1

    StagedDefinitions(stage).load({"policies": [policy_with(2)]})
    StagedClient(stage).call("Queue.Delete", queue="q0")
    for node in early:
        stage.stop(node)
        stage.start(node)
    exported = StagedDefinitions(stage).export()
    assert exported["policies"][0]["definition"] == {"expires": 2}
    assert len(exported["queues"]) == 9
    stage.__exit__()


@pytest.mark.ci
def test_a_kafka_client_gets_no_metadata_before_the_load(tmp_path, monkeypatch):
    async def wait_a_second(node):
        await at_start.asyncio.sleep(1)

    monkeypatch.setattr(at_start, "_wait_for_brokers", wait_a_second)
    stage = staged(tmp_path, 1)
    stage.node.start()
    stage.until(lambda: stage.node.broker is not None and stage.node.broker._node.image.live_brokers)
    stage.wait(0.5)
    assert not stage.node.is_started
    assert "events" in [one.name for one in stage.ask("METADATA", topics=None).topics]
    stage.__exit__()


def staged_with(folder, file):
    (folder / "definitions.json").write_text(json.dumps(file))
    return listening(Stage({"odradek.definitions": folder / "definitions.json"}))


@pytest.mark.ci
def test_what_clients_have_changed_neither_stops_a_restart_nor_gets_the_files_bindings(tmp_path):
    with staged_with(tmp_path, {"queues": []}) as stage:
        client = StagedClient(stage)
        stage.create("ledger")
        stage.create("amqp.taken")
        client.declare("alias", {"x-odradek-topic": "ledger"})
        client.call("Exchange.Declare", exchange="x", exchange_type="fanout", durable=True)
        file = {
            "topics": [{"name": "wide", "replicas": 3}],
            "exchanges": [exchange("x", "direct")],
            "queues": [queue("q"), queue("alias"), queue("taken")],
            "bindings": [
                binding("x", "q"),
                *(binding("amq.topic", name) for name in ("q", "alias", "taken", "gone")),
            ],
        }
        (tmp_path / "definitions.json").write_text(json.dumps(file))
        stage.restart()
        bindings = stage.node.broker._node.image.amqp_bindings.values()
        assert [(one.source, one.destination) for one in bindings] == [("amqp.amq.topic", "amqp.q")]


def test_a_restart_does_not_bring_back_a_deleted_policy(tmp_path):
    with staged_with(tmp_path, {"policies": [policy_with(1)]}) as stage:
        definitions = StagedDefinitions(stage)
        node = definitions.node
        definitions.run(ClientPolicies(node.amqp, node.router.own).delete("/", "p"))
        stage.restart()
        definitions = StagedDefinitions(stage)
        assert definitions.export()["policies"] == []
        assert outcomes(definitions.load({"policies": [policy_with(1)]})) == ["create"]


@pytest.mark.ci
def test_a_restart_applies_an_edit_of_the_file_once(tmp_path):
    def file_with(number):
        return {"policies": [policy_with(number)], "native_queues": [{"name": "mails", "max_length": number}]}

    def numbers_after_a_restart():
        stage.restart()
        export = StagedDefinitions(stage).export()
        limit = export["native_queues"][0]["config"]["odradek.share.max.messages"]
        return export["policies"][0]["definition"]["expires"], int(limit)

    with staged_with(tmp_path, file_with(1)) as stage:
        (tmp_path / "definitions.json").write_text(json.dumps(file_with(2)))
        assert numbers_after_a_restart() == (2, 2)
        StagedDefinitions(stage).load(file_with(3))
        assert numbers_after_a_restart() == (3, 3)


@pytest.mark.ci
def test_a_restart_applies_an_edit_of_a_policy_that_is_older_than_the_file(tmp_path):
    def expires_after_a_restart(number):
        (tmp_path / "definitions.json").write_text(json.dumps({"policies": [policy_with(number)]}))
        stage.restart()
        return StagedDefinitions(stage).export()["policies"][0]["definition"]["expires"]

    with staged_with(tmp_path, {"policies": []}) as stage:
        StagedDefinitions(stage).load({"policies": [policy_with(1)]})
        assert expires_after_a_restart(2) == 1
        assert expires_after_a_restart(3) == 3


@pytest.mark.parametrize(
    ("is_in_use", "file"),
    [
        (False, {"bindings": [binding("amq.topic", "gone")]}),
        (True, {"queues": [queue("q", {"x-queue-type": "stream"})]}),
        (True, {"topics": [{"name": "t", "config": {"retention.mss": 1}}]}),
    ],
)
def test_which_files_stop_a_start(tmp_path, is_in_use, file):
    with staged_with(tmp_path, {"topics": [{"name": "used"}] * is_in_use}) as stage:
        definitions = StagedDefinitions(stage)
        start = at_start.StartDefinitions("", json.dumps(file).encode())
        with pytest.raises(ConfigError, match="are not loaded"):
            definitions.run(start.load(definitions.node))


@pytest.mark.ci
def test_a_harmful_tie_is_refused_but_stops_no_restart(tmp_path, caplog):
    dead_lettering = {"name": "dlx", "pattern": "^later$", "definition": {"dead-letter-exchange": "dead"}}
    ha = {"name": "ha", "pattern": "", "definition": {"ha-mode": "all"}}
    with staged_with(tmp_path, {"policies": [dead_lettering]}) as stage:
        definitions = StagedDefinitions(stage)
        assert outcomes(definitions.load({"policies": [ha]})) == ["blocking"]
        assert outcomes(definitions.load({"policies": [dead_lettering, ha]}, vhost="new")) == [
            "create",
            "blocking",
        ]
        with pytest.raises(AmqpError, match="give one of them a higher priority"):
            StagedPolicies(stage).put("ha", "", ha["definition"])
        ttl = Policy("/", "a-ttl", "", {"message-ttl": 5})
        assert "Only 'dlx' applies" in StagedPolicies(stage).call("put", ttl).notes[0]
        StagedPolicies(stage).delete("a-ttl")

        (tmp_path / "definitions.json").write_text(json.dumps({"policies": [dead_lettering, ha]}))
        stage.restart()
        assert [one["name"] for one in StagedDefinitions(stage).export()["policies"]] == ["dlx"]
        assert "is not loaded as a whole" in caplog.text

        StagedPolicies(stage).call("store", Policy.from_json("/", "ha", ha))  # as release 0.5.0 did
        stage.restart()
        assert not StagedPolicies(stage).put("ha", "", ha["definition"])
        definitions = StagedDefinitions(stage)
        assert outcomes(definitions.load({"policies": [dead_lettering, ha]})) == ["blocking", "unchanged"]
        assert outcomes(definitions.load({"policies": [dead_lettering | {"priority": 1}, ha]})) == [
            "update",
            "unchanged",
        ]
