"""Parses the command line: the parser, the verbs of a command, and the options that all commands share."""

from __future__ import annotations

import argparse
import re
import sys
from collections.abc import Callable, Mapping
from functools import cache
from typing import Any, Final, NoReturn

from odradek.client.cli import exits
from odradek.client.cli.connecting import credentials
from odradek.client.cli.output.printing import drop_stdout
from odradek.client.cli.running import Run, guarded

#: What other tools call --server. A command that has no such option of its own accepts these too.
_SERVER_SPELLINGS: Final = (
    "--bootstrap-servers", "--bootstrap", "--bootstrap.servers", "--bootstrap_servers", "--servers", "--broker-list",
    "--brokers", "-b",
)  # fmt: skip


class _HelpFormatter(argparse.RawDescriptionHelpFormatter):
    """Prints the help text beside long options instead of below them."""

    def __init__(self, prog: str) -> None:
        super().__init__(prog, max_help_position=34)


def _checking_formatter(prog: str) -> argparse.HelpFormatter:
    """Build the formatter with which argparse checks each new argument. One without a width imports `shutil`, and
    asks the terminal."""
    return argparse.HelpFormatter(prog, width=80)


class CommandParser(argparse.ArgumentParser):
    """An argument parser that adds its arguments only when it is first used, and prints errors as one line."""

    def __init__(
        self, *args: Any, fill: Callable[[CommandParser], None] | None = None, **kwargs: Any
    ) -> None:
        kwargs.setdefault("formatter_class", _checking_formatter)
        kwargs.setdefault("allow_abbrev", False)
        super().__init__(*args, **kwargs)
        # argparse takes `-T -1h` for two options unless -1h looks like a negative number.
        self._negative_number_matcher = re.compile(r"-\d")
        self._fill = fill

    def filled(self) -> CommandParser:
        """Add the parser's arguments if that has not happened yet, and return the parser."""
        fill, self._fill = self._fill, None
        if fill is not None:
            fill(self)
        return self

    def _prepare(self, words: list[str]) -> None:
        """Add the arguments that are needed to parse these words."""
        self.filled()

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        args = sys.argv[1:] if args is None else list(args)
        self._prepare(args)
        _add_server_spellings(self)
        if self._subparsers is not None:
            args = self._command_first(args)
        parsed, unknown = super().parse_known_args(args, namespace)
        if unknown and self._subparsers is None:
            unknown = self._scattered(parsed, unknown)
        if unknown and self._subparsers is None:
            # Report them in the verb's own parser, so that the message names the verb.
            self.error(f"unrecognized arguments: {' '.join(unknown)}")
        return parsed, unknown

    def _command_first(self, words: list[str]) -> list[str]:
        """Move the options that choose the cluster from before a command or verb to behind it, where it has them."""
        if words and not words[0].startswith("-"):
            return words
        # If the command also runs without a verb, all its options move: the verb's defaults would replace them.
        runs_alone = "--server" in self._option_string_actions
        known = self._option_string_actions if runs_alone else cluster_options()
        at = 0
        while at < len(words) and words[at].startswith("-"):
            name = words[at].partition("=")[0] if words[at].startswith("--") else words[at][:2]
            if name not in known or name in ("-h", "--help"):
                break
            at += 1 if known[name].nargs == 0 or name != words[at] else 2
        if at < len(words) and not words[at].startswith("-"):
            return [words[at], *words[:at], *words[at + 1 :]]
        if runs_alone:
            return words
        if at < len(words) and words[at] not in ("--", *self._option_string_actions):
            self.error(f"{words[at]} is not known here: only options that choose the cluster may stand first")
        return words[at:]

    def _scattered(self, parsed: argparse.Namespace, unknown: list[str]) -> list[str]:
        """Accept positionals after a flag (`produce orders -k 1 FILE`), which argparse skips. Returns the rest."""
        several = [action for action in self._get_positional_actions() if action.nargs in ("*", "+")]
        if not several or any(word.startswith("-") for word in unknown):
            return unknown
        try:
            values = [self._get_value(several[-1], word) for word in unknown]
        except argparse.ArgumentError as error:
            self.error(str(error))
        setattr(parsed, several[-1].dest, [*(getattr(parsed, several[-1].dest) or []), *values])
        return []

    def format_help(self) -> str:
        self.formatter_class = _HelpFormatter
        return super().format_help()

    def print_help(self, file: Any = None) -> None:
        try:
            super().print_help(file)
        except BrokenPipeError:  # if stdout is unbuffered; otherwise `exit` meets it
            drop_stdout()

    def exit(self, status: int = 0, message: str | None = None) -> NoReturn:
        try:
            sys.stdout.flush()
        except BrokenPipeError:
            drop_stdout()
        super().exit(status, message)

    def error(self, message: str) -> NoReturn:
        self.exit(exits.USAGE, f"{self.prog}: {message} (see {self.prog} --help)\n")


