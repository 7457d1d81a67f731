"""Calls `django.setup()` for `odradek worker`, if DJANGO_SETTINGS_MODULE is set and the program does not call it.

The program comes first, because it may prepare what the settings read, such as a `.env` file. An earlier setup would
silently give it other settings. So the worker makes the setup when loading the program fails, and then repeats that
step, or else when the program has given its services.
"""

from __future__ import annotations

import gc
import os
import sys
import traceback
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from importlib import import_module
from types import ModuleType
from typing import Any, Final

from odradek.client.cli import exits
from odradek.client.cli.output.printing import complain
from odradek.client.cli.worker_django.failed_import import forget_dependents
from odradek.client.cli.worker_django.loggers import keeping_loggers
from odradek.client.patterns.worker.handlers import error_text

_VARIABLE: Final = "DJANGO_SETTINGS_MODULE"
_ALLOW_QUERIES_ON_LOOP: Final = "DJANGO_ALLOW_ASYNC_UNSAFE"


def import_with_django(name: str) -> ModuleType:
    """Import a module, if necessary again after the setup. Raises CommandError if it needs a setup that fails."""
    with _set_up_at_failure():
        return import_module(name)
    with _second_try():
        return import_module(name)


async def call_with_django(function: Callable[[], Awaitable[Any]]) -> Any:
    """Call a function, if necessary again after the setup. Raises CommandError if it needs a setup that fails."""
    with _set_up_at_failure():
        return await function()
    with _second_try():
        return await function()


def set_up_if_due() -> None:
    """Make the setup for a program that has loaded without it. Raises CommandError if it fails for one with Django."""
    uses_django = "django.conf" in sys.modules
    if not _is_due() or (failure := _set_up()) is None:
        return
    if uses_django:
        raise _refusal(failure)
    complain(f"continuing without Django: {_explanation(failure)}")


def is_set_up() -> bool:
    registry = sys.modules.get("django.apps.registry")
    return registry is not None and bool(registry.apps.ready)


def _is_due() -> bool:
    """Return whether the environment asks for a setup, and none has begun."""
    registry = sys.modules.get("django.apps.registry")
    has_begun = registry is not None and (registry.apps.ready or registry.apps.loading)
    return bool(os.environ.get(_VARIABLE)) and not has_begun


@contextmanager
def _set_up_at_failure() -> Iterator[None]:
    """Make the setup and suppress the error, if the block fails while the setup is due.

    Any error counts: the settings may extend `sys.path`, and a cycle of imports may work only from the models' end.
    """
    earlier = set(sys.modules)
    try:
        yield
    except Exception as error:
        if not _is_due():
            if _is_for_lack_of_setup(error) and not is_set_up():
                error.add_note(
                    f"odradek: to have Django set up first, start the worker with {_VARIABLE}=mysite.settings"
                )
            raise
        forget_dependents(error, earlier)
        if (failure := _set_up()) is None:
            return
        if _is_for_lack_of_setup(error) or error_text(error) == error_text(failure):
            raise _refusal(failure) from None
        raise


def _second_try() -> AbstractContextManager[None]:
    gc.collect()  # Django's signals would call the receivers of a failed module too, until they are collected
    return keeping_loggers()  # the program may repeat the setup


def _set_up() -> Exception | None:
    """Call `django.setup()`, and return its error."""
    # After a program's function, this runs on the event loop, where Django would refuse a query of `AppConfig.ready`.
    was_allowed = _ALLOW_QUERIES_ON_LOOP in os.environ
    os.environ.setdefault(_ALLOW_QUERIES_ON_LOOP, "1")
    try:
        with keeping_loggers():
            import_module("django").setup()
    except Exception as error:
        return error
    finally:
        if not was_allowed:
            del os.environ[_ALLOW_QUERIES_ON_LOOP]
    return None


def _is_for_lack_of_setup(error: Exception) -> bool:
    errors = sys.modules.get("django.core.exceptions")
    return errors is not None and isinstance(error, errors.AppRegistryNotReady | errors.ImproperlyConfigured)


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
