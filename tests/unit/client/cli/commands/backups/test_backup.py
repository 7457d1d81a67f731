"""`odradek backup` between two test brokers. tests/compat/cluster/test_backup.py has clusters, traffic and S3."""

import asyncio
import json
import time

import pytest
from confluent_kafka import Consumer, TopicPartition
from tests.support.waiting import wait_until
from tests.unit.client.cli.commands.backups.backup_clients import (
    COMPACTED,
    SETTINGS,
    call,
    commit,
    committed,
    fail_at,
    producer,
    put,
    records,
    send,
    values,
)

from odradek.client.backup.saving import create
from odradek.client.cli import exits
from odradek.client.errors import OdradekError
from odradek.client.filling.calls import Calls
from odradek.node.gateway.admin import backup_snapshot
from odradek.proto.kafka.record_batch import build_new_batch, gap_batch
from odradek.testing import BrokerThread
from odradek.v1 import backup_service_pb2 as pb
from odradek.v1.record_service_pb2 import PublishRequest


@pytest.fixture
def source():
    with BrokerThread(grpc=True, settings=SETTINGS) as broker:
        yield broker


@pytest.fixture
def target():
    with BrokerThread(grpc=True, settings=SETTINGS) as broker:
        yield broker


class Backups:
    """The command, with a folder."""

    def __init__(self, alone, folder):
        self.alone, self.folder = alone, folder

    def run(self, verb, broker=None, *more):
        return self.alone(
            "backup", verb, str(self.folder), *(["-s", broker.grpc_servers] if broker else []), *more
        )

    def create(self, broker, *more):
        done = self.run("create", broker, "-o", "json", *more)
        assert (done.code, done.err) == (0, "")
        return json.loads(done.out)

    def restore(self, broker, *more):
        done = self.run("restore", broker, *more)
        assert done.code == 0, done.err
        return done

    def states(self):
        return [one["state"] for one in json.loads(self.run("list", None, "-o", "json").out)]

    def chunks(self):
        return sorted(self.folder.glob("records/*/*"))


@pytest.fixture
def backups(alone, tmp_path):
    return Backups(alone, tmp_path / "backups")


def after_first_snapshot(monkeypatch, action):
    """Run `action` between the next backup's snapshot and its first Fetch."""
    real, actions = Calls.snapshot, [action]

    async def snapshot(self, *needed):
        taken = await real(self, *needed)
        if actions:
            await asyncio.to_thread(actions.pop())
        return taken

    monkeypatch.setattr(Calls, "snapshot", snapshot)


def test_records_settings_and_offsets_come_back(source, target, backups, alone):
    source.create_topic("orders", 3, {"retention.ms": 10**10, "compression.type": "zstd"})
    source.create_topic("table", 1, COMPACTED)
    source.create_topic("stamped", 1, {"message.timestamp.type": "LogAppendTime"})
    source.create_topic("empty", 2)
    by = producer(source, enable_idempotence=True)
    send(by, "orders", b"a", b"b", b"c", None, headers=[("h", b"1"), ("h", None)], key=b"k")
    send(by, "orders", b"d", partition=2)
    send(by, "stamped", b"e")
    for number in range(6):
        send(by, "table", b"%d" % number, key=b"%d" % (number % 2))
    wait_until(lambda: len(source.records("table")) == 3, 10, "compaction")
    commit(source, "g", TopicPartition("orders", 0, 1, metadata="note"))
    for line in (
        "topic trim-prefix orders -p 0 -o 2",
        "config set group:g consumer.session.timeout.ms=50000",
        "config set cluster log.retention.bytes=7000000000",
        "quota set --user ann producer_byte_rate=5000",
    ):
        assert alone(*line.split(), "-s", source.grpc_servers).code == 0, line
    with source.admin() as admin:
        admin.set_user("ann", "secret")

    assert backups.create(source)["topics"] == 4
    assert backups.restore(target).out.endswith("(4 topics, 7 records, 1 group, 1 user)\n")

    for topic in "orders", "table", "stamped", "empty":
        assert records(target, topic) == records(source, topic)
    assert [one[:2] for one in records(target, "orders")] == [(0, 2), (0, 3), (2, 0)]
    assert committed(target, "g") == [("orders", 1, "note")]
    before, after = (call(one, pb.GetSnapshotRequest()).snapshot for one in (source, target))
    assert after.next_producer_id > before.next_producer_id
    for snapshot in before, after:
        for field in "cluster_id", "time_ms", "migration_notes", "next_producer_id":
            snapshot.ClearField(field)
        for topic in snapshot.topics:
            topic.ClearField("topic_id")
            for partition in topic.partitions:
                for field in "leader_epoch", "leader_run_id", "compaction_id":
                    partition.ClearField(field)
    assert after == before and after.users and after.quotas and len(after.settings) == 2
    assert {path.stat().st_mode & 0o077 for path in backups.folder.rglob("*.*")} == {0}


