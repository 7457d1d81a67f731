"""Logins through the sockets of a node in this process."""

import asyncio
import contextlib
import json
import time
from base64 import b64encode
from dataclasses import replace

import grpc
import pytest
from tests.support.in_process.data_path import batch, produce_request
from tests.support.security.logins import (
    MECHANISMS,
    OAUTH,
    PASSWORDS,
    PLAIN,
    SCRAM,
    Provider,
    basic,
    every_mechanism,
)
from tests.support.security.sasl_client import SHA256, Client, deletion, plain, upsertion

from odradek.common.slices import finish
from odradek.node.api.kafka import login
from odradek.node.config import NodeConfig
from odradek.node.controller.state import MetadataState
from odradek.node.net.link import Link
from odradek.node.net.links import Links
from odradek.node.net.peer import PeerNotReachedError, Peers, PeerUnavailableError
from odradek.node.requests.context import handshake_id_of
from odradek.node.security.authentication import authenticator as logins
from odradek.node.security.authentication import oauth, scram
from odradek.node.security.authentication.sasl import LoginError
from odradek.node.security.dialer import Dialer
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.api_versions import ApiVersionsRequest
from odradek.proto.kafka.messages.delegation_tokens import CreateDelegationTokenRequest as Create
from odradek.proto.kafka.messages.delegation_tokens import DescribeDelegationTokenRequest as Describe
from odradek.proto.kafka.messages.delegation_tokens import ExpireDelegationTokenRequest as Expire
from odradek.proto.kafka.messages.delegation_tokens import RenewDelegationTokenRequest as Renew
from odradek.proto.kafka.messages.metadata import MetadataRequest
from odradek.proto.kafka.messages.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from odradek.proto.kafka.messages.scram import AlterUserScramCredentialsRequest as Alter
from odradek.proto.kafka.messages.scram import DescribeUserScramCredentialsRequest as DescribeUsers
from odradek.testing import Broker
from odradek.testing.kafka_faults import KafkaFaults
from odradek.v1.security_service_pb2 import ListUsersRequest
from odradek.v1.security_service_pb2_grpc import SecurityServiceStub

SASL = {"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT"}
SHA512 = scram.MECHANISMS["SCRAM-SHA-512"]
METADATA = MetadataRequest(topics=[])
REAUTH = {"connections.max.reauth.ms": 60_000}
UNSECURED = {"sasl.jaas.config": f"{OAUTH};"} | {
    f"sasl.oauthbearer.{name}": "" for name in ("jwks.endpoint.url", "expected.issuer", "expected.audience")
}


@pytest.fixture(scope="module")
def provider():
    with Provider() as provider:
        yield provider


@pytest.fixture
async def start(provider):
    """Starts a node. Its `connect(user)` logs in with PLAIN."""
    async with contextlib.AsyncExitStack() as stack:

        async def start(settings=None, grpc=False):
            usual = (
                SASL
                | every_mechanism("plaintext", provider)
                | {"connection.failed.authentication.delay.ms": 1}
            )
            broker = await stack.enter_async_context(Broker(settings=usual | (settings or {}), grpc=grpc))
            node = broker._server._node
            node.address, node.test_broker = ("127.0.0.1", broker._port), broker

            async def connect(user=None, address=node.address):
                client = Client(*await asyncio.open_connection(*address))
                stack.callback(client.writer.close)
                assert user is None or (await client.begin("PLAIN", plain(user))).error_code == E.NONE
                return client

            node.connect = connect
            return node

        yield start


@pytest.fixture
async def node(start):
    return await start()


async def header(node, text):
    """The principal, or None."""
    with contextlib.suppress(LoginError):
        return (await node.authenticator.by_header("PLAINTEXT", text, "127.0.0.1")).principal


# -- the gate


async def test_only_api_versions_and_the_handshake_come_before_the_login(node):
    client = await node.connect()
    assert (await client.ask(ApiVersionsRequest())).error_code == E.NONE
    assert await client.ask(METADATA) is None
    for request in METADATA, ApiVersionsRequest():
        client = await node.connect()
        assert (await client.ask(SaslHandshakeRequest(mechanism="PLAIN"))).mechanisms == list(MECHANISMS)
        assert await client.ask(request) is None


