"""Deletes the share groups of deleted AMQP queues, on their coordinator.

A group cannot go with its queue: it is in another Raft log, and its members have yet to leave. DeleteGroups could hit
the group of the next queue of that name, so the coordinator decides by its own metadata. It deletes only a group that
holds nothing: no members, no configs, and no state in a topic that exists.
"""

from __future__ import annotations

from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.gateway.call import CallPorts
from odradek.node.groups.commands import DeleteGroup
from odradek.node.groups.group import SHARE
from odradek.node.groups.shard import GroupShard
from odradek.node.groups.share.state import ShareStates
from odradek.node.metadata.image import ResourceType
from odradek.node.runtime.deadline_timer import NewTimer
from odradek.proto.amqp.names import PREFIXES

_PAUSE_MS: Final = 1000
_LOOKS: Final = 5
"""It looks so often after its last find, because a shard may be loading, or a consumer's join be on its way."""


class OrphanedGroups:
    """Looks for such groups after a deletion of topics and a change of coordinators."""

    def __init__(self, ports: CallPorts, new_timer: NewTimer) -> None:
        self._ports = ports
        self._timer = new_timer(self._on_due)
        self._looks_left = 0
        self._is_stopped = False
        self.wake()

    def wake(self) -> None:
        if not self._is_stopped:
            self._looks_left = _LOOKS
            self._timer.schedule(self._timer.monotonic_ms() + _PAUSE_MS)

    def stop(self) -> None:
        self._is_stopped = True
        self._timer.cancel()

    def _on_due(self, now_ms: int) -> int | None:
        self._looks_left -= 1
        if self._ports.access.authorizer.is_current:  # the metadata of a starting node lacks queues
            slices.spawn(self._look())
        return now_ms + _PAUSE_MS if self._looks_left else None

    def _look(self) -> Steps[None]:
        for shard in self._ports.coordinators.state_machines():
            for name in list(shard.machine(GroupShard).groups) if shard.is_leading else ():
                yield
                image, group = self._ports.image(), shard.machine(GroupShard).groups.get(name)
                if group is None or group.TYPE != SHARE or not name.startswith(PREFIXES):
                    continue
                topic_ids = shard.machine(ShareStates).groups.get(name, ())
                if not image.config(ResourceType.GROUP, name) and image.topics_by_id.keys().isdisjoint(
                    topic_ids
                ):
                    # The shard refuses that while the group has members.
                    shard.write(GroupShard, GroupShard.delete_group, DeleteGroup(name))
                    self.wake()
