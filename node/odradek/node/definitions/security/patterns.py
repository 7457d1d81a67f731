"""Reads the regular expression of a permission as names and prefixes that it matches for certain. Pure.

RabbitMQ searches a name for the expression, and takes an empty one to match nothing.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

_PATTERN_LENGTH_MAX: Final = 4096
_BRANCHES_MAX: Final = 100
_INNERMOST_GROUP: Final = re.compile(r"(?<!\\)\((?:\?:)?((?![*+?])[^()]*)(?<!\\)\)(?![*+?{])")
_BRANCH: Final = re.compile(
    r"(?P<start>\^?)(?P<text>(?>\\[-_.:/]|[\w:/@=, -]|\.(?![*+]))*+)(?P<rest>\.[*+])?(?P<end>\$?)", re.ASCII
)
_BARE_DOT: Final = re.compile(r"(?<!\\)\.")


class UntranslatableError(ValueError):
    """No names and prefixes stand for a pattern."""


class NameSet(NamedTuple):
    """One name, or all names with a prefix."""

    text: str
    is_prefix: bool

    def covers(self, other: NameSet) -> bool:
        return other.text.startswith(self.text) if self.is_prefix else other == self


ALL_NAMES: Final = NameSet("", is_prefix=True)


class Matched(NamedTuple):
    """What a pattern matches. Unless `is_exact`, it matches further names."""

    names: list[NameSet]
    is_exact: bool


def matched_by(pattern: str) -> Matched:
    """Return the names and prefixes that a permission's pattern matches. Raises UntranslatableError."""
    if not pattern:
        return Matched([], is_exact=True)
    if len(pattern) > _PATTERN_LENGTH_MAX:
        raise UntranslatableError
    branches = [_matched_by_branch(one) for one in _branches_of(pattern)]
    names = sorted({name for branch in branches for name in branch.names})
    if ALL_NAMES in names:
        return Matched([ALL_NAMES], is_exact=True)
    return Matched(names, all(branch.is_exact for branch in branches))


def _branches_of(pattern: str) -> list[str]:
    """Multiply out the alternatives: `^(a|b)$` becomes `^a$` and `^b$`."""
    branches: list[str] = []
    left = [pattern]
    while left:
        text = left.pop()
        if group := _INNERMOST_GROUP.search(text):
            left += [text[: group.start()] + one + text[group.end() :] for one in group[1].split("|")]
        else:
            branches += text.split("|")
        if len(branches) + len(left) > _BRANCHES_MAX:
            raise UntranslatableError
    return branches


def _matched_by_branch(branch: str) -> Matched:
    parts = _BRANCH.fullmatch(branch)
    if parts is None:
        raise UntranslatableError
    text = parts["text"].replace("\\", "")
    is_prefix = bool(parts["rest"]) or not parts["end"]
    if not text:
        matches_all = is_prefix or not parts["start"]
        return Matched([ALL_NAMES] if matches_all else [], is_exact=True)
    if parts["rest"] == ".+":  # a prefix would match the text alone too
        raise UntranslatableError
    is_exact = bool(parts["start"]) and not _BARE_DOT.search(parts["text"])
    return Matched([NameSet(text, is_prefix)], is_exact)


def covered(wanted: NameSet, by: Iterable[NameSet]) -> bool:
    return any(one.covers(wanted) for one in by)


def common(these: list[NameSet], those: list[NameSet]) -> list[NameSet]:
    """Return the names that are in both lists."""
    return sorted(
        {one for one in these if covered(one, those)} | {one for one in those if covered(one, these)}
    )
