"""Kafka Streams counts words exactly once while its instances and the nodes are killed.

ODRADEK_STREAMS_SEED chooses other words and other kills.
"""

import asyncio
import json
import os
import random
import shutil
import time
from collections import Counter, defaultdict

import pytest
from tests.support.clients import confluent, toolchains
from tests.support.clients.exactly_once import (
    COMPACTED_SOON,
    Reader,
    await_compaction,
    is_settled,
    own_cluster,
    read,
)
from tests.support.clients.raw_producer import over
from tests.support.processes.programs import PATIENCE_S, Program, repeating, wait_for

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]
SEED = int(os.environ.get("ODRADEK_STREAMS_SEED", "1"))
PARTITIONS = 3
CHANGELOG = "wordcount-words-changelog"
SETTINGS = {
    "application.id": "wordcount",
    "processing.guarantee": "exactly_once_v2",
    "replication.factor": 3,
    # Without a cache, each word of the input gives one record of the output.
    "statestore.cache.max.bytes": 0,
    "transaction.timeout.ms": 6000,
} | {f"topic.{name}": value for name, value in COMPACTED_SOON.items()}
PROTOCOLS = {
    "classic": {"session.timeout.ms": 4000, "heartbeat.interval.ms": 300},
    "streams": {"group.protocol": "streams"},  # the nodes have the timeouts, and ask for a standby replica
}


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


def listed(cluster):
    """The type and the state of each group."""
    groups = {}
    for server in cluster.nodes.values():
        with server.connect() as connection:
            answer = asyncio.run(over(connection)("LIST_GROUPS", 5))
        groups |= {one.group_id: (one.group_type, one.group_state) for one in answer.groups}
    return groups


def await_endpoints(instances):
    """Until both instances know the same places of the store: each partition active on one, standby on the other."""

    def seen_by(instance):
        lines = [line.removeprefix("sees ") for line in instance.said() if line.startswith("sees ")]
        seen = json.loads(lines[-1]) if lines else None
        return seen and (sorted(seen[0]), seen[1])

    def is_known():
        seen, other = map(seen_by, instances)
        if not seen or seen != other or [port for port, _, _ in seen[0]] != [1, 2]:
            return False
        ((_, active, standby), (_, others_active, others_standby)), (partition, *hosts) = seen
        return (
            sorted(active + others_active) == list(range(PARTITIONS))
            and (standby, others_standby) == (others_active, active)
            and hosts == ([1, [2]] if partition in active else [2, [1]])
        )

    wait_for(is_known, "the endpoints", *instances)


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


def restore_from_nothing(cluster, instances, state):
    for instance in instances:
        instance.kill()
    shutil.rmtree(state)
    # Beside dead members it would get standby tasks, whose restoration is not reported.
    wait_for(lambda: listed(cluster).get("wordcount", ("", ""))[1] == "Empty", "an empty group")
    # Alone, because a second instance could take a task over in the middle of its restoration.
    first, second = instances
    first.start()
    wanted = {f"restored partition {index} from 0" for index in range(PARTITIONS)}
    wait_for(lambda: wanted <= set(first.said()), str(wanted), first)
    second.start()


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_words_are_counted_once(tmp_path, protocol):
    command = toolchains.word_count(tmp_path / "classes")

    def instance(name, port):
        settings = SETTINGS | PROTOCOLS[protocol]
        settings |= {"bootstrap.servers": cluster.bootstrap, "state.dir": tmp_path / "state" / name}
        settings["application.server"] = f"127.0.0.1:{port}"  # only a name: nothing connects to it
        arguments = [f"{setting}={value}" for setting, value in settings.items()]
        return Program([*command, *arguments], tmp_path / f"{name}.log")

    with own_cluster(tmp_path) as cluster, instance("one", 1) as one, instance("two", 2) as two:
        instances = [one, two]
        for topic in ("lines", "counts"):
            cluster.create_topic(topic, PARTITIONS)
        one.start()
        two.start()
        text = Text(cluster)
        with Reader(cluster, "counts") as output:
            with repeating(text.write_line, 0.02):
                await_progress(output, instances)
                assert listed(cluster)["wordcount"][0] == protocol
                kill_at_random(cluster, instances, output)
                if protocol == "streams":
                    await_endpoints(instances)
                await_compaction(cluster, CHANGELOG)
                restore_from_nothing(cluster, instances, tmp_path / "state")
            text.write_each_word()
            wait_for(lambda: len(output.so_far()) >= text.words.total(), "all counts", *instances)
            wait_for(lambda: is_settled(cluster, "counts"), "no open transaction", *instances)
            wanted = {word: list(range(1, count + 1)) for word, count in text.words.items()}
            assert counts_of(output.so_far()) == wanted
        assert counts_of(read(cluster, "counts")) == wanted
