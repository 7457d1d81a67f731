"""Planted faults of watches; see `mutants`."""

from __future__ import annotations

from itertools import count
from typing import Any

from tests.sim.cluster import Patches

from odradek.node.queues.consuming.watches import RemoteWatches, Watches
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.watch import WatchSession


def watch_wake_up_lost_on_its_way(patch: Patches) -> None:
    original = WatchSession._answer
    answers = count()

    def lossy(self: WatchSession) -> None:
        if self._woken and next(answers) % 10 == 9:
            self._woken.clear()
        original(self)

    patch.setattr(WatchSession, "_answer", lossy)


def watch_not_set_again_in_a_new_session(patch: Patches) -> None:
    original = RemoteWatches._take_changes
    sent: set[tuple[RemoteWatches, int]] = set()

    def only_new(self: RemoteWatches) -> Any:
        request = original(self)
        request.added = [one for one in request.added if (self, one.watch_id) not in sent]
        sent.update((self, one.watch_id) for one in request.added)
        return request

    patch.setattr(RemoteWatches, "_take_changes", only_new)


def watch_sleeps_on_at_a_replaced_leader(patch: Patches) -> None:
    patch.setattr(Watches, "on_image", lambda *_: None)


def watch_of_an_absent_member_keeps_the_others_asleep(patch: Patches) -> None:
    original = SharePartition._on_due

    def without_waking(self: SharePartition, now_ms: int) -> int | None:
        self._will_serve = True
        next_ms = original(self, now_ms)
        self._will_serve = False
        return next_ms

    patch.setattr(SharePartition, "_on_due", without_waking)