@pytest.mark.ci
def test_a_topic_keeps_the_retention_that_it_had_from_its_cluster(target, backups):
    with BrokerThread(grpc=True, settings={"log.retention.ms": 10**14}) as source:
        put(source, source.create_topic("t"), b"a", timestamp_ms=1000)
        backups.create(source)
    (note,) = backups.restore(target).err.splitlines()
    assert f"log.retention.ms is {10**14} at the source" in note
    with target.admin() as admin:
        assert admin.get_topic("t").configs == {"retention.ms": str(10**14)}


@pytest.mark.ci
def test_records_that_retention_will_delete_are_announced(source, target, backups):
    put(source, source.create_topic("t", 1, {"retention.ms": 10**9}), b"a", timestamp_ms=1000)
    backups.create(source)
    assert (
        "retention will delete all records of t" in backups.restore(target, "--dry-run", "--drop-expired").err
    )
    assert backups.restore(target, "-c", "retention.ms=-1").err == ""


@pytest.mark.ci
def test_a_log_may_begin_far_from_zero(source, target, backups, alone):
    source.create_topic("t", 1, {"internal.restore.id": "x"})
    batch = build_new_batch([(round(time.time() * 1000), None, b"far", ())])
    batch[:8] = (5 << 30).to_bytes(8)
    batches = b"".join([*(gap_batch(at << 30, (at + 1) << 30, 0) for at in range(5)), batch])
    request = pb.RestoreRecordsRequest(topic="t", restore_id="x", record_batches=batches)
    assert [call(source, request).log_end_offset for _ in range(2)] == [(5 << 30) + 1] * 2
    done = backups.run("create", source)
    assert done.code == exits.FAILED and "topic t is being restored" in done.err
    call(source, pb.RestoreSettingsRequest(resources=[{"resource_type": 2, "name": "t"}]))
    assert (
        alone("topic", "trim-prefix", "t", "-p", "0", "-o", str(5 << 30), "-s", source.grpc_servers).code == 0
    )
    source.create_queue("t", start="earliest")
    backups.create(source)
    backups.restore(target)
    with target.queue_consumer("t") as worker:
        assert worker.receive(5000).offset == 5 << 30


