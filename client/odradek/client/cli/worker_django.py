"""Sets Django up for `odradek worker`, if DJANGO_SETTINGS_MODULE is set.

The program comes first: it may call `django.setup()` itself, after preparing what the settings read, such as a `.env`
file. An earlier setup would silently give it other settings. A module that needs the setup and does not make it fails
at its first model, and is imported again after the setup.
"""

from __future__ import annotations

import inspect
import logging
import os
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib import import_module
from types import ModuleType
from typing import Final

from odradek.client.cli import exits
from odradek.client.cli.main import complain
from odradek.client.patterns.worker.handlers import error_text

_VARIABLE: Final = "DJANGO_SETTINGS_MODULE"


def import_with_django(name: str) -> ModuleType:
    """Import a module. If that fails without Django's setup, make the setup and repeat it. Raises CommandError if the
    module needs a setup that fails."""
    try:
        return import_module(name)
    except Exception as error:
        if not _is_setup_due():
            raise
        first_error = error
    if (failure := _set_up()) is not None:
        is_cause = _is_for_lack_of_setup(first_error) or error_text(first_error) == error_text(failure)
        raise _refusal(failure) if is_cause else first_error
    with _keeping_loggers():  # the module may repeat the setup
        return import_module(name)


def set_up_django(module: ModuleType, target: object) -> None:
    """Make the setup, unless the imported module has made it or its target will. Raises CommandError if it fails for a
    module that uses Django."""
    if not _is_setup_due() or _calls_setup(target):
        return
    if (failure := _set_up()) is None:
        return
    if _uses_django(module):
        raise _refusal(failure)
    complain(f"continuing without Django: {_explanation(failure)}")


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


def _calls_setup(target: object) -> bool:
    """Return whether the target is a function that has `django.setup()`, or names a function or module that has it."""
    function = inspect.unwrap(target) if inspect.isfunction(target) else None
    if not inspect.isfunction(function):
        return False
    scope = function.__globals__
    named = [scope[name] for name in function.__code__.co_names if name in scope]
    for one in (function, *named):
        with suppress(TypeError, OSError):  # it has no source
            if "django.setup(" in inspect.getsource(one):
                return True
    return False


def _is_setup_due() -> bool:
    """Return whether the environment asks for a setup, and none has begun."""
    registry = sys.modules.get("django.apps.registry")
    has_begun = registry is not None and (registry.apps.ready or registry.apps.loading)
    return bool(os.environ.get(_VARIABLE)) and not has_begun


def _set_up() -> Exception | None:
    """Call `django.setup()`, and return its error."""
    try:
        import django

        with _keeping_loggers():
            django.setup()
    except Exception as error:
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
    """Keep the loggers of the imported modules, which Django's LOGGING disables by default."""
    enabled = [logger for logger in _loggers() if not logger.disabled]
    yield
    for logger in enabled:
        logger.disabled = False
