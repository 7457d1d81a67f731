"""A Consume stream in a group: what a rebalance waits for, and when the member leaves."""

from asyncio import sleep, wait_for

import pytest
from tests.support.in_process.stream_node import on_node, settle

from odradek.node.gateway.consume.classic_membership import heartbeat_delay_s
from odradek.node.gateway.consume.service import RECONNECT_GRACE_S
from odradek.proto.kafka.errors import ErrorCode

E = ErrorCode
HEARTBEAT_S = 3.4


async def revoking(node, values=(b"a", b"b"), **settings):
    """A member that has acknowledged none of these records when a member with another topic joins."""
    for value in values:
        await node.write(0, value)
    client = await node.subscribe(group_id="g", **settings)
    await node.subscribe(["other"], group_id="g", **settings)
    await sleep(HEARTBEAT_S)
    assert client.responses[-1].revoking.wait_ms == settings.get("rebalance_timeout_ms", 60_000)
    return client


def generations(client):
    return [one.generation for one in client.events("assigned")]


@on_node
async def test_a_rebalance_waits_its_whole_timeout_and_delivers_nothing_meanwhile(node):
    client = await revoking(node, rebalance_timeout_ms=5_000)
    await node.write(0, b"c")
    await sleep(4)
    await client.acknowledge(0)
    assert (generations(client), client.offsets()) == ([1], [0, 1])
    await sleep(2)
    assert (generations(client), client.offsets()) == ([1, 2], [0, 1, 2])


@pytest.mark.parametrize(("values", "explicit_release"), [([b"a"], False), ([], True)])
@on_node
async def test_a_release_of_this_generation_ends_the_wait(node, values, explicit_release):
    client = await revoking(node, values, explicit_release=explicit_release)
    await client.send(release={"generation": 0})
    await client.seek(1, offset=0)
    assert client.events("seeked") and generations(client) == [1]
    await client.send(release={"generation": 1})
    assert generations(client) == [1, 2]


@on_node
async def test_a_commit_before_the_release_ends_before_the_join(node):
    client = await revoking(node, explicit_release=True)
    async with node.holding("OffsetCommit"):
        await client.commit(1)
        await client.send(release={"generation": 1})
        assert generations(client) == [1]
    assert generations(client) == [1, 2]


@on_node
async def test_commits_are_answered_while_the_join_waits(node):
    client = await revoking(node)
    async with node.holding("JoinGroup"):
        await client.acknowledge(1)
        await client.commit(2)
        assert client.events("committed") and generations(client) == [1]


@on_node
async def test_after_a_missed_generation_it_starts_at_the_committed_offset(node):
    await node.write(0, b"a", b"b", b"c")
    client = await node.subscribe(group_id="g", rebalance_timeout_ms=1)
    await client.commit(1)
    node.errors["Heartbeat"] = [E.REBALANCE_IN_PROGRESS]
    node.errors["SyncGroup"] = [("done", E.NOT_COORDINATOR)]
    await sleep(HEARTBEAT_S + 1)
    assert (generations(client), client.offsets()) == ([1, 3], [0, 1, 2, 1, 2])


@pytest.mark.parametrize("unheard", [E.NOT_COORDINATOR, E.COORDINATOR_LOAD_IN_PROGRESS, ConnectionError()])
@on_node
async def test_an_unanswered_heartbeat_is_repeated_soon(node, unheard):
    """A node that was frozen finds its connections closed, and learns with its second try that its member is lost."""
    await node.write(0, b"a")
    client = await node.subscribe(group_id="g", instance_id="i")
    node.errors["Heartbeat"] = [unheard, E.UNKNOWN_MEMBER_ID]
    await sleep(HEARTBEAT_S + 0.2)
    assert client.offsets() == [0, 0] and not client.events("revoking")


def test_the_pause_between_heartbeats_grows_up_to_a_third_of_the_session():
    assert [heartbeat_delay_s(9_000, missed) for missed in (0, 1, 2, 5, 6, 10**6)] == [3, 0.1, 0.2, 1.6, 3, 3]
    assert heartbeat_delay_s(150, 1) == 0.05


