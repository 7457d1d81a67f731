"""`odradek queue`, `odradek doctor`, the listing of exchanges and the metrics, for what AMQP clients have declared."""

import json
import shlex
from types import SimpleNamespace
from urllib.request import ProxyHandler, build_opener

import pytest
from tests.support.clients.amqp_admin import bind, channel_of, declare, exchange, publish, take
from tests.support.processes.hosts import queue_broker
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

from odradek.client.cli import exits
from odradek.client.connection import admin_calls
from odradek.client.descriptions import Acl
from odradek.node.cli import main
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER

AUTHORIZER = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
ARGUMENTS = {"x-dead-letter-exchange": "failed", "x-max-priority": 3}


@pytest.fixture
def broker():
    with queue_broker(grpc=True, settings=AUTHORIZER) as broker:
        yield broker


@pytest.fixture
def client(broker):
    with channel_of(broker, virtual_host="shop") as client:
        exchange(client, "events", "topic")
        declare(client, "jobs", ARGUMENTS)
        bind(client, "events", "jobs", "order.#")
        bind(client, "amq.match", "jobs", arguments={"kind": "mail"})
        publish(
            client, "events", "order.new", b"hello", priority=2, headers={"task": "add", "args": [1, None]}
        )
        yield client


@pytest.fixture
def odradek(broker, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))

    def run(line, code=exits.OK):
        ended = main([*shlex.split(line), "-s", broker.grpc_servers])
        said = "".join(capsys.readouterr())
        assert ended == code, said
        return said

    return run


def test_the_command_shows_purges_and_deletes_a_queue(broker, client, odradek):
    assert odradek("queue list").splitlines()[1].split()[:2] == ["amqp-shop.jobs", "1"]
    assert odradek("queue describe amqp-shop.jobs").splitlines()[2:8] == [
        "  AMQP:         'jobs' in virtual host 'shop', durable",
        f"  arguments:    {json.dumps(ARGUMENTS)}",
        """  binding:      exchange 'amq.match', key '' {"kind": "mail"}""",
        "  binding:      exchange 'events', key 'order.#'",
        "  deliveries:   no limit, back-off none",
        "  dead letters: to exchange 'failed'",
    ]
    (data,) = json.loads(odradek("queue describe amqp-shop.jobs -o json"))
    assert (data["max_deliveries"], data["amqp"]["arguments"]) == (None, ARGUMENTS)
    properties = 'amqp.properties: {"headers": {"args": [1, null], "task": "add"}, "priority": 2}'
    assert properties in odradek("queue peek amqp-shop.jobs --full")
    assert "amqp" not in odradek("doctor --watch 0", exits.PARTLY), "it only warns of the open authorizer"
    assert "may hold messages" in odradek("group list")
    assert "1 purged" in odradek("queue purge amqp-shop.jobs")
    client.call(1, "Basic.Consume", queue="jobs")
    assert "with its messages and bindings" in odradek("queue delete amqp-shop.jobs")
    assert "jobs" not in odradek("queue list"), "although its group is still there"
    client.expect(1, "Basic.Cancel")
    assert [one["bindings"] for one in json.loads(odradek("queue exchanges -o json"))] == [[]]
    declare(client, "jobs")


def test_the_command_shows_a_policy_weights_and_the_active_consumer(broker, odradek):
    odradek("""queue policy set short '^jobs' '{"max-length": 5, "dead-letter-exchange": "failed"}'""")
    with channel_of(broker) as client:
        declare(client, "jobs", {"x-single-active-consumer": True, "x-consumer-timeout": 60_000})
        exchange(client, "spread", "x-consistent-hash")
        bind(client, "spread", "jobs", "3")
        for _ in range(2):
            client.call(1, "Basic.Consume", queue="jobs")
        text = odradek("queue describe amqp.jobs")
        (data,) = json.loads(odradek("queue describe amqp.jobs -o json"))
    for line in (
        "policy:       'short'",
        "binding:      exchange 'spread', weight 3",
        "consumers:    one is active",
        "timeout:      a consumer must acknowledge within 60.0 s",
        "dead letters: to exchange 'failed'",
        "limit:        5 ready messages, then it gives up on the oldest message",
    ):
        assert line in text
    assert sorted(one["active"] for one in data["workers"]) == [False, True]
    assert data["amqp"]["effective_arguments"]["x-max-length"] == data["max_length"] == 5
    odradek("""queue policy set unrouted '^spread' '{"alternate-exchange": "failed"}'""")
    (row,) = odradek("queue exchanges").splitlines()[1:]
    assert "weight 3" in row and row.endswith("unrouted")
    assert "policy=short" in odradek("queue list")


