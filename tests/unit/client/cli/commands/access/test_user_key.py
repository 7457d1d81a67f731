import json
import re

import pytest

from odradek.client.cli import exits
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER
from odradek.testing import BrokerThread

pytestmark = pytest.mark.ci

SETTINGS = {
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,GRPC:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "SCRAM-SHA-256",
    "odradek.scram.users": ",".join(
        f"SCRAM-SHA-256=[name={name},password=secret]" for name in ("a", "b", "root")
    ),
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:root;User:ANONYMOUS",
}
WITH_SECRET = SETTINGS | {"delegation.token.secret.key": "key"}


@pytest.fixture
def runner(alone, monkeypatch):
    def at(broker):
        def run(user, command, password="secret"):
            monkeypatch.setenv("ODRADEK_USERNAME", user)
            monkeypatch.setenv("ODRADEK_PASSWORD", password)
            return alone(*command.split(), "-s", broker.grpc_servers, "--no-tls")

        return run

    return at


def test_the_life_of_a_key(runner):
    with BrokerThread(settings=WITH_SECRET, grpc=True) as broker:
        run = runner(broker)

        def listed(user, owner=""):
            return json.loads(run(user, f"user key list {owner} -o json").out)

        own = json.loads(run("a", "user key create -o json").out)
        given = json.loads(run("root", "user key create b -o json").out)
        secret = own.pop("secret")
        assert re.fullmatch(r"[A-Z0-9]{20} \w{40}", f"{own['id']} {secret}")
        assert given.pop("secret") != secret
        assert (own["user"], given["user"]) == ("a", "b")
        assert listed("a") == listed("root", "a") == [own]
        assert listed("root") == [own, given]
        for command in "create b", "list b", f"delete {given['id']}":
            assert run("a", f"user key {command}").code == exits.DENIED
        assert "there is no user c" in run("root", "user key create c").err

        assert run("a", f"user key delete {own['id']}").out == f"{own['id']}: deleted\n"
        assert "NOT_FOUND" in run("root", f"user key delete {own['id']}").err
        assert run("root", f"user key delete {given['id']}").code == exits.OK
        assert listed("root") == []

        exports = run("a", "user key create --env").out
        (key,) = listed("a")
        assert re.fullmatch(
            rf"export AWS_ACCESS_KEY_ID={key['id']}\nexport AWS_SECRET_ACCESS_KEY=\w{{40}}\n", exports
        )


def test_a_key_and_a_token_do_not_stand_in_for_each_other(runner):
    with BrokerThread(settings=WITH_SECRET, grpc=True) as broker:
        run = runner(broker)
        key = json.loads(run("a", "user key create -o json").out)
        assert run(key["id"], "topic list", key["secret"]).code == exits.DENIED
        assert json.loads(run("root", "token list -o json").out) == []
        token = json.loads(run("root", "token create -o json").out)
        for user in "root", "a":
            refused = run(token["id"], f"user key create {user}", token["password"])
            assert "a delegation token cannot create an access key" in refused.err


def test_the_error_names_the_missing_setting(runner):
    with BrokerThread(settings=SETTINGS, grpc=True) as broker:
        assert "delegation.token.secret.key" in runner(broker)("a", "user key create").err
