"""Searches names for a policy's pattern, in a time that is linear in their length. Pure.

RE2 does that, but lacks lookarounds, with which RabbitMQ's users exclude names. Where a lookaround can stand at only
one place in a name, it becomes a search of its own: `^(?!amq\\.).+` needs `^.+` to be found, and `^amq\\.` not to be.

A pattern that backtracks could stop the controller, so backreferences and other lookarounds are refused.
"""

from __future__ import annotations

import re
import string
from collections.abc import Iterator
from functools import lru_cache
from itertools import takewhile
from typing import Any, Final, NamedTuple

from odradek.node.metadata.amqp_policies import POLICIES_MAX
from odradek.node.runtime.regex import compile_pattern

_PATTERN_LENGTH_MAX: Final = 1000
_LOOKAROUNDS_MAX: Final = 16
_RE2_BYTES_MAX: Final = 64 * 1024
_SIZE_MAX: Final = 3000
"""In RE2's instructions. At worst, each takes about half a microsecond for the longest name."""

_TOKEN: Final = re.compile(r"\\Q.*?(?:\\E|\Z)|\\.|\[\^?\]?(?>\[:\^?\w+:\]|\\.|[^\]])*+\]|.", re.DOTALL)
"""A quotation, an escape, a class of characters, or one character."""
_PLAIN: Final = re.compile(r"[\w/:-]|\\[./:_-]")
"""A token that stands for its last character."""
_FLAGS: Final = re.compile(r"\(\?[a-zA-Z-]+\)")
_AHEAD: Final = ("(?=", "(?!")
_BEHIND: Final = ("(?<=", "(?<!")
_REPEATS: Final = ("*", "+", "?", "{")
_COUNT: Final = re.compile(r"\{([0-9]{1,4})(?:,[0-9]*)?\}")
_GROUP_START: Final = re.compile(r"\A\((?:\?[a-zA-Z-]*:|\?P?<\w+>)?")
_EXAMPLES_MAX: Final = 16
_EXAMPLE_DEPTH_MAX: Final = 8
_EXAMPLE_REPEATS_MAX: Final = 40
_EXAMPLE_CHARACTERS: Final = string.ascii_letters + string.digits + string.punctuation + " "
_LOOKAROUND_PLACES: Final = (
    "a lookahead must follow ^ and plain characters, as in ^(?!amq\\.), and a lookbehind must come before the"
    " final $, as in (?<!\\.dlq)$"
)


class _Search(NamedTuple):
    """An expression without lookarounds, and whether a name must or must not contain it."""

    expression: Any
    must_be_found: bool


class NamePattern:
    """A compiled pattern. The constructor raises ValueError."""

    def __init__(self, text: str) -> None:
        if len(text) > _PATTERN_LENGTH_MAX:
            raise ValueError(f"it has more than {_PATTERN_LENGTH_MAX} characters")
        parts = _expand_exclusion(_parts_of(text))
        lookarounds = sum(map(_is_lookaround, parts))
        if lookarounds > _LOOKAROUNDS_MAX:
            raise ValueError(f"it has more than {_LOOKAROUNDS_MAX} lookarounds")
        if lookarounds and any(map(_FLAGS.fullmatch, parts)):
            raise ValueError("it has both lookarounds and flags")
        self._start = _start_of(parts)
        self._alternatives = [_searches_of(one) for one in _alternatives_of(parts)]
        self.size: int = sum(
            one.expression.programsize for searches in self._alternatives for one in searches
        )
        if self.size > _SIZE_MAX:
            raise ValueError(f"it is too large: it compiles to more than {_SIZE_MAX} instructions")

    def is_in(self, name: str) -> bool:
        if not name.startswith(self._start):  # which rules out most names, at a tenth of the cost of a search
            return False
        encoded = name.encode(errors="replace")
        return any(_all_hold(searches, encoded) for searches in self._alternatives)


@lru_cache(POLICIES_MAX)
def name_pattern(text: str) -> NamePattern:
    """Compile the pattern of a policy or a listing. Raises ValueError."""
    return NamePattern(text)


@lru_cache(POLICIES_MAX)
def examples_of(text: str) -> list[str]:
    """Return some short names that a valid pattern matches. An unusual one may have none."""
    shortest = _spelled(_parts_of(text), depth=0)
    names = [name + ending for name in shortest for ending in ("", "x")]
    return [name for name in dict.fromkeys(names) if name and name_pattern(text).is_in(name)]


def _spelled(parts: list[str], depth: int) -> list[str]:
    """Write out the alternatives of a pattern, each with one character for a class, and without lookarounds."""
    finished: list[str] = []
    texts = [""]
    last = [""]
    for part in _joined_counts(parts):
        if part == "|":
            finished += texts
            texts = [""]
        elif count := _COUNT.fullmatch(part):
            further = min(int(count[1]), _EXAMPLE_REPEATS_MAX) - 1
            texts = [text + last[0][:_EXAMPLE_REPEATS_MAX] * further for text in texts]
        else:
            last = _spelled_part(part, depth)
            texts = [text + one for text in texts for one in last][:_EXAMPLES_MAX]
    return [*finished, *texts][:_EXAMPLES_MAX]


