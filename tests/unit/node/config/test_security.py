"""Which security settings count for a listener."""

import pytest

from odradek.node.config import NodeConfig, load_config


def test_the_mechanism_counts_before_the_listener_and_that_before_all():
    config = NodeConfig(
        {
            "listeners": "SASL_SSL://:1,SASL_PLAINTEXT://:2",
            "connections.max.reauth.ms": "1",
            "listener.name.sasl_ssl.connections.max.reauth.ms": "2",
            "listener.name.sasl_ssl.scram-sha-256.connections.max.reauth.ms": "3",
        }
    )
    asked = [("SASL_PLAINTEXT", "SCRAM-SHA-256"), ("SASL_SSL", "PLAIN"), ("SASL_SSL", "SCRAM-SHA-256")]
    values = [config.security_of(name).text("connections.max.reauth.ms", how) for name, how in asked]
    assert values == ["1", "2", "3"]


@pytest.mark.parametrize(
    ("protocols", "client_auth", "followed"),
    [
        ("A:PLAINTEXT,B:SSL", "none", "B"),
        ("A:SASL_PLAINTEXT,B:SSL", "none", "A"),
        ("A:SASL_PLAINTEXT,B:SSL", "required", "B"),
        ("A:SSL,B:SSL", "required", "B"),
        ("A:SASL_SSL,B:SSL", "required", "A"),
        ("A:SASL_SSL,B:SSL,GRPC:PLAINTEXT", "none", None),
    ],
)
def test_grpc_is_secured_like_the_strictest_listener_unless_it_is_named(protocols, client_auth, followed):
    config = NodeConfig(
        {"listeners": "A://:1,B://:2", "listener.security.protocol.map": protocols},
        per_broker={
            "listener.name.a.ssl.keystore.location": "A",
            "listener.name.b.ssl.keystore.location": "B",
            "listener.name.b.ssl.client.auth": client_auth,
        },
    )
    grpc = config.security_of("GRPC")
    assert grpc.protocol == config.security_map[followed or "GRPC"]
    assert grpc.value("ssl.keystore.location") == followed


@pytest.mark.parametrize("listeners", ["NODES://:1,CLIENTS://:2", "CLIENTS://:2,NODES://:1"])
@pytest.mark.parametrize(
    ("nodes", "clients", "followed"),
    [
        ("SASL_SSL", "SASL_SSL", "CLIENTS"),
        ("SASL_SSL", "SASL_PLAINTEXT", "CLIENTS"),
        ("SSL", "SASL_PLAINTEXT", "CLIENTS"),
        ("SASL_SSL", "SSL", "CLIENTS"),
        ("PLAINTEXT", "SSL", "CLIENTS"),
        ("SASL_PLAINTEXT", "PLAINTEXT", "NODES"),
        ("SSL", "PLAINTEXT", "NODES"),
    ],
)
def test_the_inter_broker_listener_counts_only_where_the_others_are_open(listeners, nodes, clients, followed):
    loaded = load_config(
        assignments=[
            f"listeners={listeners}",
            f"listener.security.protocol.map=NODES:{nodes},CLIENTS:{clients}",
            "inter.broker.listener.name=NODES",
            "ssl.client.auth=required",
        ]
    )
    assert [loaded.config.security_of(name).names[-1] for name in ("GRPC", "HTTP")] == [followed] * 2
    (note,) = loaded.notes
    assert f"GRPC listener is secured like the listener {followed}" in note.text
    assert note.is_warning == (followed == "NODES")


def test_the_first_listener_of_a_node_alone_is_for_clients():
    settings = {"listeners": "A://:1,B://:2", "listener.security.protocol.map": "A:SASL_SSL,B:SASL_SSL"}
    assert NodeConfig(settings).security_of("GRPC").names == ["GRPC", "A"]


def test_http_of_a_controller_is_secured_like_its_controller_listener():
    config = NodeConfig(
        {
            "process.roles": "controller",
            "node.id": "1",
            "listeners": "C://:9093",
            "controller.listener.names": "C",
            "controller.quorum.voters": "1@c:9093",
            "listener.security.protocol.map": "C:SSL",
        }
    )
    assert config.security_of("HTTP").protocol == "SSL"
