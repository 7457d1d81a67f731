"""Finds the records of a page in the batches that were fetched from one partition, forward or backward. Pure."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from enum import Enum, auto
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.gateway.browse import runs
from odradek.node.gateway.browse.decoding import FieldDecoder
from odradek.node.gateway.browse.matching import Matcher, Shown
from odradek.node.gateway.consume.reading import marked_batches
from odradek.proto.kafka.compression import CompressionError, DecompressionLimitError, decompress_steps
from odradek.proto.kafka.messages.fetch import FetchResponse
from odradek.proto.kafka.record_batch import (
    DEFAULT_DECOMPRESSION_LIMIT,
    HEADER_SIZE,
    BatchHeader,
    InvalidBatchError,
    crc_steps,
    parse_end_txn_marker,
    records_area,
)
from odradek.proto.kafka.records import RecordError
from odradek.proto.kafka.schema import Buffer

PAGE_BYTES_MAX: Final = 3 * 1024 * 1024
CUT_HEADERS_MAX: Final = 1000
INFLATED_BYTES_IN_ALL: Final = 16 * 1024 * 1024
DECODED_RECORDS_MAX: Final = 20_000
"""Each header counts as a record."""
_RECORD_BYTES, _HEADER_BYTES = 64, 64
"""What a record and a header count in the size of a page, besides their fields."""
_BATCHES_PER_STEP: Final = 256
_DECODING_RECORDS: Final = 5
_DECODING_BYTES: Final = 64
"""Decoding a record with a schema costs as much `Effort` as so many records, and one more for so many bytes."""
_FIRST_ROUND_RECORDS: Final = 64


class TransactionFate(Enum):
    """What has become of the transaction of a record."""

    OPEN = auto()
    COMMITTED = auto()
    ABORTED = auto()
    UNKNOWN = auto()


class Selection(NamedTuple):
    """Which records a client wants, in which order, and how much of each. `field_bytes_max` 0 is no limit."""

    is_backward: bool = False
    is_committed: bool = False
    has_markers: bool = False
    field_bytes_max: int = 0
    matcher: Matcher | None = None
    decoder: FieldDecoder | None = None
    """Set if the matcher reads keys or values, and they may have a schema."""


class PageRecord(NamedTuple):
    """A record or a transaction marker of a page. `size` is what it counts in the size of the page."""

    offset: int
    timestamp: int
    producer_id: int
    outcome: TransactionFate | None
    is_marker: bool = False
    key: bytes | None = None
    value: bytes | None = None
    headers: tuple[tuple[bytes, bytes | None], ...] = ()
    key_bytes: int = 0
    value_bytes: int = 0
    is_cut: bool = False
    size: int = _RECORD_BYTES


class Effort:
    """How much more work the scans of one fetch may do, whose bytes can decompress to a thousand times as many."""

    def __init__(self) -> None:
        self.inflated_bytes = INFLATED_BYTES_IN_ALL
        self.records = DECODED_RECORDS_MAX

    @property
    def is_spent(self) -> bool:
        return self.inflated_bytes <= 0 or self.records <= 0


class _Batch(NamedTuple):
    """A batch that may have records for the page. `is_aborted` also holds for a marker."""

    at: int
    header: BatchHeader
    is_aborted: bool


class _Undecided(NamedTuple):
    """A record that matches only if its JSON does. `key` and `value` are empty unless they need decoding."""

    record: runs.RawRecord
    producer_id: int
    outcome: TransactionFate | None
    key: bytes
    value: bytes


class BatchScan:
    """Collects up to `most` records of one partition's fetched batches. Call `survey`, and then `search`.

    It takes only the offsets from `low` to below `high`. Whenever it stops, it has dealt with all up to `position`,
    except that the caller must decode the `undecided_fields`, and `decide`."""

    def __init__(
        self, selection: Selection, fetched: FetchResponse.PartitionData, low: int, high: int, most: int
    ) -> None:
        self._selection = selection
        self._fetched = fetched
        self._data = fetched.records or b""
        self._open = {one.producer_id: one.first_offset for one in fetched.open_transactions or ()}
        self._batches: list[_Batch] = []
        self._undecided: list[_Undecided] = []
        self._round_records = _FIRST_ROUND_RECORDS
        self._most = most
        self._room = PAGE_BYTES_MAX
        self._last_ms: int | None = None
        self.low, self.high = low, high
        self.position = high if selection.is_backward else low
        self.time_ms: int | None = None
        """The time at `position`, if that has moved past a record."""
        self.found: list[PageRecord] = []
        self.fetched_end = low
        """The offset after the last fetched batch."""
        self.is_empty = True
        """Whether no batch between `low` and `high` has records."""

    def survey(self, log_start: int) -> Steps[None]:
        """Read the headers, and note the batches that may have records for the page. Raises InvalidBatchError."""
        selection = self._selection
        data = self._data
        decoder = selection.decoder
        hit = -1
        matcher, is_backward = selection.matcher, selection.is_backward
        for number, (at, header, is_aborted) in enumerate(marked_batches(data, self._aborted())):
            if not number % _BATCHES_PER_STEP:
                yield
                self._include(header, log_start)
            self.fetched_end = header.last_offset + 1
            if header.base_offset >= self.high or not header.record_count:
                continue
            self.is_empty = False
            if header.is_control:
                if selection.has_markers and matcher is None:
                    self._batches.append(_Batch(at, header, is_aborted))
                continue
            if header.max_timestamp >= 0 and not (is_backward and self._last_ms is not None):
                self._last_ms = header.max_timestamp
            if is_aborted and selection.is_committed:
                continue
            if matcher is not None and not header.codec:
                start = at + HEADER_SIZE
                end = at + header.size
                if hit < start:
                    hit = yield from matcher.find(data, start, len(data))
                if hit >= end and (
                    decoder is None
                    or decoder.rules_out(data, start, end)
                    or not (yield from decoder.may_be_in(data, start, end))
                ):
                    continue
            self._batches.append(_Batch(at, header, is_aborted))
        if not is_backward:
            self._batches.reverse()

    def _include(self, header: BatchHeader, log_start: int) -> None:
        """Let a backward scan go on to the start of a batch: all of it is here, so it need not come again."""
        if self._selection.is_backward:
            self.low = max(log_start, min(self.low, header.base_offset))

    def _aborted(self) -> list[tuple[int, int]]:
        return [(one.first_offset, one.producer_id) for one in self._fetched.aborted_transactions or ()]

    def _may_match(self, data: Buffer, start: int, end: int) -> Steps[bool]:
        """Return whether these encoded records may hold one that the filter wants."""
        matcher = self._selection.matcher
        if matcher is None or (yield from matcher.find(data, start, end)) < end:
            return True
        decoder = self._selection.decoder
        return decoder is not None and (yield from decoder.may_be_in(data, start, end))

    def search(self, effort: Effort, inflated_max: int) -> Steps[None]:
        """Search the batches until the page has enough or `effort` is spent. Raises InvalidBatchError.

        It raises DecompressionLimitError at a batch above `inflated_max`, and can then be called again."""
        is_backward = self._selection.is_backward
        while self._batches:
            header = self._batches[-1].header
            try:
                if not (yield from self._search_batch(self._batches[-1], effort, inflated_max)):
                    return
            except (CompressionError, RecordError) as error:
                if isinstance(error, DecompressionLimitError) and inflated_max < DEFAULT_DECOMPRESSION_LIMIT:
                    raise
                raise InvalidBatchError(f"batch at offset {header.base_offset}: {error}") from error
            self._batches.pop()
            self.position = (
                max(self.low, header.base_offset) if is_backward else min(self.high, header.last_offset + 1)
            )
            if (
                header.max_timestamp >= 0
                and not header.is_control
                and (self.time_ms is None or not self.found)
            ):
                self.time_ms = header.max_timestamp
            if self._batches and (effort.is_spent or self._is_full):
                return
            yield
        self.position = self.low if is_backward else min(self.high, self.fetched_end)
        if self._last_ms is not None and not self.found:
            self.time_ms = self._last_ms

    def until_round_is_full(self, search: Steps[None]) -> Steps[bool]:
        """Go on with a `search`. Returns True if it is paused, to `decide` before it collects more than it needs."""
        for wait in search:
            if len(self._undecided) >= self._round_records:
                self._round_records *= 4
                return True
            yield wait
        return False

    def undecided_fields(self) -> list[bytes]:
        return [field for one in self._undecided for field in (one.key, one.value) if field]

    def decide(self, json_of: dict[bytes, str]) -> Steps[None]:
        """Take the undecided records that match with the JSON of their fields."""
        matcher = self._selection.matcher
        assert matcher is not None
        for one in self._undecided:
            shown = Shown(json_of.get(one.key, ""), json_of.get(one.value, ""))
            if (yield from matcher.matches(*one.record[2:], shown)):
                yield from self._take(one.record, one.producer_id, one.outcome)
            yield
        self._undecided.clear()
        self.found.sort(key=lambda record: record.offset, reverse=self._selection.is_backward)

    def _defer(
        self, record: runs.RawRecord, producer_id: int, outcome: TransactionFate | None, effort: Effort
    ) -> None:
        """Keep a record whose bytes do not match, if its JSON may."""
        matcher = self._selection.matcher
        decoder = self._selection.decoder
        if matcher is None or decoder is None:
            return
        key = decoder.decodable(record[2])
        value = decoder.decodable(record[3]) if matcher.reads_json_values else b""
        if key or value:
            self._undecided.append(_Undecided(record, producer_id, outcome, key, value))
            effort.records -= _DECODING_RECORDS + (len(key) + len(value)) // _DECODING_BYTES

    @property
    def _is_full(self) -> bool:
        return len(self.found) >= self._most or self._room <= 0

    def _search_batch(self, batch: _Batch, effort: Effort, inflated_max: int) -> Steps[bool]:
        """Search one batch, and return whether that has reached its end."""
        at, header, _ = batch
        matcher, is_backward = self._selection.matcher, self._selection.is_backward
        if (yield from crc_steps(memoryview(self._data)[at : at + header.size])) != header.crc:
            raise InvalidBatchError(f"the batch at offset {header.base_offset} has a wrong checksum")
        if header.is_control:
            if (marker := parse_end_txn_marker(self._data, at)) is not None:
                ended = TransactionFate.COMMITTED if marker.is_commit else TransactionFate.ABORTED
                self.found.append(
                    PageRecord(header.base_offset, header.max_timestamp, header.producer_id, ended, True)
                )
            return True
        data: Buffer = records_area(self._data, at, header)
        if header.codec:
            data = yield from decompress_steps(header.codec, data, inflated_max)
            effort.inflated_bytes -= len(data)
            if not (yield from self._may_match(data, 0, len(data))):
                return True
        divided = yield from runs.divide(data, header.record_count)
        first_offset = partial(runs.first_offset, data, header)
        first = max(0, bisect_right(divided, self.low, key=first_offset) - 1)
        divided = divided[first : bisect_left(divided, self.high, key=first_offset)]
        outcome, is_begun = self._outcome_of(batch), False
        for run in reversed(divided) if is_backward else divided:
            if not (yield from self._may_match(data, run.start, run.end)):
                continue
            if is_begun and effort.records <= 0:
                return False
            records = runs.decode(data, header, run)
            for record in reversed(records) if is_backward else records:
                if self.low <= record[0] < self.high:
                    if self._is_full:
                        self.time_ms = record[1]
                        return False
                    if matcher is None or (yield from matcher.matches(*record[2:])):
                        yield from self._take(record, header.producer_id, outcome)
                    else:
                        self._defer(record, header.producer_id, outcome, effort)
                    self.position, self.time_ms = record[0] + (not is_backward), record[1]
                    effort.records, is_begun = effort.records - 1 - len(record[4]), True
                    yield
        return True

    def _outcome_of(self, batch: _Batch) -> TransactionFate | None:
        header = batch.header
        if not header.is_transactional:
            return None
        if batch.is_aborted:
            return TransactionFate.ABORTED
        if self._fetched.aborted_transactions is None:
            return TransactionFate.UNKNOWN
        is_open = self._open.get(header.producer_id, header.base_offset + 1) <= header.base_offset
        return TransactionFate.OPEN if is_open else TransactionFate.COMMITTED

    def _take(self, record: runs.RawRecord, producer_id: int, outcome: TransactionFate | None) -> Steps[None]:
        offset, timestamp, key, value, headers = record
        bytes_max = self._selection.field_bytes_max or None
        size, is_cut = _RECORD_BYTES, False

        def cut(field: Buffer | None) -> bytes | None:
            nonlocal size, is_cut
            if field is None:
                return None
            kept = bytes(field[:bytes_max])
            size, is_cut = size + len(kept), is_cut or len(kept) < len(field)
            return kept

        kept_headers: list[tuple[bytes, bytes | None]] = []
        for name, content in islice(headers, CUT_HEADERS_MAX if bytes_max else None):
            kept_headers.append((cut(name) or b"", cut(content)))
            size += _HEADER_BYTES
            yield
        is_cut |= len(kept_headers) < len(headers)
        fields = cut(key), cut(value), tuple(kept_headers), len(key or b""), len(value or b"")
        self.found.append(PageRecord(offset, timestamp, producer_id, outcome, False, *fields, is_cut, size))
        self._room -= size
