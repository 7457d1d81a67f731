"""Makes the standard output of a command behave the same on every system and in every locale."""

from __future__ import annotations

import errno
import io
import os
import stat
from typing import IO, Any

from odradek.common.windows import IS_WINDOWS


def prepared(stdout: io.TextIOWrapper) -> io.TextIOWrapper:
    """Return a stream for `sys.stdout` that raises BrokenPipeError after its reader has closed the pipe.

    It writes UTF-8, as JSON and YAML must be, and ends lines with \\n, as a completion script for bash must."""
    if IS_WINDOWS and (descriptor := pipe_of(stdout)) is not None:
        stdout.flush()
        stdout = io.TextIOWrapper(io.BufferedWriter(_WindowsPipeWriter(descriptor)), line_buffering=True)
    stdout.reconfigure(encoding="utf-8", errors="backslashreplace", newline="\n")
    return stdout


def pipe_of(out: IO[Any]) -> int | None:
    """Return the file descriptor of `out` if it is a pipe, else None."""
    try:
        descriptor = out.fileno()
    except OSError:  # a buffer in memory
        return None
    return descriptor if stat.S_ISFIFO(os.fstat(descriptor).st_mode) else None


class _WindowsPipeWriter(io.RawIOBase):
    """Writes to a pipe on Windows, which reports a closed pipe as an invalid argument."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def fileno(self) -> int:
        return self._descriptor

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        try:
            return os.write(self._descriptor, data)
        except OSError as error:
            if error.errno == errno.EINVAL:
                raise BrokenPipeError(errno.EPIPE, os.strerror(errno.EPIPE)) from None
            raise
