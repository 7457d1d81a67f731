"""Says why a topic or a group is not copied. The others go on, but `finish` then opens none."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from odradek.client.cli import exits
from odradek.client.cli.exits import CommandError


class ProblemKind(StrEnum):
    """The kinds of problem. Their texts are stored in notes."""

    LASTING = "lasting"
    UNMOVABLE = "unmovable"
    """Kafka's protocol does not carry its state."""
    DENIED = "denied"
    ABSENT = "absent"
    """The source has deleted it, or hides it from this user."""


@dataclass(frozen=True, slots=True)
class Problem:
    """Why something is not copied, and what the operator can do."""

    text: str
    kind: ProblemKind = ProblemKind.LASTING

    @classmethod
    def of(cls, error: Exception) -> Problem:
        is_denied = isinstance(error, CommandError) and error.exit_code == exits.DENIED
        return cls(str(error), ProblemKind.DENIED if is_denied else ProblemKind.LASTING)

    @property
    def may_pass(self) -> bool:
        """Whether a permission at the source may end it."""
        return self.kind in (ProblemKind.DENIED, ProblemKind.ABSENT)

    def about(self, subject: str) -> Problem:
        return Problem(f"{subject}: {self.text}", self.kind)


def copy_again(name: str) -> str:
    return f"delete the copy with `odradek topic delete {name}`, and copy it again"
