"""Runs the checks of `odradek doctor` inside the node, for the console's overview.

The collector and the rules are the command's own. Its admin client calls the gRPC methods in this process, with the
user's principal. Advertised listeners are not dialed: behind published ports, a node cannot reach what its clients can.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import asdict, dataclass, replace
from time import thread_time
from typing import Any, Final

from odradek.client.admin import Admin
from odradek.client.connection.rpc import Rpc
from odradek.client.descriptions import Cluster
from odradek.client.doctor.diagnosis import diagnose_in_steps
from odradek.client.doctor.fact_finding import find_facts
from odradek.client.doctor.facts import ClockFact, DialedListener, DoctorFinding
from odradek.client.doctor.survey import NodeSurvey
from odradek.client.errors import AccessDeniedError, CallTimeoutError, OdradekError, from_status
from odradek.client.text.wording import printable
from odradek.common.slices import Limiter, run
from odradek.node.api.console.overview import links_of
from odradek.node.api.grpc.paging import PAGE_SIZE_MAX
from odradek.node.api.grpc.refusal import StatusError, refused
from odradek.node.node import Node
from odradek.node.quotas.buckets import QuotaBucket, QuotaType
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import after
from odradek.proto import progress_notes
from odradek.proto.kafka.errors import ErrorCode

Invoke = Callable[[RequestContext, str, Any, float], Awaitable[Any]]
"""Calls a gRPC method for a client: its context, the method's full name, the request, and the timeout in seconds."""

WAIT_S: Final = 2.6
"""How long a run waits for nodes that do not answer. ListNodes needs 2 s to find one."""
FRESH_S: Final = 2.0
CPU_SHARE: Final = 0.08
"""Findings are kept for `FRESH_S`, or for as long as it takes to keep their runs at this share of a core."""
USERS_MAX: Final = 64
FINDINGS_MAX: Final = 200
_STALLED_S: Final = 1.0
_LOCAL_TIMEOUT_S: Final = 30.0
_ON_CLUSTER: Final = {
    "ClusterService/GetQuorum": Operation.DESCRIBE,
    "ClusterService/ListNodes": Operation.DESCRIBE,
    "ClusterService/ListLogDirs": Operation.DESCRIBE,
    "ConfigService/ListConfigs": Operation.DESCRIBE_CONFIGS,
}
"""Calls that are not made without this permission, or each open page would fill the audit log with denials."""


@dataclass(slots=True)
class _Checkup:
    """One run of the checks, and the state of the cluster in which it began."""

    task: asyncio.Task[dict[str, Any]]
    acls: object
    nodes: object
    fresh_until_s: float = 0.0


