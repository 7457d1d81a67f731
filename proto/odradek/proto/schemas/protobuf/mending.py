"""Rewrites what Confluent's registry accepts and protoc refuses, without changing how records are encoded.

Kafka Connect writes much of it. Only sources that protoc or the library refuses are mended, so the identity of
others holds.
"""

import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from google.protobuf.descriptor_pb2 import EnumValueDescriptorProto

from odradek.proto.schemas.protobuf.stand_ins import (
    ZERO,
    enums,
    json_name,
    rename,
    rename_field,
    stand_in,
    valid_name,
)

STRING = r""""(?>\\.|[^"\\\n])*+"?|'(?>\\.|[^'\\\n])*+'?"""
COMMENT = r"//.*|/\*(?s:.*?)(?:\*/|\Z)"
_NUMBER = re.compile(r"(?i)0x[0-9a-f]+|(\d+\.?\d*|\.\d+)(e-?\d*)?f?")
_WORD = r"(?P<package>\bpackage\s+)?(?P<word>[\w.][\w.-]*)"
_IMPORT = r"""\bimport\s*(?:(?:weak|option)\s*)?["'](?P<path>[^"'\n]*)["']\s*;"""
_DEFAULT = rf"default\s*=\s*(?:{STRING}|[\w.+-]+)\s*"
_DECLARATION = (
    r"\benum\s+(?P<enum>\w+)(?=\s*\{)|(?P<brace>[{}])|>\s*\w+|(?P<name>\w++)(?=\s*=\s*-?\d)|\w+"
    rf"|\[(?>{STRING}|[^\[\]])*+\]"
)
_ENUM = rf"(?P<head>\benum\s+(?P<enum>\w+)\s*\{{)(?P<body>(?>{COMMENT}|{STRING}|[^{{}}])*+)(?=\}})"
_UNKNOWN_OPTION = r'Option "(\([\w.]+\))" (?:unknown|is resolved to)'
_SAME_JSON_NAME = r'JSON name of field "(\w+)" \S+ conflicts with the default JSON name of field "(\w+)"'
_SAME_VALUE_NAME = r'(\w+)" is already defined|Enum name (\w+) has the same name as'


@dataclass
class ProtoSources:
    """The files of a schema by their names: some as text, and some as descriptors."""

    built_in: Collection[str]
    texts: dict[str, str] = field(default_factory=dict)
    compiled: dict[str, Any] = field(default_factory=dict)
    dropped_imports: list[str] = field(default_factory=list)

    def mend(self, error: str) -> bool:
        """Mends one kind of cause of protoc's error. Returns False if it knows none."""
        before = self._snapshot()
        for mend in (
            self._replace_invalid_names,
            self._drop_missing_imports,
            self._drop_unknown_option,
            self._drop_defaults,
            self._add_zeros,
            self._allow_aliases,
            self._replace_clashing_names,
        ):
            mend(error)
            if self._snapshot() != before:
                return True
        return False

    def mend_json_names(self, files: Iterable[Any]) -> bool:
        """Renames the fields that share a JSON name in protoc's result. Returns False if there are none to rename.

        In proto2 protoc only warns of them, but the library does not load them."""
        names = {name for message in messages(_outermost(files)) for name in _sharing_json_name(message)}
        if not names:
            return False
        before = self._snapshot()
        self._replace(_Clashes(fields=names, values=set()))
        return self._snapshot() != before

    def _snapshot(self) -> list[object]:
        return [*self.texts.values(), *(file.SerializeToString() for file in self.compiled.values())]

    def _rewrite(self, change: Callable[[str], str]) -> None:
        self.texts = {name: change(text) for name, text in self.texts.items()}

    def _replace_invalid_names(self, _: str) -> None:
        self._rewrite(lambda text: _replaced(_WORD, _valid_word, text))
        for file in self.compiled.values():
            rename(file, valid_name)

    def _drop_missing_imports(self, _: str) -> None:
        """A file may be imported only for its options. If a field needs it, protoc then misses the type."""
        known = {*self.built_in, *self.texts, *self.compiled}

        def unless_missing(statement: re.Match[str]) -> str:
            if statement["path"] in known:
                return statement[0]
            self.dropped_imports.append(statement["path"])
            return re.sub(".", " ", statement[0])

        self._rewrite(lambda text: _replaced(_IMPORT, unless_missing, text))
        for file in self.compiled.values():
            self.dropped_imports += _drop_dependencies(file, known)

    def _drop_unknown_option(self, error: str) -> None:
        if unknown := re.search(_UNKNOWN_OPTION, error):
            self._rewrite(lambda text: _without_option(unknown[1], text))

    def _drop_defaults(self, error: str) -> None:
        """Connect gives a field its column's default, which has no effect in proto3."""
        if "default values are not allowed in proto3" not in error:
            return
        self._rewrite(_without_defaults)
        for message in messages(_outermost(f for f in self.compiled.values() if f.syntax == "proto3")):
            for each in message.field:
                each.ClearField("default_value")

    def _add_zeros(self, error: str) -> None:
        """Connect writes every enum in proto3, also one from proto2 that does not begin with the value 0."""
        if "first enum value must be zero" not in error:
            return
        self._rewrite(lambda text: _replaced(_ENUM, _with_zero, text) if is_proto3(text) else text)
        for file in self.compiled.values():
            for enum in enums(file) if file.syntax == "proto3" else ():
                if enum.value and enum.value[0].number:
                    if not all(value.number for value in enum.value):
                        enum.options.allow_alias = True
                    enum.value.insert(0, EnumValueDescriptorProto(name=stand_in(ZERO, enum.name), number=0))

    def _allow_aliases(self, error: str) -> None:
        """Connect keeps an enum's aliases, and loses the option that allows them."""
        if "uses the same enum value as" in error:
            self._rewrite(lambda text: _replaced(_ENUM, _with_aliases, text))

    def _replace_clashing_names(self, error: str) -> None:
        """Java lets fields share a JSON name, and gives each enum a scope of its own."""
        self._replace(_Clashes(_names_in(_SAME_JSON_NAME, error), _names_in(_SAME_VALUE_NAME, error)))

    def _replace(self, clashes: "_Clashes") -> None:
        self._rewrite(clashes.replace_in_text)
        for file in self.compiled.values():
            clashes.replace_in_descriptor(file)


