import io

import pytest
from tests.unit.client.cli.records.splitters import InputFormat, lines_with_keys

from odradek.client.cli.records import input_format as module
from odradek.client.cli.records.columns import InputRecord
from odradek.client.cli.records.input_format import parse_header
from odradek.client.cli.records.record_format import compile_format
from odradek.client.records import ConsumerRecord


def _trickle(data, count):
    """An input that gives few bytes at a time."""
    source = io.BytesIO(data)
    return lambda _: source.read(count)


@pytest.mark.parametrize("count", [1, 2, 3, 1000])
def test_lines_with_keys(count):
    read = _trickle(b"k::v::w\n  \nnokey\n::x\n", count)
    assert list(lines_with_keys(read, b"::")) == [
        InputRecord(b"v::w", b"k", number=1), InputRecord(b"nokey", number=3), InputRecord(b"x", b"", number=4),
    ]  # fmt: skip


@pytest.mark.parametrize("count", [1, 2, 3, 1000])
@pytest.mark.parametrize(
    ("cut", "data"),
    [
        (lambda read: lines_with_keys(read, b":"), b"\xef\xbb\xbfa:1\r\n\r\n\nb:\r\n"),
        (InputFormat("%k\\t%s\\n").records, b"\xef\xbb\xbfa\t1\r\n\r\n\nb\t\r\n"),
        (InputFormat('"%k","%s"\\n').records, b'\xef\xbb\xbf"a","1"\r\n\r\n"b",""\r\n'),
        (InputFormat("%k\\n%s\\n").records, b"\xef\xbb\xbfa\r\n1\r\nb\r\n\r\n"),
        # Two files, joined by `cat`.
        (lambda read: lines_with_keys(read, b":"), b"\xef\xbb\xbfa:1\r\n\xef\xbb\xbfb:\r\n"),
        (InputFormat("%k\\t%s\\n").records, b"\xef\xbb\xbfa\t1\n\xef\xbb\xbf\r\nb\t\n\xef\xbb\xbf"),
    ],
)
def test_lines_of_windows_editors(cut, data, count):
    assert [one._replace(number=0) for one in cut(_trickle(data, count))] == [
        InputRecord(b"1", b"a"),
        InputRecord(b"", b"b"),
    ]


@pytest.mark.parametrize(
    ("cut", "data", "values"),
    [
        (
            lambda read: lines_with_keys(read, None),
            b"a\rb\r\r\n\r\nc\xef\xbb\xbf\xff\n",
            [b"a\rb\r", b"", b"c\xef\xbb\xbf\xff"],
        ),
        (InputFormat("%s;").records, b"\xef\xbb\xbfa\r\n;\r\n;", [b"\xef\xbb\xbfa\r\n", b"\r\n"]),
        (InputFormat("%s\\r\\n").records, b"\xef\xbb\xbfa\nb\r\nc\r\n", [b"\xef\xbb\xbfa\nb", b"c"]),
        (InputFormat("%S,%s\\n").records, b"3,a\r\n\n1,\r\n", [b"a\r\n", b"\r"]),
        (InputFormat('"%s"\\n').records, b'"a\r\nb"\n"c"\n', [b"a\r\nb", b"c"]),
        (InputFormat("%s\\n--\\n").records, b"a\r\nb\n--\nc\n--\n", [b"a\r\nb", b"c"]),
    ],
)
@pytest.mark.parametrize("count", [1, 2, 3, 1000])
def test_other_bytes_are_kept(cut, data, values, count):
    assert [record.value for record in cut(_trickle(data, count))] == values


@pytest.mark.parametrize("count", [1, 2, 3, 1000])
@pytest.mark.parametrize(
    ("template", "data"),
    [
        ("%k\\t%s\\n", b"a\t1\nb 2\nc\t3\n"),
        ("%k\\t%s\\n", b"a\t1\r\nb 2\r\nc\t3\r\n"),
        ("%k\\t%s\\n", b"\nb 2"),
        ("%k,%s;", b"a,1;b 2;c,3;"),
        ("<%k,%s>\\n", b"\n<b 2>\n<c,3>\n"),
    ],
)
def test_a_row_without_a_column_ends_the_input(template, data, count):
    with pytest.raises(ValueError, match=r"(line|record) 2 of the input: there is no '(\\t|,)' in 'b 2>?'"):
        list(InputFormat(template).records(_trickle(data, count)))


@pytest.mark.parametrize("count", [1, 2, 3, 1000])
@pytest.mark.parametrize(
    ("template", "data"),
    [
        ("%p\\t%s\\n", b"1\ta\n2 b\nx\tc\n3\td\n4"),
        ("<%p,%s>\\n", b"<1,a>\n2,b\n<x,c>\n<3,d>\n<4>\n"),
        ("<%p,%s>;", b"<1,a>;;>;<x,c>;<3,d>;<4>;"),
    ],
)
def test_bad_records_are_skipped(template, data, count):
    bad = []
    records = list(InputFormat(template).records(_trickle(data, count), bad.append))
    assert records == [InputRecord(b"a", partition=1, number=1), InputRecord(b"d", partition=3, number=4)]
    assert [str(error).split()[1] for error in bad] == ["2", "3", "5"]


