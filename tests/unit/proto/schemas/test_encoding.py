"""JSON that people write, and why it is refused. tests/property/test_schema_round_trip has what decoding prints."""

import json
from contextlib import closing

import pytest

from odradek.proto.schemas.decoding.wire import to_json
from odradek.proto.schemas.encoding import cells
from odradek.proto.schemas.encoding.wire import (
    Encoded,
    InputForm,
    Unencoded,
    WriterSchema,
    encode_all,
    from_json,
)
from odradek.proto.schemas.schema import Schema, SchemaError
from odradek.proto.schemas.worker import SchemaWorker


def record(name="R", /, **fields):
    listed = [{"name": field, "type": kind} for field, kind in fields.items()]
    return {"type": "record", "name": name, "fields": listed}


def avro(schema):
    return Schema("AVRO", json.dumps(schema))


def logical(kind, name, /, **more):
    return {"type": kind, "logicalType": name, **more}


def with_default(kind, default):
    return avro({"type": "record", "name": "R", "fields": [{"name": "a", "type": kind, "default": default}]})


def encoded(schema, text, form=InputForm.JSON, message=""):
    return Encoded(*from_json(WriterSchema(1, schema, message), [Unencoded(text.encode(), form)])[0])


def stored(schema, text, form=InputForm.JSON, message=""):
    """Return the JSON of what is written, or else the refusal."""
    one = encoded(schema, text, form, message)
    return one.error or to_json(schema, [one.data[5:]], 1 << 20)[0][0]


PRICE = logical("bytes", "decimal", precision=4, scale=2)
TIME = avro(logical("long", "timestamp-millis"))
ORDER = avro(record("Order", lines={"type": "array", "items": ["null", record("Line", price=PRICE)]}))
EVENTS = avro(
    [record("a.Shipped", id="int"), record("a.Lost", id="int"), record("Paid", id="int", sum="int")]
)
PROTO = Schema(
    "PROTOBUF",
    """syntax = "proto3"; package my-shop; import "confluent/type/decimal.proto";
    import "google/protobuf/timestamp.proto";
    message Order {
      enum Size { S = 0; } Size size = 1; bytes data = 2; int64 order_id = 3; repeated Order parts = 4;
      oneof by { string card = 5; bool cash = 6; } map<int32, confluent.type.Decimal> prices = 7;
      google.protobuf.Timestamp at = 8;
    }""",
)
TWO = Schema(
    "PROTOBUF",
    "message A { optional int32 id = 1; } message B { required int32 id = 1; optional bool b = 2; }",
)
COLUMN = Schema(
    "PROTOBUF",
    """syntax = "proto3"; import "confluent/type/decimal.proto";
    message Row { confluent.type.Decimal p = 1 [(confluent.field_meta) = {
      params: [{key: "precision", value: "4"}, {key: "scale", value: "2"}]}]; }""",
)
CLOSED = Schema(
    "JSON",
    json.dumps(
        {
            "properties": {"n": {"type": "number", "multipleOf": 0.01}, "name": {"$ref": "name.json"}},
            "additionalProperties": False,
        }
    ),
    (("name.json", json.dumps({"type": "string", "pattern": r"^\p{L}+$"})),),
)

