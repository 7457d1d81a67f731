"""Identity, references and compatibility of JSON Schemas."""

import json

import pytest

from odradek.proto.schemas.formats import identity, incompatibilities, render
from odradek.proto.schemas.schema import Schema, SchemaError

STRING, INTEGER, NUMBER, NULL = ({"type": name} for name in ("string", "integer", "number", "null"))


def schema(document, *references):
    return Schema("JSON", json.dumps(document), tuple((name, json.dumps(r)) for name, r in references))


def opened(*required, **properties):
    return {"type": "object", "properties": properties, "required": required}


def closed(*required, **properties):
    return opened(*required, **properties) | {"additionalProperties": False}


def test_every_printing_has_the_stored_identity():
    texts = ['{"title":"é","maximum":10}', '{\r\n "maximum": 1.0E1, "title": "\\u00e9"}']
    texts.append(render(Schema("JSON", texts[1]), "normalized"))
    assert {identity(Schema("JSON", text))[:16] for text in texts} == {"64dfba1fa581f399"}
    assert len({identity(schema({"const": each})) for each in (1, True, "1", 1.5)}) == 4


@pytest.mark.parametrize(
    "inner", [{"type": "text"}, {"minimum": "1"}, {"required": "a"}, {"$ref": "#/b"}, {"pattern": "("}, 7]
)
def test_an_invalid_schema_is_refused_with_the_place(inner):
    with pytest.raises(SchemaError, match="#/properties/a"):
        identity(schema(opened(a=inner)))


def test_no_ref_reaches_a_file(tmp_path):
    (file := tmp_path / "own.json").write_text("{}")
    with pytest.raises(SchemaError, match="neither the schema nor its references"):
        identity(schema({"$ref": file.as_uri()}))


@pytest.mark.parametrize("target", ["money.json#/$defs/a~1b", "./money.json#sum", "urn:money#sum"])
def test_referenced_schemas_are_compared(target):
    def order(amount):
        money = {"$id": "urn:money", "$defs": {"a/b": {"$anchor": "sum", "$ref": "#/$defs/c"}, "c": amount}}
        root = opened(price={"$ref": target}) | {"$id": "https://shop.example/order.json"}
        return schema(root, ("money.json", money))

    assert not incompatibilities(order(NUMBER), order(INTEGER))
    assert "'price'" in incompatibilities(order(INTEGER), order(NUMBER))[0]


def test_shared_definitions_are_compared_once():
    def doubling(leaf):
        levels = {str(n): opened(**{name: {"$ref": f"#/$defs/{n + 1}"} for name in "ab"}) for n in range(40)}
        return schema({"$ref": "#/$defs/0", "$defs": levels | {"40": leaf}})

    assert not incompatibilities(doubling(NUMBER), doubling(INTEGER))
    assert incompatibilities(doubling(INTEGER), doubling(NUMBER))


def events(*branches):
    return {"oneOf": branches}


def composed(**properties):
    return {"allOf": [opened(id=STRING), opened(**properties)], "unevaluatedProperties": False}


@pytest.mark.parametrize(
    ("wide", "narrow", "cause"),
    [
        (opened(), opened(a=STRING), "'a' is new for the reader"),
        (closed(a=STRING), closed(), "'a' is not allowed in the reader's closed object"),
        (opened(), closed(), "additionalProperties"),
        (opened(a=STRING), opened("a", a=STRING), "'a' is required"),
        (closed("a", a=STRING | {"default": ""}), closed(), "'a'"),
        (opened(a={"items": opened(b=NUMBER)}), opened(a={"items": opened(b=INTEGER)}), "'a[].b'"),
        (opened(next={"$ref": "#"}, a=NUMBER), opened(next={"$ref": "#"}, a=INTEGER), "'a'"),
        ({"enum": ["a", "b"]}, {"const": "a"}, '"b"'),
        (STRING | {"pattern": "^a", "maxLength": 2}, {"enum": ["a", "ab"]}, "enum"),
        ({"minimum": 1}, {"minimum": 1, "exclusiveMinimum": True}, "exclusiveMinimum 1"),
        ({"multipleOf": 0.1}, {"multipleOf": 0.3}, "multipleOf"),
        ({"propertyNames": {"maxLength": 1}}, closed(a=NULL), "object"),
        ({}, {"uniqueItems": True}, "uniqueItems"),
        ({"prefixItems": [STRING, NULL]}, {"items": [STRING], "additionalItems": False}, "[1]"),
        ({"dependentRequired": {"a": ["b"]}}, {"dependencies": {"a": ["b", "c"]}}, "'c'"),
        ({"not": INTEGER}, {"not": NUMBER}, "'not'"),
        (events(NULL, STRING, NUMBER), {"type": ["string", "null"]}, "may write integer"),
        (events(NULL, closed(a=STRING)), events(closed(), NULL), "'a'"),
        (events(opened("a", a=STRING), opened("b", b=STRING)), events(opened("a", a=STRING)), "'b'"),
        (events(closed(a=NULL, c=NULL), closed(b=NULL)), events(closed(a=NULL), closed(b=NULL)), "'c'"),
        (NUMBER, events(INTEGER, NUMBER), "several parts"),
        (
            composed() | {"$schema": "http://json-schema.org/draft-07/schema#"},
            composed(),
            "additionalProperties",
        ),
        (composed(a=STRING), composed(), "'a'"),
        ({"if": NUMBER, "then": {"maximum": 9}}, {"if": NUMBER, "then": {"maximum": 5}}, "maximum"),
        (
            closed() | {"patternProperties": {"^s_": STRING, "^i_": INTEGER}},
            closed(s_a=STRING) | {"patternProperties": {"^s_": STRING}},
            "additionalProperties",
        ),
    ],
)
def test_only_the_wider_schema_reads_the_other(wide, narrow, cause):
    assert incompatibilities(schema(wide), schema(narrow)) == []
    assert cause in incompatibilities(schema(narrow), schema(wide))[0]


@pytest.mark.parametrize("kind", [opened, closed])
def test_an_event_type_can_be_added_unless_old_records_match_it(kind):
    def problems(*types):
        references = [(f"{index}.json", each) for index, each in enumerate(types)]
        refs = [{"$ref": name} for name, _ in references]
        return incompatibilities(*(schema(events(*each), *references) for each in (refs, refs[:-1])))

    assert not problems(*(kind(**{name: STRING}) for name in "abc"))
    first = kind("id", id=STRING, note=STRING)
    assert not problems(first, kind("id", "reason", id=STRING, reason=STRING))
    assert "[1, 2]. Tell them apart" in problems(first, kind("id", id=STRING, reason=STRING))[0]


@pytest.mark.ci
def test_unchanged_choices_are_not_multiplied():
    choices = {"allOf": [{"anyOf": [{"required": [f"{c}{n}"]} for c in "ab"]} for n in range(40)]}
    properties = {f"{c}{n}": STRING for c in "ab" for n in range(40)}
    old, new = schema(closed(**properties) | choices), schema(closed(**properties, z=STRING) | choices)
    assert not incompatibilities(new, old)
    assert "'z'" in incompatibilities(old, new)[0]
