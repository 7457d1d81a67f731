"""Kafka Streams counts words exactly once while its instances and the nodes are killed (make test-clients).

ODRADEK_STREAMS_SEED chooses other words and other kills.
"""

import os
import random
import shutil
import time
from collections import Counter, defaultdict

import pytest
from tests.compat.cluster.exactly_once import (
    COMPACTED_SOON,
    Reader,
    await_compaction,
    is_settled,
    own_cluster,
    read,
)
from tests.compat.cluster.programs import PATIENCE_S, Program, repeating, wait_for
from tests.support.clients import confluent, toolchains

from odradek.jepsen.db.kafka_jars import KAFKA_VERSION

pytestmark = [pytest.mark.clients, pytest.mark.timeout(1200)]
SEED = int(os.environ.get("ODRADEK_STREAMS_SEED", "1"))
PARTITIONS = 3
CHANGELOG = "wordcount-words-changelog"
SETTINGS = {
    "application.id": "wordcount",
    "processing.guarantee": "exactly_once_v2",
    "replication.factor": 3,
    # Without a cache, each word of the input gives one record of the output.
    "statestore.cache.max.bytes": 0,
    "session.timeout.ms": 4000,
    "heartbeat.interval.ms": 300,
    "transaction.timeout.ms": 6000,
} | {f"topic.{name}": value for name, value in COMPACTED_SOON.items()}


class Text:
    """Writes random lines and counts their words."""

    def __init__(self, cluster):
        self.words = Counter()
        self._random = random.Random(SEED)
        self._producer = confluent.producer(cluster, enable_idempotence=True, reconnect_backoff_max_ms=500)
        self._errors = []

    def write_line(self):
        # Rare words matter: a count that compaction lost shows only if no later record covers it.
        words = [f"word{int(self._random.paretovariate(0.4)) % 500}" for _ in range(5)]
        self.words.update(words)
        partition = self._random.randrange(PARTITIONS)
        self._write(words, partition)

    def write_each_word(self):
        words = list(self.words)
        self.words.update(words)
        self._write(words, 0)
        assert self._producer.flush(PATIENCE_S) == 0
        assert not any(self._errors)

    def _write(self, words, partition):
        self._producer.produce(
            "lines",
            " ".join(words),
            partition=partition,
            on_delivery=lambda error, _: self._errors.append(error),
        )


def counts_of(records):
    counts = defaultdict(list)
    for record in records:
        counts[record.key.decode()].append(int.from_bytes(record.value))
    return counts


def await_progress(output, instances):
    """Until each partition of the output has grown."""
    before = len(output.so_far())
    wait_for(
        lambda: len({record.partition for record in output.so_far()[before:]}) == PARTITIONS,
        "new counts in each partition",
        *instances,
    )


def kill_at_random(cluster, instances, output):
    chance = random.Random(SEED)
    for victims in chance.sample([["instance"], ["node"], ["node"], ["instance", "node"]], 4):
        time.sleep(chance.random())
        instance, node = chance.choice(instances), chance.choice(cluster.running)
        if "node" in victims:
            cluster.kill(node)
        if "instance" in victims:
            instance.kill()
            instance.start()
        await_progress(output, instances)
        if "node" in victims:
            cluster.start([node])
            cluster.await_in_sync({"lines": PARTITIONS, "counts": PARTITIONS, CHANGELOG: PARTITIONS}, 3)
        await_progress(output, instances)


def restore_from_nothing(instances, state):
    for instance in instances:
        instance.kill()
    shutil.rmtree(state)
    # Alone, because a second instance could take a task over in the middle of its restoration.
    first, second = instances
    first.start()
    wanted = {f"restored partition {index} from 0" for index in range(PARTITIONS)}
    wait_for(lambda: wanted <= set(first.said()), str(wanted), first)
    second.start()


def test_words_are_counted_once(tmp_path):
    streams = toolchains.jars("kafka-streams", KAFKA_VERSION, ["org.apache.kafka:kafka-streams"])
    java = toolchains.java_with("WordCount.java", tmp_path / "classes", f"{streams}/*")

    def instance(name):
        settings = SETTINGS | {"bootstrap.servers": cluster.bootstrap, "state.dir": tmp_path / "state" / name}
        arguments = [f"{setting}={value}" for setting, value in settings.items()]
        return Program([*java, "WordCount", *arguments], tmp_path / f"{name}.log")

    with own_cluster(tmp_path) as cluster, instance("one") as one, instance("two") as two:
        instances = [one, two]
        for topic in ("lines", "counts"):
            cluster.create_topic(topic, PARTITIONS)
        one.start()
        two.start()
        text = Text(cluster)
        with Reader(cluster, "counts") as output:
            with repeating(text.write_line, 0.02):
                await_progress(output, instances)
                kill_at_random(cluster, instances, output)
                await_compaction(cluster, CHANGELOG)
                restore_from_nothing(instances, tmp_path / "state")
            text.write_each_word()
            wait_for(lambda: len(output.so_far()) >= text.words.total(), "all counts", *instances)
            wait_for(lambda: is_settled(cluster, "counts"), "no open transaction", *instances)
            wanted = {word: list(range(1, count + 1)) for word, count in text.words.items()}
            assert counts_of(output.so_far()) == wanted
        assert counts_of(read(cluster, "counts")) == wanted
