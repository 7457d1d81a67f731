"""`odradek backup restore` and `verify` with damaged files, between two test brokers."""

import errno
import re
import time
from contextlib import closing

import pytest
from confluent_kafka import TopicPartition
from tests.support.clients.amqp_admin import channel_of, declare, get, publish
from tests.support.clients.aws import aws_client
from tests.support.clients.schema_registry import Rest, record
from tests.support.waiting import wait_until
from tests.unit.client.cli.commands.backups.backup_clients import (
    COMPACTED,
    SETTINGS,
    commit,
    committed,
    fail_at,
    producer,
    put,
    send,
    values,
)

from odradek.client.cli import exits
from odradek.client.cli.output import confirming
from odradek.common.object_store.folder import Folder
from odradek.proto.kafka.record_batch import iter_headers
from odradek.testing import BrokerThread

ci = pytest.mark.ci


class Sites:
    """Two brokers, and a location between them."""

    def __init__(self, alone, folder, source, target):
        self.alone = alone
        self.folder = folder
        self.source = source
        self.target = target

    def run(self, line, code=exits.OK, at=None):
        done = self.alone(*line.split(), "-s", (at or self.target).grpc_servers)
        assert done.code == code, done.err
        return done

    def save(self):
        self.run(f"backup create {self.folder}", at=self.source)

    def restore(self, options="--skip-damaged", code=exits.PARTLY):
        return self.run(f"backup restore {self.folder} {options}", code).err

    def flip(self, text, batches_later=0):
        """Change a byte of each batch that has this text, or of a later one. A second call mends it."""
        count = 0
        for path in self.folder.glob("records/*/*"):
            data = bytearray(path.read_bytes())
            spans = [slice(at, at + header.size) for at, header in iter_headers(data)]
            for number in [number for number, span in enumerate(spans) if text in data[span]]:
                data[spans[number + batches_later].start + 30] ^= 1
                count += 1
            path.write_bytes(data)
        assert count


@pytest.fixture
def sites(alone, tmp_path):
    with (
        BrokerThread(grpc=True, settings=SETTINGS) as source,
        BrokerThread(grpc=True, settings=SETTINGS) as target,
    ):
        yield Sites(alone, tmp_path / "backups", source, target)


def topics(broker):
    with broker.admin() as admin:
        return [one.name for one in admin.list_topics()]


def save_two_topics(sites):
    put(sites.source, sites.source.create_topic("logs"), b"first", b"second", b"third")
    put(sites.source, sites.source.create_topic("orders"), b"order")
    sites.save()
    sites.flip(b"second")


def test_losses_are_listed_and_need_consent(sites):
    save_two_topics(sites)
    said = sites.run(f"backup verify {sites.folder}", exits.FAILED).err
    assert "logs/0: damage in offsets 0 to 2" in said and "--full" in said and "orders" not in said
    for options in "", "--yes", "--dry-run":
        said = sites.restore(options, exits.FAILED)
        assert "logs/0: lost offset 1\n" in said
        assert re.findall("--[a-z-]+", said) == ["--skip-damaged"]
    assert "logs/0: lost offset 1\n" in sites.restore("--dry-run --skip-damaged")
    assert topics(sites.target) == []
    assert sites.restore().count("logs/0: lost offset 1\n") == 2
    assert [(one.offset, one.value) for one in sites.target.records("logs")] == [(0, b"first"), (2, b"third")]
    assert values(sites.target, "orders") == [b"order"]


@ci
def test_a_manifest_that_cannot_be_read_costs_only_its_own_backup(sites, monkeypatch):
    put(sites.source, sites.source.create_topic("orders"), b"order")
    for _ in range(2):
        sites.save()
    oldest, newest = sorted(one.stem for one in sites.folder.glob("backups/*.backup"))

    def read(folder, name, real=Folder.read):
        if name == f"backups/{oldest}.backup":
            raise OSError(errno.EIO, "Input/output error")
        return real(folder, name)

    monkeypatch.setattr(Folder, "read", read)
    assert "damaged" in sites.run(f"backup list {sites.folder}").out
    verified = sites.run(f"backup verify {sites.folder}", exits.FAILED)
    assert "cannot be read: Input/output error" in verified.err and f"{newest}: intact" in verified.out
    pruned = sites.run(f"backup prune {sites.folder} --keep 1 --yes", exits.FAILED)
    assert "nothing is deleted" in pruned.err
    assert f"--backup {newest}" in sites.restore(f"--backup {oldest}", exits.FAILED)
    sites.restore("", exits.OK)
    assert values(sites.target, "orders") == [b"order"]


