"""Brings a cluster that an earlier release has left at a low data level to `LOWEST_LEVEL`, at a node's start.

A node gets no further until its metadata has that level. Its coordinator shards and its logs write nothing before, and
its controller only registers and fences brokers, with records that every release reads. So all other code can assume
the level, and a node that is refused here can go back to its release.

The active controller raises the level, and the other nodes wait for it. A node that does not answer holds them up for a
few seconds at most. If it returns with a release before 0.6.0, it stops at the level.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.cluster.supported_features import ask_features
from odradek.node.config import ConfigError
from odradek.node.controller.features import FeatureRange
from odradek.node.controller.operations import ControllerError
from odradek.node.metadata.data_levels import DATA_VERSION, LOWEST_LEVEL
from odradek.node.node import Node
from odradek.node.requests.router import NoAnswerError, after

_RETRY_S: Final = 0.05
_PATIENCE_S: Final = 10
_POLL_WAIT_S: Final = 5
"""The time in which a running broker polls a controller that has just started, also if its last poll hangs."""
_WITHOUT_LEVELS: Final = FeatureRange(0, 0)
_ADVICE: Final = (
    "Start this node with release 0.6.0 again, run `odradek cluster features upgrade`, and then upgrade it. Or stop all"
    " nodes, and start them with this release"
)

log = logging.getLogger(__name__)


async def reach_lowest_level(node: Node) -> None:
    """Return when the cluster has `LOWEST_LEVEL`. Raises ConfigError if a node of an earlier release prevents that."""
    warnings, warn_at = RateLimitedLog(log), after(_PATIENCE_S)
    polled_by = after(_POLL_WAIT_S)
    while node.image.data_level < LOWEST_LEVEL:
        ranges = await _ask_other_nodes(node)
        await node.current()
        level = node.image.data_level
        if level >= LOWEST_LEVEL:
            return
        _refuse_older_nodes(ranges)
        _refuse_controller_of_0_6(node.controller.active_controller_id, ranges, level)
        # A node that is only a controller reaches a broker only through that broker's poll.
        awaits_poll = not node.config.is_broker and node.image.brokers.keys() - ranges.keys()
        if node.controller.is_active and (not awaits_poll or after(0) >= polled_by):
            with suppress(ControllerError):  # the next active controller raises it
                await node.controller.raise_to_lowest_level()
                log.info("%s is raised from %d to %d", DATA_VERSION, level, LOWEST_LEVEL)
            continue
        if after(0) >= warn_at:
            reason = (
                "the active controller does not raise %s from %d to %d, and may run an earlier release. %s"
            )
            warnings.warn("", reason, DATA_VERSION, level, LOWEST_LEVEL, _ADVICE)
        await asyncio.sleep(_RETRY_S)


async def _ask_other_nodes(node: Node) -> dict[int, FeatureRange]:
    """Return the data levels that each of the other nodes supports, if it answers."""
    ranges: dict[int, FeatureRange] = {}

    async def ask(node_id: int) -> None:
        with suppress(NoAnswerError):
            ranges[node_id] = (await ask_features(node.router, node_id)).get(DATA_VERSION, _WITHOUT_LEVELS)

    voters = (node.remote_quorum or node.quorum).voters
    others = {*node.image.brokers, *node.image.controllers, *voters} - {node.node_id}
    await asyncio.gather(*map(ask, sorted(others)))
    return ranges


def _refuse_older_nodes(ranges: Mapping[int, FeatureRange]) -> None:
    older = sorted(node_id for node_id, levels in ranges.items() if levels.highest < LOWEST_LEVEL)
    if older:
        raise ConfigError(
            f"a release before 0.6.0 runs on node {', '.join(map(str, older))}, and cannot share a cluster with this"
            " one: stop all nodes, and then start them with this release. Or start this node with its earlier release"
            " again. Its data is kept"
        )


def _refuse_controller_of_0_6(active_id: int | None, ranges: Mapping[int, FeatureRange], level: int) -> None:
    """Raise ConfigError if the active controller can run at a low level, because it then does not raise it."""
    if active_id is not None and active_id in ranges and ranges[active_id].lowest < LOWEST_LEVEL:
        raise ConfigError(
            f"this release needs level {LOWEST_LEVEL} of {DATA_VERSION}, but the cluster has level {level}, and its"
            f" active controller, node {active_id}, runs release 0.6.0. {_ADVICE}"
        )
