"""What an import does with each kind of entry, and what an export has."""

import itertools

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.amqp.staged_definitions import StagedDefinitions, binding, exchange, outcomes, queue
from tests.sim.settings.stage import Stage

from odradek.node.definitions.reading.document import parse_document
from odradek.node.definitions.reading.errors import UnreadableError
from odradek.node.metadata.image import ResourceType

_numbers = itertools.count()
SHOP = {
    "policies": [
        {"name": "p", "pattern": "^bills$", "definition": {"max-length": 9, "ha-sync-batch-size": 1}}
    ],
    "exchanges": [exchange("shop"), exchange("by:size", "headers", internal=True)],
    "queues": [queue("bills", {"x-queue-type": "quorum", "x-max-priority": 3}), queue("big")],
    "bindings": [
        binding("shop", "bills", "order.*"),
        binding("shop", "by:size", "#", destination_type="exchange"),
        binding("by:size", "big", arguments={"size": 7}),
        binding("amq.topic", "amq.fanout", destination_type="exchange"),
    ],
}
NATIVE = b"""
topics:
  - {name: events, partitions: '2', config: {retention.ms: 7d}}
native_queues:
  - {name: mails, max_deliveries: 3, backoff: 30s, ordered: true, max_bytes: 1MiB}
  - {name: audit, topic: events, bind: 'order.#', no_dead_letters: true}
queues:
  - {name: to-kafka, arguments: {x-odradek-topic: events}}
  - {name: mails, arguments: {x-odradek-queue: mails}}
"""


@pytest.fixture(scope="module")
def stage():
    with listening(Stage({"odradek.amqp.max.bindings": 40})) as stage:
        yield stage


@pytest.fixture(scope="module")
def definitions(stage):
    return StagedDefinitions(stage)


@pytest.fixture
def v():
    """An empty virtual host."""
    return f"v{next(_numbers)}"


def test_an_import_routes_messages_and_a_repetition_keeps_them(stage, definitions, v):
    before = definitions.node.image
    assert set(outcomes(definitions.load(SHOP, vhost=v, is_dry_run=True))) == {"create"}
    assert definitions.node.image is before
    report = definitions.load(SHOP, vhost=v)
    assert report.is_applied
    assert set(outcomes(report)) == {"create"}
    assert "ha-sync-batch-size" in report.items[0].verdict.note
    client = StagedClient(stage, pause_s=0.05, virtual_host=v)
    client.publish("shop", "order.paid", b"bill", headers={"size": 7})
    assert set(outcomes(definitions.load(SHOP, vhost=v))) == {"unchanged"}
    assert [client.get(name).body for name in ("bills", "big")] == [b"bill", b"bill"]
    assert definitions.node.image.declared_queues[f"amqp-{v}.bills"].policy == "p"
    client.close()


def test_a_binding_of_a_client_and_one_from_a_file_are_the_same_whatever_their_numbers(stage, definitions, v):
    def file_with(size):
        return {"queues": [queue("q")], "bindings": [binding("amq.match", "q", arguments={"size": size})]}

    client = StagedClient(stage, pause_s=0.05, virtual_host=v)
    definitions.load(file_with(1), vhost=v)
    client.call("Queue.Unbind", queue="q", exchange="amq.match", routing_key="", arguments={"size": 1})
    assert definitions.export(v)["bindings"] == []
    client.call("Queue.Bind", queue="q", exchange="amq.match", routing_key="", arguments={"size": 2})
    assert outcomes(definitions.load(file_with(2), vhost=v)) == ["unchanged", "unchanged"]
    client.close()


