"""A Consume stream with the consumer protocol: what moves, what is committed, and how it shares a group."""

from asyncio import sleep
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from tests.support.in_process.stream_node import Client, on_node, settle

from odradek.node.api.kafka.handlers import offsets as offset_handlers
from odradek.node.gateway.consume.progress import ConsumeProgress
from odradek.node.gateway.consume.service import RECONNECT_GRACE_S
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.classic_group import LeaveGroupRequest
from odradek.proto.kafka.messages.cluster import UpdateFeaturesRequest
from odradek.proto.kafka.messages.offsets import OffsetFetchRequest
from odradek.proto.kafka.messages.topics import CreatePartitionsRequest, DeleteTopicsRequest
from odradek.v1 import record_service_pb2 as pb

E = ErrorCode
BEAT = "ConsumerGroupHeartbeat"
HEARTBEAT_S, SESSION_S = 5.1, 45
SETTLED_S = 3 * HEARTBEAT_S
NEW, CLASSIC = pb.GROUP_PROTOCOL_CONSUMER, pb.GROUP_PROTOCOL_CLASSIC


async def member(node, topics=("t",), group_protocol=NEW, **settings):
    client = await node.subscribe(topics, group_id="g", group_protocol=group_protocol, **settings)
    await sleep(0.3)
    return client


async def ask(node, request):
    router = node.services.router
    response = await router.send(router.own, request, after(5))
    await settle()
    return response


async def committed(node):
    request = OffsetFetchRequest(
        groups=[OffsetFetchRequest.OffsetFetchRequestGroup(group_id="g", topics=None)]
    )
    (group,) = (await ask(node, request)).groups
    return {one.partition_index: one.committed_offset for topic in group.topics for one in topic.partitions}


async def remove(node, client):
    """Removes the member as an administrator does."""
    identity = LeaveGroupRequest.MemberIdentity(member_id=client.events("assigned")[-1].member_id)
    response = await ask(node, LeaveGroupRequest(group_id="g", members=[identity]))
    assert not response.members[0].error_code


async def grow(node, count):
    topic = CreatePartitionsRequest.CreatePartitionsTopic(name="t", count=count, assignments=None)
    await ask(node, CreatePartitionsRequest(topics=[topic], timeout_ms=5_000))


async def create_again(node):
    topic = DeleteTopicsRequest.DeleteTopicState(name="t")
    await ask(node, DeleteTopicsRequest(topics=[topic], timeout_ms=5_000))
    await node.create("t", 2)


def assignments(client):
    return [[one.partition for one in event.partitions] for event in client.events("assigned")]


def place(partition, offset):
    return {"topic": "t", "partition": partition, "offset": offset}


def transact(partition, offset):
    return {"inputs": [{"topic": "t", "partition": partition, "first_offset": offset, "last_offset": offset}]}


async def revoking(node, **settings):
    """Two members, and the partition that the first keeps and the one that it must give up. It has a record of each."""
    await node.write(0, b"a")
    await node.write(1, b"a")
    first = await member(node, **settings)
    second = await member(node)
    await sleep(2 * HEARTBEAT_S)
    ((moving,),) = (one.partitions for one in first.events("revoking"))
    return first, second, 1 - moving.partition, moving.partition


# -- rebalances


@on_node
async def test_a_new_member_gets_its_partition_soon_after_the_release_and_then_slows_down(node):
    first = await member(node)
    await sleep(2 * HEARTBEAT_S)
    second = await member(node)
    while len(assignments(first)) < 2:
        assert not second.responses
        await sleep(0.1)
    await sleep(0.6)
    assert [len(one) for one in assignments(second)] == [1]
    await sleep(2 * HEARTBEAT_S)
    before = len(node.sent[BEAT])
    await sleep(2 * HEARTBEAT_S)
    assert len(node.sent[BEAT]) - before in (4, 5, 6)


