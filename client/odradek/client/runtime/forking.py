"""Keeps a forked child away from its parent's gRPC, whose threads it lacks, and whose locks may be held for ever."""

from __future__ import annotations

import gc
import inspect
import os
import socket
import sys
import threading
import time
from contextlib import suppress
from typing import Final
from weakref import WeakSet

from odradek.client.network.tcp_timeout import client_sockets
from odradek.common import text_files

_GRPC_SHUTDOWN_S: Final = 0.25
"""How long a fork waits after the last channel has closed. gRPC stops its native threads in the background, with no way
to wait for them, and a child that is forked meanwhile inherits their locks and hangs."""
_FORK_SUPPORT: Final = "GRPC_ENABLE_FORK_SUPPORT"

_open_channels: WeakSet[object] = WeakSet()
_inherited_channels: list[object] = []
_has_set_fork_support = False
_has_opened_channels = False
_has_closed_channels = False
_has_forked_with_grpc = False
is_grpc_inherited = False


def disable_grpc_fork_handlers() -> None:
    """Keep gRPC from restarting its threads in a forked child, where they crash on the open streams of grpc.aio.

    gRPC reads the variable once, at the first channel of the process. Only workers call this: other programs may need
    the fork handlers for a library on gRPC's blocking API."""
    global _has_set_fork_support
    if not _has_opened_channels and _FORK_SUPPORT not in os.environ and not _has_grpc_threads():
        os.environ[_FORK_SUPPORT] = "0"
        _has_set_fork_support = True


def before_channel() -> None:
    # A worker's program may use another client before it starts the worker.
    if not _has_opened_channels and "odradek.client.patterns" in sys.modules and not _do_others_import_grpc():
        disable_grpc_fork_handlers()


def on_channel_opened(channel: object) -> None:
    global _has_opened_channels
    if _has_set_fork_support and not _has_opened_channels:
        os.environ.pop(_FORK_SUPPORT, None)  # gRPC has read it, and subprocesses must not inherit it
    _has_opened_channels = True
    _open_channels.add(channel)


def on_channel_closed(channel: object) -> None:
    global _has_closed_channels
    _open_channels.discard(channel)
    _has_closed_channels = True


def check_not_inherited() -> None:
    """Raise RuntimeError if this process was forked while gRPC was in use."""
    if is_grpc_inherited:
        raise RuntimeError(
            "this process was forked while gRPC was in use, and gRPC cannot continue after a fork: close all clients "
            "before the fork, or first use them after it, or start processes with "
            'multiprocessing.get_context("spawn")'
        )


def _refuse_channel(*_: object, **__: object) -> None:
    raise RuntimeError(
        f"this process was forked while gRPC was in use with {_FORK_SUPPORT}=0, which odradek's patterns choose: "
        'start processes with multiprocessing.get_context("spawn"), or set it to 1 if the parent is no worker'
    )


def _are_fork_handlers_off() -> bool:
    return _has_set_fork_support or os.environ.get(_FORK_SUPPORT) == "0"


def _do_others_import_grpc() -> bool:
    # `getattr` would load a lazy module.
    return any(
        inspect.getattr_static(module, "grpc", None) is sys.modules["grpc"]
        for name, module in sys.modules.copy().items()
        if name.partition(".")[0] not in ("odradek", "grpc", "grpc_status", "grpc_health", "grpc_reflection")
    )


def _has_grpc_threads() -> bool:
    """Detect whether any library has started gRPC, by the name of its native threads. Always False without /proc."""
    with suppress(OSError):
        for thread in os.listdir("/proc/self/task"):
            with suppress(OSError):  # the thread has ended
                if text_files.read(f"/proc/self/task/{thread}/comm") == "event_engine\n":
                    return True
    return False


def _is_grpc_running() -> bool:
    """Detect whether gRPC is in use, by the polling thread that grpc.aio runs while any channel or server exists."""
    return any(thread.name.endswith("(_poll_wrapper)") for thread in threading.enumerate())


def _before_fork() -> None:
    global _has_closed_channels, _has_forked_with_grpc
    if _has_closed_channels and not _open_channels:
        _has_closed_channels = False
        gc.collect()  # a closed channel in a reference cycle still exists
        time.sleep(_GRPC_SHUTDOWN_S)
    _has_forked_with_grpc = _is_grpc_running() or (_are_fork_handlers_off() and _has_grpc_threads())


def _in_child() -> None:
    global is_grpc_inherited
    if _has_forked_with_grpc:
        is_grpc_inherited = True
        # The finalizers of calls and channels would enter gRPC.
        gc.freeze()
        _inherited_channels.extend(_open_channels)
        with suppress(OSError):
            _drop_connections()
        if _are_fork_handlers_off():  # a call of another library would never return
            for name in ("Channel", "AioChannel"):
                setattr(sys.modules["grpc._cython.cygrpc"], name, _refuse_channel)


def _drop_connections() -> None:
    """Give up the child's copies of the clients' sockets, so that a node notices the death of the parent at once."""
    with socket.socket() as unconnected:
        for descriptor, _ in client_sockets():
            # gRPC still has the number, so no other file may get it.
            os.dup2(unconnected.fileno(), descriptor, inheritable=False)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_child=_in_child)
