"""Assembles a snapshot from the chunks that the Raft leader sends. Source: Raft thesis 5.1, figure 5.3."""

from io import BytesIO

from odradek.raft.core.messages import SnapshotChunk


class IncomingSnapshot:
    """Buffers the one snapshot that a follower is receiving. A chunk of another snapshot, sender or term starts over,
    because two nodes may serialise the same state differently."""

    __slots__ = ("_data", "_key")

    def __init__(self) -> None:
        self._key: tuple[object, ...] | None = None
        # Why not a bytearray: to make bytes of it copies them, which takes a second where the snapshot is large.
        self._data = BytesIO()

    def add(self, chunk: SnapshotChunk) -> bool:
        """Add a chunk, and return whether the snapshot is complete. Repeated or out-of-order chunks are ignored."""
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
        """Return the complete snapshot, and empty the buffer."""
        data = self._data.getvalue()
        self.drop()
        return data

    def drop(self) -> None:
        self._key = None
        self._data = BytesIO()