def _joined_counts(parts: list[str]) -> Iterator[str]:
    """Make one part of a count such as `{2,3}`."""
    count = ""
    for part in parts:
        if part != "{" and not count:
            yield part
            continue
        count += part
        if part == "}":
            yield count
            count = ""


def _spelled_part(part: str, depth: int) -> list[str]:
    if part in ("^", "$", "*", "+", "?") or _is_lookaround(part) or _FLAGS.fullmatch(part):
        return [""]
    if part.startswith("("):
        inner = _GROUP_START.sub("", part[:-1])
        return _spelled(_parts_of(inner), depth + 1) if depth < _EXAMPLE_DEPTH_MAX else [""]
    if len(part) == 1:
        return [part]
    try:
        expression = _compiled(part)
    except ValueError:
        return [""]
    return [next((one for one in _EXAMPLE_CHARACTERS if expression.fullmatch(one.encode())), "")]


def _start_of(parts: list[str]) -> str:
    """Return a text with which each name begins that a pattern matches."""
    if parts[:1] != ["^"] or "|" in parts:
        return ""
    plain = list(takewhile(_PLAIN.fullmatch, parts[1:]))
    is_whole = len(plain) == len(parts) - 1
    # What follows may make the last character optional.
    return "".join(one[-1] for one in (plain if is_whole else plain[:-1]))


def _all_hold(searches: list[_Search], name: bytes) -> bool:
    return all(bool(one.expression.search(name)) == one.must_be_found for one in searches)


def _parts_of(text: str) -> list[str]:
    """Split a pattern into its tokens, but keep each group in one piece."""
    parts: list[str] = []
    depth = 0
    for token in _TOKEN.findall(text):
        if depth:
            parts[-1] += token
        else:
            parts.append(token)
        if token == "(":
            depth += 1
        elif token == ")" and depth:
            depth -= 1
    if depth:
        raise ValueError("a ) is missing")
    return parts


def _is_lookaround(part: str) -> bool:
    return part.startswith((*_AHEAD, *_BEHIND))


def _expand_exclusion(parts: list[str]) -> list[str]:
    """Rewrite `^((?!X).)*$`, the usual way to ask for names without X, so that its lookahead follows the `^`."""
    if parts[:1] != ["^"] or parts[2:] not in (["*", "$"], ["+", "$"]) or not parts[1].startswith("("):
        return parts
    repeated = _parts_of(parts[1][1:-1].removeprefix("?:"))
    if repeated[1:] != ["."] or not repeated[0].startswith("(?!"):
        return parts
    excluded = repeated[0].removeprefix("(?!")[:-1]
    return ["^", f"(?!.*(?:{excluded}))", ".", *parts[2:]]


def _alternatives_of(parts: list[str]) -> list[list[str]]:
    """Split a pattern at each outer `|`. Those without lookarounds stay together, and need only one search."""
    alternatives: list[list[str]] = [[]]
    for part in parts:
        if part == "|":
            alternatives.append([])
        else:
            alternatives[-1].append(part)
    with_lookarounds = [one for one in alternatives if any(map(_is_lookaround, one))]
    plain = ["".join(one) for one in alternatives if one not in with_lookarounds]
    return [*with_lookarounds, ["|".join(plain)]] if plain else with_lookarounds


def _searches_of(parts: list[str]) -> list[_Search]:
    searches = []
    plain: list[str] = []
    for place, part in enumerate(parts):
        if _is_lookaround(part):
            after = [one for one in parts[place + 1 :] if not _is_lookaround(one)]
            searches.append(_lookaround(plain, part, after))
        else:
            plain.append(part)
    return [*searches, _Search(_compiled("".join(plain)), must_be_found=True)]


def _lookaround(before: list[str], part: str, after: list[str]) -> _Search:
    is_ahead = part.startswith(_AHEAD)
    condition = part.removeprefix("(?").removeprefix("<")
    group = "(?:" + condition[1:]
    is_repeated = bool(after) and after[0] in _REPEATS
    if is_ahead and _is_fixed_start(before) and not is_repeated:
        text = "".join(before) + group
    elif not is_ahead and after == ["$"]:
        text = group + "$"
    else:
        raise ValueError(_LOOKAROUND_PLACES)
    return _Search(_compiled(text), must_be_found=condition.startswith("="))


def _is_fixed_start(parts: list[str]) -> bool:
    """Whether these parts match from the start of a name, and always the same number of characters."""
    return parts[:1] == ["^"] and not any(one.startswith(("(", *_REPEATS)) for one in parts)


def _compiled(text: str) -> Any:
    try:
        return compile_pattern(text, _RE2_BYTES_MAX)
    except ValueError:
        if any(one in text for one in (*_AHEAD, *_BEHIND)):
            raise ValueError(_LOOKAROUND_PLACES) from None
        raise
