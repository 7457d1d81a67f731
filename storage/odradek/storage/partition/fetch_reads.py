"""Helpers for Fetch: reads for consumers, aborted transactions, a check for corrupt batches, and a copy's producers."""

from __future__ import annotations

from collections.abc import Callable

from odradek.common.slices import Steps
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.schema import Buffer
from odradek.storage.disk.port import DiskError
from odradek.storage.log.region import Region
from odradek.storage.partition.partition_log import PartitionLog


def read_for_consumer(
    log: PartitionLog,
    offset: int,
    max_bytes: int,
    end_offset: int,
    min_one_batch: bool = True,
    on_ready: Callable[[], None] | None = None,
    copied_max: int | None = None,
) -> Buffer | Region | ErrorCode | None:
    """Read batches for a consumer, leaving out those without records. If all are empty, the last one is returned."""
    local = log.local or log.load()
    if local is None or log.log_dir.error is not None:
        return ErrorCode.KAFKA_STORAGE_ERROR
    return local.read(
        offset,
        max_bytes,
        end_offset,
        min_one_batch,
        on_ready,
        copied_max,
        skips_empty=True,
        may_have_gaps=log.may_have_gaps,
    )


def read_damaged_batch(log: PartitionLog, offset: int) -> Buffer | ErrorCode:
    """Return the batch at which a read has failed with CORRUPT_MESSAGE, if only its checksum is wrong.

    A queue goes on behind such a batch, and a follower replaces it. The caller must deliver none of its records.
    """
    local = log.local
    assert local is not None, f"{log.name} was read at offset {offset}, but is not loaded"
    segment = local.segments[local.segments.number_of(offset)]
    local.segments.use(segment)
    try:
        batch = segment.read(offset, 1, log.offsets.high_watermark, min_one_batch=True, verifies=False)
    except DiskError as error:
        return log.log_dir.on_error(error)
    assert not isinstance(batch, range), f"the bytes {batch} of {log.name} were not copied"
    return batch or ErrorCode.CORRUPT_MESSAGE


def aborted_transactions(log: PartitionLog, start: int, end: int) -> list[tuple[int, int]] | ErrorCode | None:
    """Return producer id and first offset of each aborted transaction that overlaps [start, end).

    Do not yield to the event loop between the read and this call: compaction may remove the transaction meanwhile.
    Returns None if an index file is lost. The caller then runs `log.producers.rebuild_index` and tries again.
    """
    if log.is_blank or log.load() is None:
        return ErrorCode.KAFKA_STORAGE_ERROR if log.is_offline else []
    try:
        found = log.producers.aborted(start, end)
    except DiskError as error:
        return log.log_dir.on_error(error)
    return None if found is None else [txn[:2] for txn in found]


def check_refused(log: PartitionLog, offset: int) -> None:
    """Check the leader's batches from `offset` on, which a follower fetched but did not keep, and record corruption."""
    if (local := log.load()) is not None:
        for header in local.check(offset):
            # At the end of a segment or an epoch no neighbour reveals a corrupt epoch, and the follower would truncate
            # that batch forever. Later batches may have lower epochs if the cluster once lost its metadata.
            epoch = header.partition_leader_epoch
            known = log.epochs.cache.epoch_for(header.last_offset)
            is_first = log.epochs.cache.start_offset_of(known) == header.base_offset
            if known >= 0 and (epoch > known or (is_first and epoch < known)):
                local.note_loss(header.base_offset)
                return


def producers_at_start(log: PartitionLog) -> Steps[bytes | ErrorCode]:
    """Return a producer snapshot as of the log start offset, for a follower that begins its copy there.

    The offset is the one at the first step. If segments are dropped meanwhile, the result is OFFSET_NOT_AVAILABLE."""
    local = log.load()
    if local is None:
        return ErrorCode.KAFKA_STORAGE_ERROR
    start = log.offsets.log_start
    try:
        snapshot = yield from local.unless_changed(log.producers.snapshot_at(start), None)
    except DiskError as error:
        return local.on_unreadable(start, error)
    return ErrorCode.OFFSET_NOT_AVAILABLE if snapshot is None else snapshot
