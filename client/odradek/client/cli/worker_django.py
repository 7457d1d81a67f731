"""Sets Django up for `odradek worker`, if DJANGO_SETTINGS_MODULE is set.

A module that calls `django.setup()` at its top level is left to do so, because it may first prepare what the settings
read, such as a `.env` file. A setup that fails is not yet an error: the program may not use Django, or may extend
`sys.path` and call the setup somewhere else.
"""

from __future__ import annotations

import ast
import logging
import os
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from importlib.machinery import PathFinder, SourceFileLoader
from types import ModuleType
from typing import Final

from odradek.client.cli import exits
from odradek.client.cli.main import complain
from odradek.client.patterns.worker.handlers import error_text

_VARIABLE: Final = "DJANGO_SETTINGS_MODULE"


def import_with_django(name: str) -> ModuleType:
    """Set Django up if the environment asks for it, and import a module. Raises CommandError if the module needs a
    setup that fails."""
    if not os.environ.get(_VARIABLE) or _calls_setup(name):
        return import_module(name)
    failure = _set_up()
    if failure is None:
        with _keeping_loggers():  # a second setup would disable those of the applications
            return import_module(name)
    try:
        module = import_module(name)
    except Exception as error:
        if _is_for_lack_of_setup(error) or error_text(error) == error_text(failure):
            raise _refusal(failure) from None
        raise
    failure = _set_up()
    if failure is not None and _uses_django(module):
        raise _refusal(failure)
    if failure is not None:
        complain(f"continuing without Django: {_explanation(failure)}")
    return module


@contextmanager
def django_hint() -> Iterator[None]:
    """Add advice to an error that the program gets because Django is not set up."""
    try:
        yield
    except Exception as error:
        if _is_for_lack_of_setup(error) and not _is_set_up():
            error.add_note(
                f"odradek: to have Django set up first, start the worker with {_VARIABLE}=mysite.settings"
            )
        raise


def keep_worker_logging(level: str, line_format: str) -> None:
    """Keep the worker's log if Django's LOGGING has disabled it, or has no place for it. LOGGING may configure the
    logger `odradek`."""
    if not _is_set_up() or not sys.modules["django.conf"].settings.LOGGING:
        return
    for logger in _loggers():
        if logger.name.partition(".")[0] == "odradek":
            logger.disabled = False
    ours = logging.getLogger("odradek")
    if ours.handlers or ours.level != logging.NOTSET:
        return
    ours.setLevel(level)
    sample = ours.makeRecord(ours.name, logging.ERROR, __file__, 0, "", (), None)
    streams = [one for one in logging.root.handlers if isinstance(one, logging.StreamHandler)]
    if not any(one.filter(sample) for one in streams):
        handler = logging.StreamHandler()
        handler.setFormatter(logging.Formatter(line_format))
        ours.addHandler(handler)


def _calls_setup(name: str) -> bool:
    """Return whether a module has the statement `django.setup()` at its top level, without importing any package."""
    path = sys.path
    for part in name.split("."):
        spec = PathFinder.find_spec(part, path)
        if spec is None:
            return False
        path = list(spec.submodule_search_locations or ())
    if spec is None or not isinstance(spec.loader, SourceFileLoader):
        return False
    statements = ast.parse(spec.loader.get_source(spec.name) or "", spec.loader.path).body
    return any(
        isinstance(one, ast.Expr) and ast.unparse(one).startswith("django.setup(") for one in statements
    )


def _set_up() -> Exception | None:
    """Call `django.setup()` unless that is done, and return its error."""
    if _is_set_up():
        return None
    try:
        import django

        django.setup()
    except Exception as error:
        if (registry := sys.modules.get("django.apps.registry")) is not None:
            # Django would refuse another setup as a reentrant call.
            registry.apps.loading = False
            registry.apps.app_configs.clear()
        return error
    return None


def _is_set_up() -> bool:
    registry = sys.modules.get("django.apps.registry")
    return registry is not None and bool(registry.apps.ready)


def _is_for_lack_of_setup(error: Exception) -> bool:
    errors = sys.modules.get("django.core.exceptions")
    return errors is not None and isinstance(error, errors.AppRegistryNotReady | errors.ImproperlyConfigured)


def _uses_django(module: ModuleType) -> bool:
    """Return whether a module has imported a part of Django, such as `django.db.connection`."""
    values = vars(module).values()
    origins = (one.__name__ if type(one) is ModuleType else type(one).__module__ for one in values)
    return any(origin.startswith("django.") for origin in origins)


def _refusal(failure: Exception) -> exits.CommandError:
    if not _is_missing(failure):
        traceback.print_exception(failure)
    return exits.CommandError(_explanation(failure), exits.FAILED)


def _is_missing(failure: Exception) -> bool:
    """Return whether Django or the settings do not exist, as opposed to something that they import."""
    if not isinstance(failure, ModuleNotFoundError):
        return False
    return failure.name == "django" or f"{os.environ.get(_VARIABLE)}.".startswith(f"{failure.name}.")


def _explanation(failure: Exception) -> str:
    setting = f"{_VARIABLE} is {os.environ.get(_VARIABLE)}"
    if not _is_missing(failure):
        return f"{setting}, and django.setup() raised {error_text(failure)}"
    if getattr(failure, "name", None) == "django":
        return f"{setting}, but Django is not installed for {sys.executable}"
    return f"{setting}, but there is no such module in {os.getcwd()} or among the installed packages"


def _loggers() -> list[logging.Logger]:
    return [one for one in list(logging.root.manager.loggerDict.values()) if isinstance(one, logging.Logger)]


@contextmanager
def _keeping_loggers() -> Iterator[None]:
    enabled = [logger for logger in _loggers() if not logger.disabled]
    yield
    for logger in enabled:
        logger.disabled = False
