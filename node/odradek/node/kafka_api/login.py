"""SASL on a Kafka connection."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from odradek.node.app.api import Route
from odradek.node.net.connection import Connection, FrameHandler
from odradek.node.services import Services


def with_login(
    node: Services,
    listener: str,
    connection: Connection,
    served: Mapping[int, Route],
    open_session: Callable[[Mapping[int, Route]], FrameHandler],
) -> FrameHandler:
    """A session that serves only ApiVersions and SASL until it has set `connection.principal`."""
    raise NotImplementedError
