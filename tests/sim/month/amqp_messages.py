"""Checks that each disk has the AMQP messages that are not finished, and is soon rid of the others."""

from collections import defaultdict

from tests.sim.month.rounds import LATE, NEVER

from odradek.proto.kafka.record_batch import iter_headers, iter_records

_FREED_WITHIN = 2 * LATE
"""The leader counts, deletes a round later, and tells its followers. Each of them then renames and removes files."""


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
                if segments[0]:
                    last_finished_at = max(self._finished_at[body] for body in segments[0])
                    is_needed = self._month.now < last_finished_at + _FREED_WITHIN
                    verdict.check(is_needed, "M2 finished messages free their disk", node, folder)
            lost = sorted(body[:20] for body in unfinished - stored)
            verdict.check(not lost, "M3 a confirmed message stays on every replica", node, lost)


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
