import csv
import io
import json
from random import Random

import pytest

from odradek.client.cli.records.columns import InputRecord
from odradek.client.cli.records.csv_rows import CsvOptions, _warn_of_header, read_csv

CLEAN = 'id,note\n01,"a, ""b"";\nc"\n2,é\n'
ROWS = [{"id": "01", "note": 'a, "b";\nc'}, {"id": "2", "note": "é"}]


def records(data, on_bad=None, **options):
    data = data.encode() if isinstance(data, str) else data
    return list(read_csv(CsvOptions(**options), on_bad, io.BytesIO(data).read))


def rows(data, **options):
    return [json.loads(record.value) for record in records(data, **options)]


@pytest.mark.parametrize(
    "data",
    [
        CLEAN,
        CLEAN.rstrip(),
        CLEAN.encode("utf-8-sig"),
        CLEAN.encode("utf-16"),
        'id;note\r\n01;"a, ""b"";\nc"\r\n2;é\r\n',
        'id\tnote\r01\t"a, ""b"";\nc"\r2\té\r',
        'sep=;\nid;note\n01;"a, ""b"";\nc"\n2;é\n',
        '\n;;\nid;note;\n01;"a, ""b"";\nc";\n\n;;\n2;é;\n \n',
        'id, note\n01, "a, ""b"";\nc"\n2, é\n',
        '"id","note"\n"01","a, ""b"";\nc"\n\ufeff"id","note"\n"2","é"\n',
    ],
)
def test_a_table_is_the_same_however_it_was_saved(data):
    assert rows(data) == ROWS


def test_what_a_csv_writer_writes_is_read_back():
    random = Random(1)
    for _ in range(300):
        table = [
            {name: "v" + "".join(random.choices(' ,;|\t"\r\né', k=random.randrange(4))) for name in "abc"}
            for _ in range(3)
        ]
        writer = csv.DictWriter(text := io.StringIO(), "abc", delimiter=random.choice(",;\t|"))
        writer.writeheader()
        writer.writerows(table)
        assert rows(text.getvalue()) == table


def test_columns_fill_the_record():
    table = "ID,at,source,total\nanna,2026-01-31 08:00:00,shop,12\n,1769846400,,\n"
    assert records(table, key="id", value="4", timestamp="at", headers=["source"]) == [
        InputRecord(b"12", b"anna", timestamp_ms=1_769_846_400_000, headers=(("source", b"shop"),), number=2),
        InputRecord(b"", None, timestamp_ms=1_769_846_400_000, headers=(("source", b""),), number=3),
    ]


def test_what_the_first_rows_tell(capsys):
    assert rows("name;price, net\na;1\n") == [{"name": "a", "price, net": "1"}]
    assert rows(",a\n0,x\n") == [{"": "0", "a": "x"}]
    assert rows("%s,100%\n%d,x\n") == [{"%s": "%d", "100%": "x"}]
    assert rows("a\na\n") == [{"a": "a"}]
    assert rows("") == rows("a,b\n") == []
    assert rows("anna,12\n", has_header=False) == [["anna", "12"]]
    assert capsys.readouterr().err == ""
    _warn_of_header.cache_clear()
    assert rows("anna,12\n") == [] and "--no-header" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("data", "options", "said"),
    [
        ('a,b\n"1\n2",3\n4\n', {}, "line 4 .* has 1 columns, and the first has 2"),
        ("a,b\n1,2,3\n", {}, "line 2 .* quote a value"),
        ("Orders\na;b\n1;2\n", {}, "line 2 .* remove a title"),
        ("Orders;;\na;b;c\n", {}, "line 2 .* remove a title"),
        ("a,,c\n1,2,3\n", {}, "column 2 has a value, but no name"),
        ("a,a\n", {}, "two columns have the name 'a'"),
        ("a;b,c\n1;2,5\n", {}, "say which with --delimiter"),
        ('a,b\n1,"x\n2,y\n', {}, "line 2 .* not closed"),
        ('a,b\n1,"x\\"y"\n', {}, "line 2 .* not closed"),
        (CLEAN.encode("latin-1"), {}, "line 4 of the input is not UTF-8.*--encoding cp1252"),
        (CLEAN.encode("utf-16-le"), {}, "line 1 .*--encoding utf-16-le"),
        (b"a\n\x81\n", {"encoding": "cp1252"}, "read as CP1252, but"),
        (b"PK\x03\x04", {}, "workbook"),
        (CLEAN, {"key": "key"}, "no column 'key', only 'id', 'note'"),
        ("at\n46053\n", {"timestamp": "at"}, "January 1970"),
        ("at\n01/02/2026\n", {"timestamp": "at"}, "is not a time"),
    ],
)
def test_what_cannot_be_read_is_named(data, options, said):
    with pytest.raises(ValueError, match=said):
        records(data, **options)


def test_only_rows_are_skipped():
    bad = []
    assert len(records("a,b\n1\n2,3\n", bad.append)) == len(bad) == 1
    with pytest.raises(ValueError, match="no column"):
        records("a,b\n2,3\n", bad.append, key="c")