ACCEPTED = [
    (COLUMN, '{"p":19.9}', '{"p":19.90}'),
    (ORDER, '{"lines": [{"price": 1.5}, {"price": 19.990}]}', '{"lines":[{"price":1.50},{"price":19.99}]}'),
    (TIME, '"2026-01-31 09:00+01:00"', '"2026-01-31T08:00:00.000Z"'),
    (TIME, "1e3", '"1970-01-01T00:00:01.000Z"'),
    (EVENTS, '{"id":1,"@type":"Lost"}', '{"@type":"a.Lost","id":1}'),
    (EVENTS, '{"id":1,"sum":2}', '{"@type":"Paid","id":1,"sum":2}'),
    (avro(["double", "long"]), "9007199254740993", "9007199254740993"),
    (with_default(PRICE, "\u00ff"), "{}", '{"a":-0.01}'),
    (with_default(["null", record("In", x="double")], {"x": 0.5}), "{}", '{"a":{"x":0.5}}'),
    (TWO, '{"id":1,"b":true}', '{"@type":"B","id":1,"b":true}'),
    (TWO, '{"@type":"A","id":null}', '{"@type":"A"}'),
    (
        PROTO,
        '{"@type":"my-shop.Order","orderId":9007199254740993,"data":"_w","prices":{"1":"0.10"}}',
        '{"data":"/w==","order_id":"9007199254740993","prices":{"1":0.10},"size":"S","parts":[]}',
    ),
    (CLOSED, '{"n": 19.99,\r\n "name": "é"}\r\n', '{"n": 19.99,"name": "é"}'),
]
REFUSED = [
    (COLUMN, '{"p":1.001}', "p has too many digits: 1.001 has more than 2 after"),
    (COLUMN, '{"p":100}', "p has too many digits: 100 has more than 2 before"),
    (ORDER, '{"lines":[null,{}]}', "the field lines[1].price is missing, and has no default"),
    (ORDER, '{"lines":[{"prise":1}]}', "the field lines[0].prise is not in Line (did you mean price?)"),
    (ORDER, '{"lines":[{"price":"1"}]}', 'lines[0].price must be a number, not "1"'),
    (ORDER, '{"lines":[{"price":1.001}]}', "price has too many digits: 1.001 has more than 2 after"),
    (ORDER, '{"lines":[{"price":100}]}', "price has too many digits: 100 has more than 2 before"),
    (ORDER, '{"lines":[{"price":1e999999999}]}', "too many digits"),
    (ORDER, '{"lines":[],"lines":[]}', 'the name "lines" twice'),
    (ORDER, '{"lines":[]', "it is not JSON: Expecting ',' delimiter at column 12"),
    (ORDER, '{"@type":"Refund","lines":[]}', "@type must be Order"),
    (ORDER, "[" * 100_000, "nested too deeply"),
    (TIME, '"2026-01-31T08:00:00"', "a time with its zone"),
    (TIME, '"2026-02-30T08:00:00Z"', "a time with its zone"),
    (TIME, '"2026-01-31T08:00:00.0001Z"', "too many digits"),
    (avro("int"), "2147483648", "from -2147483648 to 2147483647"),
    (avro("int"), "true", "a whole number"),
    (avro("float"), "1e39", "too large for a float"),
    (avro("double"), "NaN", "NaN needs quotes"),
    (avro("string"), '"\\ud800"', "surrogate"),
    (avro(logical("string", "uuid")), '"7"', "a UUID"),
    (avro({"type": "fixed", "name": "F", "size": 2}), '"YQ=="', "must have 2 bytes, not 1"),
    (avro(["null", "int", "string"]), "1.5", "must be null or int or string, not 1.5"),
    (with_default("int", "x"), "{}", "a is missing, and its default in the schema must be"),
    (EVENTS, '{"id":1}', 'may be a.Shipped or a.Lost: say which with a field such as "@type":"a.Shipped"'),
    (EVENTS, '{"id":1,"sum":"x"}', "the field sum must be a whole number"),
    (EVENTS, '{"id":1,"@type":"Sent"}', "@type must be a.Shipped or a.Lost or Paid"),
    (TWO, '{"id":1}', "it may be A or B"),
    (TWO, '{"@type":"B"}', "the field id is missing, and is required"),
    (PROTO, '{"parts":[{"sise":"S"}]}', "parts[0].sise is not in my-shop.Order (did you mean size?)"),
    (PROTO, '{"@unknown_bytes":2}', "@unknown_bytes stands for data that was not decoded"),
    (PROTO, '{"size":1.5}', "size must be S, not 1.5"),
    (PROTO, '{"data":"a b!"}', "data must be a string in base64"),
    (PROTO, '{"card":"","cash":true}', "cash cannot be given with card"),
    (PROTO, '{"order_id":1,"orderId":2}', "which is the same field"),
    (PROTO, '{"prices":{"x":1}}', "prices.x must be a whole number"),
    (PROTO, '{"at":"2026-01-31T08:00:00.0000000001Z"}', "at must be a time"),
    (PROTO, '{"parts":[' * 101 + "{}" + "]}" * 101, "nested too deeply"),
    (CLOSED, '{"nam":"a"}', "nam is not in the schema (did you mean name?)"),
    (CLOSED, '{"name":"1"}', "name must match the pattern"),
    (CLOSED, '{"n":0.001}', "n must be a multiple of 0.01"),
]


@pytest.mark.parametrize(("schema", "text", "expected"), ACCEPTED, ids=range(len(ACCEPTED)))
def test_json_that_decoding_would_print_otherwise_is_accepted(schema, text, expected):
    assert stored(schema, text) == expected


@pytest.mark.parametrize(("schema", "text", "why"), REFUSED, ids=range(len(REFUSED)))
def test_a_refusal_names_the_field_and_the_cause(schema, text, why):
    assert why in encoded(schema, text).error


@pytest.mark.parametrize(
    ("branches", "text", "index"),
    [
        (["float", "double"], "0.1", 1),
        (["double", "long"], "5", 1),
        (["int", "double"], "5.0", 1),
        (["bytes", "string"], '"test"', 1),
        (["string", logical("int", "date")], '"2026-01-31"', 1),
        ([logical("long", "timestamp-millis"), "string"], '"2026-01-31T08:00Z"', 1),
    ],
)
def test_a_union_takes_the_branch_that_keeps_the_value(branches, text, index):
    assert encoded(avro(branches), text).data[5] == 2 * index


