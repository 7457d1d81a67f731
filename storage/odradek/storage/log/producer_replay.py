"""Rebuilds a log's producer state and aborted transactions from its newest good snapshot and the batches after it."""

from __future__ import annotations

import logging
import sys
from collections.abc import Sequence

from odradek.common.slices import Steps
from odradek.proto.kafka.record_batch import (
    CONTROL,
    LOG_OVERHEAD,
    BatchHeader,
    EndTxnMarker,
    InvalidBatchError,
    compute_crc,
    parse_end_txn_marker,
)
from odradek.proto.kafka.schema import Buffer
from odradek.storage.disk.port import MissingFileError
from odradek.storage.limits import StorageLimits
from odradek.storage.log.log_dir import LogDirectory
from odradek.storage.producers.producer_entry import NO_COORDINATOR_EPOCH, decode_trailer
from odradek.storage.producers.producer_state import ProducerState
from odradek.storage.producers.txn_index import TxnIndex
from odradek.storage.segment.segment import Segment, segment_name

log = logging.getLogger(__name__)

Replayed = tuple[ProducerState, TxnIndex]


def load_producers(
    log_dir: LogDirectory,
    path: str,
    segments: Sequence[Segment],
    snapshots: Sequence[int],
    log_start_offset: int,
    end: int = sys.maxsize,
) -> Steps[Replayed]:
    """Return the producer state and the transaction index after the batches below `end`. Raises DiskError.

    `snapshots` are the offsets of the snapshot files, ascending, and none lies past the end.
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
            if len(producers):
                producers.refill(
                    (yield from _headers_before(segments, offset, log_start_offset, log_dir.limits))
                )
            break
        log.warning("%s: %s; the producer state is rebuilt from the batches", file, damage.reason)
    for segment in segments:
        if segment.next_offset > replay_from and segment.size:
            position = 0 if segment.base_offset >= replay_from else segment.locate(replay_from)
            for start, headers in segment.scan_chunks(position):
                at = start
                for header in headers:
                    if header.producer_id >= 0 and replay_from <= header.last_offset < end:
                        marker = _read_marker(segment, at, header) if header.attributes & CONTROL else None
                        if (ended := producers.update(header, marker)) is not None and ended.is_aborted:
                            aborts.add(segment.base_offset, ended)
                        if marker is not None:  # each needs a read of its own
                            yield
                    at += header.batch_length + LOG_OVERHEAD
                if headers[-1].last_offset >= end:
                    break
                yield
    producers.advance_log_start_offset(log_start_offset)
    return producers, aborts


def _headers_before(
    segments: Sequence[Segment], end: int, log_start_offset: int, limits: StorageLimits
) -> Steps[list[BatchHeader]]:
    """Return the last batch headers below `end`, oldest first, as far back as `limits` allow. Raises DiskError."""
    found: list[BatchHeader] = []
    budget = limits.replay_bytes
    earlier = [segment for segment in segments if segment.base_offset < end]
    for segment in reversed(earlier[-limits.replay_segments :]):
        stop = segment.size if segment.next_offset <= end else segment.locate(end)
        start = segment.offsets.position_before(max(0, stop - budget))
        headers = []
        for at, chunk in segment.scan_chunks(start):
            if at >= stop:
                break
            headers += [
                one
                for one in chunk
                if one.producer_id >= 0 and one.base_offset >= log_start_offset and one.last_offset < end
            ]
            yield
        found = headers + found
        budget -= stop
        if budget <= 0:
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
