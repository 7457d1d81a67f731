"""The loads of `make bench SUITE=cluster` in which nodes only stand still or lag, and should not be taken for dead."""

import asyncio
import os
import time
from pathlib import Path
from unittest.mock import patch

from tests.bench.cluster_writer import SteadyWriter
from tests.bench.stage import PARTITIONS, PATIENCE_S, output_of
from tests.support.clients.raw_producer import over

_PAUSES = [
    *(("other", seconds) for seconds in (0.5, 1.5, 3, 5)),
    *(("controller", seconds) for seconds in (0.5, 1.5, 3, 5)),
    *(("all", seconds) for seconds in (1, 3, 5)),
]
_BETWEEN_S = 3
_SLOW_S = 15


def _elections_and_fencings(cluster):
    """The controller's term, and how often a partition with one replica has lost its leader and got it back."""
    with cluster.nodes[cluster.controller()].connect(PATIENCE_S) as connection:
        ask, log = (
            over(connection),
            {"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]},
        )
        quorum = asyncio.run(ask("DESCRIBE_QUORUM", 0, topics=[log])).topics[0].partitions[0]
        singles = asyncio.run(ask("METADATA", 9, topics=[{"name": "singles"}])).topics[0].partitions
    assert {one.leader_id for one in singles} == set(cluster.nodes), singles
    return quorum.leader_epoch, sum(one.leader_epoch for one in singles) / 2


def pauses(stage):
    """Freezes the active controller, another node, and all nodes, while a producer writes with `acks=0`."""
    cluster, topic = stage.cluster, stage.new_topic()
    cluster.create_topic("singles", 3, 1)
    cluster.await_in_sync({"singles": 3}, 1)
    before = _elections_and_fencings(cluster)
    with SteadyWriter(cluster.bootstrap, topic, PARTITIONS, {"acks": 0}) as writer:
        for who, seconds in _PAUSES:
            active = cluster.controller()
            nodes = {"other": [active % 3 + 1], "controller": [active], "all": cluster.running}[who]
            for node in nodes:
                cluster.pause(node)
            time.sleep(seconds)
            for node in nodes:
                cluster.resume(node)
            time.sleep(_BETWEEN_S * stage.scale)
            cluster.await_in_sync({topic: PARTITIONS}, 3)
        sent, stored = writer.finish(), -1
        while stored < (stored := stage.records_in(topic)) < sent:  # requests may still wait in the sockets
            time.sleep(_BETWEEN_S)
    after = _elections_and_fencings(cluster)
    return after[0] - before[0], after[1] - before[1], sent - stored


def slow_disk(stage):
    """Delays each fsync of one node by 2 s for 15 s, under an idempotent producer. Kafka syncs none of its records."""
    cluster = stage.cluster
    library, switch = cluster.folder / "slow_sync.so", cluster.folder / "slow"
    source = Path(__file__).with_name("slow_sync.c")
    output_of(os.environ.get("CC", "cc"), "-shared", "-fPIC", "-o", library, source, "-ldl")
    cluster.stop(1)
    with patch.dict(os.environ, LD_PRELOAD=str(library), SLOW_SYNC_WHILE=str(switch)):
        cluster.start([1], PATIENCE_S)
    with SteadyWriter(
        cluster.bootstrap, stage.new_topic(), PARTITIONS, {"enable.idempotence": True}
    ) as writer:
        time.sleep(_BETWEEN_S)
        began = time.monotonic()
        switch.touch()
        time.sleep(_SLOW_S * stage.scale)
        switch.unlink()
        writer.finish()
    return [writer.longest_wait_since(began)]