class Findings:
    """The findings of each user. All pages of a user share one run at a time, and its result for a while.

    Without an authorizer all users see the same, and share a run too. But a run waits for the request quota of the
    client that began it, so only clients that count against the same quota share one."""

    def __init__(self, node: Node, invoke: Invoke) -> None:
        self._node = node
        self._invoke = invoke
        self._limiter = Limiter(1)
        self._runs: dict[tuple[object, QuotaBucket | None], _Checkup] = {}

    async def of(self, context: RequestContext) -> dict[str, Any]:
        """Return the JSON of /console/findings. Raises StatusError if even GetCluster fails."""
        viewer = (context.principal, context.client_host) if self._node.access.is_enabled else None
        user = viewer, self._node.quotas.buckets_of(context).get(QuotaType.REQUEST)
        last = self._runs.get(user)
        if last is not None and not last.task.done():
            await asyncio.wait([last.task])
            if last.acls is self._node.image.acls:  # otherwise it may show what the user must no longer see
                return last.task.result()
            return await self.of(context)
        acls, nodes = self._node.image.acls, self._state_of_nodes()
        if last is None or last.acls is not acls or last.nodes != nodes or after(0) >= last.fresh_until_s:
            self._runs.pop(user, None)
            if len(self._runs) >= USERS_MAX:
                del self._runs[next(iter(self._runs))]
            # Other pages wait for this run too, so it outlives the connection of the first.
            task = asyncio.create_task(self._find(replace(context, liveness=None)))
            last = self._runs[user] = _Checkup(task, acls, nodes)
            began_s = thread_time()

            def keep(_: object, ended: _Checkup = last) -> None:
                if not task.cancelled() and task.exception() is None:
                    ended.fresh_until_s = after(max(FRESH_S, (thread_time() - began_s) / CPU_SHARE))

            task.add_done_callback(keep)
        return await asyncio.shield(last.task)

    def _state_of_nodes(self) -> object:
        """Return a value that changes when a node fails or comes back, which must not wait for old findings to end."""
        fenced = {node_id: broker.fenced for node_id, broker in self._node.image.brokers.items()}
        return fenced, self._node.controller.active_controller_id

    async def _find(self, context: RequestContext) -> dict[str, Any]:
        admin = Admin(_LocalTransport(self._node, self._invoke, context, self._limiter).call)
        try:
            cluster = await admin.get_cluster()
        except OdradekError as error:
            raise error.__cause__ or refused(ErrorCode.REQUEST_TIMED_OUT) from None
        facts, clocks = await asyncio.gather(
            find_facts(NodeSurvey(admin, cluster)), self._clocks(context, cluster)
        )
        listeners = tuple(
            DialedListener(node.node_id, one.name, one.host, one.port)
            for node in cluster.nodes
            for one in node.listeners
        )
        facts = replace(facts, listeners=listeners, clocks=clocks, clock_node_id=self._node.node_id)
        found = await run(diagnose_in_steps(facts))
        if (more := len(found) - FINDINGS_MAX) > 0:
            problem, advice = f"There are more findings: {more}.", "`odradek doctor` lists all."
            found[FINDINGS_MAX:] = [DoctorFinding(found[FINDINGS_MAX].severity, "more", "-", problem, advice)]
        ids = (*(one.group_id for one in facts.groups), *(one.name for one in facts.queues))
        group_ids = {printable(one): one for one in ids}
        linked = [asdict(one) | links_of(one.check, one.subject, group_ids) for one in found]
        return {"findings": linked, "timeMs": cluster.time_ms}

    async def _clocks(self, context: RequestContext, cluster: Cluster) -> tuple[ClockFact, ...]:
        if not self._node.access.allows(context, Operation.DESCRIBE, Resource.CLUSTER):
            return ()
        ids = [node.node_id for node in cluster.nodes if node.alive]
        offsets = await asyncio.gather(*map(self._node.history.clock_of, ids))
        return tuple(ClockFact(node_id, *offset) for node_id, offset in zip(ids, offsets) if offset)


class _LocalTransport:
    """Serves the calls of an admin client in this process, for one user.

    Once a call has stalled, all that involve other nodes end `WAIT_S` after its start. So a frozen node delays a run
    once, and not for each group."""

    def __init__(self, node: Node, invoke: Invoke, context: RequestContext, limiter: Limiter) -> None:
        self._access = node.access
        self._invoke = invoke
        self._context = context
        self._limiter = limiter
        self._deadline_s = float("inf")

    async def call(self, method: Rpc[Any], request: Any) -> Any:
        needed = _ON_CLUSTER.get(method.name)
        if needed is Operation.DESCRIBE_CONFIGS and request.names == [progress_notes.REPORT]:
            needed = Operation.DESCRIBE
        if needed is not None and not self._access.allows(self._context, needed, Resource.CLUSTER):
            message = f"{self._context.principal} lacks {needed.name} on the cluster"
            raise AccessDeniedError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED.name, message)
        if method.name.startswith("TopicService/List"):
            request.page_size = PAGE_SIZE_MAX  # each page costs a pass over all topics
        await self._limiter.later_turn()
        is_local = method.name.startswith(("TopicService/", "ClusterService/GetCluster"))
        if getattr(request, "only_tiered", False):
            is_local = False
        began_s = after(0)
        timeout_s = _LOCAL_TIMEOUT_S if is_local else min(WAIT_S, self._deadline_s - began_s)
        if timeout_s <= 0:
            raise CallTimeoutError(ErrorCode.REQUEST_TIMED_OUT.name, "a node does not answer in time")
        try:
            invoking = self._invoke(self._context, f"odradek.v1.{method.name}", request, timeout_s)
            return await self._limiter.pace(invoking)
        except StatusError as refusal:
            raise from_status(refusal.status.name, refusal.reason, refusal.message) from refusal
        finally:
            if not is_local and after(0) - began_s >= _STALLED_S:
                self._deadline_s = min(self._deadline_s, began_s + WAIT_S)
            await self._limiter.later_turn()
