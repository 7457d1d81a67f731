"""The framework of the client commands of `odradek`: their list, argument parsing, error reports and connection.

A command's module is imported only when that command is typed, and a verb (a subcommand such as `topic create`) imports
grpc only when it runs, so `--help` is quick. An error is printed as one line, and `cli/exits` chooses its exit code.
Ctrl-C exits with 130, and a closed stdout pipe exits silently."""

from __future__ import annotations

import argparse
import os
import re
import sys
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from functools import cache
from io import StringIO, TextIOWrapper
from typing import TYPE_CHECKING, Any, Final, NamedTuple, NoReturn

from odradek.client.cli import exits
from odradek.client.cli.connecting import credentials
from odradek.client.cli.output import stdout
from odradek.common.addresses import split_address
from odradek.common.windows import IS_WINDOWS

if TYPE_CHECKING:
    from odradek.client.admin import Admin
    from odradek.client.cli.output.rendering import Table
    from odradek.client.connecting.profiles import Profile
    from odradek.client.security import Security

#: Each command's name and help line. The module of that name in `commands` adds its arguments with `fill(parser)`.
COMMANDS: Final = (
    ("topic", "create, change, list, describe and delete topics"),
    ("produce", "write records from stdin or files (the same as `topic produce`)"),
    ("consume", "read records (the same as `topic consume`)"),
    ("schema", "list, get, register and check schemas, and import another registry"),
    ("queue", "create, describe and delete queues; view, drop and retry their messages"),
    ("definitions", "import and export queues, exchanges and topics as a RabbitMQ definitions file"),
    ("worker", "run a worker (code that processes messages) from a Python module"),
    ("group", "list, describe and delete consumer groups, and change their offsets"),
    ("transaction", "list, describe and abort transactions"),
    ("cluster", "inspect the cluster, move partitions, and add or remove nodes"),
    ("backup", "create, list, verify and restore backups in a directory or an S3 bucket"),
    ("standby", "keep a second cluster at the newest backup, and promote it after a disaster"),
    ("config", "read and change settings of topics, nodes and the cluster"),
    ("user", "list, set and delete users and their passwords"),
    ("token", "create, list, renew and delete delegation tokens (temporary passwords)"),
    ("acl", "list, add and delete permissions"),
    ("quota", "list, set and delete quotas (rate limits for clients)"),
    ("bench", "measure throughput and latency"),
    ("doctor", "diagnose problems in the cluster, and suggest fixes"),
    ("profile", "save cluster addresses and credentials as named profiles"),
    ("completion", "print the completion script for bash, zsh or fish"),
)

CALL_TIMEOUT_MS: Final = 15_000
CONNECT_TIMEOUT_S: Final = 3.0

#: What other tools call --server. A command that has no such option of its own accepts these too.
_SERVER_SPELLINGS: Final = (
    "--bootstrap-servers", "--bootstrap", "--bootstrap.servers", "--bootstrap_servers", "--servers", "--broker-list",
    "--brokers", "-b",
)  # fmt: skip

Run = Callable[[argparse.Namespace], "int | Coroutine[Any, Any, int]"]


class _HelpFormatter(argparse.RawDescriptionHelpFormatter):
    """Prints the help text beside long options instead of below them."""

    def __init__(self, prog: str) -> None:
        super().__init__(prog, max_help_position=34)


class CommandParser(argparse.ArgumentParser):
    """An argument parser that adds its arguments only when it is first used, and prints errors as one line."""

    def __init__(
        self, *args: Any, fill: Callable[[CommandParser], None] | None = None, **kwargs: Any
    ) -> None:
        kwargs.setdefault("formatter_class", _HelpFormatter)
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

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        self.filled()
        _add_server_spellings(self)
        if self._subparsers is not None:
            args = self._command_first(sys.argv[1:] if args is None else list(args))
        parsed, unknown = super().parse_known_args(args, namespace)
        if unknown and self._subparsers is None:
            unknown = self._scattered(parsed, unknown)
        if unknown and self._subparsers is None:
            # Report them in the verb's own parser, so that the message names the verb.
            self.error(f"unrecognized arguments: {' '.join(unknown)}")
        return parsed, unknown

    def _command_first(self, words: list[str]) -> list[str]:
        """Move the options that choose the cluster from before a command or verb to behind it, where it has them."""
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
        return f"{_sentence(help_text)}\n\n{self._details.get(name, '')}".rstrip()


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
    parser = argparse.ArgumentParser(add_help=False)
    add_cluster_options(parser)
    _add_server_spellings(parser)
    return parser._option_string_actions


