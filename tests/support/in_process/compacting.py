"""What the tests of compaction share: a run of the cleaner, and a read_committed consumer."""

from itertools import pairwise

from tests.support.in_process.storage_kit import NOW_MS

from odradek.common.slices import finish
from odradek.proto.kafka.record_batch import compute_crc, iter_headers, iter_records, parse_end_txn_marker
from odradek.storage.compaction.compaction import Compaction
from odradek.storage.compaction.plan import plan_compaction
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.log_config import LogConfig
from odradek.storage.partition.fetch_reads import aborted_transactions

RETENTION_MS = 10_000
COMPACT = LogConfig(
    cleanup_policy=frozenset({"compact"}),
    segment_bytes=600,
    index_interval_bytes=150,
    min_cleanable_dirty_ratio=0.0,
    delete_retention_ms=RETENTION_MS,
    file_delete_delay_ms=10,
)


def commit(log, offset=None):
    """Move the high watermark, as a replica does."""
    log.offsets.high_watermark = log.log_end_offset if offset is None else offset
    log.update_first_unstable()


def seal(storage, log):
    """Everything is in closed segments, durable and committed."""
    log.roll(log.load(), NOW_MS)
    storage.flush()
    commit(log)


def begin(log, now_ms=NOW_MS, buffer_bytes=1 << 20, may_purge=True):
    """A compaction that has not run yet; None if the log is not due."""
    plan = finish(plan_compaction(log, now_ms, may_purge=may_purge))
    return Compaction(log, plan, now_ms, buffer_bytes) if plan.is_due else None


def compact(log, now_ms=NOW_MS, **options):
    """False if the log is not due."""
    work = begin(log, now_ms, **options)
    if work is not None:
        do_now(work.run())
        assert not work.has_failed
    return work is not None


def fetches(log, end, max_bytes=300):
    """From the log start to `end`: the offset asked for, and (header, bytes) of the batches. They have no holes."""
    offset = log.log_start_offset
    while offset < end:
        data = log.read(offset, max_bytes, end)
        assert not isinstance(data, int), f"read at {offset}: {data!r}"
        found = [(header, bytes(data[at : at + header.size])) for at, header in iter_headers(data)]
        assert found and found[0][0].base_offset <= offset <= found[0][0].last_offset
        for (before, _), (after, _) in pairwise(found):
            assert after.base_offset == before.last_offset + 1
        assert all(compute_crc(batch, 0, len(batch)) == header.crc for header, batch in found)
        yield offset, found
        offset = found[-1][0].last_offset + 1


def headers(log):
    return [header for _, found in fetches(log, log.log_end_offset) for header, _ in found]


def aborts(log, start, end):
    """`aborted_transactions`, after any rebuild that it needs."""
    while (found := aborted_transactions(log, start, end)) is None:
        finish(log.producers.rebuild_index())
    return found


def read_committed(log):
    """The records below the last stable offset, filtered as Kafka's clients do it."""
    records = []
    for offset, found in fetches(log, log.offsets.last_stable):
        listed, aborting = aborts(log, offset, found[-1][0].last_offset + 1), set()
        for header, batch in found:
            aborting |= {producer for producer, first in listed if first <= header.last_offset}
            listed = [txn for txn in listed if txn[1] > header.last_offset]
            if header.is_control:
                if not parse_end_txn_marker(batch).is_commit:
                    aborting.discard(header.producer_id)
            elif not (header.is_transactional and header.producer_id in aborting):
                records += [record for record in iter_records(batch) if record.offset >= offset]
    return records


def table(records):
    """What a consumer makes of them: the last value of each key that is not deleted."""
    latest = {record.key: record for record in records}
    return {key: record for key, record in latest.items() if record.value is not None}


def copy(leader, follower, max_bytes=300):
    """One fetch of a follower."""
    result = follower.append_as_follower(leader.read(follower.log_end_offset, max_bytes, 1 << 62), NOW_MS)
    assert not result.error, result
