"""The text of `odradek --help`: what the program is, and its commands in groups."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from typing import Final

from odradek.client.cli.parsing import CommandParser

#: The README's first sentence.
_DESCRIPTION: Final = """\
Odradek is one program that serves the clients of Kafka, RabbitMQ, and Amazon's
SQS and SNS, which connect to it unmodified."""

#: The commands under each heading. A test names a command that is in no group.
GROUPS: Final = {
    "start": ("start", "migrate", "definitions", "profile", "completion"),
    "topics and records": ("topic", "produce", "consume", "group", "transaction", "schema"),
    "queues": ("queue", "worker"),
    "operate": ("doctor", "cluster", "config", "backup", "standby", "bench"),
    "secure": ("make-secrets", "user", "token", "acl", "quota"),
}
_NAME_COLUMNS: Final = 16
_LINE_COLUMNS: Final = 79


class RootParser(CommandParser):
    """The parser of `odradek` itself. It lists the commands in groups, which argparse cannot do."""

    def __init__(self) -> None:
        super().__init__(
            prog="odradek", usage="odradek [-h] [--version] COMMAND ...", description=_DESCRIPTION
        )
        self.commands = self.add_subparsers(
            prog="odradek",
            metavar="COMMAND",
            required=True,
            parser_class=CommandParser,
            help=argparse.SUPPRESS,
        )

    def format_help(self) -> str:
        paragraphs = [super().format_help().rstrip()]
        paragraphs += ["\n".join(self._lines_of(heading)) for heading in GROUPS]
        paragraphs.append("`odradek COMMAND --help` explains a command.\n")
        return "\n\n".join(paragraphs)

    def _lines_of(self, heading: str) -> Iterator[str]:
        import textwrap

        summaries = {choice.dest: choice.help or "" for choice in self.commands._choices_actions}
        yield f"{heading}:"
        for name in GROUPS[heading]:
            yield from textwrap.wrap(
                summaries[name],
                _LINE_COLUMNS,
                initial_indent=f"  {name}".ljust(_NAME_COLUMNS),
                subsequent_indent=" " * _NAME_COLUMNS,
            )
