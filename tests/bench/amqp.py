"""`make bench-queues ARGS="--only amqp"`: the same AMQP clients on Odradek and on RabbitMQ.

Odradek stores both types of queue alike, but a quorum queue has priorities. So each type is measured on both brokers.

To load a node that you have started yourself, for example under a profiler, run the built Go program:

    .cache/bench/queue_load -protocol amqp -address 127.0.0.1:5672 -queue bench -eachack -consumers 10 \\
        -poll 100 -messages 200000 drain
"""

import sys
from functools import partial

from tests.bench.definitions import RABBITMQ, Line, Load, Scenario
from tests.bench.queue_rivals import load_generator
from tests.bench.queues import DELIVERIES
from tests.bench.stage import output_of
from tests.support.places import ROOT
from tests.support.processes.clusters import Cluster
from tests.support.processes.servers import HOST, free_port

_LISTENER = "odradek.amqp.listener"
_TURN_S = 1.5
_FEWEST, _MOST = 1000, 1_500_000
_CELERY_TASKS = 2000
_TIMES_RABBITMQ = {1: 0.7, 100: 1}
"""By prefetch."""
_last_rates = {}


class AmqpCluster(Cluster):
    def properties_of(self, node, port=None):
        own = {
            _LISTENER: f"{HOST}:{free_port()}",
            "default.replication.factor": str(
                len(self.controller_ports)
            ),  # release 0.4.0 would make one replica
        }
        return super().properties_of(node, port) | own


def is_served_by(checkout):
    return (checkout / "node/odradek/node/api/amqp").exists()


def amqp_ports(stage):
    addresses = (node.properties.get(_LISTENER, node.bootstrap) for node in stage.cluster.nodes.values())
    return [int(address.rpartition(":")[2]) for address in addresses]


def _address(stage):
    return f"{HOST}:{amqp_ports(stage)[0]}"


def _generate(stage, load, **flags):
    """Runs the Go program, which makes, checks and deletes its queue. Returns its figures."""
    flags = {"protocol": "amqp", "address": _address(stage), "queue": "bench", "eachack": True} | flags
    output = output_of(load_generator(), *(f"-{name}={value}" for name, value in flags.items()), load)
    return [float(word) for word in output.split()]


def _rate_load(name, words, load, times_rabbitmq=None, **flags):
    """The number of messages follows from the rate of the same system's last turn."""

    def turn(stage, queue_type="quorum"):
        wanted = min(_last_rates.get((stage, name), 0) * _TURN_S, _MOST)
        prefetched = flags.get("consumers", 0) * flags.get("poll", 0)
        messages = max(100, stage.scaled(max(wanted, _FEWEST, 4 * prefetched)))
        (_last_rates[stage, name],) = _generate(stage, load, type=queue_type, messages=messages, **flags)
        return [_last_rates[stage, name]]

    return Load(f"amqp-{name}", turn, [Line(words, "messages/s", times_rabbitmq=times_rabbitmq)], [RABBITMQ])


def _consume_load(prefetch, consumers):
    words = f"Consumed, prefetch {prefetch}, {consumers} consumer{'s' * (consumers > 1)}"
    name, target = f"prefetch{prefetch}-{consumers}", _TIMES_RABBITMQ[prefetch]
    return _rate_load(name, words, "drain", target, poll=prefetch, consumers=consumers)


def _publish_load(window):
    return _rate_load(
        f"publish-{window}", f"Published and confirmed, {window} in flight", "publish", window=window
    )


def _flow_load(prefetch):
    """Publishers wait while too many messages are unacknowledged, so that no backlog grows."""
    words = f"10 publishers and 10 consumers, {prefetch} in flight and prefetch {prefetch}"
    flags = {"publishers": 10, "window": prefetch, "consumers": 10, "poll": prefetch}
    return _rate_load(f"flow-{prefetch}", words, "flow", _TIMES_RABBITMQ[prefetch], **flags)


def _delivery_load(rate):
    def turn(stage, queue_type="quorum"):
        messages = max(100, stage.scaled(DELIVERIES[rate]))
        flags = {"consumers": 10, "poll": 100, "rate": rate, "messages": messages}
        return _generate(stage, "latency", type=queue_type, **flags)

    lines = [Line(f"From publish to delivery at {rate:,} messages/s, p50", "ms"), Line("Latency, p99", "ms")]
    return Load(f"amqp-delivery-{rate}", turn, lines, [RABBITMQ])


def _celery(stage):
    tasks = max(100, stage.scaled(_CELERY_TASKS))
    program = sys.executable, "-m", "tests.bench.celery_load"
    return [float(word) for word in output_of(*program, _address(stage), tasks, folder=ROOT).split()]


def _on_classic_queue(load):
    """Odradek has no targets here, because RabbitMQ's classic queues do not sync."""
    return load._replace(
        name=load.name.replace("amqp-", "amqp-classic-"),
        turn=partial(load.turn, queue_type="classic"),
        lines=[line._replace(times_rabbitmq=None) for line in load.lines],
    )


def _on_three_nodes(load):
    return load._replace(name=load.name.replace("amqp-", "amqp-three-"))


def _named(*names):
    loads = {load.name: load for load in QUORUM.loads}
    return [loads[f"amqp-{name}"] for name in names]


QUORUM = Scenario(
    "Quorum queues on one node",
    [
        *(_consume_load(prefetch, consumers) for prefetch in (1, 100) for consumers in (1, 10, 100)),
        _rate_load(
            "multiple",
            "Consumed, prefetch 100, 10 consumers that acknowledge 20 at once",
            "drain",
            _TIMES_RABBITMQ[100],
            poll=100,
            consumers=10,
            eachack=False,
        ),
        *map(_publish_load, (1, 100)),
        *map(_flow_load, (1, 100)),
        *map(_delivery_load, DELIVERIES),
        Load(
            "amqp-celery",
            _celery,
            [
                Line("Celery: sent by one process, with confirms", "tasks/s", times_rabbitmq=1),
                Line("Celery: run by one worker with two processes", "tasks/s", times_rabbitmq=1),
            ],
            [RABBITMQ],
        ),
    ],
    cluster=AmqpCluster,
)
_CLASSIC_LOADS = _named(
    "prefetch1-10",
    "prefetch100-10",
    "publish-1",
    "publish-100",
    "flow-1",
    "flow-100",
    "delivery-1000",
    "delivery-200",
)
CLASSIC = Scenario(
    "Classic queues on one node", [*map(_on_classic_queue, _CLASSIC_LOADS)], cluster=AmqpCluster
)
_THREE_NODE_LOADS = _named(
    "prefetch1-1", "prefetch100-10", "publish-1", "publish-100", "flow-100", "delivery-1000"
)
SCENARIOS = [
    CLASSIC,
    QUORUM,
    Scenario(
        "Quorum queues on three nodes", [*map(_on_three_nodes, _THREE_NODE_LOADS)], 3, cluster=AmqpCluster
    ),
]
