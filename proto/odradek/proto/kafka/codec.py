"""Encodes and decodes Kafka messages, and any other message declared with `schema`. `headers` adds the headers.

The first use of a class and version compiles its function (about a millisecond). Decoded records are memoryviews of the
input (writable if it is), so the input must outlive them; everything else is copied. Encoded records are the caller's
own buffers. Source: Kafka protocol guide, KIP-482.

Kafka's protocol has hundreds of message versions, of which a node needs few, so no codec is in the repository. The
libraries `kio` and `kafka-python` encode more slowly, and lack some APIs of Kafka 4.4.
"""

from __future__ import annotations

from collections.abc import Generator
from functools import cache
from typing import TypeVar

from odradek.proto.kafka.decoder import Decoder, compile_decoder
from odradek.proto.kafka.encoder import Encoder, compile_encoder
from odradek.proto.kafka.primitives import DecodeError, EncodeError
from odradek.proto.kafka.schema import Buffer, Message

__all__ = [
    "Buffer",
    "DecodeError",
    "EncodeError",
    "decode",
    "decode_exactly",
    "decode_from",
    "decode_steps",
    "decoder_of",
    "encode",
    "encode_onto",
    "encode_steps",
    "encode_to_bytes",
]

M = TypeVar("M", bound=Message)


def decode(cls: type[M], version: int, data: Buffer, offset: int = 0) -> M:
    """Decodes the message that starts at `offset`. Bytes after it are left alone, as Kafka leaves them.

    Raises DecodeError for anything that is not such a message, a version it does not have included.
    """
    try:
        decoder = cls.DECODERS[version]
    except KeyError:
        decoder = cls.DECODERS[version] = decoder_of(cls, version)
    message: M = decoder(data, offset)[0]
    return message


def decode_from(cls: type[M], version: int, data: Buffer, offset: int = 0) -> tuple[M, int]:
    """Decode the message at `offset`, and return it with the position after it."""
    try:
        decoder = cls.DECODERS[version]
    except KeyError:
        decoder = cls.DECODERS[version] = decoder_of(cls, version)
    found: tuple[M, int] = decoder(data, offset)
    return found


def decode_exactly(cls: type[M], version: int, data: Buffer, offset: int = 0) -> M:
    """Decode a message that must fill `data`, such as a stored record: bytes after it are a DecodeError too."""
    message, end = decode_from(cls, version, data, offset)
    if end != len(data):
        raise DecodeError(f"{cls.__name__} v{version}: {len(data) - end} bytes left over")
    return message


def encode(message: Message, version: int) -> list[Buffer]:
    """Encode a message as a list of buffers to send in order. Record batches are included without a copy.

    Fields that the version does not have are ignored. Raises EncodeError for a value that it cannot express.
    """
    return encode_onto(message, version, bytearray())


def encode_onto(message: Message, version: int, prefix: bytearray) -> list[Buffer]:
    """Encode a message as a list of buffers, appending to `prefix` (such as a header), which becomes the first one."""
    try:
        encoder = message.ENCODERS[version]
    except KeyError:
        encoder = message.ENCODERS[version] = _encoder(type(message), version)
    buffers: list[Buffer] = encoder(message, prefix)
    return buffers


def encode_to_bytes(message: Message, version: int) -> bytes:
    return b"".join(encode(message, version))


def decode_steps(cls: type[M], version: int, data: Buffer, offset: int = 0) -> Generator[None, None, M]:
    """Decode a message as a generator that yields to the event loop, so that a large one does not block it."""
    message: M = (yield from decoder_of(cls, version, True)(data, offset))[0]
    return message


def encode_steps(
    message: Message, version: int, prefix: bytearray | None = None
) -> Generator[None, None, list[Buffer]]:
    """Encode a message as a generator that yields to the event loop. The message must not change meanwhile."""
    encoder = _encoder(type(message), version, True)
    buffers: list[Buffer] = yield from encoder(message, bytearray() if prefix is None else prefix)
    return buffers


@cache
def decoder_of(cls: type[Message], version: int, in_steps: bool = False) -> Decoder:
    """Return the function from data and an offset to the message and the position after it."""
    if version not in cls.INFO.versions:
        raise DecodeError(f"{cls.__name__} has no version {version}")
    return compile_decoder(cls, version, in_steps)


@cache
def _encoder(cls: type[Message], version: int, in_steps: bool = False) -> Encoder:
    if version not in cls.INFO.versions:
        raise EncodeError(f"{cls.__name__} has no version {version}")
    return compile_encoder(cls, version, in_steps)
