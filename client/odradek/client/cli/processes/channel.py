"""What a worker and its handler processes send each other, as pickles on a socket pair.

The parent sends a `ChildSetup`, which the child answers with None when it has loaded the program. It answers each
`HandlerJob` twice: with None when it begins to read it, and with a `HandlerReport`.
"""

from __future__ import annotations

import asyncio
import pickle
import traceback
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, NamedTuple, Self

from odradek.client.errors import DeserializationError
from odradek.client.patterns.worker.attempts import WorkCounts
from odradek.client.patterns.worker.handlers import message_of
from odradek.client.records import ConsumerRecord

SIZE_BYTES: Final = 8


class ChildSetup(NamedTuple):
    """Tells a child how to load the program, and which of its work queues to serve."""

    target: str
    load: Callable[[], Any]
    argv: list[str]
    queues: list[str]
    position: int


class HandlerJob(NamedTuple):
    """A record, the number of the attempt, and the counts of the whole worker, which the handler may read."""

    record: ConsumerRecord
    attempt: int
    counts: WorkCounts


class HandlerReport(NamedTuple):
    """The end of a job. `stopped` has the positions of the work queues whose `stop` was called."""

    error: PackedError | None
    is_unreadable: bool
    stopped: list[int]


class PackedError(NamedTuple):
    """An exception on its way to the parent, where a `RetryPolicy` may look at its class and attributes.

    Many exceptions do not survive pickling. They arrive as a subclass of their nearest class that does, with the same
    name and message, and the attributes that survive.
    """

    whole: bytes
    classes: list[bytes]
    attributes: dict[str, bytes]
    module: str
    name: str
    message: str
    trace: str
    cause: PackedError | None

    @classmethod
    def of(cls, error: BaseException) -> Self:
        kind, cause = type(error), error.__cause__ if isinstance(error, DeserializationError) else None
        return cls(
            _pickled(error),
            [_pickled(one) for one in kind.__mro__ if issubclass(one, Exception)],
            {name: _pickled(value) for name, value in {**vars(error), "args": error.args}.items()},
            kind.__module__,
            kind.__qualname__,
            message_of(error),
            "".join(traceback.format_exception(error)).rstrip(),
            None if cause is None else cls.of(cause),
        )

    def unpack(self) -> Exception:
        error = _unpickled(self.whole)
        if not isinstance(error, Exception) or message_of(error) != self.message:
            error = self._stand_in()
        # The exception may be a frozen dataclass.
        object.__setattr__(error, "__cause__", self.cause and self.cause.unpack())
        vars(error)["__notes__"] = [f"\nIn the handler's process:\n{self.trace}"]
        return error

    def _stand_in(self) -> Exception:
        members = {
            "__module__": self.module,
            "__str__": lambda _: self.message,
            "__repr__": lambda _: f"{self.name}({self.message!r})",
        }
        attributes = {name: _unpickled(value) for name, value in self.attributes.items()}
        for base in self.classes:
            with suppress(Exception):
                kind: Any = type(self.name, (_unpickled(base),), members)
                error: Exception = kind.__new__(kind, *attributes["args"] or ())
                vars(error).update(attributes)
                return error
        return Exception(self.message)


def _pickled(value: object) -> bytes:
    try:
        return pickle.dumps(value)
    except Exception:
        return b""


def _unpickled(data: bytes) -> Any:
    try:
        return pickle.loads(data)
    except Exception:
        return None


def framed(value: object) -> bytes:
    data = pickle.dumps(value)
    return len(data).to_bytes(SIZE_BYTES) + data


async def receive(reader: asyncio.StreamReader, on_begin: Callable[[], object] = lambda: None) -> Any:
    """Read one value. Raises EOFError or ConnectionError if the other process has ended."""
    size = int.from_bytes(await reader.readexactly(SIZE_BYTES))
    on_begin()
    return pickle.loads(await reader.readexactly(size))
