"""Delegation tokens (KIP-48): their secrets and their expiry. `api/kafka/handlers/tokens` serves the requests."""

from __future__ import annotations

import asyncio
import contextlib
import hmac
from base64 import b64encode
from collections.abc import Callable

from odradek.common.slices import Steps
from odradek.node.config import NodeConfig
from odradek.node.controller.controller import Controller
from odradek.node.controller.operations import ControllerError
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.records import ControllerResult
from odradek.node.metadata.tables import TokenRecord
from odradek.node.security.authentication.sasl import Login


class DelegationTokens:
    """Derives the passwords of delegation tokens from `delegation.token.secret.key`, and removes expired tokens."""

    def __init__(self, config: NodeConfig, controller: Controller, wall_ms: Callable[[], int]) -> None:
        self._controller = controller
        self._wall_ms = wall_ms
        self._key = str(config.value("delegation.token.secret.key") or "").encode()
        self._interval_s = int(str(config.value("delegation.token.expiry.check.interval.ms"))) / 1000
        self.are_enabled = bool(self._key)
        self._rows: object = None
        self._have_changed = asyncio.Event()
        controller.subscribe(self._on_image)

    def hmac_of(self, token_id: str) -> bytes:
        return hmac.digest(self._key, token_id.encode(), "sha512")

    def password_of(self, token_id: str) -> str:
        return b64encode(self.hmac_of(token_id)).decode()

    def login_of(self, token_id: str) -> Login | None:
        """Returns the login that a token grants, or None if it is unknown or has expired."""
        token = self._controller.image.tokens.get(token_id)
        if token is None or not self.are_enabled or token.expiry_ms <= self._wall_ms():
            return None
        return Login(token.owner, is_token=True, expires_ms=token.expiry_ms)

    async def until_changed(self, token_id: str) -> None:
        """Waits until the delegation token's expiry time changes or the token is removed."""
        token = self._controller.image.tokens.get(token_id)
        while self._controller.image.tokens.get(token_id) is token:
            await self._have_changed.wait()

    def _on_image(self, _delta: object, image: MetadataImage) -> None:
        if image.tokens is not self._rows:
            self._rows = image.tokens
            self._have_changed.set()
            self._have_changed.clear()

    async def remove_expired(self) -> None:
        """Removes expired tokens periodically while this node is the active controller, until it is cancelled."""
        while True:
            await asyncio.sleep(self._interval_s)
            if self._controller.is_active:
                with contextlib.suppress(ControllerError):
                    await self._controller.run(self._removals)

    def _removals(self, image: MetadataImage) -> Steps[ControllerResult[None]]:
        rows, now_ms = [], self._wall_ms()
        for token in image.tokens.values():
            if token.expiry_ms < now_ms:
                rows.append(TokenRecord(token_id=token.token_id, is_removed=True))
            yield
        return ControllerResult(rows, None)
