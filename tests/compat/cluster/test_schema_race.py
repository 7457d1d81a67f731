"""Schemas are registered at three nodes at once, while the leader of their topic is killed."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPException
from itertools import count

import pytest
from tests.support.clients import confluent
from tests.support.clients.schema_registry import Rest, record
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.servers import HOST, quiet_ports
from tests.support.waiting import wait_until

from odradek.proto.schemas import SCHEMAS_TOPIC


@pytest.mark.long
def test_no_id_is_lost_or_given_twice(tmp_path):
    nodes = {node: Rest(f"{HOST}:{port}") for node, port in enumerate(quiet_ports(3), 1)}
    given, numbers, is_over = {node: [] for node in nodes}, count(), threading.Event()

    def register(node):
        while not is_over.wait(0.001):
            schema = record(f"f{next(numbers)}")
            with suppress(ConnectionError, HTTPException):
                given[node].append((nodes[node].add("s", schema), schema["schema"]))

    def await_more(running):
        goals = {node: len(given[node]) + 15 for node in running}
        wait_until(lambda: all(len(given[node]) >= goals[node] for node in running), 60, "ids from each node")

    own = {node: {"odradek.http.listener": rest.address} for node, rest in nodes.items()}
    with Cluster(OdradekFromFile(), tmp_path, 3, {}, own) as cluster, ThreadPoolExecutor(6) as pool:
        cluster.start()
        cluster.kill(3)  # it must get a replica all the same
        assert nodes[1].add("s", record()) == 1
        cluster.start([3])
        cluster.await_in_sync({SCHEMAS_TOPIC: 1}, 3)
        producer, errors = confluent.producer(cluster), []  # only real nodes have the fast path of Produce
        producer.produce(SCHEMAS_TOPIC, b"{}", on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(30) == 0 and "TOPIC_EXCEPTION" in str(errors)
        writers = pool.map(register, [*nodes, *nodes])
        try:
            await_more(nodes)
            cluster.kill(leader := cluster.leader_of(SCHEMAS_TOPIC))
            await_more(cluster.running)
        finally:
            is_over.set()
        list(writers)
        cluster.start([leader])
        stored, *others = (rest("GET /schemas") for rest in nodes.values())
    assert others == [stored, stored]
    assert [(one["id"], one["version"]) for one in stored] == [(at + 1, at + 1) for at in range(len(stored))]
    assert len({one["schema"] for one in stored}) == len(stored)
    assert set().union(*given.values()) <= {(one["id"], one["schema"]) for one in stored}
