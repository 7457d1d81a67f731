"""Holds the partitions of `__consumer_offsets` on one node, and chooses the local or the remote one for a reader."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from odradek.node.coordinator.runtime import CoordinatorRuntime
from odradek.node.metadata.image import MetadataImage
from odradek.node.offsets_view.readers import ViewWaiters
from odradek.node.offsets_view.remote_view import RemoteView
from odradek.node.offsets_view.shard_view import ShardView
from odradek.node.requests.router import Router
from odradek.node.runtime.deadline_timer import NewTimer


class OffsetsView:
    """The topic `__consumer_offsets`, with a partition for each coordinator shard."""

    def __init__(
        self,
        coordinators: CoordinatorRuntime,
        router: Router,
        image: Callable[[], MetadataImage],
        wall_ms: Callable[[], int],
        new_timer: NewTimer,
    ) -> None:
        self._coordinators = coordinators
        self._router = router
        self._image = image
        self.waiters = ViewWaiters()
        self._new_local = partial(ShardView, waiters=self.waiters, wall_ms=wall_ms, new_timer=new_timer)
        self._local: list[ShardView] = []
        self._remote: dict[int, RemoteView] = {}

    def state_machines(self) -> list[ShardView]:
        """Wrap the shards of a controller for Raft, once their number is final."""
        self._local = [self._new_local(shard) for shard in self._coordinators.state_machines()]
        return self._local

    def partition(self, index: int) -> ShardView | RemoteView:
        """Return the remote partition on a broker that lacks the shard, or if clients cannot reach its leader. Only a
        broker passes a read on, and only to a voter, which does so only to a node that is no broker: it cannot loop."""
        shard, brokers = self._coordinators.state_machines()[index], self._image().brokers
        is_proxy = self._coordinators.node_id in brokers and shard.leader_id not in brokers
        if self._local and not (is_proxy and shard.leader_id is not None):
            return self._local[index]
        if index not in self._remote:
            self._remote[index] = RemoteView(shard, self.waiters, self._router)
        return self._remote[index]

    def stop(self) -> None:
        for local in self._local:
            local.close()
        for remote in self._remote.values():
            remote.close()