@dataclass(frozen=True)
class _Clashes:
    """The names of fields and of enum values that need a stand-in. A map keeps its name, which its entry repeats."""

    fields: set[str]
    values: set[str]

    def replace_in_text(self, text: str) -> str:
        enum = ""
        depth = 0  # of braces in that enum

        def replace(token: re.Match[str]) -> str:
            nonlocal enum, depth
            if token["enum"]:
                enum = token["enum"]
            elif token["brace"] and enum:
                depth += 1 if token["brace"] == "{" else -1
                enum = enum if depth else ""
            elif token["name"] in (self.values if enum else self.fields):
                return stand_in(token["name"], enum)
            return token[0]

        return _replaced(_DECLARATION, replace, text)

    def replace_in_descriptor(self, file: Any) -> None:
        for message in messages(file.message_type):
            entries = {inner.name for inner in message.nested_type if inner.options.map_entry}
            for each in message.field:
                if each.name in self.fields and each.type_name.rpartition(".")[2] not in entries:
                    rename_field(each, stand_in(each.name))
        for enum in enums(file):
            for value in enum.value:
                if value.name in self.values:
                    value.name = stand_in(value.name, enum.name)


def imports_of(text: str) -> set[str]:
    """The paths that a text imports, except publicly."""
    return {found["path"] for found in re.finditer(f"{COMMENT}|{STRING}|{_IMPORT}", text) if found["path"]}


def messages(outermost: Iterable[Any]) -> Iterator[Any]:
    for message in outermost:
        yield message
        yield from messages(message.nested_type)


def _outermost(files: Iterable[Any]) -> list[Any]:
    return [message for file in files for message in file.message_type]


def _sharing_json_name(message: Any) -> list[str]:
    """The fields whose JSON name follows from their name, and is another field's too."""
    if message.options.deprecated_legacy_json_field_conflicts:
        return []
    uses = Counter(each.json_name for each in message.field)
    shared = [each for each in message.field if uses[each.json_name] > 1]
    return [each.name for each in shared if each.json_name == json_name(each.name)]


def _replaced(pattern: str, replace: Callable[[re.Match[str]], str], text: str) -> str:
    """Replaces a pattern outside of comments and strings."""
    tokens = f"(?a)(?P<kept>{COMMENT}|{STRING})|{pattern}"
    return re.sub(tokens, lambda token: token["kept"] or replace(token), text)


def _names_in(pattern: str, error: str) -> set[str]:
    return {name for names in re.findall(pattern, error) for name in names if name}


def _valid_word(token: re.Match[str]) -> str:
    if not token["package"] and _NUMBER.fullmatch(token["word"]):
        return token[0]
    return (token["package"] or "") + valid_name(token["word"])


def _drop_dependencies(file: Any, known: set[str]) -> list[str]:
    """Removes the unknown imports of a descriptor that are not public, and returns them."""
    before = list(file.dependency)
    public = {name for index, name in enumerate(before) if index in file.public_dependency}
    kept = [name for name in before if name in known or name in public]
    if kept != before:
        file.dependency[:] = kept
        file.public_dependency[:] = [index for index, name in enumerate(kept) if name in public]
        del file.weak_dependency[:]
    return [name for name in before if name not in kept]


def is_proto3(text: str) -> bool:
    return bool(re.search(r"""\bsyntax\s*=\s*["']proto3""", text))


def _numbers_in(enum_body: str) -> list[str]:
    values = re.sub(rf"{COMMENT}|{STRING}|\[.*?\]|\boption\b[^;\"']*", "", enum_body)
    return re.findall(r"=\s*(-?\d+)\b", values)


def _with_zero(enum: re.Match[str]) -> str:
    if _numbers_in(enum["body"])[:1] == ["0"]:
        return enum[0]
    return f"{enum['head']} {stand_in(ZERO, enum['enum'])} = 0; {enum['body']}"


def _with_aliases(enum: re.Match[str]) -> str:
    numbers = _numbers_in(enum["body"])
    if "allow_alias" in re.sub(f"{COMMENT}|{STRING}", "", enum["body"]) or len(set(numbers)) == len(numbers):
        return enum[0]
    return f"{enum['head']} option allow_alias = true; {enum['body']}"


def _without_defaults(text: str) -> str:
    if not is_proto3(text):
        return text
    option = rf"\[\s*{_DEFAULT}\]|(?<=\[)\s*{_DEFAULT},|,\s*{_DEFAULT}"
    return _replaced(option, lambda found: re.sub(".", " ", found[0]), text)


def _without_option(name: str, text: str) -> str:
    """Other registries accept an option that is not declared. It has no effect on records."""
    plain = r""""(?>\\.|[^"\\])*+"|'[^']*+'|[^{}]"""
    part = plain
    for _ in range(5):
        part = rf"{plain}|\{{(?>{part})*+\}}"
    option = rf"{re.escape(name)}[\w.()]*\s*=(?>(?![,;\]])(?:{part}))++"
    text = re.sub(rf"\boption\s*{option};|{option},", "", text)
    return re.sub(rf"\[\s*{option}\]|,\s*{option}", "", text)
