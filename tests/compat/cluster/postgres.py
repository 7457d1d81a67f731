"""A Postgres server of a test's own, with logical decoding."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from tests.support.clients.toolchains import run
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until


class Postgres(NamedTuple):
    """User and database are `postgres`, without a password."""

    programs: Path
    port: int

    def sql(self, statements: str) -> str:
        options = ["-XAtq", "-v", "ON_ERROR_STOP=1", "-h", HOST, "-p", str(self.port), "-U", "postgres"]
        return run([str(self.programs / "psql"), *options], stdin=statements).strip()


def _programs() -> Path:
    """Debian keeps the server's programs off the PATH."""
    found = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    if found is None:
        pytest.skip("initdb is not installed: the Debian package postgresql")
    return Path(found).resolve().parent


@contextlib.contextmanager
def running_postgres(log: Path) -> Iterator[Postgres]:
    server = Postgres(_programs(), free_port())
    # Postgres refuses to run as root, and another user cannot enter root's folders of pytest.
    with tempfile.TemporaryDirectory() as data, log.open("wb") as output:
        how: dict[str, Any] = {"cwd": data, "stdout": output, "stderr": output}
        if os.geteuid() == 0:
            how["user"] = "nobody"
            shutil.chown(data, "nobody")
        initdb = [server.programs / "initdb", "-D", data, "-U", "postgres", "-A", "trust", "--no-sync"]
        assert subprocess.run([*initdb, "-E", "UTF8", "--no-locale"], **how).returncode == 0, log.read_text()
        options = ["-D", data, "-h", HOST, "-p", str(server.port), "-k", "", "-F", "-c", "wal_level=logical"]
        with subprocess.Popen([server.programs / "postgres", *options], **how) as process:
            try:
                wait_until(lambda: "ready to accept connections" in log.read_text(), 60, log.read_text)
                yield server
            finally:
                process.send_signal(signal.SIGQUIT)