@on_node
async def test_only_the_partition_that_moves_waits_and_is_committed_before_it_moves(node):
    first, second, kept, moving = await revoking(node, commit_interval_ms=3_600_000)
    await node.write(kept, b"b")
    await node.write(moving, b"b")
    assert (first.offsets(kept), first.offsets(moving), assignments(second)) == ([0, 1], [0], [[]])
    await first.send(acknowledge={"records": [place(moving, 0)]})
    assert assignments(first) == [[0, 1], [kept]]
    assert [one.partitions for one in node.sent[BEAT][-1].topic_partitions] == [[kept]]
    await sleep(HEARTBEAT_S)
    await node.write(kept, b"c")
    assert (first.offsets(kept), first.offsets(moving), second.offsets(moving)) == ([0, 1, 2], [0], [1])


@on_node
async def test_kept_partitions_are_read_while_the_last_commit_waits(node):
    first, second, kept, moving = await revoking(node)
    async with node.holding("OffsetCommit"):
        await first.send(acknowledge={"records": [place(moving, 0)]})
        await sleep(HEARTBEAT_S)
        await node.write(kept, b"b")
        assert (first.offsets(kept), assignments(second)) == ([0, 1], [[]])
    assert assignments(first)[-1] == [kept]


@on_node
async def test_kept_partitions_are_read_while_the_offset_of_a_new_one_is_looked_up(node):
    first, second, kept, moving = await revoking(node)
    await node.write(moving, b"b")
    await first.send(acknowledge={"records": [place(moving, 0)]})
    await second.ending(None)
    async with node.holding("OffsetFetch"):
        await sleep(HEARTBEAT_S + 1)
        await node.write(kept, b"b")
        assert (first.offsets(kept), assignments(first)[-1]) == ([0, 1], [kept])
    assert (first.offsets(kept), first.offsets(moving)) == ([0, 1], [0, 1])


@on_node
async def test_a_client_that_does_not_finish_loses_only_the_revoked_partition(node):
    first, second, kept, moving = await revoking(node, rebalance_timeout_ms=20_000)
    await sleep(20 + HEARTBEAT_S)
    assert (assignments(first), second.offsets(moving)) == ([[0, 1], [kept]], [0])
    await first.send(commit={"offsets": [place(moving, 1), place(kept, 1)]})
    assert [one.reason for one in first.events("committed")[0].partitions] == ["ILLEGAL_GENERATION", ""]


@on_node
async def test_a_stream_that_closes_while_it_revokes_commits_first(node):
    first, second, _, moving = await revoking(node, explicit_release=True, commit_interval_ms=3_600_000)
    await first.send(acknowledge={"records": [place(moving, 0)]})
    assert await first.ending(None) is None
    await sleep(SETTLED_S)
    assert (assignments(second)[-1], second.offsets(moving)) == ([0, 1], [])


@on_node
async def test_a_member_without_partitions_is_told_so(node):
    clients = [await member(node) for _ in range(3)]
    await sleep(SETTLED_S)
    assert sorted(assignments(one)[-1] for one in clients) == [[], [0], [1]]


@on_node
async def test_a_commit_succeeds_while_a_heartbeat_with_a_new_epoch_is_on_its_way(node):
    client = await member(node)
    await member(node, ["other"])
    await sleep(2)
    async with node.holding(BEAT):
        await sleep(HEARTBEAT_S)
        await client.commit(7)
    await sleep(HEARTBEAT_S)
    (assigned,) = client.events("assigned")
    epochs = [one.member_epoch for one in node.sent[BEAT] if one.member_id == assigned.member_id]
    assert epochs[-1] > assigned.generation
    assert not client.events("committed")[0].partitions[0].reason and await committed(node) == {0: 7}


@on_node
async def test_a_pattern_gets_new_topics_and_partitions_without_a_revocation(node):
    client = await member(node, [], topic_pattern="u.", explicit_release=True)
    await node.create("u1", 1)
    await sleep(2)
    await node.create("u2", 2)
    await sleep(2)
    assert assignments(client) == [[], [0], [0, 0, 1]] and not client.events("revoking")


@on_node
async def test_a_topic_that_is_created_again_is_read_from_its_start(node):
    await node.write(0, b"a")
    client = await member(node)
    await client.commit(1)
    async with node.holding(BEAT):
        await create_again(node)
    await sleep(SETTLED_S)
    await node.write(0, b"b", b"c")
    assert [one.value for one in client.records()] == [b"a", b"b", b"c"]


