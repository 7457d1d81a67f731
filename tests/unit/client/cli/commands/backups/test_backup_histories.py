"""Backups of a node whose logs are trimmed, compacted, made again, offline, and rolled back to cold copies."""

import asyncio
import json
import random
import shutil
import time
from itertools import count, repeat

import pytest
from tests.support.waiting import wait_until

from odradek.client.backup.saving import create
from odradek.client.cli import exits
from odradek.client.connection.cluster import ClusterConnection
from odradek.client.filling.calls import Calls
from odradek.common.slices import collect
from odradek.node.api.kafka.handlers import partitions
from odradek.node.gateway.admin import backup_snapshot
from odradek.proto.kafka.record_batch import build_new_batch
from odradek.testing import BrokerThread
from odradek.v1.log_service_pb2 import ProduceRequest

TOPIC = {
    "internal.segment.bytes": 200,
    "min.cleanable.dirty.ratio": 0,
    "delete.retention.ms": 0,
    "retention.ms": -1,
}


class Site:
    """A node with the topic `t`, and a folder of its backups. Equal writes give equal batches."""

    def __init__(self, alone, folder):
        self.alone, self.folder, self.offline, self.times_ms = alone, folder, [], repeat(1000)
        self.node = BrokerThread(grpc=True, data=folder / "data", settings={"log.cleaner.backoff.ms": 5})

    def run(self, line):
        done = self.alone(*line.split(), "-s", self.node.grpc_servers)
        assert done.code == 0, done.err

    def write(self, *values, topic="t", index=0, time_ms=None):
        """Write one batch. A value's first letter is its key, and a letter alone is a tombstone."""
        time_ms = time_ms or next(self.times_ms)
        rows = [(time_ms, one[0].encode(), one.encode() if one[1:] else None, ()) for one in values]
        request = ProduceRequest()
        request.partitions.add(topic=topic, partition=index, record_batch=bytes(build_new_batch(rows)))

        async def send():
            async with ClusterConnection(self.node.grpc_servers) as connection:
                return await Calls(connection, print).send(request)

        assert not asyncio.run(send()).partitions[0].HasField("error")

    def compact(self, topic="t", then="delete"):
        def is_done():
            keys = [one.key for one in self.node.records(topic) if not one.partition and one.key != b"z"]
            return len(keys) == len(set(keys))

        self.run(f"config set topic:{topic} cleanup.policy=compact,delete --yes")
        wait_until(is_done, 20, "compaction")
        self.run(f"config set topic:{topic} cleanup.policy={then} --yes")

    def roll(self, topic="t"):
        self.write("z" * 100, topic=topic)

    def copy(self, source="data", target="cold"):
        self.node.stop()
        shutil.rmtree(self.folder / target, ignore_errors=True)
        shutil.copytree(self.folder / source, self.folder / target)
        self.node.start()

    def go_back(self):
        self.copy("cold", "data")

    def backup(self, verb, *more):
        return self.alone("backup", verb, str(self.folder / "backups"), *more)

    def save(self, *more):
        done = self.backup("create", "-s", self.node.grpc_servers, "-o", "json", *more)
        assert done.code == (exits.PARTLY if self.offline else exits.OK), done.err
        return json.loads(done.out)

    def ids(self):
        return [one["id"] for one in json.loads(self.backup("list", "-o", "json").out)]

    def restored(self, *more, code=exits.OK):
        """Return the content of a new node after a restore. `said` is then the command's standard error."""
        with BrokerThread(grpc=True, settings={"log.cleaner.enable": False}) as target:
            done = self.backup("restore", "-s", target.grpc_servers, *more)
            self.said = done.err
            assert done.code == code, done.err
            return content(target)


def content(node):
    with node.admin() as admin:
        names = [one.name for one in admin.list_topics()]
    return {
        name: [(one.partition, one.offset, one.key, one.value) for one in node.records(name)]
        for name in names
    }


@pytest.fixture
def site(alone, tmp_path, monkeypatch):
    made = Site(alone, tmp_path)
    monkeypatch.setattr(create, "OFFLINE_S", 0)
    monkeypatch.setattr(backup_snapshot, "_leaderless", lambda image: collect(made.offline))
    with made.node:
        made.node.create_topic("t", 2, TOPIC)
        yield made