@pytest.mark.parametrize(
    ("separator", "data", "said"),
    [
        (b":", b"a:1\rb:2\r", "line 1 of the input: there are several rows in"),
        (b",", b"a,1\nb,2\rc,3\n", "line 2 of the input: there are several rows in"),
        (b",", b'a,1\n"b,c",2\n', r"line 2 of the input: the quoted column '\"b' continues after ','"),
        (b",", "a,1\n".encode("utf-16-le"), "looks like"),
        (b",", "a,1\n".encode("utf-16-be"), "looks like"),
        (b",", "a,1\n".encode("utf-32"), "looks like"),
    ],
)
def test_rows_that_would_be_cut_in_wrong_places(separator, data, said):
    template = InputFormat(f"%k{separator.decode()}%s\\n")
    for cut in (lambda read: lines_with_keys(read, separator), template.records):
        with pytest.raises(ValueError, match=said):
            list(cut(_trickle(data, 1000)))


def test_a_quote_that_is_open_at_the_end_of_a_line(capsys):
    module._warn_of_open_quote.cache_clear()
    for cut in (lambda read: lines_with_keys(read, b","), InputFormat("%k,%s\\n").records):
        assert list(cut(_trickle(b'a,"1\nb,"2\n', 1000))) == [
            InputRecord(b'"1', b"a", number=1),
            InputRecord(b'"2', b"b", number=2),
        ]
    assert capsys.readouterr().err.count("quoted column") == 1


@pytest.mark.parametrize("row", [b"a:1\r2", b'a:"1', b'"a:1', b'a:"1,2"', b"a:1\r2:3\r4"])
def test_rows_with_odd_characters(row):
    key, _, value = row.partition(b":")
    for cut in (lambda read: lines_with_keys(read, b":"), InputFormat("%k:%s\\n").records):
        assert list(cut(_trickle(row + b"\n", 1000))) == [InputRecord(value, key, number=1)]


def test_a_row_with_a_quoted_separator_is_skipped_whole():
    bad = []
    read = _trickle(b'a,1\n"b,c",2\nd,3\n', 1000)
    assert len(list(InputFormat("%k,%s\\n").records(read, bad.append))) == 2
    assert len(bad) == 1


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("count", [1, 3, 1000])
def test_lines_in_utf_16_become_utf_8(encoding, count):
    data = "\ufeffa:ü😀\r\nb:\r\n".encode(encoding)
    for cut in (lambda read: lines_with_keys(read, b":"), InputFormat("%k:%s\\n").records):
        assert list(cut(_trickle(data, count))) == [
            InputRecord("ü😀".encode(), b"a", number=1),
            InputRecord(b"", b"b", number=2),
        ]
        with pytest.raises(ValueError, match=r"read as UTF-16.E, but a part of it is not"):
            list(cut(_trickle(data + b"c", count)))
    assert next(InputFormat("%s;").records(_trickle(data, 1))).value == data


@pytest.mark.parametrize("damage", [b"\x00\xd8a\0", b"\x80\xdc"])
def test_damaged_utf_16_is_neither_sent_nor_skipped(damage):
    read = _trickle("\ufeffa:1\nb:".encode("utf-16-le") + damage + b"\n\0", 2)
    with pytest.raises(ValueError, match="line 2 of the input: the input is read as UTF-16LE"):
        list(InputFormat("%k:%s\\n").records(read, print))


@pytest.mark.parametrize("count", [1, 1000])
def test_lines_that_are_not_utf_8_keep_their_bytes(count):
    data = b"\xffb\xe4d\n\xed\xa0\x80\0\n\xc3"
    assert [record.value for record in lines_with_keys(_trickle(data, count), None)] == data.split(b"\n")


@pytest.mark.parametrize("mark", [b"\xff\xfe", b"\xfe\xff"])
def test_lines_that_only_begin_like_utf_16_keep_their_bytes(mark):
    data = mark + b"odd\nlog\n"
    assert [record.value for record in lines_with_keys(_trickle(data, 1000), None)] == data.splitlines()


def test_utf_32_is_not_taken_for_utf_16():
    with pytest.raises(ValueError, match="looks like UTF-32"):
        list(lines_with_keys(_trickle("\ufeffüber\n".encode("utf-32-le"), 1000), None))


def test_the_lines_of_one_read_are_one_list():
    [records] = module.lines_with_keys(io.BytesIO(b"k:v\r\n" * 1000).read, b":")
    assert (list(records.keys), list(records.values)) == ([b"k"] * 1000, [b"v"] * 1000)


