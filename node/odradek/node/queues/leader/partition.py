"""Keeps a share group's queue loaded and stored on the leader of one partition, and wakes those who wait for records.

`state/queue` decides who gets which record, `ownership` what the coordinator is sent, and `state/hosted_members` which
locks outlast this leader. This module gives them the log and the time. Members reach it through `acquiring` and
`locks`.

Nothing polls, and a waiter needs no deadline. Whatever keeps a record from a waiter also wakes it afterwards:

| A waiter finds nothing because                    | It is woken by                                      |
|---------------------------------------------------|-----------------------------------------------------|
| the log has no new record                         | `on_change`                                         |
| the state is not loaded, or the owner unconfirmed | `on_stored`                                         |
| the partition is paused                           | `resume`                                            |
| old records are being expired                     | `aging`                                             |
| the previous owner may still deliver              | the timer                                           |
| the node has no lease                             | `wakeups`                                           |
| the records are delayed, or back off              | `wakeups`, and in the last moments the timer        |
| the records are locked, or too many are open      | `after_release`, or the write of a dead letter      |
| the records wait for others with their keys       | `on_stored`, or `ordering` when it has read keys    |
| the index or the page cache is behind             | `log`, or its reader                                |
| a setting excludes the records                    | `configure`, or `on_change` for a topic's setting   |
| an earlier waiter has the turn                    | `wake`, when that one is served or has left         |
| a sleeping member has the `turn`                  | that member's next fetch, or else the timer         |
| a member of a higher priority has credit          | `priorities`                                        |
| the records are other subscriptions' portions     | their next fetch, or else the timer                 |
| the state was reset                               | `close`, which `admin/resets` asks for              |

`close` calls each waiter's `attempt` once more, which raises the error.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple, Protocol

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.groups.share.updates import is_owner_now
from odradek.node.metadata.node_bound import has_ended_with_node
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.waiters import APPENDED
from odradek.node.queues.dead_letters.dead_letters import DeadLetters
from odradek.node.queues.leader import loading
from odradek.node.queues.leader.handover import LastWrite
from odradek.node.queues.leader.log_view import ShareLogView
from odradek.node.queues.leader.ordering import Ordering
from odradek.node.queues.leader.ownership import OnConfirmed, Ownership
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.leader.sweeping import Sweeper
from odradek.node.queues.state import log_start, reclaiming, unbinding
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.delivery_bound import DeliveryBound
from odradek.node.queues.state.hosted_members import HostedMembers
from odradek.node.queues.state.open_records import READY, Span
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.node.queues.state.settings import ShareSettings
from odradek.node.runtime.deferred import Deferred
from odradek.node.runtime.running_timer import RunningTimer
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import SharePartitionUpdate
from odradek.storage.disk.port import DiskError
from odradek.storage.log.retention import NEVER

_IDLE_MS: Final = 300_000
"""A share partition without waiters is unloaded when nobody has used it for this long."""
_NEW_EPOCH_MS: Final = 5_000
"""A limited queue that is loaded so soon after a leader epoch began waits for its consumers (`limits/length`)."""
WRITE_WITHIN_MS: Final = 10_000
"""A change that no member waits for, such as an expiry, is stored after so long."""
UNLOCK_SLACK_MS: Final = 20
"""Locks expire up to this much late, so that one scan of all locks ends many."""
EMPTY_MS: Final = 100
"""How long a partition counts as empty after a fetch has found nothing. The wall clock may jump meanwhile."""
_WATCHER_MS: Final = 10
"""How long a watcher that was woken has to fetch its record, before the next one is woken."""

log = logging.getLogger(__name__)


class Waiter(Protocol):
    """A parked fetch or a watch, among a partition's `fetches` or `watchers`. It ends its wait with `leave`."""

    def attempt(self, woken_by: SharePartition) -> bool:
        """Try to get records from this partition. True if the wait is over."""


class Length(Protocol):
    """What a share partition and its users need of `limits/length`, which refers to the partition."""

    @property
    def is_full(self) -> bool: ...

    @property
    def awaits_delayed(self) -> bool:
        """Whether it may have to drop messages when a delayed one is due."""

    def check_soon(self) -> None: ...

    def checked(self) -> Steps[None]: ...

    def close(self) -> None: ...


