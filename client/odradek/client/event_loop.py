"""Checks that a client runs on its own event loop and in a process where gRPC works, and yields to other tasks."""

from __future__ import annotations

import asyncio
import gc
import os
import sys
import threading
import time
from typing import Final

TURN_MS: Final = 10
"""A tight loop of `send` or `poll` calls yields to the event loop at least this often."""
_ITERATIONS: Final = 8
"""How many event loop iterations one yield lasts: a timer or a gRPC message needs several to be delivered."""
_GRPC_SHUTDOWN_S: Final = 0.25
"""How long a fork waits after the last channel has closed. gRPC stops its native threads in the background, with no way
to wait for them, and a child that is forked meanwhile inherits their locks and hangs."""

_has_closed_channels = False
_has_forked_with_grpc = False
_is_grpc_inherited = False


def steady_ms() -> int:
    return time.monotonic_ns() // 1_000_000


async def let_others_run() -> int:
    """Yield the event loop to other tasks. Returns the `steady_ms` time at which to yield again."""
    for _ in range(_ITERATIONS):
        await asyncio.sleep(0)
    return steady_ms() + TURN_MS


def check_loop(owner: asyncio.AbstractEventLoop | None) -> None:
    """Raise RuntimeError unless the running event loop is the client's own, `owner` (None before the first use)."""
    if owner is not asyncio.get_running_loop():
        check_process()
        if owner is not None:
            raise RuntimeError(
                "this client belongs to another event loop, and the call did nothing: create a client in each "
                "event loop, or share one of odradek.client.sync between threads"
            )


def check_process() -> None:
    """Raise RuntimeError if gRPC would hang in this process: under gevent, or after a fork while gRPC was in use."""
    if (monkey := sys.modules.get("gevent.monkey")) and monkey.is_module_patched("threading"):
        raise RuntimeError(
            "gRPC needs real threads, and gevent has replaced them: use `gunicorn --threads N` instead"
        )
    if _is_grpc_inherited:
        raise RuntimeError(
            "this process was forked while gRPC was in use, and gRPC cannot continue after a fork: close all clients "
            "before the fork, or first use them after it, or start processes with "
            'multiprocessing.get_context("spawn")'
        )


def _is_grpc_running() -> bool:
    """Detect whether gRPC is in use, by the polling thread that grpc.aio runs while any channel or server exists."""
    return any(thread.name.endswith("(_poll_wrapper)") for thread in threading.enumerate())


def on_channel_closed() -> None:
    global _has_closed_channels
    _has_closed_channels = True


def _before_fork() -> None:
    global _has_closed_channels, _has_forked_with_grpc
    if _has_closed_channels:
        _has_closed_channels = False
        gc.collect()  # a closed channel in a reference cycle still exists
        time.sleep(_GRPC_SHUTDOWN_S)
    _has_forked_with_grpc = _is_grpc_running()


def _in_child() -> None:
    global _is_grpc_inherited
    _is_grpc_inherited = _is_grpc_inherited or _has_forked_with_grpc


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_child=_in_child)
