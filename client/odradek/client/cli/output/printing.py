"""Prints a command's results on stdout, and its warnings and errors on stderr."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from odradek.client.cli.output.rendering import Table


def complain(message: str) -> None:
    """Print a message as one line on stderr."""
    sys.stderr.write(f"odradek: {' '.join(message.split())}\n")


def say(text: str) -> None:
    sys.stdout.write(text if text.endswith("\n") else f"{text}\n")


def show(options: argparse.Namespace, data: Any, tables: Iterable[Table]) -> None:
    """Print a result in the output format that -o selects: table, JSON or YAML."""
    from odradek.client.cli.output.rendering import render

    sys.stdout.write(render(data, list(tables), options.output))


def show_rows(options: argparse.Namespace, rows: Sequence[dict[str, Any]], columns: Sequence[str]) -> None:
    """Print rows as one table, or as JSON or YAML."""
    from odradek.client.cli.output.rendering import Table

    show(options, list(rows), [Table(rows, columns)])


def drop_stdout() -> None:
    """Redirect stdout to /dev/null after its reader closed the pipe, or Python's last flush would print an error."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
