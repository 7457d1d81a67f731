"""Which Raft entries are really on each node's disk, whatever the node itself believes.

Reads the durable bytes of the write-ahead log, each of them once in the life of a process.
"""

from collections import defaultdict

from odradek.raft.store.wal_format import ENTRIES, decode_entries, decode_frame


class WalWatch:
    def __init__(self, nodes):
        self.of = {node: DurableEntries(node) for node in nodes}

    def install(self, patches):
        """Scenarios outside this repository call this. The watch needs no patch."""


class DurableEntries:
    """Of one node."""

    def __init__(self, node):
        self._node = node
        self._incarnation = 0
        self._positions = defaultdict(int)  # by path
        self._terms = defaultdict(dict)  # by group, then by ascending index

    def holds(self, group_id, index, term):
        """Whether a power cut would leave this entry."""
        node = self._node
        if node.incarnation != self._incarnation:  # recovery may have cut the files
            self._incarnation = node.incarnation
            self._positions.clear()
            self._terms.clear()
        for path in node.disk.durable_files(".wal"):
            unread = bytes(node.disk.durable_view(path)[self._positions[path] :])
            self._positions[path] += self._read(unread)
        return self._terms[group_id].get(index) == term

    def _read(self, data):
        """Take the intact frames at the start of `data`; their size."""
        position = 0
        while (frame := decode_frame(data, position)) and frame.payload is not None:
            position = frame.end
            if frame.kind == ENTRIES:
                record, terms = decode_entries(frame.payload), self._terms[frame.group_id]
                while terms and next(reversed(terms)) >= record.first_index:
                    terms.popitem()
                terms.update(enumerate((entry.term for entry in record.entries), record.first_index))
        return position
