"""Loads the MODULE:NAME of `odradek worker`, in its main process and in each handler process."""

from __future__ import annotations

import inspect
import io
import logging
import os
import signal
import sys
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from pathlib import Path
from typing import Any, Final

from odradek.client.cli import exits
from odradek.client.cli.connecting.worker_defaults import WorkerDefaults
from odradek.client.cli.worker_django import (
    django_hint,
    import_with_django,
    keep_worker_logging,
    set_up_django,
)
from odradek.client.patterns.service import Service
from odradek.client.patterns.worker.handlers import result_of

STOP_SIGNALS: Final = [one for one in signal.Signals if one.name in ("SIGTERM", "SIGINT", "SIGBREAK")]
"""The signals that stop a worker. The last is Windows' Ctrl-Break, which one program can send to another."""
_LOG_FORMAT: Final = "%(asctime)s %(levelname)s %(message)s"


def load_target(target: str, defaults: WorkerDefaults, log_level: str) -> Any:
    """Set up output and the default cluster, import the module, and return what has the name. Raises CommandError."""
    # Unbuffered, a log line can land inside a handler's `print`. Buffered, a container's log would stay empty.
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True, write_through=False)
    defaults.install()
    with django_hint():
        found = _find(target)
    logging.basicConfig(level=log_level.upper(), format=_LOG_FORMAT)
    keep_worker_logging(log_level.upper(), _LOG_FORMAT)
    return found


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
    found = getattr(loaded, name)
    set_up_django(loaded, found)
    return found


def _is_service(value: object) -> bool:
    return all(hasattr(type(value), method) for method in ("run", "ready", "stop"))


async def services_of(target: str, found: Any, stack: AsyncExitStack) -> list[Service]:
    """Return the services of a target, calling it if it is a function. Raises CommandError."""
    if callable(found) and not _is_service(found):
        try:
            inspect.signature(found).bind()
        except TypeError:
            raise exits.usage(f"{target} takes arguments: name the WorkQueue, not its handler") from None
        with django_hint():
            found = await result_of(found())
    if isinstance(found, AbstractAsyncContextManager) and not _is_service(found):
        found = await stack.enter_async_context(found)
    services = list(found) if isinstance(found, list | tuple) else [found]
    if not services or not all(map(_is_service, services)):
        raise exits.usage(
            f"{target} gives {found!r:.80}: expected a service such as a WorkQueue, or a list of them"
        )
    return services
