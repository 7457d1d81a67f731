"""Writes the dead letters of a share partition to its group's topic (KIP-1191), and notes where they are.

Dead letters are written in the order in which their records died, and keep the record's own headers. If a crash has
duplicated one, only the second copy counts for a redrive.

A dead letter may exceed `max.message.bytes` by 16 KiB, for its headers. A larger one is compressed with zstd. It loses
its value if it still does not fit, or if the record is damaged.
"""

from __future__ import annotations

from collections.abc import Sequence
from copy import copy
from typing import Final

from odradek.common import slices
from odradek.node.metadata.image import TopicImage
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.dead_letters.dead_messages import DeadLetterState
from odradek.node.queues.dead_letters.dead_reading import read_dead
from odradek.node.queues.dead_letters.sending import DeadLetterSending
from odradek.node.queues.dead_letters.topic_names import PREFIX_SETTING, dead_letter_prefix
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.leader.reader import BatchReader
from odradek.node.queues.state import dead_letter_ranges
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.open_records import Span
from odradek.node.queues.state.queue import EXCEEDED, ShareQueue
from odradek.node.requests import one_partition
from odradek.node.requests.router import after
from odradek.proto import queue_headers
from odradek.proto.kafka.compression import ZSTD, compressed_pieces
from odradek.proto.kafka.errors import ErrorCode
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
from odradek.storage.queue.run import ranges_of

PREFIX: Final = "__dlq.errors."
"""Begins the names of the headers that say where a record has died, and why."""
_TIMES: Final = (
    queue_headers.DELAY_MS,
    queue_headers.DELIVER_AT,
    queue_headers.TTL_MS,
    queue_headers.EXPIRES_AT,
)
_ENABLE: Final = "errors.deadletterqueue.group.enable"
_AUTO_CREATE: Final = "errors.deadletterqueue.auto.create.topics.enable"
_TIMEOUT_S: Final = 10.0
_RECORDS_AT_ONCE_MAX: Final = 200
_BATCH_BYTES_MAX: Final = 1024 * 1024
_RECORD_OVERHEAD: Final = 32
_HEADER_OVERHEAD: Final = 10


class DeadLetterTopicWriter:
    """The `DeadLetterWriter` for a dead-letter topic. A dead letter that fails holds up all later ones."""

    extra_pause_s = 0.0

    def __init__(
        self, ports: SharePorts, group_id: str, partition: LocalPartition, sending: DeadLetterSending
    ) -> None:
        self.stuck: dict[int, DeadLetterState] = {}
        self._ports = ports
        self._group_id = group_id
        self._partition = partition
        self._sending = sending

    def reset(self) -> None:
        assert not self.stuck, self.stuck

    async def write(self, queue: ShareQueue) -> None:
        """Write one batch of dead letters, and finish their records. Raises ShareError."""
        topic = await self._topic(queue.settings.dead_letter_topic)
        spans = _oldest_dead(queue)
        await self._sending.deaths_stored()
        dead_letter_ranges.begin_series(queue, self._ports.random)
        dead_letters, done = await self._dead_letters(queue, spans, self._ports.log_config(topic.name))
        await self._sending.run(self._send(queue, topic, dead_letters, done))

    async def _send(
        self, queue: ShareQueue, topic: TopicImage, dead_letters: list[Entry], done: list[int]
    ) -> None:
        if dead_letters:
            index = self._partition.index % len(topic.partitions)
            series = dead_letter_ranges.before_write(queue)
            first = await publish(self._ports, topic, index, dead_letters)
            dead_range = dead_letter_ranges.add(
                queue, series, topic.topic_id, index, range(first, first + len(dead_letters))
            )
            dead_letter_ranges.note_death(dead_range, min(done), self._ports.wall_ms())
        for first, end in ranges_of(sorted(done)):
            queue.finish_forwarded(first, end)

    async def _topic(self, name: str) -> TopicImage:
        """Return the dead-letter topic if its name and configs allow dead letters. Raises ShareError."""
        ports = self._ports
        prefix = dead_letter_prefix(ports.config())
        if not name.startswith(prefix):
            message = f"the topic {name} must begin with {prefix} ({PREFIX_SETTING})"
            raise ShareError(ErrorCode.INVALID_CONFIG, message)
        if ports.image().topic(name) is None and ports.config().value(_AUTO_CREATE):
            await ports.router.send(ports.router.own, _creation_of(name), after(_TIMEOUT_S))
        topic = ports.image().topic(name)
        if topic is None:
            advice = f"create it with {_ENABLE}=true, or repeat `odradek queue create`"
            message = f"the topic {name} does not exist: {advice}"
            raise ShareError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, message)
        if not ports.log_config(name).dead_letter_group_enable:
            raise ShareError(ErrorCode.INVALID_CONFIG, f"the topic {name} needs {_ENABLE}=true")
        if ports.log_config(name).is_compacted:  # it would keep one dead letter of each key
            raise ShareError(ErrorCode.INVALID_CONFIG, f"the topic {name} needs cleanup.policy=delete")
        return topic

    async def _dead_letters(
        self, queue: ShareQueue, spans: list[Span], config: LogConfig
    ) -> tuple[list[Entry], list[int]]:
        """Return as many dead letters as fit a batch, and the offsets that are done once these are written."""
        reader = BatchReader(self._partition, queue.settings.reads_committed)
        dead_letters: list[Entry] = []
        done: list[int] = []
        room = min(config.max_message_bytes, _BATCH_BYTES_MAX) - HEADER_SIZE
        for span in spans:
            for offset in range(span.first, min(span.end, span.first + _RECORDS_AT_ONCE_MAX)):
                record, needs_dead_letter = await self._read(reader, span, offset)
                if needs_dead_letter:
                    dead_letter = await self._dead_letter(queue, span, offset, record, config)
                    room -= _size(dead_letter)
                    if room < 0 and dead_letters:
                        return dead_letters, done
                    dead_letters.append(dead_letter)
                done.append(offset)
        return dead_letters, done

    async def _read(self, reader: BatchReader, span: Span, offset: int) -> tuple[Record | None, bool]:
        """Return a dead record if the log still has it, and whether it needs a dead letter. Raises ShareError."""
        found = await read_dead(self._partition, reader, offset)
        if found.is_trimmed:
            # One that has expired undelivered may have been aborted, which nothing can tell now.
            return None, span.deliveries > 0 or not reader.reads_committed
        return found.record, found.record is not None or bool(found.damage)

    async def _dead_letter(
        self, queue: ShareQueue, span: Span, offset: int, record: Record | None, config: LogConfig
    ) -> Entry:
        """Build a dead letter. One that is too large for its topic loses the value, and then all that is copied."""
        now_ms = self._ports.wall_ms()
        if not queue.settings.copies_records:
            return now_ms, None, None, self._death_headers(queue, span, offset, "")
        if record is not None:
            own = _own_headers(record, config)
            for value, omitted in (record.value, ""), (None, "value"):
                dead_letter = (
                    now_ms,
                    record.key,
                    value,
                    own + self._death_headers(queue, span, offset, omitted),
                )
                if await _fits(dead_letter, config):
                    return dead_letter
        return now_ms, None, None, self._death_headers(queue, span, offset, "record")

    def _death_headers(self, queue: ShareQueue, span: Span, offset: int, omitted: str) -> list[Header]:
        """Return the headers that say where a record has died, and why."""
        facts = {
            "topic": self._partition.topic,
            "partition": self._partition.index,
            "offset": offset,
            "group": self._group_id,
            "delivery.count": span.deliveries,
            "message": span.reason,
            "series": queue.progress.series,
        }
        if omitted:
            facts["omitted"] = omitted
        if span.suspicion and span.reason == EXCEEDED and queue.settings.is_queue:
            facts["hint"] = "Its worker crashed, was killed or left while holding it."
        return [(PREFIX + name, str(value).encode(errors="replace")) for name, value in facts.items()]


