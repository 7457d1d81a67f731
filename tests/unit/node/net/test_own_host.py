"""The host of a node that advertises none."""

import socket

import pytest

from odradek.node.config import NodeConfig
from odradek.node.net import own_host

_ROLES = {
    "node.id": "1",
    "process.roles": "broker,controller",
    "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093",
    "controller.listener.names": "CONTROLLER",
}


@pytest.mark.parametrize(
    ("voters", "is_known", "host"),
    [
        ("1@kafka-1:9093,2@kafka-2:9093", True, "kafka-1.network"),
        ("1@kafka-1:9093,2@kafka-2:9093", False, "localhost"),
        ("1@kafka-1:9093", True, "localhost"),
    ],
)
def test_nodes_of_a_cluster_go_by_the_name_of_their_machine(monkeypatch, voters, is_known, host):
    def resolve(name, port):
        if not is_known:
            raise socket.gaierror(name)

    own_host.name_of_this_machine.cache_clear()
    monkeypatch.setattr(socket, "getfqdn", lambda: "kafka-1.network")
    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    assert own_host.own_host(NodeConfig(_ROLES | {"controller.quorum.voters": voters})) == host
    own_host.name_of_this_machine.cache_clear()
