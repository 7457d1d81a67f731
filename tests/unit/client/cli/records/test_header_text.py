import pytest

from odradek.client.cli.records.header_text import headers_text, parse_headers


@pytest.mark.parametrize(
    ("headers", "text"),
    [
        ((("a", b"1"), ("b", None), ("c", b"")), b"a=1,b=NULL,c="),
        ((("path", b"C:\\temp\\new"), ("share", b"\\\\host"), ("sum", b"1+1=2")),
         b"path=C:\\temp\\new,share=\\\\host,sum=1+1=2"),
        ((("caf\xe9", b"\xff\x80"),), b"caf\xc3\xa9=\xff\x80"),
        ((("tags", b"new,paid"), ("tags", b",")), b"tags=new\\x2cpaid,tags=\\x2c"),
        ((("a=b,c", b"1"), ("", b"2"), ("", None)), b"a\\x3db\\x2cc=1,=2,=NULL"),
        ((("rows", b"1\t2\r\n\x00"),), b"rows=1\\x092\\x0d\\x0a\\x00"),
        ((("a", b"NULL"), ("b", b"NULLS"), ("c", b"NULL\n")), b"a=\\x4eULL,b=NULLS,c=NULL\\x0a"),
        ((("a", b"\\x2c"), ("b", b"\\\\x2C,"), ("c", b"\\,")), b"a=\\x5cx2c,b=\\\\x5cx2C\\x2c,c=\\\\x2c"),
    ],
)  # fmt: skip
def test_what_is_written_is_read_back(headers, text):
    assert headers_text(headers) == text
    assert parse_headers(text) == headers


def test_headers_that_a_person_wrote():
    assert parse_headers(b"") == ()
    assert parse_headers(b"a,b=,c=1=2") == (("a", None), ("b", b""), ("c", b"1=2"))