class Verbs:
    """Adds the subcommands (verbs) of a command, such as `create` of `topic`.

    `details` has further paragraphs for the `--help` of some verbs, by name."""

    def __init__(self, parser: CommandParser, details: Mapping[str, str] | None = None) -> None:
        self._details = details or {}
        self._subparsers = parser.add_subparsers(
            title="verbs", metavar="VERB", required=True, parser_class=CommandParser
        )

    def add(
        self, name: str, run: Run, help_text: str, *, examples: str = "", output: bool = False
    ) -> CommandParser:
        """Add a verb with the common flags, and return its parser for further arguments."""
        parser: CommandParser = self._subparsers.add_parser(
            name, help=help_text, description=self._description(name, help_text)
        )
        return leaf(parser, run, examples=examples, output=output)

    def add_filled(self, name: str, help_text: str, fill: Callable[[CommandParser], None]) -> None:
        self._subparsers.add_parser(
            name, help=help_text, description=self._description(name, help_text), fill=fill
        )

    def _description(self, name: str, help_text: str) -> str:
        return f"{as_sentence(help_text)}\n\n{self._details.get(name, '')}".rstrip()


def leaf(parser: CommandParser, run: Run, *, examples: str = "", output: bool = False) -> CommandParser:
    """Set `run` as the function that a subcommand executes, and add the flags that all subcommands share."""
    parts = [f"examples:\n{examples}"] if examples else []
    parser.epilog = "\n\n".join([*parts, exits.EXPLANATION])
    add_cluster_options(parser)
    if output:
        parser.add_argument(
            "-o",
            "--output",
            choices=("table", "json", "yaml"),
            default="table",
            help="format of the output; default: table",
        )
    parser.set_defaults(run=lambda options: guarded(run, options))
    return parser


def add_cluster_options(parser: argparse.ArgumentParser) -> None:
    cluster = parser.add_argument_group("cluster (these options can also come before the command)")
    completes(
        cluster.add_argument(
            "-s",
            "--server",
            "--bootstrap-server",
            metavar="HOST:PORT,...",
            type=_not_empty,
            help="gRPC addresses of nodes; default: ODRADEK_SERVER, then the current profile, then localhost:50051",
        ),
        "server",
    )
    completes(
        cluster.add_argument(
            "--profile", metavar="NAME", type=_not_empty, help="use this profile instead of the current one"
        ),
        "profile",
    )
    credentials.add_options(parser)


def _not_empty(text: str) -> str:
    """Refuse an empty name of a cluster. It is usually an unset shell variable, and the default is another cluster."""
    if not text:
        raise argparse.ArgumentTypeError("it is empty: name a cluster, or leave the option out")
    return text


def _add_server_spellings(parser: argparse.ArgumentParser) -> None:
    """Accept other spellings of --server, without showing them in the help."""
    if server := parser._option_string_actions.get("--server"):
        for spelling in _SERVER_SPELLINGS:
            parser._option_string_actions.setdefault(spelling, server)


@cache
def cluster_options() -> Mapping[str, argparse.Action]:
    """Return the options that choose the cluster and the login, by each of their spellings."""
    parser = argparse.ArgumentParser(add_help=False, formatter_class=_checking_formatter)
    add_cluster_options(parser)
    _add_server_spellings(parser)
    return parser._option_string_actions


def as_sentence(text: str) -> str:
    return text[:1].upper() + text[1:] + "."


def completes(action: argparse.Action, kind: str) -> argparse.Action:
    """Mark what shell completion offers for an argument: topic, queue, group, transaction, profile, node or file."""
    action.completes = kind  # type: ignore[attr-defined]
    return action


def argument(parse: Callable[[str], Any]) -> Callable[[str], Any]:
    """Wrap a parse function as an argparse `type=` that shows the message of its ValueError."""

    def parsed(text: str) -> Any:
        try:
            return parse(text)
        except ValueError as error:
            raise argparse.ArgumentTypeError(str(error)) from None

    return parsed
