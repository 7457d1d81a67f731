"""The loads of `make bench SUITE=scale` in which this checkout and release 0.5.0 take turns, with their targets.

A load's `turn` takes a `Turn`. A target such as "2 x other" is against that release.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

from tests.bench.definitions import Line, Load, Scenario
from tests.bench.scale import amqp_load, coordinator_loads, sqs_load, turns
from tests.bench.scale.meter import Span
from tests.bench.scale.rig import Shape, Work
from tests.bench.scale.topics import Placement, create_topics
from tests.bench.scale.turns import Turn, in_model, on_processes
from tests.bench.scale.write_load import small_writes

_THREE_HOSTS = Shape(hosts=3, processes=8)
_TWELVE_BROKERS = Shape(hosts=12, has_separate_controllers=True)
_THIRTY_BROKERS = Shape(hosts=30, has_separate_controllers=True)
_DRAIN = partial(amqp_load.drain, queues=24, prefetch=100)
_Figure = tuple[Line, Callable[[Any], float]]
"""A line, and the function that takes its value from the result of a turn."""

OWN_SETTINGS = {"model-one-prefetch1-unspread": {"odradek.processes.spread.connections": "false"}}
"""By load: settings that only this checkout gets, because the release lacks them."""


def _load(name: str, measure: Callable[[Turn], Any], *figures: _Figure) -> Load:
    def turn(turn: Turn) -> list[float]:
        result = measure(turn)
        return [value_of(result) for _, value_of in figures]

    return Load(name, turn, [line for line, _ in figures], rivals=())


def _amqp(queues: int, prefetch: int) -> Work[Span]:
    return partial(amqp_load.flow, queues=queues, prefetch=prefetch)


def _sqs(queues: int) -> Work[Span]:
    return partial(sqs_load.flow, queues=queues)


def _model_rate(
    name: str, words: str, work: Work[Span], times: float | None = None, unit: str = "messages/s"
) -> Load:
    line = Line(f"Model: {words}", unit, times_other=times)
    return _load(f"model-{name}", partial(in_model, _THREE_HOSTS, work), (line, Span.rate))


def _real_cpu(name: str, words: str, work: Work[Span], times: float) -> Load:
    return _load(
        f"real-{name}",
        partial(on_processes, _THREE_HOSTS, work),
        (Line(f"{words}: the busiest process", "CPU µs", times_other=times), Span.busiest_us),
        (Line(f"{words}: all processes", "CPU µs"), Span.total_us),
    )


def _placement(
    name: str, words: str, measure: Callable[[Turn], Placement], followers: int | None = None
) -> Load:
    return _load(
        name,
        measure,
        (Line(f"{words}: followers of a broker", "brokers", bound=followers), Placement.followers),
        (Line(f"{words}: most replicas on a broker", "× the fewest"), Placement.unevenness),
    )


def _model_racks(name: str, words: str, racks: int, followers: int | None = None) -> Load:
    measure = partial(in_model, _THIRTY_BROKERS._replace(racks=racks), create_topics)
    return _placement(f"model-ring-{name}", f"Model: {words}", measure, followers)


_MODEL_QUEUES = [
    _model_rate("queues-prefetch100", "AMQP, 24 queues, prefetch 100", _amqp(24, 100), times=5),
    _model_rate("queues-drain", "AMQP, 24 filled queues, prefetch 100, only consumers", _DRAIN, times=5),
    _model_rate("queues-prefetch1", "AMQP, 24 queues, prefetch 1", _amqp(24, 1), times=3.5),
    _model_rate("queues-sqs", "SQS, 24 queues", _sqs(24), times=3),
    _model_rate("one-prefetch100", "AMQP, one queue, prefetch 100", _amqp(1, 100)),
    _model_rate("one-prefetch1", "AMQP, one queue, prefetch 1", _amqp(1, 1), times=0.5),
    _model_rate(
        "one-prefetch1-unspread", "the same, with all connections in the first processes", _amqp(1, 1)
    ),
    _model_rate("one-sqs", "SQS, one queue", _sqs(1)),
]
_MODEL_COORDINATORS = [
    _model_rate("commits", "offset commits", coordinator_loads.commits, times=2, unit="commits/s"),
    _model_rate("acks", "polls that accept one message", coordinator_loads.acknowledgements),
    _model_rate(
        "transactions", "transactions of one record", coordinator_loads.transactions, unit="transactions/s"
    ),
]
_MODEL_RING = [
    _load(
        "model-ring-writes",
        partial(in_model, _THIRTY_BROKERS, partial(small_writes, connections=50)),
        (Line("Model: one-record writes", "writes/s"), lambda writes: writes.span.rate()),
        (
            Line("Model: messages between nodes for a write", "messages", bound=0.25),
            lambda writes: writes.span.node_messages_each(),
        ),
        (
            Line("Model: followers of a broker", "brokers", bound=2),
            lambda writes: writes.placement.followers(),
        ),
    ),
    _model_racks("racks", "3 racks of 10", racks=3, followers=2),
    _model_racks("unequal", "racks of 8, 8, 7 and 7", racks=4),
]
_REAL_CPU = [
    _real_cpu("queues-prefetch100", "AMQP, 24 queues, prefetch 100", _amqp(24, 100), times=3.5),
    _real_cpu("queues-drain", "AMQP, 24 filled queues, prefetch 100, only consumers", _DRAIN, times=3.5),
    _real_cpu("queues-prefetch1", "AMQP, 24 queues, prefetch 1", _amqp(24, 1), times=1.2),
    _real_cpu("queues-sqs", "SQS, 24 queues", _sqs(24), times=2),
    _load(
        "real-commits",
        partial(on_processes, Shape(hosts=3), coordinator_loads.commits_at_one_leader),
        (Line("An offset commit on 3 hosts of 1: its leader", "CPU µs", times_other=2), Span.busiest_us),
        (Line("An offset commit on 3 hosts of 1: all processes", "CPU µs"), Span.total_us),
    ),
]
_REAL_LARGE = [
    _load(
        "real-ring-writes",
        # With more connections to each broker, the one client process would be the limit.
        partial(on_processes, _TWELVE_BROKERS, partial(small_writes, connections=2)),
        (
            Line("A one-record write on 12 brokers: all processes", "CPU µs", times_other=1.4),
            lambda writes: writes.span.total_us(),
        ),
    ),
    _placement(
        "real-ring-rebalance",
        "A 13th broker and a rebalance",
        partial(turns.after_rebalance, _TWELVE_BROKERS),
    ),
    _load(
        "real-metadata",
        turns.metadata_entry_ms,
        (Line("A metadata entry, with 100,000 partitions on 100 brokers", "CPU ms", bound=5), float),
    ),
    _load(
        "real-wide",
        turns.wide_write_s,
        (Line("A record to each of 10,000 partitions on one node", "s", times_other=2), float),
    ),
]
SCENARIOS = [
    Scenario("Model: queues on 3 hosts of 8 processes", _MODEL_QUEUES),
    Scenario("Model: the coordinators of 3 hosts of 8 processes", _MODEL_COORDINATORS),
    Scenario("Model: 30 brokers", _MODEL_RING),
    Scenario("Real processes: queues on 3 hosts of 8, and commits", _REAL_CPU),
    Scenario("Real processes: many brokers and partitions", _REAL_LARGE),
]
