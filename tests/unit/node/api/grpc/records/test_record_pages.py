"""ReadRecords and `ask_leaders` on three nodes. tests/property/test_record_pages.py has the contents of the pages."""

import asyncio
import os
import time
from types import SimpleNamespace

import pytest
from tests.support.waiting import until
from tests.unit.node.api.grpc.cluster import at, fields

from odradek.node.api.grpc.records import log_service, record_pages
from odradek.node.gateway.browse import leaders, reader
from odradek.node.offsets_view.log import SLOT
from odradek.node.requests.router import NoAnswerError, after
from odradek.proto.kafka.compression import ZSTD
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest, FetchResponse
from odradek.proto.kafka.record_batch import build_new_batch
from odradek.v1 import record_service_pb2 as pb
from odradek.v1 import transaction_service_pb2 as transaction_pb

pytestmark = pytest.mark.asyncio(loop_scope="module")

LATEST = {"edge": "EDGE_LATEST"}


def places(page):
    return fields(page.records, "partition record.offset")


def unread(page):
    return fields(page.unread, "partition error.reason")


async def publish(client, topic, *partitions, value=b"v", **more):
    records = [{"partition": index, "value": value} for index in partitions]
    return await client.ask("Publish", topic=topic, records=records, **more)


async def produce(client, topic, *batches):
    """Write a batch to each of the first partitions, which the client's node leads."""
    written = [at(topic, index, record_batch=bytes(one)) for index, one in enumerate(batches)]
    assert not any(one.error.code for one in (await client.ask("Produce", partitions=written)).partitions)


@pytest.fixture
def freeze(client, monkeypatch):
    """Lets the requests of the client's node to another one time out. Returns the id of that node."""
    attempt, other = client.node.router.attempt, client.node_id % 3 + 1

    async def frozen(context, request, deadline, *, to=None, **more):
        if to != other or context.is_node:
            return await attempt(context, request, deadline, to=to, **more)
        freeze.attempts += 1
        await asyncio.sleep(deadline - after(0))
        raise NoAnswerError(ErrorCode.REQUEST_TIMED_OUT, "frozen")

    def freeze():
        monkeypatch.setattr(leaders, "TIMEOUT_S", 0.2)
        monkeypatch.setattr(log_service, "LEADER_TIMEOUT_S", 0.1)
        monkeypatch.setattr(client.node.router, "attempt", frozen)

    freeze.node_id = other
    freeze.attempts = 0
    return freeze


@pytest.mark.ci
async def test_a_token_is_good_at_every_node_and_after_a_change_of_leader(cluster, client):
    topic = await cluster.topic([1], [2], [3], records=3)
    page = await cluster.clients[1].ask("ReadRecords", topic=topic, backward=True, limit=4)
    assert [offset for _, offset in places(page)] == [2, 2, 2, 1] and page.remaining_offsets == 5
    await client.ask("AlterReassignments", changes=[at(topic, node_ids=[2])])
    await cluster.everywhere(lambda node: node.image.partition(topic, 0).replicas == (2,))
    found = places(page)
    while page.remaining_offsets or page.unread:
        page = await cluster.clients[3].ask(
            "ReadRecords", topic=topic, backward=True, page_token=page.next_page_token
        )
        found += places(page)
    assert sorted(found) == [(index, offset) for index in range(3) for offset in range(3)]


@pytest.mark.ci
async def test_a_tail_begins_where_the_newest_page_did_and_follows_new_partitions(cluster, client):
    topic = await cluster.topic([1], [2], [3], records=2)
    token = (await client.ask("ReadRecords", topic=topic, backward=True, limit=1)).reverse_page_token

    async def tail(event):
        nonlocal token
        waiting = asyncio.create_task(
            client.ask("ReadRecords", topic=topic, page_token=token, wait_ms=15_000)
        )
        await asyncio.sleep(0.05)
        assert not waiting.done()
        await event
        page = await asyncio.wait_for(waiting, 10)
        token = page.next_page_token
        return places(page)

    for index in range(3):
        assert await tail(publish(client, topic, index)) == [(index, 2)]
    assert await tail(client.ask("CreatePartitions", topic=topic, partition_count=4)) == []
    await cluster.everywhere(lambda node: node.image.partition(topic, 3))
    await publish(client, topic, 3)
    assert places(await client.ask("ReadRecords", topic=topic, page_token=token)) == [(3, 0)]