def _sentence(text: str) -> str:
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


def period_ms(text: str) -> int:
    """Parse a duration argument into ms. A bare `30` means 30 ms, as old scripts expect, but prints a warning."""
    from odradek.client.text.quantities import parse_duration_ms

    duration_ms: int = argument(parse_duration_ms)(text)
    if text.isdecimal() and 0 < duration_ms < 1000:
        complain(f"{text} is read as {text}ms: write {text}s for seconds")
    return duration_ms


def with_unit(position: str) -> str:
    """Append `ms` to a relative time without a unit, such as `@-60000` in old scripts, and print a warning."""
    if not position.startswith("@-") or not position[2:].isdecimal() or not int(position[2:]):
        return position
    complain(f"{position} is read as {position}ms: write {position}s for seconds")
    return f"{position}ms"


def mount(subparsers: argparse._SubParsersAction[CommandParser], root: CommandParser) -> None:
    """Add every command to the parser of `odradek`, each to be filled when it is used."""
    for name, help_text in COMMANDS:
        parser = subparsers.add_parser(
            name, help=help_text, description=_sentence(help_text), fill=filler(name)
        )
        parser.set_defaults(root=root)


def filler(name: str) -> Callable[[CommandParser], None]:
    """Return a function that imports the module of a command, and lets it fill a parser."""

    def fill(parser: CommandParser) -> None:
        from importlib import import_module

        import_module(f"odradek.client.cli.commands.{name}").fill(parser)

    return fill


def guarded(run: Run, options: argparse.Namespace) -> int:
    """Run a subcommand, print any error, and return the exit code. With ODRADEK_DEBUG set, a bug is re-raised."""
    if sys.stderr is None:  # closed, as by 2>&-
        sys.stderr = StringIO()
    if sys.stdout is None:
        complain("standard output is closed: redirect it, for example with >/dev/null")
        return exits.FAILED
    if isinstance(sys.stdout, TextIOWrapper):
        sys.stdout = stdout.prepared(sys.stdout)
    _prefix_warnings()
    try:
        result = run(options)
        code = result if isinstance(result, int) else _run(result)
        sys.stdout.flush()
        return code
    except KeyboardInterrupt:
        return exits.INTERRUPTED
    except BrokenPipeError:
        drop_stdout()
        return exits.OK
    except Exception as error:
        return report(error)


def _prefix_warnings() -> None:
    """Print the client library's warnings like the command's own. A worker's logging setup takes precedence."""
    import logging

    if logging.lastResort is not None:
        logging.lastResort.setFormatter(logging.Formatter("odradek: %(message)s"))


