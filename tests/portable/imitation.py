"""Makes a Python on Linux look like one on Windows or macOS to Odradek's own modules, and to no others.

It follows Python's manual and the systems' documentation, so it finds only the differences that are listed here.
"""

from __future__ import annotations

import array
import asyncio
import builtins
import errno
import fcntl
import os
import select
import stat
import subprocess
import tempfile
import termios
import time
from importlib import import_module
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any

from tests.portable.proactor import TICK_S, ProactorLoop
from tests.support.lacking import LACKS_ON_MACOS, LACKS_ON_WINDOWS, MODULES_OF_UNIX
from tests.support.places import ROOT

_O_BINARY = 1 << 30
_in_text_mode: set[int] = set()


def environment(system: str, folder: Path) -> dict[str, str]:
    """Return the environment in which each Python, and each that it starts, imitates `system`."""
    (folder / "sitecustomize.py").write_text(f"from {__name__} import as_on_{system}\nas_on_{system}()\n")
    return {**os.environ, "PYTHONPATH": os.pathsep.join([str(folder), str(ROOT)])}


def as_on_windows() -> None:
    os.environ["ODRADEK_PURE_PYTHON"] = "1"
    asyncio.new_event_loop = asyncio.events.new_event_loop = ProactorLoop
    api = SimpleNamespace(
        GetConsoleMode=lambda handle, _: os.isatty(handle.value),
        NtQueryInformationFile=_query_pipe,
        CreateJobObjectW=lambda *_: 1,
        SetInformationJobObject=lambda *_: 1,
        AssignProcessToJobObject=lambda *_: 1,
    )
    changes = {
        "sys": {"platform": "win32", "builtin_module_names": ("_winapi",)},
        "os": {
            "name": "nt",
            "O_BINARY": _O_BINARY,
            "open": _open,
            "read": _read,
            "write": _write,
            "fsync": _fsync,
            "isatty": lambda descriptor: stat.S_ISCHR(os.fstat(descriptor).st_mode),
            "kill": _refuse,
        },
        "select": {"select": _refuse},
        "subprocess": {"Popen": _popen},
        "tempfile": {"NamedTemporaryFile": _named_temporary_file},
        "time": {
            "monotonic": lambda: time.monotonic() // TICK_S * TICK_S,
            "monotonic_ns": lambda: int(time.monotonic() // TICK_S * TICK_S * 1e9),
        },
        "ctypes": {"WinDLL": lambda _: api},
        "msvcrt": {"get_osfhandle": lambda descriptor: descriptor or os.dup(0)},
    }
    _install(MODULES_OF_UNIX, LACKS_ON_WINDOWS, changes)
    # It reads a private instance of `time`, which the changes do not reach.
    vars(import_module("odradek.common.clock"))["monotonic_ns"] = changes["time"]["monotonic_ns"]


def as_on_macos() -> None:
    changes = {
        "sys": {"platform": "darwin"},
        "ctypes": {"CDLL": lambda _: SimpleNamespace(sysctlbyname=lambda *_: -1)},
        "fcntl": {"ioctl": _ioctl},
        "os": {"fstat": _fstat},
        "select": {"poll": _Poll, "PIPE_BUF": 512},
    }
    _install(set(), LACKS_ON_MACOS, changes)


class View:
    """A module without the names in `lacks`, and with those in `changes`."""

    def __init__(self, module: ModuleType, lacks: set[str], changes: dict[str, Any]) -> None:
        vars(self).update(changes, _module=module, _lacks=lacks)

    def __getattr__(self, name: str) -> Any:
        if name in self._lacks:
            raise AttributeError(f"module {self._module.__name__!r} has no attribute {name!r}")
        return getattr(self._module, name)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self._module, name, value)


