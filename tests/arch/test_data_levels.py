"""A release adds at most one data format and one level, so that nobody has to choose among them."""

import re
from itertools import pairwise

from tests.support.places import ROOT

from odradek.node.metadata import data_levels
from odradek.node.metadata.data_levels import HIGHEST_LEVEL, RELEASES

#: The releases before the rule, with their formats and levels.
EARLY_RELEASES = {"0.1.0": (1, 0), "0.2.0": (4, 4), "0.3.0": (9, 9), "0.4.0": (15, 15), "0.5.0": (22, 22)}
#: Each later release, after the one before it.
STEPS = [(before, release) for before, release in pairwise(RELEASES) if release not in EARLY_RELEASES]
NEWEST = list(RELEASES)[-1]


def constant_of(release):
    major, minor, _ = release.split(".")
    return f"RELEASE_{major}_{minor}_LEVEL"


def text_of(name):
    return (ROOT / name).read_text(encoding="utf-8")


def test_the_table_has_the_releases_of_the_changelog():
    assert list(RELEASES) == re.findall(r"^## (\d+\.\d+\.0)$", text_of("CHANGELOG.md"), re.MULTILINE)[::-1]
    assert {release: RELEASES[release] for release in EARLY_RELEASES} == EARLY_RELEASES


def test_a_release_adds_at_most_one_format_and_one_level():
    for before, release in STEPS:
        assert RELEASES[release].format - RELEASES[before].format in (0, 1), release
        assert RELEASES[release].level in (RELEASES[before].level, RELEASES[before].format + 1), release
        assert RELEASES[release].level <= RELEASES[release].format, release


def test_only_the_last_release_and_this_one_have_a_level():
    before = RELEASES[STEPS[-1][0]]
    expected = {
        "LOWEST_LEVEL": before.level,
        constant_of(NEWEST): before.format + 1,
        "HIGHEST_LEVEL": RELEASES[NEWEST].level,
    }
    found = {name: value for name, value in vars(data_levels).items() if isinstance(value, int)}
    assert found == expected, f"use {constant_of(NEWEST)} for all that is new"


def test_nodes_support_the_open_level_exactly_if_something_needs_it():
    name = constant_of(NEWEST)
    level = getattr(data_levels, name)
    sources = [path for path in ROOT.glob("node/odradek/**/*.py") if path.name != "data_levels.py"]
    users = [path.name for path in sources if name in path.read_text(encoding="utf-8")]
    if users:
        assert level == HIGHEST_LEVEL, f"{users} need {name}: give {NEWEST} level {level} in RELEASES"
    else:
        assert level > HIGHEST_LEVEL, f"nothing needs {name}, so it must not lock out the release before"


def test_no_page_or_sample_has_a_format_that_no_release_has():
    samples = " ".join(path.name for path in (ROOT / "tests/promises/stored").glob("format-*"))
    formats = re.findall(r"format-(\d+)", samples)
    formats += re.findall(r"def fill_format_(\d+)", text_of("tests/promises/sample_data.py"))
    formats += re.findall(
        r"^\| (\d+) \|", text_of("storage/README.md").partition("## Data formats")[2], re.MULTILINE
    )
    assert max(map(int, formats)) == RELEASES[NEWEST].format