async def test_a_tail_with_a_filter_waits_for_a_match(cluster, client):
    topic = await cluster.topic([1], records=1)
    asked = {"topic": topic, "start": {"offset": 1}, "filter": {"text": "ÄRGER"}, "wait_ms": 15_000}
    waiting = asyncio.create_task(client.ask("ReadRecords", **asked))
    for value in "other", "viel Ärger":
        await asyncio.sleep(0.05)
        await publish(client, topic, 0, value=value.encode())
    assert places(await waiting) == [(0, 2)]


@pytest.mark.ci
async def test_a_leader_that_does_not_answer_leaves_out_only_its_partitions(
    cluster, client, freeze, monkeypatch
):
    topic = await cluster.topic([client.node_id], [freeze.node_id], records=2)
    freeze()
    pages = await asyncio.gather(*(client.ask("ReadRecords", topic=topic, backward=True) for _ in range(40)))
    assert freeze.attempts < 40, "the calls have waited for the leader one after another"
    for page in pages:
        assert places(page) == [(0, 1), (0, 0)] and page.remaining_offsets == 0
        assert unread(page) == [(1, "NETWORK_EXCEPTION")]
    asked = [at(topic, index, position=LATEST) for index in (1, 0, 1, 2)]
    listed = await client.ask("ListOffsets", partitions=asked, ask_leaders=True)
    silent, unknown = (1, -1, "NETWORK_EXCEPTION"), (2, -1, "UNKNOWN_TOPIC_OR_PARTITION")
    assert fields(listed.partitions, "partition offset error.reason") == [silent, (0, 2, ""), silent, unknown]
    monkeypatch.undo()
    await publish(client, topic, 1)  # what is written meanwhile is newer than the first page
    older = await client.ask("ReadRecords", topic=topic, backward=True, page_token=page.next_page_token)
    newer = await client.ask("ReadRecords", topic=topic, page_token=page.reverse_page_token)
    assert (places(older), places(newer)) == ([(1, 1), (1, 0)], [(1, 2)])


async def test_any_node_lists_offsets_if_it_is_to_ask_the_leaders(cluster, client):
    topic = await cluster.topic([1], [2], [3], records=3)
    asked = [
        at(topic, index, position=one) for one in (LATEST, {"timestamp_ms": 1001}) for index in (2, 0, 1)
    ]
    listed = await client.ask("ListOffsets", partitions=asked, ask_leaders=True)
    assert fields(listed.partitions, "partition offset") == [(2, 3), (0, 3), (1, 3), (2, 1), (0, 1), (1, 1)]


async def test_a_token_notices_that_its_topic_was_created_again(cluster, client):
    topic = await cluster.topic([1], records=1)
    token = (await client.ask("ReadRecords", topic=topic)).next_page_token
    await client.ask("DeleteTopic", name=topic)
    await client.refusal("ReadRecords", "NOT_FOUND UNKNOWN_TOPIC_OR_PARTITION", topic=topic, page_token=token)
    await client.ask("CreateTopic", name=topic)
    await client.refusal(
        "ReadRecords", "NOT_FOUND UNKNOWN_TOPIC_ID: .* created again", topic=topic, page_token=token
    )


@pytest.mark.parametrize(
    ("request_fields", "match"),
    [
        ({"topic": ""}, "INVALID_ARGUMENT .* topic is empty"),
        ({"topic": "absent"}, "NOT_FOUND .* 'absent' does not exist"),
        ({"partitions": [0, 1]}, "NOT_FOUND .* no partition 1: its partitions are 0 to 0"),
        ({"partitions": [-1]}, "NOT_FOUND .* no partition -1"),
        ({"limit": -1}, "INVALID_ARGUMENT .* limit -1"),
        ({"start": {"timestamp_ms": -2}}, "INVALID_ARGUMENT .* timestamp_ms -2"),
        ({"filter": {"text": "a" * 257}}, "INVALID_ARGUMENT .* filter.text has 257"),
        ({"filter": {"key": bytes(2**20 + 1)}}, "INVALID_ARGUMENT .* filter has more than"),
        ({"backward": True}, "INVALID_ARGUMENT .* page_token does not belong"),
        ({"filter": {"key": b""}}, "INVALID_ARGUMENT .* page_token does not belong"),
    ],
)
async def test_a_wrong_request_says_what_is_wrong(cluster, client, request_fields, match):
    topic = await cluster.topic([1])
    token = (
        "" if "start" in request_fields else (await client.ask("ReadRecords", topic=topic)).next_page_token
    )
    await client.refusal("ReadRecords", match, **{"topic": topic, "page_token": token} | request_fields)
    assert client.node.image.topic("absent") is None


