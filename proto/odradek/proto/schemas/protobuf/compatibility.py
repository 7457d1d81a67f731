"""Whether one Protobuf schema reads the data of another. Messages are matched by name, and fields by number.

The reader may not change the package, omit a message or part of a `oneof`, join fields in a `oneof`, add or omit a
`required` field, or switch a numeric field between single and `repeated`.
"""

from collections.abc import Iterable, Iterator
from typing import Any

from google.protobuf.descriptor_pb2 import FieldDescriptorProto

from odradek.proto.schemas.protobuf.parsing import load
from odradek.proto.schemas.protobuf.stand_ins import as_written
from odradek.proto.schemas.schema import Schema

_SAME_ENCODING = (
    {"int32", "int64", "uint32", "uint64", "bool", "enum"},
    {"sint32", "sint64"},
    {"fixed32", "sfixed32"},
    {"fixed64", "sfixed64"},
    {"string", "bytes"},
)


def compare(reader: Schema, writer: Schema) -> Iterator[str]:
    return map(as_written, _problems(reader, writer))


def _problems(reader: Schema, writer: Schema) -> Iterator[str]:
    reads, writes = load(reader), load(writer)
    if reads.package != writes.package:
        yield f"The reader's package is {reads.package!r}, and the writer's is {writes.package!r}"
        return
    pairs = []
    known = {each.full_name: each for each in _declared(reads.message_types_by_name.values())}
    for written in _declared(writes.message_types_by_name.values()):
        if written.full_name in known:
            pairs.append((known[written.full_name], written, written.full_name))
        else:
            yield f"The reader lacks the writer's message {written.full_name!r}"
    seen = set()
    for read, written, name in pairs:
        if (read, written) in seen:
            continue
        seen.add((read, written))
        yield from _oneofs(read, written)
        for number in sorted({*read.fields_by_number, *written.fields_by_number}):
            ours, theirs = read.fields_by_number.get(number), written.fields_by_number.get(number)
            path = f"{name}.{(ours or theirs).name}"
            if problem := _field_problem(ours, theirs):
                yield f"The field {path!r} (number {number}) {problem}"
            elif ours and theirs and (inner := ours.message_type):
                pairs.append((inner, theirs.message_type, path if _is_map(inner) else inner.full_name))


def _field_problem(read: Any, written: Any) -> str | None:
    if not read:
        return "is required for the writer, and the reader lacks it" if _is(written, "required") else None
    if _is(read, "required") and not (written and _is(written, "required")):
        return "is required for the reader, and the writer may leave it out"
    if not written:
        return None
    ours, theirs = _type(read), _type(written)
    both_maps = _is_map(read.message_type) and _is_map(written.message_type)
    if ours != theirs and not both_maps and not any({ours, theirs} <= kind for kind in _SAME_ENCODING):
        return f"is {ours} for the reader, and {theirs} for the writer"
    is_number = not read.message_type and ours not in ("string", "bytes")
    if is_number and _is(read, "repeated") != _is(written, "repeated"):
        return f"is repeated only for the {'reader' if _is(read, 'repeated') else 'writer'}"
    if _is(read, "required") and read.enum_type:  # An unknown value counts as none.
        known = {*read.enum_type.values_by_number}
        if not written.enum_type or not known.issuperset(written.enum_type.values_by_number):
            return "is required for the reader, whose enum lacks values that the writer may write"
    return None


def _oneofs(read: Any, written: Any) -> Iterator[str]:
    for oneof in read.oneofs:
        numbers = {field.number for field in oneof.fields}
        if len(numbers) == 1 and oneof.name.lstrip("X").startswith("_"):  # proto3's `optional`
            continue
        joined = [field for field in written.fields if field.number in numbers]
        if before := written.oneofs_by_name.get(oneof.name, joined and joined[0].containing_oneof):
            for field in before.fields:
                if field.number not in numbers:
                    yield f"The reader's oneof {oneof.full_name!r} lacks the writer's field {field.name!r}"
        if len({(field.containing_oneof or field).name for field in joined}) > 1:
            names = ", ".join(repr(field.name) for field in joined)
            yield f"The reader's oneof {oneof.full_name!r} joins {names}, of which the writer may set several"


def _declared(messages: Iterable[Any]) -> Iterator[Any]:
    for message in messages:
        if not _is_map(message):
            yield message
            yield from _declared(message.nested_types)


def _is_map(message: Any) -> bool:
    return bool(message and message.GetOptions().map_entry)


def _is(field: Any, label: str) -> bool:
    if hasattr(field, f"is_{label}"):  # Since protobuf 6; 7 has no `label`.
        return bool(getattr(field, f"is_{label}"))
    return bool(field.label == getattr(field, f"LABEL_{label.upper()}"))


def _type(field: Any) -> str:
    name = FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()
    return f"{name} {field.message_type.full_name}" if field.message_type else name
