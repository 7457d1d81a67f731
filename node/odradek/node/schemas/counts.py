"""What the registry of one node has done, for its metrics."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from odradek.node.schemas.errors import RegistryCode as Code

REFUSALS: Final[dict[int, str]] = {
    Code.INCOMPATIBLE: "incompatible",
    Code.INVALID_SCHEMA: "invalid",
    Code.DENIED: "denied",
    Code.NOT_PERMITTED: "not_permitted",
}
"""The reasons for which a registration is refused, by error code."""


class Answered(NamedTuple):
    """A kind of request and its HTTP status. `route` is the method and the path, with variable parts in capitals."""

    route: str
    status: int


@dataclass
class RegistryCounts:
    """The counters since the node's start."""

    requests: Counter[Answered] = field(default_factory=Counter)
    refused_registrations: Counter[str] = field(default_factory=Counter)
    """By reason."""
    answers_from_memory: int = 0