@pytest.mark.parametrize("text", ["k" * 256, "ǅ" * 256, "?{1000}\\p\\E(" * 20, "\0\n"])
async def test_any_text_is_searched_as_it_is(cluster, client, text):
    topic = await cluster.topic([1])
    for value in text[1:], f"<{text.swapcase()}>":
        await publish(client, topic, 0, value=value.encode())
    assert places(await client.ask("ReadRecords", topic=topic, filter={"text": text})) == [(0, 1)]


@pytest.mark.ci
async def test_the_outcome_of_a_transaction_is_known_behind_an_open_one(cluster, client, monkeypatch):
    topic = await cluster.topic([client.node_id % 3 + 1])
    everything = {"topic": topic, "isolation_level": "ISOLATION_LEVEL_READ_UNCOMMITTED"}

    async def ask(rpc, **request):
        asked, answer = getattr(transaction_pb, f"{rpc}Request"), getattr(transaction_pb, f"{rpc}Response")
        return await client.carrier.call(f"TransactionService/{rpc}", asked(**request), answer)

    for ending in None, "AbortTransaction", "CommitTransaction":
        begun = await ask("InitTransactions", transactional_id=f"{topic}-{ending}")
        written = await publish(client, topic, 0, transaction=begun.transaction)
        if ending:
            await ask(ending, transaction=written.transaction)
            marker = {"start": {"offset": written.offsets[0] + 1}, "include_markers": True, "wait_ms": 10_000}
            assert (await client.ask("ReadRecords", **everything, **marker)).records
    page = await client.ask("ReadRecords", **everything)
    outcomes = [pb.RECORD_OUTCOME_OPEN, pb.RECORD_OUTCOME_ABORTED, pb.RECORD_OUTCOME_COMMITTED]
    assert [one.transaction for one in page.records] == outcomes
    attempt = client.node.router.attempt

    def to_an_earlier_release(context, request, *arguments, **more):
        if isinstance(request, FetchRequest):
            request.include_outcomes = False
        return attempt(context, request, *arguments, **more)

    monkeypatch.setattr(client.node.router, "attempt", to_an_earlier_release)
    page = await client.ask("ReadRecords", **everything)
    assert [one.transaction for one in page.records] == [pb.RECORD_OUTCOME_UNKNOWN] * 3


@pytest.mark.ci
async def test_the_newest_of_many_partitions_need_few_of_their_bytes(cluster, client):
    topic = await cluster.topic(*[[client.node_id]] * 300)
    value = bytes(2000)
    await produce(
        client, topic, *(build_new_batch([(at * 7 % 300, None, value, ())] * 10) for at in range(300))
    )
    for backward, times in (True, [299] * 10 + [298] * 10), (False, [0] * 10 + [1] * 10):
        page = await client.ask("ReadRecords", topic=topic, backward=backward, limit=20)
        assert [one.record.timestamp_ms for one in page.records] == times
        assert page.scanned_bytes < 1_000_000 and len(page.next_page_token) < 3000


@pytest.mark.ci
async def test_large_records_come_one_a_page_or_cut(cluster, client, monkeypatch):
    monkeypatch.setattr(reader, "WORK_S", 10)
    topic = await cluster.topic([client.node_id], configs={"max.message.bytes": "5000000"})
    large, many = os.urandom(3_500_000), [("h", b"%d" % number) for number in range(5000)]
    await produce(client, topic, build_new_batch([(1, b"k", large, ())]))
    await produce(
        client, topic, build_new_batch([(2, None, bytes(3_500_000), ()), (3, None, None, many)], codec=ZSTD)
    )
    other = cluster.clients[client.node_id % 3 + 1]
    page = await other.ask("ReadRecords", topic=topic)
    assert fields(page.records, "record.value is_cut") == [(large, False)] and page.remaining_offsets == 2
    page = await other.ask("ReadRecords", topic=topic, backward=True, max_field_bytes=10)
    assert fields(page.records, "value_bytes is_cut") == [(0, True), (3_500_000, True), (3_500_000, True)]
    assert (len(page.records[0].record.headers), page.records[2].record.value) == (1000, large[:10])
    page = await other.ask("ReadRecords", topic=topic, filter={"header_value": b"4999"})
    assert fields(page.records[0].record.headers, "key value") == many
    await until(lambda: other.node.memory.used_bytes == 0)


