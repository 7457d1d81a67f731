"""The suites cluster and pauses: the loads and faults on three nodes, their lines and their targets."""

import contextlib
import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from tests.bench import kafka_load, pauses
from tests.bench.cluster_writer import ProgramWriter, SteadyWriter, programs
from tests.bench.definitions import KAFKA, Line, Load, Runs, Scenario
from tests.bench.kafka_load import kept_topic
from tests.bench.scenarios import SETTLE_S, first_start
from tests.bench.stage import PARTITIONS, PATIENCE_S
from tests.support.clients import wire
from tests.support.processes.roles import Isolated
from tests.support.waiting import wait_until

_IDLE_S = 3.0
_BEFORE_A_KILL_S = 10.5
"""franz-go asks for metadata at most every 5 s, twice after a change. An earlier kill would measure that pause."""


def _bulk(name, words, size):
    lines = Line(f"Produce {words}, three nodes", "records/s", 1.5), Line("CPU time of all brokers", "s/GB")
    return Load(f"produce-{name}", partial(kafka_load.bulk, size=size), lines)


def _idle(stage):
    """The share of a core that all nodes use together, with a topic and a group but without clients."""
    kafka_load.offset_commits(stage)
    time.sleep(stage.scale)
    before = stage.cpu_seconds()
    time.sleep(_IDLE_S * stage.scale)
    return [100 * (stage.cpu_seconds() - before) / (_IDLE_S * stage.scale)]


def _start_again(stage, node):
    stage.cluster.start([node], PATIENCE_S)
    stage.cluster.await_in_sync({kept_topic(stage, 1): 1}, 3, PATIENCE_S)


def _leader_kill(stage):
    """The gaps of clients with their default settings. A client whose toolchain is missing has none.

    librdkafka, Java and franz-go write for 10 s before the leader gets SIGKILL. The next round waits until three
    replicas are in sync again.
    """
    cluster, topic = stage.cluster, kept_topic(stage, 1)
    with contextlib.ExitStack() as stack:
        writers = {"librdkafka": stack.enter_context(SteadyWriter(cluster.bootstrap, topic, settings={}))}
        for name, command in programs().items():
            writers[name] = stack.enter_context(ProgramWriter(command, cluster.bootstrap, topic))
        time.sleep(_BEFORE_A_KILL_S * stage.scale)
        leader = cluster.leader_of(topic)
        cluster.kill(leader)
        dead = time.monotonic()
        gaps = {name: writer.gap_since(dead, PATIENCE_S) for name, writer in writers.items()}
    _start_again(stage, leader)
    return gaps["librdkafka"], gaps["librdkafka"], gaps.get("java"), gaps.get("franz")


class _SeparateRoles(Isolated):
    def __init__(self, flavour, folder, nodes, properties):
        super().__init__(folder, nodes, 1, properties, flavour=flavour)


def _broker_kill(stage):
    cluster = stage.cluster
    cluster.create_topic("t")
    cluster.await_in_sync({"t": 1}, 3)
    with SteadyWriter(cluster.bootstrap, "t", settings={}) as writer:
        time.sleep(_IDLE_S)
        cluster.kill(cluster.leader_of("t"))
        return [writer.gap_since(time.monotonic(), PATIENCE_S)]


def _leader_pause(stage):
    """The gaps for a leader that is not the active controller, and for one that is."""
    return [_gap_while_frozen(stage, is_controller) for is_controller in (False, True)]


def _gap_while_frozen(stage, is_controller):
    cluster, active = stage.cluster, stage.cluster.controller()
    topics = (stage.new_topic(1) for _ in itertools.count())
    topic = next(one for one in topics if (cluster.leader_of(one) == active) == is_controller)
    with SteadyWriter(cluster.bootstrap, topic) as writer:
        leader = cluster.leader_of(topic)
        cluster.pause(leader)
        gap = writer.gap_since(time.monotonic(), PATIENCE_S)
    cluster.resume(leader)
    cluster.await_serving()
    cluster.await_in_sync({topic: 1}, 3, PATIENCE_S)
    return gap


def _controller_kill(stage):
    """Seconds until one of the two other nodes, both asked in a loop, has created a topic."""
    cluster, numbers, moments = stage.cluster, itertools.count(), []

    def has_created(node):
        with contextlib.suppress(OSError, wire.Closed), cluster.nodes[node].connect() as connection:
            ((error, _),) = wire.create_topics(connection, {f"after-{next(numbers)}": 1}, 5000).values()
            if not error:
                moments.append(time.monotonic())
        return bool(moments)

    controller = cluster.controller()
    killed = time.monotonic()
    cluster.kill(controller)
    with ThreadPoolExecutor() as pool:
        list(
            pool.map(
                lambda node: wait_until(partial(has_created, node), PATIENCE_S, "a topic"), cluster.running
            )
        )
    _start_again(stage, controller)
    return [min(moments) - killed]


