"""Stores the published messages of all AMQP clients of a node, in order and in batches.

Each partition has one Produce in flight, with acks=all, and the next takes all that came meanwhile. The node is one
idempotent producer, so it can repeat a batch after a change of leader. Dead letters have a producer and lines of their
own, because a full disk takes them while it refuses publishers.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict, deque
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from odradek.node.amqp.errors import AmqpError, precondition_failed
from odradek.node.amqp.messages import AmqpMessage, Destination, entry_of
from odradek.node.amqp.permissions import log_left_out
from odradek.node.controller.elections import EligibleBrokers
from odradek.node.gateway.call import CallPorts
from odradek.node.gateway.named_producers import NamedProducer, producer_id_of
from odradek.node.metadata.image import PartitionImage
from odradek.node.requests.router import NoAnswerError, after
from odradek.node.runtime.memory_limit import SMALL_BYTES
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.produce import ProduceRequest
from odradek.proto.kafka.record_batch import Entry, build_new_batch
from odradek.storage.producers.producer_entry import LETTER_PRODUCER_BITS

WRITE_TIMEOUT_S: Final = 30.0
_ATTEMPT_S_MIN: Final = 5.0
_PAUSE_S_MIN: Final = 0.02
_PAUSE_S_MAX: Final = 0.3
_BATCH_BYTES_MAX: Final = 1024 * 1024
_SENDING_BYTES_MAX: Final = 16 * 1024 * 1024
_OVERHEAD_BYTES: Final = 512
"""More than a record needs besides its body and properties, and about what it takes in memory while it waits."""
_UNAVAILABLE: Final = (ErrorCode.LEADER_NOT_AVAILABLE, ErrorCode.NOT_ENOUGH_REPLICAS)
"""These errors say that a batch was not stored, and that its partition may be down for long."""
_REFUSED_BY_SETTINGS: Final = (
    ErrorCode.INVALID_RECORD,
    ErrorCode.INVALID_TIMESTAMP,
    ErrorCode.MESSAGE_TOO_LARGE,
    ErrorCode.RECORD_LIST_TOO_LARGE,
)
"""The owner of a topic can cause these errors, so they do not fail an optional copy's message."""

OnWritten = Callable[[list[int], int, str], None]
"""Takes the numbers of messages of which a copy has ended, the size of these copies, and why they failed, or ""."""


class RecordCopy(NamedTuple):
    """A message as the record for one queue, with a size that is at least the record's."""

    to: Destination
    entry: Entry
    size: int


class _Line:
    """The copies that wait for one partition. `added` and `ended` count all that it has had."""

    def __init__(self, to: Destination, is_dead: bool) -> None:
        self.to = to
        self.is_dead = is_dead
        self.waiting: deque[tuple[RecordCopy, OnWritten, int, float]] = deque()
        """Each with the number of its message, and the time at which it came."""
        self.added = self.ended = 0
        self.progress = asyncio.Event()
        self.task: asyncio.Task[None]

    def fail_waiting(self, failure: str) -> None:
        while self.waiting:
            copy, on_written, number, _ = self.waiting.popleft()
            self.ended += 1
            on_written([number], copy.size, failure)


class _SendingBudget:
    """Limits the large batches on their way to one leader, so that a message is copied for some queues at a time."""

    def __init__(self) -> None:
        self._used = 0
        self._in_order = asyncio.Lock()
        self._has_less = asyncio.Event()

    async def take(self, size: int) -> None:
        if size > SMALL_BYTES:  # or a large batch that waits for a stalled queue would hold up all others
            async with self._in_order:
                while self._used and self._used + size > _SENDING_BYTES_MAX:
                    self._has_less.clear()
                    await self._has_less.wait()
                self._used += size

    def give_back(self, size: int) -> None:
        if size > SMALL_BYTES:
            self._used -= size
            self._has_less.set()


