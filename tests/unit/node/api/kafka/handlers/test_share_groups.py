import pytest
from tests.support.security.kafka_permissions import AUTHORIZER, grant
from tests.unit.node.api.kafka.handlers.responses import error, pick

from odradek.node.groups.shard import GroupShard
from odradek.node.groups.share.state import ShareStates
from odradek.node.metadata.records import ControllerResult, FeatureLevelRecord
from odradek.node.queues.catalog import leader_counts
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.messages.between_nodes import ShareCounts

AT_ONCE = {
    "group.share.assignment.interval.ms": "0",
    "group.coordinator.rebalance.protocols": "classic,consumer",
}


async def beat(kafka, member, epoch=0, topics=None, group_id="q", **fields):
    names = ["t"] if topics is None and epoch == 0 else topics
    fields |= {"member_id": member, "member_epoch": epoch, "subscribed_topic_names": names}
    return await kafka.ask("SHARE_GROUP_HEARTBEAT", group_id=group_id, **fields)


def told(response):
    assert error(response) == "NONE", response
    assignment = response.assignment
    return response.member_epoch, assignment and [
        p for one in assignment.topic_partitions for p in one.partitions
    ]


async def alter(kafka, offsets, group_id="q", **fields):
    topics = [
        {"topic_name": topic, "partitions": [{"partition_index": index, "start_offset": offset}]}
        for (topic, index), offset in offsets.items()
    ]
    response = await kafka.ask("ALTER_SHARE_GROUP_OFFSETS", group_id=group_id, topics=topics, **fields)
    return (
        error(response) if response.error_code else [error(one.partitions[0]) for one in response.responses]
    )


async def delete(kafka, *topics, group_id="q"):
    named = [{"topic_name": topic} for topic in topics]
    response = await kafka.ask("DELETE_SHARE_GROUP_OFFSETS", group_id=group_id, topics=named)
    return error(response) if response.error_code else error(response.responses)


def stored(kafka):
    topics = kafka.node.coordinators.read(ShareStates, "q").groups.get("q", {})
    return sorted(one.start_offset for partitions in topics.values() for one in partitions.values())


async def test_members_get_their_partitions_without_waiting_for_each_other(start):
    kafka = await start(AT_ONCE)
    await kafka.create("t", (1,), (1,))
    assert told(await beat(kafka, "a", rack_id="r")) == (2, [0, 1])
    assert told(await beat(kafka, "a", 2)) == (2, None)
    assert told(await beat(kafka, "b")) == (3, [1])
    assert told(await beat(kafka, "a", 2)) == (3, [0])
    assert told(await beat(kafka, "a", 2)) == (3, [0]), "as after a lost response"
    assert told(await beat(kafka, "c"))[0] == 4
    assert told(await beat(kafka, "a", 3))[0] == told(await beat(kafka, "b", 3))[0] == 4
    (group,) = (await kafka.ask("SHARE_GROUP_DESCRIBE", group_ids=["q"])).groups
    assert (group.group_state, group.group_epoch, group.assignor_name) == ("Stable", 4, "simple")
    assert pick(group.members, "member_id rack_id") == [("a", "r"), ("b", None), ("c", None)]
    held = [p for one in group.members for p in one.assignment.topic_partitions[0].partitions]
    assert sorted(held) == [0, 0, 1, 1]
    (described,) = (await kafka.ask("DESCRIBE_GROUPS", groups=["q"], include_rebalances=True)).groups
    assert pick(described.rebalances, "group_type moved") == [("share", 2), ("share", 1), ("share", 2)]
    assert told(await beat(kafka, "c", -1)) == (-1, None)
    await kafka.create("u")
    assert told(await beat(kafka, "a", 4, ["u", "__consumer_offsets"])) == (6, [0])
    assert told(await beat(kafka, "b", 4)) == (6, [0, 1])


async def test_a_group_survives_a_restart_and_follows_its_topics_and_sessions(start):
    kafka = await start(AT_ONCE)
    assert told(await beat(kafka, "a")) == (2, [])
    await kafka.create("t")
    assert told(await beat(kafka, "a", 2)) == (3, [0])
    await kafka.broker.restart()
    assert told(await beat(kafka, "a", 3)) == (3, [0])
    shard, now = kafka.node.coordinators.read(GroupShard, "q"), kafka.node.coordinators.now()
    shard.on_deadline(now._replace(monotonic_ms=now.monotonic_ms + 45_000))
    listed = await kafka.ask("LIST_GROUPS", types_filter=["Share"])
    assert pick(listed.groups, "group_id protocol_type group_state") == [("q", "share", "Empty")]
    assert shard.next_deadline_ms is None, "it never expires"


async def test_a_rebalance_names_each_member_that_gets_a_partition(start):
    kafka = await start(AT_ONCE)
    epochs = [told(await beat(kafka, member))[0] for member in "aba"]
    await kafka.create("t")
    for member in "ab":
        assert told(await beat(kafka, member, epochs[-1]))[1] == [0]
    (described,) = (await kafka.ask("DESCRIBE_GROUPS", groups=["q"], include_rebalances=True)).groups
    assert pick(described.rebalances[-1].moves, "from_member to_member") == [("", "a"), ("", "b")]


