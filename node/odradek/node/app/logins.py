"""Who a client is."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from odradek.node.app.data_format import DataFormat
from odradek.node.config import NodeConfig
from odradek.node.controller.controller import Controller


class Login(NamedTuple):
    principal: str
    is_token: bool = False
    expires_ms: int | None = None


class LoginError(Exception):
    """Its text may be sent to the client."""


class Logins:
    def __init__(
        self,
        config: Callable[[], NodeConfig],
        controller: Controller,
        data_format: DataFormat,
        wall_ms: Callable[[], int],
    ) -> None:
        self.successes: Counter[tuple[str, str]] = Counter()
        self.failures: Counter[tuple[str, str]] = Counter()
        """By listener and mechanism."""

    def prepare(self, listener: str) -> None:
        """Reads the settings of a SASL listener before it is bound. Raises ConfigError."""

    def start(self) -> None:
        """The node has joined its cluster."""

    def stop(self) -> None:
        pass

    async def by_header(self, listener: str, authorization: str | None, client_host: str) -> Login:
        """For gRPC and HTTP: `Basic ...` or `Bearer ...`. Raises LoginError after the delay of a failed login."""
        raise NotImplementedError
