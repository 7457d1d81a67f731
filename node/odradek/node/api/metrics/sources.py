"""Gives the HTTP listener the components that it reads, and decides whether the node is alive and ready.

They are read on the event loop, also before the node has joined its cluster and while it leaves.

A node is ready when it has joined its cluster, was not fenced at the last heartbeat, and is in service
(`cluster/service_state`). The lease does not count, because it lapses during an election. A node that waits for a
quorum is alive, because a restart would not help. A node that is only a controller is ready while it knows the active
one.
The first process of `--processes` is ready only while all others are too, so that one check covers the host.

A node with a disk that hangs is not ready, but alive: it would hang again after a restart. A node with a full disk is
ready, because clients must reach it to read and delete records.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from odradek.common.slices import Steps
from odradek.node.cluster.registration import absent_processes
from odradek.node.log_dirs.cleaner import LogCleaner
from odradek.node.net.listener import SocketListener
from odradek.node.node import Node
from odradek.node.runtime.metrics import GcPauses, LoopLag


@dataclass(frozen=True, slots=True)
class Sources:
    """The components that metrics and health checks read. `listeners` may grow while the node starts."""

    node: Node
    cleaner: LogCleaner
    listeners: Sequence[SocketListener]
    failure: asyncio.Future[BaseException]
    is_joined: Callable[[], bool]
    loop_lag: LoopLag = field(default_factory=lambda: LoopLag(asyncio.get_running_loop()))
    gc_pauses: GcPauses = field(default_factory=GcPauses)

    def why_not_alive(self) -> list[str]:
        failure = self.failure.result() if self.failure.done() else None
        return [] if failure is None else [f"the node failed and has to be started again: {failure!r}"]

    def why_not_ready(self) -> list[str]:
        problems = self.why_out_of_touch()
        problems += [f"a disk hangs: {path}" for path in self._hanging_paths()]
        if not problems and (absent := absent_processes(self.node.config, self.node.image)):
            problems.append(f"a process of this host does not serve: node {', '.join(map(str, absent))}")
        return problems

    def _hanging_paths(self) -> list[str]:
        paths = [one.path for one in self.node.log_dirs.dirs if one.error is None and not one.responds]
        if (wal := self.node.wal_writer) is not None and wal.hangs:
            paths.append(wal.path)
        return paths

    def why_not_in_sync(self) -> Steps[list[str]]:
        """Return the reasons why the next node should not stop yet, after a restart of this one.

        A partition without a leader cannot be copied, and one that is moving here does not rely on this node yet."""
        if problems := self.why_not_ready():
            return problems
        process_ids, behind = self.node.config.process_ids, 0
        for topic in self.node.image.topics_by_name.values():
            yield
            behind += sum(
                one.leader >= 0 and node_id not in one.isr and node_id not in one.adding_replicas
                for one in topic.partitions
                for node_id in one.replicas
                if node_id in process_ids
            )
        return [f"the node is catching up: {behind} of its replicas are not in sync"] if behind else []

    def why_out_of_touch(self) -> list[str]:
        """Return the reasons why this process may have an outdated view of the cluster."""
        problems = self.why_not_alive()
        lifecycle = self.node.lifecycle  # None on a single node, and before the registration
        if lifecycle is not None and not lifecycle.is_serving:
            problems.append(
                "the node is fenced: the controller has not confirmed that it has caught up with the metadata"
            )
        elif not self.is_joined():
            problems.append("the node has not joined its cluster yet, or is leaving it")
        elif not self.node.config.is_broker:
            if self.node.controller.active_controller_id is None:
                problems.append("the quorum has no active controller")
        elif why_out := self.node.service_state.why_out:
            problems.append(f"the node is out of service: {why_out}")
        return problems
