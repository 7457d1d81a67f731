"""Carries out a changed `controller.quorum.voters`: chooses when to add and remove voters, and which node does it.

New voters are added once all of them are reachable. Until then those that run are learners (observers), and may serve
as brokers. The active controller adds them only if its own setting names them, as it needs their addresses. To remove
voters, a node with the new setting makes itself the active controller, because the current one may have the old
setting. It first gives a newly elected one time to do the removal. The module `voters` performs the change itself.

This is the alternative to `odradek cluster voters` for clusters in which every node has that setting:

* To add voters, put the full list into all settings files. Then restart the old nodes and start the new, empty ones.
* To shrink to one voter, move all partitions to it, list it alone in its own file, and restart it while the others
  run. Stop and unregister the others only after it has logged that the change is complete.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence, Set
from typing import Final

from odradek.node.quorum.voters import VoterChanges, has_followed, listed
from odradek.raft.group import RaftGroup

log = logging.getLogger(__name__)

REMINDER_S: Final = 30
_LEADER_TIME_S: Final = 2
"""How long this node waits for the active controller to start removing a voter, before it takes over to do that."""


class VoterSetting:
    """Adds and removes voters until all Raft groups match a changed `controller.quorum.voters`. `groups` has the
    metadata group first, and `reachable` is the continuously updated set of connected nodes."""

    def __init__(
        self,
        node_id: int,
        added: frozenset[int],
        removed: frozenset[int],
        groups: Sequence[RaftGroup],
        changes: VoterChanges,
        reachable: Set[int],
        now_s: Callable[[], float],
    ) -> None:
        self._node_id = node_id
        self._added = added
        self._removed = removed
        self._groups = groups
        self._changes = changes
        self._reachable = reachable
        self._now_s = now_s
        self._told_s: float | None = None
        self._leader_id: int | None = None
        self._led_since_s = now_s()

    def advance(self) -> bool:
        """Add or remove voters, if that is possible now. Return True once all Raft groups have the new voters."""
        metadata = self._groups[0]
        membership = metadata.membership
        missing, leaving = self._added - membership.incoming, self._removed & membership.voters
        if not missing and not leaving:
            return all(has_followed(metadata, group) for group in self._groups)
        away = missing - self._reachable
        if away:
            self._remind(f"new voters join when all of them answer: no answer from node {listed(away)}")
        elif leaving and self._node_id not in membership.voters:
            self._remind(
                f"this node leaves out node {listed(leaving)} in this setting, and that node leaves out this one:"
                " use the same setting on all nodes"
            )
        after = (membership.incoming | self._added) - self._removed
        silent = after - self._reachable
        if leaving and 2 * len(silent) >= len(after):
            self._remind(
                f"it needs a majority of the voters {listed(after)}: no answer from node {listed(silent)}"
            )
            return False
        leader_id = metadata.status().leader_id
        if leader_id != self._leader_id:
            self._leader_id, self._led_since_s = leader_id, self._now_s()
        if not metadata.is_leader:
            is_late = self._now_s() - self._led_since_s >= _LEADER_TIME_S
            if leaving and not away and not membership.is_joint and is_late:
                metadata.claim_leadership()
        elif away:
            self._changes.add_learners(missing - away)
        elif not self._changes.is_busy:
            self._changes.begin(after)
        return False

    def _remind(self, reason: str) -> None:
        now_s = self._now_s()
        if self._told_s is None or now_s - self._told_s >= REMINDER_S:
            self._told_s = now_s
            log.warning("the change of controller.quorum.voters waits: %s", reason)
