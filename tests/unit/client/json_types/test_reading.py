"""What `json_as` reads, and what it refuses."""

from __future__ import annotations

import enum
import pickle
import subprocess
import sys
import threading
from dataclasses import InitVar, dataclass, field, make_dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Any, Generic, Literal, NotRequired, TypedDict, TypeVar
from uuid import UUID

import pydantic
import pytest

from odradek.client import json_as, json_deserializer, json_serializer

T = TypeVar("T")
Kind = enum.Enum("Kind", {"PLAIN": "plain"})
Access = enum.Flag("Access", ["READ", "WRITE"])
MOMENT = datetime(2026, 1, 31, 8, 0, 0, 123456, UTC)


class Visit(pydantic.BaseModel):
    page_id: int = pydantic.Field(alias="pageId")


@dataclass(frozen=True, slots=True)
class Mail:
    to: str
    copies: int = 1
    weight: float = 1
    kind: Kind = Kind.PLAIN
    side: Literal["in", "out"] = "in"
    replies: list[Mail] = field(default_factory=list)
    visit: Visit | None = None


class Row(TypedDict):
    day: date
    note: NotRequired[str]


@dataclass
class Envelope(Generic[T]):
    event: T


@dataclass
class Dated(Envelope[date], Generic[T]):
    extra: T


def test_a_field_of_a_newer_sender_is_ignored():
    assert json_as(Mail)(b'{"to": "alice", "cc": "bob"}') == Mail("alice")
    assert json_as(Row)(b'{"day": "2026-01-31", "cc": "bob"}') == {"day": MOMENT.date()}


@pytest.mark.parametrize("is_model", [False, True])
def test_the_fields_of_a_subclass_are_not_taken_for_unknown_ones(is_model):
    def define(name, base, field):
        if is_model:
            return pydantic.create_model(name, __base__=base, **{field: (date, ...)})
        return make_dataclass(name, [(field, date)], bases=(base or object,))

    animal = define("Animal", None, "born")
    read = json_as(make_dataclass("Home", [("pets", list[animal | None])]))
    _dog = define("Dog", animal, "walked")
    data = b'{"born":"2026-01-31","walked":"2026-02-01"}'
    with pytest.raises(
        ValueError, match=r"Home.pets has the fields of a Dog, which its type Animal would lose"
    ):
        read(b'{"pets":[%s]}' % data)
    born = animal(born=date(2026, 1, 31))
    assert read(b'{"pets":[%s]}' % data.replace(b"walked", b"new")).pets == [born]
    assert json_as(animal)(data) == born


def test_a_number_is_read_as_a_decimal_with_all_its_digits():
    numbers = ["12.10", "1.000000000000000001", "12345678901234567890.10", "12345678901234567890", "1E-400"]
    assert list(map(str, json_as(list[Decimal])(f"[{','.join(numbers)}]".encode()))) == numbers


def test_a_byte_order_mark_is_skipped():
    assert json_as(list[int])(b"\xef\xbb\xbf[1]") == [1]


def test_a_subclass_gives_type_variables_their_types():
    assert json_as(Dated[Decimal])(b'{"event":"2026-01-31","extra":"1"}') == Dated(MOMENT.date(), Decimal(1))


@pytest.mark.parametrize(
    ("data", "path"),
    [
        (b"{}", "to"),
        (b'{"to": 7}', "to"),
        (b'{"to": "a", "copies": "5"}', "copies"),
        (b'{"to": "a", "copies": true}', "copies"),
        (b'{"to": "a", "copies": 1.5}', "copies"),
        (b'{"to": "a", "weight": true}', "weight"),
        (b'{"to": "a", "kind": "x"}', "kind"),
        (b'{"to": "a", "replies": [{"to": null}]}', "replies.0.to"),
        (b'{"to": "a", "visit": {}}', "visit.pageId"),
    ],
)
def test_a_wrong_value_is_named(data, path):
    with pytest.raises(ValueError, match=f"for Mail\n{path}\n"):
        json_as(Mail)(data)


def test_a_model_is_read_by_its_own_rules():
    assert json_as(Visit)(b'{"pageId": "5"}') == Visit(pageId=5)
    assert json_as(Mail)(b'{"to": "a", "visit": {"pageId": "5"}}').visit == Visit(pageId=5)


@pytest.mark.parametrize(
    ("data", "value"),
    [
        (b'"2026-01-31T08:00:00.123Z"', MOMENT.replace(microsecond=123000)),  # JavaScript and Django
        (b'"2026-01-31T13:30:00.123456789+05:30"', MOMENT),  # Go
        (b'"2026-01-31T09:00:00.123456+01:00[Europe/Paris]"', MOMENT),  # Java
        (b'"-P1DT02H03M04.000005S"', -timedelta(1, 7384, 5)),  # Django
    ],
)
def test_what_other_languages_write_is_read(data, value):
    assert json_as(type(value))(data) == value


