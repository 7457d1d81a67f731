"""The settings with which tests start real brokers, and the topics that they create on them.

`ODRADEK_COMPAT_TARGET=kafka` starts Apache Kafka instead of Odradek, which is how an expectation is checked.
"""

from __future__ import annotations

import itertools
import os
from collections.abc import Callable

from tests.support.clients import wire
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.servers import ApacheKafka, Flavour, Odradek, Server
from tests.support.waiting import wait_until

PROPERTIES = {
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": "500",
    "offsets.topic.num.partitions": "4",
    "log.retention.ms": "-1",  # some tests write records with timestamps of years ago
}
#: A frozen node is replaced after two seconds.
QUICK_FAILOVER = {
    "broker.heartbeat.interval.ms": "250",
    "broker.session.timeout.ms": "2000",
    "controller.quorum.fetch.timeout.ms": "700",
}
#: A node that stalls for some seconds is not replaced.
NO_FAILOVER = {"broker.session.timeout.ms": "60000", "controller.quorum.fetch.timeout.ms": "10000"}
OF_THREE = (
    PROPERTIES | QUICK_FAILOVER | {"default.replication.factor": "3", "offsets.topic.replication.factor": "3"}
)
#: Consumer, share and streams groups take their timing from the broker, where it is seconds by default.
QUICK_GROUPS = {
    f"group.{kind}.{name}": value
    for kind in ("consumer", "share", "streams")
    for name, value in {
        "heartbeat.interval.ms": "100",
        "min.heartbeat.interval.ms": "100",
        "session.timeout.ms": "10000",
        "min.session.timeout.ms": "10000",
        "assignment.interval.ms": "0",
    }.items()
} | {"group.streams.initial.rebalance.delay.ms": "0", "group.share.min.record.lock.duration.ms": "1000"}
#: A transaction is aborted soon after its timeout.
QUICK_ABORTS = {"transaction.abort.timed.out.transaction.cleanup.interval.ms": "100"}
CreateTopic = Callable[..., str]
"""(partitions=1) -> the name of a new topic, each partition of which has a leader."""
_numbers = itertools.count(1)


def flavour() -> Flavour:
    return ApacheKafka() if on_kafka() else Odradek()


def on_kafka() -> bool:
    """True when the tests are run against Apache Kafka to check what they expect."""
    target = os.environ.get("ODRADEK_COMPAT_TARGET", "odradek")
    assert target in ("odradek", "kafka"), f"ODRADEK_COMPAT_TARGET={target}"
    return target == "kafka"


def cluster_flavour() -> Flavour:
    return ApacheKafka(alone=False) if on_kafka() else OdradekFromFile()


def create_topic(server: Server, partitions: int = 1, prefix: str = "topic") -> str:
    """Create a topic with a name that no other test uses and wait until its partitions answer."""
    name = f"{prefix}-{next(_numbers)}"
    with server.connect() as connection:
        outcome = wire.create_topics(connection, {name: partitions})
        assert outcome[name] == (0, None), outcome
        wait_until(
            lambda: not any(found.error for found in wire.list_offsets(connection, {name: range(partitions)}))
        )
    return name


def replicated_topic(cluster: Cluster, partitions: int = 1, configs: dict[str, str] | None = None) -> str:
    """A topic on all three nodes, with a name that no other test uses, in sync when this returns."""
    name = f"topic-{next(_numbers)}"
    cluster.create_topic(name, partitions, 3, configs)
    cluster.await_in_sync({name: partitions}, 3)
    return name
