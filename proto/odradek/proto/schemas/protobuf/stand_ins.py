"""Valid names that stand in for those that protoc and the protobuf library refuse, such as the package `my-db`.

A stand-in contains the name that it replaces, so `as_written` needs no table, and different names stay different.
`parsing.parse` and `parsing.load` have stand-ins. Nothing that is stored or shown may have one.
"""

import re
from collections.abc import Callable, Iterator
from typing import Any

ZERO = "0"
"""The name of the value that is added to an enum that does not begin with the number 0."""
_MARK = "Z9standin"
_STAND_IN = re.compile(rf"{_MARK}((?:[0-9a-f]{{2}})+)x[0-9a-f]*z")
_NAME_FIELDS = ("name", "package", "type_name", "extendee", "input_type", "output_type")


def stand_in(name: str, owner: str = "") -> str:
    """The stand-in for a name. It differs from that for the same name of another `owner`."""
    return name if _MARK in name else f"{_MARK}{name.encode().hex()}x{owner.encode().hex()}z"


def valid_name(dotted: str) -> str:
    """The name with a stand-in for each part that has a hyphen or begins with a digit, as Confluent's parser allows."""
    parts = dotted.split(".")
    is_odd = re.compile(r"(?a)(?=\d|\w*-)[\w-]+").fullmatch
    return ".".join(stand_in(part) if is_odd(part) else part for part in parts)


def as_written(text: str) -> str:
    """The text with the schema's own names in place of stand-ins."""
    return _STAND_IN.sub(lambda found: bytes.fromhex(found[1]).decode(errors="replace"), text)


def file_as_written(file: Any) -> Any:
    """A copy of a file's descriptor with the schema's own names."""
    data = file.SerializeToString()
    copy = type(file).FromString(data)
    if _MARK.encode() in data:
        rename(copy, as_written)
        for enum in enums(copy):
            if enum.value[0].name == ZERO:
                _remove_zero(enum)
    return copy


def _remove_zero(enum: Any) -> None:
    del enum.value[0]
    if len({value.number for value in enum.value}) == len(enum.value):
        enum.options.ClearField("allow_alias")
        if not enum.options.ByteSize():
            enum.ClearField("options")


def enums(scope: Any) -> Iterator[Any]:
    """The enums of a file or a message, at any depth."""
    yield from scope.enum_type
    for message in scope.message_type if hasattr(scope, "message_type") else scope.nested_type:
        yield from enums(message)


def json_name(name: str) -> str:
    """The JSON name of a field that declares none."""
    return re.sub("_+(.?)", lambda found: found[1].upper(), name)


def rename(descriptor: Any, new_name: Callable[[str], str]) -> None:
    """Changes each name that a descriptor declares or uses, except that of a file."""
    kind = descriptor.DESCRIPTOR.name
    for field, value in descriptor.ListFields():
        if field.message_type and field.message_type.name.endswith("DescriptorProto"):
            for inner in value:
                rename(inner, new_name)
        elif (kind, field.name) == ("FieldDescriptorProto", "name"):
            rename_field(descriptor, new_name(value))
        elif field.name in _NAME_FIELDS and (kind, field.name) != ("FileDescriptorProto", "name"):
            setattr(descriptor, field.name, new_name(value))


def rename_field(field: Any, name: str) -> None:
    if field.json_name == json_name(field.name):
        field.json_name = json_name(name)
    field.name = name
