"""`odradek.http.api`: when the API is read-only, refused or off."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from starlette.requests import Request
from tests.support.clients.http_api import PATHS, UNARY
from tests.support.security.grpc_permissions import ROWS, START, G, Q, begin, call
from tests.support.security.kafka_permissions import AUTHORIZER
from tests.support.security.secured import basic, secured
from tests.support.waiting import until

from odradek.node.api.grpc.refusal import StatusError
from odradek.node.api.http import policy
from odradek.node.api.json_api.read_only import READING

NOT_READING = """
    Publish Produce InitProducerId CreateQueue BindQueue DeleteQueue PurgeQueue RedriveQueue
    CancelMessage RedriveMessage DropMessage SetPolicy DeletePolicy
    InitTransactions SendOffsets CommitTransaction AbortTransaction TerminateTransaction
    CreateTopic DeleteTopic CreatePartitions DeleteRecords UpdateConfigs ImportDefinitions
    DeleteGroup SetGroupOffsets DeleteGroupOffsets RemoveGroupMember
    AlterReassignments ElectLeaders UnregisterNode AddVoter RemoveVoter RetireNode UnregisterController UpgradeFeatures
    GetSnapshot ReserveProducerIds RestoreRecords RestoreGroup RestoreQueueNotes RestoreSettings RestoreUsers
    RestoreCommits
    SetMigrationNotes CreateAccessKey ListAccessKeys DeleteAccessKey
    RaiseLeaderEpochs RestoreAmqp RestoreAws RestoreSchemas DisconnectUser
    SetUser DeleteUser CreateToken ListTokens RenewToken DeleteToken CreateAcls DeleteAcls UpdateQuotas
