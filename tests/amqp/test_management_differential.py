"""Odradek answers requests to the management API as RabbitMQ does, apart from the differences in `INTENDED`.

Each request goes to both. They must agree in the status, and in the value of each field that Odradek gives, except
those in `OWN_VALUES`. Odradek must give each field in `NEEDED` that RabbitMQ gives.
"""

import itertools
import re

import pika
import pytest
from tests.support.clients.management_api import ManagementApi
from tests.support.processes.rabbitmq import running_rabbitmq
from tests.support.processes.servers import HOST, Odradek, Server, free_port
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.long, pytest.mark.timeout(300)]

NEEDED = """
    name vhost type durable auto_delete exclusive arguments state node policy effective_policy_definition
    messages messages_ready messages_unacknowledged consumers source destination destination_type routing_key
    properties_key pattern apply-to definition priority items page page_count page_size item_count filtered_count
    total_count rabbitmq_version product_name cluster_name disable_stats object_totals queue_totals status error reason
"""
"""What Flower, KEDA, NServiceBus, Hutch, Terraform and the exporter read."""
OWN_VALUES = """
    node cluster_name product_name product_version rabbitmq_version management_version rates_mode object_totals
    queue_totals message_stats
"""
"""Only their types are compared. An error's `reason` is not compared at all: RabbitMQ's may be an Erlang term."""
TABLES = ("arguments", "definition", "effective_policy_definition")
"""They must have the same keys too. RabbitMQ may write an empty one as a list."""
LIST_QUERIES = """
    page=1 page=2 page=0 page=first page=1&page_size=501 page=2&page_size=3 page_size=1 name=a
    page=1&name=MAIL page=1&name=none page=2&name=none page=1&name=^[Bc]&use_regex=true
    page=1&name=^(?!a)&use_regex=true page=1&name=(&use_regex=true page=1&name=^a&use_regex=false
    page=1&use_regex=true&pagination=false&name=mail$&page_size=100
    sort=type sort=name&sort_reverse=true sort=none sort_reverse=true
"""
DURABLE = {"durable": True}
QUORUM = DURABLE | {"arguments": {"x-queue-type": "quorum", "x-delivery-limit": 5}}
TTL = {"pattern": "^q", "definition": {"message-ttl": 60_000}}
_numbers = itertools.count()

