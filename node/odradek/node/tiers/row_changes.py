"""Asks the controller to change the row of a partition, and waits until this node's metadata shows the change."""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.node.metadata.remote_objects import RemoteObject
from odradek.node.metadata.tiers import TierKey
from odradek.node.requests.router import after
from odradek.node.tiers.ports import TierPorts
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.tiers import ChangeTierRequest
from odradek.proto.tier_changes import TierChange

_TIMEOUT_S: Final = 15.0


class RowChangeError(Exception):
    """The controller has refused a change, or has not answered. In the second case it may still make the change."""

    def __init__(self, error: ErrorCode, message: str | None) -> None:
        super().__init__(f"the controller has not recorded it: {message or error.name}")
        self.error = error


class RowChanges:
    """Sends ChangeTier requests."""

    def __init__(self, ports: TierPorts) -> None:
        self._router = ports.router
        self._image = ports.image
        self._has_new_image = asyncio.Event()

    def on_image(self) -> None:
        self._has_new_image.set()

    async def make(
        self,
        key: TierKey,
        change: TierChange,
        *,
        leader_epoch: int = -1,
        offset: int = 0,
        remote: RemoteObject | None = None,
    ) -> None:
        """Make one change. Raises RowChangeError."""
        request = ChangeTierRequest(
            topic_id=key[0],
            partition=key[1],
            leader_epoch=leader_epoch,
            change=change,
            offset=offset,
            packed_object=b"" if remote is None else remote.pack(),
        )
        deadline = after(_TIMEOUT_S)
        response = await self._router.send(self._router.own, request, deadline)
        if response.error_code:
            raise RowChangeError(ErrorCode(response.error_code), response.error_message)
        try:
            async with asyncio.timeout_at(deadline):
                while self._image().applied_index < response.metadata_offset:
                    self._has_new_image.clear()
                    await self._has_new_image.wait()
        except TimeoutError:
            raise RowChangeError(ErrorCode.REQUEST_TIMED_OUT, "this node's metadata lags") from None
