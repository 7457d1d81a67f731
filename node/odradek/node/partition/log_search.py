"""The searches of ListOffsets in a partition that has only its local log. `tiers/search` extends them to the store."""

from __future__ import annotations

from odradek.common.slices import Steps
from odradek.storage.partition import timestamps
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.partition.timestamps import Found


class LogSearch:
    """Finds records by time or position. `storage/partition/timestamps` describes each search."""

    def __init__(self, log: PartitionLog) -> None:
        self._log = log

    def timestamp(self, timestamp: int) -> Steps[Found]:
        return timestamps.search_timestamp(self._log, timestamp)

    def newest(self, end_offset: int) -> Steps[Found]:
        return timestamps.search_newest(self._log, end_offset)

    def unread(self, offset: int, end_offset: int) -> Steps[Found]:
        return timestamps.search_unread(self._log, offset, end_offset)

    def batch(self, offset: int, *, is_largest: bool) -> Steps[Found]:
        return timestamps.search_batch(self._log, offset, is_largest=is_largest)
