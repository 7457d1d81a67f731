"""The cost of a search, and escapes. tests/property/test_record_pages.py has what else matches."""

import time

import pytest

from odradek.common.slices import finish
from odradek.node.gateway.browse.matching import FIRST_STEP_BYTES, TEXT_LENGTH_MAX, Matcher


@pytest.mark.parametrize("letters", ["a", "kK\u212a", "\u03b8\u0398\u03d1\u03f4", "\U00010428\U00010400"])
def test_the_longest_text_is_searched_quickly_in_data_that_nearly_matches_everywhere(letters):
    matcher = Matcher(None, letters[0] * (TEXT_LENGTH_MAX - 1) + "b", b"", None)
    data = letters.encode() * (2**20 // len(letters.encode()))
    began = time.thread_time()
    assert finish(matcher.find(data, 0, len(data))) == len(data)
    assert time.thread_time() - began < 0.3


def finds(text, key=None, value=None, headers=()):
    return finish(Matcher(None, text, b"", None).matches(key, value, headers))


@pytest.mark.parametrize(
    ("text", "written"),
    [
        ("Müller", rb"M\u00fcller"),
        ('"Müller"/\U0001f600', rb"\\\"M\\u00fcller\\\"\\\/\\ud83d\\ude00"),
        ("C:\\tmp\n", rb"C:\\\\tmp\\n"),
        ("MÜLLER", rb"m\u00FCller"),
        ("müller", rb"M\u00DC\u004cLER"),
        ("Jürgen Müller", "Jürgen M\\u00fcller".encode()),
        ("ΟΔΟΣ", rb"\u03bf\u03b4\u03bf\u03c2"),
        ("straße", rb"STRA\u1e9eE"),
        ("a\U0001f600", rb"a\uD83D\ude00"),
        ("\U00010400", rb"\ud801\udc28"),
        ("http://a/b", rb"http:\/\/a\/b"),
        ('a "b" c', rb"a \"b\u0022 c"),
        ("<R&D>", rb"\u003cR\u0026D\u003e"),
        ("C:\\tmp\n\t", rb"C:\\tmp\n\t"),
        (r"M\u00fcller", rb"M\u00fcller"),
    ],
)
def test_a_text_is_found_with_the_escapes_of_json(text, written):
    assert finds(text, key=written) and finds(text, value=written) and finds(text, headers=[(b"h", written)])


@pytest.mark.parametrize(
    ("text", "written"), [("Müller", rb"M\u00f6ller"), ("ü", b"u00fc"), ("a\n", rb"a\N"), ("a.", b"ab")]
)
def test_other_escapes_are_not_found(text, written):
    assert not finds(text, value=written)


def test_escapes_are_found_across_the_end_of_a_step():
    assert finds("\U0001f600" * 3, value=b"." * (FIRST_STEP_BYTES - 1) + rb"\\ud83d\\ude00" * 3)
