"""Rebuilds a log's producer state and aborted transactions from its newest good snapshot and the batches after it."""

from __future__ import annotations

import logging
import sys
from collections.abc import Collection, Sequence
from typing import Final

from odradek.common.slices import Steps
from odradek.proto.kafka.record_batch import (
    CONTROL,
    BatchHeader,
    EndTxnMarker,
    InvalidBatchError,
    compute_crc,
    parse_end_txn_marker,
)
from odradek.proto.kafka.schema import Buffer
from odradek.storage.directory.log_dir import LogDirectory
from odradek.storage.disk.port import Disk, MissingFileError
from odradek.storage.limits import StorageLimits
from odradek.storage.producers.producer_batches import ProducerBatches, producer_id_of
from odradek.storage.producers.producer_entry import (
    NO_COORDINATOR_EPOCH,
    CorruptSnapshot,
    decode_snapshot,
    decode_trailer,
)
from odradek.storage.producers.producer_state import ProducerState
from odradek.storage.producers.txn_index import TxnIndex
from odradek.storage.segment.segment import Segment, segment_name

log = logging.getLogger(__name__)

_UPDATES_PER_STEP: Final = 128
_NEAR_BYTES: Final = 8 * 1024
"""The bytes before a snapshot that are searched first for the last batches of its producers."""

Replayed = tuple[ProducerState, TxnIndex]


def load_producers(
    log_dir: LogDirectory,
    path: str,
    segments: Sequence[Segment],
    snapshots: Sequence[int],
    log_start_offset: int,
    end: int = sys.maxsize,
    scanned: ProducerBatches | None = None,
) -> Steps[Replayed]:
    """Return the producer state and the transaction index after the batches below `end`. Raises DiskError.

    `snapshots` are the offsets of the snapshot files, ascending. `scanned` has the batches from its start to the
    log end, which are then not read again. No snapshot lies past that start, or past the end.
    """
    producers, aborts = ProducerState(), TxnIndex(log_dir.disk, path)
    replay_from = 0  # a producer stays known when the log start passes its batches
    for offset in reversed(snapshots):
        file = f"{path}/{segment_name(offset)}.snapshot"
        try:
            data = log_dir.disk.read(file)
        except MissingFileError:
            continue
        if (damage := producers.load_snapshot(data)) is None:
            replay_from = offset
            aborts = TxnIndex(log_dir.disk, path, decode_trailer(data).index_summary)
            aborts.replace(0, segments[0].base_offset)
            yield from _refill(producers, segments, offset, log_start_offset, log_dir.limits)
            break
        log.warning("%s: %s; the producer state is rebuilt from the batches", file, damage.reason)
    replay_end = end if scanned is None else scanned.start
    assert replay_from <= replay_end, (
        f"{path} has a snapshot at {replay_from}, but is replayed up to {replay_end}"
    )
    for segment in segments:
        if max(segment.base_offset, replay_from) < min(segment.next_offset, replay_end) and segment.size:
            yield from _replay(segment, replay_from, replay_end, producers, aborts)
    if scanned is not None:
        yield from _apply(scanned, producers, aborts)
    producers.advance_log_start_offset(log_start_offset)
    return producers, aborts


def has_good_snapshot(disk: Disk, path: str, offset: int) -> bool:
    """Whether the log in the folder `path` has an intact producer snapshot at `offset`. Raises DiskError."""
    try:
        data = disk.read(f"{path}/{segment_name(offset)}.snapshot")
    except MissingFileError:
        return False
    return not isinstance(decode_snapshot(data), CorruptSnapshot)


def _replay(
    segment: Segment, start: int, end: int, producers: ProducerState, aborts: TxnIndex
) -> Steps[None]:
    """Apply the batches of a segment that end between two offsets. Raises DiskError."""
    batches = ProducerBatches(segment, start, end)
    for chunk in segment.scan_chunks(0 if segment.base_offset >= start else segment.locate(start)):
        batches.add(chunk)
        if chunk.end_offset >= end:
            break
        # Apply at the segment's end too, so that the scan finds what is appended during those pauses.
        if batches.is_full or chunk.stop >= segment.size:
            yield from _apply(batches, producers, aborts)
            batches = ProducerBatches(segment, start, end)
        yield
    yield from _apply(batches, producers, aborts)


def _apply(batches: ProducerBatches, producers: ProducerState, aborts: TxnIndex) -> Steps[None]:
    segment = batches.segment
    for number, header in enumerate(batches.in_order(), 1):
        marker = None
        if header.attributes & CONTROL:
            marker = _read_marker(segment, batches.marker_positions[header.base_offset], header)
        ended = producers.update(header, marker)
        if ended is not None and ended.is_aborted:
            aborts.add(segment.base_offset, ended)
        if marker is not None or not number % _UPDATES_PER_STEP:  # each marker needs a read of its own
            yield


def _refill(
    producers: ProducerState,
    segments: Sequence[Segment],
    end: int,
    log_start_offset: int,
    limits: StorageLimits,
) -> Steps[None]:
    """Restore the producers' last batches from before the snapshot at `end`. Most are found near it."""
    earlier = [segment for segment in segments if segment.base_offset < end][-limits.replay_segments :]
    for bytes_min, batches_min in (_NEAR_BYTES, 0), (limits.replay_bytes, limits.replay_batches):
        if wanted := producers.ids_to_refill():
            headers = yield from _headers_before(earlier, end, bytes_min, batches_min, wanted)
            producers.refill([header for header in headers if header.base_offset >= log_start_offset])


def _headers_before(
    segments: Sequence[Segment], end: int, bytes_min: int, batches_min: int, producer_ids: Collection[int]
) -> Steps[list[BatchHeader]]:
    """Return these producers' batch headers below `end`, oldest first. Raises DiskError.

    The search goes back until it has covered both `bytes_min` and `batches_min`.
    """
    found: list[BatchHeader] = []
    for segment in reversed(segments):
        stop = segment.size if segment.next_offset <= end else segment.locate(end)
        by_bytes = segment.offsets.position_before(stop - bytes_min)
        by_batches = segment.offsets.position_before(stop, batches_min)  # an entry covers one batch or more
        headers: list[BatchHeader] = []
        for chunk in segment.scan_chunks(min(by_bytes, by_batches)):
            if chunk.start >= stop:
                break
            theirs = [BatchHeader._make(one) for one in chunk.headers if producer_id_of(one) in producer_ids]
            headers += [header for header in theirs if header.last_offset < end]
            batches_min = max(0, batches_min - len(chunk.headers))
            yield
        found = headers + found
        bytes_min -= stop
        if bytes_min <= 0 and not batches_min:
            break
    return found


def _read_marker(segment: Segment, position: int, header: BatchHeader) -> EndTxnMarker | None:
    batch = segment.read_batch(position, header)
    if compute_crc(batch, 0, len(batch)) == header.crc:
        return parse_marker(batch, 0, header)
    log.error(
        "%s: the marker at offset %d is damaged, and counts as an abort", segment.log_path, header.base_offset
    )
    return EndTxnMarker(False, NO_COORDINATOR_EPOCH)


def parse_marker(records: Buffer, position: int, header: BatchHeader) -> EndTxnMarker | None:
    """The transaction marker in the batch at `position`; None for a data batch or one that cannot be read."""
    if not header.is_control:
        return None
    try:
        return parse_end_txn_marker(records, position)
    except InvalidBatchError as error:
        log.warning("control batch at offset %d: %s", header.base_offset, error)
        return None