async def test_a_refusal_is_answered_and_ends_the_connection(node, caplog):
    async def refusal(*requests):
        client = await node.connect()
        error = [await client.ask(request) for request in requests][-1].error_code
        assert await client.read() is None
        return error

    handshake = SaslHandshakeRequest(mechanism="PLAIN")
    assert await refusal(SaslHandshakeRequest(mechanism="GSSAPI")) == E.UNSUPPORTED_SASL_MECHANISM
    assert await refusal(SaslAuthenticateRequest(auth_bytes=plain("alice"))) == E.ILLEGAL_SASL_STATE
    assert await refusal(handshake, handshake) == E.ILLEGAL_SASL_STATE
    for message in (
        plain("alice", "hunter2"),
        plain("dave"),
        b"\0dave\0",
        b"bob" + plain("alice"),
        b"",
        b"\xff",
    ):
        assert (
            await refusal(handshake, SaslAuthenticateRequest(auth_bytes=message))
            == E.SASL_AUTHENTICATION_FAILED
        )
    assert node.authenticator.failures == {("PLAINTEXT", ""): 2, ("PLAINTEXT", "PLAIN"): 7}
    assert caplog.text.count("login from 127.0.0.1") == 2
    assert "hunter2" not in caplog.text


async def test_the_audit_log_has_logins_and_the_first_call_with_a_header(start, tmp_path):
    node = await start(
        {"odradek.audit.log": str(tmp_path / "audit"), "odradek.audit.events": "login,login_failed"}
    )
    await (await node.connect()).scram("dave", "wrong")
    await node.connect("alice")
    assert [await header(node, basic("bob", "bob-secret")) for _ in "ab"] == ["User:bob"] * 2
    await node.test_broker.stop()
    lines = map(json.loads, (tmp_path / "audit").read_text().splitlines())
    assert [(line["event"], line["principal"]) for line in lines] == [
        ("login_failed", "User:dave"),
        ("login", "User:alice"),
        ("login", "User:bob"),
    ]


async def test_a_failure_is_delayed(start):
    node = await start({"connection.failed.authentication.delay.ms": 150})
    client, began = await node.connect(), time.monotonic()
    await client.begin("PLAIN", plain("dave"))
    await header(node, basic("dave", "x"))
    assert time.monotonic() - began >= 0.29


@pytest.mark.parametrize("user", ["alice", "dave"])
async def test_requests_sent_with_the_login_wait_for_its_outcome(node, user):
    client = await node.connect()
    requests = SaslHandshakeRequest(mechanism="PLAIN"), SaslAuthenticateRequest(auth_bytes=plain(user))
    headers = client.write([*requests, METADATA, METADATA])
    responses = [await client.response(header) for header in headers]
    assert [response is not None for response in responses] == [True, True, *[user == "alice"] * 2]


@pytest.mark.ci
@pytest.mark.parametrize("user", ["alice", "dave"])
async def test_after_handshake_0_messages_have_no_header(node, user):
    client = await node.connect()
    await client.ask(SaslHandshakeRequest(mechanism="PLAIN"), 0)
    assert await client.raw(plain(user)) == (b"" if user == "alice" else None)
    assert (await client.ask(METADATA) is not None) == (user == "alice")


async def test_sasl_without_a_login_to_make_is_an_illegal_state(start):
    open_node = await start({"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT"})
    for client in await open_node.connect(), await (await start()).connect("alice"):
        assert (await client.ask(SaslHandshakeRequest(mechanism="PLAIN"))).error_code == E.ILLEGAL_SASL_STATE
        assert (await client.send(plain("bob"))).error_code == E.ILLEGAL_SASL_STATE
        assert (await client.ask(METADATA)).brokers


async def test_size_and_time_are_limited_until_the_login(start, monkeypatch):
    node = await start({"sasl.server.max.receive.size": 100})
    client = await node.connect()
    client.writer.write((101).to_bytes(4))
    assert await client.read() is None
    monkeypatch.setattr(login, "LOGIN_S_MAX", 0.5)
    client = await node.connect("alice")
    assert await (await node.connect()).read() is None
    assert (
        await client.ask(MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name="t" * 200)]))
    ).topics


