import asyncio

from tests.unit.node.api.kafka.handlers.responses import error, pick

from odradek.node.controller.partitions.reassignment import NewReassignment
from odradek.node.partition.replicas import Replicas
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk.port import DiskError

LATEST, EARLIEST, MAX_TIMESTAMP = -1, -2, -3
DEBUGGER = -2


async def listed(kafka, timestamp, topic="t", epoch=-1, times=1, replica_id=-1, **more):
    """The name of the error, or timestamp, offset and leader epoch."""
    topics = [
        {"name": topic, "partitions": [{"timestamp": timestamp, "current_leader_epoch": epoch}] * times}
    ]
    found = (
        (await kafka.ask("LIST_OFFSETS", replica_id=replica_id, topics=topics, **more))
        .topics[0]
        .partitions[0]
    )
    return error(found) if found.error_code else pick(found, "timestamp offset leader_epoch")


async def end_of_epoch(kafka, topic="t", epoch=-1):
    topics = [{"topic": topic, "partitions": [{"leader_epoch": 0, "current_leader_epoch": epoch}]}]
    (found,) = (await kafka.ask("OFFSET_FOR_LEADER_EPOCH", topics=topics)).topics[0].partitions
    return error(found) if found.error_code else pick(found, "leader_epoch end_offset")


async def delete(kafka, offset, topic="t", timeout_ms=9000):
    topics = [{"name": topic, "partitions": [{"offset": offset}]}]
    (found,) = (await kafka.ask("DELETE_RECORDS", topics=topics, timeout_ms=timeout_ms)).topics[0].partitions
    assert (found.low_watermark == -1) == bool(found.error_code)
    return error(found) if found.error_code else found.low_watermark


async def follow(kafka, offset, log_start_offset=0):
    """Broker 2 says what it has."""
    partitions = [{"fetch_offset": offset, "log_start_offset": log_start_offset}]
    await kafka.ask("FETCH", 12, replica_id=2, topics=[{"topic": "t", "partitions": partitions}])


async def producer_id(kafka, **fields):
    response = await kafka.ask("INIT_PRODUCER_ID", **{"transactional_id": None} | fields)
    assert response.producer_epoch == (-1 if response.error_code else 0)
    return error(response) if response.error_code else response.producer_id


async def test_offsets_by_time_and_by_the_special_timestamps_of_each_version(kafka):
    await kafka.create("t")
    assert await listed(kafka, EARLIEST) == (-1, 0, 0) and await end_of_epoch(kafka) == (0, 0)
    await kafka.produce(10, 30, 20)
    assert await listed(kafka, LATEST) == await listed(kafka, LATEST, isolation_level=1) == (-1, 3, 0)
    assert [await listed(kafka, ms) for ms in (EARLIEST, 11, 31)] == [(-1, 0, 0), (30, 1, 0), (-1, -1, -1)]
    assert await end_of_epoch(kafka) == (0, 3)
    for timestamp, first, offset in ((MAX_TIMESTAMP, 7, 1), (-4, 8, 0), (-5, 9, -1), (-6, 11, -1)):
        assert (await listed(kafka, timestamp, version=first))[1] == offset
        assert await listed(kafka, timestamp, version=first - 1) == "UNSUPPORTED_VERSION"
    assert await listed(kafka, -7) == "UNSUPPORTED_VERSION"
    assert await listed(kafka, LATEST, times=2) == "INVALID_REQUEST"


async def test_only_the_leader_of_the_epoch_answers_except_to_a_debugger(kafka, monkeypatch):
    await kafka.register(2)
    await kafka.create("t")
    await kafka.create("followed", [2, 1])
    assert (
        await listed(kafka, LATEST, epoch=4) == await end_of_epoch(kafka, epoch=4) == "UNKNOWN_LEADER_EPOCH"
    )
    assert await listed(kafka, LATEST, "followed", replica_id=DEBUGGER) == (-1, 0, 0)
    kafka.node.log_dirs.dirs[0].error = DiskError("data", "broken")
    for topic, expected in (
        ("no", "UNKNOWN_TOPIC_OR_PARTITION"),
        ("followed", "NOT_LEADER_OR_FOLLOWER"),
        ("t", "KAFKA_STORAGE_ERROR"),
    ):
        assert await listed(kafka, LATEST, topic, replica_id=2) == expected
        assert await end_of_epoch(kafka, topic) == await delete(kafka, 0, topic) == expected