"""


def test_somebody_has_decided_about_each_method():
    assert {PATHS[name][1:] for name in UNARY.difference(NOT_READING.split())} == READING


async def test_read_only_changes_nothing_and_shows_no_password(start):
    api = await start({"odradek.http.api": "read-only", "ssl.key.password": "the-password"} | AUTHORIZER)
    node = api.node
    await begin(node, "x", "t")
    await call(node, {}, "SetGroupOffsets", G | {"positions": [START]})
    await call(node, {}, "CreateQueue", Q)
    await call(node, {}, "DescribeQueue", Q)  # a leader notes its epoch when it loads a queue, whoever asks

    def written():
        return [group.status().commit_index for group in (node.quorum.metadata, *node.quorum.shards)]

    before = written()
    for name, _, fields in ROWS:
        if name in NOT_READING.split():
            answer = await api.post(name, fields)
            assert answer.status == 403 and "odradek.http.api=read-write" in answer.message, name
        elif name in UNARY:
            await api.ok(name, fields)
            for new in ('"t"', '"new"'), ('"g"', '"new"'), ('"q"', '"new"'):
                await api.post(name, repr(fields).replace("'", '"').replace(*new))
    assert (await api.post("Metadata", {"topics": ["new"], "createTopics": True})).status == 403
    settings = str(
        await api.ok(
            "ListConfigs", {"resource": {"type": "CONFIG_RESOURCE_TYPE_NODE", "name": "1"}, "pageSize": 1000}
        )
    )
    assert "ssl.key.password" in settings and "the-password" not in settings
    assert written() == before


@pytest.mark.parametrize(
    ("address", "mode", "has_logins", "is_read_only"),
    [
        ("127.0.0.1", "auto", False, False),
        ("0.0.0.0", "auto", False, True),
        ("0.0.0.0", "read-write", False, False),
        ("0.0.0.0", "auto", True, False),
        ("127.0.0.1", "read-only", True, True),
    ],
)
async def test_the_address_and_the_logins_decide(start, with_logins, address, mode, has_logins, is_read_only):
    settings = {"odradek.http.listener": f"{address}:0", "odradek.http.api": mode}
    if has_logins:
        settings = (
            with_logins | settings | {"listener.name.http.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512"}
        )
    api = (await start(settings)).with_headers(authorization=basic("root"))
    assert (await api.ok("/console/session"))["readOnly"] is is_read_only
    assert (await api.post("CreateTopic", {"name": "t"})).status == (403 if is_read_only else 200)
    said = api.server.http_access
    assert ("but not write" if is_read_only else "write and delete") in said
    assert ("every user with a login" if has_logins else "without a login") in said


@pytest.mark.parametrize(
    ("local", "peer", "is_admitted"),
    [
        ("127.0.0.1", "127.0.0.1", True),
        ("::ffff:127.0.0.1", "::ffff:127.0.0.1", True),
        ("192.0.2.1", "192.0.2.2", False),
        ("127.0.0.1", "192.0.2.2", False),
        ("192.0.2.1", "127.0.0.6", False),
    ],
)
def test_both_ends_of_a_connection_without_a_login_must_be_loopback(local, peer, is_admitted):
    request = Request({"type": "http", "headers": [], "server": (local, 1), "state": {"peer_host": peer}})
    with nullcontext() if is_admitted else pytest.raises(StatusError):
        policy.check_origin(SimpleNamespace(is_for_this_machine=True), request)


@pytest.mark.parametrize(
    ("mode", "status"), [("auto", 403), pytest.param("read-only", 200, marks=pytest.mark.ci)]
)
async def test_another_machine_gets_only_metrics_and_health_unless_a_mode_is_set(start, mode, status):
    api = await start({"odradek.http.listener": "0.0.0.0:0", "odradek.http.api": mode})
    api = api.with_headers(x_forwarded_for="192.0.2.2")
    answers = [await api.post("ListTopics"), await api.post("/console/findings")]
    answers += [await api.send("GET", path) for path in ("/api/queues", "/subjects")]
    assert {one.status for one in answers} == {status}
    assert ("odradek.http.api" in (await api.ok("/console/session"))["refusal"]) == (status == 403)
    assert {(await api.send("GET", path)).status for path in ("/metrics", "/healthz/ready")} == {200}


@pytest.mark.parametrize(("mode", "status"), [("auto", 403), ("read-only", 200)])
async def test_an_open_metrics_port_is_no_way_around_the_logins(start, ca, mode, status):
    settings = secured(ca) | {"odradek.http.api": mode}
    settings["listener.security.protocol.map"] = (
        "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,GRPC:SASL_SSL,HTTP:PLAINTEXT"
    )
    api = await start(settings, grpc=True)
    assert (await api.post("ListTopics")).status == status
    assert ("only metrics" in api.server.http_access) == (status == 403)
    session = await api.ok("/console/session")
    assert ("odradek.http.api" in session["refusal"]) == (session["principal"] is None) == (status == 403)
    assert (await api.send("GET", "/metrics")).status == 200


async def test_off_leaves_only_metrics_and_health(start):
    api = await start({"odradek.http.api": "off"})
    for path in "/", "/openapi.json", "/console/app.js":
        answer = await api.send("GET", path)
        assert answer.status == 404 and b"odradek.http.api=off" in answer.body
    assert {(await api.post(name)).status for name in ("ListTopics", "/console/session")} == {405}
    assert (await api.send("GET", "/metrics")).status == 200


async def set_client_auth(api, listener, value):
    resource = {"type": "CONFIG_RESOURCE_TYPE_NODE", "name": "1"}
    changes = [{"name": f"listener.name.{listener}.ssl.client.auth", "value": value}]
    await call(api.node, {}, "UpdateConfigs", {"resource": resource, "changes": changes})


async def test_certificates_count_as_logins_while_they_are_required(start, ca):
    settings = secured(ca, "SSL") | {"odradek.http.listener": "0.0.0.0:0", "ssl.client.auth": "required"}
    api = await start(settings, ca.client_context())
    await set_client_auth(api, "http", "none")
    await until(lambda: api.node.certificates.of("HTTP").client_auth == "none")
    assert (await api.post("CreateTopic", {"name": "t"})).status == 403


async def test_certificates_that_are_required_later_close_an_open_port(start, ca):
    protocols = {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,GRPC:SSL,HTTP:PLAINTEXT"
    }
    api = await start(secured(ca) | protocols, grpc=True)
    await api.ok("ListTopics")
    await set_client_auth(api, "grpc", "required")
    assert (await api.post("ListTopics")).status == 403
