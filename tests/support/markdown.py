"""Finds the code blocks of a Markdown page."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple


class Block(NamedTuple):
    language: str
    text: str


def blocks(page: str, *, whole: bool) -> Iterator[Block]:
    """The code blocks, up to the second heading behind the title if not `whole`."""
    if not whole:
        page = "\n## ".join(re.split(r"\n## ", page)[:2])
    for language, text in re.findall(r"^```(\w+)\n(.*?)^```$", page, re.DOTALL | re.MULTILINE):
        yield Block(language, text)
