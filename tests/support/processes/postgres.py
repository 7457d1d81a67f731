"""A Postgres server of a test's own, with logical decoding. A test can kill it and start it again."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.clients.toolchains import run
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

#: Postgres refuses to run as root.
_USER = "nobody" if os.geteuid() == 0 else None


class Postgres:
    """User and database are `postgres`, without a password."""

    def __init__(self, data: str, log: Path) -> None:
        self.port = free_port()
        self.url = f"postgresql://postgres@{HOST}:{self.port}/postgres"
        self._programs = _programs()
        self._data = data
        self._log = log
        self._process: subprocess.Popen[bytes] | None = None
        if _USER is not None:
            shutil.chown(data, _USER)
        initdb = self._spawn(
            "initdb", "-U", "postgres", "-A", "trust", "--no-sync", "-E", "UTF8", "--no-locale"
        )
        assert initdb.wait() == 0, log.read_text()

    def sql(self, statements: str) -> str:
        return run(
            [str(self._programs / "psql"), "-XAtq", "-v", "ON_ERROR_STOP=1", self.url], stdin=statements
        ).strip()

    def start(self) -> None:
        assert self._process is None
        starts = self._starts()
        self._process = self._spawn(
            "postgres", "-h", HOST, "-p", str(self.port), "-k", "", "-F", "-c", "wal_level=logical"
        )
        wait_until(lambda: self._starts() > starts, 60, self._log.read_text)

    def kill(self) -> None:
        """SIGKILL the server and its children, each of which leads a process group of its own. Needs Linux."""
        assert self._process is not None
        pid = self._process.pid
        self._process.send_signal(signal.SIGSTOP)  # or it would replace the children
        os.waitpid(pid, os.WUNTRACED)
        for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            _kill_child(int(child))
        self._process.kill()
        self._process.wait()
        self._process = None

    def stop(self) -> None:
        if self._process is not None:
            self._process.send_signal(signal.SIGQUIT)
            self._process.wait()
            self._process = None

    def _starts(self) -> int:
        return self._log.read_text().count("ready to accept connections")

    def _spawn(self, program: str, *options: str) -> subprocess.Popen[bytes]:
        # Popen's `user` would fork, and the child can crash in gRPC's fork handlers if the test has a client open.
        as_user = [] if _USER is None else ["setpriv", "--reuid", _USER]
        command = [*as_user, self._programs / program, "-D", self._data, *options]
        with self._log.open("ab") as log:
            return subprocess.Popen(command, cwd=self._data, stdout=log, stderr=log)


def _kill_child(pid: int) -> None:
    """Kill the child of a stopped process, and wait for its end: a new server refuses to start before it."""
    os.kill(pid, signal.SIGKILL)
    wait_until(lambda: "zombie" in Path(f"/proc/{pid}/status").read_text())


def _programs() -> Path:
    """Debian keeps the server's programs off the PATH."""
    found = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    if found is None:
        pytest.skip("initdb is not installed: the Debian package postgresql")
    return Path(found).resolve().parent


@contextlib.contextmanager
def running_postgres(log: Path) -> Iterator[Postgres]:
    # Not a folder of pytest's, which only its owner can enter.
    with tempfile.TemporaryDirectory() as data:
        server = Postgres(data, log)
        try:
            server.start()
            yield server
        finally:
            server.stop()