@pytest.mark.parametrize(
    ("section", "entry", "outcome", "note"),
    [
        ("queues", queue("s", {"x-queue-type": "stream"}), "blocking", "no streams"),
        ("queues", queue("s", type="stream"), "blocking", "no streams"),
        ("queues", queue("q", {"x-message-ttl": "5"}), "blocking", "x-message-ttl"),
        ("queues", queue("q", {"x-max-age": "1D"}), "blocking", "does not serve the arg 'x-max-age'"),
        ("queues", queue("q", {"x-odradek-topic": "none"}), "blocking", "no topic 'none'"),
        ("queues", queue("q", {"x-odradek-queue": "none"}), "blocking", "no queue 'none'"),
        ("queues", queue("q", max_deliveries=3), "blocking", "section native_queues"),
        ("queues", queue(1.1), "blocking", "text in quotes, not the number 1.1"),
        ("queues", queue("good", durable=False), "blocking", "differs from queues[0]"),
        ("queues", "q", "blocking", "must be an object"),
        ("queues", queue("good"), "unchanged", "repeats queues[0]"),
        ("queues", queue("amq.gen-abc"), "skipped", "named this queue"),
        (
            "queues",
            queue("q", {"x-queue-type": "undefined"}, autoDelete=True),
            "create",
            "mean 'auto_delete'",
        ),
        ("exchanges", exchange("x", "x-random"), "blocking", "unknown exchange type"),
        ("exchanges", {"name": "x"}, "blocking", "'type' is missing"),
        ("exchanges", exchange("amq.topic"), "unchanged", ""),
        ("exchanges", exchange("amq.rabbitmq.log"), "skipped", "reserved"),
        ("bindings", binding("none", "good"), "blocking", "has its exchange 'none'"),
        ("bindings", binding("amq.topic", "none"), "blocking", "has its queue 'none'"),
        ("bindings", binding("amq.match", "good", arguments={"x-match": "a"}), "blocking", "x-match"),
        ("bindings", binding("", "good", "other"), "blocking", "default exchange"),
        ("bindings", binding("", "good", "good"), "unchanged", ""),
        ("bindings", binding("amq.rabbitmq.trace", "good"), "skipped", "no exchange"),
        (
            "policies",
            {"name": "p", "pattern": "", "definition": {"federation-upstream": "a"}},
            "blocking",
            "serve",
        ),
        ("parameters", {"component": "shovel"}, "blocking", "no shovels"),
        (
            "parameters",
            {"component": "operator_policy", "value": {"definition": {"expires": 1}}},
            "blocking",
            "",
        ),
        (
            "parameters",
            {"component": "operator_policy", "value": {"definition": {"ha-mode": 1}}},
            "skipped",
            "",
        ),
        ("parameters", {"component": "vhost-limits"}, "skipped", "no limits"),
        ("global_parameters", {"name": "cluster_name"}, "skipped", ""),
        ("topics", {"name": "t", "partitons": 2}, "blocking", "did you mean 'partitions'"),
        ("topics", {"name": "a b"}, "blocking", "characters other than"),
        ("topics", {"name": "t", "replicas": 2}, "blocking", "replication factor"),
        ("topics", {"name": "t", "config": {"retension.ms": 1}}, "blocking", "retension.ms"),
        ("native_queues", {"name": "n", "backoff": 30}, "blocking", "write 30s for seconds"),
        ("native_queues", {"name": "n", "max_length": 0}, "blocking", "none for no limit"),
        ("native_queues", {"name": "n", "dead_letter_topic": "n2"}, "blocking", "must begin with 'dlq.'"),
        ("native_queue", {"name": "n"}, "blocking", "did you mean 'native_queues'"),
        ("notes", {}, "skipped", "such a section"),
    ],
)
def test_each_entry_gets_a_verdict_and_one_that_blocks_stops_all(
    definitions, v, section, entry, outcome, note
):
    file = {"queues": [queue("good")]}
    file.setdefault(section, []).append(entry)
    report = definitions.load(file, vhost=v, is_dry_run=outcome != "blocking")
    (item,) = [one for one in report.items if not one.place.startswith("queues[0]")]
    assert item.verdict.outcome == outcome
    assert note.lower() in item.verdict.note.lower()
    assert f"amqp-{v}.good" not in definitions.node.image.declared_queues


def test_a_partial_import_loads_what_does_not_depend_on_a_blocking_entry(definitions, v):
    file = {
        "queues": [queue("s", type="stream"), queue("q")],
        "bindings": [binding("amq.topic", "s"), binding("amq.topic", "q")],
    }
    report = definitions.load(file, vhost=v, is_partial=True)
    assert outcomes(report) == ["blocking", "create", "blocking", "create"]
    assert report.items[2].verdict.note == "its queue 's' cannot be loaded"
    assert [one["destination"] for one in definitions.export(v)["bindings"]] == ["q"]


