"""Logins, sessions, permissions, quotas and the audit log, through HTTP."""

import asyncio
import json
from base64 import b64encode

import pytest
from tests.support.clients.http_api import UNARY, HttpApi
from tests.support.security.grpc_permissions import DENIED, ROWS, START, G, Q, begin, call
from tests.support.security.kafka_permissions import grant, revoke
from tests.support.security.secured import basic, secured, token
from tests.support.waiting import until

from odradek.node.api.http import admission, sessions

RECORD = {"topic": "t", "records": [{"value": b64encode(b"classified" * 20_000).decode()}]}


async def logged_in(api, authorization):
    session = (await api.ok("/console/login", authorization=authorization))["session"]
    return api.with_headers(authorization=f"Session {session}")


async def test_without_a_login_there_is_only_the_way_to_one(start, with_logins):
    api = await start(with_logins, grpc=True)
    session = await api.ok("/console/session")
    assert (session["principal"], session["logins"], session["refusal"]) == (None, ["password", "token"], "")
    assert not any(session[name] for name in ("nodeId", "version", "grpcAddress", "mayDescribeCluster"))
    assert not api.node.authenticator.failures
    for name in "ListTopics", "/console/findings", "/console/login":
        for header in None, basic("root", "wrong"), "Session guess":
            answer = await api.post(name, authorization=header)
            assert (answer.status, answer.json["code"]) == (401, "unauthenticated")
    assert answer.headers["www-authenticate"].startswith("Basic")
    of_page = await api.post("ListTopics", origin=f"http://127.0.0.1:{api.port}")
    assert of_page.headers.get_all("www-authenticate") == ['Session realm="odradek"']
    session = await (await logged_in(api, f"Bearer {token('root')}")).ok("/console/session")
    assert (session["principal"], session["grpcAddress"]) == ("User:root", api.server.grpc_address)


async def test_a_session_ends_with_the_logout_the_password_and_the_time(start, with_logins, monkeypatch):
    api = await start(with_logins)
    root = api.with_headers(authorization=basic("root"))
    await root.ok("SetUser", {"name": "bob", "password": "first"})
    one, two = [await logged_in(api, basic("bob", "first")) for _ in range(2)]
    assert (await one.post("/console/login")).status == 401
    await one.ok("/console/logout")
    assert [(await each.post("ListTopics")).status for each in (one, two)] == [401, 200]
    await root.ok("SetUser", {"name": "bob", "password": "second"})
    assert (await two.post("ListTopics")).status == 401
    await root.ok("SetUser", {"name": "bob", "password": "first"})
    assert (await two.ok("/console/session"))["principal"] is None
    monkeypatch.setattr(sessions, "LIFETIME_MS", 0)
    assert (await (await logged_in(api, basic("root"))).post("ListTopics")).status == 401


async def test_an_unused_session_stays_ended_and_names_the_cause(start, with_logins):
    api = await start(with_logins)
    root = api.with_headers(authorization=basic("root"))

    async def causes(session):
        return {(await session.post("ListTopics")).json.get("message") for _ in range(2)}

    await root.ok("SetUser", {"name": "bob", "password": "first"})
    before = await logged_in(api, basic("bob", "first"))
    for password in "second", "first":
        await root.ok("SetUser", {"name": "bob", "password": password})
    after = await logged_in(api, basic("bob", "first"))
    assert await causes(before) == {"your password has changed"}
    assert await causes(after) == {None}
    await root.ok("DeleteUser", {"name": "bob"})
    assert await causes(after) == {"your user has been deleted"}


def test_who_fills_the_table_of_sessions_pushes_out_only_their_own(monkeypatch):
    monkeypatch.setattr(sessions, "SESSIONS_MAX", 5)
    table = sessions.BrowserSessions()
    begun = [table.begin(user, user, 0) for user in "abb" + "c" * 50 + "d"]
    kept = filter(None, (table.find(one, 1) for one in begun))
    assert "".join(one.authorization for one in kept) == "abccd"


@pytest.mark.parametrize(
    "name",
    [
        "ListTopics",
        pytest.param("CreateTopic", marks=pytest.mark.ci),
        pytest.param("/api/definitions", marks=pytest.mark.ci),
        pytest.param("/subjects/t-value/versions", marks=pytest.mark.ci),
    ],
)
async def test_a_login_is_checked_again_when_the_body_comes_late(start, with_logins, monkeypatch, name):
    monkeypatch.setattr(admission, "LATE_REQUEST_S", 0)
    root = (await start(with_logins)).with_headers(authorization=basic("root"))
    await root.ok("SetUser", {"name": "bob", "password": "first"})
    headers = f"authorization: {basic('bob', 'first')}\r\nexpect: 100-continue\r\n"
    reader, writer = await root.begin(name, b"", 2, headers)
    assert b" 100 " in await reader.readuntil(b"\r\n\r\n")
    await root.ok("DeleteUser", {"name": "bob"})
    writer.write(b"{}")
    head = await reader.readuntil(b"\r\n\r\n")
    assert b" 401 " in head
    assert b"www-authenticate" in head  # the management API also answers 401 for a missing ACL
    writer.close()