async def test_a_client_logs_in_again_as_the_same_principal_with_the_same_mechanism(start):
    node = await start(REAUTH)
    client = await node.connect("alice")
    assert (await client.begin("PLAIN", plain("alice"))).session_lifetime_ms == 60_000
    assert (await client.ask(METADATA)).brokers
    for mechanism, message in ("PLAIN", plain("bob")), (SHA256.name, b"n,,n=alice,r=x"):
        client = await node.connect("alice")
        assert (await client.begin(mechanism, message)).error_code == E.SASL_AUTHENTICATION_FAILED
        assert await client.read() is None


async def test_an_expired_session_serves_only_a_new_login(start, provider):
    node = await start(REAUTH)
    clients, token = [await node.connect(), await node.connect()], provider.token(exp=time.time() + 0.1)
    for client in clients:
        assert 0 < (await client.begin("OAUTHBEARER", oauth.first_message(token))).session_lifetime_ms <= 100
    await asyncio.sleep(0.11)
    assert (await clients[0].begin("OAUTHBEARER", oauth.first_message(provider.token()))).error_code == E.NONE
    assert [await client.ask(METADATA) is not None for client in clients] == [True, False]


async def test_a_session_expires_also_for_a_client_that_only_produces(start, monkeypatch):
    monkeypatch.setattr(KafkaFaults, "route", lambda _, route: route)  # it drops the fast paths
    node = await start(REAUTH)
    client, request = await node.connect("alice"), produce_request([("t", 0, batch())], timeout_ms=10_000)
    await node.test_broker.create_topic("t")
    for offset in range(3):
        assert (await client.ask(request, 9)).responses[0].partition_responses[0].base_offset == offset
    loop = asyncio.get_running_loop()
    monkeypatch.setattr(loop, "time", lambda time=loop.time: time() + 61)
    assert await client.ask(request, 9) is None


async def test_a_wrong_bearer_token_gets_a_challenge_and_then_the_error(node, provider):
    client = await node.connect()
    challenge = await client.begin("OAUTHBEARER", oauth.first_message(provider.token(aud="x")))
    assert (challenge.error_code, challenge.auth_bytes) == (E.NONE, b'{"status":"invalid_token"}')
    assert node.authenticator.failures.total() == 1
    assert (
        await client.send(oauth.first_message(provider.token()))
    ).error_code == E.SASL_AUTHENTICATION_FAILED
    assert (await client.read(), node.authenticator.failures.total()) == (None, 1)


# -- SCRAM users


async def test_an_unknown_user_looks_like_a_wrong_password(node):
    async def attempt(user):
        client = await node.connect()
        response = await client.scram(user, "wrong")
        return client.challenge.partition(b",s=")[2], response.error_code, response.error_message

    known, unknown, again, other = [await attempt(user) for user in ("alice", "dave", "dave", "eve")]
    assert unknown == again != other
    assert (len(known[0]), *known[1:]) == (len(unknown[0]), *unknown[1:])


async def test_users_are_altered_and_described(node):
    client = await node.connect("bob")
    request = Alter(
        deletions=[deletion("alice", 2), deletion("nobody"), deletion("twice")],
        upsertions=[
            *map(upsertion, ("dave", "twice", "")),
            upsertion("few", iterations=4095),
            upsertion("many", iterations=16385),
            upsertion("sha1", mechanism=0),
        ],
    )
    assert {one.user: one.error_code for one in (await client.ask(request, 0)).results} == {
        **dict.fromkeys(("alice", "dave"), E.NONE),
        **dict.fromkeys(("", "few", "many"), E.UNACCEPTABLE_CREDENTIAL),
        "nobody": E.RESOURCE_NOT_FOUND,
        "twice": E.DUPLICATE_RESOURCE,
        "sha1": E.UNSUPPORTED_SASL_MECHANISM,
    }
    described = (await client.ask(DescribeUsers(users=None), 0)).results
    found = {one.user: [(of.mechanism, of.iterations) for of in one.credential_infos] for one in described}
    assert found == {"alice": [(1, 4096)], "dave": [(1, 4096)]}
    names = [DescribeUsers.UserName(name=name) for name in ("dave", "dave", "nobody")]
    described = (await client.ask(DescribeUsers(users=names), 0)).results
    assert [one.error_code for one in described] == [E.DUPLICATE_RESOURCE, E.RESOURCE_NOT_FOUND]
    await node.test_broker.restart()
    assert (await (await node.connect()).scram("dave", "new")).error_code == E.NONE
    assert (await (await node.connect()).scram("alice", PASSWORDS[SHA512.name], SHA512)).error_code


