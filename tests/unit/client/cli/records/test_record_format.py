import pytest

from odradek.client.cli.records.record_format import compile_format, pretty, unescape
from odradek.client.records import ConsumerRecord

RECORD = ConsumerRecord("orders", 3, 42, 1_700_000_000_123, b"k1", b"caf\xc3\xa9", (("a", b"1"), ("b", None)))
TOMBSTONE = ConsumerRecord("orders", 3, 43, -1, None, None)


@pytest.mark.parametrize(
    ("template", "printed"),
    [
        ("%s\\n", b"caf\xc3\xa9\n"),
        ("%t/%p@%o %T", b"orders/3@42 1700000000123"),
        ("%k:%K %S", b"k1:2 5"),
        ("%h", b"a=1,b=NULL"),
        ("%R%s", b"\x00\x00\x00\x05caf\xc3\xa9"),
        ("%o 100%% \\t\\\\ \\x41\\xff\\0", b"42 100% \t\\ A\xff\x00"),
        ("Größe %S", "Größe 5".encode()),
        ("%%s%p", b"%s3"),
    ],
)
def test_letters(template, printed):
    assert compile_format(template)([RECORD]) == [printed]


def test_what_is_absent_prints_nothing_and_has_length_minus_one():
    assert compile_format("[%k][%s]%K %S %T %R")([TOMBSTONE]) == [b"[][]-1 -1 -1 \xff\xff\xff\xff"]


@pytest.mark.parametrize("template", ["%x", "%", "50% off", "\\q", "\\x4", "\\"])
def test_what_is_not_known_is_named(template):
    with pytest.raises(ValueError, match="allowed are"):
        compile_format(template)


def test_escapes_are_bytes():
    assert unescape("\\xc3\\xa9é") == b"\xc3\xa9\xc3\xa9"
    assert unescape("\udca7\\t\udca7") == b"\xa7\t\xa7"


def test_for_eyes():
    text = pretty(RECORD._replace(value=b'{"a": [1]}'))
    assert text.splitlines()[0] == "orders/3 @42  2023-11-14T22:13:20.123Z"
    assert '  {\n    "a": [\n' in text
    assert "(tombstone)" in pretty(TOMBSTONE) and "no time" in pretty(TOMBSTONE)
    assert "@42  1700000000123000 ms since 1970" in pretty(
        RECORD._replace(timestamp_ms=1_700_000_000_123_000)
    )
    assert "0xff" in pretty(RECORD._replace(value=b"\xff"))
    assert "  a\tb\n  \\x1b[2Jc\n" in pretty(RECORD._replace(value=b"a\tb\n\x1b[2Jc"))
    assert "{broken\\x1b" in pretty(RECORD._replace(value=b"{broken\x1b"))


@pytest.mark.parametrize(
    "value", ['["\\ud83d"]', "[" * 100_000, '[\n  19.90,\n  1e999,\n  -0.10,\n  "1.50"\n]']
)
def test_json_is_shown_as_it_is(value):
    shown = pretty(RECORD._replace(key=None, headers=(), value=value.encode()))
    assert "\n".join(line[2:] for line in shown.splitlines()[1:]) == value