async def test_a_wait_brings_no_records_and_calls_take_turns_to_fetch(cluster, client, monkeypatch):
    topic = await cluster.topic([client.node_id])
    await publish(client, topic, 0)
    asked = {"topic": topic, "start": {"offset": 1}, "wait_ms": 15_000, "max_field_bytes": 1}
    tails = [asyncio.create_task(client.ask("ReadRecords", **asked)) for _ in range(10)]
    fetch, sizes, active = leaders.fetch_within_limit, [], []

    async def counted(*arguments):
        active.append(None)
        await asyncio.sleep(0.01)
        sizes.append(len(active))
        active.pop()
        return await fetch(*arguments)

    monkeypatch.setattr(leaders, "fetch_within_limit", counted)
    traffic = client.node.replicas.get(topic, 0).traffic
    await asyncio.sleep(0.1)
    await publish(client, topic, 0, value=bytes(100_000))
    assert [places(page) for page in await asyncio.gather(*tails)] == [[(0, 1)]] * 10
    assert max(sizes) <= leaders.TURNS_AT_ONCE and traffic.bytes_out < 1_050_000


async def test_a_slow_batch_comes_and_holds_up_no_call_that_fetches_nothing(cluster, client, monkeypatch):
    topic = await cluster.topic([client.node_id % 3 + 1], records=1)
    attempt, allowed_s, has_arrived = client.node.router.attempt, [], asyncio.Event()

    async def slow(context, request, deadline, **more):
        if isinstance(request, FetchRequest):
            allowed_s.append(deadline - after(0))
            await has_arrived.wait()
        return await attempt(context, request, deadline, **more)

    monkeypatch.setattr(client.node.router, "attempt", slow)
    reads = asyncio.gather(*(client.ask("ReadRecords", topic=topic) for _ in range(leaders.TURNS_AT_ONCE)))
    await until(lambda: len(allowed_s) == leaders.TURNS_AT_ONCE)
    assert not (await client.ask("ReadRecords", topic=topic, start=LATEST)).unread
    has_arrived.set()
    assert all(places(page) == [(0, 0)] for page in await reads) and min(allowed_s) > 5


@pytest.mark.ci
async def test_large_pages_wait_for_memory(cluster, client, monkeypatch):
    topic, value, memory = await cluster.topic([client.node_id]), bytes(500_000), client.node.memory
    await publish(client, topic, 0, value=value)
    answer_of, used = record_pages._answer_of, []

    def slowly(*arguments):
        until_s = time.monotonic() + 0.03
        while time.monotonic() < until_s:
            used.append(memory.used_bytes)
            yield
        return (yield from answer_of(*arguments))

    monkeypatch.setattr(record_pages, "_answer_of", slowly)
    monkeypatch.setattr(memory, "limit_bytes", 2_000_000)
    pages = await asyncio.gather(*(client.ask("ReadRecords", topic=topic) for _ in range(16)))
    assert all(fields(page.records, "record.value") == [(value,)] for page in pages)
    assert max(used) < 8_000_000
    await until(lambda: memory.used_bytes == 0)


@pytest.mark.ci
async def test_records_do_not_pile_up_while_their_calls_wait_for_another_leader(cluster, client, monkeypatch):
    topic, value = await cluster.topic([client.node_id], [client.node_id % 3 + 1]), bytes(500_000)
    await publish(client, topic, 0, value=value)
    await publish(client, topic, 1)
    attempt, memory, used = client.node.router.attempt, client.node.memory, []

    async def slow_at_first(context, request, *arguments, **more):
        if isinstance(request, FetchRequest) and len(used) < leaders.TURNS_AT_ONCE:
            await asyncio.sleep(0.3)
            used.append(memory.used_bytes)
        return await attempt(context, request, *arguments, **more)

    monkeypatch.setattr(client.node.router, "attempt", slow_at_first)
    monkeypatch.setattr(memory, "limit_bytes", 2_000_000)
    monkeypatch.setattr(reader, "WORK_S", 0)
    pages = await asyncio.gather(*(client.ask("ReadRecords", topic=topic) for _ in range(16)))
    assert all(page.records[0].record.value == value for page in pages)
    assert max(used) < 5_000_000


@pytest.mark.ci
async def test_a_tail_that_finds_nothing_cancels_no_fetch_and_so_closes_no_connection(
    cluster, client, monkeypatch
):
    topic, attempt = await cluster.topic([1], [2], [3]), client.node.router.attempt
    begun, ended = [], []

    async def distant(context, request, *arguments, **more):
        if not isinstance(request, FetchRequest):
            return await attempt(context, request, *arguments, **more)
        begun.append(request)
        response = await attempt(context, request, *arguments, **more)
        await asyncio.sleep(0.02)
        ended.append(request)
        return response

    async def pause(_seconds):
        """The reader's pause for the other leaders is long enough on any machine."""
        await until(lambda: len(ended) == 2)

    monkeypatch.setattr(client.node.router, "attempt", distant)
    monkeypatch.setattr(reader, "asyncio", SimpleNamespace(**vars(asyncio) | {"sleep": pause}))
    # On a busy machine, a call's time may be over before it begins to wait.
    await until(lambda: client.ask("ReadRecords", topic=topic, wait_ms=50), lambda _: begun)
    assert len(ended) == 2