@pytest.mark.parametrize(
    ("restore_id", "batches", "reason"),
    [
        ("y", gap_batch(0, 5, 0), "POLICY_VIOLATION"),
        ("x", gap_batch(1, 5, 0), "INVALID_RECORD"),
        ("x", gap_batch(0, 5, 0)[:-1], "CORRUPT_MESSAGE"),
        ("x", gap_batch(0, 5, 0)[:-1] + b"\1", "CORRUPT_MESSAGE"),
    ],
)
def test_a_node_takes_only_batches_that_continue_its_restore(
    target, monkeypatch, restore_id, batches, reason
):
    monkeypatch.setattr("odradek.client.filling.calls.PATIENCE_S", 0)
    target.create_topic("t", 1, {"internal.restore.id": "x"})
    target.create_topic("live")
    with pytest.raises(OdradekError, match=reason):
        call(
            target, pb.RestoreRecordsRequest(topic="t", restore_id=restore_id, record_batches=bytes(batches))
        )
    with pytest.raises(OdradekError, match="POLICY_VIOLATION"):
        call(target, pb.RestoreRecordsRequest(topic="live", record_batches=bytes(gap_batch(0, 5, 0))))
    assert call(target, pb.RestoreRecordsRequest(topic="t", restore_id="x")).log_end_offset == 0


def test_transactions_are_whole_or_aborted(source, target, backups, monkeypatch):
    source.create_topic("t", 2)
    by, late = producer(source, transactional_id="x"), producer(source, transactional_id="late")
    for value, end in (b"yes", by.commit_transaction), (b"no", by.abort_transaction), (b"open", int):
        by.begin_transaction()
        send(by, "t", value)
        send(by, "t", value, partition=1)
        end()
    late.begin_transaction()
    send(late, "t", b"late")

    # Its marker is below the snapshot's end in one partition, and its other record is not in the snapshot at all.
    real = backup_snapshot.list_offsets

    async def list_offsets(own, partitions, timestamp, **more):
        first = await real(own, partitions, timestamp, **more)
        if timestamp != backup_snapshot.LATEST:
            return first
        monkeypatch.setattr(backup_snapshot, "list_offsets", real)
        await asyncio.to_thread(lambda: (send(late, "t", b"late", partition=1), late.commit_transaction()))
        await backup_snapshot._export(own, backup_snapshot.ShardExport.TRANSACTIONS)
        return {**first, **await real(own, [("t", 0)], timestamp, **more)}

    monkeypatch.setattr(backup_snapshot, "list_offsets", list_offsets)
    backups.create(source)
    put(target, target.create_topic("other"), b"takes the first producer ids")
    backups.restore(target)
    assert [one[4] for one in records(target, "t")] == [
        b"yes",
        b"no",
        b"open",
        b"late",
        b"yes",
        b"no",
        b"open",
    ]
    again = producer(target, transactional_id="x")
    again.begin_transaction()
    send(again, "t", b"new")
    again.commit_transaction()
    wait_until(lambda: values(target, "t") == [b"yes", b"new", b"yes"], 5, lambda: str(values(target, "t")))


@pytest.mark.ci
def test_a_transaction_that_ends_during_the_snapshot_counts_if_its_offsets_do(
    source, target, backups, monkeypatch
):
    source.create_topic("t")
    real, group = backup_snapshot._export, Consumer({"group.id": "g", "log_level": 0})
    metadata = group.consumer_group_metadata()
    group.close()

    def transact(name, offset):
        by = producer(source, transactional_id=name)
        by.begin_transaction()
        send(by, "t", name)
        by.send_offsets_to_transaction([TopicPartition("t", 0, offset)], metadata)
        by.commit_transaction()

    async def export(own, part, *_):
        if part != backup_snapshot.ShardExport.GROUPS:
            return await real(own, part)
        monkeypatch.setattr(backup_snapshot, "_export", real)
        await asyncio.to_thread(transact, "before the groups", 1)
        await real(own, backup_snapshot.ShardExport.TRANSACTIONS)
        groups = await real(own, part)
        await asyncio.to_thread(transact, "after the groups", 2)
        return groups

    monkeypatch.setattr(backup_snapshot, "_export", export)
    backups.create(source)
    backups.restore(target)
    assert len(records(target, "t")) == 2
    assert (values(target, "t"), committed(target, "g")) == ([b"before the groups"], [("t", 1, "")])


