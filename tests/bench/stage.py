"""The running nodes of one kind of broker, as the loads of a scenario see them."""

import contextlib
import glob
import itertools
import os
import subprocess
from pathlib import Path

from tests.support.clients import wire
from tests.support.clients.large_requests import Request
from tests.support.waiting import wait_until

PARTITIONS = 6
PATIENCE_S = 240
_BROKER_RESOURCE = 4
_FLUSH_SETTING = "log.flush.interval.messages"
_NEVER = 2**63 - 1


def output_of(*command, folder=None):
    """Runs a program to its end. Fails with all its output unless it succeeds."""
    words = list(map(str, command))
    done = subprocess.run(words, cwd=folder, capture_output=True, text=True, timeout=2 * PATIENCE_S)
    assert done.returncode == 0, f"{words[0]} ended with {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout


class Stage:
    """`scale` is a factor for the durations and sizes of the loads. `server` is node 1."""

    def __init__(self, cluster, scale):
        self.cluster, self.scale = cluster, scale
        self.server = cluster.nodes[1]
        self.is_flushing = False
        self._numbers = itertools.count()

    def scaled(self, count):
        return max(1, round(count * self.scale))

    def ask(self, api, **fields):
        return Request(api, **fields).send(self.server).checked()

    def new_topic(self, partitions=PARTITIONS, configs=None):
        """The name of a new topic with a replica on each node, once its leaders answer."""
        topic, replicas = f"bench-{next(self._numbers)}", len(self.cluster.nodes)
        self.cluster.create_topic(topic, partitions, replicas, configs)
        self.cluster.await_in_sync({topic: partitions}, replicas)
        self.records_in(topic)
        return topic

    def delete(self, topic):
        """Returns when its logs are gone, so that they neither fill the page cache nor burden the next turn."""
        self.ask("DELETE_TOPICS", topic_names=[topic], timeout_ms=60_000)
        logs = f"*/data/{topic}-*/*.log"  # Path.glob would fail on a folder that vanishes
        wait_until(
            lambda: not glob.glob(logs, root_dir=self.cluster.folder), PATIENCE_S, f"deletion of {topic}"
        )

    def leader_of(self, topic):
        return self.cluster.nodes[self.cluster.leader_of(topic)]

    def records_in(self, topic):
        """The sum of the end offsets, once every partition has a running leader that answers."""

        def look():
            led, found = {}, []
            view = self.cluster.maybe_view([topic], self.cluster.running[0])
            for part in view.topics[topic] if view else ():
                led.setdefault(part.leader, []).append(part.partition)
            if not led or not led.keys() <= set(self.cluster.running):
                return None
            for leader, partitions in led.items():
                with self.cluster.nodes[leader].connect(PATIENCE_S) as connection:
                    found += wire.list_offsets(connection, {topic: partitions})
            return None if any(one.error for one in found) else sum(one.offset for one in found)

        return wait_until(look, PATIENCE_S, f"leaders that answer for {topic}")

    def expect_records(self, topic, count):
        found = self.records_in(topic)
        assert found == count, f"{topic} has {found} records, but {count} were acknowledged"

    def cpu_seconds(self):
        return sum(self.cluster.nodes[node].cpu_seconds() for node in self.cluster.running)

    def _threads(self):
        tasks = (f"/proc/{self.cluster.nodes[node].pid}/task" for node in self.cluster.running)
        return [Path(folder, thread) for folder in tasks for thread in os.listdir(folder)]

    def compiler_seconds(self):
        """The part of `cpu_seconds` that the JIT compilers of JVMs have used."""
        ticks = 0
        for thread in self._threads():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
                name, _, fields = (thread / "stat").read_text().rpartition(")")
                ticks += sum(map(int, fields.split()[11:13])) if "CompilerThre" in name else 0
        return ticks / os.sysconf("SC_CLK_TCK")

    def set_waiting(self, is_waiting):
        """Gives the nodes only the CPU time that nobody else wants, or their share again. Only root can go back."""
        if os.geteuid() == 0:
            policy = os.SCHED_IDLE if is_waiting else os.SCHED_OTHER
            for thread in self._threads():
                with contextlib.suppress(ProcessLookupError):
                    os.sched_setscheduler(int(thread.name), policy, os.sched_param(0))

    def set_flushing(self, is_flushing):
        """Makes Kafka sync each append to any topic before it acknowledges, or go back to its default."""
        if is_flushing == self.is_flushing:
            return
        value = str(1 if is_flushing else _NEVER)
        default = {"resource_type": _BROKER_RESOURCE, "resource_name": ""}
        configs = [{"name": _FLUSH_SETTING, "value": value}]
        self.ask("INCREMENTAL_ALTER_CONFIGS", resources=[default | {"configs": configs}])

        def value_at(node):
            asked = default | {"resource_name": str(node), "configuration_keys": [_FLUSH_SETTING]}
            response = Request("DESCRIBE_CONFIGS", resources=[asked]).send(self.cluster.nodes[node]).checked()
            return response.results[0].configs[0].value

        wait_until(
            lambda: {*map(value_at, self.cluster.nodes)} == {value}, PATIENCE_S, f"{_FLUSH_SETTING}={value}"
        )
        self.is_flushing = is_flushing
