"""Middleware: context managers around each call of a handler. `handlers` enters them where the handler runs.

They nest like `with` statements, the built-in ones outermost. So an exception of a middleware is one of the handler,
and a call whose exception a middleware suppresses has succeeded, with the result None.
"""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, AsyncExitStack, ExitStack
from functools import cache
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

from odradek.client.patterns.worker.forked_children import ForkBoundary
from odradek.client.records import ConsumerRecord


class WorkMessage(ConsumerRecord[Any, Any]):
    """What the handler and the middleware of a `WorkQueue` receive: a `ConsumerRecord` with two more attributes."""

    #: The name of the queue. For a worker without a queue, it is the `group_id`.
    queue: str
    #: The number of this attempt, starting at 1.
    attempt: int

    if not TYPE_CHECKING:  # type checkers keep the named tuple's signature

        def _replace(self, /, **fields: Any) -> WorkMessage:
            changed = ConsumerRecord._replace(self, **fields)
            vars(changed).update(vars(self))
            return changed

        __replace__ = _replace  # for copy.replace


Middleware: TypeAlias = Callable[
    [WorkMessage], AbstractContextManager[Any] | AbstractAsyncContextManager[Any]
]


def built_in() -> tuple[Middleware, ...]:
    """Return the middleware for the handlers of all patterns: Django's, once the program has loaded its settings and
    its databases. Each call of a handler asks. Its calls may nest, as those of an `IdempotentHandler` do."""
    if "django.db" not in sys.modules:
        return ()
    settings = getattr(sys.modules.get("django.conf"), "settings", None)  # another thread may be importing it
    return _django_middleware() if settings is not None and settings.configured else ()


@cache
def _django_middleware() -> tuple[Middleware, ...]:
    if sys.modules["django"].VERSION < (4, 1):  # it has no health checks
        return ()
    from odradek.client.patterns.worker.django_connections import DjangoConnections

    return (DjangoConnections,)


class MiddlewareChain(NamedTuple):
    """The middleware of one call, outermost first, and what each of them receives."""

    middleware: Sequence[Middleware]
    message: Any

    def call(self, handler: Callable[[Any], Any], argument: Any) -> Any:
        """Call a plain function inside the middleware."""
        with ExitStack() as stack:
            for middleware in self.middleware:
                stack.enter_context(_plain(middleware, middleware(self.message)))
            with ForkBoundary():  # a forked child must not end its parent's transaction
                return _exhausted(handler(argument))
        return None

    async def call_async(self, handler: Callable[[Any], Any], argument: Any) -> Any:
        """Call a function and await its result, inside the middleware. A manager of both kinds is entered as async."""
        async with AsyncExitStack() as stack:
            for middleware in self.middleware:
                manager = middleware(self.message)
                if isinstance(manager, AbstractAsyncContextManager):
                    await stack.enter_async_context(manager)
                else:
                    stack.enter_context(_plain(middleware, manager))
            with ForkBoundary():
                returned = handler(argument)
                return await returned if inspect.isawaitable(returned) else _exhausted(returned)
        return None


def work_message(record: ConsumerRecord, queue: str, attempt: int) -> WorkMessage:
    message = tuple.__new__(WorkMessage, record)
    message.queue = queue
    message.attempt = attempt
    return message


def checked_middleware(given: Any, is_handler_async: bool) -> tuple[Middleware, ...]:
    """Return the argument `middleware`. Raises TypeError for one that would make a dead letter of every message."""
    if not isinstance(given, list | tuple):
        raise TypeError(f"middleware must be a list of functions, not {given!r:.80}")
    for middleware in given:
        if isinstance(middleware, AbstractContextManager | AbstractAsyncContextManager):
            raise TypeError(
                f"middleware {middleware!r:.80} is a context manager: give a function that returns one"
            )
        if inspect.isgeneratorfunction(middleware):
            raise TypeError(f"middleware {middleware!r:.80} needs the decorator @contextmanager")
        if inspect.isasyncgenfunction(middleware) or inspect.iscoroutinefunction(middleware):
            raise TypeError(
                f"middleware {middleware!r:.80} must yield, and needs the decorator @asynccontextmanager"
            )
        if not is_handler_async and inspect.isasyncgenfunction(inspect.unwrap(middleware)):
            raise _needs_async_handler(middleware)
    return tuple(given)


def _plain(middleware: Middleware, manager: object) -> AbstractContextManager[Any]:
    if isinstance(manager, AbstractContextManager):
        return manager
    if isinstance(manager, AbstractAsyncContextManager):
        raise _needs_async_handler(middleware)
    raise TypeError(f"middleware {middleware!r:.80} must return a context manager, not {manager!r:.80}")


def _needs_async_handler(middleware: Middleware) -> TypeError:
    return TypeError(f"middleware {middleware!r:.80} is async, so the handler must be an `async def`")


def _exhausted(returned: Any) -> Any:
    return list(returned) if inspect.isgenerator(returned) else returned