@pytest.mark.ci
def test_a_transaction_leaves_no_marker_in_a_topic_that_is_being_restored(target):
    by = producer(target, transactional_id="x")
    by.begin_transaction()
    by.produce(target.create_topic("t"), b"deleted")
    by.flush()
    with target.admin() as admin:
        admin.delete_topic("t")
    target.create_topic("t", 1, {"internal.restore.id": "x"})
    producer(target, transactional_id="x")  # aborts it
    assert call(target, pb.RestoreRecordsRequest(topic="t", restore_id="x")).log_end_offset == 0


@pytest.mark.ci
def test_new_producers_are_no_duplicates_of_restored_ones(source, target, backups):
    source.create_topic("t")
    for _ in range(2):
        put(source, "t", b"old")
    backups.create(source)
    put(target, target.create_topic("other"), b"takes a block of ids")
    backups.restore(target)
    put(target, "t", b"new")
    assert values(target, "t") == [b"old", b"old", b"new"]


def test_a_queue_continues_where_it_was(source, target, backups):
    source.create_queue("q", partition_count=1, max_deliveries=7)
    put(source, "q", b"done", b"dead", b"again")
    put(source, "q", b"later", b"cancelled", delay=3600)
    with source.admin() as admin:
        admin.cancel_message("q", "q/0@4")
    with source.queue_consumer("q", credit=3) as worker:
        done, dead, again = (worker.receive(5000) for _ in range(3))
        worker.accept(done)
        worker.reject(dead, "why")
        worker.release(again, delay=1800)
    put(source, "q", b"waits")

    def counts(broker):
        with broker.admin() as admin:
            queue = admin.describe_queue("q")
            found = queue.counts
            return found.ready, found.backing_off, found.delayed, found.dead, queue.max_deliveries

    wait_until(lambda: counts(source)[:4] == (1, 1, 1, 1), 5, lambda: str(counts(source)))
    backups.create(source)
    backups.restore(target)
    assert counts(target) == counts(source)
    with target.admin() as admin:
        assert admin.redrive_queue("q").redriven == 1
    target.advance_clock(4000)
    with target.queue_consumer("q", credit=9) as worker:
        got = {(one := worker.receive(5000)).value: one.delivery_count for _ in range(4)}
        assert got == {b"dead": 1, b"again": 2, b"later": 1, b"waits": 1}
        assert worker.receive(100) is None


def moment():
    time.sleep(0.005)
    found = round(time.time() * 1000)
    time.sleep(0.005)
    return str(found)


@pytest.mark.ci
@pytest.mark.parametrize(
    "order", [1, pytest.param(-1, marks=pytest.mark.ci)], ids=["early letter first", "early letter last"]
)
def test_a_restore_stops_at_a_time(source, target, backups, order):
    source.create_topic("t", 2)
    source.create_topic("batch")
    source.create_queue("q", partition_count=1)
    by = producer(source, transactional_id="x")
    by.begin_transaction()
    send(by, "t", b"committed before")
    by.commit_transaction()
    by.begin_transaction()
    send(by, "t", b"committed after", partition=1)
    put(source, "q", b"early")
    stop = moment()
    by.commit_transaction()
    plain = producer(source, linger_ms=1000, compression_type="lz4")
    for value, time_ms in (b"a" * 99, int(stop)), (b"b" * 99, int(stop) + 1), (b"c" * 99, int(stop) - 1):
        plain.produce("batch", value, timestamp=time_ms)
    plain.flush()
    commit(source, "g", TopicPartition("batch", 0, 3))
    put(source, "q", b"late", b"late too")
    with source.queue_consumer("q", credit=3) as worker:
        for message in [worker.receive(5000) for _ in range(3)][::order]:
            worker.reject(message)
    source.wait_for_records("dlq.q", 3)
    with source.admin() as admin:
        wait_until(lambda: admin.describe_queue("q").counts.dead == 3, 5, "dead letters")
    backups.create(source)

    refused = backups.run("restore", target, "--until", stop)
    assert refused.code == exits.FAILED and "dropped results again: g, q." in refused.err
    backups.restore(target, "--until", stop, "--with-groups")
    assert values(target, "t") == [b"committed before"]
    assert values(target, "batch") == [b"a" * 99]
    assert committed(target, "g") == [("batch", 1, "")]
    assert values(target, "dlq.q") == [b"early"]
    put(target, "q", b"new")  # at an offset that the old queue had finished
    with target.admin() as admin, target.queue_consumer("q", credit=9) as worker:
        assert admin.describe_queue("q").counts.dead == admin.redrive_queue("q").redriven == 1
        assert {worker.receive(5000).value for _ in range(2)} == {b"early", b"new"}


