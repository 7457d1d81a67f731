"""Parses the content of a definitions file, in JSON or YAML, and checks its size. Pure."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, Final

from odradek.common import text_files
from odradek.node.definitions.reading.errors import UnreadableError
from odradek.proto.definitions import DEFINITIONS_BYTES_MAX, TOO_LARGE

ENTRIES_MAX: Final = 200_000
_ENTRY_LENGTH_MAX: Final = 256 * 1024
"""A node works on one entry without a pause."""
_DEPTH_MAX: Final = 40

Document = dict[str, Any]
"""The sections of a file by their names. It has only JSON's types."""


def parse_document(content: bytes) -> Document:
    """Raises UnreadableError."""
    try:
        text = text_files.checked(text_files.decode(content))
    except text_files.EncodingError as error:
        raise UnreadableError(str(error)) from None
    if not text.strip():
        raise UnreadableError("the file is empty")
    if text.lstrip().startswith(("{", "/")):  # YAML would take a comment of JSON for a name
        document = _parse_json(text)
    else:
        from odradek.node.definitions.reading.yaml_text import parse_yaml  # PyYAML takes long to import

        document = parse_yaml(text, _DEPTH_MAX)
    if not isinstance(document, dict):
        raise UnreadableError("expected definitions: a JSON object, or YAML with sections like 'queues:'")
    _check_size(document)
    return document


def _parse_json(text: str) -> Any:
    try:
        return json.loads(text, object_pairs_hook=_object_of)
    except json.JSONDecodeError as error:
        reason = error.msg.removesuffix(" at").removesuffix(" starting")
        if text.startswith(("/", "]", "}"), error.pos):
            reason += ". JSON has no comments, and no comma before a closing bracket"
        raise UnreadableError(f"line {error.lineno}, column {error.colno}: {reason}") from None
    except RecursionError:
        raise UnreadableError(f"values are nested more than {_DEPTH_MAX} deep") from None
    except ValueError as error:  # also that of a number with thousands of digits, without Python's advice
        raise UnreadableError(str(error).partition("; use sys.")[0]) from None


def _object_of(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    for key, value in pairs:
        if fields.setdefault(key, value) is not value and fields[key] != value:
            names = [name for field, name in pairs if field == "name" and isinstance(name, str)]
            owner = f"the entry {names[0]!r:.80}" if names else "an object"
            raise UnreadableError(f"{owner} has two different values for {key!r:.80}")
    return fields


def _check_size(document: Document) -> None:
    """Limit what a node has to work on. A few aliases of YAML can stand for billions of values."""
    if sum(1 + len(one) if isinstance(one, list) else 1 for one in document.values()) > ENTRIES_MAX:
        raise UnreadableError(f"there are more than {ENTRIES_MAX} entries: import them in parts")
    total = 0
    for place, entry in _entries_of(document):
        total += _length_of(entry, place)
        if total > DEFINITIONS_BYTES_MAX:
            raise UnreadableError(f"with all that their aliases stand for, {TOO_LARGE}")


def _entries_of(document: Document) -> Iterator[tuple[str, Any]]:
    """Yield every part of a document, with its place for an error."""
    for name, section in document.items():
        yield "the name of a section", name
        shown = ascii(name[:80])[1:-1]
        if isinstance(section, list):
            yield from ((f"{shown}[{index}]", entry) for index, entry in enumerate(section))
        else:
            yield shown, section


def _length_of(entry: Any, place: str) -> int:
    """Count the values of an entry and the characters of its texts. Written out, the entry is at least as long."""
    length = 1
    pending = [(entry, 1)]
    while pending:
        value, depth = pending.pop()
        if isinstance(value, dict):
            value = [*value, *value.values()]
        if isinstance(value, str | list):
            length += len(value)
        if length > _ENTRY_LENGTH_MAX:
            raise UnreadableError(
                f"{place} has more than {_ENTRY_LENGTH_MAX} characters, with those of its aliases"
            )
        if depth > _DEPTH_MAX:
            raise UnreadableError(f"{place}: values are nested more than {_DEPTH_MAX} deep")
        if isinstance(value, list):
            pending += ((inner, depth + 1) for inner in value)
    return length
