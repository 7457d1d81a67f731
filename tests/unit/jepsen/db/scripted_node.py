"""A short script in the place of a server, for the tests of `ServerNode` and their child process."""

from __future__ import annotations

import sys
import time
from collections.abc import Mapping

HEARS = "import signal, sys; signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))\n"
WAITS = "print('ready', flush=True)\nwhile True: signal.pause()\n"


class Disk:
    """An image that is a folder."""

    def __init__(self, folder):
        self.file = folder / "disk.img"
        self.mount_point = folder / "disk"
        self.mounted = True


class Script:
    """A broker of a few lines."""

    name = "script"
    ports: Mapping[str, int] = {}

    def __init__(self, code):
        self.code = code

    def properties(self, node, addresses, roles, data):
        return {"node.id": str(node), "log.dirs": str(data)}

    def command(self, config, data):
        program = config.parent / "program.py"
        program.write_text(self.code)
        return [sys.executable, "-S", str(program)]


def start_and_wait(node):
    """Start it, and wait until it hears signals."""
    before = node.log_tail().count("ready")
    node.spawn()
    deadline = time.monotonic() + 20
    while node.log_tail().count("ready") == before:
        assert node.pid is not None and time.monotonic() < deadline, node.log_tail()
        time.sleep(0.001)
