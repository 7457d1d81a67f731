"""The parser of `odradek` itself, and the text of `odradek --help`: what it is, and its commands in groups."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Iterator
from typing import Any, Final

from odradek.client.cli import garbage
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
_RUNS_USER_CODE: Final = "worker"
_NAME_COLUMNS: Final = 16
_LINE_COLUMNS: Final = 79


class RootParser(CommandParser):
    """The parser of `odradek` itself. It lists the commands in groups, which argparse cannot do.

    Even an empty parser is slow to build, so a command line gets only that of its own command."""

    def __init__(self) -> None:
        super().__init__(
            prog="odradek", usage="odradek [-h] [--version] COMMAND ...", description=_DESCRIPTION
        )
        self.commands = self.add_subparsers(
            prog="odradek",
            dest="command_name",
            metavar="COMMAND",
            required=True,
            parser_class=CommandParser,
            help=argparse.SUPPRESS,
        )
        self._offers: dict[str, tuple[str, Callable[..., CommandParser]]] = {}

    def offer(self, name: str, summary: str, add: Callable[..., CommandParser]) -> None:
        """Note a command, which `add(name, help=summary)` adds to `commands` once it is needed."""
        self._offers[name] = summary, add

    def filled(self) -> CommandParser:
        """Add all commands, and return the parser."""
        for name in list(self._offers):
            self._add(name)
        return self

    def _prepare(self, words: list[str]) -> None:
        first = words[0] if words else ""
        if first in self._offers:
            self._add(first)
        elif first not in self.commands.choices and first not in self._option_string_actions:
            self.filled()  # options stand first, or the error will list the commands

    def _add(self, name: str) -> None:
        summary, add = self._offers.pop(name)
        add(name, help=summary)

    def parse_args(self, args: Any = None, namespace: Any = None) -> Any:
        """Parse `args`. Without them, parse the arguments of the process, and tune its garbage collector."""
        if args is not None:
            return super().parse_args(args, namespace)
        garbage.postpone_first_pass()
        garbage.skip_last_pass()
        options = super().parse_args(args, namespace)
        if options.command_name == _RUNS_USER_CODE:
            garbage.keep_last_pass()
        return options

    def format_help(self) -> str:
        paragraphs = [super().format_help().rstrip()]
        paragraphs += ["\n".join(self._lines_of(heading)) for heading in GROUPS]
        paragraphs.append("`odradek COMMAND --help` explains a command.\n")
        return "\n\n".join(paragraphs)

    def _lines_of(self, heading: str) -> Iterator[str]:
        import textwrap

        summaries = {choice.dest: choice.help or "" for choice in self.commands._choices_actions}
        summaries |= {name: summary for name, (summary, _) in self._offers.items()}
        yield f"{heading}:"
        for name in GROUPS[heading]:
            yield from textwrap.wrap(
                summaries[name],
                _LINE_COLUMNS,
                initial_indent=f"  {name}".ljust(_NAME_COLUMNS),
                subsequent_indent=" " * _NAME_COLUMNS,
            )
