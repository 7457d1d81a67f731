"""Follows a page of the documentation as a reader would: `python -m tests.docs.follow docs/use/command-line.md`.

The commands run as they stand, in a copy of the checkout, and with the ports that they name: on Linux the program gives
itself a network of its own, so that they are free. The pages in `WHOLE` and those of the course are followed to their
end, others to their second heading unless `--whole` is given. Several pages are followed one after another, in one
directory and on one node.

* `sh`: bash runs the block, and every command has to succeed. A block that ends with the start of nodes leaves them
  running until the next start. `kill -9 PID` kills node 1 of `make cluster`, which clients ask by default.
  `PID1` and `PID2` name a node by its number, and `LEADER_PID` the leader in the last table of partitions.
* `text` directly behind it: the output of that block. `...` stands for any text, on a line of its own for any lines.
* A block that ends with `odradek worker` gets Ctrl-C when it has printed the `text` behind it.
* Any other block that begins with a comment such as `# orders.py` is saved under that name.
"""

from __future__ import annotations

import argparse
import ctypes
import os
import re
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from tests.support.markdown import Block, blocks
from tests.support.places import ROOT

WHOLE = (
    "docs/use/groups.md",
    "docs/use/schema-json.md",
    "docs/use/schema-validation.md",
    "docs/use/schemas.md",
    "README.md",
    "docs/operate/tiered-storage.md",
    "docs/use/queues.md",
    "docs/secure/permissions.md",
    "docs/secure/security.md",
)
COURSE = "docs/course/"
#: What the tests themselves run in.
SKIPPED = "make test"
STARTS_NODES = re.compile(r"(make start|make cluster|odradek start)\b")
STARTS_WORKER = re.compile(r"(\w+=\w+ )*odradek worker ")
#: What a started node prints when it serves.
READY = "Try it"
COMMAND_TIMEOUT_S = 60
PARTITION_ROW = re.compile(r"PARTITION +LEADER .*\n\S+ +\d+ +(?P<leader>\d+)")
FILE_NAME = re.compile(r"# ([\w./-]+\.\w+)\n")


def matches(expected: str, output: str) -> bool:
    lines = expected.strip().splitlines()
    patterns = [
        r"(.*\n)*" if line == "..." else re.escape(line).replace(r"\.\.\.", ".*") + r"\s*\n" for line in lines
    ]
    return re.fullmatch("".join(patterns), f"{output.strip()}\n") is not None


def own_network() -> None:
    """Moves this process into a new network namespace with a loopback interface."""
    new_user, new_network, set_flags, is_up = 0x10000000, 0x40000000, 0x8914, 1
    uid, gid = os.getuid(), os.getgid()
    unshare = ctypes.CDLL(None, use_errno=True).unshare
    if unshare(new_network | (new_user if uid else 0)):
        raise OSError(ctypes.get_errno(), "no network namespace of our own")
    if uid:
        Path("/proc/self/setgroups").write_text("deny")
        Path("/proc/self/uid_map").write_text(f"{uid} {uid} 1")
        Path("/proc/self/gid_map").write_text(f"{gid} {gid} 1")
    from fcntl import ioctl

    with socket.socket() as any_socket:
        ioctl(any_socket, set_flags, struct.pack("16sH22x", b"lo", is_up))


