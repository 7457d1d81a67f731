"""One member of the simulated group: a core, its files, and a machine that counts.

The write-ahead log and the snapshots are those of production, on a disk in memory that loses what was not synced. So
what a node finds after a crash, or after its files were damaged (`raft_damage`), is what a real one would find.
"""

from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from tests.property.raft_invariants import check

from odradek.raft.core.log_view import LogView
from odradek.raft.core.messages import Message, SnapshotChunk
from odradek.raft.core.raft import Raft
from odradek.raft.core.ready import InstalledSnapshot, Ready
from odradek.raft.core.types import CONFIGURATION, NO_NODE, Entry, HardState, SnapshotMeta
from odradek.raft.store.snapshot_store import RaftSnapshotStore
from odradek.raft.store.wal import Wal
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.disk.port import DiskFullError

if TYPE_CHECKING:
    from tests.property.raft_world import World

WAL, SNAPSHOTS = "wal", "snapshots"


@dataclass
class Durable:
    """What is known to survive a crash, as the invariants count it."""

    hard_state: HardState = field(default_factory=HardState)
    base_index: int = 0
    base_term: int = 0
    entries: list[Entry] = field(default_factory=list)

    @property
    def last_index(self) -> int:
        return self.base_index + len(self.entries)

    @property
    def last_term(self) -> int:
        return self.entries[-1].term if self.entries else self.base_term

    def write(self, ready: Ready) -> None:
        if ready.entries:
            skip = max(self.base_index + 1 - ready.first_index, 0)
            start = ready.first_index + skip - self.base_index - 1
            check(start <= len(self.entries), "R3 the log on disk has no gap", start, len(self.entries))
            del self.entries[start:]
            self.entries += ready.entries[skip:]
        if ready.hard_state is not None:
            check(ready.hard_state.term >= self.hard_state.term, "R2 the term on disk never goes back")
            self.hard_state = ready.hard_state

    def holds(self, index: int, term: int) -> bool:
        if index <= self.base_index:
            return True
        at = index - self.base_index - 1
        return at < len(self.entries) and self.entries[at].term == term


def new_files() -> MemoryDisk:
    files = MemoryDisk()
    for folder in (WAL, SNAPSHOTS):
        files.makedirs(folder)
    files.sync_dir("")
    return files


