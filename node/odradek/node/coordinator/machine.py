"""Defines the interface of the pure state machines that run in coordinator shards, such as the group coordinator.

A machine has two kinds of state. The *replicated state* results from its committed records, and is equal on every
replica. The *leader state* exists only on the leader: parked requests, deadlines, and changes not yet committed.

A command is a further method, `name(command, token, now) -> Result`: see `CoordinatorRuntime.write`. A result may
hold records of other machines of the shard. They commit in one entry, and the other machine sees its own in `apply`.
A large command is a generator that returns its result. Other commands run between its steps, so it changes the leader
state only in the last one.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import ClassVar

from odradek.common.slices import Steps
from odradek.node.coordinator.result import MachineContext, Result
from odradek.node.metadata.delta import MetadataDelta
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.schema import Message


class Machine(ABC):
    """A state machine in a coordinator shard. The runtime calls the `on_` methods only between `lead` and `resign`."""

    RECORD_TYPES: ClassVar[Sequence[type[Message]]]
    """The records that this machine applies. The `key` of each is stored, and unique among all machines."""

    @abstractmethod
    def apply(self, record: Message) -> Steps[None] | None:
        """Apply a committed record. The replicated state must depend on nothing else, not even the metadata image.

        Long work is returned as steps. Commands run between them, and must not see a part of the record."""

    @abstractmethod
    def snapshot(self) -> Iterator[bytes]:
        """Return the records that rebuild the replicated state as it is at this call, whatever is applied later.

        The pieces are made by `records.encode_pieces`. The event loop may run between two of them."""

    def discard(self) -> Steps[None]:
        """Free the replicated state, after a snapshot has replaced this machine."""
        yield from ()

    @abstractmethod
    def lead(self, clock: Callable[[], MachineContext]) -> Steps[Result[None]]:
        """Build the leader state. Everything that earlier leaders committed is applied."""

    @abstractmethod
    def resign(self) -> Iterable[None]:
        """Drop the leader state at once, and return the steps that free it. The runtime answers parked requests."""

    @property
    @abstractmethod
    def next_deadline_ms(self) -> int | None:
        """The monotonic time of the next `on_deadline` call, or None. It may be early, but never late."""

    @abstractmethod
    def on_deadline(self, now: MachineContext) -> Result[None]:
        """Do one step of the work that is due. The runtime calls again while `next_deadline_ms` is in the past."""

    def on_image(self, delta: MetadataDelta, now: MachineContext) -> Result[None]:
        """The metadata has changed. `now.image` is the image after `delta`."""
        return Result()

    def on_committed(self, stored: object, now: MachineContext) -> Result[None]:
        """Take one value of `Result.then`, after the records of that result are committed and applied."""
        raise AssertionError(f"{type(self).__name__} does not expect {stored!r}")

    def on_refused(
        self, result: Result[object], error: ErrorCode, now: MachineContext
    ) -> Result[None] | None:
        """Undo a result whose records the log rejected. The runtime answers its replies with `error`.

        None: it cannot be undone, so all machines of the shard resign and lead again.
        """
        return None
