"""Which controllers are others: by numeric addresses, so that no name has to be looked up."""

import socket

import pytest

from odradek.node.config import NodeConfig
from odradek.node.config.bootstrap import other_controllers
from odradek.node.net.own_host import controller_addresses


def config(servers, **more):
    settings = {
        "process.roles": "broker,controller",
        "node.id": "2",
        "listeners": "PLAINTEXT://127.0.0.1:9092,CONTROLLER://:9093",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.bootstrap.servers": servers,
    }
    return NodeConfig(settings | {name.replace("_", "."): value for name, value in more.items()})


@pytest.mark.parametrize(
    "servers",
    ["localhost:9093", "127.0.0.1:9093", "127.0.0.1:9093,localhost:9093", f"{socket.gethostname()}:9093"],
)
def test_the_nodes_own_address_is_a_cluster_of_one(servers):
    assert other_controllers(config(servers)) == []


def test_an_advertised_address_is_the_nodes_own():
    advertised = "PLAINTEXT://192.0.2.2:19092,CONTROLLER://192.0.2.2:19093"
    both = config("192.0.2.2:19093,192.0.2.3:19093", advertised_listeners=advertised)
    assert other_controllers(both) == [("192.0.2.3", 19093)]
    assert controller_addresses(both)["CONTROLLER"] == ("192.0.2.2", 19093)


def test_another_port_or_another_address_of_this_machine_is_another_controller():
    everywhere = config("127.0.0.1:9094,127.0.0.1:9093,192.0.2.1:9093")
    assert other_controllers(everywhere) == [("127.0.0.1", 9094), ("192.0.2.1", 9093)]
    assert controller_addresses(everywhere)["CONTROLLER"] == ("127.0.0.1", 9093)
    bound = config("127.0.0.1:9093,127.0.0.2:9093", listeners="PLAINTEXT://:9092,CONTROLLER://127.0.0.2:9093")
    assert other_controllers(bound) == [("127.0.0.1", 9093)]
    assert (
        other_controllers(config("127.0.0.1:9093", listeners="PLAINTEXT://:9092,CONTROLLER://192.0.2.1:9093"))
        == []
    )
