"""Topics, configs, offsets and groups, at each api; and groups that Kafka consumers and Consume streams share."""

from __future__ import annotations

import pytest
from tests.apis.api import batch_of, values
from tests.apis.confluent_reader import ConfluentReader
from tests.apis.inside import Api, NewName, NewTopic, NodeInside
from tests.apis.streams import OpenWire, StreamReader, subscribe
from tests.support.waiting import until

# -- topics and configs


async def test_a_topic_that_one_api_makes_all_see(api: Api, apis: dict[str, Api], new_name: NewName) -> None:
    topic = new_name()
    assert await api.create_topic(topic, 3, {"retention.ms": "1234567"}) == "NONE"
    for other in apis.values():
        assert await other.partition_count(topic) == 3
        assert (await other.configs(topic))["retention.ms"] == "1234567"
        assert await other.create_topic(topic) == "TOPIC_ALREADY_EXISTS"
    assert await api.grow_topic(topic, 5) == "NONE"
    assert await api.grow_topic(topic, 4) == "INVALID_PARTITIONS"
    assert [await other.partition_count(topic) for other in apis.values()] == [5, 5]
    assert await api.delete_topic(topic) == "NONE"
    for other in apis.values():
        assert await other.partition_count(topic) == "UNKNOWN_TOPIC_OR_PARTITION"
        assert await other.delete_topic(topic) == "UNKNOWN_TOPIC_OR_PARTITION"


@pytest.mark.parametrize(
    ("name", "count", "configs", "error"),
    [
        ("a b", 1, {}, "INVALID_TOPIC_EXCEPTION"),
        ("x" * 250, 1, {}, "INVALID_TOPIC_EXCEPTION"),
        ("..", 1, {}, "INVALID_TOPIC_EXCEPTION"),
        ("apis-none", 0, {}, "INVALID_PARTITIONS"),
        ("apis-odd", 1, {"retention.ms": "soon"}, "INVALID_CONFIG"),
        ("apis-odd", 1, {"no.such.setting": "1"}, "INVALID_CONFIG"),
    ],
)
async def test_topics_that_cannot_be(
    api: Api, name: str, count: int, configs: dict[str, str], error: str
) -> None:
    assert await api.create_topic(name, count, configs) == error


async def test_a_setting_that_one_api_changes_counts_for_all(
    api: Api, apis: dict[str, Api], new_topic: NewTopic
) -> None:
    topic = await new_topic()
    assert await api.set_config(topic, "max.message.bytes", "500") == "NONE"
    for other in apis.values():
        assert (await other.configs(topic))["max.message.bytes"] == "500"
        assert (await other.produce(topic, 0, batch_of(values(bytes(600))))).error == "MESSAGE_TOO_LARGE"
    assert await api.set_config(topic, "max.message.bytes", "a lot") == "INVALID_CONFIG"


async def test_all_apis_list_the_same_settings(apis: dict[str, Api], new_topic: NewTopic) -> None:
    topic = await new_topic(cleanup_policy="compact,delete")
    listed = [await api.configs(topic) for api in apis.values()]
    assert len(listed[0]) > 20 and listed[0] == listed[1]


# -- offsets without members


async def test_what_one_api_commits_all_see(
    api: Api, apis: dict[str, Api], new_topic: NewTopic, new_name: NewName
) -> None:
    topic, group = await new_topic(2), new_name()
    outcomes = await api.commit(group, {(topic, 0): 0, (topic, 1): 0}, "a note")
    assert set(outcomes.values()) == {"NONE"}
    for other in apis.values():
        assert await other.committed(group) == {(topic, 0): (0, "a note"), (topic, 1): (0, "a note")}
        assert (await other.describe(group)).state == "Empty"
    assert await api.delete_group(group) == "NONE"
    for other in apis.values():
        assert await other.committed(group) == {}
        assert (await other.describe(group)).error == "GROUP_ID_NOT_FOUND"
        assert await other.delete_group(group) == "GROUP_ID_NOT_FOUND"


async def test_commits_that_cannot_be(api: Api, new_topic: NewTopic, new_name: NewName) -> None:
    topic, group = await new_topic(), new_name()
    assert set((await api.commit(group, {(topic, 3): 0})).values()) == {"UNKNOWN_TOPIC_OR_PARTITION"}
    assert set((await api.commit(group, {(topic, 0): 0}, "x" * 5000)).values()) == {
        "OFFSET_METADATA_TOO_LARGE"
    }


# -- groups with members


async def test_strangers_may_not_commit_to_a_group_with_members(
    apis: dict[str, Api], new_topic: NewTopic, new_name: NewName, open_wire: OpenWire
) -> None:
    topic, group = await new_topic(), new_name()
    reader = await StreamReader.open(open_wire(), subscribe(topic, group=group))
    assert await apis["kafka"].commit(group, {(topic, 0): 0}) == {(topic, 0): "UNKNOWN_MEMBER_ID"}
    assert await apis["grpc"].commit(group, {(topic, 0): 0}) == {(topic, 0): "NON_EMPTY_GROUP"}
    await reader.leave()


async def test_kafka_consumers_and_streams_share_a_group(
    node: NodeInside, apis: dict[str, Api], new_topic: NewTopic, new_name: NewName, open_wire: OpenWire
) -> None:
    topic, group = await new_topic(4), new_name()
    keys = {(topic, index) for index in range(4)}
    confluent = ConfluentReader(node.kafka_address, group, topic, client_id="c")
    await until(lambda: set(confluent.assigned), lambda held: held == keys)
    stream = await StreamReader.open(open_wire("s"), subscribe(topic, group=group))
    # Two of them: each has half, whoever divides, and everybody sees the same.
    await until(lambda: set(confluent.assigned), lambda held: len(held) == 2)
    assert len(stream.assigned) == 2 and set(stream.assigned) | confluent.assigned == keys
    for api in apis.values():
        owners = (await api.describe(group)).owners
        assert owners == {key: "s" if key in stream.assigned else "c" for key in keys}
    for index in range(4):
        await apis["grpc"].produce(topic, index, batch_of(values(b"%d" % index)))
    mine = await stream.records(2)
    await until(lambda: len(confluent.got) >= 2)
    assert {one[:2] for one in mine} == set(stream.assigned)
    assert {one[:2] for one in confluent.got} == confluent.assigned
    # What each commits the other goes on from, when it leaves.
    await stream.commit({(one.topic, one.partition): 1 for one in mine})
    await stream.leave()
    await until(lambda: set(confluent.assigned), lambda held: held == keys)
    another = await StreamReader.open(open_wire("t"), subscribe(topic, group=group))
    for key in another.assigned:
        assert another.assigned[key] == (1 if key in {one[:2] for one in mine} else 0)
    await confluent.leave()
    await another.until(lambda: set(another.assigned) == keys)
    assert {key: another.assigned[key] for key in {one[:2] for one in mine}} == {one[:2]: 1 for one in mine}
    await another.leave()
    assert (await apis["kafka"].describe(group)).state == "Empty"
