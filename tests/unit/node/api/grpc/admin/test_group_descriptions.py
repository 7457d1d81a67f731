"""GroupService with consumer, share and streams groups, and the rebalances of all types, on three nodes."""

import asyncio

import pytest
from tests.support.in_process.group_members import ConsumerMember, StreamsMember, join_classic
from tests.unit.node.api.grpc.cluster import at, fields

from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.classic_group import DescribeGroupsRequest
from odradek.proto.kafka.messages.consumer_group import ConsumerGroupDescribeRequest
from odradek.proto.kafka.messages.share import ShareGroupHeartbeatRequest
from odradek.v1 import group_service_pb2 as pb

pytestmark = pytest.mark.asyncio(loop_scope="module")


async def described(client, group_id):
    return (await client.ask("GetGroup", group_id=group_id)).group


def indexes(partitions):
    return [one.partition for one in partitions]


@pytest.mark.ci
async def test_a_consumer_group_shows_whom_it_waits_for_and_then_what_moved(cluster, client):
    name = await cluster.topic([1], [2])
    first = ConsumerMember(client.node, name, "first", subscribed_topic_regex=name, rack_id="r")
    await first.until_it_has(2)
    second = ConsumerMember(client.node, name, "second", subscribed_topic_names=[name], instance_id="i")
    while (await described(client, name)).state != pb.GROUP_STATE_RECONCILING:
        await second.beat()
    for one in cluster.clients.values():
        group = await described(one, name)
        assert (group.type, group.protocol_type, group.assignor) == (
            pb.GROUP_TYPE_CONSUMER,
            "consumer",
            "uniform",
        )
        assert group.coordinator_id == one.node.coordinators.leader_of(name)
        assert group.generation == group.assignment_epoch == second.epoch
        assert fields(group.members, "member_id epoch rack instance_id topic_pattern topics is_classic") == [
            ("first", first.epoch, "r", "", name, [], False),
            ("second", second.epoch, "", "i", "", [name], False),
        ]
        assert [(len(one.partitions), len(one.target_partitions)) for one in group.members] == [
            (2, 1),
            (0, 1),
        ]
        assert fields(group.rebalances[-1:], "is_in_progress cause waited_for") == [
            (True, "member_joined", "first")
        ]
    await asyncio.gather(first.until_it_has(1), second.until_it_has(1))
    group = await described(client, name)
    last = group.rebalances[-1]
    assert (group.state, last.is_in_progress, last.epoch, last.moved) == (
        pb.GROUP_STATE_STABLE,
        False,
        second.epoch,
        1,
    )
    moved = indexes(group.members[1].partitions)
    assert fields(last.moves, "name partitions from_member to_member") == [(name, moved, "first", "second")]
    assert "second" in last.reason and abs(last.start_time_ms - client.node.wall_ms()) < 60_000


async def test_a_consumer_group_names_its_classic_members(cluster, client):
    name = await cluster.topic([1])
    classic = await join_classic(client.node, name)
    group = await described(client, name)
    assert (group.type, group.members[0].is_classic, group.members[0].epoch) == (
        pb.GROUP_TYPE_CLASSIC,
        True,
        1,
    )
    await ConsumerMember(client.node, name, "new", subscribed_topic_names=[name]).beat()
    group = await described(client, name)
    assert dict(fields(group.members, "member_id is_classic")) == {classic: True, "new": False}
    assert fields(group.rebalances[:1], "type epoch cause") == [(pb.GROUP_TYPE_CLASSIC, 1, "member_joined")]


async def test_a_streams_group_has_tasks_and_the_partitions_behind_them(cluster, client):
    wide, narrow = await cluster.topic([1], [2]), await cluster.topic([3])
    member = StreamsMember(client.node, wide, "m", [wide, narrow])
    await member.until_it_has(2)
    group = await described(client, wide)
    assert (group.type, group.protocol_type, group.assignor) == (pb.GROUP_TYPE_STREAMS, "streams", "sticky")
    assert fields(group.subtopologies, "subtopology_id source_topics") == [("0", sorted([wide, narrow]))]
    (one,) = group.members
    assert (one.process_id, one.endpoint, one.epoch) == ("process-m", "host:80", member.epoch)
    assert fields(one.tasks, "subtopology_id partition role") == [
        ("0", n, pb.TASK_ROLE_ACTIVE) for n in (0, 1)
    ]
    assert set(fields(one.partitions, "topic partition")) == {(wide, 0), (wide, 1), (narrow, 0)}
    assert (one.target_tasks, one.target_partitions) == (one.tasks, one.partitions)
    assert fields(group.rebalances[-1].moves, "name partitions to_member") == [("0", [0, 1], "m")]