async def test_a_denied_change_has_a_result_for_each_user(start):
    node = await start({"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"})
    request = Alter(
        deletions=[deletion("alice")], upsertions=[upsertion("alice", mechanism=2), upsertion("dave")]
    )
    results = (await (await node.connect("bob")).ask(request, 0)).results
    assert [(one.user, one.error_code) for one in results] == [
        (user, E.CLUSTER_AUTHORIZATION_FAILED) for user in ("alice", "dave")
    ]


@pytest.mark.ci
async def test_a_deleted_first_user_stays_away_after_a_restart_and_in_a_snapshot(node, monkeypatch):
    await (await node.connect("bob")).ask(Alter(deletions=[deletion("alice", 1)]), 0)
    await (await node.connect("bob")).ask(Alter(deletions=[deletion("alice", 2)]), 0)
    await asyncio.wait([node.authenticator.users._writing])
    loaded = MetadataState(lambda *_: None)
    finish(loaded.restore(b"".join(node.controller.machine.snapshot())))
    assert loaded.image.has_had_scram_users and not loaded.image.scram
    earlier = MetadataState(lambda *_: None)
    # As from a snapshot of an earlier release.
    earlier.image = replace(loaded.image, has_had_scram_users=False)
    entries, apply = asyncio.Queue(), MetadataState.apply

    def spy(state, index, data):
        entries.put_nowait((index, bytes(data)))
        return apply(state, index, data)

    monkeypatch.setattr(MetadataState, "apply", spy)
    await node.test_broker.restart()
    async with asyncio.timeout(10):
        while not earlier.image.has_had_scram_users:
            index, data = await entries.get()
            if index > earlier.image.applied_index:
                finish(apply(earlier, index, data))
    refused = await (await node.connect()).scram("alice", PASSWORDS[SHA256.name])
    assert refused.error_code == E.SASL_AUTHENTICATION_FAILED
    assert not (await (await node.connect("bob")).ask(DescribeUsers(users=None), 0)).results


async def test_a_proof_of_a_password_that_has_changed_meanwhile_is_not_accepted(node):
    client, login = await node.connect(), scram.ScramClient(SHA256, "alice", "nonce")
    challenge = bytes((await client.begin(SHA256.name, login.first)).auth_bytes)
    await (await node.connect("bob")).ask(Alter(upsertions=[upsertion("alice")]), 0)
    proof, _ = login.final(challenge, SHA256.stretch(PASSWORDS[SHA256.name], *login.salt_of(challenge)))
    assert (await client.send(proof)).error_code == E.NETWORK_EXCEPTION


# -- delegation tokens


async def test_a_token_logs_in_as_its_owner_until_it_is_removed(node):
    alice, bob, carol = [await node.connect(user) for user in ("alice", "bob", "carol")]
    renewers = [Create.CreatableRenewers(principal_type="User", principal_name="bob")]
    token = await alice.ask(Create(renewers=renewers, max_lifetime_ms=2**63 - 1), 3)
    assert [at - token.issue_timestamp_ms for at in (token.expiry_timestamp_ms, token.max_timestamp_ms)] == [
        86_400_000,
        604_800_000,
    ]
    holder, by_header = await node.connect(), basic(token.token_id, b64encode(token.hmac).decode())
    assert 86_000_000 < (await holder.token(token)).session_lifetime_ms <= 86_400_000
    assert (await header(node, by_header), await header(node, basic(token.token_id, "x"))) == (
        "User:alice",
        None,
    )
    for request in Create(), Renew(hmac=token.hmac), Expire(hmac=token.hmac), Describe(owners=None):
        assert (await holder.ask(request)).error_code == E.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
    for request in Renew, Expire:
        assert (await carol.ask(request(hmac=token.hmac))).error_code == E.DELEGATION_TOKEN_OWNER_MISMATCH
        assert (await bob.ask(request(hmac=b"other"))).error_code == E.DELEGATION_TOKEN_NOT_FOUND
    renewed = await bob.ask(Renew(hmac=token.hmac, renew_period_ms=60_000))
    (described,) = (await bob.ask(Describe(owners=None))).tokens
    assert (described.hmac, described.expiry_timestamp) == (token.hmac, renewed.expiry_timestamp_ms)
    assert renewed.expiry_timestamp_ms < token.expiry_timestamp_ms
    owners = [Describe.DescribeDelegationTokenOwner(principal_type="User", principal_name="carol")]
    assert (
        (await bob.ask(Describe(owners=owners))).tokens == (await bob.ask(Describe(owners=[]))).tokens == []
    )
    assert (await alice.ask(Expire(hmac=token.hmac, expiry_time_period_ms=-1))).error_code == E.NONE
    assert (await (await node.connect()).token(token)).error_code == E.SASL_AUTHENTICATION_FAILED
    assert await header(node, by_header) is None


