"""Which passwords count at a controller that starts, on controllers in the test's process that log in with SCRAM."""

import asyncio
import shutil
from unittest.mock import Mock

import pytest
from tests.support.in_process.controllers import ScramControllers
from tests.support.security.sasl_client import SHA256, deletion, upsertion
from tests.support.waiting import until

from odradek.node.config import ConfigError
from odradek.node.metadata.image import EMPTY_IMAGE
from odradek.node.metadata.tables import ScramRecord
from odradek.node.quorum.quorum import LocalQuorum
from odradek.node.security.authentication.scram_users import ScramUsers
from odradek.proto.kafka.codec import decode_exactly
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.api_versions import ApiVersionsRequest
from odradek.proto.kafka.messages.between_nodes import (
    FindQuorumRequest,
    OpenRaftStreamRequest,
    PollControllerRequest,
)
from odradek.proto.kafka.messages.delegation_tokens import DescribeDelegationTokenRequest
from odradek.proto.kafka.messages.scram import AlterUserScramCredentialsRequest as Alter
from odradek.raft.group import RaftGroup


@pytest.fixture
async def cluster(tmp_path):
    async with ScramControllers(tmp_path) as controllers:
        yield controllers


@pytest.mark.ci
async def test_a_controller_without_a_quorum_refuses_the_passwords_that_it_has_seen_replaced(cluster):
    await asyncio.gather(*cluster.boot(1, 2, voters=(1, 2)))
    await cluster.alter(deletions=[deletion("gone")], upsertions=[upsertion("admin"), upsertion("node")])
    await asyncio.gather(cluster.stop(1), cluster.stop(2))
    for number in 1, 2:
        if number == 2:
            await cluster.stop(1)
        (second,) = cluster.boot(number, voters=(1, 2), password="new")
        await until(lambda number=number: cluster.servers[number]._quorum.groups)
        await until(cluster.servers[number]._quorum.has_applied_log)
        tried = ("admin", "first"), ("gone", "first"), ("node", "first"), ("admin", "new"), ("node", "new")
        assert [(await cluster.login(number, *one))[0] for one in tried] == [
            *[E.NETWORK_EXCEPTION] * 3,
            *[E.NONE] * 2,
        ]
    await asyncio.gather(second, *cluster.boot(1, voters=(1, 2), password="new"))
    assert (await cluster.login(2, "admin", "first"))[0] == E.SASL_AUTHENTICATION_FAILED


async def test_no_password_counts_before_the_controller_has_read_its_log(cluster, monkeypatch):
    is_reading = asyncio.Event()

    async def read_for_ever(*_):
        is_reading.set()
        await asyncio.Event().wait()

    monkeypatch.setattr(LocalQuorum, "start", read_for_ever)
    cluster.boot(1)
    await is_reading.wait()
    assert (await cluster.login(1, "admin", "first"))[0] == E.NETWORK_EXCEPTION


async def test_no_password_counts_before_the_controller_has_applied_its_log(cluster, monkeypatch):
    await asyncio.gather(*cluster.boot(1, 2, voters=(1, 2)))
    await cluster.alter(upsertions=[upsertion("admin")])
    await asyncio.gather(cluster.stop(1), cluster.stop(2))
    monkeypatch.setattr(RaftGroup, "load", lambda *_, **__: None)
    cluster.boot(1, voters=(1, 2))
    await until(lambda: cluster.servers[1]._quorum.groups)
    assert (await cluster.login(1, "admin", "first"))[0] == E.NETWORK_EXCEPTION


@pytest.mark.ci
@pytest.mark.parametrize("disk", ["outdated", "empty"])
async def test_a_session_with_an_old_password_changes_nothing_and_ends_with_the_quorum(cluster, disk):
    await asyncio.gather(*cluster.boot(1, 2, 3))
    await until(lambda: cluster.servers[3]._node.image.scram)
    await cluster.stop(3)
    await cluster.alter(deletions=[deletion("gone")], upsertions=[upsertion("admin"), upsertion("node")])
    await asyncio.gather(cluster.stop(1), cluster.stop(2))
    if disk == "empty":
        shutil.rmtree(cluster.folder / "metadata3")
        shutil.rmtree(cluster.folder / "3", ignore_errors=True)
    (third,) = cluster.boot(3, password="new")
    await until(lambda: cluster.servers[3]._quorum.groups)
    await until(cluster.servers[3]._quorum.has_applied_log)
    sessions = [await cluster.login(3, user, "first") for user in ("admin", "gone", "same")]
    assert {error for error, _ in sessions} == {E.NONE}
    changed, deleted, same = (client for _, client in sessions)
    told = await changed.ask(FindQuorumRequest(), 0)
    assert decode_exactly(ScramRecord, 0, told.own_user) == ScramRecord(user="node")
    lasting = Alter(upsertions=[upsertion("mine")]), DescribeDelegationTokenRequest()
    for login, requests in (
        (("admin", "first"), (*lasting, OpenRaftStreamRequest(uses_frames=True), PollControllerRequest())),
        (("node", "new"), lasting),
    ):
        for request in requests:
            version = int(isinstance(request, DescribeDelegationTokenRequest))
            assert await (await cluster.login(3, *login))[1].ask(request, version) is None, request
    await asyncio.gather(third, *cluster.boot(1, 2, password="new"))
    assert [await client.read() for client in (changed, deleted)] == [None] * 2
    assert (await same.ask(ApiVersionsRequest())).error_code == E.NONE


