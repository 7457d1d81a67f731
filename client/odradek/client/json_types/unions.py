"""Chooses the member of a union that a JSON value was written from, or refuses the value.

Like pydantic's smart mode, it prefers the member that uses the most fields, and then the one that converts the least.
Where pydantic would take the first of several, it refuses, because the order of a union says nothing about a message.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from odradek.client.json_types.fit import Fit, Reader, with_floats

_CAUSE_CHARACTERS_MAX: Final = 300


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
    fit = Fit(is_compared=True, choices=outer.choices)
    return Candidate(member.name, member.read(value, at, fit), fit)


def choose(candidates: Sequence[Candidate], value: Any, at: str) -> Candidate:
    """Return the candidate that fits best. Its fit has a problem if none fits, and a doubt if several do."""
    fitting = [one for one in candidates if not one.fit.problems]
    if not fitting:
        return _none_fits(candidates, at)
    best = [one for one in fitting if not any(_is_better(other.fit, one.fit) for other in fitting)]
    chosen = best[0]
    for other in candidates:
        if other.fit.problems and _may_be_meant(other.fit, chosen.fit):
            return other
    if rivals := [one for one in best[1:] if not _are_same(one.made, chosen.made)]:
        names = " or ".join(one.name for one in (chosen, *rivals))
        advice = (
            'add a Literal field to each class, such as type: Literal["shipped"] = "shipped"'
            if isinstance(value, dict | list)
            else "declare only one of them"
        )
        chosen.fit.doubt = f"{at} may be {names}, and {with_floats(value)!r:.80} does not say which: {advice}"
    return chosen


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
    # Named tuples of different classes are equal, but print differently.
    return bool(one == other) and repr(one) == repr(other)


def _none_fits(candidates: Sequence[Candidate], at: str) -> Candidate:
    fit = Fit()
    causes = []
    for one in candidates:
        fit.used |= one.fit.used
        _, cause = one.fit.problems[0]
        causes.append(f"as {one.name}, {cause:.{_CAUSE_CHARACTERS_MAX}}")
    fit.problems.append((at, f"{at} fits none of its types: {'; '.join(causes)}"))
    return Candidate("", None, fit)
