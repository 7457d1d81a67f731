"""Requests between two nodes share one connection, which the limits for clients do not count."""

import pytest
from tests.sim.settings.stage import Stage
from tests.support.clients.kafka_messages import build

from odradek.node.requests.router import NoAnswerError, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.api_versions import ApiVersionsRequest
from odradek.proto.kafka.messages.fetch import FetchRequest
from odradek.proto.kafka.messages.produce import ProduceRequest
from odradek.proto.kafka.record_batch import Record, build_batch, iter_records

LIMIT = 3


@pytest.fixture(scope="module")
def stage():
    settings = dict.fromkeys(("max.connections.per.ip", "max.connections"), LIMIT)
    settings |= dict.fromkeys(("queued.max.request.bytes", "socket.request.max.bytes"), 1 << 20)
    with Stage(settings, 2) as stage:
        yield stage


def ask(stage, request, seconds=30):
    """Have node 1 send a request to node 2, and return its task."""

    async def attempt():
        router = stage.node.broker.node.router
        return await router.attempt(router.own, request, after(seconds), to=2)

    return stage.node.machine.loop.create_task(attempt())


def results(stage, tasks):
    stage.until(lambda: tasks[-1].done() and all(task.done() for task in tasks))
    return [task.result() for task in tasks]


def fetch(topic):
    topics = [{"topic": topic, "partitions": [{"partition_max_bytes": 1 << 20}]}]
    return build(FetchRequest, {"topics": topics, "max_wait_ms": 20_000, "min_bytes": 1})


def produce(stage, topic, value):
    batch = build_batch([Record(0, stage.now_ms(), None, value, ())])
    data = [{"name": topic, "partition_data": [{"records": batch}]}]
    return build(ProduceRequest, {"topic_data": data, "acks": 1, "timeout_ms": 5000})


def values(response):
    return [bytes(one.value) for one in iter_records(response.responses[0].partitions[0].records)]


def listener(stage):
    return stage.other.broker._listeners[0]


def streams(stage):
    return [one for link in listener(stage).connections for one in getattr(link, "streams", {}).values()]


def unanswered(stage):
    return sum(stream.get_protocol()._handler.unanswered() for stream in streams(stage))


def test_parked_requests_share_a_connection_and_block_nothing(stage):
    stage.create("parked", replicas=[2])
    parked = [ask(stage, fetch("parked")) for _ in range(300)]
    stage.wait(1)
    assert unanswered(stage) == 300
    assert listener(stage).connection_count < 5
    results(stage, [ask(stage, produce(stage, "parked", b"wake"))])
    assert [values(one) for one in results(stage, parked)] == [[b"wake"]] * 300


def test_a_timeout_or_a_cancellation_abandons_only_its_request(stage):
    stage.create("given-up", replicas=[2])
    timed_out = ask(stage, fetch("given-up"), seconds=1)
    cancelled = ask(stage, fetch("given-up"))
    kept = ask(stage, fetch("given-up"))
    stage.wait(0.5)
    stage.node.machine.loop.call_soon(cancelled.cancel)
    stage.wait(1)
    assert timed_out.exception().error == ErrorCode.REQUEST_TIMED_OUT
    assert unanswered(stage) == 1
    ask(stage, produce(stage, "given-up", b"late"))
    assert values(*results(stage, [kept])) == [b"late"]


def test_large_messages_pass_a_full_memory_limit_and_short_ones_overtake_them(stage):
    stage.create("large", replicas=[2])
    value = bytes(range(256)) * 3500
    large = [ask(stage, produce(stage, "large", value)) for _ in range(4)]
    results(stage, [ask(stage, ApiVersionsRequest(client_software_name="a", client_software_version="1"))])
    assert not any(task.done() for task in large)
    written = [one.responses[0].partition_responses[0].base_offset for one in results(stage, large)]
    assert sorted(written) == [0, 1, 2, 3]
    assert values(*results(stage, [ask(stage, fetch("large"))])) == [value]
    stage.wait(1)
    assert stage.other.broker.node.memory.used_bytes == 0


def test_what_a_waiting_stream_has_not_read_counts_against_the_memory_limit(stage):
    stage.create("waiting", replicas=[2])
    results(stage, [ask(stage, produce(stage, "waiting", b"first"))])
    node = stage.other.broker.node
    hold = node.replicas.get("waiting", 0).log.hold_appends()
    large = [ask(stage, produce(stage, "waiting", bytes(900_000))) for _ in range(8)]
    stage.wait(1)
    unread_bytes = sum(stream._unread_bytes for stream in streams(stage))
    assert node.memory.used_bytes > unread_bytes > 2_000_000
    stage.node.machine.loop.call_soon(large.pop().cancel)
    stage.wait(0.1)
    stage.other.machine.loop.call_soon(hold.end)
    results(stage, large)
    stage.wait(1)
    assert node.memory.used_bytes == 0


@pytest.mark.ci
def test_a_frozen_node_gets_no_further_requests(stage):
    stage.create("frozen", replicas=[2])
    results(stage, [ask(stage, produce(stage, "frozen", b"before"))])
    stage.other.freeze()
    unknown = ask(stage, produce(stage, "frozen", b"unknown"), seconds=0.5)
    stage.wait(0.6)
    unsent = ask(stage, produce(stage, "frozen", b"unsent"))
    stage.until(unsent.done)
    stage.other.thaw()
    assert unknown.exception().error == ErrorCode.REQUEST_TIMED_OUT
    assert isinstance(unsent.exception(), NoAnswerError)
    assert unsent.exception().error == ErrorCode.LEADER_NOT_AVAILABLE
    stage.wait(10)
    (response,) = results(stage, [ask(stage, produce(stage, "frozen", b"after"))])
    assert response.responses[0].partition_responses[0].base_offset == 2
    assert sum(hasattr(one, "streams") for one in listener(stage).connections) == 1


def test_a_node_that_shuts_down_gets_no_further_requests(stage):
    stage.create("stopping", replicas=[2])
    results(stage, [ask(stage, produce(stage, "stopping", b"before"))])
    stage.other.machine.loop.call_soon(listener(stage).stop_accepting)
    stage.other.machine.loop.call_soon(listener(stage).stop_reading)
    stage.wait(0.1)
    unsent = ask(stage, produce(stage, "stopping", b"unsent"))
    stage.until(unsent.done)
    assert unsent.exception().error == ErrorCode.LEADER_NOT_AVAILABLE
    stage.stop(stage.other)
    stage.start(stage.other)


def test_a_node_that_clients_have_filled_accepts_a_restarted_peer(stage):
    stage.create("filled", replicas=[2, 1])
    for number in range(LIMIT):
        stage.ask("API_VERSIONS", 1, to=stage.other, connection=f"client {number}")
    refused = listener(stage).refused
    stage.stop(stage.node)
    stage.start(stage.node)
    (response,) = results(stage, [ask(stage, produce(stage, "filled", b"v"))])
    assert not response.responses[0].partition_responses[0].error_code
    stage.until(lambda: len(stage.other.broker.node.image.partition("filled", 0).isr) == 2)
    assert listener(stage).refused == refused
