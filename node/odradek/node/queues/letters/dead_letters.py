"""Writes the dead letters of a share partition (KIP-1191), and notes where they are.

Letters are written in the order in which their records died. Those of an AMQP queue go through `exchange_letters`.

A record is finished only when its letter is written. Unlike in Kafka, a letter that cannot be written is tried again
without end, and keeps the record's own headers. A crash between the two steps doubles a letter, but only the second
counts for a redrive. A `handover` waits for the batch that is between them.

A letter may exceed `max.message.bytes` by 16 KiB, for its headers. A larger letter is compressed with zstd. It loses
its value if it still does not fit, or if the record is damaged.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import copy
from typing import Final

from odradek.common import slices
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.metadata.image import TopicImage
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.leader.reader import BatchReader
from odradek.node.queues.letters.exchange_letters import ExchangeLetters
from odradek.node.queues.letters.letter_sending import LetterSending
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.open_records import ARCHIVING, Span
from odradek.node.queues.state.progress import DeadLetterPlace, ShareProgress, note_death
from odradek.node.queues.state.queue import EXCEEDED, ShareQueue
from odradek.node.requests.router import after
from odradek.node.runtime.deferred import Deferred
from odradek.proto import queue_headers
from odradek.proto.kafka.compression import ZSTD, compressed_pieces
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.produce import ProduceRequest
from odradek.proto.kafka.messages.topics import CreateTopicsRequest
from odradek.proto.kafka.record_batch import (
    HEADER_SIZE,
    Entry,
    Header,
    Record,
    assemble_steps,
    build_new_batch,
    parse_header,
)
from odradek.storage.log_config import LogConfig

PREFIX: Final = "__dlq.errors."
_TIMES: Final = (
    queue_headers.DELAY_MS,
    queue_headers.DELIVER_AT,
    queue_headers.TTL_MS,
    queue_headers.EXPIRES_AT,
)
_ENABLE: Final = "errors.deadletterqueue.group.enable"
_TIMEOUT_S: Final = 10.0
_PAUSE_S_MIN: Final = 0.1
_PAUSE_S_MAX: Final = 2.0
_RECORDS_AT_ONCE_MAX: Final = 200
_BATCH_BYTES_MAX: Final = 1024 * 1024
_RECORD_OVERHEAD: Final = 32
_HEADER_OVERHEAD: Final = 10

log = logging.getLogger(__name__)
_warnings = RateLimitedLog(log)


class DeadLetters:
    """Turns the archiving records of a share partition into dead letters. `stored` is `SharePartition.stored`."""

    def __init__(
        self,
        ports: SharePorts,
        group_id: str,
        partition: LocalPartition,
        stored: Callable[[], Deferred[ErrorCode]],
    ) -> None:
        self.problem = ""
        """Why the last attempt failed."""
        self.lock = asyncio.Lock()
        """Held by whoever changes the places of the letters across a pause, other than by adding to them."""
        self._ports = ports
        self._group_id = group_id
        self._partition = partition
        self._stored = stored
        self._sending = LetterSending()
        self.to_exchange = ExchangeLetters(ports, partition, stored, self._sending)
        self._has_new_letters = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    @property
    def has_sent(self) -> bool:
        return self._sending.task is not None

    def write_soon(self, queue: ShareQueue) -> None:
        if queue.open.archiving and (self._task is None or self._task.done()):
            self._task = asyncio.create_task(self._run(queue))
        elif 0 < len(self.to_exchange.stuck) < queue.open.counts[ARCHIVING]:
            self._has_new_letters.set()

    async def written(self, queue: ShareQueue) -> None:
        """Write the letters that wait, and store the queue. Returns early after `stop`."""
        self.write_soon(queue)
        if self._task is not None and not self._task.done():
            # AMQP's letters have many destinations, so later ones must not wait for one that is stuck.
            await asyncio.wait([self._task], timeout=_PAUSE_S_MAX if queue.settings.letter_exchange else None)
        else:
            await self._stored().wait()

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()
        self._task = None
        self._sending.cancel()
        self.problem = ""
        self.to_exchange.reset()

    def stop_after_batch(self) -> asyncio.Task[None] | None:
        """Begin no further batch. Returns the task of the one in flight, which the caller must await or cancel."""
        batch = self._sending.task
        if batch is None or batch.done():
            self.stop()
            return None
        assert self._task is not None
        self._task.cancel()
        batch.add_done_callback(lambda _: self.stop())
        return batch

    async def _run(self, queue: ShareQueue) -> None:
        pause_s = _PAUSE_S_MIN
        while queue.open.archiving:
            self._has_new_letters.clear()
            try:
                await self._write(queue)
            except ShareError as error:
                self.problem = error.message or error.error.name
                text = "share group %r cannot write the dead letters of %s yet: %s"
                _warnings.warn(self._group_id, text, self._group_id, self._partition, self.problem)
                await self._pause(pause_s)
                pause_s = min(2 * pause_s, _PAUSE_S_MAX)
            else:
                self.problem, pause_s = "", _PAUSE_S_MIN
        self.problem = ""
        self.to_exchange.reset()
        self._stored()

    async def _pause(self, pause_s: float) -> None:
        """Wait before the next attempt. A new letter of an AMQP queue cuts that short: its way may be free."""
        await asyncio.sleep(_PAUSE_S_MIN + self.to_exchange.rest_s)
        with suppress(TimeoutError):
            async with asyncio.timeout(pause_s - _PAUSE_S_MIN):
                await self._has_new_letters.wait()

    async def _write(self, queue: ShareQueue) -> None:
        """Write one batch of letters, and finish their records. Raises ShareError."""
        name, amqp = queue.settings.dead_letter_topic, queue.settings.letter_exchange
        if amqp:
            await self.to_exchange.write(queue, amqp)
            return
        if not name:
            for span in list(queue.open.archiving):
                queue.discard(span, span.reason)
            return
        topic = await self._destination(name)
        spans, progress = await self._next_spans(queue), queue.progress
        progress.series = progress.series or self._ports.random.getrandbits(62) + 1
        letters, done = await self._letters(queue, spans, self._ports.log_config(name))
        await self._sending.run(self._send(queue, topic, letters, done))

    async def _send(
        self, queue: ShareQueue, topic: TopicImage, letters: list[Entry], done: list[tuple[int, int]]
    ) -> None:
        progress = queue.progress
        if letters:
            index = self._partition.index % len(topic.partitions)
            # Back to the series only if the write succeeds.
            series, progress.series = progress.series, 0
            first = await publish(self._ports, topic, index, letters)
            progress.series = series
            place = _note_letters(progress, topic.topic_id, index, first, len(letters))
            note_death(place, min(done)[0], self._partition.log.config.retention_ms, self._ports.wall_ms())
        for first, end in done:
            queue.finish(first, end)

    async def _next_spans(self, queue: ShareQueue) -> list[Span]:
        spans, count = [], 0
        for span in queue.open.archiving:
            spans.append(copy(span))  # the span may be split meanwhile
            if (count := count + span.end - span.first) >= _RECORDS_AT_ONCE_MAX:
                break
        # Or a new leader could deliver a record that has a letter.
        if error := await self._stored().wait():
            raise ShareError(error, f"the group's coordinator answers {error.name}")
        return spans

    async def _destination(self, name: str) -> TopicImage:
        """Return the dead-letter topic if it may have letters. Raises ShareError."""
        ports, config = self._ports, self._ports.config()
        prefix = str(config.value("errors.deadletterqueue.topic.name.prefix"))
        if not name.startswith(prefix):
            message = f"the topic {name} must begin with {prefix} (errors.deadletterqueue.topic.name.prefix)"
            raise ShareError(ErrorCode.INVALID_CONFIG, message)
        if ports.image().topic(name) is None and config.value(
            "errors.deadletterqueue.auto.create.topics.enable"
        ):
            request = CreateTopicsRequest(timeout_ms=int(_TIMEOUT_S * 1000))
            configs = [request.CreatableTopicConfig(name=_ENABLE, value="true")]
            request.topics = [
                request.CreatableTopic(name=name, num_partitions=-1, replication_factor=-1, configs=configs)
            ]
            await ports.router.send(ports.router.own, request, after(_TIMEOUT_S))
        topic = ports.image().topic(name)
        if topic is None:
            advice = f"create it with {_ENABLE}=true, or repeat `odradek queue create`"
            message = f"the topic {name} does not exist: {advice}"
            raise ShareError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, message)
        if not ports.log_config(name).dead_letter_group_enable:
            raise ShareError(ErrorCode.INVALID_CONFIG, f"the topic {name} needs {_ENABLE}=true")
        if ports.log_config(name).is_compacted:  # it would keep one letter of each key
            raise ShareError(ErrorCode.INVALID_CONFIG, f"the topic {name} needs cleanup.policy=delete")
        return topic

    async def _letters(
        self, queue: ShareQueue, spans: list[Span], config: LogConfig
    ) -> tuple[list[Entry], list[tuple[int, int]]]:
        """Return as many letters as fit a batch, and the offsets that need no further letter after these."""
        reader = BatchReader(self._partition, queue.settings.reads_committed)
        letters: list[Entry] = []
        done: list[tuple[int, int]] = []
        room = min(config.max_message_bytes, _BATCH_BYTES_MAX) - HEADER_SIZE
        for span in spans:
            for offset in range(span.first, min(span.end, span.first + _RECORDS_AT_ONCE_MAX)):
                is_gone = offset < self._partition.replica.offsets.log_start
                # A record that expired undelivered and is gone may have been aborted, which nothing can tell now.
                needs_empty_letter = is_gone and (span.deliveries > 0 or not reader.reads_committed)
                try:
                    record = None if is_gone else (await reader.records_at(offset))[0].get(offset)
                except ShareError as failure:
                    if failure.error is not ErrorCode.CORRUPT_MESSAGE:
                        raise
                    record, needs_empty_letter = None, True
                    await asyncio.sleep(0)  # each of its records reads the batch again
                if record is not None or needs_empty_letter:
                    letter = await self._letter(queue, span, offset, record, config)
                    if (room := room - _size(letter)) < 0 and letters:
                        return letters, done
                    letters.append(letter)
                done.append((done.pop()[0] if done and done[-1][1] == offset else offset, offset + 1))
        return letters, done

    async def _letter(
        self, queue: ShareQueue, span: Span, offset: int, record: Record | None, config: LogConfig
    ) -> Entry:
        """Build a letter. One that is too large for its topic loses the value, and then all that is copied."""
        partition, now_ms = self._partition, self._ports.wall_ms()
        copies, most = queue.settings.copies_records, _bytes_max(config)

        def about(omitted: str) -> list[Header]:
            facts = {
                "topic": partition.topic,
                "partition": partition.index,
                "offset": offset,
                "group": self._group_id,
                "delivery.count": span.deliveries,
                "message": span.reason,
                "series": queue.progress.series,
            } | ({"omitted": omitted} if omitted else {})
            if span.suspicion and span.reason == EXCEEDED and queue.settings.is_queue:
                facts["hint"] = "Its worker crashed, was killed or left while holding it."
            return [(PREFIX + name, str(value).encode(errors="replace")) for name, value in facts.items()]

        if copies and record is not None:
            own = [
                one
                for one in record.headers
                if one[0].strip() not in _TIMES and not one[0].startswith(PREFIX)
            ]
            try:
                if config.queue_enable:
                    queue_headers.parse_queue_headers(own)
            except queue_headers.QueueHeaderError:  # the topic would refuse the letter for good
                own = [one for one in own if not one[0].strip().lower().startswith(queue_headers.PREFIX)]
            for value, omitted in (record.value, ""), (None, "value"):
                letter = now_ms, record.key, value, own + about(omitted)
                if _size(letter) + HEADER_SIZE <= most or len(await _batch([letter], config)) <= most:
                    return letter
        return now_ms, None, None, about("record" if copies else "")


def _size(entry: Entry) -> int:
    """Return an upper bound of an encoded record's size."""
    _, key, value, headers = entry
    sizes = (
        _HEADER_OVERHEAD + len(name.encode(errors="surrogateescape")) + len(data or b"")
        for name, data in headers
    )
    return _RECORD_OVERHEAD + len(key or b"") + len(value or b"") + sum(sizes)


