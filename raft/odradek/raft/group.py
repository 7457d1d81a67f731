"""Runs one Raft group on this node: does the writes and sends that the Raft core asks for, and completes futures.

A vote or acknowledgement is sent only after its write and all earlier ones are synced. A received snapshot is stored
before it is restored, and before any later write. The state machine is told of a lost leadership before entries of the
next leader are applied, and of a gained one after all older entries. Applying yields to the event loop, so the group
keeps answering its peers.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from odradek.common.slices import Steps, prioritize, release
from odradek.raft.applied import Applier
from odradek.raft.core.messages import Message, TimeoutNow
from odradek.raft.core.quorum import Configuration
from odradek.raft.core.raft import Raft
from odradek.raft.core.ready import ChunkToSend, Ready
from odradek.raft.core.status import Status, status_of
from odradek.raft.core.types import NO_NODE, NORMAL, Role, SnapshotMeta
from odradek.raft.ports import (
    ApplyError,
    MembershipChangeError,
    NotLeaderError,
    ProposalQueueFullError,
    ProposalTooLargeError,
    StateMachine,
    TransferError,
)
from odradek.raft.requests import PendingRequests, stopped
from odradek.raft.store.snapshot_queue import SnapshotQueue
from odradek.raft.store.snapshot_store import RaftSnapshotStore
from odradek.raft.store.wal import Wal
from odradek.raft.store.wal_writer import WalWriter

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class HostContext:
    """The storage, network and scheduling that all Raft groups of a `RaftHost` share."""

    wal: Wal
    writer: WalWriter
    snapshots: RaftSnapshotStore
    snapshot_queue: SnapshotQueue
    run: Callable[[Steps[None]], asyncio.Future[None]]
    """Runs a generator in short pieces between other work of the event loop, until it ends or Raft stops."""
    now_ms: Callable[[], int]
    wake: Callable[["RaftGroup"], None]
    """Schedules the group to do its pending I/O in the next turn of the event loop."""
    on_membership: Callable[["RaftGroup"], None]
    snapshot_log_bytes: int
    trailing_log_bytes: int


class RaftGroup:
    """The interface to one Raft group: proposals, linearizable reads, membership changes and leadership transfer."""

    def __init__(self, group_id: int, raft: Raft, machine: StateMachine, context: HostContext) -> None:
        self.group_id = group_id
        self.raft = raft
        self.is_urgent = False
        """If set, applying this group's entries has priority over other work that `common/slices` schedules."""
        # The deadline for which `GroupDeadlines` has queued this group.
        self.scheduled_ms: int | None = None
        self.outbox: list[Message] = []
        """The messages that the host sends after the next `process`."""
        self._applied = Applier(group_id, machine)
        self.may_apply = False  # set by `load`; while False, no entries are applied
        self.commit_at_start = raft.log.commit
        self._is_applying = False
        self._context = context
        self._requests = PendingRequests(group_id)
        self._unsynced: deque[tuple[int, list[Message]]] = deque()
        self._installing = False
        self._leading_term: int | None = None
        self._snapshot_running = False
        self._snapshot_waits = False  # for the end of the entry that is being applied
        self._failure: BaseException | None = None
        self._before_write: Callable[[], None] | None = None
        self._is_before_write = False
        # The last configuration that `on_membership` was called for.
        self._told: Configuration = raft.configuration

    # -- for users

    @property
    def is_leader(self) -> bool:
        """Whether this node leads, and its state machine has applied everything that earlier leaders committed."""
        return self._leading_term == self.raft.term and self.raft.role == Role.LEADER

    @property
    def leads_alone(self) -> bool:
        """Whether this node leads as the only voter. No other can have replaced it, so a read needs no `read_index`."""
        raft = self.raft
        return (
            self._failure is None and self.is_leader and raft.is_only_voter and raft.is_membership_committed
        )

    @property
    def term(self) -> int:
        return self.raft.term

    @property
    def leader_id(self) -> int | None:
        """The leader as far as known; possibly this node while `is_leader` is not true yet."""
        return None if self.raft.leader_id == NO_NODE else self.raft.leader_id

    @property
    def damaged(self) -> bool:
        """Whether acknowledged entries are missing on this node's disk. It then neither votes nor leads."""
        return self.raft.hard_state.damaged

    @property
    def is_installing(self) -> bool:
        """Whether the state machine is stale, because a snapshot from the leader is not restored yet. With an
        unwritable disk that can last long."""
        return self._installing or self._applied.index < self.raft.log.base_index

    @property
    def applied_index(self) -> int:
        return self._applied.index

    @property
    def snapshot_index(self) -> int:
        """The last index in the stored snapshot, or 0 if there is none."""
        return 0 if self.raft.snapshot is None else self.raft.snapshot.index

    def read_snapshot(self, offset: int, length: int) -> bytes | None:
        """Read from the stored snapshot. Empty if there is none, None if no file can be opened. Raises DiskError."""
        if (meta := self.raft.snapshot) is None:
            return b""
        length = min(length, meta.size - offset)
        return self._context.snapshots.read(self.group_id, meta.index, meta.term, offset, length)

    def applied_entries(self) -> Iterator[tuple[int, bytes]]:
        """Return index and data of the proposals that are applied by now, and not in the stored snapshot."""
        log, first = self.raft.log, self.snapshot_index + 1
        entries = log.all_entries()[first - 1 - log.base_index : self.applied_index - log.base_index]
        return ((index, one.data) for index, one in enumerate(entries, first) if one.kind == NORMAL)

    def propose(self, data: bytes) -> asyncio.Future[int]:
        """Replicate `data`. The future gives its index once it is committed and applied on this node.

        It fails with NotLeaderError (nothing happened, or leadership was lost and the outcome is unknown),
        ProposalTooLargeError, ProposalQueueFullError or RaftStoppedError.
        """
        return self.propose_many((data,))

    def propose_many(self, proposals: Sequence[bytes]) -> asyncio.Future[int]:
        """Replicate several proposals as consecutive entries. The future gives the index of the last one."""
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        error = self._refusal(proposals)
        if error is not None:
            future.set_exception(error)
            return future
        index = self.raft.propose(proposals, self._context.now_ms())
        if index is not None:
            self._requests.add_proposal(index, future)
        elif self.raft.transfer_to != NO_NODE:
            future.set_exception(NotLeaderError(self.raft.transfer_to))
        elif self.raft.role == Role.LEADER:
            future.set_exception(
                ProposalQueueFullError("too many bytes wait to be committed: try again later")
            )
        else:
            future.set_exception(NotLeaderError(self.leader_id))
        if not self._is_before_write:  # else `process` is about to write the entry
            self._context.wake(self)
        return future

    def before_write(self, propose: Callable[[], None]) -> None:
        """Call `propose` once, just before the group's next write. It replaces a callback that still waits.

        So a caller can collect the commands of a turn of the event loop in one proposal, without delaying any."""
        self._before_write = propose
        if self._failure is None:
            self._context.wake(self)
        else:
            asyncio.get_running_loop().call_soon(self._call_before_write)

    def _call_before_write(self) -> None:
        propose = self._before_write
        self._before_write = None
        if propose is not None:
            propose()

    def _refusal(self, proposals: Sequence[bytes]) -> Exception | None:
        if self._failure is not None:
            return stopped(self.group_id, self._failure)
        if not self.is_leader:
            return NotLeaderError(self.leader_id)
        limit = self.raft.config.proposal_bytes_max
        for data in proposals:
            if len(data) > limit:
                return ProposalTooLargeError(f"a proposal of {len(data)} bytes exceeds the limit of {limit}")
        return None if proposals else ValueError("nothing to propose")

    def read_index(self, *, applied: bool = True) -> asyncio.Future[int]:
        """Begin a linearizable read: the future is done once this node has applied all that was committed before now.

        It works on every member, and gives the commit index. With `applied=False` it waits only until a quorum has
        confirmed the leader. It fails with NotLeaderError if that times out (try again), or RaftStoppedError.
        """
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        if self._failure is not None:
            future.set_exception(stopped(self.group_id, self._failure))
            return future
        self._requests.add_read(self.raft.read(self._context.now_ms()), future, applied=applied)
        self._context.wake(self)
        return future

    def transfer_leadership(self, to: int) -> asyncio.Future[None]:
        """Hand over to the voter `to`. Done when this node leads no longer; until then proposals are refused.

        Fails with TransferError when `to` is no other voter, or did not take over within an election timeout (this
        node leads on), NotLeaderError or RaftStoppedError.
        """
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        raft = self.raft
        self._call_before_write()  # the transfer would refuse what was collected
        if self._failure is not None:
            future.set_exception(stopped(self.group_id, self._failure))
        elif raft.transfer_leadership(to, self._context.now_ms()):
            if not self._requests.set_transfer(to, raft.term, future):
                future.set_exception(TransferError(f"leadership is already being transferred to node {to}"))
        elif raft.role != Role.LEADER:
            future.set_exception(NotLeaderError(self.leader_id))
        else:
            future.set_exception(TransferError(f"leadership cannot be transferred to node {to} now"))
        self._context.wake(self)
        return future

    def change_membership(self, voters: Iterable[int], learners: Iterable[int] = ()) -> asyncio.Future[None]:
        """Change the members to exactly these voters and learners. The future is done when that is committed.

        A leader that is no longer a voter has stepped down by then. Add new voters as learners first, until they have
        caught up: a voter that is behind is as bad as one that is down. Fails with MembershipChangeError during another
        change or a leadership transfer, NotLeaderError (the change may still happen), or RaftStoppedError. Raises
        ValueError if there are no voters, or a node is both voter and learner.
        """
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        target = Configuration(frozenset(voters), frozenset(), frozenset(learners))
        if self._failure is not None:
            future.set_exception(stopped(self.group_id, self._failure))
        elif not self.is_leader:
            future.set_exception(NotLeaderError(self.leader_id))
        elif self.raft.change_membership(target.incoming, target.learners, self._context.now_ms()):
            self._requests.set_change(target, future)
        elif self.raft.role != Role.LEADER:
            future.set_exception(NotLeaderError(self.leader_id))
        else:
            future.set_exception(
                MembershipChangeError(
                    "another change of the voters, or a leadership transfer, is in progress"
                )
            )
        self._context.wake(self)
        return future

    @property
    def membership(self) -> Configuration:
        """The voters and learners by the newest configuration in this node's log, committed or not."""
        return self.raft.configuration

    @property
    def is_membership_committed(self) -> bool:
        return self.raft.is_membership_committed

    def claim_leadership(self) -> None:
        """Start an election at once, as if the leader had transferred its leadership to this node, which needs it to
        change the members. A node that lacks entries is not elected. Without a known leader nothing happens."""
        raft = self.raft
        if self._failure is None and raft.leader_id not in (NO_NODE, raft.node_id):
            self.receive(TimeoutNow(raft.leader_id, raft.node_id, raft.term), self._context.now_ms())

    def status(self) -> Status:
        """Return the group's leader and indexes and, on the leader, the progress of the members."""
        return status_of(self.raft, self.applied_index, self._context.now_ms())

    async def wait_until_leader(self) -> None:
        """Return when `is_leader` is true. Raises RaftStoppedError."""
        while not self.is_leader:
            if self._failure is not None:
                raise stopped(self.group_id, self._failure)
            await self._requests.leadership()

    def take_snapshot(self) -> None:
        """Store a snapshot soon, unless one is being written or nothing was applied since the last."""
        if not self._snapshot_running and self._has_news:
            self._snapshot_running = True
            self._context.snapshot_queue.add(self._write_snapshot)

    @property
    def _has_news(self) -> bool:
        """Whether the state machine is ahead of the newest snapshot, and a new one can be taken."""
        snapshot = self.raft.snapshot
        is_able = self._failure is None and not self._installing
        return is_able and self._applied.index > (snapshot.index if snapshot is not None else 0)

    # -- for the host

    @property
    def may_send(self) -> bool:
        """False once the group has stopped, and while it stores a snapshot from the leader."""
        return self._failure is None and not self._installing

    def receive(self, message: Message, now_ms: int) -> None:
        if self._failure is None:
            self.raft.step(message, now_ms)
            self._context.wake(self)

    def on_peer_lost(self, node_id: int) -> None:
        """Campaign soon if the node whose connection broke leads this group."""
        if self._failure is None and self.raft.leader_id == node_id:
            self.raft.on_leader_lost(self._context.now_ms())
            self._context.wake(self)

    def on_peer_found(self, node_id: int) -> None:
        """Campaign soon if the node that became reachable is a voter, and the group has no leader."""
        if self._failure is None and node_id in self.raft.configuration.voters:
            self.raft.on_voter_found(self._context.now_ms())
            self._context.wake(self)

    def on_writable(self, is_writable: bool) -> None:
        """Tell the core whether the disk of the write-ahead log accepts writes."""
        if self._failure is None:
            self.raft.on_writable(is_writable, self._context.now_ms())
            self._context.wake(self)

    def on_timer(self) -> None:
        if self._failure is None:
            self.raft.on_timer(self._context.now_ms())
            self._context.wake(self)

    def on_durable(self, number: int) -> None:
        """Send the messages that waited for the writes up to `number`, which are now synced."""
        if self._failure is not None:
            return
        while self._unsynced and self._unsynced[0][0] <= number:
            self.outbox += self._unsynced.popleft()[1]
        self.raft.on_durable(number, self._context.now_ms())
        self._context.wake(self)

    def process(self) -> None:
        """Do the writes and sends that the Raft core has pending. Raises DiskError, ApplyError."""
        if self._failure is not None:
            return
        if (propose := self._before_write) is not None:
            self._before_write = None
            self._is_before_write = True
            propose()
            self._is_before_write = False
        raft, requests = self.raft, self._requests
        ready = None if self._installing else raft.ready()
        # A change may be complete because it removed this node: that comes before the loss of the leadership.
        if requests.change or requests.transfer:
            requests.settle(raft)
        if self._leading_term is not None and not self.is_leader:
            self._leading_term = None
            requests.on_leadership_lost(self.leader_id)
            self._applied.notify_leadership(False, raft.term)
        if ready is not None:
            (self._perform if ready.snapshot is None else self._install)(ready)
        if raft.configuration is not self._told:
            told, self._told = self._told, raft.configuration
            if told != self._told:
                self._context.on_membership(self)

    def apply(self) -> None:
        """Apply the next committed entry at once, and any further ones in time slices. Raises ApplyError."""
        if self._applied.backlog and not self._is_applying and self._may_step:
            self._step()
            if self._applied.backlog:
                applying = self._context.run(self._apply_backlog())
                if self.is_urgent:
                    prioritize(applying)

    def add_snapshot(self, index: int, data: bytes) -> None:
        """Queue the snapshot from the disk for the state machine. This must come before any entry."""
        self._applied.add_snapshot(index, data)

    def load(self, *, at_once: bool = False) -> None:
        """Start to apply the stored snapshot and committed entries. `at_once` restores the snapshot in this call."""
        try:
            while at_once and self._applied.backlog:
                self._applied.step()
        except ApplyError as error:
            raise error.reason  # noqa: B904  # it is the cause itself, or has one
        self.may_apply = True
        self._context.wake(self)

    def stop(self, failure: BaseException) -> None:
        """Stop the group and fail its pending requests. Nothing is sent, written or applied afterwards. Idempotent."""
        if self._failure is not None:
            return
        self._failure = failure
        self._leading_term = None
        self._requests.on_stopped(failure)
        if self._before_write is not None:
            asyncio.get_running_loop().call_soon(self._call_before_write)  # its proposal fails too

    # -- parts of process

    def _perform(self, ready: Ready) -> None:
        if ready.must_write:
            self._context.wal.append(
                self.on_durable,
                ready.number,
                self.group_id,
                ready.hard_state,
                ready.first_index,
                ready.prev_term,
                ready.entries,
                ready.commit,
            )
            self._unsynced.append((ready.number, list(ready.messages_after_durable)))
        elif self._unsynced:
            self._unsynced[-1][1].extend(ready.messages_after_durable)
        else:
            self.outbox += ready.messages_after_durable
        self.outbox += ready.messages_now
        for chunk in ready.chunks:
            self._send_chunk(chunk)
        if ready.committed:
            self._applied.add_entries(ready.committed_first, ready.committed)
            if self.raft.log.applied < self.raft.log.commit:
                self._context.wake(self)
        if ready.reads:
            self._requests.on_reads(ready.reads, self._applied.index, self.leader_id)

    @property
    def _may_step(self) -> bool:
        return self.may_apply and not self._snapshot_waits and self._failure is None

    def _apply_backlog(self) -> Steps[None]:
        self._is_applying = True
        while self._applied.backlog and self._may_step:
            self._step()
            if self._applied.backlog:
                yield
        self._is_applying = False

    def _step(self) -> None:
        applied, before = self._applied, self._applied.index
        applied.step()
        if applied.index > before:
            self._requests.on_applied(applied.index)
            if self._leading_term is None and self.raft.role == Role.LEADER:
                self._notify_leadership_gained()
            if applied.needs_snapshot(self._context.snapshot_log_bytes):
                self.take_snapshot()

    def _notify_leadership_gained(self) -> None:
        start = self.raft.term_start_index
        if start is not None and self._applied.index >= start:
            self._leading_term = self.raft.term
            if emptied := self.raft.emptied_voters:
                logger.warning(
                    "group %d: node %d leads, because its log is the most complete one that is left. The disks of nodes"
                    " %s are new, and entries that only they had are lost",
                    self.group_id,
                    self.raft.node_id,
                    ", ".join(map(str, sorted(emptied))),
                )
            self._applied.notify_leadership(True, self.raft.term)
            self._requests.wake_leader_waiters()

    def _send_chunk(self, chunk: ChunkToSend) -> None:
        data = self._context.snapshots.read(
            self.group_id, chunk.index, chunk.index_term, chunk.offset, chunk.length
        )
        if data is None or len(data) != chunk.length:
            self.raft.on_snapshot_unreadable(chunk.to)
            return
        self.outbox.append(chunk.message(self.raft.node_id, data))

    # -- snapshots

    def _write_snapshot(self) -> Steps[None]:
        self._snapshot_waits = True
        while self._applied.is_within_entry and self._has_news:
            self._step()  # in the place of `_apply_backlog`, which would begin the next entry
            yield
        self._snapshot_waits = False
        self._context.wake(self)
        if not self._has_news:
            self._snapshot_running = False
            return
        index = self._applied.index
        term = self.raft.log.term_at(index)
        assert term is not None, (index, self.raft.log.base_index)
        configuration = self.raft.configuration_at(index)
        yield from self._context.snapshots.write(
            self.group_id, index, term, configuration, self._applied.snapshot(), self._on_snapshot_stored
        )

    def _install(self, ready: Ready) -> None:
        """Store the leader's snapshot. The group pauses until it is durable."""
        snapshot = ready.snapshot
        assert snapshot is not None
        self._installing = True
        context, index, term = self._context, snapshot.index, snapshot.term

        def write() -> Steps[None]:
            yield from context.snapshots.write(
                self.group_id, index, term, snapshot.configuration, (snapshot.data,), on_stored
            )

        def on_stored(_: SnapshotMeta) -> None:
            if self._failure is None:
                self._installing = False
                context.wal.note_reset(self.group_id, index, term)
                context.wal.note_snapshot(self.group_id, index)
                self._applied.add_snapshot(index, snapshot.data)
                self._perform(ready)
                context.wake(self)

        context.snapshot_queue.add(write)

    def _on_snapshot_stored(self, meta: SnapshotMeta) -> None:
        self._snapshot_running = False
        if self._failure is not None:
            return
        limit, before = self.raft.config.snapshot_bytes_max, self._applied.snapshot_bytes
        if before <= limit < meta.size:
            logger.warning(
                "group %d: its snapshot has %d bytes, more than %d. A node that receives it needs as much memory in"
                " addition to its state",
                self.group_id,
                meta.size,
                limit,
            )
        self._applied.snapshot_bytes = meta.size
        log = self.raft.log
        # Keep a tail of the log, so that a follower that is a little behind gets entries and not the snapshot.
        has_followers = self.raft.configuration.members != {self.raft.node_id}
        trailing_bytes = self._context.trailing_log_bytes if has_followers else 0
        keep_from = log.tail_start(meta.index, trailing_bytes)
        dropped = list(log.all_entries()[: max(0, keep_from - log.base_index)])
        self.raft.on_snapshot_stored(meta, keep_from)
        self._context.run(release(dropped))
        self._context.wal.note_snapshot(self.group_id, meta.index)
        self._context.wake(self)
