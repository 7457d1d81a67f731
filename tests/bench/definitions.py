"""What a benchmark is made of. A scenario has loads, and a load measures one or more lines of the tables.

A target such as "2 x other" applies to a run with `--beside` a checkout of release 0.3.0.
"""

from collections.abc import Callable, Mapping, Sequence
from enum import Enum, auto
from statistics import median
from typing import NamedTuple

from tests.support.processes.clusters import Cluster

ODRADEK, KAFKA, FLUSHING, OTHER = "Odradek", "Kafka", "Syncing Kafka", "Other checkout"
"""The columns of the tables. Both of Kafka's are measured on the same processes."""
NATS, RABBITMQ = "NATS", "RabbitMQ"
OF_THE_RATE = "of the rate"
"""The unit of one rate divided by another."""


class Line(NamedTuple):
    """A row of a table, with Odradek's targets: a `bound`, and how many times better it is than others.

    `times` is for Kafka's defaults, and `times_other` for release 0.3.0 as the other checkout.
    """

    words: str
    unit: str
    times: float | None = None
    bound: float | None = None
    summary: Callable[[Sequence[float]], float] = median
    times_rabbitmq: float | None = None
    times_other: float | None = None

    @property
    def more_is_better(self):
        return self.unit.endswith("/s") or self.unit == OF_THE_RATE


class Runs(Enum):
    WARM = auto()
    """In every round, after a warm-up."""
    COLD = auto()
    """In every round, without a warm-up."""
    ONCE = auto()
    """In one round, because it takes Kafka long or cannot be repeated on the same nodes."""


class Load(NamedTuple):
    """`turn` takes a `Stage` and returns a value for each line, or None for a line that it did not measure.

    It raises an exception if a broker answers with an error or loses a record.
    """

    name: str
    turn: Callable[..., Sequence[float | None]]
    lines: Sequence[Line]
    rivals: Sequence[str] = (KAFKA, FLUSHING)
    runs: Runs = Runs.WARM
    can_log_in: bool = False


class Scenario(NamedTuple):
    """Loads that run on the same nodes, and share a table."""

    title: str
    loads: Sequence[Load]
    nodes: int = 1
    properties: Mapping[str, str] = {}
    cluster: type[Cluster] = Cluster
    has_http: bool = False
    """Whether each node has an HTTP listener, which for RabbitMQ is its management plugin."""
