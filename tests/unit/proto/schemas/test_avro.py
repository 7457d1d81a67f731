"""Identity, validity and compatibility of Avro schemas."""

import json

import pytest

from odradek.proto.schemas.avro import parse
from odradek.proto.schemas.formats import identity, incompatibilities, render
from odradek.proto.schemas.schema import Schema, SchemaError


def avro(document, *references):
    return Schema("AVRO", json.dumps(document), tuple((r["name"], json.dumps(r)) for r in references))


def record(name, *fields, **more):
    return {"type": "record", "name": name, "fields": fields, **more}


def field(name, type_="int", **more):
    return {"name": name, "type": type_, **more}


def enum(*symbols, **more):
    return {"type": "enum", "name": "Size", "symbols": symbols, **more}


def decimal(**more):
    return {"type": "bytes", "logicalType": "decimal", "precision": 9, **more}


def test_every_printing_has_the_stored_identity():
    short = record(
        "Order",
        field("price", "double", default=1, aliases=["a", "b"]),
        field("next", ["null", "Order"]),
        field("size", enum("S")),
        field("tax", decimal()),
        namespace="my-shop",
        aliases=["Sale"],
    )
    long = record(
        "my-shop.Order",
        field("price", {"type": "double"}, aliases=["b", "a"], default=1.0, order="ascending"),
        field("next", ["null", {"type": "my-shop.Order"}], doc=None),
        field("size", enum("S", namespace="my-shop", aliases=[])),
        field("tax", decimal(scale=0)),
        aliases=["my-shop.Sale"],
    )
    texts = json.dumps(short), "\ufeff" + json.dumps(long, indent=2), render(avro(long), "normalized")
    assert {identity(Schema("AVRO", text))[:16] for text in texts} == {"1fdedda71d2248b6"}


def test_different_schemas_have_different_identities():
    extras = {}, {"default": 1}, {"default": True}, {"default": None}, {"doc": "x"}, {"pii": True}
    fields = [[field("a", ["null", "int", "boolean"], **extra)] for extra in extras]
    fields += [[field("a"), field("b")], [field("b"), field("a")]]
    fields += [[field("a", t)] for t in (enum("S"), enum("S", namespace=""), decimal(), "bytes")]
    assert len({identity(avro(record("n.R", *each))) for each in fields}) == len(fields)


@pytest.mark.parametrize(
    ("document", "cause"),
    [
        (record("R", field("a", "Money")), "'a' of 'R' has the type 'Money'"),
        (record("R", {"name": "a"}), "'a' of 'R' has no valid 'type'"),
        (record("R", field("a"), field("a")), "a already in use"),
        (record("R", field("a", record("R"))), "defined twice"),
        (record("R", field("a-b")), "'a-b'"),
        (["int", "int"], "already in Union"),
        (7, "no valid 'type'"),
    ],
)
def test_an_invalid_schema_is_refused_with_its_cause(document, cause):
    with pytest.raises(SchemaError, match=cause):
        identity(avro(document))


@pytest.mark.parametrize(
    ("type_", "default"), [("int", None), ("int", 2**31), (enum("S"), "M"), (record("I", field("b")), {})]
)
def test_a_stored_wrong_default_excuses_nothing(type_, default):
    flawed = avro(record("R", field("a", type_, default=default)))
    assert identity(flawed, strict=False)
    assert "no default of its type" in incompatibilities(flawed, avro(record("R")))[0]


@pytest.mark.parametrize(
    ("written", "printed"),
    [
        (field("a", {"type": "int", "name": "x", "doc": "y"}), field("a")),
        (field("a", decimal(size=8, namespace="n")), field("a", decimal())),
        (field("a", aliases=["b", "b"], order="IGNORE"), field("a", aliases=["b"], order="ignore")),
        (field("a", "double", default="0.5"), field("a", "double", default=0.5)),
    ],
)
def test_a_field_is_the_same_as_java_prints_it(written, printed):
    assert identity(avro(record("R", written))) == identity(avro(record("R", printed)))


def test_comments_are_left_out():
    plain = avro(record("R", doc='" // /* stays */'))
    commented = Schema("AVRO", f'/* a "\n licence */ // more\r{plain.text} // end')
    assert identity(commented) == identity(plain)
    assert render(commented).strip() == plain.text


def test_a_referenced_type_is_the_same_as_an_inlined_one():
    def order(line, *references):
        lines = field("lines", {"type": "array", "items": ["null", line]})
        return avro(record("shop.Order", lines, field("last", "d.Line")), *references)

    line = record("d.Line", field("size", "Size"))
    split = order("d.Line", enum("S"), line)
    whole = order(record("d.Line", field("size", enum("S", namespace=""))))
    assert identity(split) == identity(whole) != identity(order("d.Line", enum("M"), line))
    assert render(split, "resolved") == render(whole, "normalized")


def test_references_may_each_define_a_type_that_they_share():
    a, b, other = (record(name, field("size", enum(symbol))) for name, symbol in ("AS", "BS", "BM"))
    outer = record("shop.Event", field("body", ["A", "B"]))
    assert [each.name for each in parse(avro(outer, a, b)).fields[0].type.schemas] == ["A", "B"]
    assert "'size'" in incompatibilities(avro("B", b), avro("B", other))[0]
    with pytest.raises(SchemaError, match="another definition"):
        identity(avro(outer, a, other))


@pytest.mark.parametrize(
    ("reader", "writer", "cause"),
    [
        (["null", "long"], "int", None),
        ("int", ["null", "int"], "'f' is int for the reader, and the writer may write null"),
        (record("I", field("a", default=0)), record("I", field("b")), None),
        (["null", record("I", field("a"))], ["null", record("I")], "'f.a' has no default"),
        (record("J", field("b", aliases=["a"]), aliases=["I"]), record("I", field("a")), None),
        (record("other.I"), record("I"), None),
        (record("J"), record("I"), "n.J"),
        ([record("x.I"), record("I", field("a"))], record("I"), "'f.a'"),
        (enum("S", default="S"), enum("S", "M"), None),
        (enum("S"), enum("S", "M"), "may be M"),
        (decimal(scale=2), decimal(scale=3), "scale"),
        (decimal(precision=3), decimal(), "precision 3"),
        (decimal(), decimal(precision=3), None),
        (record("I", field("a"), field("b", aliases=["a"])), record("I", field("a")), "shares the name 'a'"),
        (record("I", field("b", aliases=["a"])), record("I", field("a"), field("b")), "several"),
        (["null", "R"], ["R", "null"], None),
    ],
)
def test_compatibility(reader, writer, cause):
    found = incompatibilities(*(avro(record("n.R", field("f", each))) for each in (reader, writer)))
    assert cause in found[0] if cause else not found
