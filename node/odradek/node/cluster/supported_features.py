"""Asks another node which levels of features its release supports."""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.node.controller.features import FeatureRange
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.api_versions import ApiVersionsRequest

_TIMEOUT_S: Final = 2
_VERSION: Final = 4
"""The first version of ApiVersions whose response lists the ranges that begin at 0. Every release serves it."""


async def ask_features(router: Router, node_id: int) -> dict[str, FeatureRange]:
    """Return a node's range for each feature that it knows. Raises NoAnswerError."""
    request = ApiVersionsRequest(client_software_name="odradek", client_software_version="1")
    deadline = after(_TIMEOUT_S)
    try:
        async with asyncio.timeout_at(deadline):  # the request's own deadline does not cover the connect
            response = await router.attempt(router.own, request, deadline, to=node_id, version=_VERSION)
    except TimeoutError:
        raise NoAnswerError(ErrorCode.REQUEST_TIMED_OUT, f"node {node_id} did not answer in time") from None
    return {one.name: FeatureRange(one.min_version, one.max_version) for one in response.supported_features}
