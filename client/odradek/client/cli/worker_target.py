"""Loads the MODULE:NAME of `odradek worker`, in its main process and in each handler process."""

from __future__ import annotations

import inspect
import io
import logging
import os
import signal
import sys
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from odradek.client.cli import exits
from odradek.client.cli.connecting.worker_defaults import WorkerDefaults
from odradek.client.cli.worker_django.loggers import keep_worker_logging
from odradek.client.cli.worker_django.setup import (
    call_with_django,
    import_with_django,
    is_set_up,
    set_up_if_due,
)
from odradek.client.patterns.service import Service
from odradek.client.patterns.worker.handlers import result_of

STOP_SIGNALS: Final = [one for one in signal.Signals if one.name in ("SIGTERM", "SIGINT", "SIGBREAK")]
"""The signals that stop a worker. The last is Windows' Ctrl-Break, which one program can send to another."""
_LOG_FORMAT: Final = "%(asctime)s %(levelname)s %(message)s"


class LoadedTarget(NamedTuple):
    """MODULE:NAME, what the module has under that name, and the level of the worker's log."""

    name: str
    found: Any
    log_level: str


def load_target(target: str, defaults: WorkerDefaults, log_level: str) -> LoadedTarget:
    """Set up output and the default cluster, import the module, and find the name. Raises CommandError."""
    # Unbuffered, a log line can land inside a handler's `print`. Buffered, a container's log would stay empty.
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True, write_through=False)
    defaults.install()
    loaded = LoadedTarget(target, _find(target), log_level.upper())
    if not _is_factory(loaded.found):
        set_up_if_due()
    logging.basicConfig(level=loaded.log_level, format=_LOG_FORMAT)
    if is_set_up():
        keep_worker_logging(loaded.log_level, _LOG_FORMAT)
    return loaded


def _find(target: str) -> Any:
    module, _, name = target.partition(":")
    if not name.isidentifier() or not all(module.split(".")) or "/" in module or "\\" in module:
        raise exits.usage(
            f"{target!r} is not MODULE:NAME: for `worker` in shop/mails.py, write shop.mails:worker"
        )
    sys.path.insert(0, os.getcwd())
    try:
        loaded = import_with_django(module)
    except ModuleNotFoundError as error:
        if not f"{module}.".startswith(f"{error.name}."):  # the module lacks something that it imports
            raise
        hint = ": leave out .py" if module.endswith(".py") else ""
        text = f"there is no module {module} in {os.getcwd()} or among the installed packages{hint}"
        raise exits.CommandError(text, exits.NOT_FOUND) from None
    if not hasattr(loaded, name):
        local, imported = Path(f"{module}.py"), Path(getattr(loaded, "__file__", None) or "")
        if local.is_file() and local.resolve() != imported.resolve():
            text = f"rename ./{local}: another module already has the name {module}"
            raise exits.CommandError(text, exits.NOT_FOUND)
        others = ", ".join(one for one, value in vars(loaded).items() if _is_service(value)) or "none"
        text = f"module {module} ({loaded.__file__}) has no {name}; its services are: {others}"
        raise exits.CommandError(text, exits.NOT_FOUND)
    return getattr(loaded, name)


def _is_service(value: object) -> bool:
    return all(hasattr(type(value), method) for method in ("run", "ready", "stop"))


def _is_factory(value: object) -> bool:
    """Return whether the services exist only after the worker has called or entered the value."""
    return (callable(value) or isinstance(value, AbstractAsyncContextManager)) and not _is_service(value)


async def services_of(target: LoadedTarget, stack: AsyncExitStack) -> list[Service]:
    """Return the services of a target, calling it if it is a function. Raises CommandError."""
    found = await _made_by(target, stack) if _is_factory(target.found) else target.found
    services = list(found) if isinstance(found, list | tuple) else [found]
    if not services or not all(map(_is_service, services)):
        raise exits.usage(
            f"{target.name} gives {found!r:.80}: expected a service such as a WorkQueue, or a list of them"
        )
    return services


async def _made_by(target: LoadedTarget, stack: AsyncExitStack) -> Any:
    if callable(target.found):
        try:
            inspect.signature(target.found).bind()
        except TypeError:
            raise exits.usage(f"{target.name} takes arguments: name the WorkQueue, not its handler") from None
    made = await call_with_django(partial(_call_and_enter, target.found, stack))
    set_up_if_due()
    if is_set_up():
        keep_worker_logging(target.log_level, _LOG_FORMAT)
    return made


async def _call_and_enter(factory: Any, stack: AsyncExitStack) -> Any:
    made = await result_of(factory()) if callable(factory) else factory
    if isinstance(made, AbstractAsyncContextManager) and not _is_service(made):
        return await stack.enter_async_context(made)
    return made