@pytest.mark.ci
async def test_a_user_without_rights_sees_and_changes_nothing(start, with_logins):
    api = await start(with_logins)
    await begin(api.node, "x", "t")
    await call(api.node, {}, "SetGroupOffsets", G | {"positions": [START]})
    await call(api.node, {}, "CreateQueue", Q)
    alice = await logged_in(api, basic("alice"))
    assert not (await alice.ok("/console/session"))["mayDescribeCluster"]
    for name, needs, fields in ROWS:
        if name in UNARY:
            text = (await alice.post(name, fields)).body.decode()
            assert DENIED in text if needs else not any(f'"{one}"' in text for one in "tgqx"), name
    assert "super.users" in str(await api.ok("/console/findings", authorization=basic("root")))
    assert "super.users" not in str(await alice.ok("/console/findings"))
    await grant(api.node, "alice", "WRITE TOPIC t")
    await alice.ok("Publish", RECORD)
    await revoke(api.node, "alice")
    assert (await alice.post("Publish", RECORD)).status == 403


async def test_a_delegation_token_cannot_make_another(start, with_logins):
    api = await start(with_logins | {"delegation.token.secret.key": "key"})
    made = await api.ok("CreateToken", authorization=basic("root"))
    by_token = await logged_in(api, basic(made["token"]["tokenId"], made["password"]))
    assert (await by_token.ok("/console/session"))["principal"] == "User:root"
    assert (await by_token.post("CreateToken")).json["reason"] == "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED"


async def test_a_certificate_is_a_login(start, ca):
    rules = {"ssl.client.auth": "required", "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/"}
    api = await start(secured(ca, "SSL") | rules, ca.client_context())
    assert (await api.post("ListTopics")).status == 403
    assert "certificate" in (await api.ok("/console/session"))["refusal"]
    root, alice = (HttpApi(api.server, ca.client_context(ca.issue(f"CN={one}"))) for one in ("root", "alice"))
    assert [(await one.post("Publish", RECORD)).status for one in (root, alice)] == [200, 403]


async def test_the_audit_log_has_the_user_the_host_and_the_listener(start, with_logins, tmp_path):
    path = tmp_path / "audit.log"
    api = (await start(with_logins | {"odradek.audit.log": str(path)})).with_headers(client_id="shop")
    await api.ok("CreateTopic", {"name": "t"}, authorization=basic("root"), x_forwarded_for="192.0.2.1")
    await api.post("DeleteTopic", {"name": "t"}, authorization=basic("alice"))
    await until(lambda: path.exists() and '"denied"' in path.read_text())
    events = [json.loads(line) for line in path.read_text().splitlines()]
    assert {("change", "User:root"), ("denied", "User:alice")} <= {
        (one["event"], one["principal"]) for one in events
    }
    assert {(one["listener"], one["host"], one["client_id"]) for one in events} == {
        ("HTTP", "127.0.0.1", "shop")
    }


async def test_quotas_hold_for_the_client_that_has_them(start, with_logins):
    root = (await start(with_logins)).with_headers(authorization=basic("root"))
    limits = {"producer_byte_rate": 1000, "consumer_byte_rate": 1000}
    await root.ok("UpdateQuotas", {"entity": {"user": "root", "clientId": "slow"}, "values": limits})
    slow = root.with_headers(client_id="slow", connect_timeout_ms="10000")
    for name, request in ("Publish", RECORD), ("Fetch", {"partitions": [{"topic": "t"}]}):
        await slow.ok(name, request)
        answer, _ = await asyncio.gather(slow.post(name, request), root.ok(name, request))
        assert (answer.status, answer.json["reason"]) == (429, "THROTTLING_QUOTA_EXCEEDED")
        assert int(answer.headers["retry-after"]) * 1000 >= answer.json["retryDelayMs"] > 10_000


@pytest.mark.ci
async def test_a_waiting_read_gives_nothing_to_a_login_that_has_ended(start, with_logins, monkeypatch):
    monkeypatch.setattr(admission, "LATE_REQUEST_S", 0)
    api = await start(with_logins)
    root = api.with_headers(authorization=basic("root"))
    await root.ok("CreateTopic", {"name": "t"})
    await root.ok("SetUser", {"name": "bob", "password": "first"})
    await grant(api.node, "*", "READ TOPIC t")  # bob's own ACLs would go with the user
    leaving, staying = [await logged_in(api, basic("alice")) for _ in range(2)]
    readers = leaving, api.with_headers(authorization=basic("bob", "first")), staying
    tail = {"topic": "t", "waitMs": 60_000}
    reading = asyncio.gather(*(one.post("ReadRecords", tail) for one in readers))
    await until(lambda: api.server._http._open.api_requests == 3)
    await asyncio.sleep(0.05)
    await leaving.ok("/console/logout")
    await root.ok("DeleteUser", {"name": "bob"})
    await root.ok("Publish", {"topic": "t", "records": [{"value": "YQ=="}]})
    assert [one.status for one in await reading] == [401, 401, 200]