@pytest.mark.ci
@pytest.mark.parametrize("protocol", [NEW, CLASSIC])
@on_node
async def test_an_acknowledgement_is_not_committed_to_a_new_topic_of_the_same_name(node, protocol):
    await node.write(0, b"a")
    client = await member(node, group_protocol=protocol, commit_interval_ms=3_600_000)
    await create_again(node)
    await node.write(0, b"b", b"c")
    await sleep(HEARTBEAT_S)
    await client.send(acknowledge={"records": [place(0, 0)]})
    await sleep(SETTLED_S)
    assert [one.value for one in client.records()][-2:] == [b"b", b"c"]


@pytest.mark.ci
@pytest.mark.parametrize("group_id", ["g", ""])
@on_node
async def test_a_stream_that_misses_a_deletion_gives_up_the_old_topic_and_reads_the_new(node, group_id):
    await node.write(0, b"a", b"a")
    client = await node.subscribe(group_id=group_id)
    await sleep(0.3)
    await client.acknowledge(1)
    with patch.object(node.services.consume, "on_image"):  # the node applies both changes at once
        await create_again(node)
    node.services.consume.on_topics_changed({"t"})
    await sleep(1)
    await node.write(0, b"b")
    await client.acknowledge(0)
    await sleep(2)
    # Without the empty assignment, a client would keep its position and drop the first records as duplicates.
    assert (assignments(client), client.offsets()) == ([[0, 1], [], [0, 1]], [0, 1, 0])
    assert await committed(node) == ({0: 1} if group_id else {})


@pytest.mark.ci
@pytest.mark.parametrize("protocol", [NEW, CLASSIC])
@on_node
async def test_a_member_that_was_removed_while_its_topic_was_replaced_gives_the_old_topic_up(node, protocol):
    await node.write(0, b"a", b"a")
    client = await member(node, group_protocol=protocol)
    await remove(node, client)
    with patch.object(node.services.consume, "on_image"):
        await create_again(node)
    await sleep(SETTLED_S)
    await node.write(0, b"b")
    await sleep(1)
    assert (assignments(client), client.offsets()) == ([[0, 1], [], [0, 1]], [0, 1, 0])


@pytest.mark.ci
@on_node
async def test_a_stream_with_given_partitions_ends_if_their_topic_is_replaced(node):
    client = Client(node)
    await client.send(assign={"group_id": "g", "partitions": [{"topic": "t"}]}, credit=1)
    with patch.object(node.services.consume, "on_image"):
        await create_again(node)
    node.services.consume.on_topics_changed({"t"})
    assert await client.ending() == "UNKNOWN_TOPIC_OR_PARTITION"


@pytest.mark.ci
@pytest.mark.parametrize("exactly_once", [False, True])
@pytest.mark.parametrize("is_behind", [False, True])
@on_node
async def test_a_commit_or_transaction_for_a_deleted_topic_is_refused(
    node, monkeypatch, exactly_once, is_behind
):
    if is_behind:  # the stream's node has not learned of the deletion, but the coordinator has
        monkeypatch.setattr(ConsumeProgress, "is_of_deleted_topic", lambda *_: False)
    await node.write(0, b"a")
    client = await member(node, exactly_once=exactly_once)
    await create_again(node)
    await sleep(HEARTBEAT_S)
    await (client.send(transact=transact(0, 0)) if exactly_once else client.commit(1))
    await sleep(1)
    assert await committed(node) == {}
    if exactly_once:
        assert await client.ending() == "ILLEGAL_GENERATION"
    else:
        assert client.events("committed")[0].partitions[0].reason == "UNKNOWN_TOPIC_OR_PARTITION"


@pytest.mark.ci
@on_node
async def test_an_unknown_topic_in_a_commit_does_not_make_the_others_go_by_name(node, monkeypatch):
    monkeypatch.setattr(ConsumeProgress, "is_of_deleted_topic", lambda *_: False)
    client = Client(node)
    await client.send(assign={"group_id": "g", "partitions": [{"topic": "t"}]}, credit=1)
    with patch.object(node.services.consume, "on_image"):
        await create_again(node)
    await client.send(commit={"offsets": [place(1, 3), {"topic": "none", "offset": 1}, place(0, 2)]})
    await sleep(1)
    reasons = [one.reason for one in client.events("committed")[0].partitions]
    assert (reasons, await committed(node)) == (["", *["UNKNOWN_TOPIC_OR_PARTITION"] * 2], {1: 3})


