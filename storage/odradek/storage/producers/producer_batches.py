"""Picks the batches of a scan that leave a trace in the producer state, so that a replay can skip all others.

These are the transaction markers, each batch that may begin a transaction, and the last five of each producer. What
`ProducerState.update` takes from any other batch, a later one overwrites.
"""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Iterator
from itertools import chain
from operator import itemgetter
from typing import Final

from odradek.proto.kafka.record_batch import LOG_OVERHEAD, BatchHeader, HeaderFields
from odradek.storage.producers.producer_entry import BATCHES_RETAINED
from odradek.storage.segment.segment import Chunk, Segment

_BATCHES_MAX: Final = 8192

producer_id_of: Final = itemgetter(BatchHeader._fields.index("producer_id"))


class ProducerBatches:
    """The headers that a replay needs, of the batches of one segment that end between the offsets `start` and `end`."""

    def __init__(self, segment: Segment, start: int, end: int = sys.maxsize) -> None:
        self.segment = segment
        self.start = start
        self._end = end
        self._borders: list[HeaderFields] = []
        """The markers, and each batch whose attributes differ from those of its producer's previous batch."""
        self._latest: dict[int, deque[HeaderFields]] = {}
        """For each producer id, its last batches that are no borders."""
        self._attributes: dict[int, int] = {}
        """For each producer id, the attributes of its last batch, unless that is a marker."""
        self.marker_positions: dict[int, int] = {}  # by offset

    @property
    def is_full(self) -> bool:
        """Whether the caller should begin a new collection, to limit its memory and the time for sorting it."""
        return len(self._borders) + len(self._latest) * BATCHES_RETAINED >= _BATCHES_MAX

    def add(self, chunk: Chunk) -> None:
        if max(map(producer_id_of, chunk.headers)) < 0:
            return
        start = self.start
        end = self._end
        latest = self._latest
        last_attributes = self._attributes
        position = chunk.start
        for header in chunk.headers:
            offset, length, _, _, _, attributes, delta, _, _, producer_id, _, _, _ = header
            if producer_id >= 0 and start <= offset + delta < end:
                if attributes == last_attributes.get(producer_id):
                    latest[producer_id].append(header)
                else:
                    self._add_border(BatchHeader._make(header), position)
            position += length + LOG_OVERHEAD

    def _add_border(self, header: BatchHeader, position: int) -> None:
        self._borders.append(header)
        if header.is_control:
            self.marker_positions[header.base_offset] = position
            self._attributes.pop(header.producer_id, None)
        else:
            self._attributes[header.producer_id] = header.attributes
            self._latest.setdefault(header.producer_id, deque(maxlen=BATCHES_RETAINED))

    def in_order(self) -> Iterator[BatchHeader]:
        return map(BatchHeader._make, sorted(chain(self._borders, *self._latest.values())))
