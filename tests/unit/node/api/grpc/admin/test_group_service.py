"""GroupService on three nodes."""

import asyncio
import time
from types import SimpleNamespace

import pytest
from tests.support.in_process.group_members import join_classic
from tests.unit.node.api.grpc.cluster import at, fields, giving_up_early

from odradek.common.slices import finish
from odradek.node.calls import leader_offsets, partition_requests
from odradek.node.groups.classic.consumer_protocol import encode_assignment
from odradek.node.requests.router import NoAnswerError
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.classic_group import (
    DescribeGroupsRequest,
    ListGroupsRequest,
)
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest
from odradek.v1 import group_service_pb2

pytestmark = pytest.mark.asyncio(loop_scope="module")
LATEST = {"edge": "EDGE_LATEST"}


def unreachable(node_id, times=10**6):
    failures = iter(range(times))

    def edit(_, to):
        if to == node_id and next(failures, None) is not None:
            raise NoAnswerError(ErrorCode.BROKER_NOT_AVAILABLE, "refused")

    return edit


async def test_refusals(client):
    for rpc in ("GetGroup", "DeleteGroup", "ListGroupOffsets", "SetGroupOffsets", "DeleteGroupOffsets"):
        await client.refusal(rpc, "INVALID_REQUEST: group_id is empty")
    await client.refusal("ListGroups", "states 0: allowed are GROUP_STATE_EMPTY", states=[0])
    for rpc, request, status in [
        ("GetGroup", {}, "NOT_FOUND GROUP_ID_NOT_FOUND: the group does not exist"),
        ("DeleteGroup", {}, "GROUP_ID_NOT_FOUND"),
        ("RemoveGroupMember", {}, "member is empty"),
        ("RemoveGroupMember", {"member_id": "m"}, "NOT_FOUND UNKNOWN_MEMBER_ID"),
        ("DeleteGroupOffsets", {}, "partitions is empty"),
        ("DeleteGroupOffsets", {"partitions": [at("t")]}, "GROUP_ID_NOT_FOUND"),
        ("SetGroupOffsets", {}, "positions is empty"),
        ("SetGroupOffsets", {"positions": [at("t"), at("t")]}, "more than once"),
        ("SetGroupOffsets", {"positions": [at("t")]}, "position of partition 0 of topic 't' is missing"),
        ("SetGroupOffsets", {"positions": [at("t", position=LATEST)]}, "NOT_FOUND.*there is no partition 0"),
    ]:
        await client.refusal(rpc, status, group_id="no", **request)


@pytest.mark.ci
async def test_a_name_too_long_for_kafkas_protocol_is_no_fault_of_the_node(cluster):
    for client in cluster.clients.values():
        request = {"group_id": "g" * 40_000, "partitions": [at("t")]}
        await client.refusal("DeleteGroupOffsets", "^(NOT_FOUND|INVALID_ARGUMENT)", **request)
        await client.ask("ListGroups")  # the connections to the other nodes still work


async def test_without_a_coordinator_the_refusal_arrives_before_the_deadline(client, monkeypatch):
    monkeypatch.setattr(client.node.coordinators, "leader_of", lambda *_: None)
    requests = {"GetGroup": {}, "DeleteGroup": {}, "ListGroupOffsets": {}}
    requests["RemoveGroupMember"] = {"member_id": "m"}
    requests["SetGroupOffsets"] = {"positions": [at("t")]}
    requests["DeleteGroupOffsets"] = {"partitions": [at("t")]}
    status = "UNAVAILABLE COORDINATOR_NOT_AVAILABLE"
    with giving_up_early():
        await asyncio.gather(
            *(client.refusal(rpc, status, group_id="g", **one) for rpc, one in requests.items())
        )


async def test_every_node_describes_a_group_with_its_generation(cluster, client):
    member_id = await join_classic(
        client.node, "described", finish(encode_assignment({"u": [0], "t": [1, 0]}))
    )
    for one in cluster.clients.values():
        group = (await one.ask("GetGroup", group_id="described")).group
        assert (group.state, group.assignor, group.generation) == (
            group_service_pb2.GROUP_STATE_STABLE,
            "range",
            1,
        )
        assert group.coordinator_id == one.node.coordinators.leader_of("described")
        assert fields(group.members, "member_id instance_id") == [(member_id, "static")]
        assert fields(group.members[0].partitions, "topic partition") == [("t", 0), ("t", 1), ("u", 0)]
    await client.refusal("DeleteGroup", "FAILED_PRECONDITION NON_EMPTY_GROUP", group_id="described")
    await client.ask("RemoveGroupMember", group_id="described", member_id=member_id)
    await client.ask("DeleteGroup", group_id="described")


