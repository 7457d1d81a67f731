"""Appends to a configuration error or warning the file line, variable or option that set each setting which it names.

So validation code only has to mention the setting's name."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

#: Typing mistakes in a value that are easy to overlook, each with its hint.
_ODD: Final = (
    (r"\s#", "a comment needs a line of its own"),
    (r"^['\"‘’“”].*['\"‘’“”]$", "quotes are part of the value: leave them out"),
    (r"^[‐-―−]\s*\d+$", "the dash is not a minus sign: type it again"),
)


class GivenSetting(NamedTuple):
    """The unparsed value of one setting, and where it was given: a file with the line, a variable, or an option."""

    text: str
    source: str
    line: int | None = None

    def __repr__(self) -> str:
        return f"Given({self.location})"  # the text may be a password

    @property
    def location(self) -> str:
        return self.source if self.line is None else f"line {self.line} of {self.source}"


def hints(text: str) -> list[str]:
    """Returns a hint for each typing mistake in a value, such as quotes or a trailing comment."""
    return [hint for pattern, hint in _ODD if re.search(pattern, text.strip())]


def with_locations(message: str, settings: Mapping[str, GivenSetting]) -> str:
    """Appends to an error message where each setting that it names was set, and hints at typos in their values."""
    found = ((re.search(rf"(?<![\w.-]){re.escape(name)}(?![\w-]|\.\w)", message), name) for name in settings)
    named = [settings[name] for _, name in sorted((match.start(), name) for match, name in found if match)]
    lines: dict[str, list[int]] = {}
    for given in named:
        lines.setdefault(given.source, []).extend([] if given.line is None else [given.line])
    places = [
        f"line{'s' if numbers[1:] else ''} {', '.join(map(str, numbers))} of {source}" if numbers else source
        for source, numbers in lines.items()
    ]
    message += "".join(
        f"; {hint}" for hint in dict.fromkeys(hint for given in named for hint in hints(given.text))
    )
    return f"{message} ({', '.join(places)})" if places else message
