import pytest

from odradek.node.runtime.regex import compile_pattern


def test_a_pattern_with_many_unicode_classes_is_refused_before_it_is_parsed():
    assert compile_pattern(r"\pL+").fullmatch("topic")
    with pytest.raises(ValueError, match="more than 100 Unicode classes"):
        compile_pattern("|".join([r"\p{Lu}", r"\PL"] * 51))


@pytest.mark.parametrize("text", ["a{0,1000}" * 5, "a?" * 5000])
def test_a_pattern_with_thousands_of_optional_parts_is_refused_before_it_is_compiled(text):
    assert compile_pattern("|".join(f"(?:t{one}-[a-z]{{1,9}}x?)" for one in range(100))).fullmatch("t7-a")
    with pytest.raises(ValueError, match="more than 4000 repetitions"):
        compile_pattern(text)