@pytest.mark.ci
def test_the_command_refuses_what_would_break_a_queue(client, odradek):
    for line in (
        "queue create second --topic amqp-shop.jobs",
        "queue create amqp-shop.jobs --topic other",
        "queue create amqp-shop.jobs --bind a",
        "queue create amqp-shop.jobs --dead-letter-topic dlq.jobs",
        "queue bind amqp-shop.jobs a",
        "group delete amqp-shop.jobs",
    ):
        assert "is an AMQP queue" in odradek(line, exits.FAILED), line
    odradek("queue create amqp-shop.jobs --max-deliveries 3")
    assert "at most 3" in odradek("queue describe amqp-shop.jobs")
    assert take(client, "jobs") == [b"hello"]


@pytest.mark.ci
def test_exchanges_are_listed_over_pages_as_far_as_acls_allow(broker, client, odradek, monkeypatch):
    monkeypatch.setattr(admin_calls, "PAGE_SIZE", 2)
    broker.create_topic("log")
    declare(client, "log", {"x-odradek-topic": "log"})
    bind(client, "events", "log", "#")
    client.call(1, "Exchange.Bind", source="events", destination="amq.fanout", routing_key="a")
    assert [" ".join(line.split()) for line in odradek("queue exchanges").splitlines()[1:]] == [
        'shop amq.match headers durable - - queue amqp-shop.jobs {"kind": "mail"}',
        "shop events topic durable - # topic log -",
        "shop events topic durable - a exchange amq.fanout -",
        "shop events topic durable - order.# queue amqp-shop.jobs -",
    ]
    with broker.admin() as admin:
        hidden = "amqp-shop.amq.match", "amqp-shop.log"
        admin.create_acls([Acl("User:alice", "describe", "topic", name) for name in hidden])
        (events,) = admin.list_exchanges()
        assert [one.destination for one in events.bindings] == ["amq.fanout", "jobs"]
        assert [one.exchange for one in admin.describe_queue("amqp-shop.jobs").amqp.bindings] == ["events"]


@pytest.mark.ci
def test_metrics_count_clients_messages_and_declarations(start_amqp_node):
    node = start_amqp_node({"odradek.http.listener": (address := f"{HOST}:{free_port()}")})

    def scrape(prefix="odradek_amqp_"):
        with build_opener(ProxyHandler({})).open(f"http://{address}/metrics", timeout=30) as response:
            lines = [one.rpartition(" ") for one in response.read().decode().splitlines()]
        return {
            name.removeprefix(prefix): float(value) for name, _, value in lines if name.startswith(prefix)
        }

    assert set(scrape().values()) == {0}
    with channel_of(SimpleNamespace(amqp_url=node.url()), channels=(1, 2)) as client:
        exchange(client, "events", "direct")
        declare(client, "jobs")
        bind(client, "events", "jobs", "a")
        for key in "aaab":
            publish(client, "events", key, b"")
        client.call(2, "Basic.Qos", prefetch_count=1)
        client.call(2, "Basic.Consume", queue="jobs")
        client.expect(2, "Basic.Deliver")
        messages = {"published": 4, "unroutable": 1, "failed": 0, "delivered": 1}
        assert scrape() == {f"{name}_messages_total": count for name, count in messages.items()} | {
            **dict.fromkeys(["connections", "consumers", "queues", "exchanges", "bindings"], 1),
            "channels": 2,
        }
        of_queue = scrape('odradek_queue_messages{queue="amqp.jobs"')
        assert [count for name, count in of_queue.items() if "ready" in name or "progress" in name] == [2, 1]
        client.call(1, "Queue.Declare", queue="results", arguments={"x-expires": 86_400_000})
        ages = scrape("odradek_queue_oldest_ready_seconds")
        assert ['expiring="true"' in name for name in sorted(ages)] == [False, True]
    wait_until(lambda: scrape()["connections"] == 0, 10, "the end of the connection")
