"""The readers that a node runs for its clients, on a tiered topic whose store is slow, fails or hangs.

Node 1 gets the calls. It leads the topic "near", and forwards those for "far" to node 2.
"""

import asyncio
from unittest.mock import patch

import pytest
from tests.sim.guards.clients import RPCS, Clients, Refused
from tests.sim.settings.stage import Stage

from odradek.node.tiers import cache_room
from odradek.node.tiers.marked_store import MARKS
from odradek.proto.kafka.errors import ErrorCode
from odradek.v1 import record_service_pb2 as pb

TIERED = {"remote.storage.enable": "true", "internal.segment.bytes": 200, "local.retention.bytes": 1}
COUNT = 12

pytestmark = pytest.mark.ci
both_leaders = pytest.mark.parametrize("topic", ["near", "far"])


class Store:
    """Delays the reads of the simulated bucket, and fails them before a time."""

    def __init__(self, stage):
        self._read_part = stage.cluster.bucket.read_part
        self._now_ms = stage.now_ms
        self._back_ms = 0
        self.delay_s = 0
        self.error = None

    def fail(self, seconds, error=OSError):
        self._back_ms = self._now_ms() + seconds * 1000
        self.error = error

    def hang(self, seconds):
        self.fail(seconds, error=None)

    async def read_part(self, name, *arguments):
        if self.error is FileNotFoundError and name.startswith(MARKS):
            return await self._read_part(name, *arguments)
        await asyncio.sleep(self.delay_s)
        away_s = (self._back_ms - self._now_ms()) / 1000
        if away_s > 0 and self.error:
            raise self.error("the store is away")
        await asyncio.sleep(max(0, away_s))
        return await self._read_part(name, *arguments)


@pytest.fixture(scope="module")
def clients():
    with Stage({"odradek.remote.storage.url": "s3://bucket"}, brokers=2) as stage:
        clients = Clients(stage)
        stage.create("near", TIERED, replicas=[1])
        stage.create("far", TIERED, replicas=[2])
        stage.create("plain", replicas=[2])
        clients.first_ms = stage.now_ms()
        for number in range(COUNT):
            for topic in "near", "far", "plain":
                record = {"value": b"%d" % number, "timestamp_ms": clients.first_ms + number}
                clients.grpc("Publish", topic=topic, records=[record])
        stage.wait(5)
        assert len(stage.files("near", ".log")) == 1
        yield clients


def forget_reads(stage):
    """Let the loads end, and make the nodes forget what those have brought."""
    stage.wait(45)
    for node in stage.node, stage.other:
        tiers = node.broker._node.tiers
        tiers.cache._sweep(tiers.cache._timer.monotonic_ms() + cache_room.SPARE_MS)
        tiers.cache._sweep(tiers.cache._timer.monotonic_ms() + 2 * cache_room.SPARE_MS)
        tiers._search_results._results.clear()


@pytest.fixture
def store(clients):
    forget_reads(clients.stage)
    store = Store(clients.stage)
    with patch.object(clients.stage.cluster.bucket, "read_part", store.read_part):
        yield store


def consume(clients, topic, position, seconds):
    """Return the offsets that a Consume stream delivers within a time."""
    start = {"topic": topic, "position": position}
    request = {"assign": {"partitions": [start], "offset_reset": "OFFSET_RESET_NONE"}, "credit": 100}
    with patch("tests.sim.guards.clients._STREAM_S", seconds):
        responses = clients.grpc("Consume", request)
    return [one.offset for each in responses for part in each.records.partitions for one in part.records]


def pages(clients, topic, **fields):
    """Return the offsets of all pages."""
    offsets = []
    page = pb.ReadRecordsResponse(remaining_offsets=1)
    while page.remaining_offsets:
        page = clients.grpc("ReadRecords", topic=topic, page_token=page.next_page_token, limit=5, **fields)
        offsets += [one.record.offset for one in page.records]
    return offsets


def at_time(clients, offset):
    return {"timestamp_ms": clients.first_ms + offset}


@both_leaders
def test_a_stream_goes_on_soon_after_an_outage(clients, store, topic):
    store.fail(3)
    assert consume(clients, topic, {"offset": 0}, seconds=6) == list(range(COUNT))


@both_leaders
def test_a_stream_outlasts_a_store_that_hangs_beyond_the_wait_of_a_fetch(clients, store, topic):
    store.hang(40)
    assert consume(clients, topic, {"offset": 0}, seconds=43) == list(range(COUNT))


@both_leaders
def test_a_stream_begins_at_a_time_although_the_store_is_slow(clients, store, topic):
    store.hang(9)
    assert consume(clients, topic, at_time(clients, 3), seconds=12) == list(range(3, COUNT))


