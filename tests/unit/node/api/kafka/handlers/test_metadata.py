import pytest
from tests.unit.node.api.kafka.handlers.responses import NO_ID, NOT_ASKED, UNKNOWN_ID, error, pick

from odradek.node.api.kafka.handlers import metadata


def named(*names):
    return [{"name": name} for name in names]


async def partitions(kafka, version=13, **context):
    return (await kafka.ask("METADATA", version, context, topics=named("t"))).topics[0].partitions


async def mention(kafka, *names, **more):
    """Ask twice, and wait for the creation that this may start."""
    for _ in range(2):
        response = await kafka.ask("METADATA", topics=named(*names), **more)
    await kafka.until(lambda: not any(map(kafka.node.auto_topics.is_creating, names)))
    return error(response.topics)


async def test_brokers_topics_and_operations(kafka):
    topic_id = await kafka.create("t", [1], [1])
    for kind in (0, 1):
        await kafka.ask("FIND_COORDINATOR", key_type=kind)
    for is_asked in (False, True):
        flags = {f"include_{what}_authorized_operations": is_asked for what in ("topic", "cluster")}
        response = await kafka.ask("METADATA", 10, topics=None, **flags)
        operations = response.topics[2].topic_authorized_operations, response.cluster_authorized_operations
        assert operations == ((3576, 8096) if is_asked else (NOT_ASKED, NOT_ASKED))
    assert pick(response.brokers, "node_id host port rack") == [(1, "127.0.0.1", 19092, None)]
    assert pick(response, "controller_id cluster_id") == (1, kafka.node.image.cluster_id)
    listed = [("__consumer_offsets", True), ("__transaction_state", True), ("t", False)]
    assert pick(response.topics, "name is_internal") == listed
    assert response.topics[2].topic_id == topic_id
    fields = "partition_index leader_id leader_epoch replica_nodes isr_nodes offline_replicas"
    assert pick(response.topics[2].partitions, fields) == [(index, 1, 0, [1], [1], []) for index in (0, 1)]
    for version in range(14):
        assert len((await kafka.ask("METADATA", version, topics=[])).topics) == (3 if version == 0 else 0)


async def test_topic_ids_count_from_version_12(kafka):
    ids = [await kafka.create("t"), UNKNOWN_ID, NO_ID]
    asked = [
        {"name": name, "topic_id": topic_id} for name, topic_id in zip((None, "x", None), ids, strict=True)
    ]
    old = (await kafka.ask("METADATA", 11, topics=asked)).topics
    assert error(old) == ["INVALID_REQUEST"] * 3 and pick(old, "topic_id") == ids
    new = (await kafka.ask("METADATA", 12, topics=asked * 2)).topics
    assert error(new) == ["NONE", "UNKNOWN_TOPIC_ID", "INVALID_REQUEST"] and pick(new, "topic_id") == ids
    assert pick(new, "name") == ["t", None, None] and not kafka.node.auto_topics.is_creating("x")


@pytest.mark.parametrize(
    ("is_enabled", "version", "is_allowed", "count"),
    [(True, 4, True, 4), (True, 4, False, 0), (True, 3, False, 4), (False, 4, True, 0)],
)
async def test_a_topic_is_created_if_client_and_broker_want_it(start, is_enabled, version, is_allowed, count):
    kafka = await start({"auto.create.topics.enable": is_enabled, "num.partitions": 4})
    found = await mention(
        kafka, "t", "__share_group_state", "n o", version=version, allow_auto_topic_creation=is_allowed
    )
    assert found == ["UNKNOWN_TOPIC_OR_PARTITION"] * 2 + ["INVALID_TOPIC_EXCEPTION"]
    assert kafka.node.image.partition_count == count


async def test_a_creation_that_fails_is_logged_once_and_can_be_repeated(start, caplog, monkeypatch):
    kafka = await start({"default.replication.factor": 2})
    for _ in range(2):
        await mention(kafka, "t")
        with monkeypatch.context() as patch:
            patch.setattr(type(kafka.node.controller), "active_controller_id", None)
            await mention(kafka, "t")
    rejected, unreached = caplog.messages
    assert "with default.replication.factor" in rejected and "no active controller" in unreached
    await kafka.register(2)
    await mention(kafka, "t")
    assert kafka.node.image.topic("t")


async def test_replicas_are_offline_with_their_broker_their_listener_or_their_directory(kafka):
    await kafka.register(2, directories=(b"a" * 16,))
    await kafka.create("t", [1, 2], [2, 1])
    assert pick(await partitions(kafka), "leader_id offline_replicas") == [(1, []), (2, [])]
    await kafka.register(2, directories=(b"b" * 16,))
    assert pick(await partitions(kafka), "offline_replicas") == [[2], [2]]
    for change, expected in (
        ({"fenced": True}, "LEADER_NOT_AVAILABLE"),
        ({"listener": "B"}, "LISTENER_NOT_FOUND"),
    ):
        await kafka.register(2, **change)
        oldest, newest = await partitions(kafka, 0), await partitions(kafka)
        assert error(oldest) == ["REPLICA_NOT_AVAILABLE", "LEADER_NOT_AVAILABLE"]
        assert pick(oldest[0], "replica_nodes isr_nodes") == ([1], [1])
        assert error(await partitions(kafka, 5)) == ["NONE", "LEADER_NOT_AVAILABLE"]
        assert error(newest) == error(await partitions(kafka, 6)) == ["NONE", expected]
        assert pick(newest, "leader_id offline_replicas") == [(1, [2]), (-1, [2])]
    assert pick(await partitions(kafka, listener="B"), "leader_id") == [-1, 2]
    _, leaderless = (await kafka.ask("DESCRIBE_TOPIC_PARTITIONS")).topics[-1].partitions
    assert pick(leaderless, "error_code leader_id isr_nodes offline_replicas last_known_elr") == (
        0,
        -1,
        [2, 1],
        [2],
        [],
    )


