"""Lists what `mending` drops from a schema's texts: missing imports, undeclared options, and defaults in proto3.

Descriptors lack these parts, and so does `formats.identity`. Validators and Kafka Connect read them from the text.
"""

import re
from collections import deque
from collections.abc import Iterator
from typing import NamedTuple

from odradek.proto.schemas.protobuf.mending import COMMENT, STRING, imports_of, is_proto3, messages
from odradek.proto.schemas.protobuf.parsing import MAX_BRACES, built_in_files, parse
from odradek.proto.schemas.protobuf.stand_ins import as_written
from odradek.proto.schemas.schema import Schema

_TOKEN = re.compile(rf"{COMMENT}|({STRING}|[\w.+-]+|\S)")
_END = ""


class _Option(NamedTuple):
    """An option without its formatting. `owner` is the path of the declaration that has it."""

    owner: str
    name: str
    value: str


def ignored_by_file(schema: Schema) -> dict[str, list[str]]:
    """The ignored parts of the schema, under the name "", and of each reference that it imports."""
    imported = {file.name for file in parse(schema)} - built_in_files().keys()
    texts = {name: text for name, text in schema.references if name in imported} | {"": schema.text}
    return {name: parts for name, text in texts.items() if (parts := ignored_parts(schema, text))}


def ignored_parts(schema: Schema, text: str) -> list[str]:
    """The parts that `parse` drops from a text, which is the schema's own or that of a reference."""
    known = {*dict(schema.references), *built_in_files()}
    declared = [f".{name}" for name in _extensions(schema)]
    parts = [f"import {path}" for path in sorted(imports_of(text) - known)]
    drops_defaults = is_proto3(text)
    # Options of one name keep their order, because they are the items of a list.
    for option in sorted(_OptionReader(text).options(), key=lambda one: (one.owner, one.name)):
        if custom := re.match(r"\(\.?(.*?)\)", option.name):
            is_dropped = not any(name.endswith(f".{custom[1]}") for name in declared)
        else:
            is_dropped = drops_defaults and option.name == "default"
        if is_dropped:
            parts.append(f"{option.owner} {option.name}={option.value}")
    return parts


def _extensions(schema: Schema) -> Iterator[str]:
    """The names of all extensions. One that a message declares has only that message's name before it."""
    for file in parse(schema):
        yield from (as_written(f"{file.package}.{one.name}") for one in file.extension)
        for message in messages(file.message_type):
            yield from (as_written(f"{file.package}.{message.name}.{one.name}") for one in message.extension)


class _OptionReader:
    """Finds the options in a text that compiles. Nothing has checked the value of an undeclared option."""

    def __init__(self, text: str) -> None:
        self._tokens = deque(filter(None, _TOKEN.findall(text.removeprefix("\ufeff").replace("\r", "\n"))))

    def options(self) -> Iterator[_Option]:
        scopes: list[str] = []
        statement: list[str] = []
        while token := self._take():
            if token == "option" and not statement:
                yield self._option(scopes)
            elif token == "[":
                while self._goes_on("]"):
                    yield self._option([*scopes, _declared_name(statement)])
            elif token == "{":
                scopes.append(_declared_name(statement))
            elif token == "}":
                del scopes[-1:]
            else:
                statement.append(token)
            if token in ("{", "}", ";"):
                statement = []

    def _option(self, owner: list[str]) -> _Option:
        name = "".join(iter(lambda: self._take() or "=", "="))
        return _Option(".".join(owner), name, self._value(0))

    def _value(self, depth: int) -> str:
        token = self._take()
        items = []
        if token == "[" and depth < MAX_BRACES:
            while self._goes_on("]"):
                items.append(self._value(depth + 1))
            return f"[{','.join(items)}]"
        if token in ("{", "<") and depth < MAX_BRACES:
            while self._goes_on("}" if token == "{" else ">"):
                key = self._take()
                self._skip(":")
                items.append(f"{key}:{self._value(depth + 1)}")
            return "{" + ",".join(sorted(items, key=lambda item: item.partition(":")[0])) + "}"
        return self._string(token) if token.startswith(("'", '"')) else token

    def _string(self, first: str) -> str:
        """Join adjacent strings, whichever quotes they have."""
        content = first[1:-1]
        while self._tokens and self._tokens[0].startswith(("'", '"')):
            content += self._take()[1:-1]
        return repr(re.sub(r"""\\(["'])|(\\.)""", r"\1\2", content))

    def _goes_on(self, closing: str) -> bool:
        """Pass a separator or the end of a list. Return whether an item follows."""
        self._skip(",", ";")
        return bool(self._tokens) and not self._skip(closing)

    def _skip(self, *tokens: str) -> bool:
        return bool(self._tokens and self._tokens[0] in tokens and self._take())

    def _take(self) -> str:
        return self._tokens.popleft() if self._tokens else _END


def _declared_name(statement: list[str]) -> str:
    """The name before the number of a field, or after a keyword such as `message`."""
    return statement[statement.index("=") - 1] if "=" in statement else "".join(statement[1:2])