@pytest.mark.ci
@pytest.mark.parametrize("is_behind_for_ever", [False, True])
@on_node
async def test_a_stream_waits_for_a_coordinator_that_does_not_know_its_topic(node, is_behind_for_ever):
    await node.write(0, b"a", b"b")
    client, fetch = await member(node), offset_handlers._fetch
    await client.commit(1)
    await client.ending(None)

    def behind(services, *arguments):
        image = SimpleNamespace(topic=lambda _: None, topics_by_id={})
        stale = SimpleNamespace(
            image=image, coordinators=services.coordinators, internal_topics=services.internal_topics
        )
        return fetch(stale, *arguments)

    with patch.object(offset_handlers, "_fetch", behind):
        client = await member(node)
        await sleep(20 if is_behind_for_ever else 2)
        assert client.offsets() == []
    await sleep(1)
    assert client.offsets() == ([] if is_behind_for_ever else [1])
    assert await client.ending(None) == ("COORDINATOR_NOT_AVAILABLE" if is_behind_for_ever else None)


# -- faults


@pytest.mark.ci
@pytest.mark.parametrize("instance_id", ["", "i"])
@pytest.mark.parametrize("error", [E.NOT_COORDINATOR, ("done", E.NOT_COORDINATOR), ConnectionError()])
@on_node
async def test_an_unanswered_heartbeat_is_repeated_and_nothing_is_lost(node, error, instance_id):
    node.errors[BEAT] = [error] * 2
    client = await member(node, instance_id=instance_id)
    await sleep(SETTLED_S)
    await grow(node, 3)
    node.errors[BEAT] = [error] * 2
    await grow(node, 4)
    await sleep(SETTLED_S)
    assert assignments(client)[0] == [0, 1] and assignments(client)[-1] == [0, 1, 2, 3]
    assert len({one.member_id for one in node.sent[BEAT]}) == 1


@pytest.mark.parametrize("instance_id", ["", "i"])
@pytest.mark.parametrize("error", [E.FENCED_MEMBER_EPOCH, None])
@on_node
async def test_a_fenced_member_commits_nothing_and_starts_again(node, error, instance_id):
    await node.write(0, b"a")
    client = await member(node, instance_id=instance_id, commit_interval_ms=3_600_000)
    await client.acknowledge(0)
    if error:
        node.errors[BEAT] = [error]
    else:
        await remove(node, client)
    await sleep(SETTLED_S)
    assert (assignments(client), client.offsets()) == ([[0, 1], [], [0, 1]], [0, 0])
    assert not node.sent["OffsetCommit"] and not client.events("revoking")
    assert client.events("assigned")[0].member_id != client.events("assigned")[2].member_id


@on_node
async def test_a_member_without_a_coordinator_stops_reading_before_its_session_ends(node):
    client = await member(node)
    node.errors[BEAT] = [E.NOT_COORDINATOR] * 10_000
    await sleep(SESSION_S - 1)
    await node.write(0, b"a")
    await sleep(0.7)
    await node.write(0, b"b")
    assert (assignments(client), client.offsets()) == ([[0, 1], []], [0])
    assert await client.ending() == "COORDINATOR_NOT_AVAILABLE"


@on_node
async def test_a_client_that_does_not_read_is_fenced_and_stays_out(node):
    stalled = await member(node, rebalance_timeout_ms=1)
    stalled.reading.clear()
    await node.write(0, b"a")
    healthy = await member(node)
    await sleep(SESSION_S)
    assert assignments(healthy)[-1] == [0, 1] and not healthy.events("revoking")
    stalled.reading.set()
    await settle()
    assert assignments(stalled)[1] == []


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (E.GROUP_ID_NOT_FOUND, "INCONSISTENT_GROUP_PROTOCOL"),
        (E.GROUP_MAX_SIZE_REACHED, "GROUP_MAX_SIZE_REACHED"),
        (E.TOPIC_AUTHORIZATION_FAILED, "TOPIC_AUTHORIZATION_FAILED"),
    ],
)
@on_node
async def test_a_refused_join_ends_the_stream(node, error, reason):
    node.errors[BEAT] = [error]
    assert await (await member(node)).ending() == reason