@ci
def test_a_terminal_is_asked(sites, monkeypatch):
    save_two_topics(sites)
    answers = [True, False]
    monkeypatch.setattr(confirming, "is_terminal", lambda _: True)
    monkeypatch.setattr(confirming, "_agrees", lambda _: answers.pop())
    sites.restore("", exits.FAILED)
    sites.restore("")
    assert values(sites.target, "logs") == [b"first", b"third"]


@ci
def test_only_the_chosen_topics_count_and_are_listed_by_their_new_names(sites):
    save_two_topics(sites)
    assert "logs" not in sites.restore("--topic orders", exits.OK)
    until_ms = round(time.time() * 1000) + 1000
    assert "copy/0: lost offset 1" in sites.restore(
        f"--topic logs --as copy --until {until_ms} --skip-damaged"
    )
    assert values(sites.target, "copy") == [b"first", b"third"]


@ci
@pytest.mark.parametrize("is_mended", [False, True])
def test_an_interrupted_restore_shows_no_aborted_record(sites, monkeypatch, is_mended):
    sites.source.create_topic("t")
    by = producer(sites.source, transactional_id="x")
    for value, end in (b"undone", by.abort_transaction), (b"done", by.commit_transaction):
        by.begin_transaction()
        send(by, "t", value)
        end(10)
    sites.save()
    sites.flip(b"undone", batches_later=1)
    with monkeypatch.context() as patch:
        fail_at(patch, "RestoreRecordsRequest", 2)
        said = sites.restore(code=exits.FAILED)
    assert "t/0: lost offset 1\n" in said and "t/0: aborted offset 0\n" in said and "only in part" in said
    if is_mended:
        sites.flip(b"undone", batches_later=1)
    said = sites.restore(code=exits.OK if is_mended else exits.PARTLY)
    assert ("filled again" in said) == is_mended
    put(sites.target, "t", b"new")
    assert values(sites.target, "t") == [b"done", b"new"]


@ci
def test_a_group_goes_on_from_a_gap_and_a_compacted_topic_is_named(sites):
    sites.source.create_topic("t", 1, COMPACTED | {"min.compaction.lag.ms": 10**9})
    put(sites.source, "t", b"first", b"second", b"third", key=b"k")
    commit(sites.source, "g", TopicPartition("t", 0, 1))
    sites.save()
    sites.flip(b"second")
    assert "keys of t may be missing" in sites.restore()
    assert committed(sites.target, "g") == [("t", 1, "")]
    assert sites.run("consume t -g g -n 1").out == "third\n"


@ci
def test_an_amqp_queue_goes_on_and_gets_a_mended_message_after_an_interruption(sites, monkeypatch):
    with channel_of(sites.source) as client:
        for name in "kept", "mended":
            declare(client, name)
            for number in range(5):
                publish(client, "", name, b"%b-%d" % (name.encode(), number))
            assert get(client, name).body.endswith(b"-0")
    sites.save()
    for text in b"kept-1", b"kept-4", b"mended-2":
        sites.flip(text)
    with monkeypatch.context() as patch:
        fail_at(patch, "RestoreGroupRequest")
        sites.restore(code=exits.FAILED)
    sites.flip(b"mended-2")
    assert "amqp.mended is filled again" in sites.restore()
    with channel_of(sites.target) as client:
        publish(client, "", "kept", b"new")
        assert [get(client, "kept").body for _ in range(3)] == [b"kept-2", b"kept-3", b"new"]
        assert [get(client, "mended").body for _ in range(4)] == [b"mended-%d" % at for at in range(1, 5)]
    wait_until(lambda: counts(sites.target, "amqp.kept") == (0, 0, 0), 10, "an empty queue")


def counts(broker, queue):
    with broker.admin() as admin:
        found = admin.describe_queue(queue).counts
    return found.ready, found.in_progress, found.dead


