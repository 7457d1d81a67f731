"""The run-time support of the generated codecs: varints, tagged fields, errors, and the limits on hostile input.

Generated code handles the common case inline, and calls this module for long varints, tagged fields and errors.

Lengths and counts are compared with the remaining bytes before anything is allocated. A tag section holds at most
`MAX_TAGS` entries in ascending order. Every array is charged to a memory budget that grows with the frame, because an
element of one byte becomes an object of a hundred. Nesting needs no limit, because the schema fixes it. Source:
KIP-482; CVE-2026-111115, CVE-2026-111108, CVE-2022-34917.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, lru_cache
from struct import Struct as Packed
from typing import Any, Final, NoReturn

from odradek.proto.kafka.schema import Buffer

MAX_TAGS: Final = 10_000
"""Most entries in one section of tagged fields, known and unknown together. Kafka's MAX_TAGGED_FIELD_COUNT."""

MAX_ELEMENTS: Final = 1_000_000
"""Most elements of an array in a request. Kafka's MAX_ARRAY_LENGTH. Responses and stored records may have more."""

MAX_STRING_BYTES: Final = 32_767
"""The longest string in a request. The compact form allows more, but Java clients could not read it back."""

MAX_EMPTY_ELEMENTS: Final = 1024
"""Most elements of an array whose elements take no bytes at all."""

MEMORY_FLOOR: Final = 16 << 20
MEMORY_PER_BYTE: Final = 16
MEMORY_CEILING: Final = 512 << 20
"""The cap on the memory of one decoded message. Below it, the budget is MEMORY_FLOOR plus MEMORY_PER_BYTE per byte."""


class DecodeError(ValueError):
    """The bytes are not a message of the expected type and version. The connection they came from is closed."""


class EncodeError(ValueError):
    """A message cannot be encoded in the requested version, because of a bug or a value that was not checked."""


LENGTHS: Final = tuple([bytes((value,)) for value in range(128)])
"""The encoded unsigned varints of 0 to 127, which take one byte each."""


@cache
def packer(layout: str) -> Callable[..., bytes]:
    """Return a cached big-endian `struct` packer. The cache is unbounded, so `layout` must not come from a client."""
    return Packed(">" + layout).pack


@cache
def unpacker(layout: str) -> Callable[[Buffer, int], tuple[Any, ...]]:
    """Return a cached big-endian `struct` unpacker. The cache is unbounded, so `layout` must not come from a client."""
    return Packed(">" + layout).unpack_from


SHORT_ARRAY: Final = 33
"""Arrays of numbers with fewer elements than this use precompiled `struct` formats."""


@cache
def array_packers(code: str) -> tuple[Callable[..., bytes], ...]:
    return tuple([packer(f"{count}{code}") for count in range(SHORT_ARRAY)])


@cache
def array_unpackers(code: str) -> tuple[Callable[[Buffer, int], tuple[Any, ...]], ...]:
    return tuple([unpacker(f"{count}{code}") for count in range(SHORT_ARRAY)])


def pack_array(code: str, values: list[Any]) -> bytes:
    return Packed(f">{len(values)}{code}").pack(*values)


def unpack_array(code: str, count: int, data: Buffer, position: int) -> tuple[Any, ...]:
    """Read an array of numbers. The caller has checked `count` against the remaining bytes."""
    return Packed(f">{count}{code}").unpack_from(data, position)


@lru_cache(1024)  # tags and the sizes of small batches repeat
def uvarint(value: int) -> bytes:
    """An unsigned varint of up to five bytes."""
    if value < 128:
        return LENGTHS[value]
    if value < 16384:
        return (value >> 7 | (value & 127 | 128) << 8).to_bytes(2)
    if value >> 32:
        raise EncodeError(f"{value} does not fit an unsigned varint")
    encoded = bytearray()
    while value > 127:
        encoded.append(value & 127 | 128)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)


def long_uvarint(data: Buffer, position: int, first: int) -> tuple[int, int]:
    """Continues an unsigned varint after its first byte, which was above 127. Returns the value and the next
    position. Raises DecodeError beyond five bytes or 32 bits, IndexError at the end of the data."""
    value = first & 127
    for shift in (7, 14, 21, 28):
        byte = data[position]
        position += 1
        value |= (byte & 127) << shift
        if byte < 128:
            if value >> 32:
                break
            return value, position
    raise DecodeError("a varint exceeds 32 bits")


def read_uvarint(data: Buffer, position: int) -> tuple[int, int]:
    """Reads an unsigned varint. Returns the value and the next position; errors as `long_uvarint`."""
    first = data[position]
    if first < 128:
        return first, position + 1
    return long_uvarint(data, position + 1, first)


def skip_tags(data: Buffer, position: int, end: int) -> int:
    """Skips a section of tagged fields none of which is known. Returns the position after it."""
    count, position = read_uvarint(data, position)
    previous = -1
    if count > MAX_TAGS:
        fail_tags(count)
    for _ in range(count):
        tag, size, position = read_tag(data, position, end, previous)
        position += size
        previous = tag
    return position


def read_tag(data: Buffer, position: int, end: int, previous: int) -> tuple[int, int, int]:
    """Reads the tag and size of one tagged field. Returns them and the position of its value."""
    tag, size = data[position], data[position + 1]
    if tag < 128 and size < 128:
        position += 2
    else:
        tag, position = read_uvarint(data, position)
        size, position = read_uvarint(data, position)
    if tag <= previous:
        raise DecodeError(f"tag {tag} after tag {previous}")
    if size > end - position:
        raise DecodeError(f"a tagged field of {size} bytes where {end - position} remain")
    return tag, size, position


def fail_tags(count: int) -> NoReturn:
    raise DecodeError(f"{count} tagged fields, more than {MAX_TAGS}")


def fail_tag_size(tag: int, declared: int, used: int) -> NoReturn:
    raise DecodeError(f"the field of tag {tag} took {used} bytes, not the {declared} declared")


def fail_null(field: str) -> NoReturn:
    raise DecodeError(f"null in {field}")


def fail_length(field: str, length: int, remaining: int) -> NoReturn:
    raise DecodeError(f"{field} of {length} bytes where {remaining} remain")


def fail_string(field: str, length: int) -> NoReturn:
    raise DecodeError(f"{field} of {length} bytes, more than {MAX_STRING_BYTES}")


def fail_count(field: str, count: int, remaining: int) -> NoReturn:
    if MAX_ELEMENTS < count <= remaining:
        raise DecodeError(f"{field} of {count} elements, more than {MAX_ELEMENTS}")
    raise DecodeError(f"{field} of {count} elements where {remaining} bytes remain")


def fail_memory(field: str, count: int) -> NoReturn:
    raise DecodeError(f"{count} elements of {field} would take more memory than a frame of this size may")


def fail_uuid(value: bytes) -> NoReturn:
    raise EncodeError(f"a uuid of {len(value)} bytes")


def decode_failure(message: str, error: Exception) -> DecodeError:
    """Turn an exception from decoding into a DecodeError that names the message type."""
    reason = str(error) if isinstance(error, (DecodeError, UnicodeDecodeError)) else "the data ends too early"
    return DecodeError(f"{message}: {reason}")


def encode_failure(message: str, error: Exception) -> EncodeError:
    return EncodeError(f"{message}: {error}")
