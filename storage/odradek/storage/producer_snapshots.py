"""The producer state of a loaded log together with its snapshots on disk.

Decides: when a snapshot is due inside a segment, which old one a new one replaces, and how the state comes
back after a truncation. Does not decide what is in it (`producer_state`).

Invariant: every closed segment has a snapshot as of its end (the name is the next segment's base offset);
at most one more lies inside the active segment. Source: Kafka's ProducerStateManager.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Final

from odradek.proto.kafka.record_batch import BatchHeader
from odradek.proto.slices import finish
from odradek.storage.disk import Buffer
from odradek.storage.local_log import LocalLog
from odradek.storage.producer_replay import load_producers, parse_marker
from odradek.storage.recovery import LoadedLog
from odradek.storage.retention import NEVER
from odradek.storage.segment import segment_name
from odradek.storage.segments import Segments

_EXPIRY_CHECK_MS: Final = 600_000
SNAPSHOT_BYTES: Final = 4 * 1024 * 1024
"""Appended bytes after which a checkpoint writes a snapshot: recovery replays them, also after `clean_stop`."""


class StoredProducers:
    """`state` as of the log end. `unsaved_bytes` are those behind the newest snapshot."""

    __slots__ = ("_snapshots", "state", "unsaved_bytes")

    def __init__(self, found: LoadedLog) -> None:
        self.state = found.producers
        self._snapshots = found.snapshots
        self._measure(found.segments)

    @property
    def offset(self) -> int:
        """Of the newest snapshot, -1 for none."""
        return self._snapshots[-1] if self._snapshots else -1

    def _measure(self, segments: Segments) -> None:
        active = segments.active
        if self.offset < active.base_offset and len(segments) > 1:
            self.unsaved_bytes = SNAPSHOT_BYTES
        elif self.offset == active.next_offset or not active.size:
            self.unsaved_bytes = 0
        else:
            self.unsaved_bytes = active.size - active.offsets.lookup(max(self.offset, active.base_offset))

    def expire(self, now_ms: int, expiration_ms: int) -> int:
        """Forget who has sent nothing for so long; when to look again (ms)."""
        self.state.expire(now_ms, expiration_ms)
        next_ms = self.state.next_deadline(expiration_ms)
        return NEVER if next_ms is None else max(next_ms, now_ms + _EXPIRY_CHECK_MS)

    def take_in(self, records: Buffer, headers: tuple[tuple[int, BatchHeader], ...], now_ms: int) -> None:
        """Batches with their positions in `records` were appended as they came from the leader."""
        for position, header in headers:
            if header.producer_id >= 0:
                self.state.update(header, parse_marker(records, position, header), now_ms)

    @property
    def is_due(self) -> bool:
        """Whether enough was appended since the last snapshot."""
        return self.unsaved_bytes >= SNAPSHOT_BYTES

    def save(self, local: LocalLog) -> None:
        """Write a snapshot as of the log end. Raises DiskError."""
        end, old = local.end_offset, self.offset
        local.write_file(f"{segment_name(end)}.snapshot", self.state.snapshot())
        self.unsaved_bytes = 0
        if old != end:
            self._snapshots.append(end)
            if old >= 0 and local.segments[local.segments.number_of(old)].base_offset != old:
                local.remove_snapshots([self._snapshots.pop(-2)])

    def on_dropped(self, base_offset: int) -> None:
        """The oldest segment is gone, and with it the snapshot of its name."""
        if base_offset in self._snapshots:
            self._snapshots.remove(base_offset)

    def on_truncated(self, local: LocalLog, log_start_offset: int, *, fully: bool) -> None:
        """The log ends earlier: later snapshots go, a state that has seen more is replayed. DiskError.

        `fully`: nothing of the log is left, so no snapshot is of its history.
        """
        end = local.end_offset
        kept = self._snapshots
        count = 0 if fully else bisect_right(kept, end)
        local.remove_snapshots(kept[count:])
        del kept[count:]
        if fully:
            self.state.clear()
        elif not self.state.truncate_to(end):
            segments = local.segments.all()
            self.state = finish(load_producers(local.home, local.path, segments, kept, log_start_offset))
        self._measure(local.segments)
