"""Finds the *names* by which Celery revokes a task, in revocations and in tasks: its id, and its stamps' values. Pure.

A name is kept as a digest of 64 bits. A revocation has the serializer of the tasks. JSON is parsed. Of any other format
only the strings are read, because unpickling would run the publisher's code, and a name too many does no harm.

Source: Celery 5.7's control commands and its signing serializer, kombu's mailbox, and MessagePack's specification.
"""

from __future__ import annotations

import json
import pickletools
import re
from base64 import b64decode
from collections.abc import Iterator
from hashlib import blake2b
from itertools import islice
from typing import Any, Final

from odradek.common.slices import Steps, collect
from odradek.proto.amqp.tables import Table, value_of

CONTROL_SUFFIX: Final = b".pidbox"
"""Celery appends it to its setting `control_exchange`."""
_BODY_BYTES_MAX: Final = 4 * 1024 * 1024
"""Room for twice as many ids as a worker remembers."""
_VALUES_MAX: Final = 250_000
_NAMES_OF_TASK_MAX: Final = 32
_BY_ID: Final = ("revoke", "terminate")
_BY_STAMPS: Final = "revoke_by_stamped_headers"
_SIGNED_SEPARATOR: Final = b"\0\1"
_YAML_SCALAR: Final = re.compile(r"""(?:^ *- |: )['"]?([^\n]*?)['"]?$""", re.MULTILINE)
_MSGPACK_LENGTH_BYTES: Final = {0xC4: 1, 0xC5: 2, 0xC6: 4, 0xD9: 1, 0xDA: 2, 0xDB: 4}
"""For the types of bytes and strings, the size of their length."""
_MSGPACK_SKIPPED_BYTES: Final = {
    0xCA: 4, 0xCB: 8,  # floats
    0xCC: 1, 0xCD: 2, 0xCE: 4, 0xCF: 8, 0xD0: 1, 0xD1: 2, 0xD2: 4, 0xD3: 8,  # integers
    0xDC: 2, 0xDD: 4, 0xDE: 2, 0xDF: 4,  # the counts of arrays and maps
}  # fmt: skip


def revoked_by(body: bytes, content_type: bytes) -> Steps[list[int]]:
    """Return the names that a control message revokes. Any other command, and a malformed body, revoke none."""
    if len(body) > _BODY_BYTES_MAX:
        return []
    try:
        if content_type == b"application/data":  # the serializer `auth`, which wraps another
            _, _, content_type, _, body = b64decode(body).split(_SIGNED_SEPARATOR, 4)
        if b"revoke" not in body and b"terminate" not in body:
            return []
        if (strings_of := _STRING_READERS.get(content_type)) is None:
            values = yield from collect(_named_in(_parsed_json(body)))
        else:
            values = yield from collect(islice(strings_of(body), _VALUES_MAX))
            if not any(method in values for method in (*_BY_ID, _BY_STAMPS)):
                return []
    except (ValueError, RecursionError):
        return []
    return (yield from collect(_digests(iter(values))))


def names_of_task(headers: Table) -> list[int]:
    """Return the names of a task in Celery's protocol 2. A task in protocol 1 has no headers, and is not held."""
    if "task" not in headers or "id" not in headers:
        return []
    stamps = value_of(headers.get("stamps"))
    values = [value_of(headers["id"]), *_stamp_values(stamps)]
    return list(islice(_digests(iter(values)), _NAMES_OF_TASK_MAX))


def _digests(values: Iterator[object]) -> Iterator[int]:
    for value in values:
        if isinstance(value, str | int | float):
            text = str(value).encode(errors="replace")
            yield int.from_bytes(blake2b(text, digest_size=8).digest(), signed=True)


def _parsed_json(body: bytes) -> Any:
    """Parse JSON. Raises ValueError, also for too many values, which can take 40 times the memory of their text."""
    if sum(map(body.count, (b",", b"[", b"{"))) > _VALUES_MAX:
        raise ValueError("too many values")
    return json.loads(body)


def _named_in(command: Any) -> Iterator[object]:
    if not isinstance(command, dict) or not isinstance(arguments := command.get("arguments"), dict):
        return
    if command.get("method") in _BY_ID:
        yield from _as_list(arguments.get("task_id"))
    elif command.get("method") == _BY_STAMPS:
        yield from _stamp_values(arguments.get("headers"))


def _stamp_values(stamps: object) -> Iterator[object]:
    if isinstance(stamps, dict):
        for values in stamps.values():
            yield from _as_list(values)
    elif isinstance(stamps, list):  # `celery control` sends `header=value`
        yield from (one.split("=")[1] for one in stamps if isinstance(one, str) and "=" in one)


def _as_list(value: object) -> list[object]:
    return value if isinstance(value, list) else [value]


# Each reader yields at every step, also None, so that its caller can pause.


def _pickle_strings(body: bytes) -> Iterator[object]:
    for _, argument, _ in pickletools.genops(body):
        yield argument if isinstance(argument, str) else None


def _yaml_strings(body: bytes) -> Iterator[object]:
    for found in _YAML_SCALAR.finditer(body.decode()):
        yield found[1]


def _msgpack_strings(body: bytes) -> Iterator[object]:
    at = 0
    while at < len(body):
        kind = body[at]
        start = at + 1 + _MSGPACK_LENGTH_BYTES.get(kind, 0)
        is_short_string = 0xA0 <= kind <= 0xBF
        length = kind - 0xA0 if is_short_string else int.from_bytes(body[at + 1 : start])
        yield body[start : start + length].decode(errors="replace") if length else None
        at = start + length + _MSGPACK_SKIPPED_BYTES.get(kind, 0)


_STRING_READERS: Final = {
    b"application/x-python-serialize": _pickle_strings,
    b"application/x-yaml": _yaml_strings,
    b"application/x-msgpack": _msgpack_strings,
}