@both_leaders
def test_a_stream_that_cannot_find_its_time_ends_with_a_retriable_error(clients, store, topic):
    store.hang(30)
    with pytest.raises(Refused, match="KAFKA_STORAGE_ERROR: the storage of partition 0"):
        consume(clients, topic, at_time(clients, 3), seconds=25)


@both_leaders
@pytest.mark.parametrize("error", [OSError, None])
def test_a_stream_is_told_once_of_a_partition_that_waits_for_the_store(clients, store, topic, error):
    store.fail(25, error)
    starts = [{"topic": name, "position": {"offset": 1}} for name in (topic, "plain")]
    with patch("tests.sim.guards.clients._STREAM_S", 45):
        responses = clients.grpc("Consume", {"assign": {"partitions": starts}, "credit": 100})
    assert [(one.topic, one.offset) for each in responses for one in each.stalled.partitions] == [(topic, 1)]
    assert sum(len(part.records) for each in responses for part in each.records.partitions) == 2 * (COUNT - 1)


def test_a_stream_stops_soon_at_a_lost_object(clients, store):
    store.fail(10, FileNotFoundError)
    with pytest.raises(Refused, match=r"CORRUPT_MESSAGE.*offset 0 cannot be read"):
        consume(clients, "far", {"offset": 0}, seconds=2)


@both_leaders
def test_pages_have_all_records_in_both_directions_although_the_store_is_slow(clients, store, topic):
    store.delay_s = 0.9
    assert pages(clients, topic, start=at_time(clients, 2)) == list(range(2, COUNT))
    forget_reads(clients.stage)
    assert pages(clients, topic, backward=True) == list(range(COUNT))[::-1]


@both_leaders
@pytest.mark.parametrize("by_time", [False, True])
def test_a_page_names_the_store_that_hangs(clients, store, topic, by_time):
    store.hang(20)
    start = at_time(clients, 2) if by_time else {"offset": 2}
    with pytest.raises(Refused, match=r"KAFKA_STORAGE_ERROR.*tiered storage does not answer"):
        pages(clients, topic, start=start)


def test_a_store_that_hangs_holds_up_no_page_of_another_topic(clients, store):
    store.hang(20)
    method, _ = RPCS["ReadRecords"]
    loop = clients.stage.node.machine.loop

    async def read(start):
        await method.call(clients.new_call(), pb.ReadRecordsRequest(topic="far", start=start))

    waiting = [loop.create_task(read(start)) for start in [at_time(clients, 2), {"offset": 2}] * 2]
    clients.stage.wait(0.1)
    assert pages(clients, "plain") == list(range(COUNT))
    assert not any(one.done() for one in waiting)
    clients.stage.until(lambda: all(one.done() for one in waiting))


@both_leaders
def test_a_search_by_time_names_the_store_that_hangs(clients, store, topic):
    store.hang(20)
    asked = {"partitions": [{"topic": topic, "position": at_time(clients, 2)}], "ask_leaders": True}
    with pytest.raises(Refused, match="KAFKA_STORAGE_ERROR"):
        clients.grpc("ListOffsets", **asked)
    clients.stage.wait(20)
    assert clients.grpc("ListOffsets", **asked).partitions[0].offset == 2


def test_a_retried_publish_is_compared_with_records_in_the_store(clients, store):
    clients.stage.create("retried", TIERED, replicas=[2])
    first = {"topic": "retried", "producer_name": "writer", "records": [{"value": b"first"}]}
    clients.grpc("Publish", **first)
    clients.stage.write("retried", times=8, to=clients.stage.other)
    clients.stage.wait(5)
    store.fail(3)
    began_ms = clients.stage.now_ms()
    assert clients.grpc("Publish", **first).offsets == [0]
    assert clients.stage.now_ms() - began_ms >= 3000
    with pytest.raises(Refused, match="OUT_OF_ORDER_SEQUENCE_NUMBER"):
        clients.grpc("Publish", **first | {"records": [{"value": b"other"}]})


def test_kafkas_clients_get_errors_that_they_retry(clients, store):
    def fetch_error(version):
        topics = [{"topic": "near", "partitions": [{"partition_max_bytes": 1000}]}]
        return clients.stage.ask("FETCH", version, topics=topics).responses[0].partitions[0].error_code

    store.fail(30)
    assert fetch_error(6) == ErrorCode.KAFKA_STORAGE_ERROR
    assert fetch_error(5) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    topics = [{"name": "near", "partitions": [{"timestamp": clients.first_ms}]}]
    with pytest.raises(Refused, match="KAFKA_STORAGE_ERROR"):
        clients.kafka("LIST_OFFSETS", 10, replica_id=-1, topics=topics, timeout_ms=1000)
