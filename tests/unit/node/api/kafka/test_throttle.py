"""Throttling of connections, in virtual time."""

import asyncio

import pytest
from tests.support.clients.kafka_stream import encode_response_frame
from tests.support.in_process.data_path import CONTEXT, Place, at, batch, fetch_request, produce_request
from tests.support.in_process.metered import INCARNATION, Node, row

from odradek.node.quotas.buckets import QuotaType
from odradek.node.requests.api import EncodedResponse, answer_of
from odradek.node.requests.context import handshake_id_of
from odradek.proto.kafka.api import ApiKey, request_class, response_class
from odradek.proto.kafka.headers import RequestHeader, encode_request_frame
from odradek.proto.kafka.record_batch import iter_headers

ANYBODY = {"user": None}
METADATA = request_class(ApiKey.METADATA)(topics=[])


def produce(acks=1):
    return produce_request([("t", 0, batch(1, bytes(900)))], acks)


SIZE = len(b"".join(encode_request_frame(RequestHeader(0, 12, 0, "c"), produce()))) - 4
ONE_PRODUCE_A_SECOND = row(ANYBODY, producer_byte_rate=SIZE)


def appended(node):
    return node.world.partition().log.log_end_offset


async def test_a_produce_over_quota_is_answered_at_once_and_the_next_waits_for_the_throttle_time():
    node = Node(ONE_PRODUCE_A_SECOND)
    client = node.connect()
    client.send(*[produce() for _ in range(4)])
    await node.pass_time()
    assert client.throttles == [0, 1000] and not client.is_read
    await node.pass_time(999)
    assert appended(node) == 2
    await node.pass_time(1)
    assert client.throttles == [0, 1000, 1000]
    assert node.quotas.throttled_ms == {QuotaType.PRODUCE: 2000}


async def test_acks_0_is_throttled_without_a_response():
    node = Node(ONE_PRODUCE_A_SECOND)
    client = node.connect()
    client.send(*[produce(acks=0) for _ in range(9)])
    for _ in range(3):
        await node.pass_time(1000)
    assert appended(node) == 5 and not client.responses


async def test_a_client_saves_up_the_quota_of_all_windows():
    node = Node(ONE_PRODUCE_A_SECOND, quota_window_num="3", quota_window_size_seconds="2")
    client = node.connect()
    client.send(produce())
    await node.pass_time(3_600_000)
    client.send(*[produce() for _ in range(9)])
    await node.pass_time()
    assert client.throttles[1:] == [0] * 6 + [1000]


@pytest.mark.parametrize("after", [[], [row(ANYBODY, producer_byte_rate=1e9)]])
async def test_a_change_applies_to_open_connections_and_ends_their_pause(after):
    node = Node()
    client = node.connect()
    client.send(produce())
    node.set(row(ANYBODY, producer_byte_rate=10))
    client.send(produce(), produce())
    await node.pass_time(10)
    assert appended(node) == 2 and client.throttles[1] > 90_000
    node.set(*after)
    await node.pass_time(1)
    assert client.throttles[2:] == [0] and client.is_read and not node.quotas.on_change


async def test_many_connections_share_the_rate():
    node = Node(ONE_PRODUCE_A_SECOND)
    clients = [node.connect(f"{number}") for number in range(5)]
    for client in clients:
        client.send(*[produce() for _ in range(99)])
    for _ in range(100):
        await node.pass_time(1000)
    assert 100 <= appended(node) <= 107
    assert min(len(client.responses) for client in clients) >= 15


@pytest.mark.ci
@pytest.mark.parametrize("waits_for_response", [True, False])
async def test_new_connections_do_not_escape(waits_for_response, caplog):
    node, client = Node(ONE_PRODUCE_A_SECOND), None
    for _ in range(600):
        if client is None or client.responses or not waits_for_response:
            client = node.connect()
            client.send(produce())
        await node.pass_time(100)
    assert 60 <= appended(node) <= 70
    assert ("far above its producer_byte_rate" in caplog.text) != waits_for_response


@pytest.mark.parametrize(
    ("handshake_id", "is_exempt"),
    [(handshake_id_of(INCARNATION), True), (handshake_id_of(bytes(16)), False), ("odradek", False)],
)
async def test_only_a_connection_that_knows_an_incarnation_id_is_exempt(handshake_id, is_exempt):
    node = Node(row(ANYBODY, producer_byte_rate=1, consumer_byte_rate=1))
    node.world.topics.known["t"].partitions = [Place(replicas=(1, 2))]
    node.handle(ApiKey.API_VERSIONS, response_class(ApiKey.API_VERSIONS))
    follower, producer = node.connect(handshake_id), node.connect(handshake_id)
    for client in follower, producer:
        client.send(request_class(ApiKey.API_VERSIONS)(), version=0)
        client.client_id = "odradek"
    producer.send(produce())
    follower.send(*[fetch_request([at(0)], replica_id=2)] * 2)
    await node.pass_time()
    assert [len(client.responses) for client in (follower, producer)] == [3, 2]
    assert [client.throttles[-1] == 0 for client in (follower, producer)] == [is_exempt] * 2


class Consumer:
    """Reads partition 0 in a fetch session. A polite one waits for the throttle time itself, so it comes late."""

    def __init__(self, node, is_polite):
        self.is_polite = is_polite
        self.client, self.offset, self.sizes = node.connect(), 0, []
        self.client.send(fetch_request([at(0)], (0, 0)))

    def poll(self):
        if len(self.client.responses) == len(self.sizes) or (self.is_polite and not self.client.is_read):
            return
        response, before = self.client.responses[-1], self.offset
        assert not response.error_code and response.session_id
        records = response.responses[0].partitions[0].records if response.responses else b""
        assert not (records and response.throttle_time_ms)
        for _, header in iter_headers(records):
            assert header.base_offset == self.offset
            self.offset += 1
        self.sizes.append(len(records))
        moved = [at(self.offset)] if self.offset > before else []
        self.client.send(fetch_request(moved, (response.session_id, len(self.sizes))))


