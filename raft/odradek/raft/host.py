"""Runs all Raft groups of a node on one write-ahead log, one timer and one transport.

Groups with work run once per turn of the event loop, and all that they write in that turn is one write and one sync.
After a disk failure the host stops: nothing is sent, acknowledged or retried.

A node reads the whole write-ahead log before it serves, so snapshots keep that log short.
"""

import asyncio
import logging
import random as random_module
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from odradek.common import slices
from odradek.common.durations import Durations
from odradek.common.running_clock import RunningClock
from odradek.common.slices import Steps
from odradek.raft.core.config import MIB, RaftConfig
from odradek.raft.core.log_view import LogView
from odradek.raft.core.membership import make_only_member
from odradek.raft.core.messages import Message
from odradek.raft.core.raft import Raft
from odradek.raft.core.types import HardState, Random, SnapshotMeta
from odradek.raft.deadlines import GroupDeadlines
from odradek.raft.group import HostContext, RaftGroup
from odradek.raft.heartbeats import SharedHeartbeats
from odradek.raft.ports import (
    ApplyError,
    Batch,
    GivenUpError,
    NoTransport,
    RaftStoppedError,
    StateMachine,
    Transport,
)
from odradek.raft.store.snapshot_queue import SnapshotQueue
from odradek.raft.store.snapshot_store import RaftSnapshotStore
from odradek.raft.store.wal import DEFAULT_SEGMENT_BYTES, Wal
from odradek.raft.store.wal_format import is_blank
from odradek.raft.store.wal_writer import WalWriter
from odradek.raft.transport.handshake import History, founded_alone
from odradek.storage.disk.flusher import Flusher, FlusherFactory, SteppedFlusher, ThreadFlusher
from odradek.storage.disk.port import Disk, DiskError, Lock, MissingFileError, make_directory, replace_file

logger = logging.getLogger(__name__)

HISTORY_FILE: Final = "history"
_SEGMENT_BYTES_MIN: Final = 64 * 1024
GIVEN_UP_FILE: Final = "given-up"


@dataclass(frozen=True, slots=True)
class HostSettings:
    """The limits of a `RaftHost`: the size of its write-ahead log, and when its groups take snapshots."""

    raft: RaftConfig = field(default_factory=RaftConfig)
    segment_bytes: int = DEFAULT_SEGMENT_BYTES
    segments_max: int = 4
    """With more write-ahead log files than this, the groups with entries in the oldest one take a snapshot. That waits
    until the log is half as large as all snapshots, so that a large state is not rewritten too often."""
    snapshot_log_bytes: int = 4 * MIB
    """A group takes a snapshot after at most this much log, or after the size of its last snapshot if that is more."""
    trailing_log_bytes: int = 1 * MIB
    """How much log before a snapshot stays in memory for slow followers. A group with one member keeps none."""
    threaded: bool = True
    """Whether syncs run in threads. An in-memory disk needs False, which runs them on the event loop."""


def has_history(disk: Disk, path: str) -> bool:
    """Whether the Raft directory at `path` has a snapshot or a log entry of any group. A corrupt file counts as having
    entries, so False means that the log is provably empty. Raises DiskError."""
    return bool(_files(disk, f"{path}/snapshots", ".snap")) or any(
        not is_blank(disk.read(file)) for file in _files(disk, f"{path}/wal", ".wal")
    )


def _files(disk: Disk, path: str, suffix: str) -> list[str]:
    try:
        return [f"{path}/{name}" for name in disk.listdir(path) if name.endswith(suffix)]
    except MissingFileError:
        return []


