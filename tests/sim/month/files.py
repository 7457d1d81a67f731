"""Checks the files of each node against the settings, and against the records that the applications have written.

It reads the disks and not through Fetch: followers count too, and a request could wake a log that the node forgot."""

from collections import defaultdict
from dataclasses import dataclass, field

from tests.sim.clocks import EPOCH_MS
from tests.sim.cluster import RAFT_LIMITS
from tests.sim.month.expiry import names_in
from tests.sim.month.rounds import DAY, HOUR, LATE, NEVER, ROUND, WEEK

from odradek.proto.kafka.record_batch import iter_headers
from odradek.raft.host import HostSettings
from odradek.storage.directory.journal_format import PREFIX
from odradek.storage.limits import DEFAULT_LIMITS

STORAGE_LIMITS = DEFAULT_LIMITS._asdict() | {"journal_file_bytes": 32_768}
DISK_BYTES = 2 << 20
RECORD_BYTES_MAX = 32_000
_SMALL_SEGMENT_BYTES = RECORD_BYTES_MAX + 200
"""A segment may always have one batch."""
KEYS = 4
_COMPACTED_BYTES_MAX = 3 * KEYS * RECORD_BYTES_MAX
"""The latest values, as much again that is dirty, and the active segment."""


@dataclass
class Topic:
    """A topic, and the committed records that each of its partitions has acknowledged."""

    name: str
    configs: dict
    partitions: int
    topic_id: bytes = b""
    records: dict = field(default_factory=lambda: defaultdict(list))

    @property
    def is_compacted(self):
        return "compact" in self.configs.get("cleanup.policy", "")


def check(month):
    overdue, verdict = month.lifetimes.overdue(), month.verdict
    for node in month.cluster.nodes:
        logs, sizes = defaultdict(list), {path: node.disk.size(path) for path in node.disk.files()}
        for path in sizes:
            verdict.check(overdue.isdisjoint(names_in(path)), "M1 a deleted topic leaves no file", node, path)
            if path.endswith(".log"):
                logs[path.split("/")[1]].append(bytes(node.disk.view(path)))
        for topic in month.topics.values():
            for index, written in topic.records.items():
                name = f"{topic.name}-{index}"
                rules = _check_compaction if topic.is_compacted else _check_retention
                rules(verdict, f"{name} of {node}", topic.configs, logs[name], written, EPOCH_MS + month.now)
        _check_own_files(verdict, node, sizes)


def check_free_space(month):
    for node in month.cluster.nodes:
        used = node.disk.used_bytes
        month.verdict.check(used < 0.9 * DISK_BYTES, "M1 a small disk does not fill", node, used)


def _check_retention(verdict, where, configs, segments, written, now):
    lasts, limit = configs.get("retention.ms", WEEK), configs.get("retention.bytes", NEVER)
    sizes = list(map(len, segments))
    fits = sum(sizes[1:]) < limit and max(sizes) <= max(limit / 4, _SMALL_SEGMENT_BYTES)
    verdict.check(fits, "M1 a log stays within retention.bytes", where, sizes)
    batches = [[header for _, header in iter_headers(segment)] for segment in segments]
    if ages := [now - header.max_timestamp for header in batches[0]]:
        verdict.check(min(ages) < lasts + LATE, "M2 records expire", where, f"{min(ages) // HOUR} h old")
        verdict.check(max(ages) - min(ages) < lasts / 4 + ROUND + HOUR, "M2 segments roll", where)
    kept = {header.base_offset for headers in batches for header in headers}
    if gone := [record for record in written if record.offset not in kept]:
        is_old = now - gone[-1].timestamp > lasts
        is_excess = sum(sizes) >= limit and gone[-1].offset < min(kept)
        verdict.check(is_old or is_excess, "M3 records stay until they expire", where, gone[-1].offset)
        verdict.count("records removed by age" if is_old else "records removed by size", len(gone))


def _check_compaction(verdict, where, configs, segments, written, now):
    kept = {
        header.base_offset
        for segment in segments
        for _, header in iter_headers(segment)
        if header.record_count
    }
    size = sum(map(len, segments))
    verdict.check(size < _COMPACTED_BYTES_MAX, "M1 a compacted log stays near its latest values", where, size)
    # Without a bound, the dirty half of a log waits for its roll, and that for an append after the weekend.
    lag, replaced_at = configs.get("max.compaction.lag.ms", 2 * WEEK + 3 * DAY) + LATE, {}
    for record in reversed(written):
        if record.key in replaced_at:
            what, kept_until, gone_by = "old values", 0, replaced_at[record.key] + lag
        elif record.value is None:
            what, kept_until, gone_by = (
                "tombstones",
                record.timestamp + DAY,
                record.timestamp + lag + DAY + LATE,
            )
        else:
            what, kept_until, gone_by = "latest values", NEVER, NEVER
        replaced_at[record.key] = record.timestamp
        facts = where, record.offset, f"{(now - record.timestamp) // HOUR} h old"
        if record.offset in kept:
            verdict.check(now < gone_by, f"M2 compaction removes {what}", *facts)
        else:
            verdict.check(now > kept_until, f"M3 compaction keeps {what}", *facts)
            verdict.count(f"{what} removed")


def _check_own_files(verdict, node, sizes):
    """Raft's files and the journals. Each limit has room for the file that is being replaced."""
    snapshots = [path for path in sizes if "/snapshots/" in path]
    verdict.check(len(snapshots) <= 2 * len(node.groups) + 1, "M1 old snapshots are removed", node, snapshots)
    for part, most in (
        ("/wal/", (HostSettings().segments_max + 2) * RAFT_LIMITS["segment_bytes"]),
        (PREFIX, 2 * 2 * STORAGE_LIMITS["journal_file_bytes"]),
    ):
        size = sum(size for path, size in sizes.items() if part in path)
        verdict.check(size <= most, "M1 write-ahead logs stay within their limits", node, part, size)
