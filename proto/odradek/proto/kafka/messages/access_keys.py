"""The request by which a node has the active controller store or remove an access key. Only nodes send it."""

from __future__ import annotations

from odradek.proto.kafka.schema import Message, Request, boolean, int16, int64, string


class ChangeAccessKeyResponse(Message, key=10037, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)


class ChangeAccessKeyRequest(Request[ChangeAccessKeyResponse], key=10037, versions="0", flexible="0+"):
    """Adds or removes one key. Repeating it changes nothing.

    The sender has checked its client's permissions."""

    key_id: str = string("0+")
    user: str = string("0+")
    create_ms: int = int64("0+")
    is_removed: bool = boolean("0+")
