"""Keeps the last glance at each idle share partition, because scrapes ask for thousands of them again and again.

A glance follows from the metadata, the stored state, the log and the time. It is used again only while the first three
are the same, and no message has become due or too old. So a kept glance is never outdated.
"""

from __future__ import annotations

from typing import NamedTuple

from odradek.proto.kafka.messages.between_nodes import ShareCounts, SharePartitionUpdate


class GlanceBasis(NamedTuple):
    """What a glance has looked at."""

    applied_index: int
    """That of the metadata, which has the queue's settings and its leader epoch."""
    state: SharePartitionUpdate
    log_start: int
    last_stable: int
    high_watermark: int


class _Kept(NamedTuple):
    """Counts, and what they hold for."""

    basis: GlanceBasis
    times_ms: range
    counts: ShareCounts


class KeptGlances:
    """The glances of one broker. The first one after a change of the metadata drops all others."""

    def __init__(self) -> None:
        self._applied_index = 0
        self._kept: dict[tuple[str, bytes, int], _Kept] = {}

    def get(self, group_id: str, basis: GlanceBasis, now_ms: int) -> ShareCounts | None:
        kept = self._kept.get((group_id, basis.state.topic_id, basis.state.partition))
        return kept.counts if kept is not None and now_ms in kept.times_ms and kept.basis == basis else None

    def add(self, group_id: str, basis: GlanceBasis, times_ms: range, counts: ShareCounts) -> None:
        """Keep counts that hold at these wall times."""
        if basis.applied_index > self._applied_index:
            self._applied_index = basis.applied_index
            self._kept.clear()
        self._kept[group_id, basis.state.topic_id, basis.state.partition] = _Kept(basis, times_ms, counts)
