"""Writes the tables of settings."""

import re
from collections.abc import Iterator
from pathlib import Path

from scripts.reference.markdown import DOCS, table, with_tables

from odradek.node.config.definitions import broker_definition, broker_names

_OF_KAFKA = r" \(Apache Kafka: (\d+)\)"


def _settings() -> Iterator[tuple[str, str, str]]:
    """Name, default and description."""
    for name in broker_names():
        definition = broker_definition(name)
        assert definition is not None
        yield f"`{name}`", definition.value.default or "", definition.value.documentation


def other_defaults() -> str:
    rows = [
        (name, default, match[1], re.sub(_OF_KAFKA, "", text))
        for name, default, text in _settings()
        if (match := re.search(_OF_KAFKA, text))
    ]
    return table(("Setting", "Odradek", "Apache Kafka", "Meaning"), rows)


def own_settings() -> str:
    return table(
        ("Setting", "Default", "Meaning"), [row for row in _settings() if row[0].startswith("`odradek.")]
    )


def pages() -> dict[Path, str]:
    page = DOCS / "operate" / "configuration.md"
    return {page: with_tables(page, {"other-defaults": other_defaults(), "own-settings": own_settings()})}
