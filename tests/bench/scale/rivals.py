"""One node with `--processes 2` beside RabbitMQ and Kafka, and beside itself with one process.

The systems take turns as in the other suites. The column `OTHER` is the node with one process.
"""

import contextlib
from collections.abc import Iterator, Mapping

from tests.bench import kafka_load
from tests.bench.definitions import FLUSHING, KAFKA, ODRADEK, OTHER, RABBITMQ, Line, Load, Scenario
from tests.bench.scale import amqp_load
from tests.bench.scale.real import FOLDER, Real, cpu_by_process, new_cluster, running
from tests.bench.scale.rig import Shape
from tests.bench.scale.versions import Version
from tests.bench.stage import PATIENCE_S, Stage
from tests.support.clients import wire
from tests.support.places import ROOT
from tests.support.processes.clusters import Cluster
from tests.support.processes.rabbitmq import RabbitMq, Rival
from tests.support.processes.servers import ApacheKafka
from tests.support.waiting import wait_until

_PROCESSES = {ODRADEK: 2, OTHER: 1}
_ONE_REPLICA = {"default.replication.factor": "1", "min.insync.replicas": "1"}


class _OneHost(Stage):
    """A node that may be several brokers."""

    def records_in(self, topic: str) -> int:
        def look() -> int | None:
            view = self.cluster.view([topic])
            found = []
            for broker in view.brokers:
                led = [one.partition for one in view.topics[topic] if one.leader == broker.node_id]
                with wire.Connection(broker.host, broker.port, PATIENCE_S) as connection:
                    found += wire.list_offsets(connection, {topic: led})
            is_complete = len(found) == len(view.topics[topic]) and not any(one.error for one in found)
            return sum(one.offset for one in found) if is_complete else None

        return wait_until(look, PATIENCE_S, f"leaders that answer for {topic}")

    def cpu_seconds(self) -> float:
        return cpu_by_process(self.cluster).total()


def _amqp(stage: Stage) -> list[float]:
    rig = Real(stage.cluster, processes=1, scale=stage.scale, seed=0)
    return [rig.run(amqp_load.flow(rig, queues=24, prefetch=100)).rate()]


def _produce(stage: Stage) -> list[float]:
    rate, _ = kafka_load.bulk(stage, size=100)
    return [rate]


SCENARIO = Scenario(
    "Real processes: one node beside RabbitMQ and Kafka",
    [
        Load(
            "rival-rabbitmq", _amqp, [Line("AMQP, 24 quorum queues, prefetch 100", "messages/s")], [RABBITMQ]
        ),
        Load(
            "rival-kafka", _produce, [Line("Produce 100 B to 6 partitions", "records/s")], [KAFKA, FLUSHING]
        ),
    ],
)


def _new_cluster(column: str, settings: Mapping[str, str]) -> Cluster:
    folder = FOLDER / column.split()[0]
    if column == RABBITMQ:
        return Rival(RabbitMq(), folder, 1)
    if column == KAFKA:
        return Cluster(ApacheKafka("1g"), folder, 1, kafka_load.BULK_PROPERTIES)
    shape = Shape(hosts=1, processes=_PROCESSES[column])
    return new_cluster(
        Version(ROOT), folder, shape, _ONE_REPLICA | kafka_load.BULK_PROPERTIES | dict(settings)
    )


@contextlib.contextmanager
def started(columns: set[str], settings: Mapping[str, str], scale: float) -> Iterator[dict[str, Stage]]:
    """The stages by column. Both of Kafka's columns are measured on one."""
    with contextlib.ExitStack() as held:
        stages = {}
        for column in sorted(columns - {FLUSHING}):
            cluster = held.enter_context(running(_new_cluster(column, settings)))
            stages[column] = _OneHost(cluster, scale) if column in _PROCESSES else Stage(cluster, scale)
        yield stages
