"""`odradek worker MODULE:NAME`: run services of `odradek.client.patterns` until a signal stops them."""

from __future__ import annotations

import argparse
import os
import signal
from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack, suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from odradek.client.cli import exits
from odradek.client.cli.parsing import CommandParser, add_cluster_options
from odradek.client.cli.running import report
from odradek.client.cli.worker_health.probe import HealthAddress, check_health, health_address

if TYPE_CHECKING:
    from odradek.client.cli.worker_target import LoadedTarget
    from odradek.client.patterns.service import Service

_PROCESSES_MAX: Final = 1_000
_EXIT_S: Final = 10.0
_GOODBYE_S: Final = 0.5
"""After a second signal, the services have so long to give their messages back."""
_EPILOG: Final = f"""examples:
  odradek worker mails:worker              worker = WorkQueue(...) in mails.py
  odradek worker shop.tasks:make_workers
  odradek worker images:worker --processes 8
  odradek worker mails:worker --health :8080
  odradek worker --check-health :8080      as the health check of that worker's container

A service is an object of the Python client, such as a WorkQueue, that calls your function (the
handler) for each message. NAME is a service, a list of services, or a function without arguments
that returns either. The function may be async, or an async context manager.

If your code gives a service no cluster address, the service connects with this command's address
and credentials. Addresses and credentials in your code override the command's options. If your code
names a different address, the command's credentials are not sent to that address.
A Producer, Consumer, QueueConsumer or Admin without an address uses the command's address and
credentials too. If you give such a client an address, also give it credentials.

The first SIGTERM or Ctrl-C lets the running handlers finish. A second signal exits immediately, and
unfinished messages are redelivered. A worker waits for a node however long the cluster is down,
also at its start. It exits with an error if its login or TLS fails, or if the address is that of
another kind of listener. Windows has no SIGTERM: there, Ctrl-Break acts like Ctrl-C.

With --processes, a handler that crashes or exceeds the WorkQueue's time limit (attempt_timeout_ms)
fails only its own message. The worker then replaces that handler's process. Each process imports
the module separately. In a child process, the variable ODRADEK_WORKER_PROCESS holds the child's
number, starting at 1.

{exits.EXPLANATION}"""


def fill(parser: CommandParser) -> None:
    parser.epilog = _EPILOG
    parser.add_argument(
        "target",
        nargs="?",
        metavar="MODULE:NAME",
        help="the Python module, and the name of the worker in it; the current directory is searched too",
    )
    parser.add_argument(
        "--processes",
        type=_process_count,
        metavar="N",
        help="handle a queue's messages in N child processes, each with one message at a time;"
        " overrides the `concurrency` argument of WorkQueue",
    )
    parser.add_argument(
        "--health",
        type=health_address,
        metavar="[HOST]:PORT",
        help="answer GET /health at this address, with 200 if the worker can receive and otherwise with 503;"
        " without HOST, on every address of this machine",
    )
    parser.add_argument(
        "--check-health",
        type=health_address,
        metavar="[HOST]:PORT",
        help="run no worker, but ask the one with this --health address, and exit with 0 or 1",
    )
    parser.add_argument(
        "--log-level",
        choices=("debug", "info", "warning", "error"),
        default="info",
        help="the lowest severity to log, unless the module configures logging itself; default: info",
    )
    add_cluster_options(parser)
    parser.set_defaults(run=_run)


def _process_count(text: str) -> int:
    if not text.isdecimal() or not 1 <= int(text) <= _PROCESSES_MAX:
        raise argparse.ArgumentTypeError(f"expected a number from 1 to {_PROCESSES_MAX}, not {text!r}")
    return int(text)


def _run(options: argparse.Namespace) -> int:
    try:
        if (options.target is None) == (options.check_health is None):
            raise exits.usage("name a worker as MODULE:NAME, or pass --check-health without one")
        if options.check_health:
            check_health(options.check_health)
            return exits.OK
    except exits.CommandError as error:
        return report(error)
    return _run_worker(options)


def _run_worker(options: argparse.Namespace) -> int:
    """Run the worker. An error of the user's code gets its traceback, where `guarded` would call it our bug."""
    import traceback

    from odradek.client.errors import OdradekError
    from odradek.client.patterns.worker.handlers import abandoned
    from odradek.client.patterns.worker.refusal import WrongQueueError

    code = exits.OK
    try:
        _load_and_serve(options)
    except KeyboardInterrupt:
        code = exits.INTERRUPTED
    except (exits.CommandError, OdradekError) as error:
        code = report(error)
    except WrongQueueError as error:
        code = report(exits.CommandError(str(error), exits.FAILED))
    except Exception:
        traceback.print_exc()
        code = exits.FAILED
    if abandoned:  # Python's exit waits for the threads and processes that a hung handler has started
        _exit_within(_EXIT_S, code)
    return code


