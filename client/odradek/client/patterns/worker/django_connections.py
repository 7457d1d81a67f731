"""The built-in middleware that treats a handler's call as Django treats a request. Only programs with Django import it.

Before and after the call, it closes the database connections that are broken or older than CONN_MAX_AGE. It also has
Django check the others before their next use, as with CONN_HEALTH_CHECKS. Otherwise each thread and each connection of
a pool would fail one attempt after a restart of the database, and one message could meet enough of those to become a
dead letter.

Connections belong to threads. Those of all `async def` handlers are in the one thread of asgiref's `sync_to_async`.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Any

from asgiref.sync import sync_to_async
from django.db import Error, connections

log = logging.getLogger(__name__)

_async_calls: set[DjangoConnections] = set()
"""The calls that share the connections of asgiref's thread."""


class DjangoConnections:
    """Surrounds one call of a plain or an async handler."""

    def __init__(self, _message: object) -> None:
        pass

    def __enter__(self) -> None:
        _close_old_connections(is_shared=False)

    def __exit__(self, *_: object) -> None:
        _close_old_connections(is_shared=False)

    async def __aenter__(self) -> None:
        await sync_to_async(self._close_in_shared_thread)()
        _async_calls.add(self)

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        _async_calls.remove(self)
        # The last call closes for all. Behind the query of another, a finished call could time out and be repeated.
        # A call that has timed out must not wait for its own query either.
        if not _async_calls and not isinstance(error, asyncio.CancelledError | GeneratorExit):
            await sync_to_async(self._close_in_shared_thread)()

    def _close_in_shared_thread(self) -> None:
        _close_old_connections(is_shared=bool(_async_calls))


def _close_old_connections(is_shared: bool) -> None:
    for settings in connections.settings.values():
        # Only a pool needs the setting, which also affects the requests of a web server in this process.
        if settings["OPTIONS"].get("pool"):
            settings["CONN_HEALTH_CHECKS"] = True
    for connection in connections.all(initialized_only=True):
        if connection.in_atomic_block:  # the caller's, as in a TestCase
            continue
        connection.queries_log.clear()
        try:
            _close_if_old(connection, is_shared)
        except Error as error:  # it must not fail a handler that has done its work
            log.debug("closing the connection to database %s failed: %r", connection.alias, error)


def _close_if_old(connection: Any, is_shared: bool) -> None:
    """Close a connection that is broken, or old. A shared one may have another call's cursor, as of `aiterator`."""
    if connection.connection is None:
        return
    connection.health_check_enabled = True
    connection.health_check_done = False
    pool = getattr(connection, "pool", None)
    # Django checks a pool's connection only when it takes it, and a shared one may stay out for long.
    is_suspect = connection.errors_occurred or (is_shared and pool is not None)
    if is_suspect and not connection.is_usable():
        connection.close()
        if pool is not None:
            pool.check()  # its idle connections are probably broken too
    elif not is_shared:
        connection.close_if_unusable_or_obsolete()