async def test_consumers_see_committed_records_and_a_new_leader_admits_that_it_does_not_know_them(kafka):
    await kafka.register(2)
    await kafka.register(3, fenced=True)
    await kafka.create("t", [1, 2, 3])
    await kafka.produce(10, acks=1)
    await kafka.produce(20, acks=1)
    assert await listed(kafka, MAX_TIMESTAMP) == (-1, -1, -1)
    await follow(kafka, 1)
    assert [(await listed(kafka, ms))[1] for ms in (LATEST, MAX_TIMESTAMP, 20)] == [1, 0, -1]
    assert await delete(kafka, 2) == "OFFSET_OUT_OF_RANGE"
    await kafka.node.controller.alter_reassignments(
        [NewReassignment("t", 0, [1, 2])]
    )  # begins leader epoch 1
    assert [await listed(kafka, ms) for ms in (LATEST, MAX_TIMESTAMP, 20)] == ["OFFSET_NOT_AVAILABLE"] * 3
    assert [await listed(kafka, ms) for ms in (EARLIEST, 10)] == [(-1, 0, 0), (10, 0, 0)]
    assert [await listed(kafka, LATEST, replica_id=who) for who in (2, DEBUGGER)] == [(-1, 2, 1)] * 2
    await follow(kafka, 2)
    assert await listed(kafka, LATEST) == (-1, 2, 1)


async def test_records_are_deleted_unless_the_topic_is_only_compacted(kafka):
    for topic, policy in (("t", "delete"), ("none", ""), ("both", "compact,delete"), ("compact", "compact")):
        await kafka.create(topic, configs={"cleanup.policy": policy})
        await kafka.produce(1, 1, 1, topic=topic)
        assert await delete(kafka, 1, topic) == ("POLICY_VIOLATION" if topic == "compact" else 1)
    assert [await delete(kafka, offset) for offset in (0, -2, -1)] == [1, "OFFSET_OUT_OF_RANGE", 3]


async def test_a_deletion_waits_for_the_followers_the_timeout_or_another_leader(kafka):
    await kafka.register(2)
    await kafka.create("t", [1, 2])
    await kafka.produce(1, 1, 1, acks=1)
    await follow(kafka, 3)
    assert await delete(kafka, 1, timeout_ms=1) == "REQUEST_TIMED_OUT"
    assert (await asyncio.gather(delete(kafka, 2), follow(kafka, 3, log_start_offset=2)))[0] == 2
    moving = kafka.node.controller.alter_reassignments([NewReassignment("t", 0, [2])])
    assert (await asyncio.gather(delete(kafka, 3), moving))[0] == "NOT_LEADER_OR_FOLLOWER"


async def test_producers_are_described(kafka):
    await kafka.create("t")
    await kafka.produce(1, 1, 1, producer_id=7, producer_epoch=0, base_sequence=0)
    (topic,) = (
        await kafka.ask("DESCRIBE_PRODUCERS", topics=[{"name": "t", "partition_indexes": [0, 9]}])
    ).topics
    assert error(topic.partitions) == ["NONE", "UNKNOWN_TOPIC_OR_PARTITION"]
    fields = "producer_id producer_epoch last_sequence current_txn_start_offset"
    assert pick(topic.partitions[0].active_producers, fields) == [(7, 0, 2, -1)]


async def test_no_producer_id_is_given_twice(kafka):
    leaving, *staying = [asyncio.create_task(kafka.node.producer_id_allocator.take()) for _ in range(1501)]
    await asyncio.sleep(0)
    leaving.cancel()
    assert sorted(await asyncio.gather(*staying)) == list(range(1500))
    assert await producer_id(kafka, producer_id=0, producer_epoch=0) == 1500
    await kafka.broker.restart()
    assert await producer_id(kafka) == 2000


async def test_a_producer_id_needs_a_valid_request_and_a_controller(kafka, monkeypatch):
    for fields in (
        {"transactional_id": ""},
        {"producer_id": 0},
        {"producer_epoch": 0},
    ):
        assert await producer_id(kafka, **fields) == "INVALID_REQUEST"
    for name, value in (("is_active", False), ("active_controller_id", None)):
        monkeypatch.setattr(type(kafka.node.controller), name, value)
        assert await producer_id(kafka) == "COORDINATOR_LOAD_IN_PROGRESS"
    monkeypatch.undo()
    assert await producer_id(kafka) == 0


async def test_a_leader_without_a_lease_resets_no_consumer_of_a_later_epoch(kafka, monkeypatch):
    """librdkafka goes back to a cut-off leader when its successor fails, with the successor's epoch."""
    await kafka.create("t")
    await kafka.produce(1, 2)

    async def answers():
        validation = [{"topic": "t", "partitions": [{"leader_epoch": 1}]}]
        (validated,) = (await kafka.ask("OFFSET_FOR_LEADER_EPOCH", topics=validation)).topics[0].partitions
        position = [{"topic": "t", "partitions": [{"fetch_offset": 9, "last_fetched_epoch": 1}]}]
        (fetched,) = (await kafka.ask("FETCH", 12, topics=position)).responses[0].partitions
        return [ErrorCode(one.error_code).name for one in (validated, fetched)]

    assert await answers() == ["NONE", "OFFSET_OUT_OF_RANGE"]
    monkeypatch.setattr(Replicas, "is_lease_held", False)
    assert await answers() == ["NOT_LEADER_OR_FOLLOWER"] * 2
    assert await end_of_epoch(kafka) == (0, 2)
