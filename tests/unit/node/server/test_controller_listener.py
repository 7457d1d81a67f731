"""Controllers in the test's process, with Raft's real transport behind their listeners."""

import asyncio
import socket

import pytest
from tests.support.in_process.controllers import Controllers
from tests.support.processes.servers import HOST
from tests.support.security.pki import Authority
from tests.support.waiting import until

from odradek.node.config import ConfigError
from odradek.node.net.peer import PeerUnavailableError
from odradek.node.quorum.quorum import LocalQuorum
from odradek.node.server import controller_listener, dynamic_quorum
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.api_versions import ApiVersionsRequest
from odradek.proto.kafka.messages.between_nodes import OpenRaftStreamRequest, OpenRaftStreamResponse
from odradek.proto.kafka.messages.cluster import (
    DescribeClusterRequest,
    UnregisterControllerRequest,
    UpdateFeaturesRequest,
)
from odradek.proto.kafka.messages.metadata import MetadataRequest
from odradek.proto.kafka.messages.raft import UpdateRaftVoterRequest

AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}


@pytest.fixture
async def controllers(tmp_path):
    async with Controllers(tmp_path) as controllers:
        yield controllers


async def test_the_listener_serves_what_controllers_serve(controllers):
    await controllers.launch(1, controllers.voters(1) | {"max.connections": 0})
    keys = {one.api_key for one in (await controllers.ask(1, ApiVersionsRequest(), 0)).api_keys}
    assert {ApiKey.CREATE_TOPICS, ApiKey.DESCRIBE_CONFIGS, ApiKey.BROKER_HEARTBEAT, ApiKey.ENVELOPE} <= keys
    assert not keys & {ApiKey.METADATA, ApiKey.PRODUCE, ApiKey.JOIN_GROUP, ApiKey.OPEN_RAFT_STREAM}
    with pytest.raises(PeerUnavailableError, match="closed by the other node"):
        await controllers.ask(1, MetadataRequest(), 12)
    brokers = await controllers.ask(1, DescribeClusterRequest(endpoint_type=1), 2)
    assert brokers.error_code == ErrorCode.MISMATCHED_ENDPOINT_TYPE
    assert await controllers.described(1) == (1, {1: controllers.ports[1]})


async def test_voters_are_described_before_the_election_and_after(controllers):
    ports = {number: controllers.ports[number] for number in (1, 2)}
    first = controllers.launch(1, controllers.voters(1, 2))
    await until(lambda: controllers.servers[1]._quorum.groups)
    assert await controllers.described(1) == (-1, ports)
    await asyncio.gather(first, controllers.launch(2, controllers.voters(1, 2)))
    assert await controllers.described(1) == await controllers.described(2) == (1, ports)


async def test_an_address_that_is_taken_is_named(controllers):
    port = controllers.ports[1]
    with (
        socket.create_server((HOST, port)),
        pytest.raises(ConfigError, match=f"cannot listen on {HOST}:{port}"),
    ):
        await controllers.launch(1, controllers.voters(1))


def secured(authority, protocol, name):
    """The settings of a node whose principal is User:NAME. Only `node` is a super user."""
    if protocol == "PLAINTEXT":
        return AUTHORIZER | {"super.users": "User:ANONYMOUS" if name == "node" else "User:node"}
    login = f'username="{name}" password="secret" user_node="secret" user_stranger="secret"'
    return {
        **authority.node_properties(authority.issue(f"CN={name}")),
        **AUTHORIZER,
        "super.users": "User:node",
        "ssl.client.auth": "required",
        "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.controller.plain.sasl.jaas.config": "org.apache.kafka.common.security.plain.PlainLoginModule"
        f" required {login};",
    }


@pytest.mark.parametrize(
    "protocol",
    [
        pytest.param("SSL", marks=pytest.mark.ci),
        pytest.param("SASL_PLAINTEXT", marks=pytest.mark.ci),
        "SASL_SSL",
    ],
)
async def test_secured_controllers_found_a_cluster(controllers, tmp_path, protocol):
    settings = secured(Authority(tmp_path), protocol, "node") | controllers.bootstrap(1, 2)
    await asyncio.gather(*(controllers.launch(number, settings, protocol) for number in (1, 2)))
    first, second = (node._node.image for node in controllers.servers.values())
    assert first.cluster_id == second.cluster_id != ""


@pytest.mark.ci
@pytest.mark.parametrize("protocol", ["PLAINTEXT", "SSL", "SASL_PLAINTEXT"])
async def test_both_nodes_say_why_a_stranger_is_refused(controllers, tmp_path, caplog, protocol):
    authority = Authority(tmp_path)
    for number, name in ((1, "node"), (2, "stranger")):
        controllers.launch(number, secured(authority, protocol, name) | controllers.voters(1, 2), protocol)

    def told(words):
        return any(words in line and "super.users" in line for line in caplog.messages)

    await until(lambda: told(f"connection from {HOST}:") and told("rejects the connection of this node"))
    assert not any(start.done() for start in controllers.starts.values())


async def test_a_controller_that_seeks_the_quorum_is_told_its_principal(
    controllers, tmp_path, caplog, monkeypatch
):
    monkeypatch.setattr(dynamic_quorum, "_QUIET_S", 0)
    settings = secured(Authority(tmp_path), "SASL_PLAINTEXT", "stranger") | controllers.bootstrap(1, 2)
    for number in 1, 2:
        controllers.launch(number, settings, "SASL_PLAINTEXT")
    await until(lambda: "only super.users, which lacks 'User:stranger'" in caplog.text)