class Reader:
    """Someone with a shell in a fresh checkout."""

    def __init__(self, folder: Path) -> None:
        leave_out = shutil.ignore_patterns(
            ".*", "data", "course-data", "tests", "node_modules", "target", "__pycache__"
        )
        shutil.copytree(ROOT, folder, ignore=leave_out, dirs_exist_ok=True)
        (folder / ".venv").symlink_to(sys.prefix)
        self.folder = folder
        self._environment = folder / ".environment"
        self._environment.touch()
        self._nodes: subprocess.Popen[bytes] | None = None
        self._log = folder / ".nodes.log"
        self._leader = "0"

    def run(self, script: str) -> str:
        """The output of a block of commands."""
        script = script.replace("LEADER_PID", f"PID{self._leader}")
        script = re.sub(r"(?<=kill -9 )PID(\d?)", lambda found: self._pid(found[1] or "1"), script)
        lines = [line for line in script.splitlines() if not line.startswith(SKIPPED)]
        start = lines.pop() if lines and STARTS_NODES.match(lines[-1]) else None
        if start is not None and script.startswith("rm -r course-data"):
            self.stop()  # a running node could create files meanwhile
        output = self._bash("\n".join(lines)) if lines else ""
        if row := PARTITION_ROW.search(output):
            self._leader = row["leader"]
        if start is not None:
            self.start(start)
        return output

    @property
    def has_nodes(self) -> bool:
        return self._nodes is not None

    def _pid(self, node: str) -> str:
        found = re.search(rf"\n  node{node} .* pid (\d+)", self._log.read_text())
        assert found, f"`make cluster` has not started node {node}"
        return found[1]

    def _bash(self, script: str) -> str:
        command = f"set -eo pipefail\n. ./.environment\n{script}\nexport -p > .environment"
        with tempfile.TemporaryFile("w+") as output:  # a pipe would stay open with a process left behind
            done = subprocess.run(
                ["bash", "-c", command],
                cwd=self.folder,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                timeout=COMMAND_TIMEOUT_S,
                check=False,
            )
            output.seek(0)
            text = output.read()
        if done.returncode:
            raise AssertionError(f"exit code {done.returncode} of:\n{script}\nOutput:\n{text}")
        return text

    def work(self, script: str, expected: str) -> str:
        """The output of a block that ends with a worker, until it is as expected or the worker has ended."""
        *before, last = script.splitlines()
        log, output = self.folder / ".worker.log", self._bash("\n".join(before))
        with log.open("wb") as file:
            command = ["bash", "-c", f". ./.environment\nexec env {last}"]
            worker = subprocess.Popen(command, cwd=self.folder, stdout=file, stderr=file)
        deadline = time.monotonic() + COMMAND_TIMEOUT_S
        while not matches(expected, printed := output + log.read_text()):
            if worker.poll() is not None or time.monotonic() > deadline:
                break
            time.sleep(0.05)
        worker.send_signal(signal.SIGINT)
        assert worker.wait(COMMAND_TIMEOUT_S) == 0, log.read_text()
        return printed

    def start(self, command: str) -> None:
        """Start nodes, and wait until they serve."""
        self.stop()
        with self._log.open("wb") as log:
            script = f". ./.environment\n{command}"
            self._nodes = subprocess.Popen(
                ["bash", "-c", script], cwd=self.folder, stdout=log, stderr=log, start_new_session=True
            )
        deadline = time.monotonic() + COMMAND_TIMEOUT_S
        while READY not in self._log.read_text():
            if self._nodes.poll() is not None or time.monotonic() > deadline:
                raise AssertionError(f"{command} did not serve:\n{self._log.read_text()}")
            time.sleep(0.05)

    def stop(self) -> None:
        """Ctrl-C in the terminal of the nodes."""
        if self._nodes is not None and self._nodes.poll() is None:
            os.killpg(self._nodes.pid, signal.SIGINT)
            self._nodes.wait(COMMAND_TIMEOUT_S)

    def stop_daemons(self) -> None:
        """End the programs that a page has left in the background, for a reader who gives up before its end."""
        for file in self.folder.glob("*.pid"):
            with suppress(ProcessLookupError):
                os.kill(int(file.read_text()), signal.SIGTERM)


def first_blocks(page: str, *, whole: bool = False) -> list[Block]:
    whole = whole or page in WHOLE or page.startswith(COURSE)
    return list(blocks((ROOT / page).read_text(encoding="utf-8"), whole=whole))


def follow(page: str, reader: Reader, *, whole: bool) -> None:
    found = first_blocks(page, whole=whole)
    commands = [block.text for block in found if block.language == "sh"]
    if not commands:
        raise AssertionError(f"{page} has no command where its reader begins")
    if page not in ("README.md", "docs/start/install.md"):  # the others rely on these two
        reader.run(". .venv/bin/activate")
        if not reader.has_nodes and not STARTS_NODES.match(commands[0].splitlines()[-1]):
            reader.start("make start DATA=course-data/node" if page.startswith(COURSE) else "make start")
    output = ""
    for at, (language, text) in enumerate(found):
        name = FILE_NAME.match(text)
        if language == "sh":
            has_worker = STARTS_WORKER.match(text.splitlines()[-1])
            output = reader.work(text, found[at + 1].text) if has_worker else reader.run(text)
            sys.stdout.write(f"{text}{output}\n")
        elif language == "text":
            assert matches(text, output), f"expected:\n{text}\ngot:\n{output}"
        elif name is not None:
            (reader.folder / name[1]).write_text(text, encoding="utf-8")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("pages", nargs="+")
    parser.add_argument("--whole", action="store_true", help="follow each page to its end")
    options = parser.parse_args()
    # Else the page's own `make start` would install the copy, which is deleted afterwards.
    subprocess.run(["make", "--silent", ".venv/.installed"], cwd=ROOT, check=True)
    # A child tries first: Ubuntu lets a user enter a namespace, but not bring its interface up.
    trial = [sys.executable, "-c", "from tests.docs.follow import own_network; own_network()"]
    if subprocess.run(trial, cwd=ROOT, capture_output=True).returncode:
        sys.stderr.write("no network namespace: ports 9092 and 50051 have to be free\n")
    else:
        own_network()
    with tempfile.TemporaryDirectory() as folder:
        reader = Reader(Path(folder) / "odradek")
        try:
            for page in options.pages:
                follow(page, reader, whole=options.whole)
        except BaseException:
            reader.stop_daemons()
            raise
        finally:
            reader.stop()


if __name__ == "__main__":
    main()