class KeptTurn(NamedTuple):
    """The turn of a member that is on its way to acquire."""

    member_id: str
    until_ms: int
    waiters: int
    """How many members were waiting with it, itself included."""


class SharePartition:
    """One share group's view of a partition that this broker leads, during one leader epoch.

    `request_store` asks for a call of `next_update`, and `linger` for one that may wait for other changes. `on_closed`
    is called once, when this object must not be used, with the last write of its `handover`."""

    __slots__ = (
        "__weakref__",
        "_is_kept_by_waiters",
        "_linger",
        "_on_closed",
        "_restore_id",
        "_will_serve",
        "dead_letters",
        "empty_until_ms",
        "error",
        "fetches",
        "group_id",
        "has_portions",
        "has_priorities",
        "hosted",
        "is_found_again",
        "key",
        "leader_epoch",
        "length",
        "lock_timer",
        "log",
        "oldest_arrival_ms",
        "ordering",
        "ownership",
        "partition",
        "pauses",
        "ports",
        "queue",
        "request_store",
        "settings",
        "sweeper",
        "timer",
        "turn",
        "used_ms",
        "watchers",
        "while_storing",
    )

    def __init__(
        self,
        ports: SharePorts,
        group_id: str,
        partition: LocalPartition,
        settings: ShareSettings,
        request_store: Callable[[SharePartition], None],
        linger: Callable[[SharePartition], None],
        on_closed: Callable[[SharePartition, LastWrite | None], None],
    ) -> None:
        self.ports = ports
        self.group_id = group_id
        self.partition = partition
        self.key = partition.topic_id, partition.index
        self.settings = settings
        self.error = ErrorCode.NONE
        """Why it is closed."""
        self.leader_epoch = partition.replica.leader_epoch
        self._restore_id = partition.log.config.restore_id
        self.request_store = request_store
        self._linger = linger
        self._on_closed = on_closed

        self.timer = ports.new_timer(self._on_due)
        """Wakes the waiters. It keeps only its earliest time, so a waiter that is woken too early sets it again."""
        self.lock_timer = RunningTimer(ports.new_timer, self._expire_locks)
        """Ends locks. Its clock stands still while this node is paused, unlike that of `timer` and the ownership."""
        self.used_ms = self.timer.monotonic_ms()
        self._is_kept_by_waiters = False  # the timer does not wait for `_IDLE_MS`

        self.log = ShareLogView(
            partition, settings.reads_committed, ports.wall_ms, self.lock_timer.monotonic_ms
        )
        self.queue: ShareQueue | None = None
        """None until the state is loaded, and after `close`."""
        self.is_found_again = False
        """Whether `ShareService.find` has returned it since its last load was sent: see `on_group_missing`."""
        self.ordering: Ordering | None = None
        """Only an ordered queue has it, while it is loaded."""
        self.length: Length | None = None
        """Only a limited queue has it, while it is loaded."""
        self.ownership = Ownership(self.key, self.used_ms)
        self.hosted = HostedMembers()
        self.dead_letters = DeadLetters(ports, group_id, partition, self.stored)
        self.sweeper = Sweeper(partition)
        self.oldest_arrival_ms = 0
        """No unfinished record is much older: see `aging`."""

        self.fetches: dict[Waiter, None] = {}
        """The waiters that take turns at acquiring, in the order of their turns."""
        self.watchers: dict[Waiter, None] = {}
        """The waiters that acquire nothing, and only wait until there is something to acquire."""
        self.turn: KeptTurn | None = None
        self.has_portions = False
        """Whether a subscription has had to leave records to another: see `portions`."""
        self.has_priorities = False
        """Whether a subscription has asked for consumers with a priority: see `priorities`."""
        self.while_storing: list[Callable[[int], None]] = []
        """Each is called once with the time, when the next update is on its way to the disk."""
        self.pauses = 0
        """While above 0, no records are handed out."""
        self.empty_until_ms = 0
        """Until this time, a fetch parks without trying to acquire. Each event that wakes waiters resets it."""
        self._will_serve = False

        ports.replicas.watchers.add(self, partition)
        self.timer.schedule(self.used_ms + _IDLE_MS)

    def __repr__(self) -> str:
        return f"share group {self.group_id!r} in {self.partition}"

    @property
    def is_led(self) -> bool:
        partition = self.partition
        if self.error or partition.is_closed or partition.log.log_dir.error:
            return False
        # A restore replaces the stored state, so the one that was loaded meanwhile ends with it.
        if partition.log.config.restore_id != self._restore_id:
            return False
        # The local start of a tiered log passes records that still exist, and the stored state must not follow it.
        if partition.log.config.remote_storage_enable:
            return False
        return partition.replica.is_leader and partition.replica.leader_epoch == self.leader_epoch

    def configure(self, settings: ShareSettings) -> None:
        self.settings = settings
        self.log.configure(settings.reads_committed)
        if self.queue is not None:
            self._configure_queue(self.queue, settings)
            self.serve_soon()

    def _configure_queue(self, queue: ShareQueue, settings: ShareSettings) -> None:
        before = queue.settings
        queue.settings = settings
        if not before.counts_like(settings):
            self._count_length(awaits_consumers=False)
        if before.bindings != settings.bindings:
            slices.spawn(self._count_unbound(queue, before))
        if before.is_ordered == settings.is_ordered and before.reads_committed == settings.reads_committed:
            return
        self._stop_ordering()
        if settings.is_ordered:
            self.ordering = Ordering(queue, self.partition, self.serve_soon, self.write_soon)
            self.ordering.await_write()
        elif before.is_ordered:
            queue.open.keep_order(None)

    def _count_unbound(self, queue: ShareQueue, before: ShareSettings) -> Steps[None]:
        steps = unbinding.count_unbound(queue, self.view(), before.bindings.get(queue.topic))
        try:
            yield from slices.as_long_as(lambda: self.queue is queue, steps)
        except DiskError as error:
            self.on_disk_error(error)
        if self.queue is queue and queue.is_changed:
            self.write_soon()

    def _count_length(self, *, awaits_consumers: bool) -> None:
        """Begin the count for the length limit anew, or end it."""
        if self.length is not None:
            self.length.close()
            self.length = None
        limit = self.settings.length_limit
        if self.queue is not None and limit is not None and self.partition.topic in limit.topics:
            self.ports.add_length(self.group_id, self.key, awaits_consumers)

    def _stop_ordering(self) -> None:
        if self.ordering is not None:
            self.ordering.stop()
            self.ordering = None

    # -- loading and closing

    def load(self, state: SharePartitionUpdate) -> Steps[None]:
        """Build the queue from the stored state. It serves once its start offset is stored too. Raises ShareError."""
        ports = self.ports
        queue = yield from loading.restore_queue(ports, self.group_id, self.partition, self.settings, state)
        if not self.is_led:
            self.close(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            return
        self.queue = queue
        queue.settings = self.settings  # they may have changed meanwhile
        loading.fit_to_log(queue, self.partition)
        if self.settings.is_ordered:
            self.ordering = Ordering(queue, self.partition, self.serve_soon, self.write_soon)
        self.ownership.on_loaded(queue, self.timer.monotonic_ms(), is_alone=ports.lease.is_alone)
        # A handover clears `has_hosted_members` although the consumers remain, and `hosted.on_loaded` overwrites it.
        awaits_consumers = queue.progress.has_hosted_members or self._follows_recent_leader()
        self.hosted.on_loaded(queue, self.partition.replica.log_end_offset)
        if self.settings.kind.flags_redeliveries:
            self.ownership.delivery_bound = DeliveryBound(queue)
        queue.release_gone(partial(has_ended_with_node, ports.image()), ports.wall_ms())
        self.hosted.restart_locks(queue, self.lock_timer.monotonic_ms())
        self.schedule_unlock(queue)
        self.dead_letters.write_soon(queue)
        self._count_length(awaits_consumers=awaits_consumers)
        if queue.is_changed:
            self.verify()
        else:
            self.on_stored()

    def _follows_recent_leader(self) -> bool:
        """Whether an earlier leader epoch has just ended, whose consumers may still be connected to some node."""
        if self.leader_epoch == 0 or self.ports.lease.is_alone:
            return False
        return self.timer.monotonic_ms() < self.partition.replica.epoch_start_ms + _NEW_EPOCH_MS

    def close(self, error: ErrorCode) -> None:
        """Drop the state, and fail all that waits for it. Only a `handover` saves the locks that are not stored."""
        if self.error:
            return
        self.error = error
        if self.settings.kind.has_visibility_timeout:
            # Done first, so that the last write puts back the records of the receives that fail.
            self._fail_callbacks(error)
        last_write = self._last_write() if error is ErrorCode.NOT_LEADER_OR_FOLLOWER else None
        if last_write is None:
            self.dead_letters.stop()
        self.queue = None
        self._stop_ordering()
        self._count_length(awaits_consumers=False)
        self.empty_until_ms = 0
        self.ownership.on_lost()
        self.timer.cancel()
        self.log.reader.forget()
        self.ports.wakeups.discard(self.serve_soon)
        self.ports.replicas.watchers.remove(self, self.partition)
        self._on_closed(self, last_write)
        self.lock_timer.close()
        del self.timer  # this and the next refer to this object
        del self.dead_letters
        self._fail_callbacks(error)
        for waiter in [*self.fetches, *self.watchers]:
            waiter.attempt(self)

    def _last_write(self) -> LastWrite | None:
        """Return what the next leader needs, if anything. A write of dead letters goes on as a part of it."""
        queue = self.queue
        if queue is None or self.partition.topic_id not in self.ports.image().topics_by_id:
            return None
        has_visibility_timeout = self.settings.kind.has_visibility_timeout
        if not (self.hosted.has_had_any or self.dead_letters.has_sent or has_visibility_timeout):
            return None
        dead_letters = self.dead_letters.stop_after_batch()
        has_changes = queue.progress.has_hosted_members or queue.is_changed or dead_letters is not None
        if has_changes:
            reclaiming.store_all_locks(queue)
        updates = self.ownership.last_updates(queue, with_changes=has_changes)
        return LastWrite(updates, queue, dead_letters) if updates else None

    # -- the log

    def view(self) -> LogMoment:
        return self.log.refresh(self.serve_soon)

    def follow_log_start(self, view: LogMoment) -> bool:
        """Discard some of the records that the log no longer has. True if more may be left. Raises ShareError."""
        assert self.queue is not None
        try:
            return self.sweeper.follow_log_start(self.queue, view, self.report_loss)
        except DiskError as error:
            raise self.on_disk_error(error) from None

    def report_loss(self, count: int, what: str = "records that were not finished") -> None:
        log.warning("%s: retention or DeleteRecords removed %d %s", self, count, what)
        if self.queue is not None:
            log_start.note_loss(self.queue, self.ports.wall_ms())

    def on_disk_error(self, error: DiskError) -> ShareError:
        """Close, because the queue may have locked records that nobody will get."""
        code = self.partition.log.log_dir.on_error(error)
        self.close(code)
        return ShareError(code, str(error))

    # -- asking the coordinator

    def stored(self) -> Deferred[ErrorCode]:
        """Resolves to NONE when the state is loaded, is still this leader's, and all changes so far are stored."""
        if self.error:
            return Deferred.resolved(self.error)
        done: Deferred[ErrorCode] = Deferred()
        self.ownership.must_write = True
        self.confirm(lambda error, _: done.resolve(error), self.timer.monotonic_ms())
        return done

    def confirm(self, on_done: OnConfirmed, now_ms: int, may_linger: bool = False) -> None:
        """Call back with NONE when the state is loaded, is still this leader's, and its acknowledgements are stored."""
        if self.error:
            on_done(self.error, self.key)
            return
        self.used_ms = now_ms
        ownership = self.ownership
        ownership.waiting.append(on_done)
        if ownership.is_requested:
            return
        if may_linger and self.ordering is None:  # an ordered queue's next record waits for the write
            self._linger(self)
        else:
            ownership.is_requested = True
            self.request_store(self)

    def check_at_once(self, now_ms: int) -> bool:
        """Renew the ownership without a request, if the coordinator is in this process and has no other voter."""
        ownership = self.ownership
        shard = self.ports.coordinators.shard(self.group_id)
        if self.queue is None or not is_owner_now(
            shard, self.group_id, self.key, ownership.owner, ownership.version
        ):
            return False
        ownership.on_checked(now_ms)
        return True

    def write_soon(self) -> None:
        """Have the queue's changes stored, without waiting for that."""
        self.ownership.must_write = True
        self.request_store(self)

    def verify(self) -> None:
        """Hand out no records until the coordinator has confirmed that the state was not reset."""
        self.pauses += 1
        self.stored().then(lambda _: self.resume())

    def resume(self) -> None:
        assert self.pauses > 0, self
        self.pauses -= 1
        self.serve_soon()

    # -- what `shard_writer` calls

    def next_update(self) -> SharePartitionUpdate:
        """Return what the coordinator is to be sent now."""
        now_ms = self.timer.monotonic_ms()
        if self.queue is not None:
            return self.ownership.next_write_or_check(self.queue, self.log.last, now_ms)
        self.is_found_again = False
        owner = self.ports.random.getrandbits(62) + 1
        topic = self.ports.image().topics_by_id.get(self.partition.topic_id)
        partition_count = 0 if topic is None else len(topic.partitions)
        return self.ownership.next_load(owner, self.leader_epoch, partition_count, now_ms)

    def on_sent(self) -> None:
        """Run `while_storing`, because the update is on its way to the disk."""
        if self.error or not self.while_storing:  # it may have closed since the update was sent, a turn ago
            return
        due = self.while_storing
        self.while_storing = []
        now_ms = self.timer.monotonic_ms()
        for work in due:
            work(now_ms)

    def on_stored(self) -> None:
        """Answer those who have waited for the update, and let the waiters acquire again."""
        ownership = self.ownership
        confirmed = ownership.on_stored(self.timer.monotonic_ms())
        if self.ordering is not None:
            self.ordering.on_stored()
        if ownership.waiting or ownership.must_write:  # a repeated WRITE has taken the place of their request
            self._linger(self)
        if self.fetches or self.watchers or ownership.waiting or self.empty_until_ms:
            self.serve_rest()
        for on_done in confirmed:
            on_done(ErrorCode.NONE, self.key)

    def on_stalled(self) -> None:
        """Fail what waits for the coordinator, because that has not answered for some time."""
        self._fail_callbacks(ErrorCode.COORDINATOR_NOT_AVAILABLE)

    def on_group_missing(self) -> None:
        """Close, unless the state is not loaded and a request has come since the load was sent.

        Its sender may have just created the group, so the load is repeated. The callbacks of the answered load still
        fail, because their senders create the group only after that answer. Parked waiters stay."""
        is_load_outdated = self.queue is None and self.is_found_again
        if not is_load_outdated:
            self.close(ErrorCode.GROUP_ID_NOT_FOUND)
            return
        self.request_store(self)
        for on_done in self.ownership.take_sent():
            on_done(ErrorCode.GROUP_ID_NOT_FOUND, self.key)

    def on_fenced(self) -> None:
        """Drop the state, because it was reset or has another owner. Load it again if a fetch wants it."""
        is_wanted = self.queue is not None and (self.pauses or self.fetches or self.watchers)
        self.queue = None
        self._stop_ordering()
        self._count_length(awaits_consumers=False)
        self.ownership.on_lost()
        if not is_wanted:
            self.close(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            return
        self.dead_letters.stop()
        self.request_store(self)
        self._fail_callbacks(ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def _fail_callbacks(self, error: ErrorCode) -> None:
        self.while_storing = []
        for on_done in self.ownership.take_callbacks():
            on_done(error, self.key)

    # -- waiters

    def leave(self, waiter: Waiter) -> None:
        """End a wait, if there is one."""
        if waiter in self.fetches:
            del self.fetches[waiter]
        elif waiter in self.watchers:
            del self.watchers[waiter]
        if self._is_kept_by_waiters:
            self.unload_when_idle()

    def unload_when_idle(self) -> None:
        if not (self.error or self.fetches or self.watchers):
            self._is_kept_by_waiters = False
            self.timer.schedule(self.timer.monotonic_ms() + _IDLE_MS)

    def serve_soon(self) -> None:
        """Wake the waiters in the next turn of the event loop, because something may be ready for them."""
        self.empty_until_ms = 0
        if not self._will_serve and (self.fetches or self.watchers or self.ownership.waiting):
            self._will_serve = True
            asyncio.get_running_loop().call_soon(self.wake)

    def serve_rest(self) -> None:
        """Wake the waiters, unless there is surely nothing for them."""
        log = self.partition.log
        if self.queue is None or not self.queue.is_drained(log.offsets.high_watermark, log.queue):
            self.serve_soon()
        else:
            self.empty_until_ms = self.log.refreshed_ms + EMPTY_MS

    def on_change(self, partition: LocalPartition, change: int) -> bool:
        """Note a change of the log, and return whether `wake` is to be called."""
        if change == APPENDED and self.fetches:  # they get nothing before the high watermark follows
            return False
        self.empty_until_ms = 0
        if self.length is not None:
            self.length.check_soon()
        return bool(self.fetches or self.watchers or self.ownership.waiting) or not self.is_led

    def wake(self) -> None:
        """Give ready records to the fetch that has waited longest. If records are left, that wakes the next one."""
        self._will_serve = False
        if not self.is_led:
            self.close(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            return
        if (
            self.ownership.waiting and not self.fetches
        ):  # only lingering fetches are left to acquire the records
            self.request_store(self)
        for fetch in [*self.fetches]:
            is_over = fetch.attempt(self)
            if self._will_serve or self.empty_until_ms or self.queue is None:
                return  # the next turn is arranged, or nothing is left
            has_left = is_over or fetch not in self.fetches
            may_be_for_another = self.queue.is_refusing or self.has_priorities or self.has_portions
            if not (has_left or self.turn or may_be_for_another):
                return
        if self.watchers:
            self._wake_watchers()

    def _wake_watchers(self) -> None:
        """Wake as many watchers as there are ready records."""
        woken = 0
        for watcher in [*self.watchers]:
            is_over = watcher.attempt(self)
            if self.queue is None:
                return
            if is_over:
                woken += 1
            elif watcher in self.watchers and not self.queue.is_refusing:
                return
            if woken and woken >= self.queue.open.counts[READY] - self.queue.open.blocked:
                self.timer.schedule(self.timer.monotonic_ms() + _WATCHER_MS)
                return

    def _on_due(self, now_ms: int) -> int | None:
        """Do whatever the timer may have been set for, and return when the partition next needs it."""
        self.log.reader.forget()
        self._is_kept_by_waiters = bool(self.fetches or self.watchers)
        if not self._is_kept_by_waiters and now_ms >= self.used_ms + _IDLE_MS and self._may_unload():
            self.close(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            return None
        self.serve_soon()
        if self.queue is not None and self.queue.is_changed:
            write_ms = self.ownership.asked_ms + WRITE_WITHIN_MS
            if now_ms < write_ms:
                return write_ms
            self.write_soon()
        return None if self._is_kept_by_waiters else now_ms + _IDLE_MS

    def _may_unload(self) -> bool:
        queue = self.queue
        if queue is None:
            return True
        if queue.open.acquired or queue.open.archiving:
            return False
        if self.length is not None and self.length.awaits_delayed:
            return False
        # With hosted members, the last write has the changes.
        return self.hosted.has_had_any or not queue.is_changed

    # -- locks

    def after_release(self, queue: ShareQueue) -> None:
        """Write the dead letters and wake the waiters, after locks have ended."""
        if queue.open.archiving:
            self.dead_letters.write_soon(queue)
        if self.length is not None:
            self.length.check_soon()
        self.serve_rest()

    def held_by(self, member_id: str) -> list[Span]:
        return [] if self.queue is None else self.queue.held_by(member_id)

    def schedule_unlock(self, queue: ShareQueue) -> None:
        """Set `lock_timer` for the next end of a lock."""
        if queue.next_unlock_ms < NEVER:
            self.lock_timer.schedule(queue.next_unlock_ms + UNLOCK_SLACK_MS)

    def _expire_locks(self, now_ms: int) -> int | None:
        """End the expired locks, and store those that hosted members have held for long. Returns when to run again."""
        queue = self.queue
        if queue is None:
            return None
        if queue.expire_locks(self.log.now()):
            self.after_release(queue)
            self.write_soon()
            self.serve_soon()
        has_old, next_ms = reclaiming.store_old_locks(queue, now_ms)
        if has_old:
            self.write_soon()
        if next_ms < NEVER:
            return next_ms
        if not queue.open.acquired:
            queue.next_unlock_ms = NEVER
        return queue.next_unlock_ms + UNLOCK_SLACK_MS if queue.next_unlock_ms < NEVER else None
