"""Serializes the controller's operations, and writes their records to the metadata log one entry at a time.

An operation is a function from the metadata image to records. Those that arrive during a write wait. Then each is
evaluated against the image that the earlier ones will produce, so no two can create the same topic, and their records
share one entry and one fsync. A response leaves only after the entry is committed and applied here, so its receiver
finds the change in the image.

A long operation yields to the event loop, but the image stays the same meanwhile. Urgent operations (broker
registration, heartbeat, fencing) run first, in entries of their own. They interrupt an ordinary operation, which has no
side effects and starts again on the next image.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, TypeVar

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.controller.state import MetadataState
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.records import EMPTY_FRAME, ControllerResult, Record, append_records
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.request_error import RequestError
from odradek.raft.group import RaftGroup
from odradek.raft.ports import ProposalQueueFullError, ProposalTooLargeError, RaftError

R = TypeVar("R")

ENTRY_BYTES_ENOUGH: Final = 1024 * 1024
"""No further operation is added to a log entry of this size. One operation is never split across entries."""
ENTRY_BYTES_MAX: Final = 4 * 1024 * 1024
"""An entry of several operations has at most so many bytes."""
_FREED_AT_ONCE_BYTES: Final = 32 * 1024
"""The record objects of a larger log entry are freed a few at a time, so as not to block the event loop."""
WAITING_OPERATIONS_MAX: Final = 10_000
TIMEOUT_MS: Final = 60_000

_Answers = list[tuple[asyncio.Future[Any], Any]]
Operation = Callable[[MetadataImage], ControllerResult[R] | Steps[ControllerResult[R]]]


@dataclass(slots=True)
class _QueuedOperation:
    """A controller operation that waits for its log entry. `fences` is the broker that it may fence."""

    operation: Operation[Any]
    future: asyncio.Future[Any]
    fences: int | None
    is_begun: bool = False
    """Whether its evaluation has begun. From then on the change is made, even if the caller gives up."""


class ControllerError(RequestError):
    """A metadata change failed or has an unknown outcome. `error` applies to every item of the request.

    `is_undecided` means that leadership was lost after the change was proposed, so it may still be committed. Only a
    caller whose change is safe to repeat may then retry, as NOT_CONTROLLER suggests.
    """

    def __init__(self, error: ErrorCode, message: str, *, is_undecided: bool = False) -> None:
        super().__init__(error, message)
        self.is_undecided = is_undecided


class OperationQueue:
    """Queues controller operations and batches their records into entries of the Raft group given to `attach`."""

    def __init__(self, machine: MetadataState) -> None:
        self._machine = machine
        self._log: RaftGroup | None = None
        self._urgent: deque[_QueuedOperation] = deque()
        self._ordinary: deque[_QueuedOperation] = deque()
        self._building: asyncio.Future[None] | None = None
        self._responses: _Answers = []
        """The responses of the operations in the entry that is being built."""
        self._fenced: set[int | None] = set()
        """The brokers that the entry being built, or in flight, may fence."""
        self._in_flight = False

    def attach(self, log: RaftGroup) -> None:
        self._log = log

    @property
    def is_active(self) -> bool:
        return self._log is not None and self._log.is_leader

    @property
    def leader_id(self) -> int | None:
        return None if self._log is None else self._log.leader_id

    def answers(self, node_id: int) -> bool:
        """Whether another controller has lately responded to this one, which is active."""
        members = () if self._log is None else self._log.status().members
        return any(member.node_id == node_id and member.answers for member in members)

    def find_successor(self) -> int | None:
        """Return another voter that has lately responded to this one, if there is any."""
        members = () if self._log is None else self._log.status().members
        others = (one for one in members if one.is_voter and one.node_id != self.leader_id)
        return next((one.node_id for one in others if one.answers), None)

    async def hand_over(self, successor: int) -> None:
        """Try to make another voter the active controller."""
        assert self._log is not None, "a successor was found in it"
        with suppress(RaftError):
            await self._log.transfer_leadership(successor)

    def require_active(self) -> None:
        if not self.is_active:
            raise not_controller()

    async def confirm_active(self) -> None:
        """Raise `ControllerError` unless a quorum confirms this leader, which may have been replaced during a pause."""
        self.require_active()
        assert self._log is not None
        try:
            await self._log.read_index(applied=False)
        except RaftError:
            raise not_controller() from None
        self.require_active()

    def is_fencing(self, broker_id: int) -> bool:
        """Whether an operation that may fence the broker is not applied yet, even if its caller has given up."""
        return broker_id in self._fenced or any(one.fences == broker_id for one in self._urgent)

    async def run(
        self,
        operation: Operation[R],
        timeout_ms: int = TIMEOUT_MS,
        *,
        is_urgent: bool = False,
        fences: int | None = None,
    ) -> R:
        """Run an operation and return its response once its records are applied. Raises `ControllerError`.

        After a time-out the change may still be made. `fences`: the broker that an urgent operation may fence."""
        self.require_active()
        queue = self._urgent if is_urgent else self._ordinary
        if len(queue) >= WAITING_OPERATIONS_MAX:
            raise ControllerError(
                ErrorCode.REQUEST_TIMED_OUT, "too many metadata changes are waiting: try again later"
            )
        future: asyncio.Future[R] = asyncio.get_running_loop().create_future()
        queue.append(_QueuedOperation(operation, future, fences))
        self._drain()
        if future.done():
            return future.result()
        try:
            async with asyncio.timeout(max(timeout_ms, 0) / 1000):
                return await future
        except TimeoutError:
            raise ControllerError(
                ErrorCode.REQUEST_TIMED_OUT, "the change was not committed in time, and may still be made"
            ) from None

    def fail_waiting(self) -> None:
        """Fail all operations that were not proposed yet, because leadership is lost."""
        if self._building is not None:
            self._building.cancel()
        failed, self._responses = self._responses, []
        for queue in (self._urgent, self._ordinary):
            failed += [(one.future, None) for one in queue]
            queue.clear()
        self._fenced.clear()
        _fail(failed, not_controller())

    def _drain(self) -> None:
        """Start to build the next log entry from the queued operations, unless one is being built or committed."""
        if not self._in_flight and (self._building is None or self._building.done()):
            self._building = slices.spawn(self._propose_next())
        if self._urgent and self._building is not None:
            slices.prioritize(self._building)

    def _propose_next(self) -> Steps[None]:
        while (self._urgent or self._ordinary) and not self._in_flight:
            frame = yield from self._build_entry()
            if not self.is_active:
                self.fail_waiting()
                return
            answers, self._responses = self._responses, []
            if len(frame) == len(EMPTY_FRAME):
                _answer(answers)
                continue
            assert self._log is not None, "operations wait only once a log is attached"
            self._in_flight = True
            self._log.propose(bytes(frame)).add_done_callback(partial(self._on_settled, answers))

    def _build_entry(self) -> Steps[bytearray]:
        """Encode the records of the waiting operations, each run on the image that the earlier ones will produce."""
        image = self._machine.image
        frame = bytearray(EMPTY_FRAME)
        unseen: Sequence[Record] = ()
        queue = self._urgent or self._ordinary
        # Later arrivals wait for the next entry, so that a stream of them cannot hold this one back.
        for _ in range(len(queue)):
            waiting = queue[0]
            if waiting.is_begun or not waiting.future.done():  # its caller has not given up
                waiting.is_begun = True
                steps = self._evaluate(waiting.operation, image, unseen)
                try:
                    while self.is_active and (queue is self._urgent or not self._urgent):
                        yield next(steps)
                    break
                except StopIteration as end:
                    image, result, encoded = end.value
                except Exception as error:  # fails only this operation
                    _fail([(queue.popleft().future, None)], error)
                    continue
                if len(frame) > len(EMPTY_FRAME) and len(frame) + len(encoded) > ENTRY_BYTES_MAX:
                    break  # a large operation gets its own entry, so that it fails alone
                frame += encoded
                unseen = result.records
                if unseen:
                    self._fenced.add(waiting.fences)
                self._responses.append((waiting.future, result.response))
            queue.popleft()
            if len(frame) >= ENTRY_BYTES_ENOUGH:
                break
            if queue:
                yield
        if len(frame) > _FREED_AT_ONCE_BYTES:
            slices.later(slices.release(list(unseen)))
        return frame

    def _evaluate(
        self, operation: Operation[R], image: MetadataImage, unseen: Sequence[Record]
    ) -> Steps[tuple[MetadataImage, ControllerResult[R], bytearray]]:
        """Run an operation on `image` with the uncommitted records `unseen`. Return that image, result and encoding."""
        if unseen:
            image = yield from self._machine.preview(image, unseen)
        result = operation(image)
        if not isinstance(result, ControllerResult):
            result = yield from result
        encoded = bytearray()
        yield from append_records(encoded, result.records)
        return image, result, encoded

    def _on_settled(self, answers: _Answers, proposal: asyncio.Future[int]) -> None:
        self._in_flight = False
        self._fenced.clear()
        error = asyncio.CancelledError() if proposal.cancelled() else proposal.exception()
        if error is not None:
            _fail(answers, _controller_error(error))
        else:
            _answer(answers)
        if self.is_active:
            self._drain()
        else:
            self.fail_waiting()


def not_controller() -> ControllerError:
    return ControllerError(ErrorCode.NOT_CONTROLLER, "this node is not the active controller")


def _controller_error(error: BaseException) -> ControllerError:
    if isinstance(error, ProposalTooLargeError):
        return ControllerError(ErrorCode.POLICY_VIOLATION, f"the change is too large: {error}")
    if isinstance(error, ProposalQueueFullError):
        return ControllerError(ErrorCode.REQUEST_TIMED_OUT, str(error))
    message = f"it is not known whether the change was committed: {error}"
    return ControllerError(ErrorCode.NOT_CONTROLLER, message, is_undecided=True)


def _answer(answers: _Answers) -> None:
    for future, response in answers:
        if not future.done():
            future.set_result(response)


def _fail(answers: _Answers, error: Exception) -> None:
    for future, _ in answers:
        if not future.done():
            future.set_exception(error)