@pytest.mark.parametrize("settings", [{"group_protocol": 3}, {"session_timeout_ms": 10_000}])
@on_node
async def test_wrong_settings_are_refused(node, settings):
    assert await (await member(node, **settings)).ending() == "INVALID_REQUEST"


@on_node
async def test_without_the_feature_the_stream_is_classic(node):
    update = UpdateFeaturesRequest.FeatureUpdateKey(
        feature="group.version", max_version_level=0, upgrade_type=2
    )
    assert not (await ask(node, UpdateFeaturesRequest(feature_updates=[update]))).error_code
    client = await member(node)
    assert [one.group_protocol for one in client.events("assigned")] == [CLASSIC] and not node.sent[BEAT]


# -- instance ids


@on_node
async def test_a_broken_stream_keeps_its_partitions_for_a_moment(node):
    client = await member(node, instance_id="i")
    await client.ending(OSError())
    assert node.sent[BEAT][-1].member_epoch == -2
    await sleep(RECONNECT_GRACE_S)
    assert node.sent[BEAT][-1].member_epoch == -1


@pytest.mark.ci
@on_node
async def test_a_stream_that_breaks_during_its_join_leaves_after_it(node):
    async with node.holding(BEAT):
        client = await member(node)
        client.task.cancel()
        await settle()
        assert [one.member_epoch for one in node.sent[BEAT]] == [0]
    assert [one.member_epoch for one in node.sent[BEAT]] == [0, -1]


@pytest.mark.ci
@pytest.mark.parametrize(("old", "new"), [(NEW, NEW), (NEW, CLASSIC), (CLASSIC, NEW)])
@on_node
async def test_a_new_stream_takes_the_instance_id_at_once_and_the_old_one_is_fenced(node, old, new):
    first = await member(node, group_protocol=old, instance_id="i")
    second = await member(node, group_protocol=new, instance_id="i")
    assert assignments(second)[0] == [0, 1]
    await first.commit(5)
    assert await first.ending() == "FENCED_INSTANCE_ID"
    await sleep(SESSION_S)
    assert not second.task.done() and assignments(second)[-1] == [0, 1] and await committed(node) == {}


@on_node
async def test_a_takeover_moves_no_partition_of_the_others(node):
    first, other = await member(node, instance_id="i"), await member(node, explicit_release=True)
    await sleep(SETTLED_S)
    second = await member(node, instance_id="i")
    await sleep(SETTLED_S)
    assert assignments(second) == assignments(first)[-1:] and len(other.responses) == 1
    assert second.events("assigned")[0].generation == other.events("assigned")[0].generation


@pytest.mark.ci
@on_node
async def test_a_fenced_member_does_not_take_the_instance_id_back(node):
    first = await member(node, instance_id="i")
    await remove(node, first)
    first.reading.clear()
    await node.write(0, b"a")
    await sleep(HEARTBEAT_S)
    second = await member(node, instance_id="i")
    node.errors[BEAT] = [E.UNKNOWN_MEMBER_ID]  # its leave comes before the other's join
    first.reading.set()
    assert await first.ending() == "FENCED_INSTANCE_ID"
    await sleep(SETTLED_S)
    assert not second.task.done() and assignments(second) == [[0, 1]]


# -- exactly once


@on_node
async def test_transactions_of_a_kept_partition_go_on_through_a_rebalance(node):
    first, second, kept, moving = await revoking(node, exactly_once=True)
    await node.write(kept, b"b")
    await first.send(transact=transact(kept, 0))
    await first.send(transact=transact(moving, 0))
    await sleep(HEARTBEAT_S)
    await first.send(transact=transact(kept, 1))
    await sleep(1)
    assert (len(first.events("transacted")), assignments(first)) == (3, [[0, 1], [kept]])
    assert (first.offsets(kept), assignments(second), second.offsets(moving)) == ([0, 1], [[], [moving]], [])
    assert await committed(node) == {kept: 2, moving: 1}