@ci
def test_a_fifo_queue_goes_on_without_its_message_in_flight(sites):
    def receive(sqs):
        answer = sqs.receive_message(QueueUrl="q.fifo", VisibilityTimeout=3600, WaitTimeSeconds=10)
        return answer["Messages"][0]

    with closing(aws_client("sqs", sites.source.aws_endpoint_url)) as sqs:
        sqs.create_queue(
            QueueName="q.fifo", Attributes={"FifoQueue": "true", "ContentBasedDeduplication": "true"}
        )
        for body in "first", "second", "third":
            sqs.send_message(QueueUrl="q.fifo", MessageBody=body, MessageGroupId="g")
        assert receive(sqs)["Body"] == "first"
    sites.save()
    sites.flip(b"first")
    assert "sqs.q.fifo/0: lost offset 0" in sites.restore()
    with closing(aws_client("sqs", sites.target.aws_endpoint_url)) as sqs:
        for body in "second", "third":
            message = receive(sqs)
            assert message["Body"] == body
            sqs.delete_message(QueueUrl="q.fifo", ReceiptHandle=message["ReceiptHandle"])
    wait_until(lambda: counts(sites.target, "sqs.q.fifo") == (0, 0, 0), 10, "an empty queue")


@ci
@pytest.mark.parametrize(
    ("damaged", "subjects"),
    [([b"alpha"], ["b", "d"]), ([b"beta"], ["c", "d"]), ([b"alpha", b"beta", b"delta"], [])],
)
def test_the_registry_keeps_the_intact_schemas_and_gives_no_id_again(sites, damaged, subjects):
    old = Rest(sites.source.schema_registry_url)
    ids = {"a": old.add("a", record("alpha")), "b": old.add("b", record("beta"))}
    ids["c"] = old.add("c", record("alpha"))
    old("DELETE /subjects/a")
    ids["d"] = old.add("d", record("delta"))
    put(sites.source, sites.source.create_topic("orders"), b"order")
    sites.save()
    for text in damaged:
        sites.flip(text)
    assert "the schema registry loses changes" in sites.restore()
    new = Rest(sites.target.schema_registry_url)
    assert new("GET /subjects") == subjects
    assert set(new("GET /subjects?deleted=true")) <= ids.keys()
    assert [new(f"GET /subjects/{one}/versions/1")["id"] for one in subjects] == [
        ids[one] for one in subjects
    ]
    assert new.add("e", record("epsilon")) > 100_000
    sites.run("topic delete orders")
    assert ("differs" in sites.restore("--topic orders", exits.OK)) == (not subjects)


def save_queue(sites):
    """Back up the queue q with three dead messages, one in progress, one delayed and two ready."""
    sites.run("queue create q --topic t", at=sites.source)
    put(sites.source, "t", b"dead-0", b"dead-1", b"dead-2", b"held")
    with sites.source.queue_consumer("q", credit=4) as worker:
        for message in [worker.receive(20_000) for _ in range(4)][:3]:
            worker.reject(message)
        wait_until(lambda: counts(sites.source, "q")[2] == 3, 10, "the letters")
        sites.save()
    put(sites.source, "t", b"delayed", delay=3600)
    put(sites.source, "t", b"ready-0", b"ready-1")
    sites.save()


@ci
def test_a_queue_goes_on_without_lost_messages_and_letters(sites):
    save_queue(sites)
    for text in b"dead-1", b"held", b"delayed", b"ready-0":
        sites.flip(text)
    said = sites.restore()
    assert "t/0: lost offsets 1, 3 to 5" in said and "dead letters of dlq.q cannot be redriven" in said
    assert "2 sent back" in sites.run("queue redrive q").out
    with sites.target.queue_consumer("q", credit=9) as worker:
        messages = [worker.receive(20_000) for _ in range(3)]
        for message in messages:
            worker.accept(message)
    assert sorted(one.value for one in messages) == [b"dead-0", b"dead-2", b"ready-1"]
    wait_until(lambda: counts(sites.target, "q") == (0, 0, 0), 10, "an empty queue")
    sites.run(f"backup create {sites.folder}-new")


@ci
def test_damage_to_the_letters_that_a_cluster_still_has_does_not_block_their_topic(sites):
    save_queue(sites)
    sites.flip(b"__dlq.errors")
    sites.target = sites.source
    sites.run("topic delete t")
    assert "lost" not in sites.restore(f"--topic t --until {round(time.time() * 1000) + 1000}", exits.OK)
    assert "3 sent back" in sites.run("queue redrive q").out
