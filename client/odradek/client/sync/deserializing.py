"""Runs deserializers in the thread of a loop over a consumer, when the loop reaches a record.

They must not run earlier, because a deserializer may reuse its object, or depend on what the loop has learned.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from functools import partial
from typing import Generic, TypeVar

from odradek.client.errors import DeserializationError
from odradek.client.sync.background import BackgroundLoop

T = TypeVar("T")


class ThreadDeserializer(Generic[T]):
    """Deserializes for one thread at a time, because a program's deserializer need not be thread-safe."""

    def __init__(self, deserialize: Callable[[T], T]) -> None:
        self._deserialize = deserialize
        self._lock = threading.RLock()

    def apply(self, record: T, background: BackgroundLoop) -> T:
        """Return the record deserialized, or raise DeserializationError. After another exception, read it again."""
        with self._lock:
            try:
                return self._deserialize(record)
            except DeserializationError as error:
                if error.__cause__ is None or threading.current_thread() is not threading.main_thread():
                    raise
                # A signal handler may have raised it. None runs in the background thread.
                if background.run(partial(self._fails, record)):
                    raise  # the second error may only say that the deserializer is bound to its thread
                cause = error.__cause__
            raise cause

    def _fails(self, record: T) -> bool:
        try:
            self._deserialize(record)
        except DeserializationError:
            return True
        return False
