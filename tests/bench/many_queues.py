"""`make bench-queues ARGS="--only many"`: what queues cost beside their messages, on Odradek and on RabbitMQ.

The figures are the brokers' CPU time, memory and disk, so a slow client such as pika does not change them.
"""

import os
import time
from functools import partial
from pathlib import Path

import pika
from tests.bench import queue_listing
from tests.bench.amqp import AmqpCluster, amqp_ports
from tests.bench.definitions import RABBITMQ, Line, Load, Runs, Scenario
from tests.bench.stage import PATIENCE_S
from tests.support.clients.many_consumers import ManyConsumers, open_channel
from tests.support.processes.connections import most_between_two

_PERSISTENT = pika.BasicProperties(delivery_mode=2)
_QUORUM = {"x-queue-type": "quorum"}
_CONNECTIONS = 12
_FAN_OUT, _FAN_OUT_MESSAGES, _FAN_OUT_PAUSE_S = 100, 5, 1.0
_TEMPORARY_QUEUES = 100
_BODY_BYTES, _BODIES = 100_000, 2000
_SETTLE_S = 65
"""The journal's checkpoint syncs the files of the last messages within a minute. That is no cost of idle queues."""
_IDLE_S, _CLEANING_S = 30, 35
_MB = 1e6


def _delete(stage, queues):
    with open_channel(amqp_ports(stage)[0]).connection as connection:
        channel = connection.channel()
        for queue in queues:
            channel.queue_delete(queue)


def _fan_out(stage, arguments):
    """The messages come a second apart, so that they share no work."""
    ports = amqp_ports(stage)
    queues = [f"subscriber-{number}" for number in range(stage.scaled(_FAN_OUT))]
    with ManyConsumers(ports, queues, len(ports), arguments) as consumers:
        consumers.await_consuming(PATIENCE_S)
        channel = open_channel(ports[0])
        for queue in queues:
            channel.queue_bind(queue, "amq.fanout")

        def publish(number):
            channel.basic_publish("amq.fanout", "", b"%100d" % number, _PERSISTENT)
            consumers.await_received(number * len(queues), PATIENCE_S)
            time.sleep(_FAN_OUT_PAUSE_S)

        publish(1)  # which creates the files
        before_s = stage.cpu_seconds()
        for number in range(_FAN_OUT_MESSAGES):
            publish(2 + number)
        used_s = stage.cpu_seconds() - before_s
        channel.connection.close()
    _delete(stage, queues)
    return [1000 * used_s / _FAN_OUT_MESSAGES]


def _temporary(stage):
    channel = open_channel(amqp_ports(stage)[0])
    count = stage.scaled(_TEMPORARY_QUEUES)
    before_s = stage.cpu_seconds()
    for _ in range(count):
        queue = channel.queue_declare("", exclusive=True).method.queue
        received = []
        tag = channel.basic_consume(queue, lambda *delivery, to=received: to.append(delivery), auto_ack=True)
        channel.basic_publish("", queue, b"reply")
        while not received:
            channel.connection.process_data_events(None)
        channel.basic_cancel(tag)
        channel.queue_delete(queue)
    channel.connection.close()
    time.sleep(2)  # files and groups are deleted later
    return [1000 * (stage.cpu_seconds() - before_s) / count]


def _disk_bytes(stage):
    folders = (node.folder / "data" for node in stage.cluster.nodes.values())
    paths = (Path(top, name) for folder in folders for top, _, names in os.walk(folder) for name in names)
    return sum(path.stat().st_blocks * 512 for path in paths if path.exists())


def _behind_one(stage):
    """A consumer holds the first message and acknowledges all others, as Celery does with a task for next month."""
    before = _disk_bytes(stage)
    channel = open_channel(amqp_ports(stage)[0])
    channel.queue_declare("tasks", durable=True)
    count = stage.scaled(_BODIES)
    for _ in range(1 + count):
        channel.basic_publish("", "tasks", os.urandom(_BODY_BYTES), _PERSISTENT)
    channel.basic_qos(prefetch_count=100)
    for method, _, _ in channel.consume("tasks"):
        if method.delivery_tag > 1:
            channel.basic_ack(method.delivery_tag)
        if method.delivery_tag > count:
            break
    channel.connection.sleep(_CLEANING_S * stage.scale)
    kept = _disk_bytes(stage) - before
    channel.connection.close()
    _delete(stage, ["tasks"])
    return [kept / _MB]


def _idle(stage, count):
    """Each queue has had a message. The queues stay, so this is a scenario's last load."""
    ports = amqp_ports(stage)
    nodes = stage.cluster.nodes.values()
    queues = [f"customer-{number}" for number in range(stage.scaled(count))]
    began_s = time.monotonic()
    with ManyConsumers(ports, queues, _CONNECTIONS) as consumers:
        consumers.await_consuming(4 * PATIENCE_S)
        declaring_s = time.monotonic() - began_s
        channel = open_channel(ports[0])
        for queue in queues:
            channel.basic_publish("", queue, b"first", _PERSISTENT)
        consumers.await_received(len(queues), PATIENCE_S)
        time.sleep(_SETTLE_S * stage.scale)
        before_s = stage.cpu_seconds()
        time.sleep(idle_s := _IDLE_S * stage.scale)
        percent = 100 * (stage.cpu_seconds() - before_s) / idle_s / len(nodes)
        memory_mb = max(node.resident_bytes() for node in nodes) / _MB
        connections = most_between_two([node.pid for node in nodes]) if len(nodes) > 1 else None
        channel.connection.close()
    return percent, memory_mb, connections, declaring_s


def _idle_load(prefix, count, **cpu_target):
    lines = [
        Line(f"{count:,} idle queues with a consumer each: CPU of a node", "% of a core", **cpu_target),
        Line("Resident memory of a node", "MB", bound=600),
        Line("Connections between two nodes", "count", bound=100),
        Line("Time to declare them and to start the consumers", "s"),
    ]
    return Load(f"{prefix}-idle", partial(_idle, count=count), lines, [RABBITMQ], Runs.ONCE)


def _costs(prefix):
    def load(name, turn, words, unit, runs=Runs.WARM):
        return Load(f"{prefix}-{name}", turn, [Line(words, unit)], [RABBITMQ], runs)

    return [
        # First, because the other loads leave files that are deleted later.
        load("disk", _behind_one, "Disk kept of 200 MB finished behind one message", "MB", Runs.ONCE),
        load(
            "fanout-classic", partial(_fan_out, arguments=None), "One message to 100 classic queues", "CPU ms"
        ),
        load(
            "fanout-quorum",
            partial(_fan_out, arguments=_QUORUM),
            "One message to 100 quorum queues",
            "CPU ms",
        ),
        load("temporary", _temporary, "A temporary queue with one message", "CPU ms"),
    ]


SCENARIOS = [
    Scenario(
        "Many queues on one node",
        [*_costs("many-one"), _idle_load("many-one", 10_000, bound=2)],
        cluster=AmqpCluster,
    ),
    queue_listing.scenario("A list of many queues on one node", "many-one-listing", nodes=1),
]
ON_THREE_NODES = [
    Scenario(
        "Many queues on three nodes",
        [*_costs("many-three"), _idle_load("many-three", 10_000)],
        3,
        cluster=AmqpCluster,
    ),
    queue_listing.scenario("A list of many queues on three nodes", "many-three-listing", nodes=3),
]