def test_the_limits_count_the_file_too(definitions, v):
    room = 40 - len(definitions.node.image.amqp_bindings)
    bindings = [binding("amq.topic", "q", str(key)) for key in range(room + 1)]
    report = definitions.load({"queues": [queue("q")], "bindings": bindings}, vhost=v)
    assert [item.place for item in report.obstacles] == [f"bindings[{room}]"]


def test_what_exists_and_differs_blocks_or_is_updated_but_stays_at_a_start(definitions, v):
    def file_with(number):
        return {
            "topics": [{"name": v, "partitions": number}],
            "native_queues": [
                {"name": f"{v}-a", "max_deliveries": number},
                {"name": f"{v}-b", "bind": f"k{number}"},
            ],
            "policies": [{"name": "p", "pattern": "^$", "definition": {"expires": number}}],
            "queues": [queue("q", {"x-message-ttl": number})],
        }

    definitions.load(file_with(1), vhost=v)
    before = definitions.export()
    assert set(outcomes(definitions.load(file_with(2), vhost=v, is_at_start=True))) == {"skipped"}
    assert definitions.export() == before
    report = definitions.load(file_with(2), vhost=v, is_partial=True)
    assert outcomes(report) == ["skipped", "update", "update", "update", "blocking"]
    assert definitions.node.image.config(ResourceType.GROUP, f"{v}-a")["odradek.share.max.deliveries"] == "2"
    assert definitions.export(v)["policies"][0]["definition"] == {"expires": 2}


def test_several_virtual_hosts_are_never_merged(definitions, v):
    with pytest.raises(UnreadableError, match="several virtual hosts"):
        definitions.load({"queues": [queue("q", vhost="a"), queue("q", vhost="b")]}, vhost=v)


def test_an_export_brings_another_cluster_to_the_same_state():
    with listening(Stage()) as stage:
        first = StagedDefinitions(stage)
        assert set(outcomes(first.load(parse_document(NATIVE)))) == {"create"}
        assert set(outcomes(first.load(parse_document(NATIVE)))) == {"unchanged"}
        first.load(SHOP, vhost="a shop")
        StagedClient(stage).declare("private", exclusive=True)
        exported = first.export()
        assert set(outcomes(first.load(exported))) == {"unchanged"}
        state = first.node.image
    assert [one["name"] for one in exported["queues"]] == ["big", "bills", "mails", "to-kafka"]
    assert exported["queues"][1]["arguments"] == {
        "x-queue-type": "quorum"
    }  # RabbitMQ would refuse a priority
    assert len(exported["bindings"]) == 4
    assert state.config(ResourceType.TOPIC, "events")["retention.ms"] == "604800000"
    assert state.config(ResourceType.GROUP, "mails")["odradek.share.max.bytes"] == "1048576"
    with Stage() as stage:
        second = StagedDefinitions(stage)
        assert not second.load(exported).obstacles
        assert second.export() == exported
        image = second.node.image
        for resource, configs in image.configs.items():
            assert configs == state.config(*resource)
        assert image.declared_queues["amqp.mails"].target_group == "mails"
        for key, copied in image.declared_queues.items():
            assert copied.arguments == state.declared_queues[key].arguments


def test_a_policy_for_mirrors_is_exported_for_rabbitmq_4_and_no_edit_of_it_is_ignored(definitions, v):
    policy = {"name": "p", "pattern": "^m", "definition": {"ha-mode": "all", "message-ttl": 5}}
    definitions.load({"policies": [policy]}, vhost=v)
    exported = definitions.export(v)
    assert exported["policies"][0]["definition"] == {"message-ttl": 5, "queue-mode": "default"}
    assert outcomes(definitions.load(exported, vhost=v)) == ["unchanged"]
    exported["policies"][0]["definition"]["message-ttl"] = 5000
    assert outcomes(definitions.load(exported, vhost=v)) == ["blocking"]
