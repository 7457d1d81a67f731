"""A snapshot coming in from the leader, chunk by chunk.
 Decides which chunk is expected next. Invariant: all bytes come from one sender, in one term, for one
snapshot: two nodes may serialise the same state differently, so their bytes are never mixed. Source: Raft
thesis 5.1, figure 5.3.
"""

from io import BytesIO

from odradek.raft.core.messages import SnapshotChunk


class IncomingSnapshot:
    """At most one at a time per group; a chunk of another snapshot starts over."""

    __slots__ = ("_data", "_key")

    def __init__(self) -> None:
        self._key: tuple[object, ...] | None = None
        # Why not a bytearray: to make bytes of it copies them, which takes a second where the snapshot is large.
        self._data = BytesIO()

    def add(self, chunk: SnapshotChunk) -> bool:
        """Take a chunk; True when the snapshot is complete. Chunks out of order or repeated change
        nothing."""
        key = (chunk.sender, chunk.term, chunk.index, chunk.index_term, chunk.configuration, chunk.total)
        if key != self._key:
            self._key = key
            self._data = BytesIO()
        if chunk.offset == self.next_offset and chunk.offset + len(chunk.data) <= chunk.total:
            self._data.write(chunk.data)
        return self.next_offset == chunk.total

    @property
    def next_offset(self) -> int:
        return self._data.tell()

    def take(self) -> bytes:
        """The complete snapshot; nothing is kept."""
        data = self._data.getvalue()
        self.drop()
        return data

    def drop(self) -> None:
        self._key = None
        self._data = BytesIO()
