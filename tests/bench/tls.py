"""What TLS costs a node, beside Apache Kafka: `python -m tests.bench.tls`.

The figure is the CPU time of the broker's process for each GB that librdkafka produces or fetches, in batches of 1 MB.
One broker has a listener of each kind, and they take turns. The first turn is left out, while a JVM compiles.
"""

from __future__ import annotations

import argparse
import os
import sys
import tempfile
from collections import defaultdict
from pathlib import Path
from statistics import median

from confluent_kafka import Consumer, Producer, TopicPartition
from tests.bench.machine import facts, touch_memory
from tests.support.clients import confluent, wire
from tests.support.processes.clusters import OdradekFromFile, make_topic, until
from tests.support.processes.servers import ApacheKafka, Flavour, Server
from tests.support.processes.tls_cluster import TlsCluster

RECORD = os.urandom(50_000)
BROKERS = {"odradek": OdradekFromFile(), "kafka": ApacheKafka("1g")}


def produce(settings: dict, topic: str, records: int) -> None:
    producer = Producer(settings | {"linger.ms": 100, "queue.buffering.max.kbytes": 32_000})
    for _ in range(records):
        while len(producer) >= 500:
            producer.poll(0.01)
        producer.produce(topic, RECORD)
    assert producer.flush(60) == 0


def fetch(settings: dict, topic: str, records: int) -> None:
    consumer = Consumer(
        settings | {"group.id": "none", "enable.auto.commit": False, "fetch.queue.backoff.ms": 1}
    )
    consumer.assign([TopicPartition(topic, 0, 0)])
    while records:
        messages = consumer.consume(min(records, 100), 30)
        assert messages and not messages[-1].error(), f"{records} records are missing"
        records -= len(messages)
    consumer.close()


def turn(server: Server, settings: dict, topic: str, records: int) -> dict[str, float]:
    """CPU seconds for each GB, by the name of the load."""
    with server.connect() as connection:
        make_topic(connection, topic, 1, 1)
        until(lambda: not wire.list_offsets(connection, {topic: [0]})[0].error, 10, "a leader")
    found = {}
    for load, repeats in (produce, 1), (fetch, 2):
        began = server.cpu_seconds()
        for _ in range(repeats):
            load(settings, topic, records)
        found[load.__name__] = (server.cpu_seconds() - began) / (repeats * records * len(RECORD) / 1e9)
    admin = confluent.admin(server)
    admin.delete_topics([topic])[topic].result(30)
    return found


def measure(flavour: Flavour, folder: Path, records: int, turns: int) -> dict[tuple[str, str], list[float]]:
    """By load and protocol."""
    with TlsCluster(flavour, folder, 1, {"log.segment.delete.delay.ms": "0"}) as cluster:
        cluster.start()
        server = cluster.nodes[1]
        clients = {"plain": {"bootstrap.servers": server.bootstrap}, "tls": cluster.librdkafka}
        found = defaultdict(list)
        for number in range(turns + 1):
            for protocol, settings in clients.items():
                for load, seconds in turn(server, settings, f"{protocol}-{number}", records).items():
                    found[load, protocol].append(seconds)
        return {key: seconds[1:] for key, seconds in found.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=600, help="in each turn")
    parser.add_argument("--turns", type=int, default=5)
    parser.add_argument("--brokers", nargs="+", choices=BROKERS, default=list(BROKERS))
    options = parser.parse_args()
    write = sys.stdout.write
    write("".join(f"{name}: {value}\n" for name, value in facts().items()))
    touch_memory(0.2)
    write("\n| broker | load | plain text, CPU s/GB | TLS, CPU s/GB | ratio |\n|---|---|---|---|---|\n")
    for name in options.brokers:
        with tempfile.TemporaryDirectory() as folder:
            found = measure(
                BROKERS[name], Path(folder), options.megabytes * 10**6 // len(RECORD), options.turns
            )
        for load in "produce", "fetch":
            plain, tls = median(found[load, "plain"]), median(found[load, "tls"])
            write(f"| {name} | {load} | {plain:.2f} | {tls:.2f} | {tls / plain:.2f} |\n")


if __name__ == "__main__":
    main()
