import argparse
import os
import pickle
import subprocess
import sys

import pytest
from tests.support.security.pki import Authority
from tests.support.security.secured import login, secured

from odradek.client import Security
from odradek.client.cli import exits
from odradek.client.cli.connecting import credentials, worker_defaults
from odradek.client.cli.connecting.worker_defaults import WorkerDefaults
from odradek.client.cli.parsing import add_cluster_options
from odradek.client.patterns import Cluster
from odradek.client.sync import Admin, Producer
from odradek.testing import BrokerThread

PROFILES = """
current = "a"
profiles.a = {servers = ["localhost:1", "localhost:2"], tls = false, username = "ann", password = "x"}
profiles.b = {servers = ["localhost:3"], tls = false, username = "bob"}
"""
CAY = {"TLS": "false", "USERNAME": "cay", "PASSWORD": "x"}


@pytest.fixture
def install(monkeypatch):
    def install(flags="", **variables):
        for name, value in variables.items():
            monkeypatch.setenv(f"ODRADEK_{name}", value)
        add_cluster_options(parser := argparse.ArgumentParser())
        defaults = WorkerDefaults(parser.parse_args(flags.split()))
        defaults.install()
        return defaults

    return install


def chosen(cluster):
    access = cluster.admin()._connection.access()
    assert cluster.addresses == ",".join(access.servers)
    return cluster.addresses, access.security and access.security.username


@pytest.mark.parametrize(
    ("flags", "variables", "named", "servers", "user"),
    [
        ("", {}, None, "localhost:1,localhost:2", "ann"),
        ("-s localhost:4", {}, None, "localhost:4", None),
        ("--profile a -s localhost:4", {}, None, "localhost:4", "ann"),
        ("", CAY | {"SERVER": "localhost:4"}, None, "localhost:4", "cay"),
        ("", {}, "127.0.0.1:2", None, "ann"),
        ("", {}, "localhost:1,localhost:4", None, None),
        ("", CAY, "localhost:4", None, None),
        ("--profile b", {}, "localhost:4", None, None),
        ("", CAY | {"SERVER": "localhost:4"}, "localhost:4", None, "cay"),
        ("", CAY | {"SERVER": "localhost:4"}, "localhost:1", None, None),
        ("", {"SERVER": "no address"}, "localhost:4", None, None),
        ("", {"CONFIG": "."}, "localhost:4", None, None),
        ("--username dan", CAY | {"CONFIG": "absent"}, "localhost:4", None, "dan"),
    ],
)
def test_a_login_goes_only_to_its_own_addresses(
    install, profiles_file, flags, variables, named, servers, user
):
    profiles_file.write_text(PROFILES)
    install(flags, **variables)
    assert chosen(Cluster(named)) == (named or servers, user)
    assert chosen(Cluster(named, security=Security(tls=False))) == (named or servers, None)


def test_a_login_without_an_address_does_not_go_to_an_open_node(install, server):
    install(**CAY)
    assert chosen(Cluster(server)) == (server, None)


def test_a_worker_that_starts_before_its_node_keeps_its_login(install, deaf, monkeypatch):
    monkeypatch.setattr(worker_defaults, "_PROBE_TIMEOUT_MS", 50)
    install(**CAY)
    assert chosen(Cluster(deaf)) == (deaf, "cay")


@pytest.mark.parametrize("flags", ["--profile absent", "--tls-ca absent"])
def test_a_wrong_option_is_an_error(install, deaf, flags):
    install(flags)
    with pytest.raises(exits.CommandError, match="absent"):
        Cluster(deaf)


def test_a_copy_for_a_child_process_has_the_typed_password(install, deaf, monkeypatch):
    typed = ["secret"]
    monkeypatch.setattr(os, "isatty", lambda _: True)
    monkeypatch.setattr(credentials, "ask_password", lambda _: typed.pop())
    defaults = install(f"-s {deaf} --no-tls --username ann")
    Cluster()
    assert pickle.loads(pickle.dumps(defaults)).pattern_security(deaf).password == "secret"


def test_a_client_gets_the_options_only_without_an_address(install):
    defaults = install("-s localhost:4 --username dan", **CAY)
    defaults = pickle.loads(pickle.dumps(defaults))  # as in a child process
    defaults.install()
    found = Admin()._client._connection.access()
    assert found.servers == ("localhost:4",)
    assert found.security.username == "dan"
    assert Admin("localhost:4")._client._connection.access().security is None


@pytest.mark.ci
@pytest.mark.parametrize("names_address", [False, True])
def test_a_worker_logs_in_with_the_variables(install, tmp_path, names_address):
    ca = Authority(tmp_path)
    install(TLS_CA=ca.file, USERNAME="root", PASSWORD="root-secret")
    with BrokerThread(settings=secured(ca), grpc=True) as broker:
        server, root = broker.grpc_servers, login(ca, "root")
        with Admin(server, security=root) as admin, Producer(server, security=root) as producer:
            admin.create_queue("q")
            producer.send("q", b"x")
        named, flags = (f"{server!r}, ", []) if names_address else ("", ["-s", server])
        (tmp_path / "tasks.py").write_text(
            "import os; from odradek.client.patterns import WorkQueue\n"
            f"worker = WorkQueue({named}queue='q', handler=lambda message: os._exit(42))"
        )
        command = [
            sys.executable,
            "-c",
            "from odradek.node.cli import main; main()",
            *flags,
            "worker",
            "tasks:worker",
        ]
        assert subprocess.run(command, cwd=tmp_path, timeout=60).returncode == 42


@pytest.mark.parametrize("flags", ["-s localhost:1", "--profile a"])
@pytest.mark.parametrize("second", [None, "localhost:1,localhost:5"])
def test_a_worker_must_use_the_cluster_that_its_command_names(install, profiles_file, flags, second):
    profiles_file.write_text(PROFILES)
    defaults = install(flags)
    Cluster("localhost:4")
    with pytest.raises(exits.CommandError, match="names localhost:4"):
        defaults.check_cluster_is_used()
    Cluster(second)
    defaults.check_cluster_is_used()
