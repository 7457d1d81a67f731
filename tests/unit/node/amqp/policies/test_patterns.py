"""A policy's pattern finds the names that a backtracking engine finds, or is refused."""

import re
from itertools import product

import pytest

from odradek.node.amqp.policies import patterns
from odradek.node.amqp.policies.patterns import NamePattern

WORDS = ("", "amq.", "jobs", "mail.", ".dlq", "x")
NAMES = sorted({"".join(words) for words in product(WORDS, repeat=3)})


@pytest.mark.parametrize(
    "pattern",
    [
        "",
        ".*",
        "jobs",
        r"^jobs\.dlq$",
        "(?i)^JOBS|^MAIL",
        r"^(?!amq\.).*",
        r"^(?!amq\.)",
        r"^(?!amq\.)(?!.*\.dlq$).+",
        r"^(?!(amq|mail)\.|x).*jobs",
        r"^(?=.*jobs)mail",
        r"^mail\.(?!jobs).+",
        r"^[a-m]...(?=\.)",
        r".*(?<!\.dlq)$",
        r"^(?!amq).+(?<!\.dlq)(?<!x)$",
        r"jobs.*(?<=x)$",
        r"^((?!dlq).)*$",
        r"^(?:(?!dlq|amq).)+$",
        r"^x$|^(?!amq\.).*jobs|dlq$",
        r"^(?![)|(x])jobs",
        r"\(?!x",
        "^jobs",
        "^jobsx?",
        r"^mail\.*",
        "^jobsx{0}mail",
        "^jobs|x",
        r"^jobs\b",
        r"^j\w+",
    ],
)
def test_a_pattern_is_searched_as_by_a_backtracking_engine(pattern):
    compiled = NamePattern(pattern)
    assert list(filter(compiled.is_in, NAMES)) == [name for name in NAMES if re.search(pattern, name)]


@pytest.mark.parametrize(
    ("pattern", "reason"),
    [
        ("(", "a ) is missing"),
        ("a)", "unexpected )"),
        ("[" + r"\a" * 400, "missing ]"),
        ("*", "no argument for repetition"),
        (r"(a)\1", "invalid escape"),
        (r"(?!amq\.).*", "a lookahead must follow ^"),
        (r"^.*(?!x)", "a lookahead must follow ^"),
        (r"^a(?!x)?", "a lookahead must follow ^"),
        (r"^(a(?!x))", "a lookahead must follow ^"),
        (r"(?<!x)a", "a lookbehind must come before the final $"),
        (r"(?i)a(?<!x)$", "both lookarounds and flags"),
        ("^" + "(?!a)" * 17, "more than 16 lookarounds"),
        ("a" * 1001, "more than 1000 characters"),
        ("(.{100}[a-z]{900})(.{900})(.{900})", "too large"),
        ("^" + "(?!(.*a){120}x)" * 16, "too large"),
    ],
)
def test_other_patterns_are_refused_with_the_reason(pattern, reason):
    with pytest.raises(ValueError, match=re.escape(reason)):
        NamePattern(pattern)


@pytest.mark.parametrize("pattern", ["^(a+)+$", "^(?=(a|aa)*$)", "(.*a){20}$"])
def test_a_pattern_that_would_backtrack_for_years_ends(pattern):
    assert not NamePattern(pattern).is_in("a" * 254 + "!")


def test_a_name_with_another_start_costs_no_search(monkeypatch):
    monkeypatch.setattr(patterns, "_all_hold", None)
    assert not NamePattern(r"^team-1\..*").is_in("team-2.jobs")


def test_a_name_need_not_be_utf_8():
    assert NamePattern("^a.b$").is_in(b"a\xffb".decode(errors="surrogateescape"))