@pytest.mark.parametrize(
    ("kind", "data"),
    [
        *((Decimal, one) for one in (b'"NaN"', b"NaN", b"true", b'"1e9999999999999999999"')),
        (Decimal, b"1e9999999999999999999"),
        (list[Decimal], b"[1.000000000000000001,1.000000000000000002]"),
        *((datetime, one) for one in (b'"2026-01-31"', b'"20260131"', b"1769846400")),
        *((timedelta, one) for one in (b"5", b'"P1M"', b'"P1MT1H"')),
        (UUID, b'"7"'),
        (Access, b"4"),
        (dict[int, int], b'{"true":1}'),
        (Any, b"[" * 100_000 + b"]" * 100_000),
    ],
    ids=lambda one: str(one)[:30],
)
def test_a_value_that_would_be_guessed_or_rounded_is_refused(kind, data):
    with pytest.raises(ValueError, match="validation error"):
        json_as(kind)(data)


def test_a_class_keeps_its_own_defaults_and_errors():
    @dataclass
    class Checked:
        order: int
        note: str

        def __init__(self, order, note="none"):
            if order < 0:
                raise LookupError(order)
            self.order, self.note = order, note

    assert json_as(Checked)(b'{"order":7}') == Checked(7)
    with pytest.raises(LookupError):
        json_as(Checked)(b'{"order":-1}')


@dataclass
class Scan:
    image: bytes = b""


@dataclass
class Job:
    done: threading.Event | None = None


@dataclass
class Signup:
    password: InitVar[str]


@dataclass
class Unresolved:
    user: Missing = None  # noqa: F821


class Purge(pydantic.BaseModel):
    dry_run: bool = pydantic.Field(False, serialization_alias="dryRun")


@pytest.mark.parametrize(
    ("value", "cause"),
    [
        (Scan(None), "Scan.image is declared as bytes"),
        (Job(), "cannot read Job: .*threading.Event"),
        (Signup("a"), "Signup cannot be made of its fields: .*password"),
        (Unresolved(), "cannot read Unresolved: name 'Missing'"),
        (Purge(), "Purge.dry_run is written as 'dryRun', and is not read"),
    ],
)
def test_a_class_that_cannot_be_carried_is_refused_before_its_first_record(value, cause):
    with pytest.raises(TypeError, match=cause):
        json_as(type(value))
    with pytest.raises(TypeError, match=cause):
        json_serializer(value)
    assert json_serializer(value, check=False)


def test_an_alias_that_is_also_read_is_carried():
    class Both(pydantic.BaseModel):
        dry_run: bool = pydantic.Field(
            serialization_alias="dryRun", validation_alias=pydantic.AliasChoices("dry_run", "dryRun")
        )

    assert json_as(Both)(json_serializer(Both(dry_run=True))).dry_run


def test_the_reader_of_a_model_can_be_pickled():
    assert pickle.loads(pickle.dumps(json_as(Visit)))(b'{"pageId":1}') == Visit(pageId=1)


FIRST_USE = """
import sys, odradek.node.cli, odradek.node.node, odradek.client.cli.main
from odradek.client import Producer, json_as, json_deserializer, json_serializer

json_deserializer(json_serializer({"a": [1]}))
assert not [name for name in sys.modules if name.startswith("pydantic")]

import dataclasses, datetime, freezegun

Due = dataclasses.make_dataclass("Due", [("day", datetime.date), ("at", datetime.datetime)])
with freezegun.freeze_time("2026-01-31"):
    due = Due(datetime.date.today(), datetime.datetime.now())
    assert json_as(Due)(json_serializer(due)) == due
"""


def test_pydantic_is_imported_at_first_use_even_in_frozen_time():
    subprocess.run([sys.executable, "-c", FIRST_USE], check=True)


FRAME = b"\0\0\0\0\7"


@pytest.mark.parametrize("read", [json_deserializer, json_as(dict[str, int])])
def test_the_id_of_a_json_schema_is_skipped(read):
    assert read(FRAME + b'{"a": 1}') == {"a": 1}


@pytest.mark.parametrize("read", [json_deserializer, json_as(int)])
@pytest.mark.parametrize("payload", [b"\6tea\2", b"\n12345", b"\0\x08\x01", b"\0" + b"1", b""])
def test_avro_and_protobuf_are_named(read, payload):
    with pytest.raises(ValueError, match=r"schema 7, and is not JSON: for Avro or Protobuf"):
        read(FRAME + payload)


@pytest.mark.parametrize("encoding", ["utf-16-be", "utf-32-be"])
def test_json_that_begins_with_a_zero_byte_is_still_read(encoding):
    assert json_deserializer('{"a":1}'.encode(encoding)) == {"a": 1}
