"""The number of processes of `--processes`, and the settings that each of them gets."""

import pytest

from odradek.node.config import ConfigError, NodeConfig, load_config
from odradek.node.config.describe import broker_entries
from odradek.node.config.processes import process_configs, process_count
from odradek.node.net.limits import memory_limit
from odradek.node.net.own_host import own_host
from odradek.node.security.findings import findings

OF_CLUSTER = {
    "node.id": "2",
    "process.roles": "broker,controller",
    "controller.quorum.voters": "1@a:9093,2@b:9093,3@c:9093",
    "controller.listener.names": "CONTROLLER",
    "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093",
    "advertised.listeners": "PLAINTEXT://b:29092,CONTROLLER://b:9093",
    "log.dirs": "/x,/y",
    "odradek.grpc.listener": "[::]:50051",
    "odradek.grpc.advertised.listener": "b:50052",
    "odradek.http.listener": "0.0.0.0:0",
}
CONTROLLER = {
    **OF_CLUSTER,
    "process.roles": "controller",
    "listeners": "CONTROLLER://:9093",
    "advertised.listeners": "CONTROLLER://b:9093",
}


@pytest.fixture
def standalone():
    made = []

    def configs(*assignments):
        made.extend(process_configs(load_config(assignments=assignments).config, 2))
        return made[-2:]

    yield configs
    for config in made:
        for bound in config.process.sockets.values():
            bound.close()


@pytest.mark.parametrize(
    ("cpus", "megabytes", "stored", "count"),
    [(8, 9000, 1, 8), (8, 600, 1, 2), (8, 100, 1, 1), (2, 9000, 5, 5)],
)
def test_auto_follows_the_cpus_the_memory_and_the_data(tmp_path, cpus, megabytes, stored, count):
    for number in range(1, stored):
        (tmp_path / f"node{number}001").mkdir()
    loaded = load_config(environ={"KAFKA_ODRADEK_PROCESSES": "auto"}, data=str(tmp_path))
    assert process_count(loaded.config, cpus, megabytes << 20) == count


@pytest.mark.parametrize("text", ["0", "-1", "257", "many", "2.5", "", "9" * 5000])
def test_a_wrong_number_is_refused(text):
    with pytest.raises(ConfigError, match="expected auto, or 1 to 256"):
        process_count(load_config(processes=text).config, 8, 1 << 40)


def test_a_controller_is_one_process():
    assert process_count(NodeConfig(CONTROLLER | {"odradek.processes": "auto"}), 8, 1 << 40) == 1
    with pytest.raises(ConfigError, match="needs the role broker"):
        process_count(NodeConfig(CONTROLLER | {"odradek.processes": "2"}), 8, 1 << 40)


def test_the_first_process_is_the_node_and_the_others_are_brokers_beside_it():
    node = NodeConfig(OF_CLUSTER)
    first, _, third = process_configs(node, 3)
    assert (first.node_id, first.roles, first.listeners, first.log_dirs) == (
        2,
        node.roles,
        node.listeners,
        node.log_dirs,
    )
    assert (third.node_id, third.host_id, third.roles) == (2002, 2, {"broker"})
    assert [one.address for one in (*third.listeners, *third.advertised_listeners.values())] == [
        ":9112",
        "b:29112",
    ]
    assert (third.grpc_listener, third.grpc_advertised) == (("::", 50071), ("b", 50072))
    assert third.http_listener == ("0.0.0.0", 0)
    assert (third.log_dirs, third.metadata_log_dir) == (("/x/node2002", "/y/node2002"), "/x/node2002")
    assert third.with_dynamic({"max.connections": "5"}, {}).host_id == 2


def test_a_process_that_finds_its_cluster_by_bootstrap_servers_advertises_the_machine(monkeypatch):
    monkeypatch.setattr("odradek.node.net.own_host.name_of_this_machine", lambda: "machine")
    settings = OF_CLUSTER | {"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": "a:9093"}
    assert own_host(process_configs(NodeConfig(settings), 2)[1]) == "machine"


def test_the_memory_limit_is_shared_out():
    configs = process_configs(NodeConfig(OF_CLUSTER | {"queued.max.request.bytes": "200000000"}), 4)
    assert [memory_limit(one).limit_bytes for one in configs] == [50_000_000] * 4


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({"odradek.processes.port.step": "1"}, "port 9093, which the listener at port 9093 needs too"),
        ({"odradek.http.listener": "b:9112"}, "port 9112, which the listener at port 9092 needs too"),
        ({"odradek.http.listener": "b:65530"}, "port 65540, which is too high"),
        ({"advertised.listeners": "PLAINTEXT://b:65530"}, "advertised.listeners"),
    ],
)
def test_ports_that_cannot_work_are_refused(settings, said):
    with pytest.raises(ConfigError, match=said):
        process_configs(NodeConfig(OF_CLUSTER | settings), 3)


@pytest.mark.parametrize("protocol", ["PLAINTEXT", "SSL", "SASL_SSL"])
def test_the_private_listeners_change_nothing_for_clients(standalone, protocol):
    assignments = [f"listeners={protocol}://:9092", f"advertised.listeners={protocol}://b:9092"]
    alone = load_config(assignments=assignments).config
    for config in standalone(*assignments):
        assert config.security_of("GRPC").names == ["GRPC", protocol]
        assert config.value("group.initial.rebalance.delay.ms") == 0
        assert list(findings(config, {}, 0)) == list(findings(alone, {}, 0))


def test_the_private_password_is_new_at_each_start_and_is_never_described(standalone):
    name = "listener.name.odradek_controller.plain.sasl.jaas.config"
    (first, second), (again, _) = standalone("super.users=User:admin"), standalone()
    assert first.value(name) == second.value(name) != again.value(name)
    password = first.value(name).split('"')[3]
    assert len(password) == 64 and password not in repr(broker_entries(first))
    assert first.value("super.users").endswith(";User:admin")


def test_an_inter_broker_listener_that_the_settings_name_is_used(standalone):
    _, second = standalone("inter.broker.listener.name=PLAINTEXT")
    assert [one.name for one in second.listeners] == [second.inter_broker_listener_name] == ["PLAINTEXT"]


def test_each_process_is_told_the_private_addresses_of_this_start(standalone):
    configs = standalone()
    own = {one.node_id: one.process.sockets["ODRADEK_BROKERS"].getsockname() for one in configs}
    assert [one.process.addresses for one in configs] == [own, own]
    assert not standalone("inter.broker.listener.name=PLAINTEXT")[0].process.addresses


@pytest.mark.parametrize(
    ("setting", "ports"),
    [
        ("num.partitions=1", [9644, None]),
        ("listeners=PLAINTEXT://:9634", [0, None]),
        ("listeners=PLAINTEXT://:9654", [9644, None]),
        ("odradek.http.listener=127.0.0.1:9644", [9644, 9654]),
    ],
)
def test_the_default_console_is_of_the_first_process_and_yields_its_port(standalone, setting, ports):
    assert [one.http_listener and one.http_listener[1] for one in standalone(setting)] == ports
