"""`odradek migrate` between test brokers whose topics have tiered storage, in folders."""

import json
import random
from contextlib import ExitStack
from itertools import cycle, repeat

import pytest
from tests.support.tiered_stores import SEGMENT_BYTES, TIERED, local_start, store_settings
from tests.support.waiting import wait_until

from odradek.client.cli import exits
from odradek.migrate.kafka import source as kafka_source
from odradek.migrate.metadata.topics import MovingTopics
from odradek.migrate.records import copying, identity
from odradek.migrate.verbs import finishing
from odradek.node.cli import main
from odradek.storage.partition import partition_log
from odradek.testing import BrokerThread

pytestmark = pytest.mark.ci
COUNT = 20
VALUE_BYTES = 800


class TieredMove:
    """The source has the topic `events`, of which only the last records are on its disk."""

    def __init__(self, folder, stack, capsys):
        self._stack = stack
        self._capsys = capsys
        self.source = self.node(store_settings(folder / "first"))
        self.target = self.node(store_settings(folder / "second"))
        self.source.create_topic("events", 1, TIERED)
        with self.source.producer() as producer:
            for number in range(COUNT):
                producer.publish("events", random.Random(number).randbytes(VALUE_BYTES))
        await_freed(self.source)

    def node(self, settings):
        return self._stack.enter_context(BrokerThread(grpc=True, settings=settings))

    def __call__(self, verb, code=0):
        self._capsys.readouterr()
        words = ["migrate", *verb.split(), self.source.bootstrap_servers, "-s", self.target.grpc_servers]
        found = main(words)
        said = "".join(self._capsys.readouterr())
        assert found == code, said
        return said

    def assert_same(self):
        ours, theirs = (
            [(one.offset, one.timestamp_ms, one.value) for one in node.records("events")]
            for node in (self.target, self.source)
        )
        assert ours == theirs != []


def await_freed(node):
    wait_until(lambda: local_start(node, "events") >= COUNT - 4, 30, "the deletion of uploaded segments")


def answer_without_records(monkeypatch, is_late):
    """Makes the source answer as Kafka does if a read from its store takes longer than remote.fetch.max.wait.ms."""
    real = kafka_source.KafkaSource.fetch

    async def fetch(source, offsets, *arguments, **options):
        answers = await real(source, offsets, *arguments, **options)
        for key, answer in answers.items():
            if offsets[key] < COUNT - 4 and next(is_late):
                answer.records = b""
        return answers

    monkeypatch.setattr(kafka_source.KafkaSource, "fetch", fetch)


@pytest.fixture
def move(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(finishing, "QUIET_S", 0)
    monkeypatch.setattr(copying, "_FETCH_BYTES", 1)  # a segment ends only between requests
    with ExitStack() as stack:
        yield TieredMove(tmp_path, stack, capsys)


def test_the_plan_counts_the_remote_bytes(move):
    (row,) = json.loads(move("plan -o json"))["topics"]
    assert row["size_bytes"] == pytest.approx(COUNT * (VALUE_BYTES + 70), rel=0.02)
    assert row["size"].startswith("~") and row["estimated_remote_bytes"] > 0.7 * row["size_bytes"]


def test_the_copy_keeps_its_tiers_and_frees_the_disks(move, monkeypatch):
    monkeypatch.setattr(partition_log, "segment_limit", lambda *_: SEGMENT_BYTES)
    assert "its disks must hold" not in move("finish")
    await_freed(move.target)
    move.assert_same()


def test_a_target_without_a_store_keeps_all_on_its_disks_and_says_so(move):
    move.target = move.node({})
    for verb in "plan", "finish":
        assert "its disks must hold all records of events" in move(verb)
    assert local_start(move.target, "events") == 0
    move.assert_same()


def test_a_copy_is_given_up_if_the_source_switches_its_tiers_off(move):
    move("copy --once")
    settings = ["remote.storage.enable=false", "remote.log.delete.on.disable=true"]
    assert main(["config", "set", "topic:events", *settings, "-s", move.source.grpc_servers]) == 0
    assert "the copy has tiered storage, and the source no longer has" in move("finish", 1)


def test_a_slow_store_ends_neither_the_copy_nor_the_comparison(move, monkeypatch):
    compared = []
    compare = identity.LogComparison._compare

    def counting(comparison, original, copy):
        compared.append(bool(original and copy))
        compare(comparison, original, copy)

    answer_without_records(monkeypatch, cycle([True, False]))
    move("copy --once")
    monkeypatch.setattr(MovingTopics, "lacks_id", lambda *_: True)
    monkeypatch.setattr(identity.LogComparison, "_compare", counting)
    move("finish")
    assert compared == [True] * COUNT


def test_a_source_that_does_not_get_its_records_in_time_is_named(move, monkeypatch):
    monkeypatch.setattr(kafka_source, "_REMOTE_READ_S", 0)
    answer_without_records(monkeypatch, repeat(True))
    assert "does not get offset 0 of events/0 from its tiered storage in time" in move(
        "plan", exits.UNREACHABLE
    )
