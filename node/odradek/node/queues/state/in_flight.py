"""Decides which records one SQS receive puts in flight, and what a receipt handle may do to its record. Pure.

A record is locked for `RECEIVER` only while the leader reads it, within one turn of the event loop. Then it is in
flight: it backs off until its visibility timeout expires.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from odradek.node.queues.receiving.spec import VISIBILITY_MS_MAX, InFlightResult
from odradek.node.queues.state.key_order import KeyLine, KeyOrder
from odradek.node.queues.state.open_records import ACQUIRED, BACKING_OFF, READY, OpenRecords, Span
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.proto.kafka.messages.receiving import FINISH, InFlightRecord
from odradek.proto.queue_options import COUNTED_DELIVERIES_MAX

RECEIVER: Final = "receive"
"""The member id of those locks."""


# -- receiving


def with_next_of_key(queue: ShareQueue, firsts: list[Span], most: int, log: LogMoment) -> list[Span]:
    """Return up to `most` locked records of an ordered queue: as many of one key as possible, then the next key.

    `firsts` are locked, and the first of their keys. Those that are not needed are put back. A key that was served
    comes after those that have waited longer."""
    order = queue.open.order
    assert order is not None, queue.topic
    offsets = [offset for span in firsts for offset in range(span.first, span.end)]
    offsets.sort(key=lambda offset: _last_turn(order, offset))
    chosen: list[Span] = []
    for offset in offsets:
        if len(chosen) == most:
            queue.put_back(offset, offset + 1)
            continue
        (first,) = queue.open.isolate(offset, offset + 1)
        chosen.append(first)
        if (line := order.line_of(offset)) is not None:
            line.turn = queue.turn + len(chosen)
            chosen += _lock_next_of_key(queue, line, first.member_id, most - len(chosen), log)
    return chosen


def has_key_with(queue: ShareQueue, firsts: list[Span], count: int) -> bool:
    """Whether the key of one of these records is known to have `count` open records."""
    order = queue.open.order
    assert order is not None, queue.topic
    for span in firsts:
        for offset in range(span.first, span.end):
            line = order.line_of(offset)
            known = 1 if line is None else len(line.offsets)
            if known >= count:
                return True
    return False


def _last_turn(order: KeyOrder, offset: int) -> int:
    line = order.line_of(offset)
    return 0 if line is None else line.turn


def _lock_next_of_key(queue: ShareQueue, line: KeyLine, holder: str, most: int, log: LogMoment) -> list[Span]:
    """Lock the records behind the first record of a key, up to one that is not ready."""
    locked = []
    for offset in islice(line.offsets, 1, 1 + most):
        span = _span_at(queue.open, offset)
        if span is None or span.state != READY:
            break
        locked.append(queue.lock(span, holder, log.monotonic_ms))
    return locked


def put_in_flight(
    records: OpenRecords, chosen: list[range], now_ms: int, visibility_ms: int
) -> list[InFlightRecord]:
    """Put those of the chosen offsets in flight that are still locked, and return the records in that order."""
    received = []
    for offsets in chosen:
        for span in records.overlapping(offsets.start, offsets.stop):
            if span.state != ACQUIRED:
                continue
            span.deliveries = min(span.deliveries, COUNTED_DELIVERIES_MAX - 1)
            span.first_received_ms = span.first_received_ms or now_ms
            records.put_in_flight(span, now_ms + visibility_ms)
            received += [
                InFlightRecord(
                    offset=offset,
                    deliveries=span.deliveries,
                    first_received_ms=span.first_received_ms,
                    received_ms=now_ms,
                )
                for offset in range(span.first, span.end)
            ]
    return received


def unchanged(records: OpenRecords, received: list[InFlightRecord], due_ms: int) -> list[Span]:
    """Return the records that are still in flight from these receives, and invisible until `due_ms`."""
    spans = []
    for record in received:
        span = _span_of(records, record)
        if (
            span is not None
            and span.is_in_flight
            and (span.deliveries, span.due_ms) == (record.deliveries, due_ms)
        ):
            spans.append(span)
    return spans


def restart_timeouts(records: OpenRecords, spans: list[Span], due_ms: int) -> None:
    """Keep records that are `unchanged` in flight until `due_ms`."""
    for span in spans:
        records.put_in_flight(span, due_ms)


def put_back(records: OpenRecords, span: Span) -> None:
    """Undo a receive that has reached no client, so that it does not count as a delivery."""
    records.move(span, READY)
    span.deliveries -= 1
    if not span.deliveries:
        span.first_received_ms = 0


# -- deleting, and changing the visibility timeout


def change(queue: ShareQueue, record: InFlightRecord, visibility_ms: int, now_ms: int) -> InFlightResult:
    """Change the visibility timeout of a received record, or finish the record if `visibility_ms` is FINISH."""
    span = _span_of(queue.open, record)
    if span is None:
        return InFlightResult.DONE if visibility_ms == FINISH else InFlightResult.GONE
    is_running = span.is_in_flight and span.deliveries == record.deliveries and now_ms < span.due_ms
    if queue.settings.is_ordered and not is_running:
        return InFlightResult.EXPIRED
    if span.state not in (READY, BACKING_OFF):  # a member has it, or its dead letter is being written
        return InFlightResult.DONE if visibility_ms == FINISH else InFlightResult.GONE
    if visibility_ms == FINISH:
        queue.open.remove(span)
        return InFlightResult.DONE
    # In whole seconds, or nobody could ask for the longest timeout.
    in_flight_s = (now_ms - record.received_ms) // 1000
    if 1000 * in_flight_s + visibility_ms > VISIBILITY_MS_MAX:
        return InFlightResult.TOO_LONG
    queue.open.put_in_flight(span, now_ms + visibility_ms)
    return InFlightResult.DONE


def put_back_unseen(records: OpenRecords, record: InFlightRecord, due_ms: int) -> InFlightResult:
    """Undo a receive that no client has seen, unless another has followed. The record backs off until `due_ms`."""
    span = _span_of(records, record)
    if span is None or span.state not in (READY, BACKING_OFF) or span.deliveries != record.deliveries:
        return InFlightResult.GONE
    put_back(records, span)
    records.move(span, BACKING_OFF, due_ms)
    return InFlightResult.DONE


def finish_together(queue: ShareQueue, received: list[InFlightRecord]) -> bool:
    """Finish several records if they are exactly one span in flight, and return whether they were.

    A client usually deletes what one receive has given it. `change` would split that span for each record."""
    if len(received) < 2 or queue.settings.is_ordered:
        return False
    first = received[0].offset
    found = queue.open.overlapping(first, first + 1)
    if not found:
        return False
    span = found[0]
    if not span.is_in_flight or span.end - span.first != len(received):
        return False
    for offset, record in enumerate(received, start=span.first):
        if record.offset != offset or record.first_received_ms != span.first_received_ms:
            return False
    queue.open.remove(span)
    return True


def _span_of(records: OpenRecords, record: InFlightRecord) -> Span | None:
    """Return the span of a received record if it is open. A record that was never received matches nothing."""
    found = records.overlapping(record.offset, record.offset + 1)
    if not found or not record.first_received_ms or found[0].first_received_ms != record.first_received_ms:
        return None
    return _span_at(records, record.offset)


def _span_at(records: OpenRecords, offset: int) -> Span | None:
    found = records.isolate(offset, offset + 1)
    return found[0] if found else None
