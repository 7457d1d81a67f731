"""Defines what a definitions file is read into, and the error that ends the reading."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

ENTRIES_MAX: Final = 200_000


class UnreadableError(ValueError):
    """A file cannot be read as definitions. The message never quotes a value, which may be a password."""


class Located(NamedTuple):
    """A value, and the line on which it begins."""

    value: Any
    line: int


@dataclass(slots=True)
class Document:
    """The fields of a file's outermost object. The value of one that is a list is a list of `Located`."""

    sections: dict[str, Located] = field(default_factory=dict)
    entry_count: int = 0

    def add_section(self, name: str, section: Located) -> None:
        if name in self.sections:
            first = self.sections[name].line
            raise UnreadableError(
                f"line {section.line}: '{name:.80}' is already on line {first}: join the two"
            )
        self.sections[name] = section
        self._count()

    def add_entry(self, section: str, entry: Located) -> None:
        self.sections[section].value.append(entry)
        self._count()

    def _count(self) -> None:
        self.entry_count += 1
        if self.entry_count > ENTRIES_MAX:
            raise UnreadableError(f"there are more than {ENTRIES_MAX} entries: import them in parts")
