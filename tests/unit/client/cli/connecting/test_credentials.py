"""The command against a secured node, and `user`, `acl` and `quota`."""

import argparse
import io
import json
import os

import pytest
from tests.support.security.pki import Authority
from tests.support.security.secured import secured, token

from odradek.client.cli import exits
from odradek.client.cli.connecting.credentials import settings_of
from odradek.client.cli.output import confirming
from odradek.testing import BrokerThread


@pytest.fixture(scope="module")
def ca(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("pki"))


@pytest.fixture(scope="module")
def server(ca):
    with BrokerThread(settings=secured(ca), grpc=True) as broker:
        yield broker.grpc_servers


@pytest.fixture
def root(odradek, ca, monkeypatch):
    for name, value in {"TLS_CA": ca.file, "USERNAME": "root", "PASSWORD": "root-secret"}.items():
        monkeypatch.setenv(f"ODRADEK_{name}", value)
    return odradek


def test_a_flag_counts_before_a_variable_and_that_before_the_profile():
    profile = {"tls_ca": "a", "tls_server_name": "a", "username": "a", "password_file": "a"}
    variables = {
        "ODRADEK_TLS_CA": "b",
        "ODRADEK_PASSWORD": "b",
        "ODRADEK_USERNAME": "",
        "ODRADEK_TLS": "True",
    }
    both = {"tls": True, "tls_ca": "b", "tls_server_name": "a"}
    assert settings_of(argparse.Namespace(), variables, profile) == both | {"username": "a", "password": "b"}
    flags = argparse.Namespace(tls_ca="c", token_file="c")
    assert settings_of(flags, variables, profile) == both | vars(flags)
    assert set(settings_of(argparse.Namespace(tls=False), variables, profile)) == {
        "tls",
        "username",
        "password",
    }


def test_each_refusal_has_one_line_and_an_exit_code(odradek, ca, tmp_path, monkeypatch):
    monkeypatch.setattr(os, "isatty", lambda _: False)
    (tmp_path / "password").write_bytes(b"\xef\xbb\xbfroot-secret\r\n")
    (tmp_path / "token").write_text(token("alice") + "\n", "utf-16")
    (tmp_path / "old").write_bytes(b"p\xe4ss\n")
    trusting, password = ("--tls-ca", ca.file), ("--password-file", str(tmp_path / "password"))
    for flags, code, said in [
        ((*trusting, "--username", "root", *password), exits.OK, ""),
        ((*trusting, "--username", "alice", *password), exits.DENIED, "Authentication failed"),
        ((*trusting, "--token-file", str(tmp_path / "token")), exits.DENIED, "CLUSTER_AUTHORIZATION_FAILED"),
        ((*trusting, "--username", "root"), exits.USAGE, "set ODRADEK_PASSWORD"),
        (("--token-file", str(tmp_path / "old")), exits.USAGE, "/old: line 1 is not UTF-8"),
        (("--tls-ca", password[1]), exits.USAGE, "no certificate"),
        ((), exits.DENIED, "the node expects TLS"),
    ]:
        done = odradek("user", "list", *flags)
        assert (done.code, len(done.err.splitlines())) == (code, bool(said)) and said in done.err


def test_a_profile_keeps_its_secrets_private(root, monkeypatch, caplog):
    assert root("profile", "create", "prod").code == root("profile", "use", "prod").code == exits.OK
    for name in "SERVER", "TLS_CA", "USERNAME", "PASSWORD":
        monkeypatch.delenv(f"ODRADEK_{name}")
    path = os.environ["ODRADEK_CONFIG"]
    assert os.stat(path).st_mode & 0o777 == 0o600
    for words in ("show",), ("show", "prod"), ("list", "-o", "json"):
        shown = root("profile", *words).out
        assert "********" in shown and "root-secret" not in shown
    assert root("user", "list").code == exits.OK
    os.chmod(path, 0o644)
    root("profile", "list")
    assert "other users can read the secrets" in caplog.text


