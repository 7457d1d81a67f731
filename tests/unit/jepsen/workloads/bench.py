"""Runs workers in the test's thread until their histories show that they have done enough."""

import threading
import time
from pathlib import Path

import pytest

from odradek.jepsen import history
from odradek.jepsen.history import Writer
from odradek.jepsen.workloads.spec import WorkerSpec
from odradek.jepsen.workloads.worker import executor

BOTH_APIS = pytest.mark.parametrize("api", ["kafka", "grpc"])


class Enough(threading.Event):
    """An order to stop that comes when the history shows what was waited for."""

    def __init__(self, path, enough):
        super().__init__()
        self._path = path
        self._enough = enough
        self._deadline = time.monotonic() + 300

    def is_set(self):
        # pytest's timeout cannot end a worker's threads, and the test would wait for them for ever.
        assert time.monotonic() < self._deadline, "the history never showed what was waited for"
        if not super().is_set() and self._path.exists() and self._enough(list(history.read(self._path))):
            self.set()
        return super().is_set()

    def wait(self, timeout=None):
        super().wait(timeout)
        return self.is_set()


class Bench:
    """Runs workers against the broker."""

    def __init__(self, broker, folder):
        self.broker = broker
        self.folder = folder
        self._numbers = iter(range(1, 100))

    def topic(self, name, partitions=2):
        return {self.broker.create_topic(name, partitions): partitions}

    def spec(self, role, topics, rate=200.0, **options):
        number = next(self._numbers)
        return WorkerSpec(
            workload="test",
            role=role,
            process=f"{role}-{number}",
            number=number,
            seed=number,
            bootstrap=self.broker.bootstrap_servers,
            grpc=self.broker.grpc_servers,
            topics=topics,
            history=str(self.folder / f"{role}-{number}.jsonl"),
            rate=rate,
            options={"crash_mean_s": 0, **options},
        )

    def run(self, spec, enough):
        """Until the history of the worker is enough; returns all of it."""
        path = Path(spec.history)
        writer = Writer(path)
        executor(spec.role)(spec, writer, Enough(path, enough))
        writer.close()
        return list(history.read(path))

    def send(self, topics, count):
        """At least that many acknowledged records. Not by librdkafka, which needs half a second for its producer id."""
        events = self.run(self.spec("grpc-send", topics, 2_000.0), at_least(count, "send"))
        return [operation for operation in history.pair(events) if operation.type == "ok"]


def at_least(count, f, type_="ok"):
    return lambda events: sum(event.f == f and event.type == type_ for event in events) >= count


def records_at_least(count):
    """So many different records have been polled."""
    return lambda events: len(set(polled(events))) >= count


def polled(events):
    """Key, offset and value of everything that polls told, in their order."""
    return [
        (key, offset, value)
        for event in events
        if event.f == "poll" and event.type == "ok"
        for key, records in event.value[0][1].items()
        for offset, value in records
    ]


def sent(operations):
    """Key, offset and value of acknowledged sends."""
    found = set()
    for operation in operations:
        if operation.type == "ok":
            ((_, key, (offset, value)),) = operation.completion.value
            found.add((key, offset, value))
    return found