@pytest.mark.ci
def test_a_transaction_that_the_time_cuts_in_one_partition_is_aborted_in_all(source, target, backups):
    source.create_topic("t", 2)
    by = producer(source, transactional_id="x")
    by.begin_transaction()
    send(by, "t", b"now")
    send(by, "t", b"ahead", partition=1, timestamp=round(time.time() * 1000) + 600_000)
    by.commit_transaction()
    by.begin_transaction()
    send(by, "t", b"next")
    by.commit_transaction()
    source.wait_for_records("t", 3, committed=True)
    stop = moment()
    backups.create(source)
    assert (
        "has no record from before 2020" in backups.run("restore", target, "--until", "2020-01-01T00:00Z").err
    )
    backups.restore(target, "--until", stop)
    assert (len(records(target, "t")), values(target, "t")) == (2, [b"next"])


@pytest.mark.ci
def test_the_time_chooses_the_backup_and_spares_records_of_earlier_ones(source, target, backups):
    source.create_topic("gone")
    source.create_topic("table", 1, COMPACTED)
    put(source, source.create_topic("trimmed"), b"a")
    put(source, source.create_topic("t"), b"ahead", timestamp_ms=round(time.time() * 1000) + 600_000)
    first = backups.create(source)["id"]
    put(source, "t", b"before")
    stop = moment()
    put(source, "t", b"after")
    with source.admin() as admin:
        admin.delete_topic("gone")
        admin.delete_records({("trimmed", 0): 1})
    second = backups.create(source)["id"]
    backups.create(source)
    done = backups.restore(target, "--until", stop)
    assert done.out.startswith(second) and f"(gone): restore them with --backup {first} --topic" in done.err
    assert "values before this backup was made (table)" in done.err and "(trimmed)" in done.err
    assert values(target, "t") == [b"ahead", b"before"]
    assert f"has it is --backup {first}" in backups.run("restore", target, "--topic", "gone").err
    assert backups.restore(target, "--backup", first, "--topic", "gone").out.endswith(
        "(1 topic, 0 records, 0 groups)\n"
    )
    flip(backups.folder / "backups" / f"{second}.backup")
    assert f"backup {second}: " in backups.run("restore", target, "--until", stop).err


@pytest.mark.ci
def test_a_backup_adds_only_what_is_new(source, target, backups, monkeypatch):
    monkeypatch.setattr(create, "_SMALL_CHUNKS_MAX", 3)
    put(source, source.create_topic("t"), b"x" * 10_000)
    put(source, source.create_topic("table", 1, {"cleanup.policy": "compact"}), b"x" * 10_000, key=b"k")
    assert backups.create(source)["added_bytes"] > 20_000
    assert backups.create(source)["added_bytes"] == 0
    for _ in range(2):
        put(source, "t", b"y")
        put(source, "table", b"y", key=b"j")
        assert 0 < backups.create(source)["added_bytes"] < 200
    assert len(backups.chunks()) == 6
    backups.create(source, "--keep", "1")
    assert (len(backups.chunks()), backups.states()) == (2, ["complete"])
    backups.restore(target)
    assert records(target, "t") == records(source, "t") and len(records(target, "table")) == 3


