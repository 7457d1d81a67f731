"""Asks for confirmation before a command deletes something.

At a terminal a command shows what it will delete, and asks. With --yes it shows the same and does not ask. A script
without a terminal gets neither, and makes no extra request. Only `cluster reassign` also warns a script, on standard
error (`reassignments`). A command whose name does not say that it deletes refuses a script instead (`insist`)."""

from __future__ import annotations

import argparse
import signal
import sys
from contextlib import nullcontext, suppress
from typing import TYPE_CHECKING, TextIO

from odradek.client.cli.exits import CommandError
from odradek.common.windows import IS_WINDOWS, is_terminal

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from odradek.client.cli.output.rendering import Table


def add_yes(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("-y", "--yes", action="store_true", help="do not ask for confirmation")


def is_shown(options: argparse.Namespace) -> bool:
    """Return whether the command previews what it deletes, which it does with --yes or when stdin is a terminal."""
    return options.yes or is_terminal(0)


def confirm(options: argparse.Namespace, lost: Table, question: str) -> None:
    """Print the table of what will be deleted, and prompt for confirmation unless --yes is given. Does nothing if the
    table is empty. Raises CommandError for any answer but yes."""
    from odradek.client.cli.output.rendering import render

    if not lost.rows:
        return
    shown = render(None, [lost], "table")
    if options.yes:
        sys.stderr.write(shown)
    elif not _agrees(f"{shown}{question} [y/N] "):
        raise CommandError("not confirmed: nothing was changed")


def insist(options: argparse.Namespace, lost: Table, consequence: str) -> None:
    """Like `confirm`, but a script needs --yes. With --dry-run, it only shows the table. Raises CommandError."""
    from odradek.client.cli.output.rendering import render

    if not lost.rows:
        return
    if is_shown(options) and not options.dry_run:
        confirm(options, lost, f"{consequence.capitalize()}. Go on?")
        return
    sys.stderr.write(render(None, [lost], "table"))
    if not options.dry_run:
        raise CommandError(f"nothing was changed, because {consequence}: add --yes if that is meant")


def offer(options: argparse.Namespace, question: str) -> bool:
    """Ask whether to do more than the command says. The answer is no with --yes, or unless a person sees the output."""
    return not options.yes and is_terminal(0) and is_terminal(2) and _agrees(f"{question} [y/N] ")


def _agrees(question: str) -> bool:
    # With asyncio's SIGINT handler, Ctrl-C would take effect only after Enter.
    on_interrupt = signal.signal(signal.SIGINT, signal.default_int_handler)
    answer = b""
    with _terminal() as terminal:
        try:
            terminal.write(question)
            terminal.flush()
            answer = sys.stdin.buffer.readline()
        finally:
            signal.signal(signal.SIGINT, on_interrupt)
            if not answer.endswith(b"\n"):
                terminal.write("\n")
    return answer.strip().lower() in (b"y", b"yes")


def _terminal() -> AbstractContextManager[TextIO]:
    """Open the stream for the prompt: standard error, or the terminal if that is redirected and would hide it."""
    if not sys.stderr.isatty():
        with suppress(OSError):
            return open("CONOUT$" if IS_WINDOWS else "/dev/tty", "w", errors="backslashreplace")
    return nullcontext(sys.stderr)
