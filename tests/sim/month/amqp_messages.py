"""Checks that each disk has the AMQP messages that are not finished, and is soon rid of the others."""

from collections import defaultdict

from tests.sim.month.files import DISK_BYTES
from tests.sim.month.rounds import LATE, NEVER

from odradek.proto.kafka.record_batch import iter_headers, iter_records
from odradek.storage.segment.sizing import bounds_of_volume

_FREED_WITHIN = 2 * LATE
"""The leader counts, deletes a round later, and tells its followers. Each of them then renames and removes files."""
_SEGMENT_BYTES = bounds_of_volume(DISK_BYTES).least_bytes
_HEADER_BYTES = 250
"""What a stored message takes besides its body."""


class Messages:
    """The bodies of the messages that the applications have published, and when each was finished."""

    def __init__(self, month):
        self._month = month
        self._finished_at = {}

    def new(self, padding=0):
        """Return a body that no other message has. Its publisher must have the confirm within this round."""
        body = b"message %d" % len(self._finished_at) + bytes(padding)
        self._finished_at[body] = NEVER
        return body

    def finish(self, body, within=0):
        self._finished_at[body] = self._month.now + within

    def check_disks(self):
        verdict = self._month.verdict
        unfinished = {body for body, at in self._finished_at.items() if at == NEVER}
        for node in self._month.cluster.nodes:
            stored = set()
            for folder, segments in _bodies_by_segment(node.disk).items():
                stored.update(*segments)
                self._check_size(node, folder, segments)
                if segments[0]:
                    last_finished_at = max(self._finished_at[body] for body in segments[0])
                    is_needed = self._month.now < last_finished_at + _FREED_WITHIN
                    verdict.check(is_needed, "M2 finished messages free their disk", node, folder)
            lost = sorted(body[:20] for body in unfinished - stored)
            verdict.check(not lost, "M3 a confirmed message stays on every replica", node, lost)

    def _check_size(self, node, folder, segments):
        sizes = {body: len(body) + _HEADER_BYTES for segment in segments for body in segment}
        freed_at = self._month.now - _FREED_WITHIN
        needed = sum(size for body, size in sizes.items() if self._finished_at[body] > freed_at)
        is_small = sum(sizes.values()) <= 2 * needed + 2 * _SEGMENT_BYTES
        name = "M2 a queue keeps twice its unfinished messages and two segments"
        self._month.verdict.check(is_small, name, node, folder, needed, sum(sizes.values()))
        is_merged = len(segments) <= 4 + 4 * sum(sizes.values()) // _SEGMENT_BYTES
        self._month.verdict.check(
            is_merged, "M6 the small segments of a queue merge", node, folder, len(segments)
        )


def _bodies_by_segment(disk):
    """Return the bodies in each segment, oldest first, by the folder of their queue."""
    found = defaultdict(list)
    for path in disk.files():
        folder = path.split("/")[1]
        if folder.startswith("amqp.") and path.endswith(".log"):
            data = bytes(disk.view(path))
            batches = [iter_records(data, at) for at, _ in iter_headers(data)]
            found[folder].append([bytes(record.value) for batch in batches for record in batch])
    return found