@pytest.mark.ci
def test_backups_of_an_empty_successor_replace_none(target, backups):
    settings = {"odradek.cluster.id": "MkU3OEVBNTcwNTJENDM2Qg"}
    with BrokerThread(grpc=True, settings=settings) as lost:
        put(lost, lost.create_topic("t"), b"a")
        first = backups.create(lost)["id"]
        before_the_loss = moment()
    with BrokerThread(grpc=True, settings=settings) as successor:
        assert "another cluster with the same id" in backups.run("create", successor).err
        for more in ["--take-over"], [], []:
            backups.create(successor, *more)
    assert backups.run("prune", None, "--keep", "1").out.count(",") == 1
    assert backups.states() == ["complete", "complete"]
    assert [one.split()[-1] for one in backups.run("list").out.splitlines()] == ["OWNER", "no", "yes"]
    assert f"none of the topics of {first}" in backups.run("restore", target, "--until", before_the_loss).err
    for more in [], ["--topic", "t"]:
        assert f"is --backup {first}" in backups.run("restore", target, *more).err
    backups.restore(target, "--backup", first)
    assert values(target, "t") == [b"a"]


@pytest.mark.ci
def test_a_whole_backup_is_not_pruned_in_favour_of_a_damaged_one(source, backups):
    put(source, source.create_topic("t"), b"a")
    backups.create(source)
    shared = backups.chunks()
    put(source, "t", b"b")
    backups.create(source)
    next(one for one in backups.chunks() if one not in shared).unlink()
    assert "nothing is deleted" in backups.run("prune", None, "--keep", "1").err
    assert backups.states() == ["complete", "damaged"]


@pytest.mark.ci
def test_a_key_whose_tombstone_came_and_went_between_two_backups_stays_deleted(source, target, backups):
    source.create_topic("t", 1, COMPACTED | {"delete.retention.ms": 0})
    put(source, "t", b"old", key=b"k")
    backups.create(source)
    put(source, "t", None, key=b"k")

    def is_gone():
        put(source, "t", b"x", key=b"other")
        return b"k" not in [one.key for one in source.records("t")]

    wait_until(is_gone, 10, "the tombstone's removal")
    backups.create(source)
    backups.restore(target)
    assert {one.key for one in target.records("t")} == {b"other"}


@pytest.mark.ci
@pytest.mark.parametrize("keys", [[b"k"], [b"k", b"stays"]])
def test_a_key_that_compaction_removes_during_the_backup_is_not_lost(
    source, target, backups, monkeypatch, keys
):
    source.create_topic("t", 1, COMPACTED)
    for key in keys:
        put(source, "t", b"old " + key, key=key)

    def overwrite():
        put(source, "t", b"new", key=b"k")
        put(source, "t", b"rolls the segment", key=b"other")
        wait_until(lambda: b"old k" not in values(source, "t"), 10, "compaction")

    after_first_snapshot(monkeypatch, overwrite)
    backups.create(source)
    backups.restore(target)
    assert b"new" in values(target, "t")


@pytest.mark.ci
def test_records_that_are_deleted_during_the_backup_move_the_snapshot(
    source, target, backups, monkeypatch, alone
):
    put(source, source.create_topic("t"), b"a", b"b")
    put(source, source.create_topic("again"), b"old")

    def consume_and_delete():
        commit(source, "g", TopicPartition("t", 0, 1))
        assert alone("topic", "trim-prefix", "t", "-p", "0", "-o", "1", "-s", source.grpc_servers).code == 0
        with source.admin() as admin:
            admin.delete_topic("again")
        put(source, source.create_topic("again"), b"new", b"new")

    after_first_snapshot(monkeypatch, consume_and_delete)
    backups.create(source)
    backups.restore(target)
    assert (values(target, "t"), values(target, "again")) == ([b"b"], [b"new", b"new"])
    assert committed(target, "g") == [("t", 1, "")]


