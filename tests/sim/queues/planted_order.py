"""Planted faults of ordered queues; see `mutants`."""

from __future__ import annotations

from tests.sim.cluster import Patches

from odradek.node.queues.state import look_ahead
from odradek.node.queues.state.key_order import KeyOrder
from odradek.node.queues.state.open_records import OpenRecords


def ordered_key_freed_before_the_end_is_stored(patch: Patches) -> None:
    original = KeyOrder.on_finished

    def hasty(self: KeyOrder, first: int, end: int) -> None:
        original(self, first, end)
        for offset in self._ends:
            self._ends[offset] = 0

    patch.setattr(KeyOrder, "on_finished", hasty)


def ordered_keys_forgotten_on_load(patch: Patches) -> None:
    original = OpenRecords.keep_order

    def forgetful(self: OpenRecords, order: KeyOrder) -> None:
        original(self, order)
        look_ahead.unblock(self, [offset for offset in sorted(order.unread) if order.join(offset, None)])

    patch.setattr(OpenRecords, "keep_order", forgetful)


def ordered_records_join_before_all_lanes_have_passed_them(patch: Patches) -> None:
    def unhindered(order: KeyOrder, end: int) -> list[int]:
        return sorted(order.unread)

    patch.setattr(look_ahead, "next_to_join", unhindered)


def ordered_records_join_while_an_unread_end_is_not_stored(patch: Patches) -> None:
    patch.setattr(KeyOrder, "await_write", lambda self: None)
