"""Checks the queue headers of the records that are produced to a queue topic. A batch without any costs one search."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from odradek.proto.kafka.record_batch import BatchHeader
from odradek.proto.kafka.records import Header, read_runs
from odradek.proto.kafka.schema import Buffer
from odradek.proto.queue_headers import (
    DELAY_MS,
    DELIVER_AT,
    PREFIX,
    QueueHeaderError,
    QueueHeaders,
    parse_queue_headers,
)
from odradek.storage.log_config import LogConfig

_PREFIX: Final = PREFIX.encode()
SEARCHED_BYTES: Final = 256 * 1024


def may_have_queue_headers(data: Buffer) -> bool:
    """Whether the name of a queue header may be in these uncompressed bytes."""
    return _PREFIX in (data.tobytes() if isinstance(data, memoryview) else data)


def search_in_pieces(data: Buffer) -> Iterator[bool]:
    """Yield `may_have_queue_headers` for pieces of `data` that overlap, so that the caller can pause between them."""
    view = memoryview(data)
    for start in range(0, len(view), SEARCHED_BYTES):
        yield may_have_queue_headers(view[start : start + SEARCHED_BYTES + len(_PREFIX)])


def checked_runs(
    data: Buffer, batch: BatchHeader, config: LogConfig, now_ms: int
) -> Iterator[tuple[list[tuple[int, str]], bool]]:
    """Check the records in runs, between which the caller can pause.

    Yields the index and the reason of each refused record, and whether a record so far has a delay or a ttl."""
    for number, is_found in enumerate(search_in_pieces(data)):
        if is_found:
            break
        if number:
            yield [], False
    else:
        return
    previous: Sequence[Header] = ()
    parsed = QueueHeaders()
    is_timed = False
    for run in read_runs(data, batch.record_count, 0, batch.base_timestamp):
        refused = []
        for index, _, _, _, headers in run:
            try:
                if headers != previous:
                    parsed = parse_queue_headers(headers)
                    previous = headers
                    is_timed |= bool(parsed.delay_ms or parsed.ttl_ms)
                _check_times(parsed, config, now_ms)
            except QueueHeaderError as error:
                refused.append((index, str(error)))
        yield refused, is_timed


def _check_times(parsed: QueueHeaders, config: LogConfig, now_ms: int) -> None:
    ahead_ms = parsed.delay_ms or (parsed.deliver_at or 0) - now_ms
    if ahead_ms > config.queue_max_delay_ms:
        raise QueueHeaderError(
            f"Header {DELAY_MS if parsed.delay_ms else DELIVER_AT} makes the record due in {ahead_ms} ms, "
            f"odradek.queue.max.delay.ms allows {config.queue_max_delay_ms}"
        )