def test_a_message_can_be_chosen():
    assert stored(TWO, '{"id":1}', message="B") == '{"@type":"B","id":1}'
    assert "@type must be B" in stored(TWO, '{"@type":"A"}', message="B")
    for schema in TWO, ORDER:
        with pytest.raises(SchemaError, match="message"):
            encoded(schema, "{}", message="C")


def test_names_that_protoc_refuses_are_read_and_written_as_the_schema_has_them():
    text = 'syntax = "proto3"; package my-db; message K {} message V { string address1 = 1; string address_1 = 2; }'
    line = '{"@type":"my-db.V","address1":"Z9standin22xz","address_1":"b"}'
    assert stored(Schema("PROTOBUF", text), line) == line


@pytest.mark.parametrize(
    ("kind", "name", "cell", "expected"),
    [
        ("int", "date", "2026-01-31", "2026-01-31"),
        ("int", "date", "20260131", None),
        ("int", "date", "46053", None),
        ("int", "date", "46053.0", None),
        ("int", "time-millis", "143000", None),
        ("int", "time-millis", "28800000", "08:00:00"),
        ("int", "time-millis", "143000123", None),
        ("long", "time-micros", "830", None),
        ("long", "timestamp-millis", "31012026080000", None),
        ("long", "timestamp-millis", "253402300799999", "9999-12-31T23:59:59.999"),
        ("long", "timestamp-millis", "1769846400000", "2026-01-31T08:00:00"),
        ("long", "timestamp-millis", "-315619200000", "1960-01-01T00:00:00"),
        ("long", "timestamp-millis", "1769846400", None),
        ("long", "timestamp-millis", "1769846400000000", None),
        ("long", "timestamp-millis", "20260131", None),
        ("long", "timestamp-millis", "202601310800", None),
        ("long", "local-timestamp-millis", "20260131080000", None),
        ("long", "timestamp-micros", "1769846400000", None),
        ("long", "timestamp-micros", "20260131080000123", None),
    ],
)
def test_a_number_in_a_cell_is_no_count_if_it_may_mean_another_time(kind, name, cell, expected):
    in_row = stored(avro(record(at=["null", logical(kind, name)])), json.dumps({"at": cell}), InputForm.ROW)
    alone = stored(avro(logical(kind, name)), cell, InputForm.CELL)
    for result in (in_row, alone):
        assert expected in result if expected else "must be a" in result and result.endswith(f"not {cell}")


def test_a_timestamp_that_a_spreadsheet_has_rounded_is_refused():
    assert "must be a time with its zone" in stored(TIME, "1.76985E+12", InputForm.CELL)


def test_a_date_of_debezium_takes_no_number_that_spells_a_date():
    schema = avro({"type": "int", "connect.name": "io.debezium.time.Date"})
    assert "must be a date such as" in stored(schema, "20260131", InputForm.CELL)
    assert stored(schema, "2026-01-31", InputForm.CELL) == stored(schema, "20484", InputForm.CELL) == "20484"


def test_json_may_count_days_unless_the_number_spells_a_date():
    assert stored(avro(logical("int", "date")), "20484") == '"2026-01-31"'
    for text in ("20260131", "20260131.0"):
        assert "must be a date such as 2026-01-31" in stored(avro(logical("int", "date")), text)


def test_cells_and_keys_are_read_as_their_types_demand():
    schema = avro(
        record(zip=["long", "string"], n="int", ok="boolean", note=["null", "string"], s="string", p=PRICE)
    )
    row = {"zip": "01067", "n": "7", "ok": "TRUE", "note": "", "s": "", "p": "1.50"}
    expected = '{"zip":"01067","n":7,"ok":true,"note":null,"s":"","p":1.50}'
    assert stored(schema, json.dumps(row), InputForm.ROW) == expected
    assert 'p must be a number, not "1,50"' in stored(schema, json.dumps(row | {"p": "1,50"}), InputForm.ROW)
    assert stored(CLOSED, '{"n":"1.50","name":""}', InputForm.ROW) == '{"n":1.50}'
    keys = [stored(avro("string"), key, InputForm.KEY) for key in ("anna", '"anna"', "42")]
    assert keys == ['"anna"', '"anna"', '"42"']
    assert stored(avro(["string", "long"]), "42", InputForm.KEY) == "42"
    assert "not JSON" in stored(avro("string"), '"anna', InputForm.KEY)


