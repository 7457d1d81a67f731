"""A value is read as the member of a union that it was written from, or is refused."""

import enum
from dataclasses import dataclass, make_dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from functools import reduce
from operator import or_
from typing import Annotated, Any, Literal, NamedTuple, NewType, TypedDict
from uuid import UUID

import pydantic
import pytest
from typing_extensions import TypeAliasType

from odradek.client import json_as, json_serializer

Kind = enum.Enum("Kind", {"A": "a"})
Sku = NewType("Sku", str)


def event(name, tag=None, **fields):
    tags = [("type", Literal[tag], tag)] if tag else []
    return make_dataclass(name, [("order", int), *fields.items(), *tags], frozen=True)


def model(name, **fields):
    return pydantic.create_model(name, **fields)


Placed, Refunded = event("Placed", "placed"), event("Refunded", "refunded", cents=int)
Bare, BareRefund = event("Bare"), event("BareRefund", cents=int)
PlacedModel = model("PlacedModel", order=(int, ...), type=(Literal["p"], "p"))
RefundedModel = model("RefundedModel", order=(int, ...), cents=(int, ...), type=(Literal["r"], "r"))
Point = NamedTuple("Point", [("x", int)])  # noqa: UP014


@dataclass
class Sum:
    left: "Sum | Negation | int"
    type: Literal["sum"] = "sum"


@dataclass
class Negation:
    left: "Sum | Negation | int"
    type: Literal["negation"] = "negation"


@pytest.mark.parametrize(
    "values",
    [
        [Placed(7), Refunded(7, 5), event("OfKind", Kind.A)(7), PlacedModel(order=7), None, 7, Point(7)],
        [event("First", 1)(7), event("Second", 2)(7)],
        [Bare(7), None, "7", [7]],
        [1, 1.0, True, Decimal(1)],
        [UUID(int=7), date(2026, 1, 31), datetime(2026, 1, 31, tzinfo=UTC), Decimal(0)],
        [Kind.A, "other"],
    ],
)
def test_each_member_comes_back_in_either_order(values):
    for ordered in values, values[::-1]:
        read = json_as(reduce(or_, map(type, ordered)))
        assert [repr(read(json_serializer(one))) for one in values] == [repr(one) for one in values]


def test_lists_of_different_items_are_told_apart():
    assert json_as(list[int] | list[str])(b'["1"]') == ["1"]


PLACES = {
    "alone": lambda union: (union, b"%s"),
    "alias": lambda union: (list[Annotated[TypeAliasType("Event", union), "x"] | None], b"[%s]"),
    "dataclass": lambda union: (make_dataclass("Outer", [("all", dict[int, union])]), b'{"all":{"1":%s}}'),
    "typed dict": lambda union: (TypedDict("Outer", {"one": union}), b'{"one":%s}'),
    "named tuple": lambda union: (NamedTuple("Outer", [("one", union)]), b"[%s]"),
    "model": lambda union: (list[model("Outer", all=(list[union], ...))], b'[{"all":[%s]}]'),
}


@pytest.mark.parametrize("place", PLACES)
def test_the_tag_decides_at_any_depth(place):
    kind, around = PLACES[place](PlacedModel | RefundedModel)
    read = json_as(kind)
    assert "RefundedModel(" in repr(read(around % b'{"order":7,"cents":5,"type":"r","new":1}'))
    for wrong in b'"cents":"x","type":"r"', b'"cents":"x"', b'"type":"new"':
        with pytest.raises(ValueError, match=r"cents|tag|type"):
            read(around % b'{"order":7,%s}' % wrong)


@pytest.mark.parametrize("place", PLACES)
def test_a_union_without_a_tag_is_refused_at_any_depth(place):
    kind, _ = PLACES[place](Bare | BareRefund)
    with pytest.raises(TypeError, match=r"cannot tell Bare and BareRefund apart: .*Literal"):
        json_as(kind)


@pytest.mark.parametrize(
    "kind",
    [
        Placed | Bare,
        Placed | event("Same", "placed"),
        Placed | dict,
        Placed | Any,
        str | datetime,
        list[Decimal | Sku | None],
        list[int] | Point,
        list[Placed] | list[Refunded],
        enum.StrEnum("Paid", "open") | enum.StrEnum("Door", "open"),
        dict[int | str, int],
    ],
)
def test_members_that_may_have_the_same_json_are_refused(kind):
    with pytest.raises(TypeError, match=r"cannot tell|a string for both"):
        json_as(kind)


class Both(pydantic.BaseModel):
    type: Literal["both"]
    parts: "list[Both | Either]"


class Either(pydantic.BaseModel):
    type: Literal["either"]
    parts: "list[Both | Either]"


class Branch(pydantic.BaseModel):
    type: Literal["branch"] = "branch"
    next: "Branch | PlacedModel"


def test_a_model_whose_union_would_be_guessed_or_slow_needs_a_discriminator():
    with pytest.raises(TypeError, match=r"Both.parts has a union that contains itself.*discriminator='type'"):
        json_as(Both)
    declared = Annotated[Placed | Refunded, pydantic.Field(discriminator="type")]
    with pytest.raises(TypeError, match=r"Outer.other has a union in which the tag of Placed may be missing"):
        json_as(model("Outer", one=(declared, ...), other=(Placed | Refunded, ...)))
    for hint in declared, declared | None, TypeAliasType("Event", declared):
        read = json_as(model("Outer", one=(hint, ...)))
        assert read(b'{"one":{"order":7,"type":"placed"}}').one == Placed(7)
        with pytest.raises(ValueError, match="tag"):
            read(b'{"one":{"order":7}}')


def test_a_model_with_one_recursive_member_needs_no_discriminator():
    around = b'{"type":"branch","next":' * 60 + b"%s" + b"}" * 60
    assert json_as(Branch)(around % b'{"order":7,"type":"p"}')
    with pytest.raises(ValueError, match="order"):
        json_as(Branch)(around % b'{"type":"p"}')


def test_a_missing_tag_is_found_behind_a_dataclass_in_a_model():
    inner = make_dataclass("Inner", [("one", PlacedModel | RefundedModel)])
    with pytest.raises(ValueError, match="tag 'type' of a union is missing"):
        json_as(model("Outer", inner=(inner, ...)))(b'{"inner":{"one":{"order":7}}}')


def test_a_deep_tree_is_read_once_and_a_deeper_one_is_not_sent():
    tree = 1
    for _ in range(50):
        tree = Sum(Negation(tree))
    assert json_as(Sum)(json_serializer(tree)) == tree
    for levels in 110, 5_000:
        for _ in range(levels):
            tree = Sum(tree)
        with pytest.raises((TypeError, ValueError), match="nested too deeply"):
            json_serializer(tree)
