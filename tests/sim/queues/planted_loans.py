"""Planted faults of loans; see `mutants`."""

from __future__ import annotations

from typing import Any

from tests.sim.cluster import Patches

from odradek.node.queues.loans import lender
from odradek.node.queues.loans.borrowing import Borrowing
from odradek.node.queues.state import loans
from odradek.node.queues.state.open_records import READY, OpenRecords
from odradek.proto.kafka.messages.loans import FINISH


def loan_not_stored(patch: Patches) -> None:
    original = OpenRecords.lend

    def forgetful(self: OpenRecords, span: Any, due_ms: int) -> None:
        original(self, span, due_ms)
        self.changed.pop()

    patch.setattr(OpenRecords, "lend", forgetful)


def loan_ends_with_its_leader(patch: Patches) -> None:
    original = OpenRecords.restore

    def hasty(self: OpenRecords, stored: Any) -> None:
        original(self, stored)
        if stored.is_lent:
            self.move(self.spans[-1], READY)

    patch.setattr(OpenRecords, "restore", hasty)


def loan_finish_not_stored(patch: Patches) -> None:
    original = loans.settle

    def forgetful(queue: Any, loan: Any, hide_ms: int, now_ms: int) -> Any:
        noted = len(queue.open.changed)
        result = original(queue, loan, hide_ms, now_ms)
        if hide_ms == FINISH:
            del queue.open.changed[noted:]
        return result

    patch.setattr(loans, "settle", forgetful)


def loan_finished_before_that_is_stored(patch: Patches) -> None:
    original = lender._stored

    async def hasty(share: Any) -> Any:
        if share.queue is None:
            return await original(share)
        share.write_soon()
        return share.queue

    patch.setattr(lender, "_stored", hasty)


def loan_answered_before_it_is_stored(patch: Patches) -> None:
    original = Borrowing._lend

    def hasty(self: Borrowing, share: Any) -> Any:
        lending = original(self, share)
        if lending is not None:
            self._answer(lending.response)
        return lending

    patch.setattr(Borrowing, "_lend", hasty)


def loan_of_a_client_that_left_is_dropped(patch: Patches) -> None:
    original = loans.put_back

    def dropping(records: OpenRecords, span: Any) -> None:
        if records.order is None:  # in an ordered queue, the check of the order would come first
            records.remove(span)
        else:
            original(records, span)

    patch.setattr(loans, "put_back", dropping)


def loan_passes_a_record_of_its_key(patch: Patches) -> None:
    def skipping(queue: Any, line: Any, holder: str, most: int, log: Any) -> list[Any]:
        spans = [loans._span_at(queue.open, offset) for offset in line.offsets[1:]]
        ready = [span for span in spans if span is not None and span.state == READY]
        return [queue.lock(span, holder, log.monotonic_ms) for span in ready[:most]]

    patch.setattr(loans, "_lock_successors", skipping)


def loan_unknown_to_the_next_leader(patch: Patches) -> None:
    original = OpenRecords.restore

    def forgetful(self: OpenRecords, stored: Any) -> None:
        original(self, stored)
        self.spans[-1].first_lent_ms = 0

    patch.setattr(OpenRecords, "restore", forgetful)
