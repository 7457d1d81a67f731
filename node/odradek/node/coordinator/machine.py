"""What a state machine implements to run in the coordinator shards. Machines are pure.

A machine has two halves. The stored half is what its committed records add up to, and is equal on every replica.
The live half exists only on the leader: parked requests, deadlines, and state that is ahead of the log.

A command is a further method, `name(command, token, now) -> Result`: see `CoordinatorRuntime.write`. A result may
hold records of other machines of the shard. They commit in one entry, and the other machine sees its own in `apply`.
A large command is a generator that returns its result. Other commands run between its steps, so it changes the live
half only in the last one.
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
    """The `on_` methods are called only between `lead` and `resign`."""

    RECORD_TYPES: ClassVar[Sequence[type[Message]]]
    """The records that this machine applies. The `key` of each is stored, and unique among all machines."""

    @abstractmethod
    def apply(self, record: Message) -> Steps[None] | None:
        """Apply a committed record. The stored half must depend on nothing else, not even on the metadata image.

        Long work is returned as steps. Commands run between them, and must not see a part of the record.
        """

    @abstractmethod
    def snapshot(self) -> Iterator[bytes]:
        """Records that give a new machine the stored half as it is at this call, whatever is applied later.

        The pieces are made by `records.encode_pieces`. The event loop may run between two of them.
        """

    def discard(self) -> Steps[None]:
        """Free the stored half, after a snapshot has replaced this machine."""
        yield from ()

    @abstractmethod
    def lead(self, clock: Callable[[], MachineContext]) -> Steps[Result[None]]:
        """Build the live half. Everything that earlier leaders committed is applied."""

    @abstractmethod
    def resign(self) -> Iterable[None]:
        """Drop the live half at once, and return the steps that free it. The runtime answers the parked requests."""

    @property
    @abstractmethod
    def next_deadline_ms(self) -> int | None:
        """Monotonic; may be early, never late. None without a live half."""

    @abstractmethod
    def on_deadline(self, now: MachineContext) -> Result[None]:
        """`next_deadline_ms` has passed. Do one step: the runtime calls again while it is due."""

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
