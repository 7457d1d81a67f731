"""Each format of `produce` stops reading when its input can no longer be a record."""

import io
import json
from functools import partial

import pytest
from tests.unit.client.cli.records.splitters import lines_with_keys, read_json_lines

from odradek.client.cli.records import csv_rows, input_format, input_reader
from odradek.client.cli.records.csv_rows import CsvOptions, read_csv
from odradek.client.cli.records.input_format import InputFormat
from odradek.client.cli.records.input_reader import whole

RECORD = 2 << 20
LINES = partial(lines_with_keys, delimiter=None)
CSV = partial(read_csv, CsvOptions(value="v"), print)


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    for module in input_format, csv_rows:
        monkeypatch.setattr(module, "RECORD_BYTES_MAX", RECORD)
    for module in input_format, csv_rows, input_reader:
        monkeypatch.setattr(module, "INPUT_BYTES_MAX", 2 * RECORD)


def skipping_bad(template):
    return partial(InputFormat(template).records, on_bad=print)


ENDLESS = {
    "line": (LINES, b"a\nb", b"\0", "line 2 of the input: there is no '.n' in 4 MiB"),
    "key": (partial(lines_with_keys, delimiter=b":"), b"a:", b"b", "line 1"),
    "utf-16": (LINES, "\ufeffa\n".encode("utf-16-le"), b"b\0", "line 2"),
    "json": (read_json_lines, b'{"value":"', b"a", "line 1"),
    "json-escapes": (read_json_lines, b'{"value":"', b"\\u", "line 1"),
    "field": (skipping_bad("%k;%s|"), b"a;", b"b", "record 1 of the input: there is no '.' in"),
    "literal": (skipping_bad("<%s>\\n"), b"a", b"b", "line 1"),
    "digits": (skipping_bad("%S %s"), b"", b"1", "record 1"),
    "length": (skipping_bad("%R%s"), b"\x7f\0\0\0", b"b", "a field has the length 2130706432"),
    "whole": (whole, b"", b"a\n", "the input has more than 4 MiB"),
    "csv-row": (CSV, b"k,v\n1,2\n", b"a", "line 3 of the input: the row does not end"),
    "csv-quote": (CSV, b'k,v\n1,"', b"a" * 99 + b"\n", "line 2 of the input: .* its quote is not closed"),
    "csv-cells": (CSV, b'k,v\n1,"', b"a" * 99 + b'\n","', "line 2 of the input: the row does not end"),
}


@pytest.mark.parametrize("kind", ENDLESS)
def test_an_endless_record_is_refused(kind):
    cut, start, repeated, cause = ENDLESS[kind]
    source = io.BytesIO(start + repeated * (8 * RECORD // len(repeated)))
    with pytest.raises(ValueError, match=f"{cause}.*, and a record can have at most 2 MiB"):
        list(cut(source.read))
    assert source.tell() < 7 * RECORD


LARGEST = {
    "line": (LINES, b"a", lambda value: value + b"\r\n"),
    "json": (read_json_lines, b"\0", lambda value: json.dumps({"value": value.decode()}).encode() + b"\n"),
    "length": (InputFormat("%R%s").records, b"\n", lambda value: len(value).to_bytes(4) + value),
    "csv": (
        partial(read_csv, CsvOptions(has_header=False, value="1"), None),
        b"a",
        lambda value: b'"%b"\n' % value,
    ),
}


@pytest.mark.parametrize("kind", LARGEST)
def test_the_largest_records_are_read_one_after_another(kind):
    cut, byte, written = LARGEST[kind]
    value = byte * (RECORD - 20)
    assert [one.value == value for one in cut(io.BytesIO(written(value) * 3).read)] == [True] * 3