async def test_a_proof_of_a_token_that_was_removed_meanwhile_is_not_accepted(node):
    alice = await node.connect("alice")
    token = await alice.ask(Create())
    holder = await node.connect()
    send = holder.send

    async def remove_before_the_proof(message):
        if b",p=" in message:
            await alice.ask(Expire(hmac=token.hmac, expiry_time_period_ms=-1))
        return await send(message)

    holder.send = remove_before_the_proof
    assert (await holder.token(token)).error_code == E.SASL_AUTHENTICATION_FAILED


async def test_an_expired_token_is_refused_before_it_is_removed(node):
    alice = await node.connect("alice")
    token = await alice.ask(Create(max_lifetime_ms=1))
    await asyncio.sleep(0.005)
    assert (await (await node.connect()).token(token)).error_code == E.SASL_AUTHENTICATION_FAILED
    assert (await alice.ask(Renew(hmac=token.hmac))).error_code == E.DELEGATION_TOKEN_EXPIRED


async def test_expired_tokens_are_removed(start):
    node = await start({"delegation.token.expiry.check.interval.ms": 5})
    alice = await node.connect("alice")
    kept, _ = await alice.ask(Create()), await alice.ask(Create(max_lifetime_ms=1))
    async with asyncio.timeout(20):
        while len(tokens := (await alice.ask(Describe(owners=None))).tokens) > 1:
            assert len(tokens) == 2
    assert tokens[0].token_id == kept.token_id


