"""The backup service in virtual time, between a model of a cluster and a location in memory."""

import asyncio
import errno
import random
from types import SimpleNamespace

from tests.support.in_process.virtual_loop import VirtualLoop
from tests.support.memory_store import Memory

from odradek.client.backup.location import archive, inventory, lock
from odradek.client.backup.location.archive import Archive, with_previous_ends
from odradek.client.backup.location.pruning import Pruner
from odradek.client.backup.saving import create, packing, scrubbing, service
from odradek.client.backup.saving.service import BackupService, ServiceOptions
from odradek.client.errors import from_reason
from odradek.proto.kafka.record_batch import build_new_batch, iter_headers, iter_records, stamp
from odradek.proto.progress_notes import ProgressReport
from odradek.v1 import backup_service_pb2 as pb
from odradek.v1 import config_service_pb2 as config_pb
from odradek.v1 import log_service_pb2 as log_pb

MIDNIGHT_S = 1_800_057_600
HOUR_S = 3600
DAY_S = 24 * HOUR_S


def now_s():
    return MIDNIGHT_S + asyncio.get_running_loop().time()


def run(scenario):
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(scenario())


def refusing(verb, folder, number=errno.ENOSPC):
    def fault(asked, name):
        if asked == verb and name.startswith(folder):
            raise OSError(number, "refused", name)

    return fault


class Log:
    """A partition whose batches have one record each."""

    def __init__(self):
        self.batches = {}
        self.start = 0
        self.end = 0
        self.compaction_id = 0

    def append(self, value, key=None, time_ms=1000):
        batch = build_new_batch([(time_ms, key, value, ())])
        stamp(batch, 0, self.end, 0)
        self.batches[self.end] = bytes(batch)
        self.end += 1

    def retain(self, count):
        while self.start < self.end - count:
            del self.batches[self.start]
            self.start += 1

    def compact(self, *, drops_tombstones=False):
        last = {one.key: one for batch in self.batches.values() for one in iter_records(batch)}
        kept = {one.offset for one in last.values() if one.value is not None or not drops_tombstones}
        self.batches = {at: batch for at, batch in self.batches.items() if at in kept or at == self.end - 1}
        self.compaction_id += 1


class Cluster:
    """Answers the calls of a backup. `fault` is raised instead, if it is set."""

    def __init__(self):
        self.cluster_id = "first"
        self.run_id = 1
        self.topics = {}
        self.configs = {}
        self.ids = {}
        self.commits = {}
        self.notes = {}
        self.amqp_queues = set()
        self._created_count = 0
        self.offline = set()
        self.fault = None
        self.snapshot_s = 0.0
        self.fetch_count = 0

    def create(self, name, count=1, **configs):
        self.topics[name] = [Log() for _ in range(count)]
        self.configs[name] = {key.replace("_", "."): str(value) for key, value in configs.items()}
        self._created_count += 1
        self.ids[name] = b"%d" % self._created_count
        return self.topics[name]

    async def send(self, request):
        if self.fault:
            raise self.fault
        report = ProgressReport(round(now_s() * 1000), True, [])
        return config_pb.ListConfigsResponse(configs=[{"value": report.encode()}])

    async def snapshot(self):
        defaults = {
            "cleanup.policy": "delete",
            "delete.retention.ms": str(DAY_S * 1000),
            "retention.bytes": "-1",
            "retention.ms": str(7 * DAY_S * 1000),
        }
        taken = pb.ClusterSnapshot(
            cluster_id=self.cluster_id, time_ms=round(now_s() * 1000), topic_defaults=defaults
        )
        for name, logs in sorted(self.topics.items()):
            topics = taken.offline_topics if name in self.offline else taken.topics
            topic = topics.add(name=name, topic_id=self.ids[name], configs=self.configs[name])
            for log in () if name in self.offline else logs:
                topic.partitions.add(
                    log_start_offset=log.start,
                    high_watermark=log.end,
                    leader_run_id=self.run_id,
                    compaction_id=log.compaction_id,
                )
        for name, offset in self.commits.items():
            taken.groups.add(group_id=name).partitions.add(topic=name, offset=offset)
        for name in self.amqp_queues:
            taken.amqp.queues.add(key=name)
        taken.migration_notes.update(self.notes)
        return taken

    async def learn_leaders(self, topics):
        return []

    async def send_to_leader(self, topic, index, request, on_unread=None):
        self.fetch_count += 1
        if topic not in self.topics:
            raise from_reason("UNKNOWN_TOPIC_OR_PARTITION", topic)
        log = self.topics[topic][index]
        (asked,) = request.partitions
        found = (log.batches[at] for at in range(asked.offset, log.end) if at in log.batches)
        batches = next(found, b"") if asked.max_bytes == 1 else b"".join(found)
        return log_pb.FetchResponse(partitions=[log_pb.FetchedPartition(record_batches=batches)])

    def content(self):
        return {
            (name, index): b"".join(log.batches.values())
            for name, logs in self.topics.items()
            for index, log in enumerate(logs)
            if log.batches
        }


