"""Child processes for work on schemas, which may take long, use much memory or crash in a library.

Only what the work itself causes is a verdict on the schema: its CPU time, its memory, or a crash. How long it takes on
the clock depends on the machine's load, so a child that is slow, stuck or killed gives `WorkerUnavailableError`."""

import asyncio
import faulthandler
import os
import pickle
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from typing import IO, Any, TypeVar, cast

from odradek.common.windows import DETACHED
from odradek.proto.schemas import formats
from odradek.proto.schemas.schema import FORMATS, SchemaError, WorkerUnavailableError

T = TypeVar("T")

CPU_LIMIT_S = 10.0
WAIT_LIMIT_S = 30.0
IDLE_S = 60.0
MAX_CHILDREN = 2  # of each pool
QUICK_BYTES = 128 << 10
MAX_MEMORY_BYTES = 512 << 20
MAX_ERROR_LENGTH = 2000
_SIZE_BYTES = 4
_CPU_CHECK_S = 0.1
_OUT_OF_CPU = -signal.SIGPROF if hasattr(signal, "setitimer") else 75
"""The return code of a child that has used up its CPU time."""
_CRASHES = {
    -getattr(signal, name)
    for name in ("SIGABRT", "SIGBUS", "SIGFPE", "SIGILL", "SIGSEGV")
    if hasattr(signal, name)
}
_FIRST_CRASH_ON_WINDOWS = 0xC0000000


class SchemaWorker:
    """Runs functions in children, which start when they are needed, and end when idle or with this process."""

    def __init__(self) -> None:
        self._quick, self._slow = {one: _ProcessPool(1) for one in FORMATS}, _ProcessPool(MAX_CHILDREN)

    async def run(self, function: Callable[..., T], *arguments: Any) -> T:
        """Calls a function of a module, with arguments that can be pickled.

        Raises SchemaError if the function fails or exceeds a limit, and WorkerUnavailableError."""
        request = pickle.dumps((CPU_LIMIT_S, WAIT_LIMIT_S, function, arguments))
        is_quick = len(request) <= QUICK_BYTES and function in (formats.identity, formats.render)
        result = await (self._quick.get(arguments[0].format, self._slow) if is_quick else self._slow).call(
            request
        )
        if isinstance(result, SchemaError | WorkerUnavailableError):
            raise result
        return cast(T, result)

    def close(self) -> None:
        for pool in *self._quick.values(), self._slow:
            pool.close()


class _ProcessPool:
    """The children for one kind of work. Look-ups have their own, so that no comparison or large schema delays them."""

    def __init__(self, children: int) -> None:
        self._turns = asyncio.Semaphore(children)
        self._idle: dict[_SchemaProcess, asyncio.TimerHandle] = {}
        self._closed = False

    async def call(self, request: bytes) -> Any:
        async with self._turns:
            child = self._take()
            try:
                result = await child.call(request)
            except BaseException:
                child.end()
                raise
            self._idle[child] = asyncio.get_running_loop().call_later(IDLE_S, self._retire, child)
            if self._closed:
                self._retire(child)
        return result

    def close(self) -> None:
        self._closed = True
        for child in list(self._idle):
            self._retire(child)

    def _take(self) -> "_SchemaProcess":
        while self._idle:
            child, timer = self._idle.popitem()
            timer.cancel()
            if child.process.poll() is None:
                return child
            child.end()
        try:
            return _SchemaProcess()
        except OSError as error:
            raise WorkerUnavailableError(f"no process could be started ({error})") from None

    def _retire(self, child: "_SchemaProcess") -> None:
        self._idle.pop(child).cancel()
        child.end()


