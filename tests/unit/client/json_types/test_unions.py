"""A value is read as the member of a union that it was written from, or is refused."""

import dataclasses
import enum
import json
from collections import Counter
from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from random import Random
from typing import Annotated, Any, Generic, Literal, NamedTuple, NewType, NotRequired, TypedDict, TypeVar
from uuid import UUID

import pydantic
import pytest
from typing_extensions import TypeAliasType

from odradek.client import json_as, json_serializer
from odradek.client.json_types.reading import _warn_once

T = TypeVar("T")


class Kind(enum.Enum):
    A = "a"
    B = "b"


def event(name, **fields):
    """A dataclass with the field `order`. A field is a type, or a type and a default."""
    specs = [(key, *one) if isinstance(one, tuple) else (key, one) for key, one in fields.items()]
    return make_dataclass(name, [("order", int), *specs], frozen=True)


Placed = event("Placed")
Cancelled = event("Cancelled")
Refunded = event("Refunded", cents=int)
Free = event("Free", cents=(int, 0))
Worded = event("Worded", cents=str)
Noted = event("Noted", note=(str, ""))
Repaid = event("Repaid", cents=int, note=str)
Told = event("Told", note=str, to=str)
Shipped = event("Shipped", type=(Literal["shipped"], "shipped"))
Lost = event("Lost", type=(Literal["lost"], field(default="lost", init=False)))
OfKind = event("OfKind", type=(Literal[Kind.A], Kind.A))
Other = event("Other", type=str)
WithPlaced = event("WithPlaced", inner=Placed)
WithRefunded = event("WithRefunded", inner=Refunded)
Event = TypeAliasType("Event", Placed | Refunded)
Sku = NewType("Sku", str)


@dataclass(frozen=True)
class Express(Placed):
    hours: int


@dataclass
class Envelope(Generic[T]):
    event: T


@dataclass
class Dated(Envelope[date], Generic[T]):
    extra: T


class PlacedModel(pydantic.BaseModel):
    order: int


class RefundedModel(pydantic.BaseModel):
    order: int
    cents: int = pydantic.Field(alias="centsBack")


class OpenModel(pydantic.BaseModel, extra="allow"):
    order: int


class HiddenModel(pydantic.BaseModel):
    order: Annotated[Any, pydantic.AfterValidator(lambda _: object())]
    pin: str = pydantic.Field(exclude=True)


class Point(NamedTuple):
    x: int
    y: int = 0


class Size(NamedTuple):
    width: int
    height: int


class Row(TypedDict):
    day: date
    note: NotRequired[str]


@dataclass
class Sum:
    left: "Sum | Negation | int"
    right: int


@dataclass
class Negation:
    left: "Sum | Negation | int"


@pytest.mark.parametrize(
    "values",
    [
        [Placed(7), Refunded(7, 5), Express(7, 2), None],
        [Placed(7), Free(7), Noted(7)],
        [Refunded(7, 5), Worded(7, "5")],
        [Shipped(7), Lost(7), OfKind(7), Other(7, "new"), Placed(7)],
        [WithPlaced(7, Placed(1)), WithRefunded(7, Refunded(1, 5))],
        [PlacedModel(order=7), RefundedModel(order=7, centsBack=5), Refunded(7, 5)],
        [1, 1.0, True, Decimal(1)],
        [UUID(int=7), date(2026, 1, 31), datetime(2026, 1, 31, tzinfo=UTC), Decimal("1.10")],
        [Kind.A, "other"],
    ],
)
def test_each_member_comes_back_in_either_order(values):
    for ordered in values, values[::-1]:
        union = type(ordered[0])
        for one in ordered[1:]:
            union |= type(one)
        read = json_as(union)
        assert [repr(read(json_serializer(one))) for one in values] == [repr(one) for one in values]


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (list[Event], [Refunded(7, 5), Placed(7)]),
        (dict[int, Annotated[Event, "x"] | None], {1: Refunded(7, 5), 2: None}),
        (Envelope[Event], Envelope(Refunded(7, 5))),
        (tuple[Event, Sku, frozenset[Kind]], (Refunded(7, 5), "s", frozenset([Kind.A]))),
        (Dated[str], Dated(date(2026, 1, 31), "x")),
        (Point | Row, Point(1, 2)),
        (Point | Row, {"day": date(2026, 1, 31)}),
        (list[Placed] | list[Cancelled], []),
        (Placed | Cancelled | Refunded, Refunded(7, 5)),
        (Placed | Any, Placed(7)),
    ],
)
def test_a_union_is_found_in_other_types(kind, value):
    assert repr(json_as(kind)(json_serializer(value))) == repr(value)


@pytest.mark.parametrize(
    ("data", "value"),
    [(b'{"order":7,"new":1}', Placed(7)), (b'{"order":7,"cents":5,"new":1}', Refunded(7, 5))],
)
def test_a_newer_writer_may_add_fields(data, value):
    assert json_as(Event)(data) == value


@pytest.mark.parametrize(
    ("kind", "data", "value", "is_guess"),
    [
        (Placed | dict, b'{"order":7,"new":1}', Placed(7), False),
        (Noted | Any, b'{"order":7}', Noted(7), False),
        (dict | Placed, b'{"order":7,"new":1}', {"order": 7, "new": 1}, False),
        (float | Decimal, b"1", 1, False),
        (Repaid | Placed, b'{"order":7,"note":"n"}', Placed(7), True),
        (Refunded | Placed, b'{"order":7,"cents":null}', Placed(7), True),
        (RefundedModel | Placed, b'{"order":7,"centsBack":null}', Placed(7), True),
        (Refunded | Other, b'{"order":7,"cents":5,"type":"t"}', Refunded(7, 5), True),
        (Shipped | Lost, b'{"order":7}', Shipped(7), True),
    ],
)
def test_the_order_decides_about_a_value_that_no_member_writes(kind, data, value, is_guess, caplog):
    _warn_once.cache_clear()
    read = json_as(kind)
    assert [read(data), read(data)] == [value, value]
    assert len(caplog.messages) == is_guess