def _exit_within(seconds: float, code: int) -> None:
    import threading

    timer = threading.Timer(seconds, os._exit, [code])
    timer.daemon = True
    timer.start()


def _load_and_serve(options: argparse.Namespace) -> None:
    from odradek.client.cli.connecting.worker_defaults import WorkerDefaults
    from odradek.client.cli.worker_target import load_target
    from odradek.client.runtime.forking import disable_grpc_fork_handlers

    defaults = WorkerDefaults(options)
    load = partial(load_target, options.target, defaults, options.log_level)
    place: Callable[[list[Service]], list[Service]] = list
    if options.processes:
        from odradek.client.cli.processes.pool import in_processes
        from odradek.client.cli.processes.process import ProcessLauncher

        place = partial(in_processes, options.target, load, ProcessLauncher(), options.processes)

    def check_and_place(services: list[Service]) -> list[Service]:
        defaults.check_cluster_is_used()
        return place(services)

    disable_grpc_fork_handlers()  # another library of the program may open the first channel
    _run_to_the_end(_serve(load(), check_and_place, options.health))


def _run_to_the_end(serving: Coroutine[Any, Any, None]) -> None:
    """Run like `asyncio.run`. A handler's `sys.exit` ends the loop in each task that it passes, so start the loop again
    until the services have closed their clients."""
    import asyncio

    with asyncio.Runner() as runner:
        task = runner.get_loop().create_task(serving)
        while not task.done():
            with suppress(SystemExit):
                runner.get_loop().run_until_complete(asyncio.wait([task]))
        task.result()


async def _serve(
    target: LoadedTarget, place: Callable[[list[Service]], list[Service]], address: HealthAddress | None
) -> None:
    import asyncio
    import logging

    from odradek.client import tracing
    from odradek.client.cli.worker_health.listener import Stage, WorkerHealth
    from odradek.client.cli.worker_target import STOP_SIGNALS, services_of
    from odradek.client.patterns.service import first_of

    log, loop = logging.getLogger(__name__), asyncio.get_running_loop()
    is_stopping, exit_code = False, 0
    tasks: list[asyncio.Task[None]] = []
    health = WorkerHealth()

    def stop() -> None:
        log.info("stopping when the running handlers have finished; a second signal exits at once")
        health.stage = Stage.STOPPING
        for service in services:
            service.stop()

    # Not a handler of the loop: the second signal must work while a handler blocks the loop.
    def on_signal(number: int, _: object) -> None:
        nonlocal is_stopping, exit_code
        if is_stopping:
            if exit_code or all(task.done() for task in tasks):
                os._exit(128 + number)
            _exit_within(_GOODBYE_S, exit_code := 128 + number)
            if hasattr(signal, "SIGALRM"):
                # A regular expression keeps the GIL from the timer's thread, but lets signal handlers run.
                signal.signal(signal.SIGALRM, lambda *_: os._exit(exit_code))
                signal.setitimer(signal.ITIMER_REAL, _GOODBYE_S)
            for task in tasks:
                loop.call_soon_threadsafe(task.cancel)
        elif not loop.is_closed():
            loop.call_soon_threadsafe(stop)
        is_stopping = True

    async def tell_ready() -> None:
        for service in services:
            await service.ready()
        if not is_stopping and not any(task.done() for task in tasks):
            log.info("%s is running", target.name)
            health.stage = Stage.RUNNING

    async with AsyncExitStack() as stack:
        if address is not None:
            await stack.enter_async_context(health.listening(address))
        services = place(await services_of(target, stack))
        health.services = services
        for number in STOP_SIGNALS:
            # The loop's own registration wakes it, whichever thread the kernel gives the signal to. Windows' default
            # loop takes no registrations, and wakes at every signal.
            with suppress(NotImplementedError):
                loop.add_signal_handler(number, lambda: None)
            signal.signal(number, on_signal)
        stack.callback(asyncio.create_task(tell_ready()).cancel)
        try:
            async with asyncio.TaskGroup() as group:
                tasks += [group.create_task(service.run()) for service in services]
        except BaseExceptionGroup as failed:
            error = first_of(failed)
            raise error from error.__cause__
        finally:
            if exit_code:
                tracing.flush(_GOODBYE_S)
                os._exit(exit_code)  # an ordinary exit would wait for the threads of plain functions
