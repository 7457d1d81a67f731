"""Starts, signals and watches the server process of one node.

* The started process execs the server, so its id is the server's. It gets SIGKILL when the run dies.
* It leads its own process group, so Ctrl-C at the terminal does not reach it, and a kill reaches its children.
* An exit that neither `kill` nor `stop` caused is remembered across restarts.
* With several processes, the server is their supervisor. They have sessions of their own, so each gets its own signal.
  They end with the supervisor, except for a paused one, which `leftovers.sweep` finds.
* It does not start unless its image is mounted, because its data would land on the host's disk.
"""

from __future__ import annotations

import contextlib
import errno
import os
import signal
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple, Protocol

from odradek.jepsen.db import proc_files, supervisor_log
from odradek.jepsen.db.image import LoopImage
from odradek.jepsen.db.network import Host, entering
from odradek.jepsen.db.roles import Roles

_STAND_S = 10.0
_POLL_S = 0.001
#: How many log lines are kept to explain an exit.
_LINES = 6


class Ended(NamedTuple):
    """An unexpected exit of a server: the number of its start, its exit status (or -signal), and its last log lines."""

    start: int
    status: int
    words: str


class Flavour(Protocol):
    """One kind of broker: its settings, and the command line that runs it with a server.properties."""

    @property
    def name(self) -> str: ...

    @property
    def ports(self) -> Mapping[str, int]: ...

    def properties(self, node: int, addresses: Mapping[int, str], roles: Roles, data: Path) -> dict[str, str]:
        """Return the server.properties of one node, given the addresses of all."""

    def command(self, config: Path, data: Path) -> Sequence[str]:
        """Return the command line that starts a server on the data folder in its current state."""


# The parent-death signal fires when the starting thread ends, not the process. So one thread that lives as long as this
# process starts all servers.
_starter = ThreadPoolExecutor(1, "node-starter")


