"""Reads batches from a queue's log, and finds where its recent records begin."""

from __future__ import annotations

from odradek.common.slices import Steps, Wait
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.options import deduplication_of
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import BatchHeader, InvalidBatchError, parse_header
from odradek.proto.kafka.schema import Buffer
from odradek.storage.log.region import Region
from odradek.storage.log.retention import NEVER
from odradek.storage.partition.fetch_reads import read_damaged_batch
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.validation.arrival import NEAR_MS


def read_batches(log: PartitionLog, offset: int, bytes_max: int, end: int) -> Steps[Buffer]:
    """Return at least the batch that holds `offset`, as the log has it at the return. Raises ShareError."""
    cached = Wait()
    data = log.read(offset, bytes_max, end, True, cached.end)
    if data is None:
        yield cached
        data = log.read(offset, bytes_max, end)
    if data is ErrorCode.CORRUPT_MESSAGE:  # one wrong checksum must not stop the queue's publishers
        data = read_damaged_batch(log, offset)
    if isinstance(data, ErrorCode):
        raise ShareError(data, f"Offset {offset} cannot be read.")
    assert data is not None
    assert not isinstance(data, Region)
    return data


def first_recent(log: PartitionLog, since_ms: int) -> Steps[int]:
    """Return an offset up to the high watermark, below which no batch is later than `since_ms`. Raises ShareError.

    It is a binary search, because the log's time index knows only timestamps, and those of a moved message are old."""
    # The time of a batch is near its arrival. So none before one of this age can be recent.
    old_ms = since_ms - 2 * NEAR_MS
    low = log.offsets.log_start
    high = log.offsets.high_watermark
    probe = high - 1  # which is enough in an idle queue
    while low < high:
        header = yield from _header_at(log, probe)
        if header is None:
            low = probe + 1
        elif header.written_ms <= old_ms:
            low = max(header.last_offset, probe) + 1
        else:
            high = min(header.base_offset, probe)
        probe = (low + high) // 2
        if low < high:
            yield
    return max(low, log.offsets.log_start)


def first_spared(ports: SharePorts, partition: LocalPartition) -> Steps[int]:
    """Return from where on a log must keep finished messages for their ids, or NEVER. Raises ShareError."""
    rule = deduplication_of(ports.image(), partition.topic)
    if rule is None:
        return NEVER
    return (yield from first_recent(partition.log, ports.wall_ms() - rule.interval_ms))


def _header_at(log: PartitionLog, offset: int) -> Steps[BatchHeader | None]:
    """Return None for a batch that is deleted or damaged, which must not keep its log from being trimmed."""
    try:
        return parse_header((yield from read_batches(log, offset, 1, log.offsets.high_watermark)))
    except InvalidBatchError:
        return None
    except ShareError as failure:
        if failure.error in (ErrorCode.OFFSET_OUT_OF_RANGE, ErrorCode.CORRUPT_MESSAGE):
            return None
        raise
