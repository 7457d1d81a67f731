"""What the client, the command and the test broker do differently on Windows. A node does not run there.

All calls of Windows' own API are in this module. Sources: Microsoft's documentation of `GetConsoleMode`,
`FILE_PIPE_LOCAL_INFORMATION` and job objects.
"""

from __future__ import annotations

import os
import sys
from functools import cache
from typing import Any, Final

IS_WINDOWS: Final = sys.platform == "win32"
HAS_API: Final = "_winapi" in sys.builtin_module_names
"""Whether Windows' API can be called. It cannot where a test imitates Windows."""

O_BINARY: Final[int] = getattr(os, "O_BINARY", 0)
"""Without this flag of `os.open`, Windows converts line ends, and ends a file at the byte 0x1A."""

DETACHED: Final[dict[str, Any]] = {"creationflags": 0x200} if HAS_API else {"start_new_session": True}
"""Arguments of `subprocess.Popen` that keep Ctrl-C from a child. 0x200 is CREATE_NEW_PROCESS_GROUP."""

LONGEST_WAIT_S: Final = 0.2 if IS_WINDOWS else None
"""How long a thread may wait for a lock at once. On Windows, signal handlers run only between such waits."""

_FILE_PIPE_LOCAL_INFORMATION: Final = 24
_PIPE_FIELDS: Final = 10
_PIPE_STATE_FIELD: Final = 8
_PIPE_CLOSED_STATES: Final = (1, 4)  # disconnected, closing

_JOB_EXTENDED_LIMIT_INFORMATION: Final = 9
_JOB_LIMIT_FLAGS_FIELD: Final = 4
_JOB_KILL_ON_CLOSE: Final = 0x2000


def is_terminal(descriptor: int) -> bool:
    """Like `os.isatty`, which on Windows also says yes to the device NUL."""
    if not os.isatty(descriptor):
        return False
    if not HAS_API:
        return True
    import ctypes

    mode = ctypes.c_uint32()
    return bool(_library("kernel32").GetConsoleMode(_handle(descriptor), ctypes.byref(mode)))


def let_grpc_outlive_this_loop() -> None:
    """Make the running event loop drop the results of gRPC calls that arrive after it has closed.

    On Windows, one thread hands the results of grpc.aio to all loops of the process. It dies if one of them is closed,
    and then every call hangs. A suite of tests has a loop for each test."""
    if not IS_WINDOWS:
        return
    import asyncio

    loop = asyncio.get_running_loop()
    if not isinstance(loop, asyncio.BaseEventLoop) or "call_soon_threadsafe" in vars(loop):
        return
    schedule = loop.call_soon_threadsafe

    def call_soon_threadsafe(callback: Any, *arguments: Any, context: Any = None) -> Any:
        try:
            return schedule(callback, *arguments, context=context)
        except RuntimeError:
            if loop.is_closed() and getattr(callback, "__module__", "") == "grpc._cython.cygrpc":
                return None
            raise

    vars(loop)["call_soon_threadsafe"] = call_soon_threadsafe


def is_pipe_closed(descriptor: int) -> bool:
    """Ask the writing end of a pipe whether the reader has closed it. False if Windows does not tell."""
    import ctypes

    status = (ctypes.c_void_p * 2)()
    fields = (ctypes.c_uint32 * _PIPE_FIELDS)()
    failed = _library("ntdll").NtQueryInformationFile(
        _handle(descriptor), status, fields, ctypes.sizeof(fields), _FILE_PIPE_LOCAL_INFORMATION
    )
    return not failed and fields[_PIPE_STATE_FIELD] in _PIPE_CLOSED_STATES


def end_descendants_with_this_process() -> bool:
    """Have Windows kill all that this process starts from now on when it ends. Returns False if Windows refuses."""
    import ctypes

    kernel = _library("kernel32")
    kernel.CreateJobObjectW.restype = ctypes.c_void_p
    job = ctypes.c_void_p(kernel.CreateJobObjectW(None, None))  # the handle closes when the process ends
    size = 144 if ctypes.sizeof(job) == 8 else 112  # of JOBOBJECT_EXTENDED_LIMIT_INFORMATION
    limits = (ctypes.c_uint32 * (size // 4))()
    limits[_JOB_LIMIT_FLAGS_FIELD] = _JOB_KILL_ON_CLOSE
    if not kernel.SetInformationJobObject(job, _JOB_EXTENDED_LIMIT_INFORMATION, limits, size):
        return False
    this_process = ctypes.c_void_p(-1)
    return bool(kernel.AssignProcessToJobObject(job, this_process))


@cache
def _library(name: str) -> Any:
    import ctypes

    return ctypes.WinDLL(name)  # type: ignore[attr-defined, unused-ignore]


def _handle(descriptor: int) -> Any:
    import ctypes
    import msvcrt

    return ctypes.c_void_p(msvcrt.get_osfhandle(descriptor))  # type: ignore[attr-defined, unused-ignore]
