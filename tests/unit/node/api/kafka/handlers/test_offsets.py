import asyncio
from unittest.mock import AsyncMock, Mock

import pytest
from tests.support.clients.kafka_messages import build
from tests.unit.node.api.kafka.handlers.responses import UNKNOWN_ID, error, pick

from odradek.common.slices import finish
from odradek.node.api.kafka.handlers.offsets import offset_commit
from odradek.node.groups.pending import clearing_record
from odradek.node.groups.shard import GroupShard
from odradek.node.groups.stored import offset_tombstone
from odradek.proto.kafka.messages.offsets import OffsetCommitRequest
from odradek.raft.ports import NotLeaderError

MISSING = "UNKNOWN_TOPIC_OR_PARTITION"


@pytest.fixture(autouse=True)
async def topic(kafka):
    await kafka.create("t", [1], [1])


def named(kafka, name):
    topic = kafka.node.image.topic(name)
    return {"name": name, "topic_id": topic.topic_id if topic else UNKNOWN_ID}


async def commit(kafka, indexes=(0,), names=("t",), **more):
    value = {"committed_offset": 42, "committed_leader_epoch": 7, "committed_metadata": "m"}
    partitions = [{"partition_index": index, **value} for index in indexes]
    topics = [{**named(kafka, name), "partitions": partitions} for name in names]
    response = await kafka.ask("OFFSET_COMMIT", group_id="g", topics=topics, **more)
    return [error(partition) for topic in response.topics for partition in topic.partitions]


async def fetch(kafka, *names, version=9, group_id="g"):
    """Partitions 0 and 1 of the topics, or all offsets without names. Returns what has the group's error and topics."""
    topics = [{**named(kafka, name), "partition_indexes": [0, 1]} for name in names] or None
    if version >= 8:
        groups = [{"group_id": name, "topics": topics} for name in ("other", group_id)]
        return (await kafka.ask("OFFSET_FETCH", version, groups=groups)).groups[1]
    for topic in topics or ():
        del topic["topic_id"]
    return await kafka.ask("OFFSET_FETCH", version, group_id=group_id, topics=topics)


async def delete(kafka, group_id):
    topics = [{"name": "t", "partitions": [{"partition_index": index} for index in (9, 0)]}]
    return await kafka.ask("OFFSET_DELETE", group_id=group_id, topics=topics)


async def test_partitions_that_do_not_exist_fail_alone_and_make_no_group(kafka):
    assert await commit(kafka, [9]) == [MISSING] and not (await kafka.ask("LIST_GROUPS")).groups
    for version, no_topic in ((2, MISSING), (9, MISSING), (10, "UNKNOWN_TOPIC_ID")):
        found = await commit(kafka, [2, 0, -1], ["no", "t"], version=version)
        assert found == [no_topic] * 3 + [MISSING, "NONE", MISSING]


async def test_old_commits_have_their_own_error_and_retention(kafka):
    for version, expected in ((8, "ILLEGAL_GENERATION"), (9, "GROUP_ID_NOT_FOUND")):
        assert await commit(kafka, version=version, generation_id_or_member_epoch=3) == [expected]
    await commit(kafka, version=4, retention_time_ms=500)
    stored = kafka.node.coordinators.read(GroupShard, "g").committed_offsets("g")["t"][0]
    assert stored.expire_timestamp_ms == stored.commit_timestamp_ms + 500


async def test_fetch_in_each_version(kafka):
    await commit(kafka)
    for version in range(1, 11):
        known, unknown = (await fetch(kafka, "t", "no", version=version)).topics
        fields, epoch = (
            "error_code committed_offset committed_leader_epoch metadata",
            7 if version >= 5 else -1,
        )
        assert pick(known.partitions, fields) == [(0, 42, epoch, "m"), (0, -1, -1, "")]
        assert error(unknown.partitions) == ["UNKNOWN_TOPIC_ID" if version >= 10 else "NONE"] * 2
        if version >= 2:
            (only,) = (await fetch(kafka, version=version)).topics
            del known.partitions[1]
            assert only == known
            assert pick(await fetch(kafka, version=version, group_id="never"), "error_code topics") == (0, [])


async def test_offsets_that_outlive_their_topic_do_not_count_for_its_successor(kafka, monkeypatch):
    await commit(kafka)
    monkeypatch.setattr(kafka.node.coordinators, "on_image", Mock())  # as if the shard had no leader then
    await kafka.node.controller.delete_topics(["t"], [])
    assert pick((await fetch(kafka)).topics, "name") == ["t"] and not (await fetch(kafka, version=10)).topics
    await kafka.create("t")
    assert not (await fetch(kafka)).topics
    assert pick((await fetch(kafka, "t")).topics[0].partitions, "committed_offset") == [-1, -1]


