"""ListGroupLags on three nodes, and that the history has the same lag."""

import pytest
from tests.support.in_process.group_members import ConsumerMember, StreamsMember, join_classic
from tests.unit.node.api.grpc.cluster import at, fields

from odradek.node.history.lag import measure_lag
from odradek.node.requests.router import NoAnswerError
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import ReportOffsetsRequest

pytestmark = pytest.mark.asyncio(loop_scope="module")
COUNTS = "records uncertain_records unknown_partitions"


async def commit(client, group, topic, offsets):
    positions = [at(topic, index, position={"offset": offset}) for index, offset in offsets.items()]
    await client.ask("SetGroupOffsets", group_id=group, positions=positions)


async def described(client, name):
    (brief,) = (await client.ask("ListGroupLags", group_ids=[name])).groups
    (whole,) = (
        await client.ask("ListGroupLags", group_ids=[name], include_partitions=True, include_ages=True)
    ).groups
    assert fields([brief.lag], COUNTS) == fields([whole.lag], COUNTS)
    return whole


@pytest.mark.ci
async def test_partitions_without_a_commit_count_and_deleted_records_do_not(cluster, client):
    name = await cluster.topic([1], [2], [3], records=5)
    await commit(client, name, name, {0: 2, 1: 1})
    await client.ask("DeleteRecords", before=[at(name, 1, offset=5), at(name, 2, offset=1)])
    group = await described(client, name)
    assert fields([group.lag], COUNTS) == [(7, 4, 0)]
    lags = [one.lag for one in group.topics[0].partitions]
    assert [(one.records, one.age_ms > 0, one.certain_age_ms > 0) for one in lags] == [
        (3, True, True),
        (0, False, False),
        (4, True, False),
    ]
    assert [one.lag_records for one in (await client.ask("ListGroupOffsets", group_id=name)).offsets] == [
        3,
        0,
    ]


@pytest.mark.parametrize("protocol", ["classic", "consumer", "streams"])
async def test_a_group_lags_in_the_topics_of_its_members(cluster, client, protocol):
    old, name = [await cluster.topic([2], records=records) for records in (3, 5)]
    await commit(client, name, old, {0: 0})
    node = client.node
    if protocol == "classic":
        await join_classic(node, name)
    elif protocol == "streams":
        await StreamsMember(node, name, "m", [name]).until_it_has(1)
    else:
        await ConsumerMember(node, name, "m", subscribed_topic_names=[name]).until_it_has(1)
    group = await described(client, name)
    assert (group.member_count, group.lag.records, group.lag.certain_age_ms) == (1, 5, 0)
    assert group.lag.HasField("certain_age_ms")
    assert {one.topic: one.is_abandoned for one in group.topics} == {old: True, name: False}
    total = await measure_lag(node.router, node.image, node.coordinators.leaders(), (1, 2, 3))
    assert total.records == sum(one.lag.records for one in (await client.ask("ListGroupLags")).groups)


async def test_the_groups_of_a_topic_come_in_pages_each_with_its_own_age(cluster, client, staged):
    name, other = [await cluster.topic([2], records=5) for _ in range(2)]
    groups = [f"{name}-{offset}" for offset in range(3)]
    for offset, group in enumerate(groups):
        await commit(client, group, name, {0: offset})
    for group in groups[2], other:
        await commit(client, group, other, {0: 4})
    found = await client.pages("ListGroupLags", "groups", 2, topic=name)
    assert [(one.group_id, one.lag.records) for one in found] == list(zip(groups, (5, 4, 3)))
    staged.wall_ms = lambda: 1003
    answer = await client.ask("ListGroupLags", group_ids=[*groups, "nobody"], include_ages=True)
    assert [one.lag.age_ms for one in answer.groups] == [3, 2, 1]
    await client.refusal("ListGroupLags", "INVALID_ARGUMENT.*group_ids is empty", include_ages=True)


async def test_what_no_node_reports_is_told(cluster, client, staged):
    name = await cluster.topic([1], [2], records=5)
    await commit(client, name, name, {0: 1, 1: 1})

    def edit(response, to):
        response.shards = []
        if to == 2:
            raise NoAnswerError(ErrorCode.BROKER_NOT_AVAILABLE, "refused")

    staged.edits[ReportOffsetsRequest] = edit
    assert fields([(await described(client, name)).lag], COUNTS) == [(4, 0, 1)]
    (error,) = (await client.ask("ListGroupLags")).errors
    assert "coordinators do not answer" in error.message