@pytest.mark.parametrize(
    ("kind", "data", "cause"),
    [
        (
            list[Placed | Cancelled],
            b'[{"order":7}]',
            r"list\[0\] may be Placed or Cancelled.*add a Literal field",
        ),
        (Placed | PlacedModel, b'{"order":7}', "add a Literal field"),
        (Refunded | Placed, b'{"order":7,"cents":"5"}', "cents must be int"),
        (Placed | Repaid, b'{"order":7,"note":"n"}', "cents is missing"),
        (Worded | Told, b'{"order":7,"cents":"5","note":"n","to":"t"}', "may be Worded or Told"),
        (enum.StrEnum("Paid", "open") | enum.StrEnum("Door", "open"), b'"open"', "may be Paid or Door"),
        (Point | Size, b"[1,2]", "may be Point or Size"),
        (dict[int | str, int], b'{"1":1}', "may be text or a number"),
        (Event, b'{"order":7,"cents":"5"}', "Event.cents must be int"),
        (PlacedModel | RefundedModel, b'{"order":7,"centsBack":null}', "centsBack: Input should be"),
        (
            WithPlaced | WithRefunded,
            b'{"order":7,"inner":{"order":1,"cents":null}}',
            "inner.cents must be int",
        ),
        (Placed | Shipped, b'{"order":7,"type":"new"}', "type must be one of"),
        (Event, b"{}", "as Placed, Event.order is missing; as Refunded"),
    ],
)
def test_what_would_be_a_guess_is_refused(kind, data, cause):
    with pytest.raises(ValueError, match=cause):
        json_as(kind)(data)


@pytest.mark.parametrize("kind", [str | datetime, UUID | str, list[Decimal | Sku | None]])
def test_text_beside_str_is_refused_before_the_first_record(kind):
    with pytest.raises(TypeError, match=r"cannot tell .* from str"):
        json_as(kind)


@dataclass
class Checked:
    order: int
    note: str

    def __init__(self, order, note="none"):
        if order < 0:
            raise LookupError(order)
        self.order = order
        self.note = note


def test_a_class_keeps_its_own_defaults_and_errors():
    assert json_as(Checked)(b'{"order":7}') == Checked(7)
    assert json_as(Refunded | Checked)(b'{"order":-1,"cents":5}') == Refunded(-1, 5)
    with pytest.raises(LookupError):
        json_as(Checked)(b'{"order":-1}')
    with pytest.raises(pydantic.ValidationError):
        json_as(list[PlacedModel])(b"[{}]")


def test_a_model_counts_the_fields_that_it_declares():
    read = json_as(OpenModel | HiddenModel | RefundedModel)
    assert type(read(b'{"order":7,"pin":"1"}')) is HiddenModel
    assert type(read(b'{"order":7,"centsBack":5,"new":1}')) is RefundedModel
    assert type(read(b'{"order":7,"new":1}')) is OpenModel


def test_a_deep_tree_of_unions_is_not_read_exponentially_often():
    tree = 1
    for _ in range(25):
        tree = Sum(Negation(tree), 2)
    assert json_as(Sum)(json_serializer(tree)) == tree


_SAMPLES = {
    int: 1,
    float: 1.5,
    str: "s",
    bool: True,
    UUID: UUID(int=7),
    date: date(2026, 1, 31),
    Placed: Placed(1),
}


def _random_event(random, name):
    """An instance of a new dataclass. The few names and types make classes that resemble each other."""
    fields = []
    for key in random.sample("abc", random.randint(0, 3)):
        kind = random.choice(list(_SAMPLES))
        default = _SAMPLES[kind] if random.random() < 0.4 else dataclasses.MISSING
        fields.append((key, kind, field(default=default)))
    made = make_dataclass(name, fields, kw_only=True)
    return made(**{key: _SAMPLES[kind] for key, kind, _ in fields})


@pytest.mark.ci
def test_random_unions_are_read_as_written_and_refused_only_where_pydantic_guesses():
    random = Random(81)
    outcomes = Counter()
    for _ in range(80):
        events = [_random_event(random, name) for name in "XYZ"]
        x, y, z = map(type, events)
        read = json_as(x | y | z)
        smart = pydantic.TypeAdapter(x | y | z)
        for sent in events:
            data = json_serializer(sent)
            try:
                got = read(data)
            except ValueError:
                # Another member reads the same JSON, and writes it again.
                others = [pydantic.TypeAdapter(kind) for kind in (x, y, z) if kind is not type(sent)]
                assert any(_rewrites(other, data) for other in others), sent
                outcomes["refused"] += 1
                continue
            assert got == sent, sent
            outcomes["read"] += 1
            outcomes["read by pydantic too"] += smart.validate_json(data) == sent
    assert outcomes["read"] > 4 * outcomes["refused"] > 0
    assert outcomes["read by pydantic too"] > 0.8 * outcomes["read"]


def _rewrites(adapter, data):
    try:
        return adapter.dump_python(adapter.validate_json(data), mode="json") == json.loads(data)
    except ValueError:
        return False