@on_node
async def test_an_exactly_once_reader_that_does_not_finish_is_fenced(node):
    first, _, _, _ = await revoking(node, exactly_once=True, rebalance_timeout_ms=20_000)
    await sleep(20 + HEARTBEAT_S)
    assert assignments(first)[:2] == [[0, 1], []]


@pytest.mark.parametrize(
    ("is_replaced", "reason"), [(False, "ILLEGAL_GENERATION"), (True, "FENCED_INSTANCE_ID")]
)
@on_node
async def test_the_transaction_of_a_former_member_fails(node, is_replaced, reason):
    await node.write(0, b"a")
    client = await member(node, instance_id="i", exactly_once=True)
    await (member(node, instance_id="i") if is_replaced else remove(node, client))
    await client.send(transact=transact(0, 0))
    assert await client.ending() == reason and await committed(node) == {}


# -- with classic streams


@pytest.mark.ci
@pytest.mark.parametrize("protocols", [(CLASSIC, NEW), (NEW, CLASSIC)])
@pytest.mark.parametrize("leaving", [0, 1])
@on_node
async def test_both_protocols_share_a_group_and_notice_new_partitions(node, protocols, leaving):
    clients = [await member(node, group_protocol=one) for one in protocols]

    async def shares():
        await sleep(SETTLED_S)
        return sorted(index for one in clients for index in assignments(one)[-1])

    assert await shares() == [0, 1] and all(assignments(one)[-1] for one in clients)
    await grow(node, 3)
    assert await shares() == [0, 1, 2]
    assert await clients.pop(leaving).ending(None) is None
    assert await shares() == [0, 1, 2]
    await grow(node, 4)
    assert await shares() == [0, 1, 2, 3]


@pytest.mark.ci
@on_node
async def test_a_classic_stream_that_was_alone_finishes_before_its_partition_moves(node):
    await node.write(0, b"a")
    await node.write(1, b"a")
    classic, new = await member(node, group_protocol=CLASSIC), await member(node)
    await sleep(SETTLED_S)
    assert [list(one.partitions) for one in classic.events("revoking")] == [[]] and assignments(new) == [[]]
    await classic.send(acknowledge={"records": [place(0, 0), place(1, 0)]})
    await sleep(SETTLED_S)
    assert len(assignments(new)[-1]) == 1 and not new.events("records")


@pytest.mark.ci
@on_node
async def test_a_classic_stream_does_not_repeat_a_transaction_that_outlasts_its_rebalance(node):
    await node.write(0, b"a")
    await member(node, ["other"])
    classic = await member(node, group_protocol=CLASSIC, exactly_once=True, rebalance_timeout_ms=1)
    await sleep(SETTLED_S)
    async with (
        node.holding("OffsetFetch", is_eager=True),
        node.holding("InitProducerId"),
        node.holding("JoinGroup"),
    ):
        await member(node, ["other"])
        await sleep(HEARTBEAT_S)
        await classic.send(transact=transact(0, 0))
    await classic.send(transact=transact(0, 0))
    assert ([one.duplicate for one in classic.events("transacted")], classic.offsets()) == (
        [False, True],
        [0],
    )


@pytest.mark.ci
@on_node
async def test_a_classic_stream_keeps_its_positions_when_epochs_skip(node):
    await node.write(0, b"a")
    classic = await member(node, group_protocol=CLASSIC, rebalance_timeout_ms=1)
    for _ in range(3):
        await member(node, ["other"])
    await sleep(SETTLED_S)
    generations = [one.generation for one in classic.events("assigned")]
    assert generations[-1] - generations[0] >= len(generations) and classic.offsets() == [0]


@pytest.mark.ci
@on_node
async def test_a_classic_stream_notices_new_partitions_after_the_group_turned_classic_quietly(node):
    first = await member(node)
    other = await member(node, group_protocol=CLASSIC)
    await member(node, instance_id="i")
    await first.ending(None)  # `other` is now the oldest member, and has never led
    await sleep(SETTLED_S)
    successor = await member(node, group_protocol=CLASSIC, instance_id="i")
    await sleep(SETTLED_S)
    await grow(node, 3)
    await sleep(SETTLED_S)
    assert sorted(assignments(other)[-1] + assignments(successor)[-1]) == [0, 1, 2]
