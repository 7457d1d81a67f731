"""What a Fetch needs of a log beside `PartitionLog.read`: a read for consumers, and a check for followers."""

from __future__ import annotations

from collections.abc import Callable

from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk import Buffer
from odradek.storage.log import PartitionLog
from odradek.storage.region import Region


def read_for_consumer(
    log: PartitionLog,
    offset: int,
    max_bytes: int,
    end_offset: int,
    min_one_batch: bool = True,
    on_ready: Callable[[], None] | None = None,
    copied_max: int | None = None,
) -> Buffer | Region | ErrorCode | None:
    """As `PartitionLog.read`, without empty batches. Where it finds no others, it returns the last of them."""
    if (local := log.load()) is None:
        return ErrorCode.KAFKA_STORAGE_ERROR
    return local.read(
        offset, max_bytes, end_offset, min_one_batch, on_ready, copied_max, True, log.config.is_compacted
    )


def check_refused(log: PartitionLog, offset: int) -> None:
    """A follower did not keep the batches from `offset` on. If they are damaged here, the log notes its loss."""
    if (local := log.load()) is not None:
        for header in local.check(offset):
            # At an end of a segment, no neighbour shows a raised epoch. The follower cuts it off again and again.
            if header.partition_leader_epoch > log.epochs.cache.epoch_for(header.last_offset) >= 0:
                local.note_loss(header.base_offset)
                return
