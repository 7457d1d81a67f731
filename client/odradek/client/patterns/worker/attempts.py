"""One attempt of a `WorkQueue` at a record from any lane: decode it, call the handler, and judge the outcome.

From the outside in, an attempt is: the store of an `IdempotentHandler`, the time limit, the middleware, the handler.
With `--processes` the last two run in a child, and the parent keeps one store for all children.

`RecordHandler.here` is the one way to a handler, in a child too. It opens the span of the attempt outside the
middleware, which sees neither a failed deserializer nor the time limit. The span is current in the middleware and
the handler, because their thread or task gets a copy of the context. The parent records a span only if no child could.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Any, Final, NamedTuple, TypeAlias

from odradek.client import tracing
from odradek.client.errors import DeserializationError
from odradek.client.patterns.idempotent import Handler, IdempotentHandler, StoreNotOpenError
from odradek.client.patterns.retry_policy import RetryPolicy
from odradek.client.patterns.worker.handlers import HandlerRunner, ThreadTimeoutError, abandoned
from odradek.client.patterns.worker.middleware import work_message
from odradek.client.records import ConsumerRecord

Handle: TypeAlias = Callable[[ConsumerRecord, int], Awaitable[Exception | None]]
"""Decodes and handles a record, given the attempt's number. It returns the error of a deserializer, and raises that of
the handler."""

_ABANDONED_MAX: Final = 100
"""How many threads beyond `concurrency` may hang. Only the end of the process frees them."""

log = logging.getLogger(__name__)


@dataclass(slots=True)
class WorkCounts:
    """Counts the records that this worker has handled, put aside for a retry, and made dead letters."""

    done: int = 0
    retried: int = 0
    dead: int = 0


class FailedAttempt(NamedTuple):
    """The error of an attempt, and the back-off before the next one, or None for a dead letter."""

    error: Exception
    delay_ms: int | None


class RecordHandler:
    """The program's handler with its deserializers and time limit. Its method `here` is a `Handle`."""

    def __init__(
        self,
        handler: Handler,
        decode: Callable[[ConsumerRecord], ConsumerRecord[Any, Any]],
        runner: HandlerRunner,
        timeout_ms: int | None,
        queue: str,
    ) -> None:
        self._once = handler if type(handler) is IdempotentHandler else None
        self._handler = inner_handler(handler)
        self._decode = decode
        self._store_runner = HandlerRunner()
        """Has only the built-in middleware, which a store in a database needs too."""
        self.runner = runner
        self.timeout_ms = timeout_ms
        self.queue = queue
        """The name of the queue, or else of the consumer group."""

    async def here(self, record: ConsumerRecord, attempt: int) -> Exception | None:
        """Make the whole attempt in this process."""
        with tracing.process_span(record, self.queue, attempt):
            try:
                decoded = self._decode(record)
            except DeserializationError as error:
                tracing.note_error(error)
                return error
            message = work_message(decoded, self.queue, attempt)
            if self._once is None:
                await self.runner.call(self._handler, message, self.timeout_ms)
            else:
                once = partial(self._once._attempt, timeout_ms=self.timeout_ms, runner=self.runner)
                await self._store_runner.call(once, message)
        return None

    def for_child(self) -> RecordHandler:
        """Return a child's part, without the store and the time limit, which the parent keeps."""
        return RecordHandler(self._handler, self._decode, self.runner, None, self.queue)

    async def through(self, in_child: Handle, record: ConsumerRecord, attempt: int) -> Exception | None:
        """Do the parent's part of an attempt."""
        if self._once is None:
            return await in_child(record, attempt)
        try:
            with tracing.span_if_lost(record, self.queue, attempt):
                decoded = self._decode(record)  # for the store's key
        except DeserializationError as error:
            return error

        async def send_undecoded(_: ConsumerRecord) -> None:
            if (unreadable := await in_child(record, attempt)) is not None:
                raise unreadable

        message = work_message(decoded, self.queue, attempt)
        await self._store_runner.call(partial(self._once._once, handler=send_undecoded), message)
        return None


def inner_handler(handler: Handler) -> Handler:
    """Return the handler that the time limit, the middleware and child processes are for."""
    return handler._handler if type(handler) is IdempotentHandler else handler


class Attempts:
    """Makes attempts for the lanes of a worker. `stop_with` ends the worker with an error."""

    def __init__(
        self,
        handle: Handle,
        concurrency: int,
        counts: WorkCounts,
        random: Random,
        stop_with: Callable[[BaseException], None],
    ) -> None:
        self._handle = handle
        self._random = random
        self._stop_with = stop_with
        self._abandoned_max = concurrency + _ABANDONED_MAX
        self.counts = counts
        self.slots = asyncio.Semaphore(concurrency)
        """A lane holds one of these while it calls `make`."""

    async def make(self, record: ConsumerRecord, failed: int, retry: RetryPolicy) -> FailedAttempt | None:
        """Run the handler for a record that has failed so many times. Returns None if it succeeds."""
        attempt = failed + 1
        try:
            unreadable = await self._handle(record, attempt)
        except StoreNotOpenError:  # stop the worker, or every record would become a dead letter
            raise
        except SystemExit as error:
            self._stop_with(error)
            return FailedAttempt(RuntimeError(f"the handler called sys.exit({error.code!r})"), delay_ms=0)
        except Exception as error:  # whatever a handler raises is a failed attempt
            if isinstance(error, ThreadTimeoutError) and len(abandoned) >= self._abandoned_max:
                text = "handlers hang in their threads: start the worker again, best with --processes"
                self._stop_with(RuntimeError(f"{len(abandoned)} {text}"))
            delay_ms = retry.on_failure(f"message {record.message_id}", attempt, error, self._random)
            return FailedAttempt(error, delay_ms)
        if isinstance(unreadable, DeserializationError):
            why = unreadable.message.partition(": ")[2]
            log.error("message %s: %s, so it is a dead letter", record.message_id, why)
            return FailedAttempt(unreadable, delay_ms=None)
        self.counts.done += 1
        return None
