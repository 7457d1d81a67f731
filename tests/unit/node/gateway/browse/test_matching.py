"""The cost of a search. tests/property/test_record_pages.py has what matches."""

import time

import pytest

from odradek.common.slices import finish
from odradek.node.gateway.browse.matching import TEXT_LENGTH_MAX, Matcher


@pytest.mark.parametrize("letters", ["a", "kK\u212a", "\u03b8\u0398\u03d1\u03f4", "\U00010428\U00010400"])
def test_the_longest_text_is_searched_quickly_in_data_that_nearly_matches_everywhere(letters):
    matcher = Matcher(None, letters[0] * (TEXT_LENGTH_MAX - 1) + "b", b"", None)
    data = letters.encode() * (2**20 // len(letters.encode()))
    began = time.thread_time()
    assert finish(matcher.find(data, 0, len(data))) == len(data)
    assert time.thread_time() - began < 0.3