def test_the_lines_of_a_template_are_one_list_also_around_bad_ones():
    bad = []
    read = io.BytesIO(b"k\tv\r\n\nbad\n" * 100).read
    [records] = module.InputFormat("%k\\t%s\\n").records(read, bad.append)
    assert (list(records.keys), list(records.values)) == ([b"k"] * 100, [b"v"] * 100)
    assert list(records.numbers) == list(range(1, 300, 3))
    assert [int(str(error).split()[1]) for error in bad] == list(range(3, 301, 3))


def test_a_short_first_line_waits_for_no_further_input():
    chunks = [b"1\n"]
    assert next(lines_with_keys(lambda _: chunks.pop(), None)).value == b"1"


@pytest.mark.parametrize("last", [b'"b","2"\n', b'"b","2"\r\n', b'"b","2"', b'"b","2'])
def test_a_last_row_without_its_line_end(last):
    records = list(InputFormat('"%k","%s"\\n').records(_trickle(b'"a","1"\n' + last, 1)))
    assert records == [InputRecord(b"1", b"a", number=1), InputRecord(b"2", b"b", number=2)]


def test_behind_a_bad_length_nothing_is_read():
    bad = []
    with pytest.raises(ValueError, match="record 1"):
        list(InputFormat("%S,%s\\n").records(_trickle(b"x,a\n1,b\n", 1000), bad.append))
    assert not bad


def test_a_key_of_several_lines():
    read = _trickle(b"\na\nb\n--\n1\n", 1000)
    assert list(InputFormat("%k\\n--\\n%s\\n").records(read)) == [InputRecord(b"1", b"\na\nb", number=1)]
    read = _trickle(b"\na\nb\t1\n--\n", 1000)
    assert list(InputFormat("%k\\t%s\\n--\\n").records(read)) == [InputRecord(b"1", b"\na\nb", number=1)]


@pytest.mark.parametrize("count", [1, 2, 5, 1000])
def test_a_template(count):
    read = _trickle(b"orders|3|17|a=1,b|k\tv\norders|4|18||\t", count)
    records = list(InputFormat("%t|%p|%T|%h|%k\\t%s\\n").records(read))
    assert records == [
        InputRecord(b"v", b"k", "orders", 3, 17, (("a", b"1"), ("b", None)), number=1),
        InputRecord(b"", b"", "orders", 4, 18, number=2),
    ]


@pytest.mark.parametrize("count", [1, 2, 7, 1000])
@pytest.mark.parametrize("template", ["%K,%k%S,%s;", "%R%s", "%R%s\\n", "%S\\n%s%o"])
def test_lengths_take_any_bytes(template, count):
    printed = [ConsumerRecord("t", 0, 7, 0, b"a\n,", b"b;\x00\n"), ConsumerRecord("t", 0, 7, 0, b"", None)]
    if "%o" in template:
        with pytest.raises(ValueError, match="allowed are"):
            InputFormat(template)
        return
    data = b"".join(compile_format(template)(printed))
    read = list(InputFormat(template).records(_trickle(data, count)))
    assert [record.value for record in read] == [b"b;\x00\n", None]
    if "%k" in template:
        assert [record.key for record in read] == [b"a\n,", b""]


@pytest.mark.parametrize("template", ["%s", "%k%s\\n", "abc", "%S%s"])
def test_templates_that_cannot_be_cut(template):
    with pytest.raises(ValueError, match=r"ends where|at least one letter"):
        InputFormat(template)


@pytest.mark.parametrize(
    ("template", "data", "said"),
    [
        ("%p %s\\n", b"1 a\nx b\n", "line 2 of the input: %p must be a whole number from 0"),
        ("%S,%s", b"10,abc", "the input ends where 10 bytes should be"),
        ("%S,%s;", b"3,abc.", "expected ';' and found '.'"),
        ("<%s>", b"<a>(b>", "record 2 .* expected '<'"),
        ("%T %s\\n", b"-1 a\n-2 b\n", "line 2 .* %T: '-2' is ambiguous"),
        ("%T %s\\n", b"92233720368547758080 a\n", "%T: .* is not a time"),
        ("%p %s\\n", b"1_0 a\n", "%p must be"),
        ("%h %s\\n", b"\xff=1 a\n", "line 1 of the input: byte 0xff at position 0 is not UTF-8"),
    ],
)
def test_inputs_that_are_not_so(template, data, said):
    with pytest.raises(ValueError, match=said):
        list(InputFormat(template).records(_trickle(data, 1000)))


def test_headers():
    assert parse_header("a=1=2") == ("a", b"1=2")
    assert parse_header("a=") == ("a", b"")
    assert parse_header("a") == ("a", None)
    assert parse_header("ü=\udcff") == ("ü", b"\xff")
    with pytest.raises(ValueError, match="name=value"):
        parse_header("=1")
    with pytest.raises(ValueError, match="name must be UTF-8"):
        parse_header("\udcff=1")
