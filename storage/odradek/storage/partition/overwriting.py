"""Overwrites a batch that has a wrong checksum with another replica's copy, and keeps the rest of the log.

This is only for a batch whose header is intact, apart from the checksum. The indexes and the producer state come from
the headers, so they need no change. Other damage needs a truncation (`truncation.repair`).
"""

from __future__ import annotations

from odradek.common.slices import Steps
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import HEADER_SIZE, compute_crc, parse_header
from odradek.proto.kafka.schema import Buffer
from odradek.storage.disk.flusher import PathSync
from odradek.storage.disk.port import DiskError
from odradek.storage.partition.fetch_reads import read_damaged_batch
from odradek.storage.partition.partition_log import PartitionLog


def wrong_batch(log: PartitionLog) -> Buffer | None:
    """Return the batch at the log's `damaged_offset` if it has messages, lies in its place and has a wrong checksum."""
    local = log.local
    if local is None or not local.segments[0].base_offset <= local.damaged_offset < local.end_offset:
        return None
    batch = read_damaged_batch(log, local.damaged_offset)
    if isinstance(batch, ErrorCode):
        return None
    header = parse_header(batch)
    return None if header.is_control or compute_crc(batch, 0, len(batch)) == header.crc else batch


def overwrite(log: PartitionLog, copy: Buffer) -> Steps[bool]:
    """Write `copy` over the `wrong_batch` if it is that batch as it was written. Returns whether the log is mended.

    Further damage in the log is forgotten, until a read meets it again."""
    local = log.local
    own = wrong_batch(log)
    if local is None or own is None or not _is_original(copy, own):
        return False
    offset = local.damaged_offset
    segment = local.segments[local.segments.number_of(offset)]
    try:
        segment.open().pwrite(segment.locate(offset), copy)
        yield from log.log_dir.syncs.sync(PathSync(log.log_dir.disk, segment.log_path))
    except DiskError as error:
        log.log_dir.on_error(error)
        return False
    segment.is_corrupt = False
    if local.damaged_offset == offset:
        local.damaged_offset = -1
    return log.damaged_offset < 0


def _is_original(copy: Buffer, damaged: Buffer) -> bool:
    """Whether `copy` is intact, and differs from `damaged` only in the records or only in the checksum.

    Compaction may have given another replica's batch other records."""
    if len(copy) != len(damaged):
        return False
    header = parse_header(copy)
    own = parse_header(damaged)
    if compute_crc(copy, 0, len(copy)) != header.crc or own._replace(crc=header.crc) != header:
        return False
    return own.crc == header.crc or damaged[HEADER_SIZE:] == copy[HEADER_SIZE:]
