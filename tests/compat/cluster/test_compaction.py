"""Compaction on three nodes: a replica that was away, is rebuilt or has an old log ends with the leader's table."""

from __future__ import annotations

import shutil

import pytest
from tests.support.clients.compacted import put, read_table
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.presets import OF_THREE
from tests.support.waiting import wait_until

from odradek.proto.kafka.record_batch import iter_headers, iter_records

pytestmark = pytest.mark.ci

TOPIC = "table"
SETTINGS = {"cleanup.policy": "compact", "max.compaction.lag.ms": "100", "delete.retention.ms": "1"}


def _stored(cluster, node):
    try:
        files = sorted((cluster.nodes[node].folder / "data" / f"{TOPIC}-0").glob("*.log"))
        data = b"".join(path.read_bytes() for path in files)
    except FileNotFoundError:  # replaced meanwhile
        return None
    return [
        (one.offset, one.key, one.value) for at, _ in iter_headers(data) for one in iter_records(data, at)
    ]


def test_no_replica_keeps_a_deleted_key(tmp_path):
    with Cluster(
        OdradekFromFile(), tmp_path, properties=OF_THREE | {"log.cleaner.backoff.ms": "20"}
    ) as cluster:

        def await_stored(nodes, wanted):
            for node in nodes:
                wait_until(lambda node=node: _stored(cluster, node) == wanted, 30, cluster.log_tails)

        cluster.start()
        cluster.create_topic(TOPIC, 1, 3, SETTINGS)
        cluster.await_in_sync({TOPIC: 1}, 3)
        put(
            cluster,
            TOPIC,
            [(b"gone", b"1"), (b"kept", b"1"), *[(b"hot", b"1")] * 98],
            enable_idempotence=True,
        )
        away = cluster.leader_of(TOPIC)
        cluster.stop(away)
        folder = cluster.nodes[away].folder / "data" / f"{TOPIC}-0"
        shutil.copytree(folder, tmp_path / "old")
        put(cluster, TOPIC, [(b"gone", None), *[(b"hot", b"2")] * 99])
        await_stored(cluster.running, [(1, b"kept", b"1"), (100, b"gone", None), (199, b"hot", b"2")])
        put(cluster, TOPIC, [(b"hot", b"3")])
        await_stored(cluster.running, [(1, b"kept", b"1"), (100, b"gone", None), (200, b"hot", b"3")])

        cluster.start([away])
        wanted = [(1, b"kept", b"1"), (200, b"hot", b"3")]
        await_stored(cluster.nodes, wanted)

        for is_restored in (False, True):
            cluster.stop(away)
            shutil.rmtree(folder)
            if is_restored:
                shutil.copytree(tmp_path / "old", folder)
            cluster.start([away])
            cluster.await_in_sync({TOPIC: 1}, 3)
            await_stored([away], wanted)
        assert read_table(cluster, TOPIC) == wanted