def flip(path):
    data = bytearray(path.read_bytes())
    data[-2] ^= 1
    path.write_bytes(data)


@pytest.mark.parametrize(
    ("pattern", "damage", "said"),
    [
        ("records/*/*", flip, "is damaged: its checksum is wrong"),
        pytest.param(
            "records/*/*",
            lambda path: path.write_bytes(b""),
            "is damaged: it is cut off",
            marks=pytest.mark.ci,
        ),
        pytest.param("records/*/*", lambda path: path.unlink(), "is missing", marks=pytest.mark.ci),
        pytest.param("backups/*", flip, ".backup is damaged", marks=pytest.mark.ci),
        pytest.param(
            "backups/*",
            lambda path: path.write_bytes(path.read_bytes()[:200]),
            ".backup is damaged",
            marks=pytest.mark.ci,
        ),
    ],
)
def test_a_damaged_backup_is_reported_and_changes_nothing(source, target, backups, pattern, damage, said):
    put(source, source.create_topic("t"), b"a")
    backups.create(source)
    assert "intact (1 file" in backups.run("verify").out
    damage(*backups.folder.glob(pattern))
    for done in backups.run("verify"), backups.run("restore", target):
        assert done.code == exits.FAILED and said in done.err
    with target.admin() as admin:
        assert list(admin.list_topics()) == []
    assert backups.run("create", source).code == 0
    mended = max(backups.folder.glob("backups/*.backup")).stem
    assert backups.run("verify", None, "--backup", mended).code == 0


@pytest.mark.ci
def test_a_backup_that_was_cut_off_is_reported(source, target, backups, monkeypatch):
    put(source, source.create_topic("t"), b"a")
    whole = backups.create(source)["id"]
    put(source, "t", b"b")
    fail_at(monkeypatch, "GetSnapshotRequest", 2)
    assert backups.run("create", source).code == exits.FAILED
    assert backups.states() == ["complete", "incomplete"]
    assert "cut off" in backups.run("verify").err
    done = backups.run("restore", target)
    assert (
        done.code == exits.FAILED
        and f"cut off, or is still running; the newest complete one is --backup {whole}" in done.err
    )
    assert backups.create(source)["added_bytes"] == 0
    assert backups.states() == ["complete", "complete"]


@pytest.mark.ci
@pytest.mark.parametrize(
    "step", [("CreateTopicRequest", 3), ("RestoreRecordsRequest", 3), ("RestoreGroupRequest", 1)], ids=str
)
def test_an_interrupted_restore_continues_while_producers_wait(source, target, backups, monkeypatch, step):
    monkeypatch.setattr("odradek.client.filling.partition._REQUEST_BYTES", 1)
    put(source, source.create_topic("t"), b"a", b"b", b"c", b"d")
    source.create_topic("u")
    commit(source, "g", TopicPartition("t", 0, 2))
    backups.create(source)
    fail_at(monkeypatch, *step)
    assert "the same command continues it" in backups.run("restore", target).err
    assert "only a part of a backup" in backups.alone("doctor", "--watch", "0", "-s", target.grpc_servers).out
    waiting = producer(target, enable_idempotence=True)
    waiting.produce("t", b"new")
    assert waiting.flush(0.2) == 1
    assert "left from another restore" in backups.run("restore", target, "--until", moment()).err
    backups.restore(target)
    assert waiting.flush(10) == 0
    assert (values(target, "t"), committed(target, "g")) == ([b"a", b"b", b"c", b"d", b"new"], [("t", 2, "")])
    assert "topic t exists, and 1 more" in backups.run("restore", target).err


def test_a_topic_in_use_cannot_be_marked_as_being_restored(target, alone):
    done = alone(
        "config",
        "set",
        f"topic:{target.create_topic('t')}",
        "internal.restore.id=x",
        "-s",
        target.grpc_servers,
    )
    assert done.code == exits.FAILED and "only to a new topic" in done.err


