"""Forks child processes, reports what they send and how they end, and stops them. The caller decides what to restart.

A child has a socket to its supervisor. Each side sees the end of that socket when the other process is gone, however it
died, so a child never outlives its supervisor. A child has a session of its own: Ctrl-C reaches only the supervisor.

Children are forked without exec. They share the memory of what is imported already, and get their settings, passwords
included, without files or arguments. So the supervisor runs no event loop, and must not import gRPC.
"""

from __future__ import annotations

import gc
import os
import signal
import socket
import sys
import threading
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from multiprocessing.connection import Connection, Pipe, wait
from typing import Final, NamedTuple, NoReturn

from odradek.common.clock import monotonic

STOP_TIMEOUT_S: Final = 30
_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)


class Parent(NamedTuple):
    """A child's link to its supervisor: the name that it was given, and the function that sends a message."""

    name: str
    send: Callable[[object], None]


class Exited(NamedTuple):
    """The last event of a child. `status` is its exit code, or the negated number of the signal that killed it."""

    status: int

    @property
    def is_clean(self) -> bool:
        # SIGTERM kills only a child that has not begun to start, or has finished its stop.
        return self.status in (0, -signal.SIGTERM)


class StopRequestedError(Exception):
    """The supervisor has received SIGTERM, SIGINT or SIGHUP."""


class Supervisor:
    """Runs named children while it is entered, and kills those that are left at its exit."""

    def __init__(self) -> None:
        self.pids: dict[str, int] = {}
        """The process ids of the running children, by name."""
        self._links: dict[Connection, str] = {}
        self._is_stopping = False

    def __enter__(self) -> Supervisor:
        self._signals, self._wakeup = os.pipe()
        os.set_blocking(self._wakeup, False)
        signal.set_wakeup_fd(self._wakeup)
        self._handlers = {number: signal.getsignal(number) for number in _SIGNALS}
        for number, handler in self._handlers.items():
            if number != signal.SIGHUP or handler is not signal.SIG_IGN:  # as under nohup
                signal.signal(number, lambda *_: None)
        return self

    def __exit__(self, *_: object) -> None:
        for pid in self.pids.values():
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
        self._release()

    def _release(self) -> None:
        signal.set_wakeup_fd(-1)
        for number, handler in self._handlers.items():
            signal.signal(number, handler)
        os.close(self._signals)
        os.close(self._wakeup)
        for link in self._links:
            link.close()

    def start(self, name: str, run: Callable[[Parent], int]) -> None:
        """Fork a child that calls `run`, and exits with the result."""
        ours, theirs = Pipe()
        sys.stdout.flush()
        gc.freeze()  # a collection in the child would write to all shared pages, and so copy them
        # Until the child has dropped the handlers, a signal to it would count as one to the supervisor.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
        try:
            if not (pid := os.fork()):
                ours.close()
                self._be_child(partial(run, Parent(name, theirs.send)), theirs)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            theirs.close()
        self.pids[name], self._links[ours] = pid, name

    def _be_child(self, run: Callable[[], int], link: Connection) -> NoReturn:
        def end_with_supervisor() -> None:
            link.poll(None)
            os._exit(1)  # at once, as if killed with it: the next start needs the ports and the locks

        status = 1
        try:
            os.setsid()
            self._release()
            threading.Thread(target=end_with_supervisor, name="supervisor", daemon=True).start()
            signal.pthread_sigmask(signal.SIG_UNBLOCK, _SIGNALS)
            status = run()
        except BaseException as error:
            sys.excepthook(type(error), error, error.__traceback__)
        finally:
            os._exit(status)  # the rest of the stack, and the exit handlers, are the supervisor's

    def next_event(
        self,
        deadline_s: float | None = None,
        readers: Mapping[socket.socket, Callable[[], None]] | None = None,
    ) -> tuple[str, object] | None:
        """Wait for a child's next message or its `Exited`, and return that with the child's name. Returns None at
        `deadline_s`, a time of `monotonic`, or after it has called the functions of the `readers` that are readable.
        Raises StopRequestedError."""
        readers = readers or {}
        while ready := wait(
            [self._signals, *self._links, *readers], None if deadline_s is None else deadline_s - monotonic()
        ):
            if self._signals in ready:
                # A closing terminal may send SIGHUP several times, which must not cut the stop short.
                if os.read(self._signals, 1)[0] != signal.SIGHUP or not self._is_stopping:
                    self._is_stopping = True
                    raise StopRequestedError
                continue
            for readable in readers.keys() & ready:
                readers[readable]()
            link = next((link for link in self._links if link in ready), None)
            if link is None:
                return None
            try:
                return self._links[link], link.recv()
            except (EOFError, OSError):
                name = self._links.pop(link)
                link.close()
                return name, Exited(os.waitstatus_to_exitcode(os.waitpid(self.pids.pop(name), 0)[1]))
        return None

    def stop(self, *stages: Collection[str]) -> bool:
        """Send SIGTERM to the children of one stage after the other, and wait for them. Returns whether all stopped
        cleanly. Gives up after `STOP_TIMEOUT_S` for a stage, and at a second signal."""
        is_clean = self._is_stopping = True
        with suppress(StopRequestedError):
            for names in stages:
                for name in self.pids.keys() & names:
                    os.kill(self.pids[name], signal.SIGTERM)
                deadline_s = monotonic() + STOP_TIMEOUT_S
                while self.pids.keys() & names and (event := self.next_event(deadline_s)):
                    if isinstance(event[1], Exited) and not event[1].is_clean:
                        is_clean = False
        return is_clean and not self.pids
