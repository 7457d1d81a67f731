"""The output of the Raft core: a `Ready` lists what its caller has to write, send and apply, in this order.

1. If it has a snapshot from the leader, store that durably and restore the state machine from it, before all else.
2. Write its entries (they replace the log from `first_index` on), term and vote, after those of earlier `Ready`s. Send
   `messages_now` and the snapshot chunks at any time, also before the sync.
3. When this write **and all earlier ones** are synced, send `messages_after_durable` and call
   `Raft.on_durable(number)`. A `Ready` without a write also waits for the earlier writes.
4. Apply the committed entries in order. This need not wait for the write.
5. Complete each linearizable read once its index is applied, or fail it.

A failed write is never retried: nothing more is sent for the group.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from odradek.raft.core.messages import Message, SnapshotChunk
from odradek.raft.core.quorum import Configuration
from odradek.raft.core.read_index import ReadResult
from odradek.raft.core.types import Entry, HardState


@dataclass(frozen=True, slots=True)
class InstalledSnapshot:
    """A complete snapshot from the leader: the state and the configuration after the entry (`index`, `term`)."""

    index: int
    term: int
    data: bytes
    configuration: Configuration


@dataclass(frozen=True, slots=True)
class ChunkToSend:
    """Tells the caller to send follower `to` the `length` bytes at `offset` of the snapshot taken at log `index`."""

    to: int
    term: int
    index: int
    index_term: int
    configuration: Configuration
    total: int
    offset: int
    length: int

    def message(self, sender: int, data: bytes) -> SnapshotChunk:
        snapshot = self.index, self.index_term, self.configuration, self.total
        return SnapshotChunk(sender, self.to, self.term, *snapshot, self.offset, data)


class Ready(NamedTuple):
    """One batch of work from the Raft core: entries to write, messages to send before and after the sync, and
    commits."""

    number: int
    snapshot: InstalledSnapshot | None
    hard_state: HardState | None
    """The term and vote to write; None if they are unchanged. A new commit index alone causes no write."""
    commit: int
    """The commit index, which is stored together with `entries`."""
    first_index: int
    prev_term: int
    """Term of the entry before `first_index`. Both are 0 if there is nothing to write."""
    entries: Sequence[Entry]
    messages_now: Sequence[Message]
    messages_after_durable: Sequence[Message]
    chunks: Sequence[ChunkToSend]
    committed_first: int
    committed: Sequence[Entry]
    reads: Sequence[ReadResult]

    @property
    def must_write(self) -> bool:
        return self.hard_state is not None or bool(self.entries)
