"""Decides which records are lent together, and what a receipt may do to its record. Pure.

A record is locked for `BORROWER` only while the leader reads it, within one turn of the event loop. Then it backs off.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from odradek.node.queues.loans.terms import LOAN_MS_MAX, LoanResult
from odradek.node.queues.state.key_order import KeyLine, KeyOrder
from odradek.node.queues.state.open_records import ACQUIRED, BACKING_OFF, READY, OpenRecords, Span
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.node.queues.state.settings import COUNTED_DELIVERIES_MAX
from odradek.proto.kafka.messages.loans import FINISH, LentRecord

BORROWER: Final = "loan"
"""The member id of those locks."""


# -- lending


def with_successors(queue: ShareQueue, firsts: list[Span], most: int, log: LogMoment) -> list[Span]:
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
            chosen += _lock_successors(queue, line, first.member_id, most - len(chosen), log)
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


def _lock_successors(queue: ShareQueue, line: KeyLine, holder: str, most: int, log: LogMoment) -> list[Span]:
    """Lock the records behind the first of a line, up to one that is not ready."""
    locked = []
    for offset in islice(line.offsets, 1, 1 + most):
        span = _span_at(queue.open, offset)
        if span is None or span.state != READY:
            break
        locked.append(queue.lock(span, holder, log.monotonic_ms))
    return locked


def lend(records: OpenRecords, chosen: list[range], now_ms: int, hide_ms: int) -> list[LentRecord]:
    """Lend those of the chosen offsets that are still locked, and return their loans in that order."""
    loans = []
    for offsets in chosen:
        for span in records.overlapping(offsets.start, offsets.stop):
            if span.state != ACQUIRED:
                continue
            span.deliveries = min(span.deliveries, COUNTED_DELIVERIES_MAX - 1)
            span.first_lent_ms = span.first_lent_ms or now_ms
            records.lend(span, now_ms + hide_ms)
            loans += [
                LentRecord(
                    offset=offset,
                    deliveries=span.deliveries,
                    first_lent_ms=span.first_lent_ms,
                    lent_ms=now_ms,
                )
                for offset in range(span.first, span.end)
            ]
    return loans


def unchanged(records: OpenRecords, loans: list[LentRecord], due_ms: int) -> list[Span]:
    """Return the records that are still lent by these loans, and until `due_ms`."""
    spans = []
    for loan in loans:
        span = _span_of(records, loan)
        if span is not None and span.is_lent and (span.deliveries, span.due_ms) == (loan.deliveries, due_ms):
            spans.append(span)
    return spans


def lend_again(records: OpenRecords, spans: list[Span], due_ms: int) -> None:
    """Let loans that are `unchanged` last until another time."""
    for span in spans:
        records.lend(span, due_ms)


def put_back(records: OpenRecords, span: Span) -> None:
    """Undo a loan that has reached nobody, so that it does not count as a delivery."""
    records.move(span, READY)
    span.deliveries -= 1
    if not span.deliveries:
        span.first_lent_ms = 0


# -- settling


def settle(queue: ShareQueue, loan: LentRecord, hide_ms: int, now_ms: int) -> LoanResult:
    """Finish the record of a loan, or hide it anew."""
    span = _span_of(queue.open, loan)
    if span is None:
        return LoanResult.DONE if hide_ms == FINISH else LoanResult.GONE
    is_running = span.is_lent and span.deliveries == loan.deliveries and now_ms < span.due_ms
    if queue.settings.is_ordered and not is_running:
        return LoanResult.EXPIRED
    if span.state not in (READY, BACKING_OFF):  # a member has it, or its dead letter is being written
        return LoanResult.DONE if hide_ms == FINISH else LoanResult.GONE
    if hide_ms == FINISH:
        queue.open.remove(span)
        return LoanResult.DONE
    lent_for_s = (now_ms - loan.lent_ms) // 1000  # in whole seconds, or nobody could ask for the longest time
    if 1000 * lent_for_s + hide_ms > LOAN_MS_MAX:
        return LoanResult.TOO_LONG
    queue.open.lend(span, now_ms + hide_ms)
    return LoanResult.DONE


def put_back_unseen(records: OpenRecords, loan: LentRecord, due_ms: int) -> LoanResult:
    """Undo a loan whose record no client has got, unless it was lent again. The record backs off until `due_ms`."""
    span = _span_of(records, loan)
    if span is None or span.state not in (READY, BACKING_OFF) or span.deliveries != loan.deliveries:
        return LoanResult.GONE
    put_back(records, span)
    records.move(span, BACKING_OFF, due_ms)
    return LoanResult.DONE


def finish_together(queue: ShareQueue, loans: list[LentRecord]) -> bool:
    """Finish several loans if they are exactly one lent span, and return whether they were.

    A client usually finishes what one take has given it. `settle` would split that span for each record."""
    if len(loans) < 2 or queue.settings.is_ordered:
        return False
    first = loans[0].offset
    found = queue.open.overlapping(first, first + 1)
    if not found:
        return False
    span = found[0]
    if not span.is_lent or span.end - span.first != len(loans):
        return False
    for offset, loan in enumerate(loans, start=span.first):
        if loan.offset != offset or loan.first_lent_ms != span.first_lent_ms:
            return False
    queue.open.remove(span)
    return True


def _span_of(records: OpenRecords, loan: LentRecord) -> Span | None:
    """Return the record of a loan if it is open. A record that was never lent matches no loan."""
    found = records.overlapping(loan.offset, loan.offset + 1)
    if not found or not loan.first_lent_ms or found[0].first_lent_ms != loan.first_lent_ms:
        return None
    return _span_at(records, loan.offset)


def _span_at(records: OpenRecords, offset: int) -> Span | None:
    found = records.isolate(offset, offset + 1)
    return found[0] if found else None
