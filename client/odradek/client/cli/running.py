"""Runs a command, and turns its errors into messages and exit codes.

An error is printed as one line, and `cli/exits` chooses its exit code. Ctrl-C exits with 130, and a closed stdout pipe
exits silently."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable, Coroutine, Sequence
from io import StringIO, TextIOWrapper
from typing import Any

from odradek.client.cli import exits
from odradek.client.cli.output import stdout
from odradek.client.cli.output.printing import complain, drop_stdout, say
from odradek.common.windows import IS_WINDOWS

Run = Callable[[argparse.Namespace], "int | Coroutine[Any, Any, int]"]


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
