"""Parses and encodes large protobuf messages a few fields at a time, so that they do not block the event loop.

Pure. Source: protobuf.dev/programming-guides/encoding.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from google.protobuf.message import Message

from odradek.common.slices import Steps
from odradek.proto.kafka.primitives import read_uvarint, uvarint

WHOLE_BYTES_MAX: Final = 1024 * 1024
"""A message up to this size is parsed at once, because finding its fields costs more than parsing them."""
PIECE_BYTES: Final = 16 * 1024
ENCODED_AT_ONCE: Final = 1000
_VARINT, _WITH_LENGTH = 0, 2


def parse(message_class: Any, data: bytes, check: Callable[[Any], None] | None = None) -> Steps[Any]:
    """Parse `data` as a `message_class`, yielding to the event loop between pieces. Raises DecodeError.

    `check` gets the message after each piece, and may raise an error to spare the work on the rest."""
    message, view = message_class(), memoryview(data)
    parsed = position = 0
    with suppress(IndexError, ValueError):  # protobuf parses the rest, or says what is wrong with it
        while len(data) > WHOLE_BYTES_MAX and position < len(data):
            key, position = read_uvarint(view, position)
            value, position = read_uvarint(view, position)
            if key & 7 == _WITH_LENGTH:
                position += value
            elif key & 7 != _VARINT:
                break
            if position - parsed >= PIECE_BYTES:
                yield
                message.MergeFromString(data[parsed:position])
                parsed = position
                if check:
                    check(message)
    message.MergeFromString(data[parsed:])
    return message


def long_lists(response: Any) -> list[tuple[Any, Any]]:
    """Return the repeated message fields, with their values, that would block the event loop if encoded at once."""
    return [
        (field, value)
        for field, value in response.ListFields()
        if field.message_type and not isinstance(value, Message) and len(value) > ENCODED_AT_ONCE
    ]


def encode(response: Any) -> Steps[bytes]:
    """Encode `response`. Its long repeated fields are encoded element by element, appended at the end, and cleared."""
    lists = bytearray()
    for field, value in long_lists(response):
        key = uvarint(field.number << 3 | _WITH_LENGTH)
        for one in value:
            data = one.SerializeToString()
            lists += key + uvarint(len(data)) + data
            yield
        response.ClearField(field.name)
    return b"".join((response.SerializeToString(), lists))
