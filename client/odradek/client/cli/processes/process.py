"""One handler process, as its parent sees it.

It is a new interpreter, because gRPC does not survive a fork. It has a process group of its own, so that Ctrl-C does
not reach what its handlers have started, and all of that can be killed with it.
"""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from functools import partial
from typing import Final

from odradek.client.cli.processes import child
from odradek.client.cli.processes.channel import ChildSetup, HandlerJob, HandlerReport, framed, receive
from odradek.client.cli.processes.launching import ChildProcess

_EXIT_S: Final = 15.0
"""How long a process may take to close what the program has opened."""


class ProcessDiedError(Exception):
    """A handler process has ended while it loaded the program or handled a record."""


class HandlerProcess:
    """Gives jobs to a child process. `ended` says how it has ended."""

    def __init__(
        self, process: ChildProcess, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        self._process = process
        self._reader = reader
        self._writer = writer
        self.has_worked = False
        self.is_idle = False
        self.ended = asyncio.create_task(self._watch())

    async def load(self, setup: ChildSetup) -> None:
        """Wait until the process has loaded the program. Raises ProcessDiedError."""
        self._writer.write(framed(setup))
        try:
            await receive(self._reader)
        except (EOFError, ConnectionError):
            raise ProcessDiedError(await self._end(_EXIT_S)) from None
        self.is_idle = True

    async def call(self, job: HandlerJob, timeout_ms: int | None) -> HandlerReport | None:
        """Run a job. Returns None if the process ended before it began. Raises ProcessDiedError or TimeoutError."""
        has_begun = self.is_idle = False
        try:
            async with asyncio.timeout(None if timeout_ms is None else timeout_ms / 1000):
                self._writer.write(framed(job))
                await receive(self._reader)
                has_begun = self.has_worked = True
                report: HandlerReport = await receive(self._reader)
        except TimeoutError:
            await self._end(0)
            text = f"exceeded attempt_timeout_ms={timeout_ms}, so the handler's process was killed"
            raise TimeoutError(text) from None
        except (EOFError, ConnectionError):
            how = await self._end(_EXIT_S)
            if has_begun:
                raise ProcessDiedError(how) from None
            return None
        self.is_idle = True
        return report

    async def close(self) -> None:
        """Let an idle process exit, and kill one that is not."""
        self._writer.close()
        await self._end(_EXIT_S if self.is_idle else 0)

    async def _end(self, patience_s: float) -> str:
        await asyncio.wait([self.ended], timeout=patience_s)
        if not self.ended.done():
            self._process.kill()
        return await asyncio.shield(self.ended)

    async def _watch(self) -> str:
        code = await self._process.wait()
        self._process.kill()
        if code >= 0:
            return f"exit code {code} of handler process {self._process.pid}"
        names = {one.value: f" ({one.name})" for one in signal.Signals}
        return f"signal {-code}{names.get(-code, '')} killed handler process {self._process.pid}"


class ProcessLauncher:
    """Starts processes in the directory and environment of its creation, which loading the program may change."""

    def __init__(self) -> None:
        self._directory, self._environment, self._path = os.getcwd(), dict(os.environ), list(sys.path)

    @asynccontextmanager
    async def launched(self, number: int) -> AsyncIterator[HandlerProcess]:
        """Run a process for the duration of a block. Raises OSError."""
        code = f"import sys; sys.path[:] = sys.argv[1:]; from {child.__name__} import main; main()"
        flags = subprocess._args_from_interpreter_flags()  # type: ignore[attr-defined]
        popen = partial(
            subprocess.Popen,
            [sys.executable, *flags, "-c", code, *self._path],
            cwd=self._directory,
            env={**self._environment, "ODRADEK_WORKER_PROCESS": str(number)},
        )
        with ExitStack() as held:
            started = ChildProcess(popen, held)
            channel = await started.start()
            reader, writer = await asyncio.open_connection(sock=channel)
            held.callback(writer.transport.abort)
            process = HandlerProcess(started, reader, writer)
            try:
                yield process
            finally:
                await process.close()
