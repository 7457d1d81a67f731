"""Limits on the number and the rate of connections, in virtual time."""

import pytest
from tests.support.in_process.data_path import at, fetch_request
from tests.support.in_process.metered import Node, row

from odradek.node.config import NodeConfig
from odradek.node.net.limits import connection_limits
from odradek.node.net.listener import NodeConnections
from odradek.node.net.peer import LOGIN_CLIENT_ID, login_id_of
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.messages.sasl import SaslHandshakeRequest, SaslHandshakeResponse

LISTENERS = {
    "listeners": "A://:1,B://:2,INNER://:3",
    "listener.security.protocol.map": "A:PLAINTEXT,B:PLAINTEXT,INNER:PLAINTEXT",
    "inter.broker.listener.name": "INNER",
    "quota.window.num": "1",
}
FETCH = fetch_request([at(0)], max_wait_ms=0)


def connect(node, settings, names):
    config, shared = NodeConfig(LISTENERS | settings), NodeConnections()
    listeners = {name: node.listen(connection_limits(config, name), shared) for name in names}
    return [node.connect(listener=listeners[name]) for name in names]


@pytest.mark.parametrize(
    ("setting", "names", "closed"),
    [
        ("max.connections", ["A", "B", "A", "B"], [2, 3]),
        ("max.connections", ["A", "B", "INNER", "A"], [0, 3]),
        ("max.connections", ["INNER"] * 3 + ["A"], [3]),
        ("listener.name.a.max.connections", ["A", "B", "B", "B", "A", "A"], [5]),
        ("listener.name.inner.max.connections", ["INNER"] * 3, [2]),
    ],
)
async def test_two_connections_at_most(setting, names, closed):
    clients = connect(Node(), {setting: "2"}, names)
    assert [partition_image for partition_image, client in enumerate(clients) if client.is_closed] == closed


def test_a_sole_listener_is_not_protected():
    config = NodeConfig()
    assert not connection_limits(config, config.inter_broker_listener_name).is_protected


@pytest.mark.parametrize(
    ("setting", "names", "served_after_ms"),
    [
        ("max.connection.creation.rate", ["A", "B", "A", "INNER", "B"], [0, 0, 500, 0, 1000]),
        ("listener.name.inner.max.connection.creation.rate", ["INNER"] * 3 + ["A"] * 3, [0, 0, 500, 0, 0, 0]),
    ],
)
async def test_connections_above_a_rate_wait(setting, names, served_after_ms):
    node = Node()
    clients = connect(node, {setting: "2"}, names)
    for client in clients:
        client.send(FETCH)
    for passed_ms in 0, 500, 1000:
        await node.pass_time(passed_ms and 500)
        assert [bool(client.responses) for client in clients] == [ms <= passed_ms for ms in served_after_ms]


async def test_a_connection_that_would_wait_too_long_is_closed(caplog):
    clients = connect(Node(), {"max.connection.creation.rate": "1"}, ["A"] * 13)
    assert [client.is_closed for client in clients] == [False] * 11 + [True] * 2
    assert "max.connection.creation.rate" in caplog.text


async def test_a_connection_above_the_rate_of_its_address_is_closed_after_the_throttle_time(caplog):
    node = Node(row({"ip": "10.0.0.1"}, connection_creation_rate=2), quota_window_num="1")
    clients = [node.connect(host=host) for host in ["10.0.0.1"] * 3 + ["10.0.0.2"]]
    for client in clients:
        client.send(FETCH)
    await node.pass_time(499)
    assert [len(client.responses) for client in clients] == [1, 1, 0, 1] and not clients[2].is_closed
    await node.pass_time(2)
    assert clients[2].is_closed and "connection_creation_rate" in caplog.text


# -- a listener that nodes and clients share

BROKER = "odradek 01"


def shared_listener(node, **settings):
    config = NodeConfig({"quota.window.num": "1"} | {k.replace("_", "."): v for k, v in settings.items()})
    connections = NodeConnections()
    connections.on_brokers({BROKER, "odradek 02"})
    node.listener = node.listen(connection_limits(config, "PLAINTEXT"), connections)
    node.listener.is_for_nodes = True
    return connections


