"""The index of a queue against a model that has one state for each record and share group.

Appends, clock jumps, kills, power cuts, torn files, truncations, a full disk and retention come in random order.
"""

from collections import namedtuple
from itertools import islice
from random import Random
from zlib import crc32

import pytest
from tests.support.in_process.storage_kit import NOW_MS, Storage, end_txn
from tests.support.in_process.truncating import truncate

from odradek.common.slices import finish
from odradek.proto.kafka.record_batch import TRANSACTIONAL, Record, build_batch
from odradek.proto.routes import Bindings
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.disk.port import write_file
from odradek.storage.log.retention import NEVER
from odradek.storage.log_config import LogConfig
from odradek.storage.partition import upkeep
from odradek.storage.queue import due_order, taking
from odradek.storage.queue.index import RETIRED_MS
from odradek.storage.queue.lanes import Cursor, QueueSelection
from odradek.storage.queue.skipped import Skipped

RETENTION_MS = 3000
ROUTES = (b"", b"order", b"order.new", b"order.new.eu", b"mail.new")
BINDINGS = (None, None, Bindings([b"order.#"]), Bindings([b"*.new", b""]), Bindings([b"none"]))
Entry = namedtuple("Entry", "lane due_ms expiry_ms route timestamp is_no_message", defaults=[False])


class Group:
    def __init__(self, first, bindings):
        self.first, self.bindings = first, bindings
        self.cursors, self.delivered = {}, set()

    def matches(self, entry):
        return self.bindings is None or self.bindings.matches(entry.route)

    def has_taken(self, offset, entry):
        cursor = self.cursors.get(entry.lane, Cursor(self.first))
        return offset < cursor.offset and (not entry.due_ms or (entry.due_ms, offset) <= cursor[1:])


class WithoutArrivals(LogConfig):
    """Writes batches as in the data formats before 11, whose records count from different times."""

    stores_arrival = False


