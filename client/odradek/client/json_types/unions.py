"""Chooses the member of a union that a JSON value was written from, or refuses the value.

Like pydantic's smart mode, it prefers the member that uses the most fields, and then the one that converts the least.
It refuses a value that two members would both write. The order of the union decides, with a warning, only about a value
that no member would write, such as one of a newer or an older program.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum
from numbers import Number
from typing import Any, Final, NamedTuple

from odradek.client.json_types.fit import Fit, Reader, with_floats

_CAUSE_CHARACTERS_MAX: Final = 300
_ADD_TAGS: Final = 'add a Literal field to each class, such as type: Literal["shipped"] = "shipped"'


class UnionMember(NamedTuple):
    """One of the types of a union."""

    name: str
    read: Reader


class Candidate(NamedTuple):
    """A JSON value, read as one member."""

    name: str
    made: Any
    fit: Fit


def read_union(members: Sequence[UnionMember], value: Any, at: str, fit: Fit) -> Any:
    place = (id(members), at)
    if place not in fit.choices:
        chosen = choose([candidate_of(member, value, at, fit) for member in members], value, at)
        fit.choices[place] = (chosen.made, chosen.fit)
    made, part = fit.choices[place]
    fit.add(part)
    return made


def candidate_of(member: UnionMember, value: Any, at: str, outer: Fit) -> Candidate:
    fit = Fit(is_compared=True, member_at=at, choices=outer.choices)
    return Candidate(member.name, member.read(value, at, fit), fit)


def choose(candidates: Sequence[Candidate], value: Any, at: str) -> Candidate:
    """Return the candidate that fits best. Its fit has a problem if none fits, and a doubt if several do."""
    best = _best_of(candidates)
    if not best:
        return _none_fits(candidates, at)
    chosen = best[0]
    is_before_chosen = True
    for other in candidates:
        if other is chosen:
            is_before_chosen = False
        elif other.fit.problems and _may_be_meant(other.fit, chosen.fit):
            # `Refunded | Placed` asks for an order where a refund lacks its amount.
            if not (is_before_chosen and other.fit.missing):
                return other
            _note_guess(chosen, other)
    _note_rivals(chosen, [one for one in best[1:] if not _are_same(one.made, chosen.made)], value, at)
    return chosen


def _best_of(candidates: Sequence[Candidate]) -> list[Candidate]:
    fitting: list[Candidate] = []
    for one in candidates:
        # A dict ignores nothing and needs no defaults, but behind a class it is only the fallback.
        is_fallback = any(earlier.fit.used > one.fit.used for earlier in fitting)
        if not one.fit.problems and not is_fallback:
            fitting.append(one)
    return [one for one in fitting if not any(_is_better(other.fit, one.fit) for other in fitting)]


def _note_rivals(chosen: Candidate, rivals: Sequence[Candidate], value: Any, at: str) -> None:
    if strong := [one for one in rivals if _has_equal_claim(one.fit, chosen.fit)]:
        names = " or ".join(one.name for one in (chosen, *strong))
        advice = _ADD_TAGS if isinstance(value, dict | list) else "declare only one of them"
        chosen.fit.doubt = f"{at} may be {names}, and {with_floats(value)!r:.80} does not say which: {advice}"
    elif rivals:
        _note_guess(chosen, rivals[0])


def _has_equal_claim(rival: Fit, chosen: Fit) -> bool:
    """Return whether a later member writes the very fields that the chosen one reads, or reads more fields."""
    return (rival.used == chosen.used and not rival.defaulted) or len(rival.used) > len(chosen.used)


def _note_guess(chosen: Candidate, other: Candidate) -> None:
    chosen.fit.guess = f"a value is read as {chosen.name}, but also resembles {other.name}: {_ADD_TAGS}"


def _is_better(one: Fit, other: Fit) -> bool:
    """Compare by the first kind of note that differs. If neither set contains the other, neither fit is better."""
    if one.ignored != other.ignored:
        return one.ignored < other.ignored
    if one.defaulted != other.defaulted:
        return one.defaulted < other.defaulted
    if one.converted != other.converted:
        return one.converted < other.converted
    if one.used != other.used:  # a class before a dict
        return one.used > other.used
    return one.named > other.named  # a Literal before a str


def _may_be_meant(failed: Fit, chosen: Fit) -> bool:
    """Return whether the value looks like a faulty one of another member: a refund with a wrong amount is no order."""
    knows_more = bool(failed.used & chosen.ignored) and not failed.ignored & chosen.used
    differs_in_shared_field = any(at in chosen.used for at, _ in failed.problems)
    return knows_more and not differs_in_shared_field


def _are_same(one: Any, other: Any) -> bool:
    if one != other:
        return False
    # 1 serves as well as Decimal(1). Named tuples or enums of different classes are equal too, but print differently.
    are_enums = isinstance(one, Enum) and isinstance(other, Enum)
    return (isinstance(one, str | Number) and not are_enums) or repr(one) == repr(other)


def _none_fits(candidates: Sequence[Candidate], at: str) -> Candidate:
    fit = Fit()
    causes = []
    for one in candidates:
        fit.used |= one.fit.used
        _, cause = one.fit.problems[0]
        causes.append(f"as {one.name}, {cause:.{_CAUSE_CHARACTERS_MAX}}")
    fit.problems.append((at, f"{at} fits none of its types: {'; '.join(causes)}"))
    return Candidate("", None, fit)