@pytest.mark.ci
async def test_a_raft_stream_with_the_outdated_password_of_the_node_itself_ends_with_the_quorum(cluster):
    (first,) = cluster.boot(1, voters=(1, 2), password="outdated")
    await until(lambda: cluster.servers[1]._quorum.groups)
    _, raft = await cluster.login(1, "node", "outdated")
    assert (await raft.ask(OpenRaftStreamRequest(uses_frames=True), 0)).error_code == E.NONE
    cluster.boot(2, voters=(1, 2), password="outdated")
    await until(lambda: first.done() or cluster.servers[1]._node.authenticator.users.are_known)
    async with asyncio.timeout(5):  # a silent connection of Raft would be closed after 10 s anyway
        assert await raft.read() is None


@pytest.mark.ci
async def test_a_controller_learns_the_users_that_the_others_got_while_it_was_down(cluster):
    before, after = {1: "admin", 2: "gone"}, {1: "admin", 2: "created"}
    await asyncio.gather(*cluster.boot(3), *(cluster.boot(one, user=before[one])[0] for one in before))
    await until(lambda: cluster.servers[3]._node.image.scram)
    await cluster.stop(3)
    await cluster.alter(upsertions=[upsertion(user) for user in after.values()])
    await asyncio.gather(cluster.stop(1), cluster.stop(2))
    async with asyncio.timeout(30):
        await asyncio.gather(*(cluster.boot(one, user=after[one], password="new")[0] for one in after))
        await asyncio.gather(*cluster.boot(3))
        await until(lambda: all(len(node._quorum.peers.reachable) == 3 for node in cluster.servers.values()))


@pytest.mark.ci
async def test_controllers_recover_the_user_with_which_they_log_in_to_each_other(cluster):
    await asyncio.gather(*cluster.boot(1, 2, voters=(1, 2)))
    await cluster.alter(deletions=[deletion("node")])
    await asyncio.gather(cluster.stop(1), cluster.stop(2))
    users = "SCRAM-SHA-256=[name=node,password=first],SCRAM-SHA-256=[name=admin,password=temporary]"
    recovery = {"odradek.scram.recovery.users": users}
    audit = cluster.folder / "audit.log"
    await asyncio.gather(
        *cluster.boot(1, 2, voters=(1, 2), more=recovery | {"odradek.audit.log": str(audit)})
    )
    await until(lambda: '"upsertions": {"name": "node"' in audit.read_text())
    assert all("node" in node._node.image.scram for node in cluster.servers.values())
    await cluster.alter(upsertions=[upsertion("node")])
    await until(lambda: len({node._node.image.applied_index for node in cluster.servers.values()}) == 1)
    for number in 1, 2:
        assert (await cluster.login(number, "node", "new"))[0] == E.NONE


@pytest.mark.ci
async def test_a_forgotten_recovery_setting_does_not_bring_its_password_back(cluster):
    async def boot_with(password):
        recovery = {"odradek.scram.recovery.users": f"SCRAM-SHA-256=[name=admin,password={password}]"}
        await asyncio.gather(*cluster.boot(1, voters=(1,), more=recovery))

    await boot_with("temporary")
    await cluster.stop(1)
    await boot_with("temporary")
    await cluster.alter(upsertions=[upsertion("admin")])
    await cluster.stop(1)
    with pytest.raises(ConfigError, match="would bring back a password of admin"):
        await boot_with("temporary")
    await boot_with("another")
    assert (await cluster.login(1, "admin", "another"))[0] == E.NONE


def test_recovery_needs_a_controller(caplog):
    settings = {"odradek.scram.recovery.users": "SCRAM-SHA-256=[name=admin,password=mine]"}
    config = Mock(is_controller=False, value=settings.get)
    users = ScramUsers(config, Mock(image=EMPTY_IMAGE))
    assert users.find("admin", SHA256) is None and "counts only on a controller" in caplog.text


async def test_recovery_needs_the_password_itself(cluster):
    recovery = {
        "odradek.scram.recovery.users": "SCRAM-SHA-256=[name=a,salt=c2FsdA==,saltedpassword=c2FsdA==]"
    }
    with pytest.raises(ConfigError, match=r"recovery\.users: expected password"):
        cluster.boot(1, more=recovery)
