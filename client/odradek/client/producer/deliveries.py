"""The futures of deliveries, and the failed ones whose error the program has not retrieved."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from typing import Any, Final, Protocol, TypeVar
from weakref import WeakSet

FAILURES_MAX: Final = 100
"""How many failed futures are kept alive. Further ones are remembered only while the program holds them."""
_WARNING_DELAY_S: Final = 1.0

T = TypeVar("T")

log = logging.getLogger(__name__)


class FailedDelivery(Protocol):
    """A failed future of the asyncio producer or the synchronous one. `exception` retrieves its error."""

    @property
    def is_retrieved(self) -> bool: ...
    def exception(self) -> BaseException | None: ...


class UnretrievedFailures:
    """Remembers failed deliveries until the program retrieves their errors, or `flush` or `close` takes them."""

    def __init__(self) -> None:
        self._oldest: deque[FailedDelivery] = deque()
        self._further: WeakSet[FailedDelivery] = WeakSet()
        self._warning: asyncio.TimerHandle | None = None

    def add(self, failed: FailedDelivery) -> None:
        while self._oldest and self._oldest[0].is_retrieved:
            self._oldest.popleft()
        if len(self._oldest) < FAILURES_MAX:
            self._oldest.append(failed)
        else:
            self._further.add(failed)

    def warn_unless_retrieved(self, failed: FailedDelivery, error: BaseException) -> None:
        """Log an error that is still not retrieved after a moment, because a server may never call `flush`."""

        def warn() -> None:
            self._warning = None
            if not failed.is_retrieved:
                log.warning("records were not delivered: %s", error)

        if self._warning is None:
            self._warning = asyncio.get_running_loop().call_later(_WARNING_DELAY_S, warn)

    async def take(self) -> BaseException | None:
        """Retrieve all errors that the program has not, and return the oldest."""
        if self._oldest:
            await asyncio.sleep(0)  # tasks and callbacks that wait for these futures go first
        errors = [one.exception() for one in (*self._oldest, *self._further) if not one.is_retrieved]
        self._oldest.clear()
        self._further.clear()
        return errors[0] if errors else None


class DeliveryFuture(asyncio.Future[T]):
    """The future that the asyncio producer returns for a record or a list."""

    __slots__ = ("failures",)

    failures: UnretrievedFailures | None
    """Where a failure is noted. None in a transaction, whose end raises it."""

    @property
    def is_retrieved(self) -> bool:
        return not self._log_traceback  # asyncio's own mark: `await` calls no method that could set another

    def set_exception(self, exception: Any, /) -> None:
        super().set_exception(exception)
        if self.failures is None:
            self.exception()  # or asyncio would log it
        else:
            self.failures.add(self)
            self.failures.warn_unless_retrieved(self, exception)