async def test_records_before_a_damaged_batch_come_and_then_its_partition_is_unread(
    cluster, client, monkeypatch
):
    topic = await cluster.topic([client.node_id % 3 + 1], [client.node_id])
    for value in b"before", b"damaged", b"after":
        await publish(client, topic, 0, 1, value=value)
    attempt = client.node.router.attempt

    async def damaging(*arguments, **more):
        response = await attempt(*arguments, **more)
        for one in response.responses[0].partitions if isinstance(response, FetchResponse) else ():
            one.records = bytes(one.records).replace(b"damaged", b"DAMAGED")
        return response

    monkeypatch.setattr(client.node.router, "attempt", damaging)
    for backward, first in (False, 0), (True, 2):
        page = await client.ask("ReadRecords", topic=topic, backward=backward)
        assert sorted(places(page)) == [(0, first), (1, 0), (1, 1), (1, 2)]
        assert unread(page) == [(0, "CORRUPT_MESSAGE")]


@pytest.mark.parametrize(("offset", "end"), [(5, 3), (3, 2)], ids=["truncated", "stale end"])
async def test_a_place_beyond_the_end_moves_only_if_the_log_is_really_shorter(
    cluster, client, monkeypatch, offset, end
):
    topic = await cluster.topic([1], records=3)
    list_offsets = leaders.Leaders.list_offsets

    async def with_end(self, cursors, timestamp):
        found = await list_offsets(self, cursors, timestamp)
        found[topic, 0].offset = listed_end if timestamp == -1 else 0
        return found

    monkeypatch.setattr(leaders.Leaders, "list_offsets", with_end)
    listed_end = offset
    began = await client.ask("ReadRecords", topic=topic, start=LATEST)
    listed_end = end
    older = await client.ask("ReadRecords", topic=topic, backward=True, page_token=began.reverse_page_token)
    newer = await client.ask("ReadRecords", topic=topic, page_token=began.next_page_token)
    assert (places(older), places(newer)) == ([(0, 2), (0, 1), (0, 0)], [])
    await publish(client, topic, 0)
    listed_end = 4
    assert places(await client.ask("ReadRecords", topic=topic, page_token=newer.next_page_token)) == [(0, 3)]


@pytest.mark.parametrize(("backward", "offsets"), [(False, [3, 4]), (True, [4, 3])])
async def test_records_that_are_deleted_during_a_call_are_passed(
    cluster, client, monkeypatch, backward, offsets
):
    topic, fetch = await cluster.topic([1], records=5), leaders.Leaders.fetch

    async def too_late(*arguments):
        await client.ask("DeleteRecords", before=[at(topic, offset=3)])
        await fetch(*arguments)

    monkeypatch.setattr(leaders.Leaders, "fetch", too_late)
    monkeypatch.setattr(reader, "WORK_S", 10)
    page = await client.ask("ReadRecords", topic=topic, backward=backward)
    assert (places(page), unread(page), page.remaining_offsets) == ([(0, one) for one in offsets], [], 0)


@pytest.mark.ci
async def test_the_commits_of_groups_are_read_in_both_directions(cluster, client, monkeypatch):
    monkeypatch.setattr(reader, "SEARCH_BYTES", 2000)
    topic = await cluster.topic(*[[1]] * 250)

    async def commit(partitions):
        positions = [at(topic, index, position={"offset": 0}) for index in range(partitions)]
        await client.ask("SetGroupOffsets", group_id=topic, positions=positions)

    async def read(**asked):
        asked |= {"topic": "__consumer_offsets", "limit": 70, "filter": {"text": topic}}
        found, token = [], ""
        while True:
            page = await client.ask("ReadRecords", page_token=token, **asked)
            found, token = found + places(page), page.next_page_token
            if not page.remaining_offsets and not page.unread:
                return found

    await commit(250)
    await commit(1)
    index, last = (await read())[-1]
    await read(
        partitions=[index], start={"offset": last - SLOT // 2}
    )  # the view now begins with a whole state
    for _ in range(5):
        await commit(1)
    forward = await read()
    assert len(forward) == 250 + 5
    assert await read(backward=True) == forward[::-1]
    assert await read() == forward, "a backward read has made the view forget its history"