async def test_an_assignment_of_another_protocol_has_no_partitions(client):
    for kind, assignment in (("consumer", b"\0"), ("connect", finish(encode_assignment({"t": [0]})))):
        await join_classic(client.node, kind, assignment, kind)
        assert not (await client.ask("GetGroup", group_id=kind)).group.members[0].partitions


async def test_a_group_is_set_to_offsets_times_and_edges(cluster, client):
    name = await cluster.topic([1], [2], [3], [1], [2], records=5)
    kinds = [{"offset": 5}, {"timestamp_ms": 1002}, {"timestamp_ms": 9999}, {"edge": "EDGE_EARLIEST"}, LATEST]
    positions = [at(name, index, position=kind, metadata="m") for index, kind in enumerate(kinds)]
    answer = await client.ask("SetGroupOffsets", group_id=name, positions=positions[::-1])
    assert [one.offset for one in answer.offsets] == [5, 0, 5, 2, 5]
    found = await client.pages("ListGroupOffsets", "offsets", 2, group_id=name)
    assert fields(found, "offset leader_epoch") == [(5, -1), (2, 0), (5, 0), (0, 0), (5, 0)]
    assert set(fields(found, "metadata high_watermark")) == {("m", 5)}
    for offset in (-1, 6):
        request = {"group_id": name, "positions": [at(name, position={"offset": offset})]}
        assert await client.refusal("SetGroupOffsets", "OUT_OF_RANGE.*0 to 5", **request) == at(name, "0")


async def test_offsets_of_a_group_with_members_stay(cluster, client, staged):
    name = await cluster.topic([1])
    setting = {"group_id": name, "positions": [at(name, position=LATEST)]}
    await client.ask("SetGroupOffsets", **setting)
    await join_classic(client.node, name)
    assert await client.refusal("SetGroupOffsets", "NON_EMPTY_GROUP", **setting) == {"group_id": name}
    # As if the member had joined while the positions were looked up.
    staged.edits[DescribeGroupsRequest] = lambda response, _: response.groups[0].members.clear()
    assert await client.refusal("SetGroupOffsets", "NON_EMPTY_GROUP", **setting) == at(
        name, "0", group_id=name
    )
    await client.refusal("DeleteGroupOffsets", "SUBSCRIBED_TO_TOPIC", group_id=name, partitions=[at(name)])
    await client.ask("RemoveGroupMember", group_id=name, instance_id="static")
    await client.ask("DeleteGroupOffsets", group_id=name, partitions=[at(name)])
    assert not (await client.ask("ListGroupOffsets", group_id=name)).offsets


async def test_a_leader_that_does_not_answer_affects_only_its_partitions(cluster, client, staged):
    name = await cluster.topic([1], [2], [1], records=1)
    setting = {"group_id": name, "positions": [at(name, index, position=LATEST) for index in range(3)]}
    staged.edits[ListOffsetsRequest] = unreachable(2, times=1)
    await client.ask("SetGroupOffsets", **setting)
    assert sum(len(one.topics) for one in staged.asked if type(one) is ListOffsetsRequest) == 2 * 3 + 1
    staged.edits[ListOffsetsRequest], staged.asked = unreachable(2), []
    answer = await client.ask("ListGroupOffsets", group_id=name)
    assert [one.high_watermark for one in answer.offsets] == [1, -1, 1]
    assert [type(one) for one in staged.asked].count(ListOffsetsRequest) == 3
    with giving_up_early():
        await client.refusal("SetGroupOffsets", "UNAVAILABLE.*leader of partition 1", **setting)


async def lags_ms(client, group, include_lag_ms=True):
    answer = await client.ask("ListGroupOffsets", group_id=group, include_lag_ms=include_lag_ms)
    return [one.lag_ms if one.HasField("lag_ms") else None for one in answer.offsets]


