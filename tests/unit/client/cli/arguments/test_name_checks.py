"""Names in ACLs, quotas and users that match nothing, or not what was meant."""

import asyncio
import io
import os
import shlex

import pytest
from tests.support.security.kafka_permissions import AUTHORIZER

from odradek.client import Admin
from odradek.client.cli import exits
from odradek.client.cli.arguments import name_checks
from odradek.client.descriptions import Acl, QuotaEntity
from odradek.testing import BrokerThread

READ = "acl add alice --operation read"
RATE, CONNECTIONS = "producer_byte_rate=1", "connection_creation_rate=900"


@pytest.fixture(scope="module")
def server():
    with BrokerThread(settings=AUTHORIZER, grpc=True) as broker:
        yield broker.grpc_servers


@pytest.fixture
def run(odradek, monkeypatch):
    monkeypatch.setattr(os, "isatty", lambda _: False)

    def run(line):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"secret\n")))
        return odradek(*shlex.split(line))

    return run


@pytest.mark.parametrize(
    ("line", "words"),
    [
        (f"{READ} --topic prod*", "--topic prod --prefixed"),
        (f"{READ} --topic prod.* --prefixed", "--topic prod. --prefixed"),
        (f"{READ} --topic *prod", "a beginning with --prefixed"),
        (f"{READ} --topic .*", "'*' without --prefixed"),
        (f"{READ} --topic * --prefixed", "'*' without --prefixed"),
        (f"{READ} --topic a --topic b,c", "Repeat --topic"),
        (f"{READ} --topic 'a '", "ASCII letters"),
        (f"{READ} --topic shop/orders", "no topic can be named"),
        (f"{READ} --topic ..", "no topic can be named"),
        (f"{READ} --topic {'a' * 250}", "up to 249"),
        (f"{READ} --topic a --host localhost", "not resolved"),
        (f"{READ} --topic a --host 10.0.0.7:9092", "without a port"),
        (f"{READ} --topic a --host 10.0.0.*", "10.0.0.0/8"),
        (f"{READ} --topic a --host 0.0.0.0", "leave --host out"),
        (f"{READ} --topic a --host ::ffff:10.0.0.7", "as 10.0.0.7"),
        ("acl add user:alice --producer --topic a", "User:alice"),
        ("acl add system:alice --producer --topic a", "User:system:alice"),
        ("acl add Group:ops --producer --topic a", "no groups"),
        ("acl add User: --producer --topic a", "has no name"),
        ("acl add alice --operation create_tokens --user bob", "User:bob"),
        ("acl add alice --deny --operation write --group g", "a group has no operation write"),
        ("acl add alice --operation idempotent_write --topic a", "a topic has no operation"),
        (f"quota set --ip 10.1 {CONNECTIONS}", "one IP address"),
        (f"quota set --ip 10.0.0.0/8 {CONNECTIONS}", "one IP address"),
        (f"quota set --ip * {CONNECTIONS}", "<default>"),
        ("quota delete --ip 10.0.0.7:9092 connection_creation_rate", "without a port"),
        ("user set User:alice", "is 'alice' meant?"),
    ],
)
def test_what_can_match_nothing_is_refused(run, line, words):
    done = run(line)
    assert (done.code, done.out) == (exits.USAGE, "") and words in done.err


@pytest.mark.parametrize("name", ["shop/money.proto", "shop/ --prefixed"])
def test_an_acl_may_name_the_subject_of_an_import(run, name):
    assert run(f"{READ} --topic {name}").code == exits.OK


@pytest.mark.parametrize(
    ("line", "words"),
    [
        (f"{READ} --group app*", "--group app --prefixed"),
        (f"{READ} --group a,b", "not a list"),
        (f"{READ} --group a;b", "not a list"),
        (f"{READ} --group app.+", "not a pattern"),
        (f"{READ} --group app-?", "a beginning with --prefixed"),
        ("acl add alice --producer --transactional-id \"'x'\"", "the quotes count"),
        (f"{READ} --operation write --topic a --group g", "allows only describe"),
        (f"{READ} --operation cluster_action --topic a", "a topic has no operation"),
        (f"quota set --user * {RATE}", "<default>"),
        (f"quota set --user default {RATE}", "<default>"),
        (f"quota set --client-id app* {RATE}", "no wildcard"),
        ("user set 'carol '", "spaces"),
    ],
)
def test_a_legal_name_that_looks_like_a_mistake_is_stored_with_a_warning(run, line, words):
    done = run(line)
    assert done.code == exits.OK and words in done.err


@pytest.mark.parametrize(
    "name",
    [
        " alice",
        "alice\r",
        "\ufeffalice",
        "\u201calice\u201d",
        "ali*",
        "a,b",
        "a;User:b",
        "User:a",
        "CN=a, O=b",
        "/CN=a",
        "anonymous",
    ],
)
def test_users_that_look_like_a_mistake(name):
    assert name_checks.check_principal(f"User:{name}").is_certain is False


def test_usual_names_cause_no_word(run):
    for name in (
        "*",
        "ANONYMOUS",
        r"CN=Doe\, John,O=Example Inc",
        "a@example.com",
        "system:account:a",
        "o'hara",
    ):
        assert name_checks.check_principal(f"User:{name}") is None
    for line in (
        "acl add * --operation all --topic * --group * --transactional-id * --user * --host 0.0.0.0/0",
        "acl add bob --consumer --topic . --group 'my group' --prefixed --host 2001:db8::7",
        "acl add bob --operation delete --cluster --host 10.0.0.7",
        "acl add bob --operation create_tokens --user User:CN=a,O=b",
        f"quota set --ip [2001:db8::7] {CONNECTIONS}",
        f"quota set --ip <default> {CONNECTIONS}",
    ):
        done = run(line)
        assert (done.code, done.err) == (exits.OK, ""), line


@pytest.mark.ci
def test_what_another_tool_has_stored_is_pointed_out_and_can_be_removed(run, server):
    async def store():
        async with Admin(server) as admin:
            await admin.create_acls([Acl("user:dave", "read", "topic", "prod*", deny=True, host="localhost")])
            await admin.update_quotas(QuotaEntity("User:dave"), {"producer_byte_rate": 7})
            await admin.set_user("User:dave", "secret")

    def quotas():
        return [line.split()[0] for line in run("quota list").out.splitlines() if "dave" in line]

    asyncio.run(store())
    assert run("acl list").err.count("warning") == 3
    delete = "acl delete user:dave --deny --operation read --topic prod* --host localhost"
    first, second = run(delete), run(delete)
    assert (first.code, first.err, second.code) == (
        exits.OK,
        "",
        exits.NOT_FOUND,
    ) and "--prefixed" in second.err
    assert "User:dave" in run("acl list user:dave").err

    assert "'User:dave'" in run("quota list").err
    assert not run(f"quota set --user User:dave {RATE}").err and sorted(quotas()) == ["User:dave", "dave"]
    for left in ["dave"], []:
        assert run("quota delete --user User:dave producer_byte_rate").code == exits.OK and quotas() == left
    assert [run(f"user {verb} User:dave").code for verb in ("set", "delete", "set")] == [0, 0, exits.USAGE]
