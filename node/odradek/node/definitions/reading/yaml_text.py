"""Reads definitions in YAML, from the events of PyYAML's parser. It builds only JSON's types. Pure.

Plain values follow YAML 1.2 and not PyYAML's 1.1, so `no`, `010`, `12:30` and `2024-01-01` stay texts.
"""

from __future__ import annotations

import re
from typing import Any, Final, NamedTuple

import yaml

from odradek.common.slices import Steps
from odradek.node.definitions.reading.document import Document, Located, UnreadableError

_VALUES_MAX: Final = 2_000_000
"""An alias counts with all that it stands for."""
_DEPTH_MAX: Final = 40
_MERGE_KEY: Final = "<<"
_TEXT_TAG: Final = "tag:yaml.org,2002:str"
_WORDS: Final = {
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
    **dict.fromkeys(("true", "True", "TRUE"), True),
    **dict.fromkeys(("false", "False", "FALSE"), False),
}
_WHOLE_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]{0,30})")
_FRACTION: Final = re.compile(r"-?(0|[1-9][0-9]{0,30})\.[0-9]{1,30}([eE][-+]?[0-9]{1,3})?")
_LOADER: Final = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


class _Anchored(NamedTuple):
    """The value that an alias stands for, and the number of values in it."""

    value: Any
    size: int


def read_yaml(text: str) -> Steps[Document]:
    """Parse a definitions file in YAML. Raises UnreadableError."""
    try:
        return (yield from _YamlReader(text).read())
    except yaml.MarkedYAMLError as error:
        reason = " ".join(filter(None, [error.problem, error.context]))
        if "alias" in reason:
            reason += ": put a text that begins with * in quotes"
        raise _error(reason, error.problem_mark) from None
    except yaml.reader.ReaderError as error:
        line = text.encode()[: error.position].count(b"\n") + 1
        raise UnreadableError(f"line {line}: {error.reason}") from None


class _YamlReader:
    """Builds values from events, within limits."""

    def __init__(self, text: str) -> None:
        self._events = yaml.parse(text, _LOADER)
        self._anchors: dict[str, _Anchored] = {}
        self._value_count = 0
        self._document = Document()

    def read(self) -> Steps[Document]:
        next(self._events)  # the start of the stream
        if not isinstance(next(self._events), yaml.DocumentStartEvent):
            raise UnreadableError("the file has only comments")
        first = next(self._events)
        if not isinstance(first, yaml.MappingStartEvent):
            raise _error(
                "expected definitions: a JSON object, or YAML with sections like 'queues:'", first.start_mark
            )
        while not isinstance(key := next(self._events), yaml.MappingEndEvent):
            yield from self._read_section(key)
        next(self._events)  # the end of the document
        if isinstance(second := next(self._events), yaml.DocumentStartEvent):
            raise _error("a second document begins: join the two", second.start_mark)
        return self._document

    def _read_section(self, key: Any) -> Steps[None]:
        name = _key_of(key)
        first = next(self._events)
        if not isinstance(first, yaml.SequenceStartEvent):
            value = yield from self._read_value(first, depth=1)
            if isinstance(value, list):
                raise _error("a whole section cannot be an alias", first.start_mark)
            self._document.add_section(name, Located(value, _line_of(key)))
            return
        self._document.add_section(name, Located([], _line_of(key)))
        count_before = self._value_count
        values = []
        while not isinstance(event := next(self._events), yaml.SequenceEndEvent):
            values.append((yield from self._read_value(event, depth=2)))
            self._document.add_entry(name, Located(values[-1], _line_of(event)))
        self._anchor(first, values, count_before)

    def _read_value(self, first: Any, depth: int) -> Steps[Any]:
        yield
        if isinstance(first, yaml.AliasEvent):
            return self._aliased(first)
        if first.tag not in (None, _TEXT_TAG):
            raise _error("tags are not supported: put a text that begins with ! in quotes", first.start_mark)
        if depth > _DEPTH_MAX:
            raise _error(f"values are nested more than {_DEPTH_MAX} deep", first.start_mark)
        count_before = self._value_count
        self._count(1, first)
        if isinstance(first, yaml.ScalarEvent):
            value = _scalar_of(first)
        elif isinstance(first, yaml.SequenceStartEvent):
            value = yield from self._read_list(depth)
        else:
            value = yield from self._read_mapping(depth)
        self._anchor(first, value, count_before)
        return value

    def _read_list(self, depth: int) -> Steps[list[Any]]:
        values = []
        while not isinstance(event := next(self._events), yaml.SequenceEndEvent):
            values.append((yield from self._read_value(event, depth + 1)))
        return values

    def _read_mapping(self, depth: int) -> Steps[dict[str, Any]]:
        fields: dict[str, Any] = {}
        merged: dict[str, Any] = {}
        while not isinstance(key := next(self._events), yaml.MappingEndEvent):
            name = _key_of(key)
            value = yield from self._read_value(next(self._events), depth + 1)
            if name in fields:
                raise _error(f"'{name:.80}' is given twice: begin a new entry with '- '", key.start_mark)
            if name == "routing_key" and value is None:
                raise _error(
                    "routing_key has no value: write \"\", and put a key like '#' in quotes", key.start_mark
                )
            if name == _MERGE_KEY:
                merged = _merged(value, key) | merged
            else:
                fields[name] = value
        return merged | fields

    def _anchor(self, first: Any, value: Any, count_before: int) -> None:
        if first.anchor:
            self._anchors[first.anchor] = _Anchored(value, self._value_count - count_before)

    def _aliased(self, alias: Any) -> Any:
        anchored = self._anchors.get(alias.anchor)
        if anchored is None:
            raise _error(
                "this alias has no anchor: put a text that begins with * in quotes", alias.start_mark
            )
        self._count(anchored.size, alias)
        return anchored.value

    def _count(self, values: int, event: Any) -> None:
        self._value_count += values
        if self._value_count > _VALUES_MAX:
            raise _error(
                f"the file has more than {_VALUES_MAX} values, with those of its aliases", event.start_mark
            )


def _key_of(event: Any) -> str:
    if not isinstance(event, yaml.ScalarEvent):
        raise _error("a key must be a text: put a value that begins with {{ in quotes", event.start_mark)
    return str(event.value)


def _scalar_of(event: Any) -> Any:
    text = event.value
    if event.style or event.tag:
        return text
    if text in _WORDS:
        return _WORDS[text]
    if _WHOLE_NUMBER.fullmatch(text):
        return int(text)
    return float(text) if _FRACTION.fullmatch(text) else text


def _merged(value: Any, key: Any) -> dict[str, Any]:
    """Return the fields that a merge key brings. Of several mappings, the first wins."""
    merged: dict[str, Any] = {}
    for mapping in reversed(value) if isinstance(value, list) else [value]:
        if not isinstance(mapping, dict):
            raise _error(f"{_MERGE_KEY} needs a mapping, or a list of mappings", key.start_mark)
        merged.update(mapping)
    return merged


def _line_of(event: Any) -> int:
    return int(event.start_mark.line) + 1


def _error(reason: str, mark: Any) -> UnreadableError:
    return UnreadableError(f"line {mark.line + 1}, column {mark.column + 1}: {reason}")