@pytest.mark.ci
def test_an_equal_last_batch_hides_no_rollback(site):
    site.copy()
    for value in "undone", "paid-1":
        site.go_back()
        site.write(value)
        site.write("last")
        site.save()
    assert site.restored() == content(site.node)


@pytest.mark.ci
def test_the_last_batch_shows_a_rollback_that_the_process_has_survived(site, monkeypatch):
    monkeypatch.setattr(partitions, "_digest", lambda data: 1)
    site.copy()
    for value in "undone", "paid":
        site.go_back()
        site.write(value)
        site.save()
    assert site.restored() == content(site.node)


@pytest.mark.ci
def test_a_rollback_during_the_backup_starts_it_again(site, monkeypatch):
    real, actions = Calls.send_to_leader, [lambda: (site.go_back(), site.write("paid", "more"))]

    async def send_to_leader(*arguments):
        response = await real(*arguments)
        if actions:
            await asyncio.to_thread(actions.pop())
        return response

    site.copy()
    site.write("undone")
    monkeypatch.setattr(Calls, "send_to_leader", send_to_leader)
    site.save()
    assert site.restored() == content(site.node)


@pytest.mark.ci
@pytest.mark.parametrize("restarts", [False, True])
def test_compaction_that_was_on_only_between_two_backups_counts(site, monkeypatch, restarts):
    monkeypatch.setattr(create, "CHUNK_BYTES", 1)
    monkeypatch.setattr(create, "_COMPARED_BYTES", 1)
    site.write("a1", "a2")
    site.roll()
    site.save()
    site.compact()
    if restarts:
        site.node.restart()
    site.save()
    assert site.restored() == content(site.node)


@pytest.mark.ci
def test_only_the_last_saved_records_are_read_again_also_after_a_restart_or_an_outage(site, monkeypatch):
    real, offsets = Calls.send_to_leader, []

    def send_to_leader(self, topic, index, request, on_unread=None):
        offsets.append(request.partitions[0].offset)
        return real(self, topic, index, request)

    monkeypatch.setattr(create, "_COMPARED_BYTES", 100)  # two batches
    for value in "a1", "b1", "c1":
        site.write(value)
        site.save()
    monkeypatch.setattr(Calls, "send_to_leader", send_to_leader)
    assert (site.save()["added_bytes"], min(offsets)) == (0, 2)
    site.node.restart()
    assert (site.save()["added_bytes"], min(offsets)) == (0, 1)
    site.offline = ["t"]
    for _ in range(3):
        site.save("--keep", "2")
    site.offline = []
    assert (site.save()["added_bytes"], min(offsets)) == (0, 1)
    monkeypatch.setattr(Calls, "send_to_leader", real)
    assert site.restored() == content(site.node)


@pytest.mark.ci
@pytest.mark.parametrize("is_rolled_back", [True, False])
def test_a_time_spares_only_the_records_that_an_earlier_backup_has(site, is_rolled_back):
    ahead_ms = round(time.time() * 1000) + 600_000
    site.write("a1", "a2", time_ms=ahead_ms)
    site.copy()
    site.write("undone")
    first = site.save()["id"]
    stop_ms = round(time.time() * 1000)
    if is_rolled_back:
        site.go_back()
    site.write("too late", time_ms=ahead_ms)
    site.roll()
    site.compact()
    site.save()
    values = [one[3] for one in site.restored("--until", str(stop_ms))["t"]]
    assert values == ([b"a2"] if is_rolled_back else [b"a2", b"undone"])
    assert ("rolled back" in site.said and first in site.said) == is_rolled_back


@pytest.mark.ci
def test_a_partial_backup_says_so_and_spares_the_last_copy(site):
    site.write("a1", topic=site.node.create_topic("scratch"))
    site.save()
    whole = site.save()["id"]
    site.offline = ["scratch"]
    last = [site.save("--keep", "1") for _ in range(2)][-1]
    assert (last["state"], last["missing_topics"], site.ids()) == (
        "partial",
        ["scratch"],
        [whole, last["id"]],
    )
    assert "scratch" in site.backup("list").out
    done = site.backup("verify")
    assert done.code == exits.PARTLY and "(scratch)" in done.err and done.out.count("intact") == 1
    said = site.backup("restore", "--topic", "scratch", "-s", site.node.grpc_servers).err
    assert f"offline): the newest that has it is --backup {whole}" in said
    site.offline = ["scratch", "t"]
    empty = site.save("--keep", "1")["id"]
    assert site.ids() == [whole, last["id"], empty]
    site.offline = []
    assert [site.save("--keep", "1")["id"]] == site.ids()