WIDE = {
    "avro": avro(record(n="int", ok="boolean", p=PRICE, note=["null", "string"], s="string")),
    "json": Schema("JSON", json.dumps({
        "properties": {
            "n": {"enum": [7]}, "ok": {"oneOf": [{"type": "null"}, {"type": "boolean"}]}, "p": {"type": "number"},
            "s": {"type": "string"},
        },
        "required": ["note", "s"],
    })),
    "protobuf": Schema(
        "PROTOBUF",
        """message M { enum E { A = 7; } required E n = 1; optional bool ok = 2; optional double p = 3;
        optional string note = 4; required string s = 5; }""",
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", WIDE)
def test_a_row_is_written_at_the_first_attempt(name, monkeypatch):
    """Each refusal of a cell costs the whole row again."""
    monkeypatch.setattr(cells._Column, "readings", lambda _, cell: pytest.fail(f"{cell!r} was refused"))
    row = {"n": "7", "ok": "TRUE", "p": "1.50", "note": "", "s": ""}
    assert '"ok":true' in stored(WIDE[name], json.dumps(row), InputForm.ROW)


@pytest.mark.parametrize(
    "cell", ["1e3", "-0", "1E-7", "1e400", "1.0e3", "0.10", "1" * 30, '[1e3, "\\u00fc"]', '{"a": -0}']
)
def test_a_cell_keeps_its_spelling_in_json(cell):
    schema = Schema("JSON", '{"additionalProperties":{"type":["number","array","object"]}}')
    [(data, _)] = from_json(WriterSchema(1, schema), [(json.dumps({"n": cell}).encode(), InputForm.ROW)])
    assert data[5:].decode() == f'{{"n":{cell}}}'


def test_an_empty_cell_is_null_in_a_required_field_that_can_hold_it():
    text = 'import "google/protobuf/struct.proto"; message M { required google.protobuf.Value v = 1; }'
    assert '"v":null' in stored(Schema("PROTOBUF", text), '{"v":""}', InputForm.ROW)


def test_a_cell_that_fits_as_no_string_is_read_again_as_json():
    schema = avro(record(a=["bytes", "int"], b=["bytes", "int"]))
    assert stored(schema, '{"a":"1234","b":"7"}', InputForm.ROW) == '{"a":"1234","b":7}'


@pytest.mark.ci
async def test_a_text_that_the_worker_fails_on_does_not_spoil_the_others():
    schema = Schema("JSON", json.dumps({"pattern": r"\p{NoSuchClass}"}))
    with closing(SchemaWorker()) as worker:
        number, text = await encode_all(WriterSchema(1, schema), [Unencoded(b"1"), Unencoded(b'"a"')], worker)
        assert number.data == b"\0\0\0\0\1" + b"1" and "cannot be checked" in text.error
        with pytest.raises(SchemaError, match="nothing"):
            await encode_all(WriterSchema(1, avro("nothing")), [Unencoded(b"1")], worker)


def test_strings_that_another_branch_would_take_come_back_in_their_own():
    either = ["string", "bytes", "double"]
    schema = avro(record(a=either, b=either, m={"type": "map", "values": {"type": "array", "items": either}}))
    payload = b"\2\6\xb5\xeb-" + b"\0\x08test" + b"\2\2k" + b"\4\0\0\0\6NaN\0" + b"\0"
    line = '{"a":"test","b":"test","m":{"k":["","NaN"]},"@branches":{"a":"bytes","m":{"k":{"1":"string"}}}}'
    assert to_json(schema, [payload], 1000) == [(line, "")]
    assert encoded(schema, line).data[5:] == payload
    assert "a must be string or bytes or double" in stored(schema, line.replace('"bytes"', '"int"'))


def test_a_message_after_a_map_keeps_the_indexes_that_its_writer_gave_it():
    schema = Schema(
        "PROTOBUF", "message A { map<string, string> m = 1; message In { optional int32 n = 1; } }"
    )
    of_java, of_go = b"\4\0\0\x08\7", b"\4\0\2\x08\7"
    lines = [text for text, _ in to_json(schema, [of_java, of_go], 1000)]
    assert lines == ['{"@type":"A.In","@indexes":[0,0],"n":7}', '{"@type":"A.In","n":7}']
    assert [encoded(schema, line).data[5:] for line in lines] == [of_java, of_go]
    assert "does not lead to A.In" in stored(schema, '{"@type":"A.In","@indexes":[0,2]}')


@pytest.mark.parametrize(
    ("kind", "payload", "line"),
    [
        (["string", "bytes"], b"\0\x08test", '"test"'),
        (["string", "bytes"], b"\2\6\xb5\xeb-", '{"@value":"test","@branches":"bytes"}'),
        (
            {"type": "array", "items": ["string", "bytes"]},
            b"\2\2\6\xb5\xeb-\0",
            '{"@value":["test"],"@branches":{"0":"bytes"}}',
        ),
    ],
)
def test_a_union_outside_of_any_record_keeps_its_branch(kind, payload, line):
    assert to_json(avro(kind), [payload], 1000) == [(line, "")]
    assert encoded(avro(kind), line).data[5:] == payload