class RaftHost:
    """Hosts the Raft groups of a node. Call `start`, then `open_group` for each group, and `stop` at the end.

    `on_failure` is called once with a DiskError if the disk fails, and with an ApplyError or a LaterReleaseError for
    each group whose state machine failed (the others go on). `on_membership` is called when a group's members change.
    """

    def __init__(
        self,
        node_id: int,
        disk: Disk,
        path: str,
        *,
        transport: Transport | None = None,
        flusher: FlusherFactory = ThreadFlusher,
        settings: HostSettings | None = None,
        random: Random | None = None,
        now_ms: Callable[[], int] | None = None,
        on_failure: Callable[[Exception], None] | None = None,
        on_membership: Callable[[RaftGroup], None] = lambda group: None,
    ) -> None:
        self.node_id = node_id
        self.settings = settings or HostSettings()
        self._on_membership = on_membership
        self.failure: Exception | None = None
        self._disk = disk
        self.path = path
        """The directory of the write-ahead log and the snapshots. It may be set until `start`."""
        self._transport = transport or NoTransport()
        self._random = random or random_module.Random()
        self._now_ms = now_ms
        self._on_failure = on_failure
        self._groups: dict[int, RaftGroup] = {}
        self._heartbeats = SharedHeartbeats(
            self._groups, self._transport, self.settings.raft.heartbeat_interval_ms
        )
        self._woken: dict[int, RaftGroup] = {}
        self._is_turn_due = False
        self._deadlines: GroupDeadlines | None = None
        self._context: HostContext | None = None
        self.sync_durations: dict[str, Durations] = {}
        """The durations of Raft's fsyncs, for the write-ahead log and for snapshots."""
        self._flusher_factory = flusher if self.settings.threaded else SteppedFlusher
        self._flushers: list[Flusher] = []
        self._lock: Lock | None = None
        self.history = History()
        """Identifies the lineage of this log, which `--force-voters` branches. Peers compare it when they connect."""
        self.given_up = ""
        """The error message if the cluster continued without this node (`--force-voters` elsewhere), otherwise
        empty."""
        self._is_forced = False

    # -- for the node

    async def start(self) -> None:
        """Recover what the disk holds. Raises DiskError, DiskLockedError, WalFormatError."""
        loop = asyncio.get_running_loop()
        # Safety needs no clock, so Raft's may leave out the pauses of this node.
        clock = RunningClock(self._now_ms or (lambda: int(loop.time() * 1000)))
        self._loop = loop
        self._deadlines = GroupDeadlines(self._groups, clock, self._call_later, self._heartbeats.on_due)
        make_directory(self._disk, self.path)
        self._disk.make_private(self.path)  # entries may hold credentials
        self._disk.sync_dir(self.path.rpartition("/")[0] or ".")  # a killed process may have made it
        self._lock = self._disk.lock(f"{self.path}/.lock")
        # The whole log must fit into the space that records leave free on a small volume.
        fitting_bytes = max(self._disk.space(self.path)[0] // 256, _SEGMENT_BYTES_MIN)
        wal = Wal(
            self._disk,
            f"{self.path}/wal",
            self.node_id,
            self._new_flusher("raft-wal"),
            min(self.settings.segment_bytes, fitting_bytes),
        )
        snapshots = RaftSnapshotStore(
            self._disk, f"{self.path}/snapshots", self._new_flusher("raft-snapshots")
        )
        wal.open()
        snapshots.open()
        self._disk.sync_dir(self.path)
        if wal.corrupt_frames:
            logger.error("%s: %d entries of the write-ahead log are damaged", self.path, wal.corrupt_frames)
        # A node that never got an entry may join any history.
        ids = "" if wal.is_blank else self._read(HISTORY_FILE)
        self.given_up = self._read(GIVEN_UP_FILE)
        self.history = History(ids, lambda: wal.is_blank, partial(self._write, HISTORY_FILE), self._give_up)
        self._context = HostContext(
            wal,
            WalWriter(self.path, wal, self._call_later, self._on_writable),
            snapshots,
            SnapshotQueue(self.path, self._run_later, loop.time, self._on_broken),
            self._run,
            clock.now_ms,
            self._wake,
            self._on_membership,
            self.settings.snapshot_log_bytes,
            self.settings.trailing_log_bytes,
        )

    @property
    def writer(self) -> WalWriter | None:
        """The writer of the write-ahead log, which knows whether the disk is full or hangs. None unless started."""
        return None if self._context is None else self._context.writer

    def _new_flusher(self, name: str) -> Flusher:
        """Create a flusher (it runs fsyncs) for one kind of Raft file, so that it never waits for other files'
        syncs."""
        flusher = self._flusher_factory(name, self._post, self._fail)
        flusher.guard = self._on_synced
        self.sync_durations[name] = flusher.durations
        self._flushers.append(flusher)
        return flusher

    def open_group(
        self,
        group_id: int,
        voters: Sequence[int],
        machine: StateMachine,
        *,
        may_found: bool = True,
        only_here: bool = False,
        load: bool = True,
        announces_commits: bool = True,
        silence_ms: int = 0,
    ) -> RaftGroup:
        """Open a Raft group from the disk, or create it. A group whose only voter is this node leads after one write.

        The state machine gets the last snapshot at once, and later entries when they are known to be committed. With
        `load=False` the group votes and replicates, but applies nothing until `RaftGroup.load` is called. With
        `announces_commits=False` followers apply an entry up to a heartbeat later. `silence_ms`: see `RaftConfig`.

        `voters` are the initial voters, ignored if the disk names any; the first election needs all of them. Another
        node waits until the leader adds it, and so does any node with `may_found=False`. `only_here` makes this node
        the only member (`--force-voters`): entries that only the others have are lost, and their logs may never rejoin.

        Raises DiskError, and ApplyError or LaterReleaseError when the state machine refuses its snapshot.
        """
        context = self._context
        assert context is not None, "the host is not started"
        assert group_id not in self._groups, f"group {group_id} is open already"
        log, hard_state, snapshot, data = self._restore(context, group_id, only_here=only_here)
        if only_here:
            given_up = make_only_member(self.node_id, log, hard_state.term, snapshot)
            if given_up:
                self._begin_history(given_up)
            if self.given_up:
                self.given_up = ""
                self._disk.remove(f"{self.path}/{GIVEN_UP_FILE}")
                self._disk.sync_dir(self.path)
        elif context.wal.is_blank and may_found and not self.history.ids and set(voters) == {self.node_id}:
            # A random id tells this cluster from others that single nodes started under the same cluster id.
            self.history.adopt(founded_alone(self._random))
        raft = Raft(
            self.node_id,
            voters,
            replace(
                self.settings.raft,
                may_found=may_found,
                announces_commits=announces_commits,
                silence_ms=silence_ms,
            ),
            self._random,
            log,
            hard_state,
            snapshot,
            context.now_ms(),
        )
        group = RaftGroup(group_id, raft, machine, context)
        if snapshot is not None:
            group.add_snapshot(snapshot.index, data)
        if load:
            group.load(at_once=True)
        if snapshot is not None:
            context.wal.note_snapshot(group_id, snapshot.index)
        if hard_state.damaged:
            context.wal.append(group.on_durable, 0, group_id, hard_state, 0, 0, (), 0)
        self._groups[group_id] = group
        if not context.writer.is_writable:
            group.on_writable(False)
        self._wake(group)
        return group

    def _restore(
        self, context: HostContext, group_id: int, *, only_here: bool
    ) -> tuple[LogView, HardState, SnapshotMeta | None, bytes]:
        """Return a group's log, hard state, snapshot and snapshot data from the disk. `core/damage` handles losses."""
        record = context.wal.take_group(group_id)
        snapshot, data = context.snapshots.load(group_id) or (None, b"")
        is_damaged = record.is_damaged(snapshot.index if snapshot is not None else 0)
        log, hard_state = record.restored(snapshot, only_here=only_here)
        if hard_state.damaged:
            logger.error(
                "%s: the log of group %d is damaged: this node does not vote in it until the leader has sent it again",
                self.path,
                group_id,
            )
            return log, hard_state, None, b""
        if is_damaged:
            logger.warning(
                "%s: group %d continues with the entries that can still be read", self.path, group_id
            )
        if is_damaged or log.last_index != record.last_index:
            context.wal.note_reset(group_id, log.last_index, log.last_term)
        return log, hard_state, snapshot, data

    def _begin_history(self, given_up: frozenset[int]) -> None:
        """Extend the log's lineage id before `--force-voters` drops members, so that their logs are refused later."""
        if self._is_forced:
            return
        self._is_forced = True
        self.history.adopt(f"{self.history.ids}{self._random.randrange(0, 1 << 64):016x}")
        logger.warning(
            "%s: this node continues without node %s, which may only be started again with empty directories",
            self.path,
            ", ".join(map(str, sorted(given_up))),
        )

    def _read(self, name: str) -> str:
        try:
            return self._disk.read(f"{self.path}/{name}").decode("utf-8")
        except MissingFileError:
            return ""

    def _write(self, name: str, text: str) -> None:
        replace_file(self._disk, f"{self.path}/{name}", text.encode("utf-8"))

    def receive(self, batch: Batch) -> None:
        """Pass the messages of another node to their groups, in order. Those for a group that is not open are
        dropped."""
        if (context := self._context) is not None:
            self._guard(partial(self._heartbeats.receive, batch, context.now_ms()))

    def on_peer_lost(self, node_id: int) -> None:
        """Note that the connection to a node broke. The groups that it leads hold an election soon, which fails if
        other voters still hear that node."""
        self._guard(lambda: self._on_peer_lost(node_id))

    def _on_peer_lost(self, node_id: int) -> None:
        for group in self._groups.values():
            group.on_peer_lost(node_id)

    def on_peer_found(self, node_id: int) -> None:
        """Note that a node has become reachable. Groups without a leader hold an election soon."""
        self._guard(lambda: self._on_peer_found(node_id))

    def _on_peer_found(self, node_id: int) -> None:
        for group in self._groups.values():
            group.on_peer_found(node_id)

    async def stop(self) -> None:
        """Sync and close the write-ahead log. Pending proposals fail with RaftStoppedError. Raises DiskError."""
        for group in self._groups.values():
            group.stop(RaftStoppedError("the host was stopped"))
        if self._deadlines is not None:
            self._deadlines.cancel()
        context, self._context = self._context, None
        try:
            if context is not None:
                context.snapshot_queue.close()
                context.writer.close()
                if self.failure is None:
                    context.wal.close()
        finally:
            for flusher in self._flushers:
                flusher.close()
            if self._lock is not None:
                self._lock.release()

    # -- turns

    def _wake(self, group: RaftGroup) -> None:
        if not self._is_turn_due:
            self._is_turn_due = True
            self._loop.call_soon(self._guard, self._turn)
        self._woken[group.group_id] = group

    def _on_synced(self, report: Callable[[], None]) -> None:
        """Take a flusher's report, and run the groups that it wakes at once: it has the writes of them all."""
        was_due, self._is_turn_due = self._is_turn_due, True
        self._guard(report)
        if not was_due:
            self._guard(self._turn)

    def _turn(self) -> None:
        """Run the woken groups: one write for all their entries, one batch for each peer, and then their commits."""
        context = self._context
        assert context is not None and self._deadlines is not None
        woken, self._woken, self._is_turn_due = self._woken, {}, False
        batches: dict[int, list[tuple[int, Message]]] = {}
        for group_id, group in woken.items():
            try:
                group.process()
            except ApplyError as error:
                self._on_broken(error)
            for message in group.outbox:
                batches.setdefault(message.to, []).append((group_id, message))
            group.outbox.clear()
        # The write comes first, so that its sync runs during all the rest.
        context.writer.flush()
        for to, batch in batches.items():
            self._transport.send(to, batch)
        for group in woken.values():
            try:
                group.apply()
            except ApplyError as error:
                self._on_broken(error)
            self._deadlines.schedule(group)
        # On a full disk the log lives on the reserve, which offset commits must not use up.
        files_max = 1 if self._disk.is_short else self.settings.segments_max
        if holders := context.wal.groups_to_snapshot(files_max):
            snapshots = (group.raft.snapshot for group in self._groups.values())
            if 2 * context.wal.size_bytes > sum(snapshot.size for snapshot in snapshots if snapshot):
                for group_id in holders:
                    if group_id in self._groups:
                        self._groups[group_id].take_snapshot()

    def _on_writable(self, is_writable: bool) -> None:
        for group in self._groups.values():
            group.on_writable(is_writable)

    def _post(self, callback: Callable[[], None]) -> None:
        try:
            self._loop.call_soon_threadsafe(self._on_synced, callback)
        except RuntimeError:
            # Why ignored: the loop was closed without `stop`; nobody is left who could be told.
            logger.debug("%s: the event loop is closed", self.path)

    def _call_later(self, seconds: float, callback: Callable[[], object]) -> asyncio.TimerHandle:
        return self._loop.call_later(seconds, self._guard, callback)

    def _run_later(self, seconds: float, steps: Steps[None]) -> None:
        self._call_later(seconds, partial(self._run, steps))

    def _run(self, steps: Steps[None]) -> asyncio.Future[None]:
        return slices.run(self._guarded(steps))

    def _guarded(self, steps: Steps[None]) -> Steps[None]:
        """Run a generator until Raft stops. A state machine's error stops its Raft group, and any other error all."""
        try:
            for _ in steps:
                yield
                if self._context is None or self.failure is not None:
                    return
        except ApplyError as error:
            self._on_broken(error)
        except Exception as error:
            self._fail(error)

    def _guard(self, callback: Callable[[], object]) -> None:
        """Run a callback unless Raft has stopped. Any exception stops all Raft groups of this node."""
        if self._context is None or self.failure is not None:
            return
        try:
            callback()
        except Exception as error:
            self._fail(error)

    # -- failures

    def _fail(self, error: Exception) -> None:
        """Stop all groups, once, after a disk failure or a broken invariant. Nothing more is acknowledged."""
        if self.failure is not None or self._context is None:
            return
        self.failure = error
        bug = None if isinstance(error, DiskError | GivenUpError) else error
        logger.error("%s: Raft stops on this node: %s", self.path, error, exc_info=bug)
        self._context.wal.halt(error)
        for group in self._groups.values():
            group.stop(error)
        if self._deadlines is not None:
            self._deadlines.cancel()
        if self._on_failure is not None:
            self._on_failure(error)

    def _give_up(self, reason: str) -> None:
        """Stop Raft because the cluster continued without this node. The reason is stored for later starts."""
        self._guard(lambda: self._write(GIVEN_UP_FILE, reason))
        self._fail(GivenUpError(reason))

    def _on_broken(self, failure: ApplyError) -> None:
        error = failure.reason
        self._groups[failure.group_id].stop(error)
        logger.error("%s: %s", self.path, error, exc_info=error.__cause__)
        if self._on_failure is not None:
            self._on_failure(error)