def _kill_all(stage):
    """Kills all nodes at once and restarts them, while a producer writes to 6 partitions."""
    with SteadyWriter(stage.cluster.bootstrap, stage.new_topic(), PARTITIONS) as writer:
        stage.cluster.kill_all()
        killed = time.monotonic()
        stage.cluster.start()
        return [writer.gap_since(killed, PATIENCE_S)]


def _many_partitions(stage):
    """Seconds until a new topic is in sync, and from the kill of a node until all partitions answer again."""
    cluster, count, began = stage.cluster, stage.scaled(3000), time.monotonic()
    cluster.create_topic("many", count)
    cluster.await_in_sync({"many": count}, 3, PATIENCE_S)
    stage.records_in("many")
    ready_s = time.monotonic() - began
    time.sleep(SETTLE_S * stage.scale)
    victim = max(set(cluster.running) - {cluster.controller()})
    killed = time.monotonic()
    cluster.kill(victim)
    stage.records_in("many")
    failover_s = time.monotonic() - killed
    cluster.kill_all()  # busy with thousands of partitions, they would slow the other cluster down
    return ready_s, failover_s


def _once(name, turn, *lines):
    return Load(name, turn, lines, [KAFKA], Runs.ONCE)


STEADY = [
    Load(
        "commit",
        kafka_load.offset_commits,
        [Line("OffsetCommit, p50", "ms", bound=3), Line("Latency, p99", "ms")],
    ),
    Load(
        "latency",
        partial(kafka_load.end_to_end, rate=1000),
        [
            Line("End to end at 1,000 records/s, three nodes, p50", "ms", times_other=2),
            Line("Latency, p99", "ms", bound=3),
        ],
    ),
    Load("idle", _idle, [Line("Three idle nodes, share of a core", "%", bound=3)], [KAFKA], Runs.COLD),
]
FAULTS = [
    _once(
        "start",
        first_start,
        Line("Start on empty folders", "s", bound=2),
        Line("Resident memory of an idle node", "MB", bound=70),
    ),
    Load(
        "leader-kill",
        _leader_kill,
        [
            Line("A leader is killed: gap in acknowledged writes, librdkafka", "s", bound=0.4),
            Line("That gap in the worst round", "s", bound=2, summary=max),
            Line("The gap of the Java producer", "s"),
            Line("The gap of franz-go", "s"),
        ],
        [KAFKA],
        Runs.COLD,
    ),
    _once(
        "controller-kill",
        _controller_kill,
        Line("The active controller is killed: until the next one works", "s", bound=1.5),
    ),
    _once("restart", _kill_all, Line("All nodes are killed and started again: gap", "s", bound=3)),
]
MANY_PARTITIONS = _once(
    "partitions",
    _many_partitions,
    Line("Create 3,000 partitions, until each is in sync and answers", "s", 1),
    Line("A node that leads 1,000 is killed: until all answer again", "s", bound=1),
)
PAUSES = [
    _once(
        "leader-pause",
        _leader_pause,
        Line("A leader is frozen: gap", "s", 1),
        Line("A leader that is the active controller is frozen: gap", "s", 1),
    ),
    _once(
        "pauses",
        pauses.pauses,
        Line("Eleven pauses of 0.5 to 5 s: elections of a controller", "count", 1),
        Line("Brokers that were fenced", "count", 1),
        Line("Records with acks=0 that were dropped", "count", 1),
    ),
    _once(
        "slow-disk",
        pauses.slow_disk,
        Line("One disk takes 2 s a sync: longest wait of acks=all", "s", bound=3),
    ),
]
BROKER_KILL = _once(
    "broker-kill", _broker_kill, Line("A leader that is only a broker is killed: gap", "s", bound=0.4)
)
BULK = [_bulk("100", "100 B", 100), _bulk("1k", "1 KiB", 1024)]
SCENARIOS = [
    Scenario("Three nodes", BULK + STEADY, 3, kafka_load.BULK_PROPERTIES),
    Scenario("Start and faults of three nodes", [*FAULTS, MANY_PARTITIONS], 3),
]
PAUSE_SCENARIOS = [
    Scenario("Pauses and a slow disk", PAUSES, 3),
    Scenario("Separate roles", [BROKER_KILL], 3, cluster=_SeparateRoles),
]