def _install(absent: set[str], lacks: dict[str, set[str]], changes: dict[str, dict[str, Any]]) -> None:
    real = builtins.__import__

    def load(name: str, scope: Any = None, *more: Any, **named: Any) -> Any:
        scope = named.pop("globals", scope)
        package = (scope or {}).get("__package__") or ""
        if not package.startswith("odradek.") or package.startswith("odradek.jepsen"):
            return real(name, scope, *more, **named)
        if name in absent:
            raise ModuleNotFoundError(f"No module named {name!r}")
        module = ModuleType(name) if name == "msvcrt" else real(name, scope, *more, **named)
        if name in lacks or name in changes:
            return View(module, lacks.get(name, set()), changes.get(name, {}))
        return module

    builtins.__import__ = load


def _is_pipe(descriptor: int) -> bool:
    return stat.S_ISFIFO(os.fstat(descriptor).st_mode)


def _is_closed(descriptor: int) -> bool:
    poll = select.poll()
    poll.register(descriptor, 0)
    return bool(poll.poll(0))


def _unread(descriptor: int) -> int:
    count = array.array("i", [0])
    fcntl.ioctl(descriptor, termios.FIONREAD, count)
    return count[0]


# -- Windows


def _refuse(*_: Any) -> None:
    raise AssertionError("on Windows, this call does not do what it does on Unix")


def _open(path: Any, flags: int, mode: int = 0o777) -> int:
    if os.path.isdir(path):
        raise PermissionError(errno.EACCES, "Permission denied", path)
    descriptor = os.open(path, flags & ~_O_BINARY, mode)
    _in_text_mode.discard(descriptor)
    if not flags & _O_BINARY:
        _in_text_mode.add(descriptor)
    return descriptor


def _read(descriptor: int, count: int) -> bytes:
    data = os.read(descriptor, count)
    return data.replace(b"\r\n", b"\n").partition(b"\x1a")[0] if descriptor in _in_text_mode else data


def _write(descriptor: int, data: bytes) -> int:
    try:
        return os.write(descriptor, data)
    except BrokenPipeError:
        raise OSError(errno.EINVAL, "Invalid argument") from None


def _fsync(descriptor: int) -> None:
    if not _is_pipe(descriptor):
        os.fsync(descriptor)
    elif not _is_closed(descriptor):
        while _unread(descriptor):
            if _is_closed(descriptor):
                raise OSError(errno.EBADF, "Bad file descriptor")
            time.sleep(0.01)


def _query_pipe(handle: Any, status: Any, fields: Any, size: int, kind: int) -> int:
    assert (size, kind) == (40, 24)
    fields[8] = 4 if _is_closed(handle.value) else 3
    return 0


def _popen(*arguments: Any, creationflags: int = 0, **options: Any) -> subprocess.Popen[bytes]:
    assert not options.get("pass_fds"), "pass_fds not supported on Windows."
    if isinstance(stdin := options.get("stdin"), int) and stdin >= 0:
        assert not stat.S_ISSOCK(os.fstat(stdin).st_mode), "a socket is no descriptor on Windows"
    options["start_new_session"] = bool(creationflags & 0x200)
    return subprocess.Popen(*arguments, **options)


def _named_temporary_file(*arguments: Any, **options: Any) -> Any:
    assert options.get("delete") is False, "on Windows, nobody else can open such a file"
    return tempfile.NamedTemporaryFile(*arguments, **options)


# -- macOS


def _ioctl(descriptor: int, request: int, count: array.array[int]) -> int:
    assert request == termios.FIONREAD
    count[0] = 0
    return 0


def _fstat(descriptor: int) -> os.stat_result:
    found = os.fstat(descriptor)
    if not os.readlink(f"/proc/self/fd/{descriptor}").startswith("pipe:"):
        return found
    fields = list(found)
    fields[stat.ST_SIZE] = 0 if _is_closed(descriptor) else _unread(descriptor)
    return os.stat_result(fields)


class _Poll:
    def __init__(self) -> None:
        self._poll = select.poll()
        self.poll = self._poll.poll

    def register(self, descriptor: int, events: int) -> None:
        if events:
            self._poll.register(descriptor, events)