def drop_stdout() -> None:
    """Redirect stdout to /dev/null after its reader closed the pipe, or Python's last flush would print an error."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)


def _run(coroutine: Coroutine[Any, Any, int]) -> int:
    """Run a command on an event loop that every signal wakes.

    A plain loop sleeps through a Ctrl-C that reaches another thread, or that comes just before the loop goes to sleep.
    asyncio sets a wakeup file descriptor only once the loop handles some signal, or on Windows."""
    import asyncio
    import signal
    import threading

    with asyncio.Runner() as runner:
        if not IS_WINDOWS and threading.current_thread() is threading.main_thread():
            runner.get_loop().add_signal_handler(signal.SIGURG, lambda: None)  # it is ignored by default too
        return runner.run(coroutine)


def report(error: Exception, name: str = "") -> int:
    """Print an error, prefixed with `name` unless the message has it, and return its exit code."""
    described = exits.describe(error)
    if described is None:
        if os.environ.get("ODRADEK_DEBUG"):
            raise error
        described = (
            exits.FAILED,
            f"{type(error).__name__}: {error} (a bug in odradek; ODRADEK_DEBUG=1 shows where)",
        )
    code, text = described
    details = getattr(error, "metadata", {}) if code == exits.DENIED else {}
    if (topic := details.get("topic") or details.get("name") or name) != name:
        text = text.replace("on this topic", f"on topic {topic!r}")
    complain(text if not name or name in text else f"{name}: {text}")
    return code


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


def cluster_of(options: argparse.Namespace) -> Profile:
    """Choose the cluster from the flags, the environment, the current profile or the default."""
    from odradek.client.connecting.profiles import choose, parse_servers

    servers = None if options.server is None else parse_servers(options.server)
    return choose(servers, options.profile, os.environ)


class ClientArguments(NamedTuple):
    """The addresses, client id and security settings with which a command creates its clients."""

    servers: str
    client_id: str
    security: Security | None


def target_of(options: argparse.Namespace) -> ClientArguments:
    """Return the client arguments, cached in `options` so that a password is asked once. Raises CommandError."""
    if "dialled" not in options:
        from odradek.client.network import wrong_port

        wrong_port.log.disabled = True  # the command's error says the same
        cluster = cluster_of(options)
        security = credentials.security_of(credentials.settings_of(options, os.environ, cluster.security))
        options.dialled = ClientArguments(reachable(cluster, security), cluster.client_id, security)
    target: ClientArguments = options.dialled
    return target


def open_admin(options: argparse.Namespace, extra_ms: int = 0) -> Admin:
    """Create an `Admin` for the cluster that the flags, environment or profile select. Use it with `async with`."""
    servers, client_id, security = target_of(options)
    from odradek.client.admin import Admin

    return Admin(servers, client_id=client_id, timeout_ms=CALL_TIMEOUT_MS + extra_ms, security=security)


def reachable(cluster: Profile, security: Security | None) -> str:
    """Return the servers that accept a TCP connection, joined by commas. Raises CommandError if none does.

    Without this check, gRPC would wait for a dead server until the call times out, and then give a vague error."""
    failures = {server: _why_closed(server) for server in cluster.servers}
    found = [server for server, why in failures.items() if not why]
    hint = ""
    if not found and cluster.is_default:
        from odradek.client.connection.local_cluster import next_addresses

        [default] = cluster.servers
        others = [one for one in next_addresses(default) if not _why_closed(one)]
        found = _stand_ins(default, cluster.client_id, security) if others else []
        hint = f". What listens at {others[0]} is not known to be of the same cluster" if others else ""
    if found:
        return ",".join(found)
    raise exits.CommandError(
        f"cannot reach the cluster at {', '.join(f'{server} ({why})' for server, why in failures.items())}:"
        f" start a node (`odradek start`), or give another address (-s HOST:PORT){hint}",
        exits.UNREACHABLE,
    )


def _stand_ins(default: str, client_id: str, security: Security | None) -> list[str]:
    import asyncio
    from concurrent.futures import ThreadPoolExecutor

    from odradek.client.connection.local_cluster import stand_ins
    from odradek.client.security import Security

    with ThreadPoolExecutor(1) as thread:  # the caller may be on an event loop
        search = stand_ins(default, client_id, security or Security(tls=False))
        return thread.submit(asyncio.run, search).result()


def _why_closed(server: str) -> str:
    """Return why a server accepts no TCP connection; empty if it accepts one."""
    import socket

    from odradek.client.network.proxies import may_use_proxy, proxy_advice

    if may_use_proxy(server):
        return ""  # only the proxy can tell
    host, port = split_address(server)
    if IS_WINDOWS and host == "localhost" and not _why_closed(f"127.0.0.1:{port}"):
        return ""  # Windows tries ::1 first, and takes 2 s to find a port closed
    try:
        socket.create_connection((host, port), CONNECT_TIMEOUT_S).close()
    except (OSError, UnicodeError) as error:
        return str(getattr(error, "strerror", None) or error) + proxy_advice(server)
    return ""


async def each(names: Sequence[str], do: Callable[[str], Coroutine[Any, Any, str]]) -> int:
    """Run `do` for each name and print its result. Continues after a failure, unless the cluster is unreachable."""
    codes = []
    for name in names:
        try:
            say(await do(name))
            codes.append(exits.OK)
        except Exception as error:
            codes.append(report(error, name))
            if codes[-1] == exits.UNREACHABLE:
                break
    return exits.worst(codes)