def _bytes_max(config: LogConfig) -> int:
    return min(config.batch_bytes_max, config.segment_bytes_max)


async def _batch(entries: Sequence[Entry], config: LogConfig) -> bytearray:
    """Build a batch for a topic. A single record that is too large for it is compressed, as by its publisher."""
    batch = build_new_batch(entries)
    is_large = len(entries) == 1 and _bytes_max(config) < len(batch) <= config.max_decompressed_message_bytes
    if is_large and config.compression_type in ("producer", "zstd"):
        pieces = compressed_pieces(ZSTD, memoryview(batch)[HEADER_SIZE:])
        return await slices.run(assemble_steps(parse_header(batch)._replace(attributes=ZSTD), pieces))
    return batch


async def publish(ports: SharePorts, topic: TopicImage, index: int, entries: Sequence[Entry]) -> int:
    """Write one batch with acks=all, and return its first offset. Raises ShareError."""
    request = ProduceRequest(acks=-1, timeout_ms=int(_TIMEOUT_S * 1000))
    data = request.PartitionProduceData(
        index=index, records=await _batch(entries, ports.log_config(topic.name))
    )
    request.topic_data = [request.TopicProduceData(name=topic.name, partition_data=[data])]
    response = await ports.router.send(ports.router.own, request, after(_TIMEOUT_S))
    answer = response.responses[0].partition_responses[0]
    if error := ErrorCode(answer.error_code):
        raise ShareError(
            error, f"{topic.name}-{index} answers {error.name}: {answer.error_message or ''}".rstrip(": ")
        )
    return int(answer.base_offset)


def _note_letters(
    progress: ShareProgress, topic_id: bytes, index: int, first: int, count: int
) -> DeadLetterPlace:
    for place in progress.letters:
        if (place.topic_id, place.partition, place.series) == (
            topic_id,
            index,
            progress.series,
        ) and not place.is_passed:
            place.first, place.end = min(place.first, first), max(place.end, first + count)
            place.count += count
            return place
    new = DeadLetterPlace(
        topic_id=topic_id,
        partition=index,
        series=progress.series,
        first=first,
        end=first + count,
        count=count,
    )
    progress.letters.append(new)
    return new