async def test_lag_in_time_is_the_age_of_the_first_unread_record(cluster, client, staged):
    name = await cluster.topic([1], [2], [3], [1], [2], records=5)
    positions = [at(name, index, position={"offset": one}) for index, one in enumerate((0, 2, 4, 5, 1))]
    await client.ask("SetGroupOffsets", group_id=name, positions=positions)
    await client.ask("DeleteRecords", before=[at(name, 4, offset=5)])
    staged.wall_ms = lambda: 1003
    assert await lags_ms(client, name) == [3, 1, 0, 0, 0]
    assert await lags_ms(client, name, include_lag_ms=False) == [None] * 5
    staged.edits[ListOffsetsRequest] = unreachable(2)
    assert await lags_ms(client, name) == [3, None, 0, 0, None]

    def as_an_earlier_release(response, _):
        for (one,) in (topic.partitions for topic in response.topics):
            if one.timestamp >= 0:
                one.offset, one.timestamp = 5, -1

    staged.edits[ListOffsetsRequest] = as_an_earlier_release
    assert await lags_ms(client, name) == [None, None, None, 0, 0]


@pytest.mark.ci
async def test_lag_in_time_is_left_out_when_the_time_for_it_is_over(cluster, client, staged, monkeypatch):
    name = await cluster.topic([1], [1], records=1)
    positions = [at(name, index, position={"offset": 0}) for index in range(2)]
    await client.ask("SetGroupOffsets", group_id=name, positions=positions)
    monkeypatch.setattr(partition_requests, "SEARCHES_MAX", 1)
    monkeypatch.setattr(leader_offsets, "LOOK_UP_TIMEOUT_S", 0.4)
    staged.edits[ListOffsetsRequest] = lambda response, _: time.sleep(0.4 * (len(response.topics) == 1))
    staged.wall_ms = lambda: 1003
    answer = await client.ask("ListGroupOffsets", group_id=name, include_lag_ms=True)
    assert fields(answer.offsets, "high_watermark lag_ms") == [(1, 3), (1, 0)]
    assert not answer.offsets[1].HasField("lag_ms")


@pytest.fixture
def listed(staged):
    """The fields of each node's ListGroups response. Node n leads shard n - 1."""
    told = {
        node: {"groups": names, "shards": [node - 1]} for node, names in {1: "abc", 2: "e", 3: "d"}.items()
    }

    def edit(response, to):
        if told[to] is None:
            unreachable(to)(response, to)
        response.error_code, response.shards = told[to].get("error", 0), told[to]["shards"]
        response.groups = [
            response.ListedGroup(group_id=name, group_type="classic") for name in told[to]["groups"]
        ]

    staged.coordinators = SimpleNamespace(leaders=lambda: [1, 2, 3])
    staged.edits[ListGroupsRequest] = edit
    return told


async def test_pages_of_all_nodes_are_merged(client, listed):
    for size in (1, 2, 5):
        found = await client.pages("ListGroups", "groups", size)
        assert fields(found, "group_id coordinator_id") == [("a", 1), ("b", 1), ("c", 1), ("d", 3), ("e", 2)]
    listed[2]["groups"] = listed[3]["groups"] = ""
    assert len(await client.pages("ListGroups", "groups", 2)) == 3


@pytest.mark.ci
@pytest.mark.parametrize(
    ("of_node_2", "groups", "errors"),
    [
        ({"groups": "de", "shards": [1, 2]}, "abcde", []),  # a shard moved, and answered twice
        ({"groups": "", "shards": []}, "abcd", ["1 of 3 coordinators are being elected"]),
        (
            {"groups": "e", "shards": [], "error": 14},
            "abcde",
            ["node 2: the coordinator is loading"],
        ),
        (None, "abcd", ["node 2: node 2 cannot be reached"]),
    ],
)
async def test_a_list_says_which_coordinators_it_lacks(client, listed, of_node_2, groups, errors):
    listed[2] = of_node_2
    answer = await client.ask("ListGroups")
    assert "".join(one.group_id for one in answer.groups) == groups
    assert [one.message for one in answer.errors] == errors and not answer.coordinators