async def test_a_node_lists_itself_beside_a_lost_broker_while_both_are_fenced(kafka, monkeypatch):
    monkeypatch.setattr(metadata, "_UNFENCING_S", 0)
    monkeypatch.setattr(kafka.node.lost_brokers, "still_listed", lambda _: [2])
    for broker_id in (2, 1):
        await kafka.register(broker_id, fenced=True)
    response = await kafka.ask("METADATA", 13, {"connected_ms": 0}, topics=named("__consumer_offsets"))
    assert pick(response.brokers, "node_id") == [1, 2]


@pytest.mark.parametrize("api", ["LIST_GROUPS", "LIST_TRANSACTIONS"])
async def test_a_node_that_passes_for_the_only_broker_gives_no_part_of_a_listing(kafka, api):
    assert error(await kafka.ask(api)) == "NONE"
    await kafka.register(1, fenced=True)
    assert error(await kafka.ask(api)) == "COORDINATOR_LOAD_IN_PROGRESS"
    assert error(await kafka.ask(api, include_shards=True)) == "NONE"


async def test_cached_partitions_follow_their_topic_and_go_with_it(kafka):
    await kafka.create("t")
    first, second = [(await kafka.unencoded("METADATA", 12, topics=None)).topics[-1] for _ in range(2)]
    assert first.partitions is second.partitions
    await kafka.ask(
        "CREATE_PARTITIONS", topics=[{"name": "t", "count": 2, "assignments": None}], timeout_ms=9000
    )
    assert len(await partitions(kafka)) == 2
    await kafka.node.controller.delete_topics(["t"], [])
    assert not kafka.node.partition_descriptions._cache


async def test_pages_of_any_size_make_up_all_partitions(start):
    kafka = await start({"max.request.partition.size.limit": 5})
    sizes = {"a": 3, "b": 1, "c": 4}
    for name, size in sizes.items():
        await kafka.create(name, *[[1]] * size)
    every = [(name, index) for name, size in sizes.items() for index in range(size)]
    for limit in range(7):
        cursor, size = None, min(max(limit, 1), 5)
        for first in range(0, len(every), size):
            page = await kafka.ask(
                "DESCRIBE_TOPIC_PARTITIONS",
                topics=named(*"caba"),
                cursor=cursor,
                response_partition_limit=limit,
            )
            found = [(topic.name, one.partition_index) for topic in page.topics for one in topic.partitions]
            assert found == every[first : first + size]
            cursor = page.next_cursor
        assert cursor is None


async def test_a_cursor_may_point_at_nothing_but_not_before_the_first_partition(kafka):
    await kafka.create("a")
    topic_id = await kafka.create("b")
    rest = ["NONE", "INVALID_TOPIC_EXCEPTION", "UNKNOWN_TOPIC_OR_PARTITION"]
    for name, index, expected in (
        ("a", -1, ["INVALID_REQUEST"] * 4),
        ("z", 0, []),
        ("a", 1, rest),
        ("aa", 7, rest),
    ):
        cursor = {"topic_name": name, "partition_index": index}
        page = await kafka.ask(
            "DESCRIBE_TOPIC_PARTITIONS", topics=named("no", "n o", "b", "a"), cursor=cursor
        )
        assert error(page.topics) == expected
    assert pick(page.topics[0], "topic_id topic_authorized_operations") == (topic_id, 3576)


async def test_a_topic_that_is_being_restored_is_not_listed_and_producers_wait_for_it(kafka):
    async def errors(topics, *, creates=False):
        asked = {"topics": topics, "allow_auto_topic_creation": creates}
        return error((await kafka.ask("METADATA", 12, {"connected_ms": 0}, **asked)).topics)

    await kafka.create("t", configs={"internal.restore.id": "x"})
    await kafka.create("u")
    assert await errors(None) == await errors(None, creates=True) == ["NONE"]
    assert pick((await kafka.ask("METADATA", topics=None)).topics, "name") == ["t", "u"]  # for gRPC
    assert await errors(named("t"), creates=True) == ["LEADER_NOT_AVAILABLE"]
    assert await errors(named("t")) == ["UNKNOWN_TOPIC_OR_PARTITION"]
    await kafka.ask("API_VERSIONS", 3, client_software_name="kgo", client_software_version="1")
    assert await errors(named("t")) == ["LEADER_NOT_AVAILABLE"]


async def test_a_consumer_that_fetches_a_topic_during_its_restore_must_renew_its_metadata(kafka):
    await kafka.create("t", configs={"internal.restore.id": "x"})
    for connected_ms, expected in (None, "NONE"), (0, "NOT_LEADER_OR_FOLLOWER"):
        topics = [{"topic": "t", "partitions": [{}]}]
        response = await kafka.ask("FETCH", 12, {"connected_ms": connected_ms}, topics=topics)
        assert error(response.responses[0].partitions) == [expected]
