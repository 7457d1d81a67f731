"""The start of a node whose metadata lists very many objects, beside that of a node without any.

Only the metadata is real: no object is uploaded, and a start reads none. To write it, the node runs in this process.
"""

import asyncio
import contextlib
import itertools
import logging
import math
import statistics
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.bench.stage import PATIENCE_S, Stage
from tests.bench.tiers.nodes import SEGMENT_BYTES, TieredStage, new_node
from tests.support.clients import wire
from tests.support.processes.clusters import Cluster
from tests.support.waiting import until

from odradek.node.config import load_config
from odradek.node.metadata.records import ControllerResult, Record
from odradek.node.metadata.remote_objects import NO_OBJECTS, RemoteObject
from odradek.node.metadata.tiers import TierChangeRecord, TierImage, TierRecord
from odradek.node.node import Node
from odradek.node.server.server import Server
from odradek.proto.tier_changes import TierChange

OBJECTS = 160_000
_STARTS = 3
_TOPIC = "history"
_OBJECT_RECORDS = 65_000
_ROW_OBJECTS_MAX = 140_000
"""An entry of the metadata log has at most 8 MiB, so all objects need several."""
_SHARE_UNTIL_SNAPSHOT = 0.9
"""How much of the log between two snapshots is written. The starts add a little."""
_SETTINGS = {"log.retention.check.interval.ms": "3600000"}
"""A check would search the store for the objects."""


class _Start(NamedTuple):
    seconds: float
    resident_mb: float


def _object(number: int) -> RemoteObject:
    now_ms = int(time.time() * 1000)
    return RemoteObject(
        token=number.to_bytes(8),
        base_offset=number * _OBJECT_RECORDS,
        end_offset=(number + 1) * _OBJECT_RECORDS,
        size=SEGMENT_BYTES,
        trailer_size=2049,
        trailer_crc=0,
        max_timestamp=now_ms,
        newest_ms=now_ms,
        last_epoch=-1,
    )


def _newest_snapshot(cluster: Cluster) -> Path | None:
    return max(cluster.folder.rglob("0-*.snap"), key=lambda path: path.name, default=None)


def _snapshot_index(cluster: Cluster) -> int:
    snapshot = _newest_snapshot(cluster)
    return -1 if snapshot is None else int(snapshot.name.split("-")[1])


def _uploads(topic_id: bytes, partitions: int, first_number: int) -> Iterator[Record]:
    """The records that further uploads would write."""
    for number in itertools.count(first_number):
        for index in range(partitions):
            for change in TierChange.BEGIN, TierChange.STORE:
                packed = _object(number).pack() if change == TierChange.BEGIN else b""
                yield TierChangeRecord(
                    topic_id=topic_id, partition=index, change=change, packed_object=packed
                )


async def _add_objects(
    cluster: Cluster, node: Node, partitions: int, objects: int, *, is_snapshot_near: bool
) -> None:
    async def commit(*records: Record) -> None:
        await node.controller.run(lambda _: ControllerResult(list(records), None))

    topic_id = node.image.topic(_TOPIC).topic_id
    count = math.ceil(objects / partitions)
    stored = NO_OBJECTS
    for number in range(min(count, _ROW_OBJECTS_MAX)):
        stored = stored.appended(_object(number))
    rows = [TierRecord.of((topic_id, index), TierImage(stored=stored)) for index in range(partitions)]
    await commit(*rows[: partitions // 2])
    await commit(*rows[partitions // 2 :])
    uploads = _uploads(topic_id, partitions, len(stored))
    await commit(*itertools.islice(uploads, 2 * partitions * (count - len(stored))))

    # An entry for each record, as from one upload at a time, is the most work for a start.
    due_at = []
    machine = node.controller.machine
    node.controller.subscribe(lambda _, image: machine.is_snapshot_due and due_at.append(image.applied_index))
    while len(due_at) < 2 or due_at[-1] - due_at[-2] == 1:  # it stays due until the snapshot begins
        await commit(next(uploads))
    await until(lambda: _snapshot_index(cluster) >= due_at[-1], timeout_s=PATIENCE_S)
    if is_snapshot_near:
        for _ in range(round(_SHARE_UNTIL_SNAPSHOT * (due_at[-1] - due_at[-2]))):
            await commit(next(uploads))


async def _with_objects(cluster: Cluster, partitions: int, objects: int, *, is_snapshot_near: bool) -> None:
    closed = [f"odradek.{protocol}.listener=" for protocol in ("grpc", "http", "amqp", "aws")]
    file = cluster.nodes[1].folder / "server.properties"
    server = Server(load_config(file=str(file), assignments=closed).config)
    await server.start()
    logging.disable(logging.ERROR)  # each partition reports that its log lacks the records of the objects
    try:
        await _add_objects(cluster, server._node, partitions, objects, is_snapshot_near=is_snapshot_near)
    finally:
        await server.stop()
        logging.disable(logging.NOTSET)


def _create_topic(cluster: Cluster, partitions: int) -> None:
    """Each partition gets a record, so that all nodes have the same logs to open."""
    cluster.start()
    cluster.create_topic(_TOPIC, partitions, 1, {"remote.storage.enable": "true", "retention.ms": "-1"})
    Stage(cluster, 1).records_in(_TOPIC)
    with cluster.nodes[1].connect() as connection:
        answers = wire.produce(connection, {_TOPIC: range(partitions)}, wire.record_batch([b"first"]))
    assert not any(one.error for one in answers), answers
    cluster.stop()


def _start(cluster: Cluster, least_offsets: int) -> _Start:
    """Times a start until each partition tells its end offset."""
    began_s = time.monotonic()
    cluster.start()
    offsets = Stage(cluster, 1).records_in(_TOPIC)
    start = _Start(time.monotonic() - began_s, cluster.nodes[1].resident_bytes() / 1e6)
    assert offsets >= least_offsets, f"the partitions end at {offsets}, and their objects at {least_offsets}"
    cluster.kill_all()
    return start


def starts(stage: TieredStage, partitions: int) -> list[float]:
    """Three nodes take turns: one without objects, one that has just written a snapshot, and one that soon will."""
    objects = stage.scaled(OBJECTS)
    partitions = stage.scaled(partitions)
    with contextlib.ExitStack() as held:
        folders = (stage.cluster.folder / f"{name}-{partitions}" for name in ("none", "after", "before"))
        nodes = [held.enter_context(new_node(folder, str(stage.store), _SETTINGS)) for folder in folders]
        without, after_snapshot, before_snapshot = nodes
        for node in nodes:
            _create_topic(node, partitions)
        asyncio.run(_with_objects(after_snapshot, partitions, objects, is_snapshot_near=False))
        asyncio.run(_with_objects(before_snapshot, partitions, objects, is_snapshot_near=True))
        snapshot = _newest_snapshot(before_snapshot)
        assert snapshot is not None, "the node has written no snapshot"

        rounds: dict[Cluster, list[_Start]] = {node: [] for node in nodes}
        for _ in range(1 + _STARTS):
            assert _newest_snapshot(before_snapshot) == snapshot, "a start has brought the next snapshot"
            for node in nodes:
                rounds[node].append(_start(node, 0 if node is without else objects * _OBJECT_RECORDS))

    # In its first start a node may still move its logs to the end of their objects.
    none, after, before = (_Start(*map(statistics.median, zip(*rounds[node][1:]))) for node in nodes)
    return [
        none.seconds,
        after.seconds - none.seconds,
        before.seconds - none.seconds,
        before.resident_mb - none.resident_mb,
        snapshot.stat().st_size / 1e6,
    ]
