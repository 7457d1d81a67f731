"""Kafka Connect with exactly-once sources: Debezium reads a Postgres while workers and a node are killed."""

import json
import urllib.error
import urllib.request
from collections import Counter

import pytest
from tests.support.clients import toolchains, wire
from tests.support.clients.exactly_once import (
    COMPACTED_SOON,
    Reader,
    await_compaction,
    is_settled,
    own_cluster,
    read,
)
from tests.support.processes.postgres import running_postgres
from tests.support.processes.programs import Program, repeating, wait_for
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

from odradek.jepsen.db.kafka_jars import kafka_classpath

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]
TOPIC, PARTITIONS = "shop.public.items", 3
WORKER = {
    "group.id": "connect",
    "exactly.once.source.support": "enabled",
    "consumer.isolation.level": "read_committed",
    "key.converter": "org.apache.kafka.connect.json.JsonConverter",
    "value.converter": "org.apache.kafka.connect.json.JsonConverter",
    "key.converter.schemas.enable": "false",
    "value.converter.schemas.enable": "false",
    "plugin.discovery": "service_load",
    "config.storage.topic": "connect-configs",
    "offset.storage.topic": "connect-offsets",
    "status.storage.topic": "connect-status",
    "offset.storage.partitions": 2,
    "status.storage.partitions": 2,
    "offset.flush.interval.ms": 1000,
    "scheduled.rebalance.max.delay.ms": 0,
    "session.timeout.ms": 6000,
    "heartbeat.interval.ms": 300,
    "consumer.session.timeout.ms": 6000,
    "consumer.heartbeat.interval.ms": 300,
} | {
    f"{store}.storage.{name}": value
    for store in ("config", "offset", "status")
    for name, value in COMPACTED_SOON.items()
}
SOURCE = {
    "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
    "exactly.once.support": "required",
    "database.hostname": HOST,
    "database.user": "postgres",
    "database.dbname": "postgres",
    "plugin.name": "pgoutput",
    "topic.prefix": "shop",
    "snapshot.mode": "no_data",
    "tombstones.on.delete": "false",
    "poll.interval.ms": "50",
}
SINK = {
    "connector.class": "FileSink",
    "topics": TOPIC,
    "tasks.max": "2",
    "key.converter": "org.apache.kafka.connect.storage.StringConverter",
    "value.converter": "org.apache.kafka.connect.storage.StringConverter",
}


class Worker(Program):
    def __init__(self, java, settings, folder):
        self.address = f"{HOST}:{free_port()}"
        file = folder / f"worker-{self.address.partition(':')[2]}.properties"
        settings = WORKER | settings | {"listeners": f"http://{self.address}"}
        file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        main = "org.apache.kafka.connect.cli.ConnectDistributed"
        super().__init__([*java, main, str(file)], file.with_suffix(".log"))

    def call(self, path, body=None):
        """GET, or PUT of a body. None while the worker starts or rebalances."""
        method, data = ("GET", None) if body is None else ("PUT", json.dumps(body).encode())
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(f"http://{self.address}/{path}", data, headers, method=method)
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
                request, timeout=100
            ) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            assert error.code in (404, 409, 500, 503), error.read()
        except urllib.error.URLError:
            pass
        return None

    def runners(self, connector):
        """The workers on which tasks of the connector run. A failed task fails the test."""
        tasks = (self.call(f"connectors/{connector}/status") or {}).get("tasks", [])
        assert not [task["trace"] for task in tasks if task["state"] == "FAILED"]
        return [task["worker_id"] for task in tasks if task["state"] == "RUNNING"]


class Shop:
    """Changes a table, and knows the changes that it has committed as (operation, id)."""

    def __init__(self, postgres):
        self.committed = []
        self._postgres = postgres
        self._next = 0
        postgres.sql("CREATE TABLE items (id int PRIMARY KEY, sold bool DEFAULT false)")

    def change(self):
        ids = range(self._next, self._next + 5)
        self._next = ids.stop
        self._postgres.sql(f"""
            BEGIN; INSERT INTO items SELECT generate_series({ids[0]}, {ids[-1]});
                   UPDATE items SET sold = true WHERE id = {ids[0]}; COMMIT;
            BEGIN; DELETE FROM items WHERE id = {ids[0]}; ROLLBACK;
            DELETE FROM items WHERE id = {ids[1]};
        """)
        self.committed += [*(("c", each) for each in ids), ("u", ids[0]), ("d", ids[1])]


