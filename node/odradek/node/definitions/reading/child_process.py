"""Parses a file that a client has sent in a child process, whose time and memory are limited.

The child gets the content on stdin. It writes a pickle for each section and each entry, so that the node can load them
in short steps, or else one of its UnreadableError.
"""

from __future__ import annotations

import asyncio
import gc
import io
import os
import pickle
import subprocess
import sys
from contextlib import suppress
from typing import Final
from weakref import WeakValueDictionary

from odradek.common import slices
from odradek.common.windows import DETACHED
from odradek.node.definitions.reading.document import Document, parse_document
from odradek.node.definitions.reading.errors import UnreadableError
from odradek.proto.definitions import DEFINITIONS_BYTES_MAX, TOO_LARGE

_SMALL_JSON_BYTES: Final = 32 * 1024
"""JSON has no aliases, so this much takes less time to parse than a child takes to start."""
_TIME_MAX_S: Final = 60
_MEMORY_BYTES_MAX: Final = 512 << 20

_turns: WeakValueDictionary[asyncio.AbstractEventLoop, asyncio.Lock] = WeakValueDictionary()
"""A node has one child at a time."""


async def parse_sent(content: bytes) -> Document:
    """Raises UnreadableError."""
    if len(content) > DEFINITIONS_BYTES_MAX:
        raise UnreadableError(TOO_LARGE)
    if len(content) <= _SMALL_JSON_BYTES and content.startswith(b"{"):
        return parse_document(content)
    turn = _turns.setdefault(asyncio.get_running_loop(), asyncio.Lock())
    async with turn:
        pickles = await _run_child(content)
    return await slices.run(_load(pickles))


async def _run_child(content: bytes) -> bytes:
    try:
        # uvloop would start it by a fork, which stalls a large node; `subprocess` uses vfork.
        child: subprocess.Popen[bytes] = subprocess.Popen(  # noqa: ASYNC220
            [sys.executable, "-P", "-m", __name__],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            env=os.environ | {"PYTHONPATH": os.pathsep.join(filter(None, sys.path))},
            **DETACHED,
        )
    except OSError as error:
        raise UnreadableError(f"the node cannot start a process to read the file: {error.strerror}") from None
    try:
        with suppress(TimeoutError):
            async with asyncio.timeout(_TIME_MAX_S):
                pickles, _ = await asyncio.to_thread(child.communicate, content)
            if child.returncode == 0:
                return pickles
    finally:
        child.kill()  # which also ends the thread
    raise UnreadableError(
        f"the file cannot be read within {_TIME_MAX_S} s and {_MEMORY_BYTES_MAX >> 20} MiB of memory:"
        " import it in parts, or as JSON"
    )


def _load(pickles: bytes) -> slices.Steps[Document]:
    document: Document = {}
    stream = io.BytesIO(pickles)
    while stream.tell() < len(pickles):
        part = pickle.load(stream)
        if isinstance(part, UnreadableError):
            raise part
        name, value, entry_count = part
        document[name] = value
        for _ in range(entry_count):
            value.append(pickle.load(stream))
            yield
        yield
    return document


def _main() -> None:
    with suppress(ImportError):
        import resource

        # The child limits its own time, because the node may die meanwhile.
        for kind, most in (resource.RLIMIT_DATA, _MEMORY_BYTES_MAX), (resource.RLIMIT_CPU, _TIME_MAX_S):
            with suppress(ValueError, OSError):  # The system refuses this limit, or it is lower already.
                resource.setrlimit(kind, (most, most))
    gc.disable()  # It would search a large document again and again, and find nothing.
    out = sys.stdout.buffer
    try:
        document = parse_document(sys.stdin.buffer.read())
    except UnreadableError as error:
        pickle.dump(error, out)
        return
    for name, section in document.items():
        value, entries = ([], section) if isinstance(section, list) else (section, [])
        pickle.dump((name, value, len(entries)), out)
        for entry in entries:
            pickle.dump(entry, out)


if __name__ == "__main__":
    _main()
