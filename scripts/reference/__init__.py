"""Generates the manual's references from the code: `make generate`. `make check` fails when one is stale."""

from pathlib import Path

from scripts.reference import anomalies, cli, grpc, metrics, protocol, python, settings


def pages() -> dict[Path, str]:
    """The text that each page should have."""
    return {
        page: text
        for part in (anomalies, cli, grpc, metrics, protocol, python, settings)
        for page, text in part.pages().items()
    }