def _oldest_dead(queue: ShareQueue) -> list[Span]:
    """Return copies of the spans for the next batch. The spans themselves may be split meanwhile."""
    spans = []
    count = 0
    for span in queue.open.archiving:
        spans.append(copy(span))
        count += span.end - span.first
        if count >= _RECORDS_AT_ONCE_MAX:
            break
    return spans


def _creation_of(name: str) -> CreateTopicsRequest:
    configs = [CreateTopicsRequest.CreatableTopicConfig(name=_ENABLE, value="true")]
    topic = CreateTopicsRequest.CreatableTopic(
        name=name, num_partitions=-1, replication_factor=-1, configs=configs
    )
    return CreateTopicsRequest(topics=[topic], timeout_ms=int(_TIMEOUT_S * 1000))


def _own_headers(record: Record, config: LogConfig) -> list[Header]:
    """Return the headers that a dead letter keeps. It has no delay or expiry, and no headers of an earlier death."""
    own = [
        (name, value)
        for name, value in record.headers
        if name.strip() not in _TIMES and not name.startswith(PREFIX)
    ]
    if config.queue_enable:
        try:
            queue_headers.parse_queue_headers(own)
        except queue_headers.QueueHeaderError:  # the topic would refuse the dead letter for good
            return [
                (name, value)
                for name, value in own
                if not name.strip().lower().startswith(queue_headers.PREFIX)
            ]
    return own


async def _fits(dead_letter: Entry, config: LogConfig) -> bool:
    most = _bytes_max(config)
    return _size(dead_letter) + HEADER_SIZE <= most or len(await _batch([dead_letter], config)) <= most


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
    batch = await _batch(entries, ports.log_config(topic.name))
    request = one_partition.produce(topic.name, index, batch, int(_TIMEOUT_S * 1000))
    response = await ports.router.send(ports.router.own, request, after(_TIMEOUT_S))
    answer = response.responses[0].partition_responses[0]
    if error := ErrorCode(answer.error_code):
        raise ShareError(
            error, f"{topic.name}-{index} answers {error.name}: {answer.error_message or ''}".rstrip(": ")
        )
    return int(answer.base_offset)
