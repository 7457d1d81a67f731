"""The compatibility policies STRICT and LENIENT of JSON Schema."""

import json
from typing import Annotated, Literal

import pytest
from pydantic import ConfigDict, Field, create_model

from odradek.proto.schemas.formats import incompatibilities
from odradek.proto.schemas.schema import CompatibilityPolicy, Schema

NOTE = {"note": (str | None, None)}


def order(extra=None, **fields):
    """An order with these fields at its top, in a list, and in a nested model that both members of a union have."""
    line = create_model("Line", __config__=ConfigDict(extra=extra), **fields)
    card = create_model("Card", kind=(Literal["card"], "card"), line=(line | None, None))
    cash = create_model("Cash", kind=(Literal["cash"], "cash"), line=(line | None, None))
    payment = Annotated[card | cash, Field(discriminator="kind")]
    model = create_model("Order", __base__=line, lines=(list[line], ...), payment=(payment, ...))
    return Schema("JSON", json.dumps(model.model_json_schema()))


@pytest.mark.parametrize(
    ("reader", "writer"),
    [
        (order(**NOTE), order()),
        (order("forbid"), order("forbid", **NOTE)),
        (order("forbid", **NOTE), order()),
    ],
    ids=["added to open", "removed from closed", "closed"],
)
def test_only_lenient_allows_it_and_strict_says_so(reader, writer):
    assert incompatibilities(reader, writer, CompatibilityPolicy.LENIENT) == []
    assert incompatibilities(writer, reader, CompatibilityPolicy.LENIENT) == []
    assert "compatibilityPolicy to LENIENT" in incompatibilities(reader, writer)[0]


@pytest.mark.parametrize(
    ("reader", "writer"),
    [
        (order(note=(int | None, None)), order(**NOTE)),
        (order(note=(str, "")), order(**NOTE)),
        (order(note=(str, ...)), order()),
        (order(note=(dict[str, int], {})), order(note=(dict[str, str], {}))),
    ],
    ids=["changed type", "not null", "new and required", "changed values"],
)
def test_neither_policy_allows_it(reader, writer):
    assert "note" in incompatibilities(reader, writer, CompatibilityPolicy.LENIENT)[0]
    assert "LENIENT" not in str(incompatibilities(reader, writer))


def test_a_new_property_must_fit_the_writer_s_additional_properties():
    reader = Schema("JSON", '{"properties": {"note": {"type": "string"}}}')
    writer = Schema("JSON", '{"additionalProperties": {"type": "integer"}}')
    assert "'note' is string" in incompatibilities(reader, writer, CompatibilityPolicy.LENIENT)[0]
