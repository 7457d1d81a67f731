"""The ways to measure one version once. Each turn has a new cluster, so no load inherits another's state."""

import os
from collections.abc import Mapping
from functools import partial
from statistics import median
from typing import NamedTuple, TypeVar

from tests.bench import scenarios
from tests.bench.scale import metadata_entry, model
from tests.bench.scale.core_speed import CoreSpeed, Speed
from tests.bench.scale.real import FOLDER, Real, new_cluster, running
from tests.bench.scale.rig import Shape, Work, wait_until_settled
from tests.bench.scale.topics import REPLICAS, Placement, create_topics, read_placement
from tests.bench.scale.versions import Version
from tests.bench.stage import PATIENCE_S, Stage, output_of
from tests.support.processes.clusters import Cluster
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

T = TypeVar("T")
_WIDE_WRITES = 3


class Turn(NamedTuple):
    """Who is measured, and with what. The seed is the number of the round."""

    version: Version
    settings: Mapping[str, str]
    scale: float
    seed: int
    speed: type[Speed] = CoreSpeed
    """What gives the turns of the model's nodes their time."""


def in_model(shape: Shape, work: Work[T], turn: Turn) -> T:
    load = partial(model.run_load, shape, turn.settings, work, turn.scale, turn.seed, turn.speed)
    return turn.version.call(load)


def on_processes(shape: Shape, work: Work[T], turn: Turn) -> T:
    with running(new_cluster(turn.version, FOLDER, shape, turn.settings)) as cluster:
        rig = Real(cluster, shape.processes, turn.scale, turn.seed)
        rig.run(wait_until_settled(rig))
        os.sync()
        return rig.run(work(rig))


def after_rebalance(shape: Shape, turn: Turn) -> Placement:
    """Adds a broker to real processes with topics, and runs the version's `odradek cluster rebalance`."""
    cluster = new_cluster(turn.version, FOLDER, shape, turn.settings)
    for broker in cluster.brokers:
        grpc_address = _enable_grpc(cluster, broker)
    with running(cluster):
        rig = Real(cluster, shape.processes, turn.scale, turn.seed)
        rig.run(create_topics(rig))
        added = shape.hosts + 1
        cluster.add_broker(added)
        _enable_grpc(cluster, added)
        cluster.start([added])
        output_of(*turn.version.tool("cluster", "rebalance", "--yes", "--server", grpc_address))

        def finished_placement() -> Placement | None:
            placement = rig.run(read_placement(rig, 1))
            is_moving = any(len(one.replicas) > REPLICAS for one in placement.partitions)
            is_used = any(one.leader == added for one in placement.partitions)
            return placement if is_used and not is_moving else None

        return wait_until(finished_placement, PATIENCE_S, "the end of the moves")


def _enable_grpc(cluster: Cluster, broker: int) -> str:
    address = f"{HOST}:{free_port()}"
    cluster.nodes[broker].configure({"odradek.grpc.listener": address})
    return address


def metadata_entry_ms(turn: Turn) -> float:
    return turn.version.call(partial(metadata_entry.entry_ms, turn.scale, turn.seed))


def wide_write_s(turn: Turn) -> float:
    """The load `partitions-write` of the suite `node`."""
    (load,) = (one for one in scenarios.MANY_PARTITIONS if one.name == "partitions-write")
    with running(Cluster(turn.version, FOLDER, 1, turn.settings)) as cluster:
        stage = Stage(cluster, turn.scale)
        load.turn(stage)
        os.sync()
        return median(load.turn(stage)[0] for _ in range(_WIDE_WRITES))