@pytest.mark.ci
def test_a_queue_gets_nothing_from_a_topic_that_is_being_restored(target):
    target.create_topic("t", 1, {"internal.restore.id": "x"})
    target.create_queue("q", topic="t")
    batch = build_new_batch([(round(time.time() * 1000), None, b"a", ())])
    call(target, pb.RestoreRecordsRequest(topic="t", restore_id="x", record_batches=bytes(batch)))
    with target.queue_consumer("q") as worker:
        worker.joined()
        assert worker.receive(300) is None
        queue = {"resource_type": 2, "name": "t", "values": {"odradek.queue.enable": "true"}}
        call(target, pb.RestoreSettingsRequest(resources=[queue]))
        assert worker.receive(20_000).value == b"a"


@pytest.mark.ci
def test_only_a_producer_name_with_a_recent_record_is_remembered(source, target, backups):
    now_ms = round(time.time() * 1000)

    def publish(broker, name, days_ago):
        record = {"value": name.encode(), "timestamp_ms": now_ms - days_ago * 86_400_000}
        call(broker, PublishRequest(topic="t", records=[record], producer_name=name, sequence=0))

    source.create_topic("t")
    publish(source, "weekly", 7)
    publish(source, "retried", 0)
    backups.create(source)
    backups.restore(target)
    for name in "weekly", "retried":
        publish(target, name, 0)
    assert values(target, "t") == [b"weekly", b"retried", b"weekly"]


@pytest.mark.ci
def test_retention_deletes_the_old_records_of_a_quiet_topic(source, backups):
    source.create_topic("t", 1, {"segment.ms": 3_600_000})
    for hours in 100, 0:
        put(source, "t", b"%d" % hours, timestamp_ms=round(time.time() * 1000) - hours * 3_600_000)
    backups.create(source)
    with BrokerThread(grpc=True, settings={"log.retention.check.interval.ms": 20}) as target:
        backups.restore(target, "-c", "retention.ms=1d", "--drop-expired")
        wait_until(lambda: values(target, "t") == [b"0"], 5, "retention")


@pytest.mark.ci
def test_a_group_with_any_id_is_restored(source, target, backups):
    put(source, source.create_topic("t"), b"a")
    commit(source, "g" * 2000, TopicPartition("t", 0, 1))
    backups.create(source)
    assert "1 group" in backups.restore(target).out


@pytest.mark.ci
def test_a_group_in_use_is_not_overwritten(source, target, backups):
    source.create_queue("q")
    backups.create(source)
    target.create_queue("q", topic="other", dead_letter_topic="")
    with target.queue_consumer("q") as worker:
        worker.joined()
        assert "group q has members" in backups.run("restore", target).err


@pytest.mark.parametrize(
    ("arguments", "code", "said"),
    [
        (["list", "/nonexistent"], exits.NOT_FOUND, "there is no backup in /nonexistent"),
        (["list", "gs://bucket"], exits.USAGE, "neither a folder nor s3://"),
        (["list", "s3:/bucket"], exits.USAGE, "neither a folder nor s3://"),
        (["list", "s3://bucket"], exits.USAGE, "AWS_ENDPOINT_URL='127.0.0.1:9' is not a URL"),
        (["create", ""], exits.USAGE, "the location is empty"),
        (["create", "x", "--keep", "0"], exits.USAGE, "not a number from 1"),
        (["restore", "x", "--until", "noon"], exits.USAGE, "is not a time"),
    ],
)
def test_wrong_arguments_are_named(alone, monkeypatch, arguments, code, said):
    monkeypatch.setenv("AWS_ENDPOINT_URL", "127.0.0.1:9")
    monkeypatch.setenv("AWS_SKIP_SIGNATURE", "true")  # so that nothing ever looks for keys elsewhere
    done = alone("backup", *arguments)
    assert done.code == code and said in done.err