async def test_wrong_heartbeats_get_kafkas_errors(start):
    kafka = await start({"group.share.max.size": "1"})
    await beat(kafka, "a")
    for arguments, fields, expected in (
        (("a", 5), {}, "FENCED_MEMBER_EPOCH"),
        (("a", 1), {}, "FENCED_MEMBER_EPOCH"),
        (("a", -2), {}, "INVALID_REQUEST"),
        (("a", 0, []), {}, "INVALID_REQUEST"),
        (("",), {}, "INVALID_REQUEST"),
        (("a",), {"rack_id": ""}, "INVALID_REQUEST"),
        (("a",), {"group_id": ""}, "INVALID_REQUEST"),
        (("b",), {}, "GROUP_MAX_SIZE_REACHED"),
        (("b", -1), {}, "UNKNOWN_MEMBER_ID"),
        (("a", 2), {"group_id": "none"}, "GROUP_ID_NOT_FOUND"),
        (("a",), {}, "NONE"),
    ):
        assert error(await beat(kafka, *arguments, **fields)) == expected, (arguments, fields)


@pytest.mark.ci
@pytest.mark.parametrize(("settings", "sizes"), [({}, [202, 200]), ({"group.share.max.size": "2"}, [2, 2])])
async def test_a_queue_admits_as_many_members_as_a_node_has_sessions(start, settings, sizes):
    kafka = await start(settings | {"group.share.max.share.sessions": "202"})
    await kafka.create("t")
    configs = [{"name": "odradek.share.backoff.ms", "value": "0"}]
    resources = [{"resource_type": 32, "resource_name": "queue", "configs": configs}]
    await kafka.ask("INCREMENTAL_ALTER_CONFIGS", resources=resources)
    for group_id, size in zip(("queue", "joined"), sizes, strict=True):
        errors = [error(await beat(kafka, f"m{member}", group_id=group_id)) for member in range(size + 1)]
        assert errors == ["NONE"] * size + ["GROUP_MAX_SIZE_REACHED"]


async def test_a_share_group_and_a_group_of_another_type_never_take_each_others_id(kafka):
    await kafka.create("t")
    assert await alter(kafka, {("t", 0): 0}) == ["NONE"]
    topics = [{"name": "t", "partitions": [{}]}]
    for group_id, expected in ("q", "GROUP_ID_NOT_FOUND"), ("classic", "NONE"):
        response = await kafka.ask("OFFSET_COMMIT", 9, group_id=group_id, topics=topics)
        assert error(response.topics[0].partitions) == [expected]
    joining = {"session_timeout_ms": 9000, "protocol_type": "consumer", "protocols": [{"name": "range"}]}
    subscribing = {
        "member_id": "m",
        "rebalance_timeout_ms": 1,
        "subscribed_topic_names": ["t"],
        "topic_partitions": [],
    }
    for api, fields, expected in (
        ("JOIN_GROUP", joining, "INCONSISTENT_GROUP_PROTOCOL"),
        ("HEARTBEAT", {"member_id": "m"}, "UNKNOWN_MEMBER_ID"),
        ("CONSUMER_GROUP_HEARTBEAT", subscribing, "GROUP_ID_NOT_FOUND"),
        ("OFFSET_DELETE", {"topics": topics}, "GROUP_ID_NOT_FOUND"),
    ):
        assert error(await kafka.ask(api, group_id="q", **fields)) == expected, api
    assert error((await kafka.ask("OFFSET_FETCH", groups=[{"group_id": "q", "member_id": "m"}])).groups) == [
        "NONE"
    ]
    assert error(await beat(kafka, "a", group_id="classic")) == "GROUP_ID_NOT_FOUND"
    assert await alter(kafka, {("t", 0): 0}, "classic") == "GROUP_ID_NOT_FOUND"
    assert await delete(kafka, "t", group_id="classic") == "GROUP_ID_NOT_FOUND"
    assert error((await kafka.ask("SHARE_GROUP_DESCRIBE", group_ids=["classic", "q"])).groups) == [
        "GROUP_ID_NOT_FOUND",
        "NONE",
    ]


