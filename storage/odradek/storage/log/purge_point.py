"""The file `purge-point`, which records up to which offset compaction has removed a log's tombstones and markers.

A replica that has a record, and then copies a log that lacks the record's tombstone or marker, would keep a deleted
key, or never learn how a transaction ended. So a follower may fetch offsets below the leader's purge point only if that
purge point has not changed since the follower's log was empty. Otherwise the follower empties its log, and adopts the
leader's purge point (`replication/follower/catch_up` in the node). Each purge gives a log a new one.

For example, a key has a record at offset 3 and its tombstone at 8. A follower copies the log up to 5, and goes down.
The leader compacts both away, and its purge point becomes 9. If the follower went on from 5, it would keep the key for
good. But 5 is below a purge point that the follower does not have, so it copies the log from the start.

The file is synced before the purge, and on a follower before the next append. It has one line: offset, time, node id
and their CRC-32C. Without an intact file, a log that may have been compacted counts as purged to its end.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import google_crc32c

from odradek.storage.disk.port import Disk, MissingFileError

PURGE_POINT: Final = "purge-point"
OWN: Final = -1


class PurgePoint(NamedTuple):
    """The offset up to which compaction has removed tombstones and transaction markers from a log.

    Two logs whose purge points agree in offset, time and originating node lack the same tombstones and markers.
    """

    offset: int = 0
    """No tombstone or marker at this offset or later was purged."""
    time_ms: int = 0
    """The time of the last purge."""
    node_id: int = OWN
    """The id of the node on which this purge point originated, or OWN for this node."""

    def after_purge(self, end_offset: int, now_ms: int) -> PurgePoint:
        return PurgePoint(max(self.offset, end_offset), max(self.time_ms + 1, now_ms))

    def sent_by(self, node_id: int) -> PurgePoint:
        return self._replace(node_id=node_id) if self.node_id == OWN else self

    def encode(self) -> bytes:
        fields = b"%d %d %d" % self
        return b"%b %d\n" % (fields, google_crc32c.value(fields))


NOTHING_PURGED: Final = PurgePoint()


def read_purge_point(disk: Disk, directory: str) -> PurgePoint | None:
    """Read a log's purge point, or None if its file is missing or damaged. Raises DiskError."""
    try:
        data = disk.read(f"{directory}/{PURGE_POINT}")
        offset, time_ms, node_id, _ = map(int, data.split())
    except (MissingFileError, ValueError):
        return None
    point = PurgePoint(offset, time_ms, node_id)
    return point if point.encode() == data else None
