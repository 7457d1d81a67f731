"""Binds the listener for SQS and SNS. The code that serves it is loaded with its first connection."""

from __future__ import annotations

import asyncio
import socket
from typing import TYPE_CHECKING, Final, cast

from odradek.node.config.listeners import AWS_LISTENER
from odradek.node.metadata.image import MetadataImage
from odradek.node.net.listener import Admitted
from odradek.node.node import Node
from odradek.node.server.protocol_listener import ProtocolListener

if TYPE_CHECKING:
    from odradek.node.api.aws.connection import AwsConnection

_STOP_S: Final = 3.0


class AwsListener(ProtocolListener):
    """Accepts the HTTP connections of AWS's SDKs."""

    receive_bytes = 64 * 1024

    def __init__(self, node: Node, inlet: socket.socket | None) -> None:
        super().__init__(node, AWS_LISTENER, inlet, is_required=node.config.aws_required)
        self._acls: object = None
        self._keys: object = None
        node.authenticator.open_logins.add(self._close_logins)
        node.controller.subscribe(self._on_image)

    def _close_logins(self, principal: str) -> int:
        connections = cast("list[AwsConnection]", self.connections)
        found = [connection for connection in connections if connection.is_logged_in_as(principal)]
        for connection in found:
            connection.abort()
        return len(found)

    def _on_image(self, _delta: object, image: MetadataImage) -> None:
        """End the long polls whose key or permission is gone."""
        if image.acls is self._acls and image.access_keys is self._keys:
            return
        self._acls = image.acls
        self._keys = image.access_keys
        for connection in cast("list[AwsConnection]", list(self.connections)):
            connection.check_access()

    def new_connection(self) -> Admitted:
        from odradek.node.api.aws.connection import AwsConnection

        return AwsConnection(self.node, self, self.node.aws_answers)

    def send_clients_away(self, reason: str) -> None:
        for connection in cast("list[AwsConnection]", self.connections):
            connection.send_away(reason)

    async def _finish_clients(self) -> None:
        self.stop_reading()
        connections = cast("list[AwsConnection]", self.connections)
        running = [connection.task for connection in connections if connection.task is not None]
        if running:
            await asyncio.wait(running, timeout=_STOP_S)


async def bind_aws_listener(node: Node, inlet: socket.socket | None) -> AwsListener | None:
    """Return the listener, if the node has one. It accepts no connections yet. Raises ConfigError."""
    if node.config.aws_listener is None:
        return None
    listener = AwsListener(node, inlet)
    if not await listener.open(*node.config.aws_listener):
        return None
    node.aws_listener = listener
    return listener