class MessageWriter:
    """Writes in the node's name. Its callers have checked the publisher's permissions."""

    def __init__(self, ports: CallPorts, producer_name: str) -> None:
        self._ports = ports
        self._producer_id = producer_id_of(producer_name)
        self._next_number = 0
        self._now_s = asyncio.get_running_loop().time
        self._budgets: dict[int, _SendingBudget] = defaultdict(_SendingBudget)
        self._lines: dict[tuple[str, int, bool], _Line] = {}

    def copies_of(self, message: AmqpMessage, destinations: Sequence[Destination]) -> list[RecordCopy]:
        """Raises AmqpError for a message that a topic would refuse, because that would fail its whole batch.

        If the destination is optional, its copy is left out instead."""
        copies, now_ms = [], self._ports.wall_ms()
        if message.content.eta_ms and not self._ports.config().amqp_hold_tasks:
            message = message._replace(content=message.content._replace(eta_ms=0))
        size = len(message.body) + len(message.content.encoded) + len(message.routing_key) + _OVERHEAD_BYTES
        for to in destinations:
            # The record for an alias has the headers and the routing key more than once.
            most = size + 2 * (size - len(message.body)) if to.is_alias else size
            if to.publisher:
                most += len(to.publisher)
            try:
                if most > to.config.max_message_bytes:
                    limit = f"max.message.bytes={to.config.max_message_bytes} of the topic '{to.topic}'"
                    raise precondition_failed(
                        f"message size {len(message.body)} and its properties exceed {limit}"
                    )
                # Whoever creates a topic can leave it in this state, in which it makes producers wait.
                if to.is_optional and to.is_alias and self._ports.image().is_being_restored(to.topic):
                    raise precondition_failed("it is being restored")
                copies.append(RecordCopy(to, entry_of(message, to, now_ms), most))
            except AmqpError as refusal:
                if not to.is_optional:
                    raise
                log_left_out(to.topic, str(refusal))
        return copies

    def write(
        self, copies: list[RecordCopy], on_written: OnWritten, number: int, is_dead: bool = False
    ) -> int:
        """Begin to store the copies of one message, and return their size."""
        total, now_s = 0, self._now_s()
        for copy in copies:
            to, _, size = copy
            if (line := self._lines.get((to.topic, to.partition, is_dead))) is None:
                line = self._lines[to.topic, to.partition, is_dead] = _Line(to, is_dead)
                line.task = asyncio.create_task(self._run(line))
            line.waiting.append((copy, on_written, number, now_s))
            line.added += 1
            total += size
        return total

    async def write_all(self, copies: list[RecordCopy]) -> str:
        """Store copies, and return why one has failed, or ""."""
        _, failure = await self._write_and_wait(copies, is_dead=False)
        return failure

    async def write_letters(self, copies: list[RecordCopy]) -> tuple[int, str]:
        """Store dead letters in one partition. Returns how many of the first are stored, and why the rest is not."""
        return await self._write_and_wait(copies, is_dead=True)

    async def _write_and_wait(self, copies: list[RecordCopy], *, is_dead: bool) -> tuple[int, str]:
        left = len(copies)
        stored = 0
        failure = ""
        is_over = asyncio.Event()

        def on_written(numbers: list[int], size: int, reason: str) -> None:
            nonlocal left, stored, failure
            left -= len(numbers)
            stored += 0 if reason else len(numbers)
            failure = failure or reason
            if not left:
                is_over.set()

        if self.write(copies, on_written, 0, is_dead):
            await is_over.wait()
        return stored, failure

    async def drained(self, topic: str) -> None:
        """Wait for what this node's clients have published to a topic so far, so that the caller's request sees it."""
        found = self._ports.image().topic(topic)
        indexes = range(len(found.partitions) if found else 0)
        lines = (self._lines.get((topic, index, is_dead)) for index in indexes for is_dead in (False, True))
        for line, end in [(one, one.added) for one in lines if one is not None]:
            while line.ended < end:
                await line.progress.wait()

    def stop(self) -> None:
        for line in self._lines.values():
            line.task.cancel()

    async def _run(self, line: _Line) -> None:
        waiting, stored_s = line.waiting, 0.0
        try:
            while waiting:
                room = min(self._ports.log_config(line.to.topic).max_message_bytes, _BATCH_BYTES_MAX)
                entries: list[Entry] = []
                numbers: dict[OnWritten, list[int]] = {}
                sizes: dict[OnWritten, int] = {}
                to = waiting[0][0].to
                while waiting and (not entries or waiting[0][0].size <= room):
                    if waiting[0][0].to.is_optional != to.is_optional:
                        break
                    (_, entry, size), on_written, number, came_s = waiting.popleft()
                    entries.append(entry)
                    numbers.setdefault(on_written, []).append(number)
                    sizes[on_written], room = sizes.get(on_written, 0) + size, room - size
                deadline = max(came_s, stored_s) + WRITE_TIMEOUT_S
                if not (failure := await self._write(line, to, entries, sum(sizes.values()), deadline)):
                    stored_s = self._now_s()
                line.ended += len(entries)
                if failure and line.is_dead:
                    line.fail_waiting(failure)  # or they would overtake the letters that have failed
                line.progress.set()
                line.progress.clear()
                for on_written, size in sizes.items():
                    on_written(numbers[on_written], size, failure)
        finally:
            del self._lines[line.to.topic, line.to.partition, line.is_dead]

    async def _write(
        self, line: _Line, to: Destination, entries: list[Entry], size: int, deadline: float
    ) -> str:
        """Store one batch, and return why that has failed, or ""."""
        bits = LETTER_PRODUCER_BITS if line.is_dead else 0
        producer = NamedProducer(self._producer_id | bits, self._next_number)
        self._next_number += len(entries)
        error, reason, pause_s = ErrorCode.REQUEST_TIMED_OUT, "", _PAUSE_S_MIN
        attempts = 0
        while to.is_alias or self._ports.image().amqp_queue_of(to.topic):  # else its messages are deleted too
            # A letter is tried again later, and the letters for other queues wait for this one meanwhile.
            is_put_off = line.is_dead and attempts == 1 and error in _UNAVAILABLE
            if after(0) >= deadline or not error.retriable or is_put_off:
                failure = f"the topic '{to.topic}' answers {error.name}: {reason}".rstrip(": ")
                if not (to.is_optional and error in _REFUSED_BY_SETTINGS):
                    return failure
                log_left_out(to.topic, failure)
                break
            partition = self._ports.image().partition(to.topic, to.partition)
            budget = self._budgets[-1 if partition is None else partition.leader]
            await budget.take(size)
            try:
                if partition and not line.is_dead and self._is_for_letters(partition, to):
                    error, reason = ErrorCode.KAFKA_STORAGE_ERROR, "too many of its disks are full or hang"
                else:
                    error, reason = await self._produce(
                        to, entries, producer, max(deadline, after(_ATTEMPT_S_MIN))
                    )
            finally:
                budget.give_back(size)
            if not error:
                break
            attempts += 1
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, _PAUSE_S_MAX)
        return ""

    def _is_for_letters(self, partition: PartitionImage, to: Destination) -> bool:
        """Whether followers on full disks would refuse a batch, and so never get to the letters behind it."""
        image = self._ports.image()
        if len(partition.isr) < 2 or not any(one.unwritable for one in image.brokers.values()):
            return False
        writers = EligibleBrokers.of(image).writers(partition, partition.isr)
        return len(writers) < partition.needed_in_sync(to.config.min_insync_replicas)

    async def _produce(
        self, to: Destination, entries: list[Entry], producer: NamedProducer, deadline: float
    ) -> tuple[ErrorCode, str]:
        """Make one attempt. Each builds the batch anew, because a log sets the offsets in place."""
        router, (producer_id, epoch, sequence) = self._ports.router, producer.at(0)
        batch = build_new_batch(
            entries, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence
        )
        request = ProduceRequest(acks=-1, timeout_ms=int((deadline - after(0)) * 1000))
        data = request.PartitionProduceData(index=to.partition, records=batch)
        request.topic_data = [request.TopicProduceData(name=to.topic, partition_data=[data])]
        try:
            response = await router.attempt(router.own, request, deadline)
        except NoAnswerError as failure:
            return failure.error, str(failure)
        answer = response.responses[0].partition_responses[0]
        return ErrorCode(answer.error_code), answer.error_message or ""