def asking(node, client_id):
    client = node.connect(client_id)
    client.send(FETCH)
    return client


@pytest.mark.parametrize(
    "setting",
    ["max_connections", "max_connections_per_ip", "listener_name_plaintext_max_connections"],
)
async def test_only_a_proven_broker_is_outside_the_limits(setting):
    node = Node()
    shared_listener(node, **{setting: "2"})
    names = [BROKER, BROKER, "c", "c", BROKER, "c", "odradek", "odradek 03", "odradek-login"]
    clients = [asking(node, name) for name in names]
    assert [bool(one.responses) for one in clients] == [True] * 5 + [False] * 4
    assert [one.is_closed for one in clients] == [False] * 5 + [True] * 4


async def test_brokers_neither_wait_for_a_rate_nor_use_it_up():
    node = Node(row({"ip": "10.0.0.1"}, connection_creation_rate=3), quota_window_num="1")
    shared_listener(node, max_connection_creation_rate="2")
    clients = [asking(node, name) for name in [BROKER] * 5 + ["c"] * 3 + [BROKER]]
    assert [bool(one.responses) for one in clients] == [True] * 7 + [False, True]
    await node.pass_time(500)
    assert len(clients[7].responses) == 1


async def test_silent_connections_above_the_limit_are_few_and_short_lived():
    node = Node()
    shared_listener(node, max_connections="2")
    silent = [node.connect() for _ in range(1000)]
    assert sum(not one.is_closed for one in silent) == 2 + 256
    assert asking(node, BROKER).responses
    await node.pass_time(2001)
    assert [at for at, one in enumerate(silent) if not one.is_closed] == [0, 1]


async def test_a_broker_frees_its_place_when_its_registration_arrives():
    node = Node()
    connections = shared_listener(node, max_connections="1")
    assert asking(node, "odradek 03").responses
    assert asking(node, "c").is_closed
    connections.on_brokers({BROKER, "odradek 03"})
    assert asking(node, "c").responses


UNPROVEN = [LOGIN_CLIENT_ID, login_id_of("odradek 03")]
"""The client ids during SASL of a broker of release 0.4.0, and of one whose registration has not arrived."""


def logging_in(node, client_id):
    node.handle(ApiKey.SASL_HANDSHAKE, SaslHandshakeResponse)
    client = node.connect(client_id)
    client.send(SaslHandshakeRequest(mechanism="PLAIN"), version=1)
    return client


@pytest.mark.parametrize("client_id", UNPROVEN)
async def test_logins_without_proof_count_against_the_rate_and_keep_no_broker_out(client_id):
    node = Node(row({"ip": "10.0.0.1"}, connection_creation_rate=2), quota_window_num="1")
    shared_listener(node)
    answered = 0
    for _ in range(30):
        assert logging_in(node, login_id_of(BROKER)).responses
        client = logging_in(node, client_id)
        answered += len(client.responses)
        client.close()
        await node.pass_time()
    assert answered == 2


@pytest.mark.parametrize(
    "limit", [{"max_connections": "1"}, {"max_connections_per_ip_overrides": "10.0.0.1:0"}]
)
async def test_only_brokers_log_in_beyond_a_limit(limit):
    node = Node()
    shared_listener(node, **limit)
    asking(node, "c")
    for client_id in UNPROVEN:
        refused = logging_in(node, client_id)
        assert refused.is_closed and not refused.responses
    broker = logging_in(node, login_id_of(BROKER))
    await node.pass_time(2001)
    assert broker.responses and not broker.is_closed


@pytest.mark.parametrize("client_id", UNPROVEN)
async def test_a_broker_that_logs_in_without_proof_frees_its_place_afterwards(client_id):
    node = Node()
    connections = shared_listener(node, max_connections="1")
    broker = logging_in(node, client_id)
    broker.client_id = "odradek 03"
    broker.send(FETCH)
    assert asking(node, "c").is_closed
    connections.on_brokers({BROKER, "odradek 03"})
    assert asking(node, "c").responses