#: Requests in a new virtual host V. A request is a line, or a line and a body.
SCRIPTS = {
    "default_queue_type": [
        ("PUT queues/V/earlier", DURABLE),
        ("PUT vhosts/V", {"description": "The shop", "tags": "eu, live", "default_queue_type": "quorum"}),
        "GET vhosts/V?columns=description,tags,default_queue_type,metadata",
        ("PUT policies/V/p", {"pattern": "", "definition": {"delivery-limit": 3}}),
        ("PUT queues/V/untyped", DURABLE),
        ("PUT queues/V/untyped", DURABLE),
        ("PUT queues/V/untyped", DURABLE | {"arguments": {"x-queue-type": "quorum"}}),
        ("PUT queues/V/typed", DURABLE | {"arguments": {"x-queue-type": "classic"}}),
        ("PUT queues/V/transient", {}),
        ("PUT queues/V/temporary", DURABLE | {"auto_delete": True}),
        "GET queues/V",
        ("PUT vhosts/V", {"tags": ["eu"]}),
        "GET vhosts/V?columns=description,tags,default_queue_type,metadata",
        ("PUT queues/V/later", DURABLE),
        "GET queues/V",
    ],
    "queues": [
        ("PUT queues/V/q", DURABLE),
        ("PUT queues/V/q", DURABLE),
        ("PUT queues/V/q", {}),
        ("PUT queues/V/quorum", QUORUM),
        (
            "PUT queues/V/a%2Fb+c",
            {"durable": "true", "arguments": {"x-message-ttl": 5, "own": [1.5, {"a": True}]}},
        ),
        "PUT queues/V/empty",
        ("PUT queues/V/amq.q", DURABLE),
        ("PUT queues/V/wrong", {"durable": 3}),
        ("PUT queues/V/wrong", b"{"),
        ("PUT queues/V/wrong", []),
        ("PUT queues/V/wrong", DURABLE | {"arguments": {"x-message-ttl": "soon"}}),
        ("PUT queues/V/" + "q" * 256, DURABLE),
        "GET queues/V/q",
        "GET queues/V/quorum",
        "GET queues/V/a%2Fb+c",
        "GET queues/V/q?disable_stats=true",
        "GET queues/V/",
        "GET queues/V/missing",
        "DELETE queues/V/q/contents",
        "DELETE queues/V/missing/contents",
        "DELETE queues/V/q?if-empty=true&if-unused=true",
        "DELETE queues/V/q",
    ],
    "lists": [
        *((f"PUT queues/V/{name}", DURABLE) for name in ("b.Mail", "a.mail", "c")),
        ("PUT queues/V/a", QUORUM),
        *(f"GET queues/V?columns=name,arguments,none&{query}" for query in LIST_QUERIES.split()),
        "GET queues/V?disable_stats=true&enable_queue_totals=true&columns=name,messages",
    ],
    "exchanges": [
        ("PUT exchanges/V/x", {"type": "topic", "internal": True, "arguments": {"alternate-exchange": "y"}}),
        ("PUT exchanges/V/x", {"type": "topic", "internal": True, "arguments": {"alternate-exchange": "y"}}),
        ("PUT exchanges/V/x", {"type": "direct"}),
        ("PUT exchanges/V/y", {}),
        ("PUT exchanges/V/wrong", {"type": "wrong"}),
        ("PUT exchanges/V/amq.x", {"type": "direct"}),
        ("PUT exchanges/V/amq.topic", DURABLE | {"type": "topic"}),
        *(f"GET exchanges/V/{name}" for name in ("x", "y", "amq.default", "amq.match", "missing")),
        "GET exchanges/V",
        *(f"DELETE exchanges/V/{name}" for name in ("x", "x", "amq.topic", "amq.default")),
    ],
    "bindings": [
        ("PUT queues/V/q", DURABLE),
        ("PUT exchanges/V/x", DURABLE | {"type": "topic"}),
        ("POST bindings/V/e/x/q/q", {}),
        ("POST bindings/V/e/x/q/q", {}),
        ("POST bindings/V/e/x/q/q", {"routing_key": "a.b/c d~e%+é#*"}),
        ("POST bindings/V/e/x/q/q", {"routing_key": "k", "arguments": {"a": 1}}),
        ("POST bindings/V/e/x/e/amq.topic", {"routing_key": "k"}),
        *((f"POST bindings/V/e/{ends}", {}) for ends in ("missing/q/q", "x/q/missing", "amq.default/q/q")),
        *(
            f"GET bindings/V/e/{ends}"
            for ends in ("x/q/q", "x/e/amq.topic", "missing/q/q", "amq.default/q/q")
        ),
        "GET bindings/V",
        "GET queues/V/q/bindings",
        "GET exchanges/V/x/bindings/source",
        "GET exchanges/V/amq.topic/bindings/destination",
        "GET bindings/V/e/x/q/q/~",
        "GET bindings/V/e/x/q/q/missing",
        "DELETE exchanges/V/x?if-unused=true",
        "DELETE bindings/V/e/x/q/q/~",
        "DELETE bindings/V/e/x/q/q/~",
        "DELETE bindings/V/e/x/e/amq.topic/k",
        "DELETE bindings/V/e/amq.default/q/q/q",
        "GET bindings/V",
    ],
    "policies": [
        ("PUT queues/V/q", DURABLE),
        ("PUT exchanges/V/q", DURABLE),
        ("PUT policies/V/p", TTL),
        ("PUT policies/V/p", TTL),
        ("PUT policies/V/other", TTL | {"apply-to": "quorum_queues", "priority": 2}),
        ("PUT policies/V/wrong", {"pattern": "q"}),
        ("PUT policies/V/wrong", TTL | {"pattern": "("}),
        ("PUT policies/V/wrong", TTL | {"definition": {"wrong": 1}}),
        "GET policies/V/p",
        "GET policies/V",
        "GET queues/V/q",
        "GET exchanges/V/q",
        "DELETE policies/V/p",
        "DELETE policies/V/p",
        "GET policies/V/p",
        "GET queues/V/q",
    ],
    "cluster": [
        ("PUT queues/V/q", DURABLE),
        "GET overview",
        "GET vhosts/V",
        "PUT vhosts/V",
        "GET vhost-limits/V",
        "GET aliveness-test/V",
        *(
            f"GET health/checks/{name}"
            for name in ("alarms", "local-alarms", "virtual-hosts", "is-in-service")
        ),
        "GET unknown",
        "DELETE vhosts/V",
    ],
}
#: RabbitMQ's status and Odradek's.
INTENDED = {
    "GET vhosts/unused": (404, 200),
    "GET queues/unused": (404, 200),
    "DELETE vhosts/unused": (404, 204),
    "GET users": (200, 404),
    "GET nodes": (200, 404),
    "GET connections": (200, 404),
    "GET channels": (200, 404),
}


class Peer:
    """The management API and the AMQP port of one of the two brokers."""

    def __init__(self, http_port, amqp_port):
        self.api = ManagementApi(f"{HOST}:{http_port}")
        self.amqp_port = amqp_port


