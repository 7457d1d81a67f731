"""Handles a proto3 enum whose value 0 is not its first, which Kafka Connect can write.

Java takes the first value for the default, so it omits that one and writes the 0. Fields of such an enum therefore
need presence to be read and written.
"""

from functools import lru_cache
from typing import Any

from google.protobuf.descriptor_pool import DescriptorPool

from odradek.proto.schemas.protobuf.parsing import load, messages, parse
from odradek.proto.schemas.protobuf.stand_ins import ZERO, as_written, stand_in
from odradek.proto.schemas.schema import CACHED_SCHEMAS, Schema


def late_zero(enum: Any) -> Any:
    """The enum's own value 0 if `mending` has put another before it, or else None."""
    if as_written(enum.values[0].name) != ZERO:
        return None
    return next((value for value in list(enum.values)[1:] if not value.number), None)


@lru_cache(CACHED_SCHEMAS)
def pool_for_records(schema: Schema) -> Any:
    """The schema's types, in which the fields of those enums are `optional`."""
    loaded = load(schema).pool
    pool: Any = DescriptorPool()
    for file in parse(schema):
        copy = type(file).FromString(file.SerializeToString())
        for message in messages(copy.message_type) if copy.syntax == "proto3" else ():
            _add_presence(message, loaded)
        pool.Add(copy)
    return pool


def _add_presence(message: Any, loaded: Any) -> None:
    if message.options.map_entry:
        return
    for field in message.field:
        is_plain = field.label == field.LABEL_OPTIONAL and not field.HasField("oneof_index")
        if (
            is_plain
            and field.type == field.TYPE_ENUM
            and late_zero(loaded.FindEnumTypeByName(field.type_name[1:]))
        ):
            field.proto3_optional = True
            field.oneof_index = len(message.oneof_decl)
            message.oneof_decl.add(name=stand_in(f"_{field.number}"))