@pytest.mark.ci
def test_the_last_copy_of_a_topic_that_is_made_again_stays_as_long_as_a_partial_backup(site):
    site.write("a1", topic=site.node.create_topic("scratch"))
    whole = site.save()["id"]
    site.offline = ["scratch"]
    site.save()
    site.offline = []
    site.run("topic delete scratch")
    site.node.create_topic("scratch")
    for is_kept in True, False:
        site.save("--keep", "2")
        assert (whole in site.ids()) == is_kept


@pytest.mark.ci
def test_a_topic_whose_retention_outruns_the_copy_is_left_out(site, monkeypatch):
    real = Calls.send_to_leader

    def outrun():
        with site.node.admin() as admin:
            admin.delete_records({("fast", 0): -1})
        site.write("a1", topic="fast")

    async def send_to_leader(self, topic, index, request, on_unread=None):
        if topic == "fast":
            await asyncio.to_thread(outrun)
        return await real(self, topic, index, request)

    site.write("a1", topic=site.node.create_topic("fast", 1, TOPIC))
    whole = site.save()["id"]
    site.write("paid")
    monkeypatch.setattr(create, "PASSES_MAX", 3)
    monkeypatch.setattr(Calls, "send_to_leader", send_to_leader)
    done = site.backup("create", "-s", site.node.grpc_servers, "--keep", "1")
    assert done.code == exits.PARTLY and "records of fast faster" in done.err and whole in site.ids()
    assert site.restored(code=exits.PARTLY) == {"t": content(site.node)["t"]}
    monkeypatch.setattr(Calls, "send_to_leader", real)
    site.save()
    assert site.restored() == content(site.node)


def change(site, rng):
    topic = rng.choice("ttu")
    match rng.choice(["write"] * 4 + ["trim", "compact", "again", "copy", "back", "back", "restart"]):
        case "trim":
            offsets = [one.offset for one in site.node.records(topic) if not one.partition]
            with site.node.admin() as admin:
                admin.delete_records({(topic, 0): rng.choice([-1, *offsets])})
        case "compact":
            site.roll(topic)
            site.compact(topic, rng.choice(["delete", "compact,delete"]))
        case "again":
            site.run(f"topic delete {topic}")
            site.node.create_topic(topic, 2, TOPIC)
        case "copy":
            site.copy()
        case "back":
            site.go_back()
        case "restart":
            site.node.restart()
    for _ in range(rng.randrange(5)):
        values = rng.choices(["a1", "a2", "b1", "a"], k=rng.choice([1, 1, 3]))
        site.write(*values, topic=topic, index=rng.choice([0, 0, 1]))


@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=pytest.mark.ci if seed < 1 else pytest.mark.long) for seed in range(60)]
)
def test_each_backup_restores_what_the_cluster_had(site, monkeypatch, seed):
    rng, had = random.Random(seed), {}
    monkeypatch.setattr(create, "CHUNK_BYTES", rng.choice([150, 10_000]))
    monkeypatch.setattr(create, "_SMALL_CHUNKS_MAX", 3)
    if (
        seed % 2
    ):  # only the last chunk is compared, as in a large partition, whose batches differ by their times
        monkeypatch.setattr(create, "_COMPARED_BYTES", 1)
        site.times_ms = count(1000)
    site.node.create_topic("u", 2, TOPIC)
    site.node.create_topic("never-made-again")  # without a topic in common, a cold copy is another cluster
    site.copy()
    for _ in range(10):
        for _ in range(rng.randint(1, 3)):
            change(site, rng)
        site.offline = rng.choice([[], [], [], ["u"]])
        before = content(site.node)
        backup_id = site.save(*rng.choice([[], ["--keep", "8"]]))["id"]
        had[backup_id] = before, content(site.node), site.offline
    site.offline = []
    for backup_id in site.ids():
        before, after, offline = had[backup_id]
        code = exits.PARTLY if offline else exits.OK
        assert site.backup("verify", "--backup", backup_id).code == code
        found = site.restored("--backup", backup_id, code=code)
        assert found.keys() == before.keys() - offline
        for name, records in found.items():  # the cleaner may have worked during the backup
            assert set(after[name]) <= set(records) <= set(before[name])
