"""Sends the records that `odradek produce` has read, as one list for each topic and partition, and counts them."""

from __future__ import annotations

import argparse
import sys
from collections import deque
from collections.abc import AsyncIterator, Iterator, Sequence
from itertools import groupby
from typing import TYPE_CHECKING, Any

from odradek.client.cli import exits
from odradek.client.cli.output.printing import drop_stdout
from odradek.client.cli.records.columns import InputColumns, indexes_by
from odradek.client.cli.records.input_format import RECORD_BYTES_MAX
from odradek.client.errors import OdradekError, RecordTooLargeError, SendFailedError
from odradek.client.outgoing.record_checks import RecordChecker
from odradek.client.queue_options import checked_options

if TYPE_CHECKING:
    from asyncio import Future

    from odradek.client.cli.records.history import HistoryChecker
    from odradek.client.cli.records.input_reader import InputBatch
    from odradek.client.cli.records.named_partitions import PartitionChecker
    from odradek.client.producer import Producer
    from odradek.client.records import RecordMetadata

    _Delivery = Future[Sequence[RecordMetadata]]

_Destination = tuple[str, int | None]
"""A topic, and a partition unless the producer chooses it."""
_List = tuple[_Destination, InputColumns]


class WrittenRecords:
    """Counts written and skipped records, and keeps the first error."""

    def __init__(self, verbose: bool) -> None:
        self.count = 0
        self.error: Exception | None = None
        self.skipped = 0
        self.first_skipped: ValueError | None = None
        self._verbose = verbose
        self._unprinted: deque[_Delivery] = deque()

    def on_bad(self, error: ValueError) -> None:
        self.skipped += 1
        self.first_skipped = self.first_skipped or error

    def watch(self, delivery: _Delivery) -> None:
        if self._verbose:
            self._unprinted.append(delivery)
        delivery.add_done_callback(self._on_done)

    def _on_done(self, delivery: _Delivery) -> None:
        written, error = _outcome(delivery)
        self.count += len(written)
        self.error = self.error or error
        # A later list may be finished first, although it follows this one in a partition.
        while self._unprinted and self._unprinted[0].done():
            _print_places(_outcome(self._unprinted.popleft())[0])


def _outcome(delivery: _Delivery) -> tuple[Sequence[RecordMetadata], Any]:
    """Return the records of a list that were written, and the error of the first that was not."""
    error = delivery.exception()
    if isinstance(error, SendFailedError):
        return list(error.written.values()), error.__cause__
    return () if error else delivery.result(), error


def _print_places(written: Sequence[RecordMetadata]) -> None:
    try:
        sys.stdout.write("".join([f"{one.topic}/{one.partition}@{one.offset}\n" for one in written]))
        sys.stdout.flush()
    except BrokenPipeError:
        drop_stdout()  # the other records are still written, and the exit code is theirs


class InputSender:
    """Applies the command's options to the input's records, and gives them to the producer.

    If the command or the producer refuses a record, exactly those before it are sent. The user can go on from there."""

    def __init__(
        self,
        options: argparse.Namespace,
        producer: Producer,
        checker: PartitionChecker,
        written: WrittenRecords,
    ) -> None:
        self._options = options
        self._producer = producer
        self._checker = checker
        self._written = written

    async def send_all(self, batches: AsyncIterator[InputBatch], history: HistoryChecker) -> None:
        """Send the input records until the input ends or a record is rejected."""
        written = self._written
        try:
            async for batch in batches:
                await history.check(batch.records)
                await self._send_batch(self._with_options(batch.records))
                if written.error is not None:
                    return
        except (exits.CommandError, OdradekError, OSError, ValueError) as error:
            # The input or one record is bad. The records that were sent before it are still flushed.
            written.error = written.error or (
                exits.CommandError(str(error)) if isinstance(error, ValueError) else error
            )
        await self._producer.flush()

    def _with_options(self, records: InputColumns) -> InputColumns:
        options = self._options
        if options.key is not None:
            given = options.key.encode(errors="surrogateescape")
            records = records._replace(keys=[given if key is None else key for key in records.keys])
        if added := tuple(options.header):
            records = records._replace(headers=[own + added if own else added for own in records.headers])
        if options.timestamp is not None:
            records = records._replace(timestamps_ms=[options.timestamp] * len(records.values))
        if options.empty_is_tombstone:
            records = records._replace(values=[value or None for value in records.values])
        return records

    async def _send_batch(self, records: InputColumns) -> None:
        """Send the records, or those before the first whose topic or partition is refused."""
        destinations: dict[tuple[Any, ...], _Destination] = {}
        for named, indexes in indexes_by(records.topics, records.partitions).items():
            try:
                destinations[named] = await self._destination(*named)
            except (exits.CommandError, OdradekError, ValueError):
                await self._send_batch(records.taken(range(indexes[0])))
                raise
        for destination, some in self._lists(records, destinations):
            await self._send_list(destination, some)

    async def _destination(self, named_topic: str | None, named_partition: int | None) -> _Destination:
        topic, partition = await self._checker.destination(named_topic, named_partition)
        if for_queue := self._options.for_queue:
            await self._producer.send_many(topic, [], **for_queue)  # raises if the topic has no queue
        return topic, partition

    def _lists(self, records: InputColumns, destinations: dict[tuple[Any, ...], _Destination]) -> list[_List]:
        """Divide records by their destinations. If the producer will refuse one, no record passes another."""
        if len(distinct := set(destinations.values())) == 1:
            return [(distinct.pop(), records)]
        each = [destinations[named] for named in zip(records.topics, records.partitions, strict=True)]
        lists = list(_gathered(records, each))
        if all(self._is_acceptable(topic, some) for (topic, _), some in lists):
            return lists
        runs = groupby(range(len(each)), each.__getitem__)
        return [(destination, records.taken(list(run))) for destination, run in runs]

    def _is_acceptable(self, topic: str, records: InputColumns) -> bool:
        """Return whether the records pass the checks that the producer will make."""
        for_queue = checked_options(self._options.for_queue)
        try:
            RecordChecker({}, RECORD_BYTES_MAX).check_many(
                topic,
                records.values,
                records.keys,
                records.headers,
                None,
                records.timestamps_ms,
                options=for_queue,
            )
        except (RecordTooLargeError, ValueError):
            return False
        return True

    async def _send_list(self, destination: _Destination, records: InputColumns) -> None:
        """Send the records, or those before the first that the producer refuses."""
        topic, partition = destination
        count = len(records.values)
        try:
            delivery = await self._producer.send_many(
                topic,
                records.values,
                records.keys,
                headers=records.headers,
                partition=partition,
                timestamps_ms=records.timestamps_ms,
                **self._options.for_queue,
            )
        except (RecordTooLargeError, ValueError):
            if count == 1:
                raise
            await self._send_list(destination, records.taken(range(count // 2)))
            await self._send_list(destination, records.taken(range(count // 2, count)))
        else:
            self._written.watch(delivery)


def _gathered(records: InputColumns, each: list[_Destination]) -> Iterator[_List]:
    """Gather the records of each destination, so that each partition gets its records in the order of the input."""
    # A record without a partition may get any, so it must not pass one that has a partition.
    for _, run in groupby(range(len(each)), lambda index: each[index][1] is None):
        indexes = list(run)
        for (destination,), places in indexes_by([each[index] for index in indexes]).items():
            yield destination, records.taken([indexes[place] for place in places])