@pytest.mark.ci
@pytest.mark.parametrize("who", [{"member_id": "m"}, {"instance_id": "i"}])
@pytest.mark.parametrize("kind", ["consumer", "streams"])
async def test_a_group_can_be_reset_and_deleted_once_its_member_is_removed(cluster, client, kind, who):
    name = await cluster.topic([1], records=2)
    group, setting = {"group_id": name}, {"positions": [at(name, position={"offset": 1})]}
    if kind == "consumer":
        await ConsumerMember(
            client.node, name, "m", subscribed_topic_names=[name], instance_id="i"
        ).until_it_has(1)
    else:
        await StreamsMember(client.node, name, "m", [name], instance_id="i").until_it_has(1)
    await client.refusal("SetGroupOffsets", "NON_EMPTY_GROUP", **group, **setting)
    await client.refusal("DeleteGroup", "NON_EMPTY_GROUP", **group)
    await client.refusal("DeleteGroupOffsets", "SUBSCRIBED_TO_TOPIC", **group, partitions=[at(name)])
    await client.refusal("RemoveGroupMember", "UNKNOWN_MEMBER_ID", **group, **dict.fromkeys(who, "other"))
    await client.ask("RemoveGroupMember", **group, **who)
    assert (await described(client, name)).state == pb.GROUP_STATE_EMPTY
    await client.ask("SetGroupOffsets", **group, **setting)
    assert fields((await client.ask("ListGroupOffsets", **group)).offsets, "offset") == [(1,)]
    await client.ask("DeleteGroupOffsets", **group, partitions=[at(name)])
    await client.ask("DeleteGroup", **group)
    await client.refusal("GetGroup", "GROUP_ID_NOT_FOUND", **group)


async def test_a_share_group_is_described_listed_emptied_and_deleted(cluster, client):
    name = await cluster.topic([1], [2])
    group, router = {"group_id": name}, client.node.router
    joining = ShareGroupHeartbeatRequest(**group, member_id="m", subscribed_topic_names=[name])
    assert not (await router.send(router.own, joining, after(20))).error_code
    found = await described(client, name)
    assert (found.type, found.state, found.assignor) == (pb.GROUP_TYPE_SHARE, pb.GROUP_STATE_STABLE, "simple")
    assert fields(found.members, "member_id topics") == [("m", [name])]
    assert indexes(found.members[0].partitions) == [0, 1]
    listed = await client.pages("ListGroups", "groups", 2, types=["GROUP_TYPE_SHARE"])
    assert fields(listed, "group_id assignor") == [(name, "simple")]
    assert not (await client.ask("ListGroupOffsets", **group)).offsets
    await client.refusal(
        "SetGroupOffsets", "is a share group", **group, positions=[at(name, position={"offset": 0})]
    )
    await client.refusal("DeleteGroup", "NON_EMPTY_GROUP", **group)
    await client.ask("RemoveGroupMember", **group, member_id="m")
    await client.ask("DeleteGroup", **group)
    await client.refusal("GetGroup", "GROUP_ID_NOT_FOUND", **group)


async def test_groups_are_listed_by_type_and_state(cluster, client):
    name = await cluster.topic([1])
    await join_classic(client.node, "list-a")
    await ConsumerMember(client.node, "list-b", "m", subscribed_topic_names=[name]).until_it_has(1)
    await StreamsMember(client.node, "list-c", "m", ["missing"]).beat()

    async def listed(**filters):
        groups = await client.pages("ListGroups", "groups", 2, **filters)
        return fields([one for one in groups if one.group_id.startswith("list-")], "type state assignor")

    classic, consumer, streams = await listed()
    assert classic == (pb.GROUP_TYPE_CLASSIC, pb.GROUP_STATE_STABLE, "range")
    assert consumer == (pb.GROUP_TYPE_CONSUMER, pb.GROUP_STATE_STABLE, "uniform")
    assert streams == (pb.GROUP_TYPE_STREAMS, pb.GROUP_STATE_NOT_READY, "sticky")
    assert await listed(types=["GROUP_TYPE_STREAMS", "GROUP_TYPE_CLASSIC"]) == [classic, streams]
    assert await listed(states=["GROUP_STATE_NOT_READY"]) == [streams]
    assert await listed(states=["GROUP_STATE_STABLE"], types=["GROUP_TYPE_CONSUMER"]) == [consumer]
    await client.refusal("ListGroups", "types 9: allowed are GROUP_TYPE_CLASSIC", types=[9])


async def test_a_group_that_changes_its_type_meanwhile_is_asked_for_again(client, staged):
    await join_classic(client.node, "changing")
    types = iter(["consumer", "classic", "consumer", "streams", "consumer"])
    staged.edits[DescribeGroupsRequest] = lambda response, _: setattr(
        response.groups[0], "group_type", next(types)
    )
    assert (await described(client, "changing")).type == pb.GROUP_TYPE_CLASSIC
    await client.refusal("GetGroup", "UNAVAILABLE.*keeps changing its type", group_id="changing")


async def test_a_coordinator_that_names_no_type_gets_no_request_of_the_newer_protocols(client, staged):
    await client.refusal("GetGroup", ErrorCode.GROUP_ID_NOT_FOUND.name, group_id="none")
    assert ConsumerGroupDescribeRequest not in map(type, staged.asked)