async def test_offsets_are_deleted_by_partition(kafka):
    await commit(kafka, [0, 1])
    assert error((await delete(kafka, "g")).topics[0].partitions) == [MISSING, "NONE"]
    assert pick((await fetch(kafka)).topics[0].partitions, "partition_index") == [1]
    assert error([await delete(kafka, ""), await delete(kafka, "never")]) == [
        "INVALID_GROUP_ID",
        "GROUP_ID_NOT_FOUND",
    ]


async def test_a_coordinator_that_was_replaced_or_is_loading(kafka, monkeypatch):
    monkeypatch.setattr(kafka.node.quorum.shards[0], "read_index", AsyncMock(side_effect=NotLeaderError(2)))
    assert error(await fetch(kafka)) == "NOT_COORDINATOR"
    kafka.node.coordinators.state_machines()[0].on_leadership(False, 1)
    loading = "COORDINATOR_LOAD_IN_PROGRESS"
    assert await commit(kafka, [0, 9]) == [loading, MISSING]
    assert error((await fetch(kafka, "t", version=1)).topics[0].partitions) == [loading] * 2
    for found in (await fetch(kafka, "t", version=2), await fetch(kafka, "t"), await delete(kafka, "g")):
        assert error(found) == loading and not found.topics


@pytest.mark.ci
async def test_a_large_request_takes_effect_as_a_whole_or_not_at_all(kafka, monkeypatch):
    await kafka.create("large", *[[1]] * 2500)
    log, entries = kafka.node.quorum.shards[0], []
    propose, machine = log.propose, kafka.node.coordinators.read(GroupShard, "g")

    def reject_the_first(data):
        entries.append(data)
        return propose(data if len(entries) > 1 else bytes(log.raft.config.proposal_bytes_max + 1))

    async def seen_during(request):
        task, seen = asyncio.ensure_future(request), set()
        while not task.done():
            await asyncio.sleep(0)
            seen.add(len(machine.stored.offsets_of("g").get("large", ())))
        return task.result(), seen - {0, 2500}

    monkeypatch.setattr(log, "propose", reject_the_first)
    assert await commit(kafka, range(2500), ["large"]) == ["INVALID_COMMIT_OFFSET_SIZE"] * 2500
    assert not (await fetch(kafka)).topics
    assert await seen_during(commit(kafka, range(2501), ["large"])) == (["NONE"] * 2500 + [MISSING], set())
    topics = [{"name": "large", "partitions": [{"partition_index": index} for index in range(1, 2499)]}]
    response, seen = await seen_during(kafka.ask("OFFSET_DELETE", group_id="g", topics=topics))
    assert error(response.topics[0].partitions) == ["NONE"] * 2498 and seen == {2}
    assert pick((await fetch(kafka)).topics[0].partitions, "partition_index") == [0, 2499]
    assert len(entries) == 3, "a crash or a new leader keeps whole entries"


async def test_no_reader_sees_the_commit_that_withdraws_pending_offsets(kafka):
    await commit(kafka)
    tombstone = offset_tombstone("g", [("t", 0)])
    kafka.node.coordinators.read(GroupShard, "g").apply(finish(clearing_record(tombstone)))
    assert not (await fetch(kafka)).topics
    assert pick((await fetch(kafka, "t")).topics[0].partitions, "committed_offset") == [-1, -1]


async def test_a_paused_commit_to_a_deleted_topic_does_not_replace_an_offset_of_its_successor(kafka):
    topics = [{"name": "t", "partitions": [{"partition_index": 0}]}]
    steps = offset_commit(
        kafka.node, kafka.node.router.own, build(OffsetCommitRequest, {"group_id": "g", "topics": topics}), 9
    )
    next(steps)
    await kafka.node.controller.delete_topics(["t"], [])
    await kafka.create("t", [1])
    await commit(kafka)
    await finish(steps).wait()
    assert pick((await fetch(kafka, "t")).topics[0].partitions, "committed_offset") == [42, -1]


async def test_offsets_of_a_deleted_topic_are_hidden_before_their_tombstones_commit(kafka, monkeypatch):
    await commit(kafka)
    monkeypatch.setattr(kafka.node.quorum.shards[0], "propose", lambda data: asyncio.Future())
    await kafka.node.controller.delete_topics(["t"], [])
    assert not (await fetch(kafka)).topics
