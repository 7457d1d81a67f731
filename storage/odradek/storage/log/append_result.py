"""What became of an append. Part of the log's interface, apart from it because every API reads it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.log_config import LogConfig
from odradek.storage.producers.producer_state import Duplicate
from odradek.storage.validation.batch_validator import RecordFault


@dataclass(slots=True)
class AppendResult:
    """One produced batch, or what was replicated at once. Offsets are -1 unless `error` is NONE.

    Never changed. It is not frozen, because that triples the cost of making one.
    """

    error: ErrorCode
    base_offset: int = -1
    last_offset: int = -1
    log_append_time_ms: int = -1
    log_start_offset: int = -1
    duplicate: bool = False
    record_errors: tuple[RecordFault, ...] = ()
    error_message: str | None = None


UNAVAILABLE: Final = AppendResult(ErrorCode.KAFKA_STORAGE_ERROR)
"""The log directory is offline."""


def refused(verdict: Duplicate | ErrorCode, config: LogConfig, log_start_offset: int) -> AppendResult:
    """The answer to a batch that the producer state does not want: a duplicate is a success with its old offsets."""
    if isinstance(verdict, ErrorCode):
        return AppendResult(verdict)
    stamp_ms = verdict.timestamp if config.message_timestamp_type == "LogAppendTime" else -1
    return AppendResult(
        ErrorCode.NONE, verdict.base_offset, verdict.last_offset, stamp_ms, log_start_offset, duplicate=True
    )
