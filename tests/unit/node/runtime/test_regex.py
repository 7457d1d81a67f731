import pytest

from odradek.node.runtime.regex import compile_pattern


def test_a_pattern_with_many_unicode_classes_is_refused_before_it_is_parsed():
    assert compile_pattern(r"\pL+").fullmatch("topic")
    with pytest.raises(ValueError, match="more than 100 Unicode classes"):
        compile_pattern("|".join([r"\p{Lu}", r"\PL"] * 51))
