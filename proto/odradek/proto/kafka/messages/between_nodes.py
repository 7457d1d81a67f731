"""Requests that only Odradek's nodes send, to a controller listener. Their keys are far above Kafka's."""

from __future__ import annotations

from odradek.proto.kafka.schema import Message, int16, string


class OpenRaftStreamRequest(Message, key=10000, versions="0", flexible="0+"):
    """After a response without an error, the connection carries Raft's gRPC."""


class OpenRaftStreamResponse(Message, key=10000, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)
