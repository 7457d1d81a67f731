import json

from odradek.client.cli import exits
from odradek.testing import BrokerThread

SETTINGS = {
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,GRPC:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "SCRAM-SHA-256",
    "odradek.scram.users": ",".join(f"SCRAM-SHA-256=[name={name},password=secret]" for name in "abc"),
    "delegation.token.secret.key": "key",
}


def test_the_life_of_a_token(alone, monkeypatch):
    with BrokerThread(settings=SETTINGS, grpc=True) as broker:

        def run(user, command, password="secret"):
            monkeypatch.setenv("ODRADEK_USERNAME", user)
            monkeypatch.setenv("ODRADEK_PASSWORD", password)
            return alone(*command.split(), "-s", broker.grpc_servers, "--no-tls")

        token = json.loads(run("a", "token create --renewer b --lifetime 1h -o json").out)
        token_id, password = token["id"], token.pop("password")
        assert (token["owner"], token["renewers"], token["expires"]) == (
            "User:a",
            ["User:b"],
            token["expires_at_latest"],
        )
        assert json.loads(run("b", "token list -o json").out) == [token]
        assert run(token_id, "topic list", password).code == exits.OK
        for command in ("token create", f"token renew {token_id}"):
            assert "not one with a delegation token" in run(token_id, command, password).err
        assert run("c", f"token delete {token_id}").code == exits.DENIED
        assert run("b", f"token renew {token_id}").out == f"{token_id}: expires at {token['expires']}\n"
        assert run("b", f"token delete {token_id}").code == exits.OK
        assert run(token_id, "topic list", password).code == exits.DENIED
        assert "NOT_FOUND" in run("a", f"token renew {token_id}").err
