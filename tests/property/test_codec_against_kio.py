"""Every message that kio knows, compared with it: it reads the bytes we write, field by field the same, and
what it writes is what we wrote.

kio gives some fields richer types (durations, points in time, enumerations): `plain` takes them back, and the
values are kept where those types can hold them.
"""

from __future__ import annotations

import datetime
import io
from collections.abc import Callable
from enum import Enum
from typing import Any
from uuid import UUID

import pytest
from kio.index import UnknownAPIKey, UnknownEntity, load_request_schema, load_response_schema
from kio.serial import entity_reader, entity_writer
from tests.property.codec_cases import MESSAGE_CASES
from tests.support.clients.kafka_messages import FIRST_OWN_TAG, Values, all_versions, messages

from odradek.proto.kafka.codec import decode_exactly, encode_to_bytes
from odradek.proto.kafka.layout import layout_of
from odradek.proto.kafka.schema import ZERO_UUID, Message, Struct

REPRESENTABLE = Values(
    largest_int64=2**40,
    smallest_int64=0,
    smallest_int32=-(2**31),
    known_error_codes=True,
    own_fields=False,
)
#: Fields that kio knows under an older name.
OLDER_NAMES = {
    "generation_id_or_member_epoch": "generation_id",
    "acceptable_recovery_lag_legacy": "acceptable_recovery_lag",
}
_EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
_MILLISECOND = datetime.timedelta(milliseconds=1)


def kio_class(cls: type[Message], version: int) -> Any:
    """kio's class for one version, or None."""
    load: Callable[[int, int], Any] = (
        load_request_schema if cls.__name__.endswith("Request") else load_response_schema
    )
    try:
        return load(cls.INFO.key or 0, version)
    except (UnknownEntity, UnknownAPIKey):
        return None


def comparable(name: str) -> str:
    """The name of a field without underscores, and without the unit, which kio leaves out."""
    return OLDER_NAMES.get(name, name).removesuffix("_ms").replace("_", "")


def plain(value: Any) -> Any:
    """A value of kio as ours would be: entities as dictionaries of their fields."""
    if isinstance(value, tuple):
        return [plain(element) for element in value]
    if isinstance(value, datetime.timedelta):
        return value // _MILLISECOND
    if isinstance(value, datetime.datetime):
        return (value - _EPOCH) // _MILLISECOND
    if isinstance(value, UUID):
        return value.bytes
    if isinstance(value, Enum):
        return value.value
    if hasattr(value, "__dataclass_fields__"):
        return {comparable(name): plain(getattr(value, name)) for name in value.__slots__}
    return value


def ours(message: Struct, version: int, flexible: bool) -> dict[str, Any]:
    """The fields of the version by name, structures as dictionaries."""
    layout = layout_of(type(message), version, flexible)
    items = [*layout.items, *(item for tag, item in layout.tagged if tag < FIRST_OWN_TAG)]
    return {comparable(item.name): unfolded(getattr(message, item.name), version, flexible) for item in items}


def unfolded(value: Any, version: int, flexible: bool) -> Any:
    if isinstance(value, Struct):
        return ours(value, version, flexible)
    if isinstance(value, list):
        return [unfolded(element, version, flexible) for element in value]
    return bytes(value) if isinstance(value, memoryview) else value


def same(mine: Any, theirs: Any) -> bool:
    """kio reads a zero uuid as None, and a point in time of -1 as None."""
    if isinstance(mine, dict) and isinstance(theirs, dict):
        assert mine.keys() == theirs.keys()
        return all(same(mine[name], theirs[name]) for name in mine)
    if isinstance(mine, list) and isinstance(theirs, list):
        return len(mine) == len(theirs) and all(map(same, mine, theirs))
    if theirs is None:
        return mine in (None, ZERO_UUID, -1)
    return bool(mine == theirs)


def compare_version(cls: type[Message], version: int, theirs: Any) -> None:
    read, write = entity_reader(theirs), entity_writer(theirs)
    flexible = version >= cls.INFO.flexible_from

    for message in messages(cls, version, REPRESENTABLE):
        encoded = encode_to_bytes(message, version)
        entity, end = read(encoded, 0)
        assert end == len(encoded)
        mine = ours(decode_exactly(cls, version, encoded), version, flexible)
        assert same(mine, plain(entity)), f"{mine}\n{plain(entity)}"
        written = io.BytesIO()
        write(written, entity)
        assert written.getvalue() == encoded


@pytest.mark.parametrize("cls", MESSAGE_CASES)
def test_kio_reads_and_writes_the_same(cls: type[Message]) -> None:
    known = [(version, theirs) for version in all_versions(cls) if (theirs := kio_class(cls, version))]
    assert known or cls.INFO.key >= 93, "kio does not know the message at all"
    for version, theirs in known:
        compare_version(cls, version, theirs)
