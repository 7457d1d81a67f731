"""The notes that a reader takes on how well a JSON value fits its type."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, TypeAlias

Reader: TypeAlias = Callable[[Any, str, "Fit"], Any]
"""Makes an object of a JSON value at a path, such as `Mail.replies[0].to`. It notes a problem in the `Fit` instead of
raising it, because a union must know all that speaks for a member. Its result is then meaningless."""


@dataclass(slots=True)
class Fit:
    """How well a JSON value fits a type. Each set holds paths."""

    is_compared: bool = False
    """Whether the type is a member of a union, or part of one."""
    member_at: str | None = None
    """The path of the value that is read as a member of a union."""
    choices: dict[tuple[int, str], tuple[Any, Fit]] = field(default_factory=dict)
    """What each union has chosen at each path of the message. Without it, a tree of unions takes exponential time."""
    problems: list[tuple[str, str]] = field(default_factory=list)
    """The path and the message of each value that does not fit."""
    doubt: str = ""
    """Why a union could not choose between members that both fit."""
    guess: str = ""
    """Where the order of a union decided between members that the value could both be."""
    missing: set[str] = field(default_factory=set)
    """The values that the type needs, and that the JSON lacks or has as null."""
    used: set[str] = field(default_factory=set)
    """The fields that both the JSON and the type have."""
    ignored: set[str] = field(default_factory=set)
    """The fields that only the JSON has."""
    defaulted: set[str] = field(default_factory=set)
    """The fields that only the type has."""
    converted: set[str] = field(default_factory=set)
    """The values that the type accepts, but writes in another way: 1 as a float, or a number as a Decimal."""
    named: set[str] = field(default_factory=set)
    """The values that a `Literal` or an enum names."""

    def refuse(self, at: str, wanted: str, value: Any) -> None:
        if value is None:
            self.missing.add(at)
        self.problems.append((at, f"{at} must be {wanted}, not {with_floats(value)!r:.80}"))

    def fail(self, at: str, cause: object) -> None:
        self.problems.append((at, f"{at}: {cause}"))

    def add(self, part: Fit) -> None:
        """Take over the notes on a part of the value."""
        self.problems += part.problems
        self.doubt = self.doubt or part.doubt
        self.guess = self.guess or part.guess
        self.missing |= part.missing
        self.used |= part.used
        self.ignored |= part.ignored
        self.defaulted |= part.defaulted
        self.converted |= part.converted
        self.named |= part.named


def with_floats(value: Any) -> Any:
    """Return JSON data with floats in place of the Decimals as which its numbers may have been parsed."""
    if type(value) is Decimal:
        return float(value)
    if type(value) is list:
        return [with_floats(one) for one in value]
    if type(value) is dict:
        return {key: with_floats(one) for key, one in value.items()}
    return value
