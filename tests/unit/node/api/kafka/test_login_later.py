"""A node that cannot tell yet whether a login is right does not call it wrong."""

import asyncio
import json
from base64 import b64encode

import grpc
import pytest
from tests.support.security.logins import PASSWORDS, basic
from tests.unit.node.api.kafka import test_login
from tests.unit.node.api.kafka.test_login import SHA256, header, upsertion

from odradek.node.security.authentication import authenticator as logins
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.delegation_tokens import CreateDelegationTokenRequest as Create
from odradek.proto.kafka.messages.scram import AlterUserScramCredentialsRequest as Alter
from odradek.v1.security_service_pb2 import ListUsersRequest
from odradek.v1.security_service_pb2_grpc import SecurityServiceStub

provider, start, node = test_login.provider, test_login.start, test_login.node


async def test_a_node_that_lags_does_not_call_a_new_password_or_token_wrong(node):
    bob, machine = await node.connect("bob"), node.controller.machine
    old = machine.image
    token = await bob.ask(Create())
    await bob.ask(Alter(upsertions=[upsertion("dave")]), 0)
    new = machine.image

    async def catch_up():
        machine.image = new

    async def lagging(attempt):
        machine.image = old
        return await attempt

    node.authenticator._current = catch_up
    assert (await lagging((await node.connect()).token(token))).error_code == E.NONE
    assert (await lagging((await node.connect()).scram("dave", "new"))).error_code == E.NETWORK_EXCEPTION
    assert await lagging(header(node, basic("dave", "new"))) == "User:dave"
    assert await lagging(header(node, basic(token.token_id, b64encode(token.hmac).decode()))) == "User:bob"
    assert not node.authenticator.failures
    assert (
        await lagging((await node.connect()).scram("eve", "new"))
    ).error_code == E.SASL_AUTHENTICATION_FAILED


async def test_without_a_controller_a_known_password_counts_and_others_are_to_be_repeated(
    start, tmp_path, monkeypatch
):
    node = await start({"odradek.audit.log": str(tmp_path / "audit"), "odradek.audit.events": "login_failed"})
    monkeypatch.setattr(logins, "_CATCH_UP_S", 0.01)
    node.authenticator._current = asyncio.Event().wait
    assert (await (await node.connect()).scram("alice", PASSWORDS[SHA256.name])).error_code == E.NONE
    for user in "alice", "nobody":
        assert (await (await node.connect()).scram(user, "other")).error_code == E.NETWORK_EXCEPTION
    with pytest.raises(logins.TryLaterError):
        await node.authenticator.by_header("PLAINTEXT", basic("guessed", "other"), "host")
    # Else passwords could be guessed without a trace for as long as there is no quorum.
    assert node.authenticator.failures.total() == 3
    await node.test_broker.stop()
    lines = map(json.loads, (tmp_path / "audit").read_text().splitlines())
    assert [line["principal"] for line in lines] == ["User:alice", "User:nobody", "User:guessed"]


async def test_passwords_beyond_the_limit_are_to_be_repeated(start, monkeypatch):
    node = await start({"odradek.http.listener": "127.0.0.1:0"}, grpc=True)
    token = await (await node.connect("bob")).ask(Create())
    right = basic("alice", PASSWORDS[SHA256.name])

    async def outcomes():
        async with grpc.aio.insecure_channel(node.test_broker.grpc_servers) as channel:
            call = SecurityServiceStub(channel).ListUsers(
                ListUsersRequest(), metadata=[("authorization", right)]
            )
            status = await call.code()
        web = await node.connect(address=node.test_broker._server._http.address.split(":"))
        web.writer.write(f"GET /metrics HTTP/1.1\r\nhost: x\r\nauthorization: {right}\r\n\r\n".encode())
        kafka = await (await node.connect()).token(token)
        return status, (await web.reader.readline()).split()[1], kafka.error_code

    with monkeypatch.context() as patch:
        patch.setattr(logins, "_STRETCHINGS_MAX", 0)
        assert await outcomes() == (grpc.StatusCode.UNAVAILABLE, b"503", E.NETWORK_EXCEPTION)
    assert await outcomes() == (grpc.StatusCode.OK, b"200", E.NONE)
    assert not node.authenticator.failures