def test_a_new_user_writes_and_reads_with_the_acls_of_these_roles(root, tmp_path, monkeypatch):
    secret, lines = tmp_path / "secret", tmp_path / "lines"
    secret.write_text("bob's\n")
    lines.write_text("hello\n")
    monkeypatch.setattr(os, "isatty", lambda _: False)
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(secret.read_bytes())))
    assert root("user", "set", "bob").code == exits.OK
    bob = "--username", "bob", "--password-file", str(secret)
    assert root("produce", "orders", str(lines), *bob).code == exits.DENIED
    seen = root("doctor", "--watch", "0", *bob).out
    assert "Could not look at the quorum" in seen and "has no leader" not in seen
    assert root("acl", "add", "bob", "--producer", "--topic", "orders").out == "User:bob: 3 ACLs added\n"
    for _ in "creates the topic", "finds it":
        done = root("produce", "orders", str(lines), *bob)
        assert done.code == exits.OK, done.err
    consume = "consume", "orders", "-g", "billing", "-n", "2", *bob
    assert root(*consume).code == exits.DENIED
    consumer = "bob", "--consumer", "--topic", "orders", "--group", "billing"
    assert root("acl", "add", *consumer).code == exits.OK
    assert root(*consume).out == "hello\nhello\n"
    assert [root("acl", "delete", *consumer).code for _ in range(2)] == [exits.OK, exits.NOT_FOUND]
    assert [one["operation"] for one in json.loads(root("acl", "list", "bob", "-o", "json").out)] == [
        "write",
        "create",
    ]
    assert root("acl", "add", "bob", "--producer", "--group", "g").code == exits.USAGE
    assert root("acl", "add", "bob", "--operation", "DescribeConfigs", "--topic", "t").code == exits.OK
    assert [root("user", "delete", "bob").code for _ in range(2)] == [exits.OK, exits.NOT_FOUND]


def test_quotas(root):
    entity = "--user", "carol", "--client-id", "<default>"
    assert (
        root("quota", "set", *entity, "producer_byte_rate=1MiB", "request_percentage=12.5").code == exits.OK
    )
    assert root("quota", "delete", *entity, "request_percentage").code == exits.OK
    assert root("quota", "list").out.splitlines()[1].split()[:2] == ["carol", "<default>"]
    (row,) = json.loads(root("quota", "list", "-o", "json").out)
    assert (row["name"], row["value"]) == ("producer_byte_rate", 2**20)
    assert root("quota", "set", "--user", "", "producer_byte_rate=1").code == exits.USAGE


@pytest.mark.ci
def test_the_last_super_user_is_not_deleted_without_a_question(alone, monkeypatch):
    users = ",".join(f"SCRAM-SHA-512=[name={name},password=secret]" for name in ("admin", "second", "bob"))
    users += ",SCRAM-SHA-256=[name=unusable,password=secret]"
    settings = {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,GRPC:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "odradek.scram.users": users,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin; User:second;User:CN=node;User:unusable",
    }
    monkeypatch.setenv("ODRADEK_PASSWORD", "secret")
    monkeypatch.setattr(os, "isatty", lambda _: False)
    with BrokerThread(settings=settings, grpc=True) as broker:
        monkeypatch.setenv("ODRADEK_SERVER", broker.grpc_servers)

        def delete(user, *words):
            return alone("user", "delete", *words, "--no-tls", "--username", user)

        refused = delete("admin", "second", "admin")
        assert refused.code == exits.FAILED and "Without admin, second no super user" in refused.err
        alone("acl", "add", "bob", "--operation", "alter", "--cluster", "--no-tls", "--username", "admin")
        unsure = delete("bob", "admin", "second", "bob")
        assert unsure.code == exits.FAILED and "could not check whether a super user remains" in unsure.err
        done = delete("second", "second")
        assert done.code == exits.OK and "only admin will have a SCRAM password" in done.err
        assert delete("admin", "admin").code == exits.FAILED
        with monkeypatch.context() as terminal:
            asked = []
            terminal.setattr(os, "isatty", lambda _: True)
            terminal.setattr(confirming, "_agrees", asked.append)
            assert [delete("admin", name).code for name in ("admin", "bob")] == [exits.FAILED] * 2
        assert ["no super user" in question for question in asked] == [True, False]
        done = delete("admin", "admin", "--yes")
        assert (done.out, "odradek.scram.recovery.users" in done.err) == ("admin: deleted\n", True)