class Node:
    """A core with its files and its machine (the index up to which it has applied)."""

    def __init__(self, node_id: int, world: "World") -> None:
        self.id = node_id
        self.world = world
        self.files = new_files()
        self.disk = Durable()
        self.core: Raft | None = None
        self.incarnation = 0
        self.paused_until = 0
        self.obstructed_until = 0
        # Its disk replaces one that was lost.
        self.is_replaced = False
        # Its files lost something since it ran.
        self.is_hurt = False
        self.start()

    def start(self) -> None:
        world = self.world
        self.incarnation += 1
        # Until when the disk is full, or hangs; and the snapshot that waits for room, with all that comes after it.
        self.obstructed_until = 0
        self.is_full = False
        self.installing: Ready | None = None
        self.writes: deque[tuple[Ready, list[Message]]] = deque()
        self.syncs: deque[tuple[int, Callable[[], None], Callable[[], None]]] = deque()
        self.sync_number = 0
        self.scheduled = -1
        # By read id: what had been acknowledged when the read began.
        self.reads: dict[int, int] = {}
        self.posted: deque[Callable[[], None]] = deque()
        self.wal = Wal(self.files, WAL, self.id, self, world.segment_bytes)
        self.wal.open()
        self.store = RaftSnapshotStore(
            self.files, SNAPSHOTS, SteppedFlusher("raft", self.posted.append, self.on_failure)
        )
        self.store.open()
        log, hard_state, snapshot, data = self.restored()
        self.applied = int(data.split()[0]) if data else 0
        # Nonsense on purpose: a node that has the configuration on its disk does not listen.
        knows_members = snapshot is not None or any(
            entry.kind == CONFIGURATION for entry in log.all_entries()
        )
        voters = [99] if knows_members else world.founders
        self.core = Raft(self.id, voters, world.config, world.random, log, hard_state, snapshot, world.now)
        self.seen_commit = 0
        self.written_last = log.last_index
        self.settle()

    @property
    def is_whole(self) -> bool:
        """It has everything that it acknowledged."""
        state = self.disk.hard_state
        return bool(self.disk.last_index) and not (self.is_hurt or state.damaged or state.incomplete)

    def restored(self) -> tuple[LogView, HardState, SnapshotMeta | None, bytes]:
        """As `RaftHost` does it."""
        record = self.wal.take_group(0)
        snapshot, data = self.store.load(0) or (None, b"")
        log, hard_state = record.restored(snapshot, only_here=False)
        if hard_state.damaged:
            snapshot, data = None, b""
            self.wal.append(self.on_durable, 0, 0, hard_state, 0, 0, (), 0)
        else:
            self.check_found(log, hard_state)
            if log.last_index != record.last_index:
                self.wal.note_reset(0, log.last_index, log.last_term)
            if snapshot is not None:
                self.wal.note_snapshot(0, snapshot.index)
        self.is_hurt = False
        self.disk = Durable(hard_state, log.base_index, log.base_term, list(log.all_entries()))
        return log, hard_state, snapshot, data

    def check_found(self, log: LogView, found: HardState) -> None:
        """What was durable is there, or the node knows that it is not."""
        before = self.disk
        has_entries = log.last_index >= before.last_index or log.last_term > before.last_term
        check(has_entries, "R8 lost entries show", self.id, before.last_index, log.last_index)
        had = before.hard_state
        has_vote = found.term > had.term or (found.term == had.term and had.vote in (NO_NODE, found.vote))
        check(has_vote, "R8 a lost vote shows", self.id, had, found)

    def crash(self) -> None:
        """Any part of what was not synced may have reached the disk."""
        self.files.crash(self.world.random)
        self.core = None
        self.incarnation += 1

    def stop(self) -> None:
        """End in good order: the log notes how far it is, if there is room."""
        with suppress(DiskFullError):
            self.wal.close()
        for _, sync, _ in self.syncs:
            sync()

    # -- the core's shell

    def settle(self) -> None:
        """Carry out every `Ready`, as the shell does."""
        core, invariants = self.core, self.world.invariants
        assert core is not None
        while self.installing is None and (ready := core.ready()) is not None:
            invariants.check_ready(self, ready)
            if ready.snapshot is not None and self.is_full:
                self.installing = ready
            else:
                self.perform(core, ready)
        with suppress(DiskFullError):
            self.wal.flush()
        invariants.check_core(self)
        deadline = core.next_deadline
        if deadline is not None and (self.scheduled < 0 or deadline < self.scheduled):
            self.scheduled = deadline
            self.world.after(deadline - self.world.now, self, partial(self.on_timer, deadline))
        self.maybe_snapshot()

    def perform(self, core: Raft, ready: Ready) -> None:
        if ready.snapshot is not None:
            self.install(ready.snapshot)
        if ready.must_write:
            self.wal.append(
                self.on_durable,
                ready.number,
                0,
                ready.hard_state,
                ready.first_index,
                ready.prev_term,
                ready.entries,
                ready.commit,
            )
            self.writes.append((ready, list(ready.messages_after_durable)))
        elif self.writes:
            self.writes[-1][1].extend(ready.messages_after_durable)
        else:
            self.send(ready.messages_after_durable)
        self.send(ready.messages_now)
        self.send_chunks(core, ready)
        for index, entry in enumerate(ready.committed, ready.committed_first):
            self.world.invariants.check_applied(self, index, entry)
            self.applied = index
        for read in ready.reads:
            self.world.invariants.check_read(self, read)

    def send_chunks(self, core: Raft, ready: Ready) -> None:
        for chunk in ready.chunks:
            data = self.store.read(0, chunk.index, chunk.index_term, chunk.offset, chunk.length)
            if data is None or len(data) != chunk.length:
                core.on_snapshot_unreadable(chunk.to)
                continue
            fields = (chunk.index, chunk.index_term, chunk.configuration, chunk.total, chunk.offset, data)
            self.send([SnapshotChunk(self.id, chunk.to, chunk.term, *fields)])

    def on_timer(self, deadline: int) -> None:
        assert self.core is not None
        if deadline != self.scheduled:
            return
        self.scheduled = -1
        self.core.on_timer(self.world.now)
        self.settle()

    def send(self, messages: Sequence[Message]) -> None:
        for message in messages:
            self.world.invariants.check_message(self, message)
            self.world.send(message)

    # -- the thread that syncs the write-ahead log

    def submit(self, log, end_offset, generation, target):
        self.sync_then(target, lambda: log.on_flushed(end_offset, generation))

    def sync_then(self, target, done):
        """See `Flusher.sync_then`. They end in order: one that would end early waits for the earlier ones."""
        self.sync_number += 1
        self.syncs.append((self.sync_number, target.sync, done))
        delay = max(self.world.disk_delay(), self.obstructed_until - self.world.now)
        self.world.after(delay, self, partial(self.on_synced, self.sync_number))

    def close(self) -> None:
        """See `Flusher.close`."""

    def on_synced(self, number: int) -> None:
        if self.syncs and self.syncs[0][0] <= number:
            while self.syncs and self.syncs[0][0] <= number:
                _, sync, done = self.syncs.popleft()
                sync()
                done()
            self.settle()

    def on_durable(self, number: int) -> None:
        """See `wal.OnDurable`."""
        assert self.core is not None
        while self.writes and self.writes[0][0].number <= number:
            ready, messages = self.writes.popleft()
            self.disk.write(ready)
            self.send(messages)
        if number:
            self.core.on_durable(number, self.world.now)

    # -- snapshots

    def install(self, snapshot: InstalledSnapshot) -> None:
        """The leader's snapshot is durable before anything that follows is written."""
        self.applied = int(snapshot.data.split()[0])
        check(self.applied == snapshot.index, "R10 a snapshot is complete", snapshot)
        self.save(
            SnapshotMeta(snapshot.index, snapshot.term, len(snapshot.data), snapshot.configuration),
            snapshot.data,
        )
        self.wal.note_reset(0, snapshot.index, snapshot.term)
        self.wal.note_snapshot(0, snapshot.index)
        self.disk = Durable(self.disk.hard_state, snapshot.index, snapshot.term)
        # What is being written there precedes it.
        self.writes = deque((ready._replace(entries=()), messages) for ready, messages in self.writes)

    def save(self, meta: SnapshotMeta, data: bytes) -> None:
        for _ in self.store.write(0, meta.index, meta.term, meta.configuration, [data], lambda meta: None):
            pass
        while self.posted:
            self.posted.popleft()()

    def obstruct(self, duration_ms: int, noticed_ms: int, *, is_full: bool) -> None:
        """The disk has no room for so long, or hangs. The node knows after `noticed_ms`."""
        if self.core is None or self.is_full or self.obstructed_until:
            return
        self.is_full = is_full
        if is_full:
            self.files.fail_call(1, sticky=True, full=True)
        else:
            self.obstructed_until = self.world.now + duration_ms
        self.world.after(noticed_ms, self, partial(self.tell, False))
        self.world.after(noticed_ms + duration_ms, self, self.on_room)

    def tell(self, is_writable: bool) -> None:
        assert self.core is not None
        self.core.on_writable(is_writable, self.world.now)
        self.settle()

    def on_room(self) -> None:
        self.files.heal()
        self.is_full = False
        self.obstructed_until = 0
        assert self.core is not None
        ready, self.installing = self.installing, None
        if ready is not None:
            self.perform(self.core, ready)
        self.tell(True)

    def maybe_snapshot(self) -> None:
        core, disk = self.core, self.disk
        assert core is not None
        every = self.world.snapshot_every
        if not every or core.log.applied - disk.base_index < every or self.writes or self.is_full:
            return
        index = core.log.applied
        term = core.log.term_at(index)
        assert term is not None
        data = b"%d " % index + b"s" * self.world.random.randint(0, 200)
        meta = SnapshotMeta(index, term, len(data), core.configuration_at(index))
        self.save(meta, data)
        del disk.entries[: index - disk.base_index]
        disk.base_index, disk.base_term = index, term
        self.wal.note_snapshot(0, index)
        core.on_snapshot_stored(meta, index + 1 - self.world.trailing)

    def on_failure(self, error: Exception) -> None:
        raise error
