"""Lets brokers act as proxies for coordinators that clients cannot reach.

The coordinator shards are Raft groups of the voters. A voter that is only a controller has no listener for clients. So
FindCoordinator names a broker as its proxy, which also lists its groups and transactions. Every broker passes requests
on to such a coordinator, and repeats them while a new one is elected. So clients notice neither a new proxy nor a new
leader of the shard.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from copy import copy
from dataclasses import replace
from typing import Any, Final

from odradek.common.slices import Steps, run
from odradek.node.controller.controller import Controller
from odradek.node.coordinator.runtime import CoordinatorRuntime
from odradek.node.metadata.image import MetadataImage
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.errors import ErrorCode

LISTINGS: Final = {ApiKey.LIST_GROUPS: "groups", ApiKey.LIST_TRANSACTIONS: "transaction_states"}
"""The APIs that list all groups or transactions, each with the name of the list field in its response."""
BATCHES: Final = {
    ApiKey.DESCRIBE_GROUPS: ("groups", "groups"),
    ApiKey.CONSUMER_GROUP_DESCRIBE: ("group_ids", "groups"),
    ApiKey.STREAMS_GROUP_DESCRIBE: ("group_ids", "groups"),
    ApiKey.SHARE_GROUP_DESCRIBE: ("group_ids", "groups"),
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS: ("groups", "groups"),
    ApiKey.DELETE_GROUPS: ("groups_names", "results"),
    ApiKey.OFFSET_FETCH: ("groups", "groups"),
    ApiKey.DESCRIBE_TRANSACTIONS: ("transactional_ids", "transaction_states"),
}
"""The APIs whose requests may span several shards, with the names of the list fields in request and response."""
_TIMEOUT_S: Final = 20.0
"""How long the proxy waits for a coordinator. It is less than the request timeout of clients."""
_LIST_TIMEOUT_S: Final = 3.0
_SYNC_TIMEOUT_S: Final = 3600.0
"""The proxy's timeout for SyncGroup, which may wait for a whole rebalance timeout that the request does not carry."""


def proxy_of(image: MetadataImage, leader_id: int | None) -> int | None:
    """Return the broker that FindCoordinator names for a shard's leader: the leader itself if a broker, or a proxy."""
    if leader_id is None or leader_id in image.brokers:
        return leader_id
    active = [broker.broker_id for broker in image.live_brokers if broker.is_active]
    return active[leader_id % len(active)] if active else None


class CoordinatorProxy:
    """Forwards authorized group and transaction requests to their coordinators, which do not authorize them again."""

    def __init__(
        self, controller: Controller, coordinators: CoordinatorRuntime, send: Callable[..., Awaitable[Any]]
    ) -> None:
        self._controller = controller
        self._coordinators = coordinators
        self._send = send

    @property
    def is_needed(self) -> bool:
        brokers, told = self._controller.image.brokers, self._coordinators.reported_leaders
        leaders = self._coordinators.leaders()
        return any(told is not None if one is None else one not in brokers for one in leaders)

    async def pass_on(self, context: RequestContext, request: Any, version: int) -> Any:
        """Forward a request to its coordinator, or split it among several and merge their responses."""
        context, key = replace(context, is_node=True), request.INFO.key
        if key in LISTINGS:
            return await self._list(context, request, version)
        waits_s = _SYNC_TIMEOUT_S if key == ApiKey.SYNC_GROUP else _TIMEOUT_S
        if key == ApiKey.JOIN_GROUP:
            waits_s += max(request.rebalance_timeout_ms, request.session_timeout_ms, 0) / 1000
        deadline = asyncio.get_running_loop().time() + waits_s
        if key not in BATCHES or len(getattr(request, BATCHES[key][0])) < 2:
            return await self._send(context, request, deadline, version=version)
        asked, answered = BATCHES[key]
        parts = await run(self._by_shard(request, asked))
        responses = await asyncio.gather(
            *(self._send(context, one, deadline, version=version) for one in parts)
        )
        return _merged(responses, answered)

    def _by_shard(self, request: Any, field: str) -> Steps[list[Any]]:
        parts: dict[int, Any] = {}
        for element in getattr(request, field):
            shard = self._coordinators.shard(getattr(element, "group_id", element)).index
            if shard not in parts:
                parts[shard] = copy(request)
                setattr(parts[shard], field, [])
            getattr(parts[shard], field).append(element)
            yield
        return list(parts.values())

    async def _list(self, context: RequestContext, request: Any, version: int) -> Any:
        own, image = self._controller.node_id, self._controller.image
        leaders = self._coordinators.leaders()
        nodes = sorted({own} | {one for one in leaders if one is not None and proxy_of(image, one) == own})
        deadline = asyncio.get_running_loop().time() + _LIST_TIMEOUT_S
        responses = await asyncio.gather(
            *(self._send(context, request, deadline, to=one, version=version) for one in nodes)
        )
        error = max(one.error_code for one in responses)
        response = _merged(responses, LISTINGS[request.INFO.key])
        if error in (ErrorCode.BROKER_NOT_AVAILABLE, ErrorCode.REQUEST_TIMED_OUT) or None in leaders:
            error = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS  # clients retry it
        response.error_code = error
        if request.include_shards:
            response.shards = [shard for one in responses for shard in one.shards or ()]
        return response


def _merged(responses: list[Any], field: str) -> Any:
    merged = copy(responses[0])
    setattr(merged, field, [element for one in responses for element in getattr(one, field)])
    return merged
