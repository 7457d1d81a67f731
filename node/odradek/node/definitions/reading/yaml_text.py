"""Configures PyYAML's loader for definitions, so that it builds only JSON's types and refuses a repeated key. Pure.

Plain values follow YAML 1.2 and not PyYAML's 1.1, so `no`, `010`, `12:30` and `2024-01-01` stay texts.
"""

from __future__ import annotations

import re
from typing import Any, Final, NoReturn

import yaml

from odradek.node.definitions.reading.errors import UnreadableError

_PLAIN_TAG: Final = "tag:odradek:plain"
"""Of every value that has neither quotes nor a tag."""
_MERGE_KEY: Final = "<<"
_WORDS: Final = {
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
    **dict.fromkeys(("true", "True", "TRUE"), True),
    **dict.fromkeys(("false", "False", "FALSE"), False),
}
_WHOLE_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]{0,30})")
_FRACTION: Final = re.compile(r"-?(0|[1-9][0-9]{0,30})\.[0-9]{1,30}([eE][-+]?[0-9]{1,3})?")
_BaseLoader: Any = getattr(yaml, "CBaseLoader", yaml.BaseLoader)


def parse_yaml(text: str, depth_max: int) -> Any:
    """Raises UnreadableError."""
    try:
        return _JsonTypesLoader(text, depth_max).get_single_data()
    except yaml.MarkedYAMLError as error:
        reason = ", ".join(filter(None, [error.context, error.problem]))
        if "alias" in reason:  # without its name, which may be a password
            reason = "this is no known alias: put a text that begins with * in quotes"
        raise _error(reason, error.problem_mark) from None
    except yaml.reader.ReaderError as error:
        line = text.encode()[: error.position].count(b"\n") + 1
        raise UnreadableError(f"line {line}: {error.reason}") from None
    except RecursionError:
        raise UnreadableError(f"aliases are nested more than {depth_max} deep") from None


class _JsonTypesLoader(_BaseLoader):  # type: ignore[misc]
    """Limits the depth, because the loader's C code would overflow its stack."""

    def __init__(self, text: str, depth_max: int) -> None:
        super().__init__(text)
        self.text = text
        self._depth_max = depth_max
        self._depth = 0

    def descend_resolver(self, parent: yaml.Node, _index: object) -> None:
        self._depth += 1
        if self._depth > self._depth_max:
            raise _error(f"values are nested more than {self._depth_max} deep", parent.start_mark)

    def ascend_resolver(self) -> None:
        self._depth -= 1


def _plain(loader: _JsonTypesLoader, node: yaml.Node) -> Any:
    if loader.text.startswith("!", node.start_mark.index):  # PyYAML drops the tag `!`, as of `password: ! a`
        _refuse_tag(loader, node)
    text = loader.construct_scalar(node)
    if text in _WORDS:
        return _WORDS[text]
    if _WHOLE_NUMBER.fullmatch(text):
        return int(text)
    return float(text) if _FRACTION.fullmatch(text) else text


def _mapping(loader: _JsonTypesLoader, node: yaml.Node) -> dict[str, Any]:
    if not isinstance(node, yaml.MappingNode):
        _refuse_tag(loader, node)
    fields: dict[str, Any] = {}
    for key, value in node.value:
        if not isinstance(key, yaml.ScalarNode):
            raise _error("a key must be a text: put a value that begins with {{ in quotes", key.start_mark)
        if key.value in fields:
            reason = f"'{key.value:.80}' is given twice: join the two, or begin a new entry with '- '"
            raise _error(reason, key.start_mark)
        fields[key.value] = loader.construct_object(value)
        if key.value == "routing_key" and fields[key.value] is None:
            raise _error(
                "routing_key has no value: write \"\", and put a key like '#' in quotes", key.start_mark
            )
    return _merged(fields.pop(_MERGE_KEY, []), node) | fields


def _merged(value: Any, node: yaml.Node) -> dict[str, Any]:
    """Return the fields that a merge key brings. Of several mappings, the first wins."""
    merged: dict[str, Any] = {}
    for mapping in reversed(value) if isinstance(value, list) else [value]:
        if not isinstance(mapping, dict):
            raise _error(f"{_MERGE_KEY} needs a mapping, or a list of mappings", node.start_mark)
        merged.update(mapping)
    return merged


def _refuse_tag(_loader: _JsonTypesLoader, node: yaml.Node) -> NoReturn:
    raise _error("tags are not supported: put a text that begins with ! in quotes", node.start_mark)


def _error(reason: str, mark: Any) -> UnreadableError:
    return UnreadableError(f"line {mark.line + 1}, column {mark.column + 1}: {reason}")


_JsonTypesLoader.add_implicit_resolver(_PLAIN_TAG, re.compile(""), None)
_JsonTypesLoader.add_constructor(_PLAIN_TAG, _plain)
_JsonTypesLoader.add_constructor(_JsonTypesLoader.DEFAULT_SCALAR_TAG, _JsonTypesLoader.construct_scalar)
_JsonTypesLoader.add_constructor(_JsonTypesLoader.DEFAULT_SEQUENCE_TAG, _JsonTypesLoader.construct_sequence)
_JsonTypesLoader.add_constructor(_JsonTypesLoader.DEFAULT_MAPPING_TAG, _mapping)
_JsonTypesLoader.add_constructor(None, _refuse_tag)
