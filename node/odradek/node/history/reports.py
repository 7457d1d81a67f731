"""Asks nodes for their counters with ReportTraffic, and spares those of earlier releases.

A node that does not know a request closes the connection and logs that. So FindQuorum first asks whether it does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final

from odradek.node.history.rates import Reports
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    FindQuorumRequest,
    ReportTrafficRequest,
    ReportTrafficResponse,
)

WAIT_S: Final = 2.0
_PAUSE_S: Final = 60.0
"""How long a node is left alone that has closed the connection even for FindQuorum, as release 0.1.0 does."""


class TrafficReports:
    """Sends ReportTraffic to the nodes that serve it."""

    def __init__(self, router: Router, node_id: int) -> None:
        self._router = router
        self._node_id = node_id
        self._serving: set[int] = set()
        self._paused_until: dict[int, float] = {}

    async def of_all(self, node_ids: Iterable[int]) -> Reports:
        """Ask nodes at the same time, and leave out those that give no report."""
        asked = sorted(node_ids)
        answers = await asyncio.gather(*map(self.of, asked))
        return {node_id: one for node_id, one in zip(asked, answers) if one is not None}

    async def of(self, node_id: int, samples_after_ms: int = -1) -> ReportTrafficResponse | None:
        """Return a node's report, or None if it gives none within `WAIT_S`."""
        router, deadline = self._router, after(WAIT_S)
        if not (
            node_id == self._node_id or node_id in self._serving or await self._serves(node_id, deadline)
        ):
            return None
        request = ReportTrafficRequest(samples_after_ms=samples_after_ms)
        try:
            report: ReportTrafficResponse = await router.attempt(router.own, request, deadline, to=node_id)
        except NoAnswerError:
            self._serving.discard(node_id)  # it may come back with an earlier release
            return None
        self._serving.add(node_id)
        return None if report.error_code else report

    async def _serves(self, node_id: int, deadline: float) -> bool:
        if after(0) < self._paused_until.get(node_id, 0):
            return False
        try:
            answer = await self._router.attempt(self._router.own, FindQuorumRequest(), deadline, to=node_id)
        except NoAnswerError as failure:
            if failure.error is ErrorCode.REQUEST_TIMED_OUT and after(WAIT_S / 2) < deadline:
                self._paused_until[node_id] = after(_PAUSE_S)
            return False
        return bool(answer.reports_traffic)
