"""Makes the forked children of a worker behave like those of a plain program.

A child would inherit the worker's signal handlers, so that `terminate` does not end it, and the event loop's wakeup
descriptor, through which its signals would stop the worker. This applies to the forks of all threads, because a pool
replaces its processes in a thread of its own.
"""

from __future__ import annotations

import os
import signal
import sys
import threading
import traceback
from typing import Final, NoReturn

_STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT)

_is_worker = False
_masks: dict[int, set[int | signal.Signals]] = {}
"""The earlier signal mask of each thread that is forking."""


class ForkBoundary:
    """Surrounds the call of a handler. A child of `os.fork` that leaves the handler exits, and is no second worker."""

    def __enter__(self) -> None:
        global _is_worker
        _is_worker = True
        self._pid = os.getpid()

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        # GeneratorExit comes from the collection of another handler's coroutine.
        if self._pid != os.getpid() and kind is not GeneratorExit:
            _exit(error)


def _exit(error: BaseException | None) -> NoReturn:
    """Exit with the code and the message that Python has for `error`, but without the parent's cleanup."""
    code = 1
    try:
        if error is None:
            code = 0
        elif not isinstance(error, SystemExit):
            traceback.print_exception(error)
        elif isinstance(error.code, int | None):
            code = (error.code or 0) % 256
        else:
            sys.stderr.write(f"{error.code}\n")
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(code)


def _block_signals() -> None:
    """Hold back a signal that reaches the child before it has reset its handlers. Python would drop it."""
    if _is_worker:
        _masks[threading.get_ident()] = signal.pthread_sigmask(signal.SIG_BLOCK, _STOP_SIGNALS)


def _unblock_signals() -> None:
    if (mask := _masks.pop(threading.get_ident(), None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _in_child() -> None:
    global _is_worker
    if not _is_worker:
        return
    _is_worker = False
    signal.set_wakeup_fd(-1)
    handled = [number for number in _STOP_SIGNALS if callable(signal.getsignal(number))]
    for number in handled:
        signal.signal(number, signal.SIG_DFL)
    _unblock_signals()
    _masks.clear()
    if signal.SIGINT in handled:  # only now, because Python ignores a KeyboardInterrupt in this function
        signal.signal(signal.SIGINT, signal.default_int_handler)
    # In Python 3.11, the child of an executor's thread, as in `asyncio.to_thread`, joins itself and exits with 1.
    getattr(sys.modules.get("concurrent.futures.thread"), "_threads_queues", {}).clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_block_signals, after_in_parent=_unblock_signals, after_in_child=_in_child)