@pytest.fixture(scope="module")
def peers(tmp_path_factory):
    """RabbitMQ and Odradek."""
    rabbit_port = free_port()
    own = Peer(free_port(), free_port())
    listeners = {"odradek.http.listener": own.api.address, "odradek.amqp.listener": f"{HOST}:{own.amqp_port}"}
    settings = [f"management.tcp.ip = {HOST}", f"management.tcp.port = {rabbit_port}"]
    settings.append("collect_statistics_interval = 200")
    with (
        running_rabbitmq(tmp_path_factory.mktemp("rabbitmq"), ["rabbitmq_management"], settings) as amqp_port,
        Server(Odradek(), tmp_path_factory.mktemp("node"), listeners) as node,
    ):
        node.start()
        yield Peer(rabbit_port, amqp_port), own


@pytest.fixture
def vhost(peers):
    name = f"v{next(_numbers)}"
    assert [one.api.ok(f"PUT vhosts/{name}") for one in peers] == [201, 201]
    return name


def differences(theirs, ours, where=""):
    if isinstance(theirs, list) and isinstance(ours, list):
        theirs = [
            one for one in theirs if not (isinstance(one, dict) and one.get("name") == "amq.rabbitmq.trace")
        ]
        if len(theirs) == len(ours):
            return [found for pair in zip(theirs, ours) for found in differences(*pair, f"{where}[]")]
    elif isinstance(theirs, dict) and isinstance(ours, dict):
        return differences_of_objects(theirs, ours, where)
    elif type(theirs) is type(ours) and without_hash(theirs) == without_hash(ours):
        return []
    return [f"{where}: {theirs!r} there, {ours!r} here"]


def differences_of_objects(theirs, ours, where):
    found = [f"{where}.{name} is missing" for name in NEEDED.split() if name in theirs and name not in ours]
    for name in (ours.keys() & theirs.keys()) - {"reason"}:
        if name in TABLES:
            if (theirs[name] or {}) != ours[name]:
                found.append(f"{where}.{name}: {theirs[name]!r} there, {ours[name]!r} here")
        elif name not in OWN_VALUES.split():
            found += differences(theirs[name], ours[name], f"{where}.{name}")
        elif type(theirs[name]) is not type(ours[name]):
            found.append(f"{where}.{name} has another type")
    return found


def without_hash(value):
    """Each broker has its own hash of a binding's arguments."""
    return re.sub(r"~[\w-]+$", "~", value) if isinstance(value, str) else value


def compared(peers, line, body=None):
    """Send a request to both brokers, and return how their answers differ."""
    theirs, ours = (one.api.ask(line, body) for one in peers)
    seen = [
        [one.status, one.headers.get("location") if line.startswith("POST") else None, one.body and one.json]
        for one in (theirs, ours)
    ]
    found = differences(*seen)
    is_counted = b'"consumers"' in ours.body and b'"consumers"' not in theirs.body
    return [*found, "RabbitMQ has no numbers yet"] if is_counted else found


def check(peers, line, body=None):
    """RabbitMQ's statistics lag, so a GET is repeated until they agree."""
    if line.startswith("GET"):
        wait_until(lambda: not compared(peers, line), 20, lambda: f"{line}: {compared(peers, line)}")
    else:
        assert not compared(peers, line, body), line


@pytest.mark.parametrize("script", SCRIPTS)
def test_the_answers_agree(peers, vhost, script):
    for step in SCRIPTS[script]:
        line, body = (step, None) if isinstance(step, str) else step
        check(peers, line.replace("/V", f"/{vhost}"), body)


@pytest.mark.parametrize("declared", [DURABLE, QUORUM], ids=["classic", "quorum"])
def test_the_numbers_agree(peers, vhost, declared):
    check(peers, f"PUT queues/{vhost}/q", declared)
    connections = [
        pika.BlockingConnection(pika.ConnectionParameters(HOST, one.amqp_port, vhost)) for one in peers
    ]
    for connection in connections:
        channel = connection.channel()
        channel.confirm_delivery()
        for _ in range(5):
            channel.basic_publish("", "q", b"")
        channel.basic_qos(prefetch_count=2)
        list(itertools.islice(channel.consume("q"), 2))
    check(peers, f"GET queues/{vhost}/q")
    check(peers, f"GET queues/{vhost}")
    assert peers[1].api.ok(f"GET queues/{vhost}/q")["messages_unacknowledged"] == 2
    for connection in connections:
        connection.close()


def test_each_feature_flag_is_one_of_rabbitmq(peers):
    theirs, ours = (
        {(flag["name"], flag["state"]) for flag in one.api.ok("GET feature-flags")} for one in peers
    )
    assert theirs >= ours >= {("stream_queue", "enabled")}


@pytest.mark.parametrize("line", INTENDED)
def test_an_intended_difference(peers, line):
    assert tuple(one.api.ask(line).status for one in peers) == INTENDED[line]