async def test_tokens_need_a_key_a_login_and_users_as_renewers(start):
    async def error(settings, user, **fields):
        return (await (await (await start(settings)).connect(user)).ask(Create(**fields), 3)).error_code

    assert await error({"delegation.token.secret.key": ""}, "alice") == E.DELEGATION_TOKEN_AUTH_DISABLED
    no_sasl = {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT"}
    assert await error(no_sasl, None) == E.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
    group = Create.CreatableRenewers(principal_type="Group", principal_name="x")
    assert await error({}, "alice", renewers=[group]) == E.INVALID_PRINCIPAL_TYPE
    owner = {"owner_principal_type": "User:a", "owner_principal_name": "b"}
    assert await error({}, "alice", **owner) == E.INVALID_PRINCIPAL_TYPE


# -- headers


async def test_a_header_has_the_users_of_the_listeners_mechanisms(start, provider):
    headers = [*(basic("alice", password) for password in PASSWORDS.values()), f"bearer {provider.token()}"]
    for enabled in MECHANISMS:
        node = await start({"sasl.enabled.mechanisms": enabled})
        assert [await header(node, one) for one in headers] == [
            "User:alice" if name == enabled else None for name in MECHANISMS
        ]
        for wrong in (
            None,
            "",
            "Basic",
            "Basic é",
            "Basic YQ==",
            "Digest a",
            basic("dave", ""),
            "Bearer \udc80",
        ):
            assert await header(node, wrong) is None


async def test_a_password_is_stretched_once_and_counts_until_it_changes(start, monkeypatch):
    node, old = await start({"sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256"}), basic("alice", "secret-256")
    checks, matches = [], scram.ScramMechanism.matches
    monkeypatch.setattr(scram.ScramMechanism, "matches", lambda *given: checks.append(1) or matches(*given))
    assert {*await asyncio.gather(*(header(node, old) for _ in range(500))), await header(node, old)} == {
        "User:alice"
    }
    assert len(checks) == 1
    await (await node.connect("bob")).ask(Alter(upsertions=[upsertion("alice")]), 0)
    assert (await header(node, old), await header(node, basic("alice", "new"))) == (None, "User:alice")


# -- between nodes


def peers_of(node, mechanism, jaas, more=None):
    own = {"sasl.mechanism.inter.broker.protocol": mechanism, "sasl.jaas.config": f"{jaas};"}
    return Peers(
        lambda _: node.address, Dialer(NodeConfig(SASL | own | (more or {})), "PLAINTEXT", None).connect
    )


@pytest.mark.parametrize("mechanism", MECHANISMS)
async def test_a_node_logs_in_and_a_refusal_names_the_settings(node, provider, mechanism, caplog):
    def peers(suffix):
        module, password = PLAIN if mechanism == "PLAIN" else SCRAM, PASSWORDS.get(mechanism)
        jaas = f'{module} username=alice password="{password}{suffix}"'
        if mechanism == "OAUTHBEARER":
            jaas = f'{OAUTH} clientId=alice clientSecret="alice-secret{suffix}"'
        url = {"sasl.oauthbearer.token.endpoint.url": f"{provider.url}/token"}
        return contextlib.closing(peers_of(node, mechanism, jaas, url))

    issued = provider.issued
    with peers("") as right, peers("hunter2") as wrong:
        assert all(
            one.brokers for one in await asyncio.gather(*(right.request(1, METADATA, 1, 9000) for _ in "ab"))
        )
        with pytest.raises(PeerNotReachedError, match="cannot log in"):
            await wrong.request(1, METADATA, 1, 9000)
    assert provider.issued - issued == (mechanism == "OAUTHBEARER")
    assert f"listener.name.plaintext.{mechanism.lower()}.sasl.jaas.config" in caplog.text
    assert "hunter2" not in caplog.text


async def test_a_broker_logs_in_while_a_client_at_its_address_has_the_last_place(start):
    own = f'{PLAIN} username=alice password="{PASSWORDS["PLAIN"]}" user_alice="{PASSWORDS["PLAIN"]}";'
    settings = {
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.plaintext.plain.sasl.jaas.config": own,
        "max.connections.per.ip": 1,
    }
    node = await start(settings)
    node.connections.on_brokers({*node.connections.broker_ids, "odradek 02"})
    await node.connect("alice")
    with contextlib.closing(Peers(lambda _: node.address, node.dialer.connect)) as peers:
        assert (await peers.request(1, METADATA, 1, 9000)).brokers
    with (
        contextlib.closing(peers_of(node, "PLAIN", own[:-1])) as unproven,
        pytest.raises(PeerNotReachedError),
    ):
        await unproven.request(1, METADATA, 1, 9000)


@pytest.mark.ci
async def test_a_pooled_connection_is_replaced_before_its_session_expires(start):
    node = await start(UNSECURED | {"connections.max.reauth.ms": 1000})
    with contextlib.closing(
        peers_of(node, "OAUTHBEARER", f"{OAUTH} unsecuredLoginStringClaim_sub=node")
    ) as peers:
        await peers.request(1, METADATA, 1, 9000)
        await asyncio.sleep(1.01)
        assert (await peers.request(1, METADATA, 1, 9000)).brokers


async def test_a_link_is_only_for_a_broker_and_ends_with_its_session(start):
    node = await start(UNSECURED | {"connections.max.reauth.ms": 60_000})
    peers = peers_of(node, "OAUTHBEARER", f"{OAUTH} unsecuredLoginStringClaim_sub=node")
    with (
        contextlib.closing(peers),
        pytest.raises(PeerNotReachedError, match="not that of a registered broker"),
    ):
        await Links(peers, lambda: True).request(1, METADATA, 1, 9000)
    peers = peers_of(node, "OAUTHBEARER", f"{OAUTH} unsecuredLoginStringClaim_sub=node")
    peers._handshake_id = handshake_id_of(node.incarnation_id)
    with contextlib.closing(peers), contextlib.closing(Links(peers, lambda: True)) as links:
        assert (await links.request(1, METADATA, 1, 9000)).brokers
        connections = node.test_broker._server._listeners[0].connections
        (accepted,) = (one for one in connections if isinstance(one, Link))
        assert accepted.principal == "User:node"
        accepted.expires_at -= 60
        with pytest.raises(PeerUnavailableError):
            await links.request(1, METADATA, 1, 9000)
        links._current[1].usable_until -= 30
        assert (await links.request(1, METADATA, 1, 9000)).brokers


@pytest.mark.ci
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


@pytest.mark.ci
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
