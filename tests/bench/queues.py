"""`make bench-queues`: acknowledged messages a second, delivery latency, and a million delayed messages.

Share groups read batches of 16 KiB, with a heartbeat interval of 1 s and no assignment interval. One message per poll
uses `record_limit`, for which Kafka still sends a whole batch, and 500 use `batch_optimized`. `fetch.max.bytes` is 16
KiB or 125 KiB, because Kafka reads that much for each fetch. On three nodes, a consumer can hold a message from each
broker.

NATS allows twice the prefetch of all consumers as `MaxAckPending`, and at least 1,000. With a prefetch of 500, only
every 100th acknowledgement asks for a reply.
"""

import math
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from confluent_kafka import Producer
from tests.bench import grpc_load, login
from tests.bench.definitions import FLUSHING, KAFKA, NATS, RABBITMQ, Line, Load, Runs, Scenario
from tests.bench.kafka_load import BULK_PROPERTIES
from tests.bench.queue_rivals import load_generator
from tests.bench.stage import output_of
from tests.support.clients import kafka_messages, wire
from tests.support.waiting import wait_until

from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import ShareCounts

_PARTITIONS = 4
_RIVALS = FLUSHING, KAFKA, NATS, RABBITMQ
_PROTOCOLS = {"nats": "nats", "rabbitmq": "amqp"}
_PATIENCE_S = 60
_DRAIN_S = 1.5
_LARGEST_BACKLOG = 1_500_000
DELIVERIES = {1000: 3000, 200: 1250}
"""How many messages a latency load sends, by its rate. The first fifth is not measured, which leaves 1,000 or more."""
_SPREAD_MS = 1000
_QUEUE_TOPIC = {"odradek.queue.enable": "true"}
PROPERTIES = BULK_PROPERTIES | {
    # With the default of 2,000, four consumers of 500 would use up a partition.
    "group.share.partition.max.record.locks": "10000",
    "group.share.max.partition.max.record.locks": "10000",
    # So that a new group settles in a second.
    "group.share.heartbeat.interval.ms": "1000",
    "group.share.min.heartbeat.interval.ms": "1000",
    "group.share.assignment.interval.ms": "0",
}
_last_rates = {}


def generate(stage, load, queue, **flags):
    """Runs the Go program, and returns its figures."""
    protocol = _PROTOCOLS.get(stage.cluster.flavour.name, "share")
    flags = {"patience": f"{_PATIENCE_S}s", "protocol": protocol, "queue": queue} | flags
    flags |= {"nodes": len(stage.cluster.nodes), **login.generator_flags(stage)}
    words = [f"-{name}={value}" for name, value in flags.items()]
    output = output_of(load_generator(), *words, load)
    return [float(word) for word in output.split()]


def _coordinator(stage, group_id):
    with stage.server.connect(_PATIENCE_S) as connection:
        return stage.cluster.nodes.get(wire.coordinator(connection, group_id), stage.server)


def _new_group(stage, group_id, topic):
    """A share group that starts at offset 0. Kafka creates its coordinators when a client first looks for one."""
    starts = [{"partition_index": at, "start_offset": 0} for at in range(_PARTITIONS)]
    topics, errors = [{"topic_name": topic, "partitions": starts}], []

    def is_made():
        key = ApiKey.ALTER_SHARE_GROUP_OFFSETS
        try:
            response = kafka_messages.ask(
                _coordinator(stage, group_id), key, 0, group_id=group_id, topics=topics
            )
        except TimeoutError:  # Kafka is still creating the topic of its share coordinator
            return False
        parts = [part for one in response.responses for part in one.partitions]
        errors[:] = [one for one in (response, *parts) if one.error_code != ErrorCode.NONE]
        return not errors

    wait_until(is_made, _PATIENCE_S, lambda: f"the share group {group_id}: {errors}")


def _new_queue(stage):
    topic = stage.new_topic(_PARTITIONS, _QUEUE_TOPIC if stage.cluster.flavour.name == "odradek" else None)
    _new_group(stage, topic, topic)
    return topic


def _described(stage, group_id, **fields):
    """The partitions of a share group, or None while one of them has an error."""
    groups = [{"group_id": group_id, "topics": None}]
    response = kafka_messages.ask(
        _coordinator(stage, group_id), ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, 1, groups=groups, **fields
    )
    parts = [part for topic in response.groups[0].topics for part in topic.partitions if not part.error_code]
    return parts if len(parts) == _PARTITIONS else None


