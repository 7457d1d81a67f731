import io
import json

import pytest
from tests.unit.client.cli.records.splitters import InputFormat, read_json_lines

from odradek.client.cli.records.columns import InputRecord
from odradek.client.cli.records.input_format import parse_timestamp
from odradek.client.cli.records.json_lines import _warn_of_seconds
from odradek.client.cli.records.json_output import as_json_lines
from odradek.client.records import ConsumerRecord

HEADERS = (("a", b"1,2"), ("b", None), ("b", b"\xff"), ("", b""))
RECORD = ConsumerRecord("orders", 3, 42, 1_700_000_000_123, b"k1", b"caf\xc3\xa9", HEADERS)


def as_json_line(record):
    return as_json_lines([record])[0]


def _read(text):
    return [one._replace(number=0) for one in read_json_lines(io.BytesIO(text).read)]


def test_names_that_scripts_read():
    line = as_json_line(RECORD._replace(headers=(("a", b"1"), ("b", None))))
    assert (
        line
        == (
            '{"topic":"orders","partition":3,"offset":42,"timestamp_ms":1700000000123,"key":"k1","value":"café",'
            '"headers":[{"name":"a","value":"1"},{"name":"b","value":null}]}\n'
        ).encode()
    )
    binary = json.loads(as_json_line(RECORD._replace(key=b"\xfe", value=b"\xff")))
    assert (binary["key_base64"], binary["value_base64"]) == ("/g==", "/w==")
    assert "key" not in binary and "value" not in binary


@pytest.mark.parametrize(
    "data", [None, b"", b"text", b"two\r\nlines\x00", b"\xff\x00", "\ufeffé\u2028😀".encode()]
)
def test_what_is_written_is_read_back(data):
    records = [RECORD._replace(key=data), RECORD._replace(value=data, timestamp_ms=-1, headers=())]
    assert _read(b"".join(map(as_json_line, records))) == [
        InputRecord(one.value, one.key, one.topic, one.partition, one.timestamp_ms, one.headers)
        for one in records
    ]


def test_lines_that_a_person_wrote():
    text = b'\xef\xbb\xbf{"value": "1"}\r\n\r\n{"key": "a", "value": null, "headers": null}'
    assert _read(text) == [InputRecord(b"1"), InputRecord(None, b"a")]


@pytest.mark.parametrize(
    "text",
    [
        b'{"price":19.90,"value":"}\\"\xc3\xa9"}',
        b"[1, null]",
        b"0.12345678901234567890",
        b"false",
        b"{}",
        b"[NaN]",
    ],
)
def test_a_value_that_is_no_string_keeps_its_text(text):
    line = b' {"headers":[{"name":"value","value":2}], "key" : 7,"v\\u0061lue": ' + text + b" }"
    assert _read(line) == [InputRecord(text, b"7", headers=(("value", b"2"),))]


def test_lines_of_kcat():
    text = (
        b'{"topic":"t","partition":1,"offset":5,"tstype":"create","ts":17,"broker":0,"headers":["a","1","b",null],'
        b'"key":null,"payload":"v"}\n{"topic":"t","partition":0,"offset":6,"broker":0,"key":"k","payload":null}\n'
    )
    assert _read(text) == [
        InputRecord(b"v", None, "t", 1, 17, (("a", b"1"), ("b", None))),
        InputRecord(None, b"k", "t", 0),
    ]


@pytest.mark.parametrize(
    ("line", "said"),
    [
        (b'{"value":"1"', "not a JSON object on one line: .* at column 13"),
        (b"[" * 100_000, "nested too deeply"),
        (b'{"value":"\xff"}', "byte 0xff at position 10 is not UTF-8"),
        (b"[1]", "a record must be a JSON object"),
        (b'{"key":"a"}', "the value is missing"),
        (b'{"vaule":"1"}', "a record cannot have the field 'vaule': allowed are"),
        (b'{"value_base64":1}', "value_base64 must be a string or null"),
        (b'{"value":"1","value_base64":"MQ=="}', "value and value_base64 cannot be used together"),
        (b'{"value_base64":"M"}', "value_base64 is not Base64"),
        (b'{"value":"\\ud83d"}', "value holds half of a surrogate pair"),
        (b'{"value":"1","topic":7}', "topic must be a string"),
        (b'{"value":"1","partition":true}', "partition must be a whole number"),
        (b'{"value":"1","partition":-1}', "partition must be a whole number"),
        (b'{"value":"1","timestamp_ms":1e3}', "timestamp_ms: '1000.0' is not a time"),
        (b'{"value":"1","timestamp_ms":NaN}', "timestamp_ms: 'NaN' is not a time"),
        (b'{"value":"1","timestamp_ms":true}', "timestamp_ms must be a number or a string"),
        (b'{"value":"1","timestamp_ms":-3600}', "timestamp_ms: '-3600' is ambiguous"),
        (b'{"value":"1","timestamp_ms":-1.5}', "timestamp_ms: '1.5' is not a duration"),
        (b'{"value":"1","headers":{"a":"1"}}', "headers must be a list"),
        (b'{"value":"1","headers":["a","1"]}', "a header must be a JSON object"),
        (b'{"value":"1","headers":[{"value":"1"}]}', "the name of a header must be a string"),
    ],
)
def test_a_line_that_is_no_record_is_named(line, said):
    records = read_json_lines(io.BytesIO(b'{"value":"0"}\n\n' + line + b"\n").read)
    assert next(records) == InputRecord(b"0", number=1)
    with pytest.raises(ValueError, match=f"line 3 of the input: .*{said}"):
        next(records)


@pytest.mark.parametrize(
    ("given", "time_ms"),
    [
        (1_700_000_000, 1_700_000_000_000),
        (1_700_000_000.25, 1_700_000_000_250),
        (1_700_000_000_123, 1_700_000_000_123),
        (1_700_000_000_123.9, 1_700_000_000_123),
        (1_700_000_000_123_456, 1_700_000_000_123),
        (1_700_000_000_123_456_789, 1_700_000_000_123),
        ("1700000000", 1_700_000_000_000),
        ("+1700000000000", 1_700_000_000_000),
        ("2023-11-14T22:13:20Z", 1_700_000_000_000),
        (17, 17),
        (-1, -1),
    ],
)
def test_every_entrance_reads_a_time_alike(given, time_ms):
    (of_json,) = _read(json.dumps({"value": "v", "timestamp_ms": given}).encode())
    (of_template,) = InputFormat("%T %s\\n").records(io.BytesIO(f"{given} v\n".encode()).read)
    assert of_json.timestamp_ms == of_template.timestamp_ms == parse_timestamp(str(given)) == time_ms


def test_a_number_with_an_exponent_is_a_time():
    assert _read(b'{"value":"v","timestamp_ms":1.7e18}')[0].timestamp_ms == 1_700_000_000_000


@pytest.mark.parametrize(
    "time_ms", [20_260_131, 1_700_000_000, 199_901_011_200, 1_700_000_000_123_456, 2**63 - 1]
)
def test_a_copy_keeps_any_timestamp(time_ms, capsys):
    _warn_of_seconds.cache_clear()
    assert _read(as_json_line(RECORD._replace(timestamp_ms=time_ms)))[0].timestamp_ms == time_ms
    assert ("looks like seconds" in capsys.readouterr().err) == (time_ms == 1_700_000_000)