class _SchemaProcess:
    """One child. uvloop would start it by a fork, which stalls a large node; `subprocess` uses vfork.

    A thread talks to it, because on Windows no event loop can wait for its pipes."""

    def __init__(self) -> None:
        self.process = subprocess.Popen(
            [sys.executable, "-P", "-m", __name__],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=os.environ | {"PYTHONPATH": os.pathsep.join(filter(None, sys.path))},
            **DETACHED,
        )
        self._requests = cast(IO[bytes], self.process.stdin)
        self._answers = cast(IO[bytes], self.process.stdout)
        self._thread = ThreadPoolExecutor(1, "schema-process")

    async def call(self, request: bytes) -> Any:
        try:
            async with asyncio.timeout(WAIT_LIMIT_S):
                answer = await asyncio.wrap_future(self._thread.submit(self._exchange, request))
        except WorkerUnavailableError:
            raise
        except TimeoutError:
            raise WorkerUnavailableError(f"the machine is too busy to do it in {WAIT_LIMIT_S:g} s") from None
        return pickle.loads(answer)

    def end(self) -> None:
        self.process.kill()
        with suppress(RuntimeError):  # Python is exiting
            self._thread.submit(self._close)
        self._thread.shutdown(wait=False)

    def _exchange(self, request: bytes) -> bytes:
        try:
            self._requests.write(request)
            self._requests.flush()
            return self._read(int.from_bytes(self._read(_SIZE_BYTES)))
        except (OSError, EOFError):
            raise _why_ended(self.process.wait()) from None

    def _read(self, size: int) -> bytes:
        data = self._answers.read(size)
        if len(data) < size:
            raise EOFError
        return data

    def _close(self) -> None:
        with suppress(OSError):  # a part of a request is unwritten
            self._requests.close()
        self._answers.close()
        self.process.wait()


def _why_ended(code: int) -> SchemaError | WorkerUnavailableError:
    """Return the error for a child that has ended with this return code, and without an answer."""
    if code == _OUT_OF_CPU:
        return SchemaError(f"The schema is too complex: it took more than {CPU_LIMIT_S:g} s of CPU time")
    if code in _CRASHES or code >= _FIRST_CRASH_ON_WINDOWS:
        return SchemaError("The process that worked on the schema has crashed")
    return WorkerUnavailableError(f"its process ended with the code {code}")


def _outcome(function: Callable[..., Any], arguments: tuple[Any, ...]) -> Any:
    try:
        return function(*arguments)
    except SchemaError as error:
        return type(error)(str(error)[:MAX_ERROR_LENGTH])
    except RecursionError:
        return SchemaError("The schema's types are nested too deeply")
    except MemoryError:
        return SchemaError(f"The schema is too complex: it needs more than {MAX_MEMORY_BYTES >> 20} MiB")
    except OSError as error:  # such as a full disk
        return WorkerUnavailableError(f"the system has failed ({error})"[:MAX_ERROR_LENGTH])
    except Exception as error:
        return SchemaError(f"{type(error).__name__}: {error}"[:MAX_ERROR_LENGTH])


def _limit_memory() -> None:
    with suppress(ImportError, ValueError, OSError):  # The system has no such limit, or it is lower already.
        import resource

        resource.setrlimit(resource.RLIMIT_DATA, (MAX_MEMORY_BYTES, MAX_MEMORY_BYTES))


@contextmanager
def _cpu_limit(limit_s: float) -> Iterator[None]:
    """End this process with `_OUT_OF_CPU` if the block uses more CPU time than this."""
    if hasattr(signal, "setitimer"):  # The kernel ends even a library that keeps the GIL.
        signal.signal(signal.SIGPROF, signal.SIG_DFL)
        signal.setitimer(signal.ITIMER_PROF, limit_s)
        yield
        signal.setitimer(signal.ITIMER_PROF, 0)
    else:
        is_done = threading.Event()
        threading.Thread(
            target=_watch_cpu, args=(time.process_time() + limit_s, is_done), daemon=True
        ).start()
        yield
        is_done.set()


def _watch_cpu(end_s: float, is_done: threading.Event) -> None:
    while not is_done.wait(_CPU_CHECK_S):
        if time.process_time() > end_s:
            os._exit(_OUT_OF_CPU)


def _serve() -> None:
    sys.setrecursionlimit(5000)
    _limit_memory()
    parent = os.dup(1)
    nowhere = os.open(os.devnull, os.O_WRONLY)
    os.dup2(nowhere, 1)  # What a library prints is no answer.
    with suppress(EOFError, OSError, pickle.UnpicklingError), open(parent, "wb") as answers:
        while True:
            cpu_limit_s, wait_limit_s, function, arguments = pickle.load(sys.stdin.buffer)
            # The parent may be killed meanwhile. This watchdog needs neither the GIL nor a signal.
            faulthandler.dump_traceback_later(wait_limit_s + 2, file=nowhere, exit=True)
            with _cpu_limit(cpu_limit_s):
                answer = pickle.dumps(_outcome(function, arguments))
            faulthandler.cancel_dump_traceback_later()
            answers.write(len(answer).to_bytes(_SIZE_BYTES) + answer)
            answers.flush()


if __name__ == "__main__":
    _serve()
