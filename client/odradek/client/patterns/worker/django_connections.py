"""The built-in middleware that treats a handler's call as Django treats a request. Only programs with Django import it.

Before and after the call, it closes the database connections that are broken or older than CONN_MAX_AGE. It also has
Django check the others before their next use, as with CONN_HEALTH_CHECKS. Otherwise each thread and each connection of
a pool would fail one attempt after a restart of the database, and one message could meet enough of those to become a
dead letter.

Connections belong to threads. Those of all `async def` handlers are in the one thread of asgiref's `sync_to_async`.
It may be busy with another call's query, and the middleware cannot reach other threads at all, such as those of
`asyncio.to_thread`. So these connections also check themselves, at their first use after a call has begun.
"""

from __future__ import annotations

import asyncio
import logging
import sys
import threading
from functools import partial
from typing import Any

from asgiref.sync import sync_to_async
from django.db import Error, connections
from django.db.backends.signals import connection_created

log = logging.getLogger(__name__)

_async_calls: set[DjangoConnections] = set()
"""The calls that share the connections of asgiref's thread."""
_latest_call = object()
"""Stands for the call that has begun last."""
_thread = threading.local()
"""Has `runs_handlers` in the threads of plain handlers."""


class DjangoConnections:
    """Surrounds one call of a plain or an async handler."""

    def __init__(self, _message: object) -> None:
        global _latest_call
        _latest_call = object()
        for pool in _pools():
            # A query at import time may have created the pool, and only its constructor takes a check.
            pool._check = partial(_check_pooled, pool)

    def __enter__(self) -> None:
        _thread.runs_handlers = True
        _close_old_connections(is_shared=False)

    def __exit__(self, *_: object) -> None:
        _close_old_connections(is_shared=False)

    async def __aenter__(self) -> None:
        if not _async_calls:  # behind the query of another, a call could time out before it has begun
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
        for connection in connections.all(initialized_only=True):  # it may be older than this module
            _add_check(connection)


class _CheckAtFirstUse:
    """Replaces the method that Django calls before each query and transaction of a connection."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._checked_for = _latest_call

    def __call__(self) -> None:
        connection = self._connection
        # Not in a transaction: a failed statement makes a working connection look broken there.
        if self._checked_for is not _latest_call and connection.autocommit:
            self._checked_for = _latest_call
            _close_if_old(connection, is_shared=True)
        type(connection).close_if_health_check_failed(connection)


def _add_check(connection: Any, **_: object) -> None:
    if not hasattr(_thread, "runs_handlers"):
        connection.close_if_health_check_failed = _CheckAtFirstUse(connection)


connection_created.connect(_add_check)


def _pools() -> list[Any]:
    """Return the pools of PostgreSQL connections that exist. Django has them since 5.1."""
    wrapper = getattr(sys.modules.get("django.db.backends.postgresql.base"), "DatabaseWrapper", None)
    return list(getattr(wrapper, "_connection_pools", {}).values())


def _check_pooled(pool: Any, connection: Any) -> None:
    """Check a connection that a pool is about to give out."""
    try:
        pool.check_connection(connection)
    except Exception:
        pool.check()  # or the pool would try its other broken connections one by one, with growing pauses
        raise


def _close_old_connections(is_shared: bool) -> None:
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
    elif not is_shared:
        connection.close_if_unusable_or_obsolete()