class World:
    def __init__(self, seed):
        self.random = random = Random(seed)
        self.storage = Storage(queue_run_offsets=random.choice([3, 8, 20, 65536]))
        self.config = WithoutArrivals(
            queue_keep_unfinished=False,
            queue_enable=True,
            segment_bytes=random.choice([6000, 1 << 20]),
            retention_ms=RETENTION_MS,
            file_delete_delay_ms=0,
            message_timestamp_type=random.choice(["CreateTime", "LogAppendTime"]),
        )
        self.lane_share, self.delay_share = random.choice([0, 0.2, 1]), random.choice([0, 0.1, 0.6, 1])
        self.entries, self.batch_ends = [], [0]
        self.now_ms, self.committed, self.epoch, self.producer_id = NOW_MS, 0, 0, 0
        self.groups = [Group(0, random.choice(BINDINGS)) for _ in range(2)]
        self.open()

    def open(self):
        self.log = self.storage.open(self.config)
        self.log.log_dir.retention_check_interval_ms = 1
        assert self.log.log_end_offset == len(self.entries)
        self.log.offsets.high_watermark = self.committed

    def kept(self, group, end):
        return list(enumerate(self.entries))[max(group.first, self.log.log_start_offset) : end]

    def new_record(self, timestamp):
        random, headers, priority, tenant, due_ms, expiry_ms = self.random, {}, 4, b"", 0, 0
        if random.random() < self.lane_share:
            priority, tenant = random.choice([0, 4, 7]), random.choice([b"a", b""])
            headers |= {"priority": priority, "tenant": tenant.decode()}
        if random.random() < self.delay_share:
            delay_ms = random.choice([1, 50, random.randrange(1, 9000)])
            if random.random() < 0.5:
                due_ms, headers["delay.ms"] = timestamp + delay_ms, delay_ms
            else:
                due_ms = headers["deliver.at"] = self.now_ms + delay_ms * random.choice([1, 1, -1])
        if random.random() < 0.2:
            headers["ttl.ms"] = random.randrange(1, 500)
            expiry_ms = max(due_ms, timestamp) + headers["ttl.ms"]
        if route := random.choice(ROUTES):
            headers["route"] = route.decode()
        entry = Entry(priority * 32 + crc32(tenant) % 32, due_ms, expiry_ms, route, timestamp)
        return entry, [(f"odradek.{name}", str(value).encode()) for name, value in headers.items()]

    def append(self):
        random, records, kind = self.random, [], self.random.random()
        is_stamped = self.config.message_timestamp_type == "LogAppendTime"
        for number in range(random.choice([1, 3, 25])):
            if not number or kind < 0.6:
                sent_ms = self.now_ms - random.choice([0, 0, 1, 2000])
                entry, headers = self.new_record(self.now_ms if is_stamped else sent_ms)
            if kind > 0.9:
                entry, headers = Entry(128, 0, 0, b"", entry.timestamp), [("other", b"x")]
            records.append(Record(number, sent_ms, None, b"value", headers))
            self.entries.append(entry)
        options = {}
        if random.random() < 0.15:
            self.producer_id += 1
            options = {"producer_id": self.producer_id, "producer_epoch": 0, "base_sequence": 0}
            options["attributes"] = TRANSACTIONAL
        batch = build_batch(records, codec=random.choice([0, 0, 1, 3]), **options)
        assert not self.log.append_as_leader(batch, self.epoch, self.now_ms).error
        if options:
            if not (commit := random.random() < 0.5):
                self.entries[-len(records) :] = [
                    one._replace(is_no_message=True) for one in self.entries[-len(records) :]
                ]
            end_txn(self.log, self.producer_id, commit=commit, leader_epoch=self.epoch, timestamp=self.now_ms)
            self.entries.append(Entry(128, 0, 0, b"", self.now_ms, is_no_message=True))
        self.batch_ends.append(len(self.entries))
        self.storage.flush()
        if random.random() < 0.7:
            self.commit()

    def commit(self):
        self.committed = self.log.offsets.high_watermark = len(self.entries)

    def tick(self):
        self.now_ms += self.random.choice([1, 20, 300, 300, 2500, -40, -2000])

    def index_a_little(self):
        self.log.queue.add_recent(self.random.choice([0, len(self.entries)]))
        callers = [self.log.queue.catch_up() for _ in range(2)]
        for _ in range(self.random.randrange(8)):
            next(self.random.choice(callers), None)

    def index_on_a_full_disk(self):
        self.storage.memory.capacity, before = 0, self.storage.memory.capacity
        assert not finish(self.log.queue.catch_up())
        self.take()
        self.storage.memory.capacity = before

    def restart(self):
        random, disk = self.random, self.storage.memory
        for _ in range(3):
            self.storage.flush()
        for group in self.groups:  # a log start offset that was not checkpointed goes back
            group.first = max(group.first, self.log.log_start_offset)
        random.choice([self.storage.kill, self.storage.restart, lambda: self.storage.crash(random)])()
        for path in self.files():
            data, kind = bytearray(disk.read(path)), random.random()
            if kind < 0.05:
                disk.remove(path)
            elif kind < 0.1:
                write_file(disk, path, data[: random.randrange(len(data) + 1)])
            elif kind < 0.15 and data:
                data[random.randrange(len(data))] ^= 1 << random.randrange(8)
                write_file(disk, path, data)
        self.open()

    def files(self):
        disk, path = self.storage.memory, self.log.path
        names = sorted(disk.listdir(path)) if disk.exists(path) else []
        return [f"{path}/{name}" for name in names if name.endswith(".queue")]

    def truncate(self):
        """Lose uncommitted records, or after an unclean election also committed ones. The groups then start anew."""
        end = self.random.choice(self.batch_ends[-6:])
        if end <= self.log.log_start_offset:
            return
        assert not truncate(self.log, end)
        del self.entries[end:]
        self.batch_ends = [one for one in self.batch_ends if one <= end]
        self.epoch += 1
        if end < self.committed:
            self.commit()
            self.groups = [Group(min(group.first, end), group.bindings) for group in self.groups]

    def delete_records(self):
        start = self.log.log_start_offset
        assert not self.log.advance_log_start_offset(min(self.committed, start + self.random.randrange(30)))

    def maintain(self):
        start = self.log.log_start_offset
        self.log.is_retention_due = True
        finish(upkeep.maintain(self.log, self.now_ms))
        do_now(self.storage.dirs.schedule.maintain_directory(self.log.log_dir, self.now_ms))
        for entry in self.entries[start : self.log.log_start_offset]:
            assert max(entry.due_ms, entry.timestamp) + RETENTION_MS < self.now_ms

    def new_group(self):
        self.groups[1:] = [
            *self.groups[-2:],
            Group(self.random.randint(0, self.committed), self.random.choice(BINDINGS)),
        ]

    def take_of(self, group, lane, end, most):
        cursor = group.cursors.get(lane, Cursor(group.first))
        arguments = lane, cursor, group.first, end, self.now_ms, most, group.bindings
        if self.random.random() < 0.2:
            self.log.queue.take(*arguments)  # a caller may drop the result
        taken = self.log.queue.take(*arguments)
        mine = [one for one in self.kept(group, None) if one[1].lane == lane]
        untaken = [one for one in mine if not group.has_taken(*one)]
        assert taken.cursor.offset >= cursor.offset and taken.cursor[1:] >= cursor[1:]
        group.cursors[lane] = taken.cursor
        new = [one for one in untaken if group.has_taken(*one)]
        got = [(offset, at) for first, stop, at in taken.ranges for offset in range(first, stop)]
        assert got == [
            (offset, entry.due_ms if entry.due_ms > self.now_ms else 0)
            for offset, entry in new
            if group.matches(entry)
        ]
        assert taken.count == len(new) and len(got) <= most and all(offset < end for offset, _ in new)
        assert all(one[1:] != other[::2] for one, other in zip(taken.ranges, taken.ranges[1:]))
        for offset, _ in got:
            assert offset not in group.delivered
            group.delivered.add(offset)
        if taken.next_ms and min(end, self.log.queue.end_offset) >= cursor.offset:
            end = min(end, self.log.queue.end_offset)
            left = [one[1].due_ms for one in untaken if one[0] < end and not group.has_taken(*one)]
            assert self.now_ms < taken.next_ms <= min(left, default=NEVER)
        return taken

    def take(self):
        random, queue = self.random, self.log.queue
        if random.random() < 0.9:
            assert not finish(queue.catch_up()) and queue.end_offset >= self.committed
        group, end = random.choice(self.groups), max(0, self.committed - random.choice([0, 0, 0, 7]))
        for lane in list(queue.lanes):
            for _ in range(random.choice([0, 1, 4])):
                self.take_of(group, lane, end, random.choice([1, 2, 10, 500]))

    def count(self):
        group, end = self.random.choice(self.groups), max(0, self.committed - self.random.choice([0, 0, 7]))
        untaken = [one for one in self.kept(group, end) if not group.has_taken(*one)]
        messages = [one for one in untaken if group.matches(one[1]) and not one[1].is_no_message]
        matching = [entry for _, entry in messages if not 0 < entry.expiry_ms <= self.now_ms]
        ready = [entry for entry in matching if entry.due_ms <= self.now_ms]
        delayed = [entry.due_ms for entry in matching if entry.due_ms > self.now_ms]
        due = [entry for entry in ready if entry.due_ms]
        firsts = due[:1] + sorted(due, key=lambda entry: entry.due_ms)[:1]
        times = [max(entry.due_ms, entry.timestamp) for entry in firsts]
        times += islice((entry.timestamp for entry in ready if not entry.due_ms), 1)
        first, start = messages[0][0] if messages else -1, max(group.first, self.log.log_start_offset)
        selection = QueueSelection(group.cursors, start, group.bindings, True, Skipped())
        found = finish(self.log.queue.backlog(selection, end, self.now_ms))
        overdue = [offset for offset, entry in messages if 0 < entry.expiry_ms <= self.now_ms]
        assert found.overdue == len(overdue)
        assert found.overdue_offsets == (range(overdue[0], overdue[-1] + 1) if overdue else range(0))
        assert found[:6] == (
            len(ready),
            len(delayed),
            len(untaken),
            first,
            min(times, default=-1),
            min(delayed, default=-1),
        )
        kept = self.kept(group, end)[self.random.randrange(20) :]
        if kept:
            ranges = self.log.queue.expired(kept[0][0], end, self.now_ms)
            assert [offset for one in ranges for offset in range(*one)] == [
                offset for offset, entry in kept if 0 < entry.expiry_ms <= self.now_ms
            ]
            assert [self.log.queue.lane_at(offset) for offset, _ in kept[::5]] == [
                one[1].lane for one in kept[::5]
            ]

    def drain(self):
        self.commit()
        self.now_ms += 100_000
        assert not finish(self.log.queue.catch_up())
        for group in self.groups:
            for lane in list(self.log.queue.lanes):
                assert any(
                    self.take_of(group, lane, self.committed, 500).next_ms == NEVER for _ in range(20_000)
                )
            assert group.delivered >= {
                offset for offset, entry in self.kept(group, None) if group.matches(entry)
            }
        for _ in range(3):
            self.maintain()
            self.now_ms += RETIRED_MS
        assert self.log.log_start_offset == len(self.entries) and not self.log.queue.lanes
        assert not self.files() and not self.storage.failures


WEIGHTS = {
    World.append: 30,
    World.take: 20,
    World.tick: 15,
    World.count: 8,
    World.index_a_little: 5,
    World.index_on_a_full_disk: 2,
    World.maintain: 4,
    World.restart: 3,
    World.truncate: 2,
    World.delete_records: 1,
    World.new_group: 2,
}


@pytest.mark.parametrize(
    "seed",
    [
        0,
        1,
        *(pytest.param(seed, marks=pytest.mark.ci) for seed in range(2, 6)),
        *(pytest.param(seed, marks=pytest.mark.long) for seed in range(6, 500)),
    ],
)
def test_each_record_is_taken_once_and_never_early(seed, monkeypatch):
    world = World(seed)
    monkeypatch.setattr(taking, "BUDGET_US", world.random.choice([20, 100, 700]))
    monkeypatch.setattr(due_order, "RANKS_PER_RUN", world.random.choice([1, 32]))
    for action in world.random.choices(list(WEIGHTS), list(WEIGHTS.values()), k=150):
        action(world)
    world.drain()
