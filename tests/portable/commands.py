"""Runs the `odradek` command in processes of its own, on any system."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

_MAIN = [sys.executable, "-c", "import sys; from odradek.node.cli import main; sys.exit(main())"]
_OWN_GROUP = getattr(subprocess, "CREATE_NEW_PROCESS_GROUP", 0)


class Command:
    """The command in a folder, with a server and profiles of its own."""

    def __init__(self, server: str, folder: Path) -> None:
        self.folder = folder
        self.environment = {
            **os.environ,
            "ODRADEK_SERVER": server,
            "ODRADEK_CONFIG": str(folder / "profiles"),
        }
        self._started: list[subprocess.Popen[bytes]] = []

    def start(self, *arguments: str, **streams: Any) -> subprocess.Popen[bytes]:
        streams = {
            "stdin": subprocess.DEVNULL,
            "stdout": subprocess.PIPE,
            "stderr": subprocess.PIPE,
            **streams,
        }
        process = subprocess.Popen(
            [*_MAIN, *arguments],
            bufsize=0,
            cwd=self.folder,
            env=self.environment,
            creationflags=_OWN_GROUP,
            **streams,
        )
        self._started.append(process)
        return process

    def __call__(self, *arguments: str, stdin: bytes | None = None) -> bytes:
        """Run the command, which must succeed, and return its output."""
        process = self.start(*arguments, stdin=subprocess.DEVNULL if stdin is None else subprocess.PIPE)
        out, err = process.communicate(stdin)
        assert process.returncode == 0, err.decode(errors="replace")
        return out

    def kill_all(self) -> None:
        for process in self._started:
            with process:
                process.kill()


def interrupt(process: subprocess.Popen[bytes]) -> None:
    """Send Ctrl-C, or on Windows Ctrl-Break, which is all that can be sent to one process there."""
    process.send_signal(getattr(signal, "CTRL_BREAK_EVENT", signal.SIGINT))
