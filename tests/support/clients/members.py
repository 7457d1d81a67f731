"""Members of groups that note what they are given and what they read, and the loops that serve them."""

from __future__ import annotations

import time

from confluent_kafka import Consumer
from tests.support.clients import confluent

NEW = {"group.protocol": "consumer"}


def classic(strategy="range"):
    return {
        "partition.assignment.strategy": strategy,
        "session.timeout.ms": 20_000,
        "heartbeat.interval.ms": 100,
    }


class Observed:
    """What a test knows of a member in any language. A partition is a pair of a topic and an index."""

    def __init__(self):
        self.owned = set()
        self.revoked = []
        self.lost = []
        self.read = []
        self.errors = []

    def note(self, event, partitions):
        if event == "assigned":
            self.owned.update(partitions)
        else:
            self.owned.difference_update(partitions)
            {"revoked": self.revoked, "lost": self.lost}[event].extend(partitions)

    def __repr__(self):
        return f"{type(self).__name__} with {sorted(self.owned)}, {len(self.read)} read, errors {self.errors}"


class Member(Observed):
    """A consumer of librdkafka. It commits what it has read when it gives a partition up."""

    def __init__(self, server, group, topic, settings=NEW):
        super().__init__()
        defaults = {
            "bootstrap.servers": server.bootstrap,
            "group.id": group,
            "auto.offset.reset": "earliest",
            "fetch.wait.max.ms": 50,
            "reconnect.backoff.ms": 20,
            "reconnect.backoff.max.ms": 100,
            "topic.metadata.refresh.fast.interval.ms": 50,
        }
        self.client = Consumer(defaults | settings)
        self.subscribe([topic])

    def subscribe(self, topics):
        on_assign, on_revoke, on_lost = map(self._listener, ("assigned", "revoked", "lost"))
        self.client.subscribe(topics, on_assign=on_assign, on_revoke=on_revoke, on_lost=on_lost)

    def _listener(self, event):
        return lambda _, partitions: self.note(event, [(one.topic, one.partition) for one in partitions])

    def step(self):
        for message in self.client.consume(1000, 0.01):
            if message.error() is None:
                self.read.append(int(message.value()))
            else:
                self.errors.append(message.error().code())

    def close(self):
        self.client.close()


def serve(members, is_done, timeout_s=60.0):
    """Let the members work in turn until `is_done()`."""
    deadline = time.monotonic() + timeout_s
    while not is_done():
        assert time.monotonic() < deadline, f"not done in time: {members}"
        for member in members:
            member.step()


def serve_for(members, seconds):
    end = time.monotonic() + seconds
    serve(members, lambda: time.monotonic() >= end)


def settle(members, partitions):
    """Serve until each of so many partitions has one owner, and the members' shares differ by at most one."""

    def is_settled():
        shares = [member.owned for member in members]
        sizes = list(map(len, shares))
        return len(set().union(*shares)) == sum(sizes) == partitions and max(sizes) - min(sizes) <= 1

    serve(members, is_settled)


def read_by(members):
    return sorted(number for member in members for number in member.read)


def send(server, topic, numbers, partitions, login=None):
    """Write the numbers, spread over so many partitions."""
    client = confluent.producer(server, enable_idempotence=True, reconnect_backoff_max_ms=100, **login or {})
    for number in numbers:
        client.produce(topic, value=str(number).encode(), partition=number % partitions)
    assert client.flush(confluent.DEADLINE_S) == 0


def described(admin, group):
    return admin.describe_consumer_groups([group])[group].result(confluent.DEADLINE_S)