class Site:
    def __init__(self, monkeypatch, store=None):
        async def at_once(function, *arguments, **named):
            return function(*arguments, **named)

        self.cluster = Cluster()
        self.store = store or Memory()
        self.backups = []
        self.warnings = []
        monkeypatch.setattr(asyncio, "to_thread", at_once)
        monkeypatch.setattr(archive, "time", SimpleNamespace(time=now_s))
        monkeypatch.setattr(inventory, "time", archive.time)
        monkeypatch.setattr(service, "Calls", lambda *_: self.cluster)
        monkeypatch.setattr(lock, "POLL_S", 0)
        monkeypatch.setattr(scrubbing, "random", random.Random(0))
        # Here a kilobyte counts about as much as a megabyte.
        monkeypatch.setattr(packing, "LARGE_BYTES", 4000)
        monkeypatch.setattr(packing, "FILE_BYTES", 16_000)
        monkeypatch.setattr(packing, "LIST_CHUNKS", 20)
        monkeypatch.setattr(create, "CHUNK_BYTES", 16_000)
        monkeypatch.setattr(create, "OFFLINE_S", 0)
        monkeypatch.setattr(archive, "_WHOLE_PACK_BYTES", 2000)
        self.start()

    def start(self, days=2, interval_s=30, takes_over=False):
        options = ServiceOptions("memory", interval_s * 1000, days, is_full=False, takes_over=takes_over)
        self.service = BackupService(None, self.store, options, self.backups.append, self.warnings.append)

    async def back_up(self, after_s=30):
        await asyncio.sleep(after_s)
        await self.service.run_once()

    async def write_and_back_up(self, count, after_s=30):
        for _ in range(count):
            for logs in self.cluster.topics.values():
                for log in logs:
                    log.append(b"%d" % log.end)
            await self.back_up(after_s)

    async def create(self, takes_over=False):
        """Make a single backup."""
        archive = Archive(self.store)
        return await create.create_backup(
            self.cluster,
            archive,
            is_full=False,
            takes_over=takes_over,
            progress=max,
            warn=self.warnings.append,
        )

    async def prune(self, rule):
        other = inventory.Inventory()
        await other.refresh(archive := Archive(self.store))
        await (pruner := Pruner(other)).read(archive)
        return await pruner.delete(archive, pruner.outdated(rule))

    async def ids(self):
        return await Archive(self.store).ids()

    async def content(self, backup=None):
        """Return the batches of each partition in a backup, by default in the newest."""
        reader = Archive(self.store)
        backup = backup or await reader.read((await self.ids())[-1])
        assert not backup.problem
        topics = {topic.name: topic for topic in backup.manifest.snapshot.topics}
        found = {}
        for chunk, previous_end in with_previous_ends(backup.manifest.chunks):
            data = await reader.read_chunk(chunk, previous_end)
            start = topics[chunk.topic].partitions[chunk.partition].log_start_offset
            position = next(at for at, header in iter_headers(data) if header.last_offset >= start)
            key = chunk.topic, chunk.partition
            found[key] = found.get(key, b"") + data[position:]
        return found