def _await_no_lag(stage, group_id):
    def lags():
        return [part.lag for part in _described(stage, group_id) or ()]

    wait_until(lambda: lags() == [0] * _PARTITIONS, 10, lambda: f"no lag in {group_id}, but {lags()}")


def _on_new_queue(stage, load, **flags):
    if stage.cluster.flavour.name in _PROTOCOLS:  # the generator makes, checks and deletes these queues
        return generate(stage, load, "bench", **flags)
    queue = _new_queue(stage)
    values = generate(stage, load, queue, **flags)
    _check_and_delete(stage, queue, flags["messages"])
    return values


def _check_and_delete(stage, queue, messages):
    stage.expect_records(queue, messages)
    _await_no_lag(stage, queue)
    stage.delete(queue)


def drain_with(stage, client, backlog, in_a_batch):
    """Messages a second, without the first and the last tenth. `client` returns the time of each delivery."""
    queue, messages = _new_queue(stage), max(100, stage.scaled(backlog))
    producer = Producer({"bootstrap.servers": stage.server.bootstrap, "batch.num.messages": in_a_batch})
    producer.list_topics(queue, _PATIENCE_S)
    for number in range(messages):
        producer.produce(queue, bytes(100), partition=number % _PARTITIONS)
    assert producer.flush(_PATIENCE_S) == 0
    times = client(stage, queue, messages)
    assert len(times) == messages, f"{len(times)} deliveries of {messages} messages"
    _check_and_delete(stage, queue, messages)
    timed = times[messages // 10 : -messages // 10]
    return [(len(timed) - 1) / (timed[-1] - timed[0])]


def _worker_load(concurrency, backlog, times_other):
    def client(stage, queue, messages):
        program = (
            stage.cluster.flavour.program.with_name("python"),
            "-I",
            Path(__file__).with_name("worker.py"),
        )
        output = output_of(*program, grpc_load.address_of(stage), queue, messages, concurrency)
        return [float(word) for word in output.split()]

    line = Line(f"`WorkQueue`, concurrency {concurrency}", "messages/s", times_other=times_other)
    turn = partial(drain_with, client=client, backlog=backlog, in_a_batch=150)
    return Load(f"worker-{concurrency}", turn, [line], ())


def _drain(stage, consumers, poll):
    """The rates differ a thousandfold, so a backlog is sized by the rate of the same system's last turn.

    Consumers join before timing starts. With share groups, timing stops before the last 2.5 polls of each consumer,
    because the last acknowledgement is confirmed only when its fetch times out. A `--scale` below 1 can make the
    backlog too small for a true rate.
    """
    key = stage, stage.is_flushing, consumers, poll
    wanted = min(_last_rates.get(key, 0) * _DRAIN_S, _LARGEST_BACKLOG)
    polls_each = 4 if stage.cluster.flavour.name in _PROTOCOLS else 10  # a share group's last are not timed
    messages = max(100, stage.scaled(max(wanted, 1000, 40 * poll, polls_each * consumers * poll)))
    (_last_rates[key],) = _on_new_queue(stage, "drain", consumers=consumers, poll=poll, messages=messages)
    return [_last_rates[key]]


def _latency(stage, rate):
    """Sends `rate` messages per second to ten waiting consumers."""
    messages = max(100, stage.scaled(DELIVERIES[rate]))
    return _on_new_queue(stage, "latency", consumers=10, poll=500, rate=rate, messages=messages)


def _counts(stage, group_id):
    """How many messages are ready, and how many delayed."""

    def look():  # a partition has no counts while its leader does not answer
        parts = _described(stage, group_id, include_counts=True)
        return parts if parts and all(part.counts for part in parts) else None

    parts = wait_until(look, _PATIENCE_S, f"the counts of {group_id}")
    counts = [decode(ShareCounts, 0, part.counts) for part in parts]
    return sum(one.ready for one in counts), sum(one.delayed for one in counts)


def _until_all_ready(stage, group_id, messages, due_ms):
    """The seconds from the last due time until all are counted as ready. Fails if one is counted early."""
    time.sleep(max(0, due_ms / 1000 - 0.5 - time.time()))
    end_s = (due_ms + _SPREAD_MS - 1) / 1000
    while True:
        ready, delayed = _counts(stage, group_id)
        now = time.time()
        due = max(0, math.ceil((now * 1000 + 1 - due_ms) * messages / _SPREAD_MS))
        assert ready + delayed == messages, f"of {messages}, {ready} are ready and {delayed} delayed"
        assert ready <= due, f"{ready} are ready, but only {due} are due"
        if ready == messages:
            return now - end_s
        assert now < end_s + _PATIENCE_S, f"{delayed} are still delayed after {_PATIENCE_S} s"
        time.sleep(0.02)


def _delayed(stage, millions):
    """One group is only counted, and another consumes.

    All messages are due within the same second. The node is killed and restarted before that second. Memory is the
    growth of the resident set since the queue was empty.
    """
    messages, queue = stage.scaled(millions * 1_000_000), _new_queue(stage)
    _new_group(stage, "counted", queue)
    _counts(stage, "counted")
    before = stage.server.resident_bytes()
    lead_s = 15 + 20 * messages // 1_000_000  # for the writing and the restart
    due_ms = round((time.time() + lead_s) * 1000)

    def added_mb():
        found = {group: _counts(stage, group) for group in (queue, "counted")}
        assert time.time() < due_ms / 1000 - 1, f"the writing and the restart took more than {lead_s} s"
        assert set(found.values()) == {(0, messages)}, f"of {messages}, ready and delayed are: {found}"
        return (stage.server.resident_bytes() - before) / 1e6

    generate(stage, "delay", queue, messages=messages, due=due_ms, spread=_SPREAD_MS, patience=f"{lead_s}s")
    written_mb = added_mb()
    stage.cluster.kill_all()
    began = time.monotonic()
    stage.cluster.start()
    _counts(stage, "counted")
    restart_s, restarted_mb = time.monotonic() - began, added_mb()
    with ThreadPoolExecutor() as pool:
        patience = f"{2 * lead_s + _PATIENCE_S}s"
        consumer = pool.submit(generate, stage, "await", queue, messages=messages, patience=patience)
        ready_s = _until_all_ready(stage, "counted", messages, due_ms)
        first_s, rate = consumer.result()
    _await_no_lag(stage, queue)
    return written_mb, restart_s, restarted_mb, ready_s, first_s, rate


def _drain_load(poll, consumers, **targets):
    words = f"Acknowledged, {poll} a poll, {consumers} consumer{'s' * (consumers > 1)}"
    turn = partial(_drain, consumers=consumers, poll=poll)
    return Load(
        f"poll{poll}-{consumers}", turn, [Line(words, "messages/s", **targets)], _RIVALS, can_log_in=True
    )


def _delivery_load(rate, **targets):
    lines = (
        Line(f"From send to delivery at {rate:,} messages/s, p50", "ms", **targets),
        Line("Latency, p99", "ms"),
    )
    return Load(f"delivery-{rate}", partial(_latency, rate=rate), lines, _RIVALS, can_log_in=True)


def _delayed_scenario(title, millions):
    lines = [
        Line(f"Added resident memory for {millions * 1_000_000:,} delayed messages", "MB", bound=30),
        Line("Start after `kill -9`, until all are counted again", "s"),
        Line("Added resident memory after that", "MB", bound=30),
        Line("From the last due time until all are counted as ready", "s", bound=1),
        Line("From the first due time until the first delivery", "s", bound=1),
        Line("Acknowledged by one consumer", "messages/s"),
    ]
    load = Load(f"delayed-{millions}m", partial(_delayed, millions=millions), lines, (), Runs.ONCE)
    return Scenario(title, [load])


_AHEAD = {"times": 1, "times_rabbitmq": 1}
SCENARIOS = [
    Scenario(
        "Queues on one node",
        [
            _drain_load(1, 1, times_other=1.6),
            _drain_load(1, 10, **_AHEAD),
            _drain_load(1, 100, times_other=2, times=1),
            *(_drain_load(500, consumers, **_AHEAD) for consumers in (1, 10, 100)),
            *(_delivery_load(rate, times_rabbitmq=1) for rate in DELIVERIES),
        ],
        properties=PROPERTIES,
    ),
    Scenario(
        "Queues on three nodes",
        [
            load._replace(name=f"three-{load.name}", rivals=(FLUSHING, KAFKA))
            for load in (_drain_load(1, 1), _drain_load(1, 100), _delivery_load(1000))
        ],
        3,
        PROPERTIES,
    ),
    Scenario("The Python worker", [_worker_load(1, 1500, 1.8), _worker_load(10, 10_000, 1.4)], 1, PROPERTIES),
    _delayed_scenario("Delayed messages", 1),
]
TEN_MILLION = _delayed_scenario("Ten million delayed messages", 10)