async def test_a_controller_that_knows_no_frames_is_called_too_old_in_both_directions(
    controllers, caplog, monkeypatch
):
    await controllers.launch(1, controllers.voters(1))
    assert (await controllers.ask(1, OpenRaftStreamRequest(), 0)).error_code
    assert "the caller runs a release that is too old" in caplog.text
    monkeypatch.setattr(controller_listener, "OpenRaftStreamResponse", lambda **_: OpenRaftStreamResponse())
    with pytest.raises(PermissionError, match=r"too old .* stop all nodes"):
        await controllers.servers[1]._quorum.connections.open((HOST, controllers.ports[1]))


async def test_a_controller_that_only_the_acls_let_in_is_named(controllers, caplog):
    settings = AUTHORIZER | {"allow.everyone.if.no.acl.found": "true"}
    await controllers.launch(1, settings | controllers.voters(1))
    assert not (await controllers.ask(1, OpenRaftStreamRequest(uses_frames=True), 0)).error_code
    assert "connects as 'User:ANONYMOUS', which is not in super.users" in caplog.text


async def test_an_observer_registers_keeps_its_id_and_is_unregistered(controllers, caplog):
    async def unregister(node_id):
        return (await controllers.ask(1, UnregisterControllerRequest(controller_id=node_id), 0)).error_code

    await controllers.launch(1, controllers.voters(1))
    await controllers.launch(2, controllers.bootstrap(1))
    assert await controllers.described(1) == (1, {number: controllers.ports[number] for number in (1, 2)})
    assert "rejec" not in caplog.text
    for node_id, host, error in (
        (1, HOST, ErrorCode.DUPLICATE_VOTER),
        (2, HOST, ErrorCode.DUPLICATE_VOTER),
        (3, "a,b", ErrorCode.INVALID_REQUEST),
    ):
        listener = UpdateRaftVoterRequest.Listener(name="CONTROLLER", host=host, port=controllers.ports[3])
        request = UpdateRaftVoterRequest(
            cluster_id=None, voter_id=node_id, voter_directory_id=b"d" * 16, listeners=[listener]
        )
        assert (await controllers.ask(1, request, 0)).error_code == error
    await controllers.stop(2)
    assert await unregister(1) == ErrorCode.INVALID_REQUEST
    assert [await unregister(2), await unregister(2)] == [0, ErrorCode.CONTROLLER_ID_NOT_REGISTERED]
    quorum = controllers.servers[1]._quorum
    assert quorum.metadata.membership.members == quorum.peers.addresses.keys() == {1}


@pytest.mark.ci
@pytest.mark.parametrize(
    ("servers", "settings", "reason"),
    [
        ((2, 3), {}, "use the same setting on all"),
        ((1, 2, 3), {"node.id": 1}, "two of them have the same node.id"),
    ],
)
async def test_nodes_that_disagree_found_no_cluster(
    controllers, caplog, monkeypatch, servers, settings, reason
):
    monkeypatch.setattr("odradek.node.server.dynamic_quorum._QUIET_S", 0)
    for number in (1, 2):
        controllers.launch(number, controllers.bootstrap(1, 2, 3))
    controllers.launch(3, controllers.bootstrap(*servers) | settings)
    await until(lambda: reason in caplog.text)
    assert not any(node._node.image.cluster_id for node in controllers.servers.values())


@pytest.mark.ci
async def test_controllers_of_other_clusters_are_named(controllers, caplog):
    same_id = {"odradek.cluster.id": "MkU3OEVBNTcwNTJENDM2Qg"}
    for number in (1, 2):
        await controllers.launch(number, controllers.bootstrap(number) | same_id)
    await controllers.stop(2)
    await controllers.launch(2, controllers.bootstrap(1, 2))
    await until(lambda: "where node 1 belongs to another cluster" in caplog.text)
    with pytest.raises(ConfigError, match="names controllers of cluster MkU3OEVBNTcwNTJENDM2Qg"):
        await controllers.launch(
            3, controllers.bootstrap(1) | {"odradek.cluster.id": "AkU3OEVBNTcwNTJENDM2Qg"}
        )


async def test_a_feature_waits_for_a_controller_that_is_no_broker(controllers):
    await controllers.launch(1, controllers.voters(1))
    await controllers.launch(2, controllers.bootstrap(1))
    await controllers.stop(2)
    update = UpdateFeaturesRequest.FeatureUpdateKey(
        feature="kraft.version", max_version_level=1, upgrade_type=1
    )
    request = UpdateFeaturesRequest(timeout_ms=20_000, feature_updates=[update])
    assert (await controllers.ask(1, request, 2)).error_code == ErrorCode.NONE, "every release has this one"
    update.feature, update.upgrade_type = "transaction.version", 2
    assert "Controller 2 does not answer" in (await controllers.ask(1, request, 2)).error_message
    await controllers.launch(2, controllers.bootstrap(1))
    assert (await controllers.ask(1, request, 2)).error_code == ErrorCode.NONE


async def test_a_controller_that_is_reading_its_log_does_not_pass_for_an_empty_one(
    controllers, monkeypatch, caplog
):
    may_go_on, start = asyncio.Event(), LocalQuorum.start

    async def slow_start(quorum, folder):
        if quorum is controllers.servers[1]._quorum:
            await may_go_on.wait()
        await start(quorum, folder)

    monkeypatch.setattr(LocalQuorum, "start", slow_start)
    monkeypatch.setattr(dynamic_quorum, "_QUIET_S", 0)
    starts = [controllers.launch(number, controllers.bootstrap(1, 2)) for number in (1, 2)]
    await until(lambda: "it is still reading its metadata" in caplog.text)
    may_go_on.set()
    await asyncio.gather(*starts)
    assert not [record for record in caplog.records if record.levelname == "ERROR"]
