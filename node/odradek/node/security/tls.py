"""The certificates of a node's listeners."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from dataclasses import dataclass, field

from odradek.node.config import NodeConfig


@dataclass(frozen=True, slots=True)
class Tls:
    """What one listener uses, until its certificates are replaced."""

    server_context: ssl.SSLContext
    client_context: ssl.SSLContext
    key_pem: bytes = field(repr=False)
    chain_pem: bytes
    trusted_pem: bytes
    client_auth: str
    """required, requested or none."""
    expires_ms: int
    """Of the listener's own certificate."""

    def principal(self, certificate: bytes | None) -> str:
        """Of a client, from its certificate in DER. Raises ValueError if no mapping rule applies."""
        raise NotImplementedError


class Certificates:
    def __init__(self, config: Callable[[], NodeConfig]) -> None:
        self._config = config
        self.loaded: dict[str, Tls] = {}
        """By listener name."""
        self.failed_handshakes: dict[str, int] = {}
        """By listener name."""

    def of(self, listener: str) -> Tls:
        """The current ones, cheap enough for each connection. Raises ConfigError at the first call."""
        raise NotImplementedError

    def on_config(self) -> None:
        """The dynamic settings have changed."""

    def stop(self) -> None:
        pass