def change_of(value):
    event = json.loads(value)
    return event["op"], (event["after"] or event["before"])["id"]


def collected(folder):
    return {change_of(line) for file in folder.iterdir() for line in file.read_text().split("\n")[:-1]}


def transaction_coordinator(cluster, transactional_id):
    with cluster.nodes[cluster.running[0]].connect() as connection:
        answer = connection.call(wire.FIND_COORDINATOR, 1, wire.string(transactional_id) + b"\1")
    _, error, _, node = answer.int32(), answer.int16(), answer.string(), answer.int32()
    return None if error else node


def await_progress(changes, worker):
    """Until the topic has a change that no transaction under way can hold."""
    before = len(changes.so_far())
    wait_for(
        lambda: bool(worker.runners("source")) and len(changes.so_far()) > before + 100, "changes", worker
    )


def hurt(cluster, workers, changes):
    await_progress(changes, workers[0])
    wait_for(
        lambda: len(set(workers[0].runners("source") + workers[0].runners("sink"))) == 2, "two busy workers"
    )
    (address,) = wait_until(lambda: workers[0].runners("source") or None, 60, "a source task")
    first, second = sorted(workers, key=lambda worker: worker.address != address)
    first.kill()
    wait_for(lambda: second.runners("source") == [second.address], "the source on the other worker", second)
    await_progress(changes, second)

    node = wait_until(lambda: transaction_coordinator(cluster, "connect-source-0"), 60, "a coordinator")
    cluster.kill(node)
    await_progress(changes, second)
    cluster.start([node])
    cluster.await_in_sync({TOPIC: PARTITIONS, "connect-offsets": 2}, 3)

    # A worker that starts alone has nothing but the compacted topics to go on from.
    await_compaction(cluster, "connect-offsets")
    second.kill()
    first.start()
    wait_for(lambda: first.runners("source") == [first.address], "the source on the first worker", first)
    await_progress(changes, first)
    return first


def test_each_change_of_a_database_arrives_once(tmp_path):
    debezium = toolchains.jars("debezium", "3.7.1.Final", ["io.debezium:debezium-connector-postgres"])
    java = toolchains.java_with("FileSink.java", tmp_path / "classes", kafka_classpath())
    sink = tmp_path / "sink"
    sink.mkdir()
    with running_postgres(tmp_path / "postgres.log") as postgres, own_cluster(tmp_path) as cluster:
        settings = {"bootstrap.servers": cluster.bootstrap, "plugin.path": debezium.parent}
        with Worker(java, settings, tmp_path) as one, Worker(java, settings, tmp_path) as two:
            one.start()
            two.start()
            shop = Shop(postgres)
            cluster.create_topic(TOPIC, PARTITIONS)
            wait_for(lambda: bool(one.call("health") and two.call("health")), "two workers", one, two)
            source = SOURCE | {"database.port": str(postgres.port)}
            wait_for(lambda: bool(one.call("connectors/source/config", source)), "the source", one, two)
            config = SINK | {"folder": str(sink)}
            wait_for(lambda: bool(one.call("connectors/sink/config", config)), "the sink", one, two)
            streaming = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'"
            wait_for(lambda: postgres.sql(streaming) == "1", "Debezium reading the log", one, two)

            with Reader(cluster, TOPIC) as changes:
                with repeating(shop.change, 0.1):
                    last = hurt(cluster, [one, two], changes)
                wait_for(lambda: collected(sink) >= set(shop.committed), "all changes at the sink", last)
                wait_for(
                    lambda: len(changes.so_far()) >= len(shop.committed), "all changes in the topic", last
                )
                wait_for(lambda: is_settled(cluster, TOPIC), "no open transaction", last)
                assert collected(sink) == set(shop.committed)
                for records in (changes.so_far(), read(cluster, TOPIC)):
                    assert Counter(change_of(record.value) for record in records) == Counter(shop.committed)