class ServerNode:
    """One node: a server process in a network namespace. It keeps its address and disk image across restarts.

    Its methods are thread-safe, and do nothing if the node is already in the wanted state.
    """

    def __init__(
        self,
        node: int,
        host: Host,
        folder: Path,
        image: LoopImage,
        flavour: Flavour,
        addresses: Mapping[int, str],
        controllers: int = 0,
        processes: int = 1,
    ) -> None:
        self._id = node
        self._host = host
        self._folder = folder
        self._image = image
        self._flavour = flavour
        roles = Roles.of(list(addresses), controllers, processes)
        self._process_ids = roles.ids_on(node)
        self._properties = flavour.properties(node, addresses, roles, self.data)
        self._environment: dict[str, str | None] = {}
        self._process: subprocess.Popen[bytes] | None = None
        self._lock = threading.RLock()
        self._noticing = threading.Lock()
        self._accounted: subprocess.Popen[bytes] | None = None  # its exit is intended or recorded
        self._ended: list[Ended] = []
        self._kills: Counter[tuple[int, int]] = Counter()  # of single processes, by start and id
        self.starts = 0
        #: The numbers of the starts whose process ignored `stop`, although not paused, and had to be killed.
        self.deaf: list[int] = []
        folder.mkdir(parents=True, exist_ok=True)

    @property
    def id(self) -> int:
        return self._id

    @property
    def address(self) -> str:
        """The node's IPv4 address on the bridge."""
        return self._host.address

    @property
    def namespace(self) -> str:
        return self._host.namespace

    @property
    def folder(self) -> Path:
        """The folder with the node's configuration and `server.log`, which survive the loss of its disk."""
        return self._folder

    @property
    def image(self) -> LoopImage:
        return self._image

    @property
    def data(self) -> Path:
        """The node's log.dirs, a folder on its image."""
        return self._image.mount_point / "data"

    @property
    def log(self) -> Path:
        """The file with the standard output and error of all the node's processes."""
        return self._folder / "server.log"

    @property
    def pid(self) -> int | None:
        """The id of the server process, or None if it is not running."""
        process = self._process
        if process is None:
            return None
        if process.poll() is None:
            return process.pid
        self._notice(process)
        return None

    @property
    def pids(self) -> list[int]:
        """The ids of the server process and of those that it supervises, or [] if it is not running."""
        pid = self.pid
        return [] if pid is None else [pid, *self._supervised()]

    @property
    def _is_supervisor(self) -> bool:
        return len(self._process_ids) > 1

    def _supervised(self) -> list[int]:
        pid = self.pid
        return proc_files.children_of(pid) if pid is not None and self._is_supervisor else []

    @property
    def ended_by_itself(self) -> Sequence[Ended]:
        """The exits that the harness did not cause: of the server, and then of the processes that it restarted."""
        if self._process is not None:
            self._notice(self._process)
        return (*self._ended, *self._restarted_unasked())

    def _restarted_unasked(self) -> list[Ended]:
        if not self._is_supervisor or not self.starts:
            return []
        kills = self._kills.copy()
        unasked = []
        for one in supervisor_log.exits(self.log.read_text(errors="replace")):
            if one.status == -signal.SIGKILL and kills[one.start, one.process]:
                kills[one.start, one.process] -= 1
            else:
                unasked.append(Ended(one.start, one.status, one.line))
        return unasked

    def _notice(self, process: subprocess.Popen[bytes]) -> None:
        # A separate lock, so that a status query does not wait for a slow `stop`.
        with self._noticing:
            status = process.poll()
            if status is None or process is not self._process or process is self._accounted:
                return
            self._accounted = process
            words = "\n".join(self.log_tail().splitlines()[-_LINES:])
            self._ended.append(Ended(self.starts, status, words))

    def _ends_now(self) -> bool:
        """Mark the coming exit as intended, before the signal is sent. Return False if no process is running."""
        process = self._process
        if process is None or self.pid is None:
            return False
        with self._noticing:
            if process.poll() is not None:
                return process is self._accounted
            self._accounted = process
        return True

    @property
    def exit_status(self) -> int | None:
        """The exit status of the last process (-signal if it was killed), or None if it has not exited."""
        process = self._process
        return None if process is None else process.poll()

    @property
    def paused(self) -> bool:
        """Whether the process is stopped by a signal, whoever sent it."""
        pid = self.pid
        return pid is not None and proc_files.is_stopped(pid)

    def log_tail(self, size: int = 3000) -> str:
        with contextlib.suppress(FileNotFoundError), self.log.open("rb") as log:
            log.seek(max(0, log.seek(0, os.SEEK_END) - size))
            return log.read().decode(errors="replace")
        return ""

    def set_environment(self, name: str, value: str | None) -> None:
        """Set an environment variable for the next `spawn`, or remove it with None."""
        self._environment[name] = value

    def set_property(self, name: str, value: str | None) -> None:
        """Set a line of server.properties for the next `spawn`, or remove it with None."""
        if value is None:
            self._properties.pop(name, None)
        else:
            self._properties[name] = value

    def spawn(self) -> None:
        """Start the server unless it is running. Raises OSError (ENODEV) if the image is not mounted."""
        with self._lock:
            if self.pid is not None:
                return
            if not self._image.mounted:
                raise OSError(errno.ENODEV, f"the image of node {self._id} is not mounted")
            config = self._folder / "server.properties"
            config.write_text("".join(f"{name}={value}\n" for name, value in self._properties.items()))
            command = self._flavour.command(config, self.data)
            self.starts += 1
            with self.log.open("ab") as log:
                heading = f"{supervisor_log.START}{self.starts} at {time.monotonic_ns()} ns"
                log.write(f"{heading}: {' '.join(command)}\n".encode())
                log.flush()
                _starter.submit(self._start, command, log.fileno()).result()

    def _start(self, command: Sequence[str], log: int) -> None:
        # Stored by the starter thread: an interrupt in the caller would lose the process.
        self._process = subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", *entering(self.namespace, command)],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            cwd=self._folder,
            env=environment(os.environ, self._environment),
            process_group=0,
        )

    def kill(self) -> None:
        """Send SIGKILL and wait for the exit. This works on a paused process too."""
        with self._lock:
            if self._ends_now():
                self._kill_supervised()
                self._signal(signal.SIGKILL, whole_group=True)
            if self._process is not None:
                self._process.wait()

    def _kill_supervised(self) -> None:
        if not self._is_supervisor:
            return
        self._pause_server()  # so that it restarts none
        children = self._supervised()
        _send(children, signal.SIGKILL)
        while not all(map(proc_files.has_exited, children)):
            time.sleep(_POLL_S)

    def pause(self) -> None:
        """Send SIGSTOP and wait until all threads have stopped. Raises TimeoutError after 10 s."""
        with self._lock:
            self._pause_server()  # first, so that it starts no process that would be missed
            self._pause_all(self._supervised())

    def _pause_server(self) -> None:
        if (pid := self.pid) is not None:
            self._pause_all([pid])

    def _pause_all(self, pids: Sequence[int]) -> None:
        _send(pids, signal.SIGSTOP)
        deadline = time.monotonic() + _STAND_S
        while not all(map(proc_files.is_stopped, pids)):
            if time.monotonic() > deadline:
                raise TimeoutError(f"node {self._id} did not stop on SIGSTOP within {_STAND_S} s")
            time.sleep(_POLL_S)

    def resume(self) -> None:
        with self._lock:
            _send(self.pids, signal.SIGCONT)

    def pid_of(self, process: int) -> int | None:
        """Return the pid of the supervised process with this id, or None unless it serves.

        The result is also None until all have served once, because until then the supervisor ends with any of them.
        """
        supervisor = self.pid
        if supervisor is None:
            return None
        pids = supervisor_log.pids(self.log.read_text(errors="replace"))
        if len(pids) < len(self._process_ids):
            return None
        pid = pids[process]
        return pid if proc_files.parent_of(pid) == supervisor and not proc_files.has_exited(pid) else None

    def kill_process(self, process: int) -> bool:
        """Send SIGKILL to one process, which the supervisor then restarts. Return False if `pid_of` finds none."""
        with self._lock:
            if (pid := self.pid_of(process)) is None:
                return False
            self._kills[self.starts, process] += 1
            _send([pid], signal.SIGKILL)
            return True

    def pause_process(self, process: int) -> bool:
        """Do what `pause` does to one process. Return False if `pid_of` finds none."""
        with self._lock:
            if (pid := self.pid_of(process)) is None:
                return False
            self._pause_all([pid])
            return True

    def resume_process(self, process: int) -> None:
        """Resume one process, unless the whole node is paused."""
        with self._lock:
            if (pid := self.pid_of(process)) is not None and not self.paused:
                _send([pid], signal.SIGCONT)

    def stop(self, timeout_s: float = 30.0) -> None:
        """Send SIGTERM and wait. After the timeout, kill the process, and list it in `deaf` unless it was paused."""
        with self._lock:
            if not self._ends_now() or not self._signal(signal.SIGTERM):
                return
            assert self._process is not None
            try:
                self._process.wait(timeout_s)
            except subprocess.TimeoutExpired:
                if not self.paused:
                    self.deaf.append(self.starts)
                self.kill()

    def _signal(self, number: signal.Signals, whole_group: bool = False) -> bool:
        """Send a signal, and return whether there was a process to receive it."""
        pid = self.pid
        if pid is None:
            return False
        with contextlib.suppress(ProcessLookupError):
            # The process is not reaped yet, so its id cannot be reused. It has led its group since the fork.
            (os.killpg if whole_group else os.kill)(pid, number)
        return True


def await_starts() -> None:
    """Wait for all pending starts, so that each node knows its process."""
    _starter.submit(lambda: None).result()


def environment(inherited: Mapping[str, str], own: Mapping[str, str | None]) -> dict[str, str]:
    """Return the inherited environment with the overrides in `own`, where None removes a variable."""
    merged = {**inherited, **own}
    return {name: value for name, value in merged.items() if value is not None}


def _send(pids: Iterable[int], number: signal.Signals) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)
