"""Formats the Markdown of the generated pages."""

import re
from collections.abc import Iterable, Sequence
from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"


def title(name: str, source: str) -> str:
    """The start of a page that is generated as a whole."""
    return f"# {name}\n\n<!-- `make generate` writes this page from {source}. -->\n\n"


def escaped(text: str) -> str:
    """Escapes what Markdown would take for HTML, emphasis or a link. Text in backticks stays as it is."""
    return re.sub(r"(`[^`]*`)|[<*\[]|\b_+", lambda found: found[1] or _entities(found[0]), text)


def _entities(text: str) -> str:
    return "".join(f"&#{ord(character)};" for character in text)


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A table whose cells may have line breaks and bars."""
    return "".join(f"| {' | '.join(map(_cell, row))} |\n" for row in (head, ["---"] * len(head), *rows))


def _cell(text: str) -> str:
    return " ".join(text.split()).replace("|", "\\|")


def with_tables(page: Path, tables: dict[str, str]) -> str:
    """The text of a hand-written page, with each table between the comments that have its name."""
    text = page.read_text(encoding="utf-8")
    for name, rows in tables.items():
        begin, end = f"<!-- {name}:begin -->\n", f"<!-- {name}:end -->\n"
        text = f"{text[: text.index(begin)]}{begin}\n{rows}\n{text[text.index(end) :]}"
    return text