async def consume(rate, count, seconds, step_ms):
    node = Node(row(ANYBODY, consumer_byte_rate=rate))
    for _ in range(500):
        node.world.produce(("t", 0, batch(1, bytes(930))))
    node.world.flush()
    consumers = [Consumer(node, is_polite=number > 0) for number in range(count)]
    for _ in range(seconds * 1000 // step_ms):
        await node.pass_time(step_ms)
        for consumer in consumers:
            consumer.poll()
    return consumers


async def test_a_consumer_over_quota_gets_small_responses_and_empty_ones_in_one_session():
    (consumer,) = await consume(50_000, 1, 5, 10)
    assert 290_000 < sum(consumer.sizes) < 305_000
    assert consumer.sizes[0] <= 50_000 and max(consumer.sizes[2:]) <= 5_000
    assert 0 < max(consumer.client.throttles) <= 110


async def test_consumers_whose_shared_quota_is_below_one_batch_all_progress():
    consumers = await consume(100, 3, 300, 1000)
    assert 26 <= sum(consumer.offset for consumer in consumers) <= 33
    assert min(consumer.offset for consumer in consumers) >= 6


async def test_the_bytes_of_a_share_fetch_count_for_the_consumer_quota():
    node, response = Node(row(ANYBODY, consumer_byte_rate=1000)), response_class(ApiKey.SHARE_FETCH)()
    response.error_message = "x" * 3000
    node.handle(ApiKey.SHARE_FETCH, lambda: response)
    client = node.connect()
    client.send(*[request_class(ApiKey.SHARE_FETCH)()] * 3, version=2)
    await node.pass_time()
    assert client.throttles == [0, pytest.approx(2000, abs=50)] and not client.is_read


@pytest.mark.parametrize("kind", ["function", "long work", "coroutine"])
async def test_request_time_is_work_and_not_waiting(kind):
    node, response = Node(row(ANYBODY, request_percentage=1)), response_class(ApiKey.METADATA)()

    def work():
        node.worked_s += 0.008
        return response

    def steps():
        node.worked_s += 0.002
        yield
        node.worked_s += 0.006
        return response

    async def wait_and_work():
        await asyncio.sleep(0)
        return work()

    handlers = {"function": work, "long work": lambda: answer_of(steps()), "coroutine": wait_and_work}
    node.handle(ApiKey.METADATA, handlers[kind])
    client = node.connect()
    for _ in range(3):
        client.send(METADATA)
        node.worked_s += 5  # for others
        for _ in range(9):
            await node.pass_time()
    assert client.throttles == [0, 0, pytest.approx(600, abs=1)] and not response.throttle_time_ms


async def test_one_request_costs_one_window_at_most():
    node = Node(row(ANYBODY, request_percentage=1))

    def work():
        node.worked_s += 5
        return response_class(ApiKey.METADATA)()

    node.handle(ApiKey.METADATA, work)
    client = node.connect()
    client.send(*[METADATA] * 4)
    for ms in 0, 0, 0, 1000, 0, 0:
        await node.pass_time(ms)
    assert client.throttles == [0, 0, 1000, 1000]


async def test_the_throttle_time_of_the_controller_pauses_the_connection():
    node, key = Node(row(ANYBODY, controller_mutation_rate=1)), ApiKey.CREATE_TOPICS
    frame = b"".join(encode_response_frame(0, key, 7, response_class(key)(throttle_time_ms=700)))
    node.handle(key, lambda: asyncio.sleep(0, EncodedResponse(frame[4:])))
    client = node.connect()
    client.send(*[request_class(key)()] * 2, version=7)
    for ms in 0, 699:
        await node.pass_time(ms)
        assert client.throttles == [700]
    await node.pass_time(2)
    assert len(client.responses) == 2


async def test_a_closed_connection_leaves_no_timer():
    node = Node(row(ANYBODY, producer_byte_rate=1))
    client = node.connect()
    client.send(produce(), produce())
    client.close()
    await node.pass_time()
    assert not node.quotas.on_change


@pytest.mark.parametrize(("protocol", "is_exempt"), [("SASL_PLAINTEXT", True), ("PLAINTEXT", False)])
async def test_requests_before_a_login_cannot_use_up_the_quota_of_a_client_id(protocol, is_exempt):
    node = Node(listener_security_protocol_map=f"PLAINTEXT:{protocol}")
    assert node.quotas.is_exempt(node.routes[ApiKey.API_VERSIONS].api, CONTEXT) == is_exempt


@pytest.mark.parametrize("version", [0, 4])
async def test_a_forwarded_response_gets_the_throttle_time_if_its_version_has_one(version):
    node, key = Node(row(ANYBODY, request_percentage=1)), ApiKey.HEARTBEAT
    frame = b"".join(encode_response_frame(0, key, version, response_class(key)(error_code=27)))
    node.handle(key, lambda: asyncio.sleep(0, EncodedResponse(frame[4:])))
    for _ in range(2):
        node.quotas.charge(CONTEXT, QuotaType.REQUEST, 1)
    client = node.connect()
    client.send(request_class(key)(), version=version)
    await node.pass_time()
    assert client.responses[0].error_code == 27 and client.throttles == [1000 if version else 0]
    assert not client.is_read