async def test_offsets_change_only_without_members_and_go_with_their_group(kafka):
    await kafka.create("t", (1,), (1,))
    await kafka.create("u")
    assert await delete(kafka, "t") == "GROUP_ID_NOT_FOUND"
    assert await alter(kafka, {}, "") == await delete(kafka, group_id="") == "INVALID_GROUP_ID"
    unknown = "UNKNOWN_TOPIC_OR_PARTITION"
    offsets = {("t", 0): 5, ("t", 1): -2, ("t", 2): 1, ("t", -1): 1, ("none", 0): 1}
    assert await alter(kafka, offsets) == ["NONE", "INVALID_REQUEST", unknown, unknown, unknown]
    await beat(kafka, "a")
    assert await alter(kafka, {("t", 0): 6}) == await delete(kafka, "t") == "NON_EMPTY_GROUP"
    assert error((await kafka.ask("DELETE_GROUPS", groups_names=["q"])).results) == ["NON_EMPTY_GROUP"]
    assert await alter(kafka, {("t", 0): 6, ("u", 0): 7}, only_missing=True) == ["NONE", "NONE"]
    assert stored(kafka) == [5, 7]
    await beat(kafka, "a", -1)
    assert await delete(kafka, "u", "none") == ["NONE", unknown]
    assert await delete(kafka, "u") == [unknown] and stored(kafka) == [5]
    assert error((await kafka.ask("DELETE_GROUPS", groups_names=["q"])).results) == ["NONE"]
    assert stored(kafka) == []


async def test_offsets_show_only_topics_that_the_client_may_describe(start):
    kafka = await start(AUTHORIZER)
    for name in "tu":
        await kafka.create(name, (1,), (1,))
    await alter(kafka, {("t", 0): 0, ("u", 0): 0})
    alice = await grant(kafka.node, "alice", "DESCRIBE GROUP q", "DESCRIBE GROUP none", "DESCRIBE TOPIC t")

    async def seen(group_id, topics):
        groups = [{"group_id": group_id, "topics": topics}]
        (group,) = (await kafka.ask("DESCRIBE_SHARE_GROUP_OFFSETS", groups=groups, context=alice)).groups
        assert error(group) == "NONE"
        return [(of.topic_name, one.start_offset, error(one)) for of in group.topics for one in of.partitions]

    assert await seen("q", None) == [("t", 0, "NONE")]
    named = [{"topic_name": name, "partitions": [0, 1]} for name in "tu"]
    hidden = ("u", -1, "TOPIC_AUTHORIZATION_FAILED")
    assert await seen("q", named) == [("t", 0, "NONE"), ("t", -1, "NONE"), hidden, hidden]
    assert await seen("none", None) == []


async def test_the_lag_comes_from_the_leaders_also_in_added_partitions_and_is_unknown_without_one(
    kafka, monkeypatch
):
    await kafka.register(2, fenced=False)
    await kafka.create("t")
    await kafka.create("u", [2])
    await kafka.produce(1, 2, 3)
    await alter(kafka, {("t", 0): 1, ("u", 0): 7})
    more = [{"name": "t", "count": 2, "assignments": [{"broker_ids": [1]}]}]
    assert error((await kafka.ask("CREATE_PARTITIONS", topics=more, timeout_ms=9000)).results) == ["NONE"]
    asked = {"groups": [{"group_id": "q", "topics": None}], "include_counts": True}
    monkeypatch.setattr(leader_counts, "_LEADER_TIMEOUT_S", 0.3)
    here, away = (await kafka.ask("DESCRIBE_SHARE_GROUP_OFFSETS", **asked)).groups[0].topics
    assert pick(here.partitions, "partition_index start_offset lag") == [(0, 1, 2), (1, 0, 0)]
    assert decode(ShareCounts, 0, here.partitions[0].counts).ready == 2
    assert pick(away.partitions, "start_offset lag counts error_code") == [(7, -1, b"", 0)]


async def test_a_queue_topic_has_no_start_offset_without_its_leader(kafka, monkeypatch):
    await kafka.register(2, fenced=False)
    await kafka.create("t", (1,), (2,), configs={"odradek.queue.enable": "true"})
    await alter(kafka, {("t", 0): 0, ("t", 1): 7})
    monkeypatch.setattr(leader_counts, "_LEADER_TIMEOUT_S", 0.3)
    (group,) = (
        await kafka.ask("DESCRIBE_SHARE_GROUP_OFFSETS", groups=[{"group_id": "q", "topics": None}])
    ).groups
    assert pick(group.topics[0].partitions, "start_offset error_code") == [(0, 0), (-1, 0)]


@pytest.mark.parametrize(
    "api", ["SHARE_GROUP_HEARTBEAT", "ALTER_SHARE_GROUP_OFFSETS", "DELETE_SHARE_GROUP_OFFSETS"]
)
async def test_share_groups_that_are_switched_off_say_how_to_switch_them_on(kafka, api):
    await kafka.node.controller.run(
        lambda _: ControllerResult([FeatureLevelRecord(name="share.version")], None)
    )
    response = await kafka.ask(api, group_id="q")
    assert error(response) == "UNSUPPORTED_VERSION" and "features upgrade" in response.error_message
    for api, asked in (
        ("SHARE_GROUP_DESCRIBE", {"group_ids": ["q"]}),
        ("DESCRIBE_SHARE_GROUP_OFFSETS", {"groups": [{}]}),
    ):
        assert error((await kafka.ask(api, **asked)).groups) == ["UNSUPPORTED_VERSION"]
