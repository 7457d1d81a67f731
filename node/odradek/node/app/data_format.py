"""Raises the data format of an upgraded cluster when it is first needed.

Transactions and compacted logs need format 3, the tables of the metadata format 4. An earlier release can read none of
them. So the level of `odradek.data.version` rises first, which the
controller permits only if all nodes support it. Until then each node can go back to the earlier release.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from odradek.node.app.calls import Calls, after
from odradek.node.controller.features import DATA_VERSION, FOUNDING_LEVELS, TRANSACTION_VERSION, UpgradeType
from odradek.node.controller.image import MetadataImage
from odradek.node.controller.operations import TIMEOUT_MS, ControllerError
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.cluster import UpdateFeaturesRequest
from odradek.storage.repeats import Repeats

_RETRY_S: Final = 1.0
_TRANSACTIONS: Final = 3
TABLES_LEVEL: Final = 4

log = logging.getLogger(__name__)


class DataFormat:
    def __init__(self, calls: Calls, image: Callable[[], MetadataImage]) -> None:
        self._calls = calls
        self._image = image
        self._raising: asyncio.Task[None] | None = None
        self._next_attempt_at = 0.0
        self._refusals = Repeats(log)

    def require(self) -> bool:
        """Whether transactions and compacted logs may be written. If not, the controller is asked: call again later."""
        if self._image().features.get(DATA_VERSION, 0) >= _TRANSACTIONS:
            return True
        if self._raising is None and after(0) >= self._next_attempt_at:
            self._raising = asyncio.create_task(self._raise())
        return False

    async def require_tables(self) -> None:
        """Returns when rows of `controller/tables` may be written. Raises `ControllerError`."""
        if (
            self._image().features.get(DATA_VERSION, 0) < TABLES_LEVEL
            and (refusal := await self._ask()) is not None
        ):
            message = f"this change needs data format {TABLES_LEVEL}, which all nodes must support: {refusal}"
            raise ControllerError(ErrorCode.UNSUPPORTED_VERSION, message)

    async def _raise(self) -> None:
        try:
            if (refusal := await self._ask()) is not None:
                text = "transactions and compaction wait until all nodes run this release: %s"
                self._refusals.warn("", text, refusal)
        finally:
            self._raising, self._next_attempt_at = None, after(_RETRY_S)

    async def _ask(self) -> str | None:
        """Why the controller does not raise the level, or None."""
        request = UpdateFeaturesRequest(timeout_ms=TIMEOUT_MS)
        request.feature_updates = [
            request.FeatureUpdateKey(
                feature=name, max_version_level=FOUNDING_LEVELS[name], upgrade_type=UpgradeType.UPGRADE
            )
            for name in (DATA_VERSION, TRANSACTION_VERSION)
            if name == DATA_VERSION or not self._image().features.get(name)
        ]
        response = await self._calls.call(self._calls.own, request, after(TIMEOUT_MS / 1000))
        return str(response.error_message) if response.error_code else None
