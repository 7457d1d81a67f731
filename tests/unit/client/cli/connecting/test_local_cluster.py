"""The default cluster while the node at the default address is down."""

import socket

import pytest
from tests.support.processes.servers import quiet_ports

from odradek.client.cli import exits
from odradek.client.connecting import profiles
from odradek.client.errors import OdradekError
from odradek.client.sync import Admin, Producer
from odradek.testing import BrokerThread


@pytest.fixture
def port(monkeypatch):
    """The default port, which refuses connections, as does the one after the next."""
    first = next(one for one in quiet_ports(30) if all(is_free(one + step) for step in range(3)))
    monkeypatch.setattr(profiles, "DEFAULT_SERVER", f"localhost:{first}")
    with socket.socket() as one, socket.socket() as three:
        one.bind(("127.0.0.1", first))
        three.bind(("127.0.0.1", first + 2))
        yield first


def is_free(port):
    with socket.socket() as trial:
        try:
            trial.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


@pytest.mark.parametrize(("host", "code"), [("localhost", exits.OK), ("elsewhere", exits.UNREACHABLE)])
def test_only_a_node_whose_cluster_has_the_default_address_stands_in(alone, port, host, code):
    settings = {"odradek.grpc.advertised.listener": f"{host}:{port}"}
    with BrokerThread(settings=settings, grpc=True, grpc_port=port + 1):
        assert alone("topic", "list").code == code
        assert alone("topic", "list", "-s", f"localhost:{port}").code == exits.UNREACHABLE


def test_a_separate_node_on_the_next_port_is_named_and_not_used(alone, port):
    with BrokerThread(grpc=True, grpc_port=port + 1):
        outcome = alone("topic", "list")
    assert outcome.code == exits.UNREACHABLE and f"What listens at localhost:{port + 1}" in outcome.err


def test_a_client_without_an_address_finds_the_same_stand_in(port):
    settings = {"odradek.grpc.advertised.listener": f"localhost:{port}"}
    with BrokerThread(settings=settings, grpc=True, grpc_port=port + 1) as broker:
        broker.create_topic("t")
        with Producer() as producer:
            producer.publish("t", b"x")
        assert len(broker.records("t")) == 1


def test_a_client_without_an_address_leaves_a_separate_node_alone(port):
    with (
        BrokerThread(grpc=True, grpc_port=port + 1),
        Admin(timeout_ms=200) as admin,
        pytest.raises(OdradekError),
    ):
        admin.list_topics()
