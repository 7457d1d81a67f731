"""A descriptor without the differences that come from printing it.

Messages keep their order, because a record names its message by position."""

from collections.abc import Mapping, Sequence
from operator import attrgetter
from typing import Any

from google.protobuf.message import Message

from odradek.proto.schemas.protobuf.numbering import places
from odradek.proto.schemas.protobuf.parsing import built_in_files, has_entries, messages, parse, with_options
from odradek.proto.schemas.protobuf.stand_ins import as_written
from odradek.proto.schemas.schema import Schema

_NAME, _NUMBER = attrgetter("name"), attrgetter("number")


def normalized(schema: Schema, which: int = -1) -> Any:
    file = with_options(schema, which)
    imports = sorted(file.dependency)
    for indexes in file.public_dependency, file.weak_dependency:
        indexes[:] = sorted(imports.index(file.dependency[index]) for index in indexes)
    file.dependency[:] = imports
    file.service.sort(key=_NAME)
    for scope in file, *messages(file.message_type):
        scope.extension.sort(key=attrgetter("extendee", "number"))
        scope.enum_type.sort(key=_NAME)
        for enum in scope.enum_type:
            default = enum.value[0].number
            enum.value.sort(key=lambda value, first=default: (value.number != first, value.number))
            _join_reserved(enum, gap=1)
    for message in messages(file.message_type):
        message.field.sort(key=_NUMBER)
        message.extension_range.sort(key=attrgetter("start"))
        _join_reserved(message, gap=0)
        positions = {name: index for index, name in enumerate(sorted(map(_NAME, message.oneof_decl)))}
        for field in message.field:
            if field.HasField("oneof_index"):
                field.oneof_index = positions[message.oneof_decl[field.oneof_index].name]
        message.oneof_decl.sort(key=_NAME)
    return file


def content(schema: Schema) -> Any:
    """The schema as JSON with field numbers, because the bytes of a descriptor depend on the library."""
    files = parse(schema)
    own = {
        f.name: _file(normalized(schema, i)) for i, f in enumerate(files) if f.name not in built_in_files()
    }
    disputed = {as_written(place.name): place.indexes for place in places(files[-1]) if place.is_disputed}
    return own, disputed, bool(disputed) and has_entries(schema)


def _file(file: Any) -> Any:
    for message in messages(file.message_type):
        # Printers move a field, and with it the message that a map or a group declares.
        groups = (field for field in (*message.field, *message.extension) if field.type == field.TYPE_GROUP)
        moved = {field.type_name.rpartition(".")[2] for field in groups}
        moved |= {inner.name for inner in message.nested_type if inner.options.map_entry}
        message.nested_type.sort(key=lambda inner, moved=moved: inner.name if inner.name in moved else "")
    return _plain(file)


def _join_reserved(owner: Any, gap: int) -> None:
    owner.reserved_name.sort()
    spans = owner.reserved_range
    spans.sort(key=attrgetter("start"))
    for index in range(len(spans) - 1, 0, -1):
        if spans[index - 1].end + gap == spans[index].start:
            spans[index - 1].end = spans.pop(index).end


def _plain(value: Any) -> Any:
    if isinstance(value, Message):
        fields = ((field, _plain(inner)) for field, inner in value.ListFields())
        return {field.number: inner for field, inner in fields if inner != {} or field.name != "options"}
    if isinstance(value, Mapping):
        return {key: _plain(value[key]) for key in value}
    if isinstance(value, Sequence) and not isinstance(value, str):
        return [_plain(each) for each in value]
    return value