@on_node
async def test_a_topic_that_is_created_during_the_join_is_noticed(node):
    async with node.holding("JoinGroup"):
        client = await node.subscribe([], topic_pattern="t.?", group_id="g", instance_id="i")
        await node.create("t2", 1)
        await node.create("t22", 1)
    assert {one.topic for one in client.events("assigned")[-1].partitions} == {"t", "t2"}


@pytest.mark.ci
@pytest.mark.parametrize(
    ("away", "later", "counts"), [("x", "y", [2]), ("u", "y", [2, 3]), ("x", "u", [2, 3])]
)
@on_node
async def test_a_static_leader_that_comes_back_notices_new_partitions(node, away, later, counts):
    first = await node.subscribe(["t", "u"], group_id="g", instance_id="i")
    await first.ending(OSError())
    await node.create(away, 1)
    second = await node.subscribe(["t", "u"], group_id="g", instance_id="i")
    await node.create(later, 1)
    assert [len(one.partitions) for one in second.events("assigned")] == counts


@pytest.mark.parametrize(("error", "has_ids"), [(None, [True]), (E.FENCED_INSTANCE_ID, [])])
@on_node
async def test_a_member_whose_stream_broke_during_the_join_leaves_unless_it_was_fenced(node, error, has_ids):
    node.errors["JoinGroup"] = [error]
    async with node.holding("JoinGroup"):
        client = await node.subscribe(group_id="g", instance_id="i")
        client.task.cancel()
        await settle()
    await sleep(RECONNECT_GRACE_S)
    assert [bool(one.members[0].member_id) for one in node.sent["LeaveGroup"]] == has_ids


@pytest.mark.parametrize(
    ("api", "error", "leaves"), [("Heartbeat", E.FENCED_INSTANCE_ID, 0), ("Fetch", E.CORRUPT_MESSAGE, 1)]
)
@on_node
async def test_a_member_that_fails_leaves_unless_it_was_fenced(node, api, error, leaves):
    node.errors[api] = [error]
    client = await node.subscribe(group_id="g", instance_id="i")
    assert await client.ending() == error.name and len(node.sent["LeaveGroup"]) == leaves


@on_node
async def test_a_node_that_stops_ends_all_streams_at_once_and_their_members_stay(node):
    broken = await node.subscribe(group_id="g", instance_id="i")
    assert await broken.ending(OSError()) == "NETWORK_EXCEPTION"
    client = await node.subscribe(group_id="h")
    await wait_for(node.services.consume.stop(), RECONNECT_GRACE_S / 2)
    late = await node.subscribe()
    assert await client.ending() == await late.ending() == "BROKER_NOT_AVAILABLE"
    assert not node.sent["LeaveGroup"]


@on_node
async def test_the_late_join_of_a_dropped_stream_does_not_fence_the_next_one(node):
    router = node.services.router
    attempt = router.attempt

    async def delayed(*arguments):
        router.attempt = attempt
        await sleep(0.5)
        return await attempt(*arguments)

    router.attempt = delayed
    dropped = await node.subscribe(group_id="g", instance_id="i")
    dropped.task.cancel()
    reopened = await node.subscribe(group_id="g", instance_id="i")
    await sleep(RECONNECT_GRACE_S + HEARTBEAT_S)
    assert not reopened.task.done() and len(reopened.events("assigned")) == 1


@pytest.mark.parametrize("unanswered", ["Heartbeat", "JoinGroup"])
@on_node
async def test_a_member_that_has_replaced_itself_is_not_fenced_while_the_coordinator_moves(node, unanswered):
    await node.write(0, b"a")
    client = await node.subscribe(group_id="g", instance_id="i", exactly_once=True)
    node.errors["Heartbeat"] = [E.UNKNOWN_MEMBER_ID]
    node.errors[unanswered] += [("done", E.NOT_COORDINATOR)] * (3 if unanswered == "Heartbeat" else 100)
    async with node.holding("SyncGroup"):
        await sleep(HEARTBEAT_S)
        await client.send(transact={"inputs": [{"topic": "t", "first_offset": 0, "last_offset": 0}]})
        assert await client.ending() == "ILLEGAL_GENERATION"
    assert len(node.sent["TxnOffsetCommit"]) == 1
