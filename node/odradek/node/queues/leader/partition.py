"""Runs a share group's queue on the leader of one partition: loads it, reads its records, and wakes parked fetches.

A change takes effect in memory at once, and a member hears of it when the coordinator has stored it (`stored`). Nothing
is rolled back: the write is repeated until it succeeds, or until the state turns out to have another owner. Then all
that is in memory is dropped.

A leader may be replaced without knowing it, and would then deliver records that its successor has finished. So it
delivers only for `_OWNED_MS` after it has asked the coordinator and was confirmed as the owner, and a
new owner delivers nothing for that long.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, Protocol

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.controller.features import DATA_VERSION, HORIZON_LEVEL
from odradek.node.metadata.amqp_clients import is_gone
from odradek.node.metadata.awaited_topics import awaited_by
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.waiters import APPENDED
from odradek.node.queues.leader.acquired import READ_BYTES_MAX, AcquiredBatches
from odradek.node.queues.leader.handover import LastWrite
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.leader.reader import BatchReader
from odradek.node.queues.leader.sweeping import Sweeper
from odradek.node.queues.letters.dead_letters import DeadLetters
from odradek.node.queues.state import claims
from odradek.node.queues.state.accepted import AcceptedRecords
from odradek.node.queues.state.acknowledgements import (
    ACCEPT,
    HOLD,
    RENEW,
    Acknowledgement,
    ShareError,
    parse_acknowledgements,
)
from odradek.node.queues.state.horizon import DeliveryHorizon
from odradek.node.queues.state.open_records import READY, Span
from odradek.node.queues.state.progress import CANCELLED_BASE, ShareProgress
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.node.queues.state.settings import ShareSettings
from odradek.node.queues.state.suspects import FURTHER_RETRIAL
from odradek.node.runtime.deferred import Deferred
from odradek.node.runtime.running_timer import RunningTimer
from odradek.proto.kafka.codec import DecodeError, decode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import SharePartitionUpdate, ShareUpdateKind
from odradek.storage.disk.port import DiskError
from odradek.storage.log.retention import NEVER
from odradek.storage.log.timestamps import search_timestamp

_IDLE_MS: Final = 300_000
"""A share partition that nobody has used for this long is unloaded."""
_OWNED_MS: Final = 300
SLOW_CONFIRMATION_MS: Final = 100
_CHECK_MS: Final = 10_000
"""How often a share partition without records asks whether its state was reset."""
_UNLOCK_SLACK_MS: Final = 20
"""Locks expire up to this much late, so that one look at all of them serves many."""
_BUSY_MS: Final = 20
"""A partition reads ahead while its fetches are no further apart than this."""
_KEPT_MS: Final = 1_000
"""How long batches stay in memory for the next fetch, at most."""
_EMPTY_MS: Final = 100
"""How long a partition counts as empty after a fetch has found nothing. The wall clock may jump meanwhile."""
_WATCHER_MS: Final = 10
"""How long a watcher that was woken has to fetch its record, before the next one is woken."""
_ATTEMPTS: Final = range(4)
"""How often one fetch acquires again, after it got only markers or aborted records."""
_AFTER_VOID: Final = 500
"""How many records it looks at then, because aborted records come in long runs."""
_DURATION: Final = re.compile(r"([\d.]+)([DHMS])")
_UNIT_MS: Final = {"D": 86_400_000, "H": 3_600_000, "M": 60_000, "S": 1_000}

OnConfirmed = Callable[[ErrorCode, tuple[bytes, int]], None]
"""Takes the outcome of `confirm`, and the partition's key."""

log = logging.getLogger(__name__)


class ParkedFetch(Protocol):
    """A ShareFetch that waits for records."""

    def attempt(self, woken_by: SharePartition) -> bool:
        """Try to answer from this partition. True if the fetch is over, and no longer waits anywhere."""


class SharePartition:
    """One share group's view of a partition that this broker leads, during one leader epoch.

    `request_store` asks for a call of `next_update`, and `linger` for one that may wait for other changes. `on_closed`
    is called once, when this object must not be used, with the last write of its `handover`."""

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
        self.queue: ShareQueue | None = None
        self.error = ErrorCode.NONE
        """Why it is closed."""
        self.fetches: dict[ParkedFetch, None] = {}
        self.watchers: dict[ParkedFetch, None] = {}
        """The parked fetches that acquire nothing, and only wait until there is something to acquire."""
        self.while_storing: list[Callable[[int], None]] = []
        """Each is called once with the time, when the next update is on its way to the disk."""
        self.index_error = ErrorCode.NONE
        """Why the queue index does not reach the high watermark, such as a damaged batch."""
        self.pauses = 0
        """While above 0, no records are handed out."""
        self.owned_until_ms = 0
        """A fetch that arrives later gets no records before the coordinator has confirmed the owner again."""
        self.empty_until_ms = 0
        """Until this time, a fetch parks without trying to acquire. Each event that wakes parked fetches resets it."""
        self.absent: set[str] = set()
        """The members with stored locks and no request since the load."""
        self.dead_letters = DeadLetters(ports, group_id, partition, self.stored)
        self.sweeper = Sweeper(partition)
        self._request_store = request_store
        self._linger = linger
        self._on_closed = on_closed
        self._leader_epoch = partition.replica.leader_epoch
        self._restore_id = partition.log.config.restore_id
        self._reader = BatchReader(partition, settings.reads_committed)
        self._timer = ports.new_timer(self._on_due)
        self._lock_timer = RunningTimer(ports.new_timer, self._expire_locks)
        """Locks do not count the pauses of this node, but its ownership must."""
        self._used_ms = self._checked_ms = self._timer.monotonic_ms()
        self._view = self._now()  # the last result of `view`
        self._seen: object = None  # the inputs of `_view`
        self._owner = self.version = 0
        """Counts the writes since the load."""
        self._streams: set[str] = set()
        self._has_had_streams = False
        self._horizon: DeliveryHorizon | None = None
        self._accepted: AcceptedRecords  # set with `queue`
        self._confirmed_ms = self._read_ms = 0
        self._owned_from_ms = self._viewed_ms = 0
        self._unconfirmed: SharePartitionUpdate | None = None  # a WRITE whose outcome is not known
        self._waiting: list[OnConfirmed] = []  # for the next update
        self._sent: list[OnConfirmed] = []  # for the update in flight
        self._is_requested = False  # `confirm` has asked for the next update, without lingering
        self._must_write = self._is_indexing = self._will_serve = False
        ports.replicas.watchers.add(self, partition)
        self._timer.schedule(self._used_ms + _IDLE_MS)

    def __repr__(self) -> str:
        return f"share group {self.group_id!r} in {self.partition}"

    @property
    def is_led(self) -> bool:
        partition = self.partition
        if self.error or partition.is_closed or partition.log.log_dir.error:
            return False
        # A restore replaces the stored state, so the one that was loaded meanwhile ends with it.
        is_same = partition.log.config.restore_id == self._restore_id
        return (
            is_same and partition.replica.is_leader and partition.replica.leader_epoch == self._leader_epoch
        )

    def configure(self, settings: ShareSettings) -> None:
        self.settings = settings
        self._reader = BatchReader(self.partition, settings.reads_committed)
        if self.queue is not None:
            self.queue.settings = settings
            self.serve_soon()

    def close(self, error: ErrorCode) -> None:
        """Drop the state, and fail all that waits for it. Only a `handover` saves the locks that are not stored."""
        if self.error:
            return
        last_write = self._last_write() if error is ErrorCode.NOT_LEADER_OR_FOLLOWER else None
        if last_write is None:
            self.dead_letters.stop()
        self._horizon = None
        self.error, self.queue, self.empty_until_ms = error, None, 0
        self._timer.cancel()
        self._reader.forget()
        self.ports.replicas.watchers.remove(self, self.partition)
        self._on_closed(self, last_write)
        self._lock_timer.close()
        del self._timer, self.dead_letters  # they refer to this object
        self._fail_waiting(error)
        for fetch in [*self.fetches, *self.watchers]:
            fetch.attempt(self)

    def _last_write(self) -> LastWrite | None:
        """Return what the successor needs, if anything. Dead letters in flight go on as a part of it."""
        queue, (topic_id, index) = self.queue, self.key
        if queue is None or topic_id not in self.ports.image().topics_by_id:
            return None
        if not (self._has_had_streams or self.dead_letters.has_sent):
            return None
        letters = self.dead_letters.stop_after_batch()
        updates = [] if self._unconfirmed is None else [self._unconfirmed]
        if queue.progress.has_streams or queue.is_changed or letters is not None:
            last = SharePartitionUpdate(
                kind=ShareUpdateKind.WRITE,
                topic_id=topic_id,
                partition=index,
                owner=self._owner,
                version=self.version + 1,
            )
            claims.store_all_locks(queue)
            queue.take_update(last)
            updates.append(last)
        return LastWrite(updates, queue, letters) if updates else None

    def view(self, now_ms: int = -1) -> LogMoment:
        """Return the log's offsets and the time, and start to index the records that are new.

        The fetches of one millisecond, which they give as `now_ms`, share the result."""
        offsets, index = self.partition.replica.offsets, self.partition.log.queue
        if index is None or index.end_offset >= offsets.high_watermark or index.add_recent():
            self.index_error = ErrorCode.NONE
        elif not self._is_indexing:
            indexing = slices.run(index.catch_up())
            if not indexing.done():
                self._is_indexing = True
                indexing.add_done_callback(self._on_indexed)
            else:
                self.index_error = indexing.result()
        end = offsets.last_stable if self.settings.reads_committed else offsets.high_watermark
        if self._restore_id:  # the queue's state and the topic's index are yet to come
            end = offsets.log_start
        seen = offsets.log_start, end, index, self.ports.wall_ms()
        if not 0 <= now_ms == self._viewed_ms or seen != self._seen:
            self._view = LogMoment(*seen, self._lock_timer.monotonic_ms())
            self._seen, self._viewed_ms = seen, now_ms
        return self._view

    def _on_indexed(self, indexing: asyncio.Future[ErrorCode]) -> None:
        self._is_indexing, self.index_error = False, indexing.result()
        self.serve_soon()

    def _now(self) -> LogMoment:
        """Return the time, for changes that do not look at the log."""
        return LogMoment(0, 0, None, self.ports.wall_ms(), self._lock_timer.monotonic_ms())

    # -- storing

    def stored(self) -> Deferred[ErrorCode]:
        """Resolves to NONE when the state is loaded, is still this leader's, and all changes so far are stored."""
        done: Deferred[ErrorCode] = Deferred()
        self._must_write = True
        self.confirm(lambda error, _: done.resolve(error), 0 if self.error else self._timer.monotonic_ms())
        return done

    def confirm(self, on_done: OnConfirmed, now_ms: int, may_linger: bool = False) -> None:
        """Call back with NONE when the state is loaded, is still this leader's, and its acknowledgements are stored."""
        if self.error:
            on_done(self.error, self.key)
            return
        self._used_ms = now_ms
        self._waiting.append(on_done)
        if not self._is_requested:
            self._is_requested = not may_linger
            (self._linger if may_linger else self._request_store)(self)

    def _write_soon(self) -> None:
        self._must_write = True
        self._request_store(self)

    def verify(self) -> None:
        """Hand out no records until the coordinator has confirmed that the state was not reset."""
        self.pauses += 1
        self.stored().then(lambda _: self.resume())

    def resume(self) -> None:
        self.pauses -= 1
        self.serve_soon()

    def next_update(self) -> SharePartitionUpdate:
        """Return what the coordinator is to be sent now. A WRITE is repeated until its outcome is known."""
        self._is_requested = False
        if self._unconfirmed is not None:
            return self._unconfirmed
        self._sent, self._waiting = self._sent + self._waiting, []
        self._checked_ms, partition = self._timer.monotonic_ms(), self.partition
        update = SharePartitionUpdate(topic_id=partition.topic_id, partition=partition.index)
        if self.queue is None:
            self._owner, self.version = self.ports.random.getrandbits(62) + 1, 0
            topic = self.ports.image().topics_by_id.get(partition.topic_id)
            update.kind, update.leader_epoch = ShareUpdateKind.LOAD, self._leader_epoch
            update.partition_count = 0 if topic is None else len(topic.partitions)
        elif self.queue.is_changed and self._must_write:
            self.version += 1
            update.kind, self._unconfirmed = ShareUpdateKind.WRITE, update
            if self._horizon is not None:
                self._horizon.advance(self._view)
            self.queue.take_update(update)
        else:
            update.kind = ShareUpdateKind.CHECK
        update.owner, update.version, self._must_write = self._owner, self.version, False
        return update

    def on_sent(self) -> None:
        if self.error:  # closed since the update was sent, a turn ago
            return
        due, self.while_storing, now_ms = self.while_storing, [], self._timer.monotonic_ms()
        for work in due:
            work(now_ms)

    def on_stored(self) -> None:
        self._unconfirmed, sent, self._sent = None, self._sent, []
        if self._horizon is not None:
            self._horizon.on_stored()
        if self._waiting or self._must_write:  # a repeated WRITE has taken the place of their request
            self._linger(self)
        self.owned_until_ms, self._confirmed_ms = self._checked_ms + _OWNED_MS, self._timer.monotonic_ms()
        self._serve_rest()
        for on_done in sent:
            on_done(ErrorCode.NONE, self.key)

    def on_stalled(self) -> None:
        """Fail what waits for the coordinator, because that has not answered for some time."""
        self._fail_waiting(ErrorCode.COORDINATOR_NOT_AVAILABLE)

    def on_fenced(self) -> None:
        """Drop the state, because it was reset or has another owner. Load it again if a fetch wants it."""
        is_wanted = self.queue is not None and (self.pauses or self.fetches or self.watchers)
        self.queue = self._unconfirmed = self._horizon = None
        if not is_wanted:
            self.close(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            return
        self.dead_letters.stop()
        self._request_store(self)
        self._fail_waiting(ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def _fail_waiting(self, error: ErrorCode) -> None:
        failed, self._sent, self._waiting, self.while_storing = self._sent + self._waiting, [], [], []
        for on_done in failed:
            on_done(error, self.key)

    def load(self, state: SharePartitionUpdate) -> Steps[None]:
        """Build the queue from the stored state. It serves once its start offset is stored too."""
        partition, progress = self.partition, ShareProgress()
        if state.progress:
            try:
                progress = decode(ShareProgress, 0, state.progress)
            except DecodeError as error:
                raise ShareError(ErrorCode.CORRUPT_MESSAGE, str(error)) from None
        if state.is_reset or not state.progress:
            start = state.start_offset if state.start_offset >= 0 else (yield from self._initial_offset())
            progress.first_offset, progress.accounted = start, start - progress.lost_untaken
            progress.cursors, progress.leader_epoch = [], -1
            progress.sweeps, progress.waiting_offset = [], 0
        queue = ShareQueue(partition.topic, progress, self.settings, self.ports.random)
        for stored in state.ranges:
            if stored.first >= CANCELLED_BASE:
                queue.skipped.cancelled[stored.first - CANCELLED_BASE] = stored.due_ms
            else:
                queue.open.restore(stored)
            yield
        if not self.is_led:
            self.close(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            return
        known_end = partition.end_of_epoch(progress.leader_epoch)[1] if progress.leader_epoch >= 0 else -1
        queue.truncate(known_end if known_end >= 0 else partition.replica.log_end_offset)
        progress.leader_epoch, queue.settings = self._leader_epoch, self.settings
        queue.has_progressed |= state.start_offset < 0
        self.queue, self._accepted = queue, AcceptedRecords(queue)
        if queue.open.archiving:  # the last owner may have written their letters
            progress.series = 0
        if not self.ports.lease.is_alone:
            self._owned_from_ms = self._timer.monotonic_ms() + _OWNED_MS + 1
        if progress.has_streams:
            self._owned_from_ms = self._timer.monotonic_ms() + claims.CLAIMS_WAIT_MS
            queue.unsure.add_unstored(partition.replica.log_end_offset)
            queue.has_progressed = self._has_had_streams = True
        queue.unsure.forget_below(queue.start_offset)
        progress.horizon = []
        # A leader of release 0.4.0 may deliver beyond a stored horizon without any write that would remove it.
        if self.settings.amqp and self.ports.image().features.get(DATA_VERSION, 0) >= HORIZON_LEVEL:
            self._horizon = DeliveryHorizon(queue)
        queue.streams = self._streams
        self._note_streams()
        queue.release_gone(partial(is_gone, self.ports.image()), self.ports.wall_ms())
        self.absent = claims.on_loaded(queue, self._lock_timer.monotonic_ms())
        self._lock_timer.schedule(_unlock_at(queue))
        self.dead_letters.write_soon(queue)
        if queue.is_changed:
            self.verify()
        else:
            self.on_stored()

    def _initial_offset(self) -> Steps[int]:
        """Apply `share.auto.offset.reset`. Raises ShareError."""
        reset, offsets = self.settings.offset_reset.strip(), self.partition.replica.offsets
        if self.partition.topic in awaited_by(self.ports.image(), self.group_id):
            return offsets.log_start
        # A new leader's high watermark may be behind records that were committed long ago.
        end = max(offsets.high_watermark, self.partition.replica.epoch_start_offset)
        if reset.startswith("by_duration:"):
            age_ms = sum(float(number) * _UNIT_MS[unit] for number, unit in _DURATION.findall(reset))
            found = yield from search_timestamp(
                self.partition.log, int(max(0, self.ports.wall_ms() - age_ms))
            )
            if isinstance(found, ErrorCode):
                raise ShareError(found)
            if found is not None:
                return min(found.offset, end)
        return offsets.log_start if reset == "earliest" else end

    # -- fetching

    def acquire(
        self,
        member_id: str,
        most: int,
        room: int,
        arrived_ms: int,
        now_ms: int,
        is_first: bool,
        whole_batches: bool,
        risk_max: int,
    ) -> AcquiredBatches | None:
        """Lock and read up to `most` records in `room` bytes. The first batch of a response may be larger.

        With `whole_batches`, also lock the rest of the last batch. Raises ShareError."""
        if now_ms >= self.owned_until_ms and not self._has_waited(arrived_ms, now_ms):
            if self.has_records(member_id, now_ms, risk_max):
                self._request_store(self)
            return None
        if self.settings.amqp and len(self.fetches) > 1 and self.queue is not None:
            # RabbitMQ deals a burst out to all consumers, and programs count on that.
            most = min(most, self.queue.fair_share(self.partition.log.high_watermark, len(self.fetches)))
        for attempt in _ATTEMPTS:
            spans = self._choose(member_id, max(most, _AFTER_VOID) if attempt else most, risk_max, now_ms)
            if not spans:
                return None
            assert self.queue is not None
            if self._horizon is not None and not self._horizon.admits(spans):
                self._await_horizon(self.queue, spans)
                return None
            acquired = AcquiredBatches(most, room, is_first)
            self._reader.ahead_end = self._view.end_offset if self._used_ms < self._read_ms + _BUSY_MS else 0
            if self._read_ms != now_ms:
                self._read_ms = now_ms
                self._timer.schedule(now_ms + _KEPT_MS)
            try:
                acquired.read(
                    self.queue, self._reader, spans, self.serve_soon, self._view, whole_batches=whole_batches
                )
            except DiskError as error:
                raise self._on_disk_error(error) from None
            if acquired.count:
                self.partition.traffic.bytes_out += room - acquired.room
                if member_id in self._streams:
                    self._lock_timer.schedule(self._view.monotonic_ms + claims.STORE_AFTER_MS)
                if self.fetches or self.watchers:
                    self._serve_rest()
                return acquired
            if acquired.read_bytes > READ_BYTES_MAX:
                break
            if not acquired.is_complete:
                return None
        self._timer.schedule(self._used_ms)
        return None

    def _await_horizon(self, queue: ShareQueue, locked: list[Span]) -> None:
        for span in locked:
            queue.put_back(span.first, span.end)
        queue.has_progressed = True
        self.verify()

    def _has_waited(self, arrived_ms: int, now_ms: int) -> bool:
        """Whether a fetch has waited for a slow confirmation. That still serves it, but only as it comes."""
        return arrived_ms < self.owned_until_ms and now_ms < self._confirmed_ms + SLOW_CONFIRMATION_MS

    def has_not_grown(self) -> bool:
        """Whether the last `view` reaches the high watermark. `on_change` may come a turn later."""
        return self._view.end_offset == self.partition.log.offsets.high_watermark

    def has_records(self, member_id: str, now_ms: int, risk_max: int = FURTHER_RETRIAL) -> bool:
        """Whether a member would find something to acquire. Raises ShareError."""
        spans = self._choose(member_id, 1, risk_max, now_ms)
        if spans and self.queue is not None:
            self.queue.put_back(spans[0].first, spans[0].end)
        return bool(spans)

    def _choose(self, member_id: str, most: int, risk_max: int, now_ms: int) -> list[Span]:
        queue = self.queue
        if not self.is_led:
            raise ShareError(self.error or ErrorCode.NOT_LEADER_OR_FOLLOWER)
        if queue is None or self.pauses or not self.ports.lease.is_held():
            return []
        view, unlock_ms = self.view(now_ms), queue.next_unlock_ms
        self._used_ms, self.empty_until_ms = now_ms, 0
        if now_ms < self._owned_from_ms:
            self._timer.schedule(self._owned_from_ms)
            return []
        if view.start_offset and view.start_offset > queue.start_offset and self.follow_log_start(view):
            self._timer.schedule(now_ms)
            return []
        if self.settings.amqp:
            queue.is_awaited = bool(self.fetches)
        try:
            spans = queue.acquire(member_id, most, view, risk_max)
        except DiskError as error:
            raise self._on_disk_error(error) from None
        if queue.next_unlock_ms < unlock_ms:
            self._lock_timer.schedule(_unlock_at(queue))
        if not spans:
            waiting = queue.open.backing_off
            next_ms = min(queue.next_ms, waiting[0].due_ms if waiting else NEVER)
            if next_ms < NEVER:
                self._timer.schedule(now_ms + max(next_ms - view.wall_ms, 1))
            if not (queue.is_refusing or self.index_error):
                self.empty_until_ms = now_ms + _EMPTY_MS
        if queue.open.archiving:
            self.dead_letters.write_soon(queue)
        if now_ms > self._checked_ms + _CHECK_MS:
            self._write_soon()
        elif spans and now_ms > self._checked_ms + _OWNED_MS // 2:
            self._request_store(self)
        if self.index_error and not spans:
            raise ShareError(self.index_error, "The queue index cannot be built.")
        return spans

    def _on_disk_error(self, error: DiskError) -> ShareError:
        """Close, because the queue may have locked records that nobody will get."""
        self.close(code := self.partition.log.log_dir.on_error(error))
        return ShareError(code, str(error))

    def follow_log_start(self, view: LogMoment) -> bool:
        """Give up some of the records that the log no longer has. True if more may be left."""
        assert self.queue is not None
        progress = self.queue.progress
        skipped = max(view.start_offset - progress.first_offset, 0)
        if skipped and view.queue_index is not None:
            try:
                if lost := self.sweeper.follow_log_start(self.queue, view):
                    self.report_loss(lost)
            except DiskError as error:
                raise self._on_disk_error(error) from None
            return progress.first_offset < view.start_offset or self.follow_log_start(view)
        progress.lost_untaken += skipped
        if (lost := self.queue.follow_log_start(view)) or skipped:
            self.report_loss(lost + skipped)
        return lost > 0

    def report_loss(self, count: int, what: str = "records that were not finished") -> None:
        log.warning("%s: retention or DeleteRecords removed %d %s", self, count, what)
        if self.queue is not None:
            self.queue.progress.last_loss_ms = self.ports.wall_ms()

    def serve_soon(self) -> None:
        self.empty_until_ms = 0
        if not self._will_serve and (self.fetches or self.watchers or self._waiting):
            self._will_serve = True
            asyncio.get_running_loop().call_soon(self.wake)

    def _serve_rest(self) -> None:
        """Wake the parked fetches, unless there is surely nothing for them."""
        log = self.partition.log
        if self.queue is None or not self.queue.is_drained(log.offsets.high_watermark, log.queue):
            self.serve_soon()
        else:
            self.empty_until_ms = self._viewed_ms + _EMPTY_MS

    def on_change(self, partition: LocalPartition, change: int) -> bool:
        if change == APPENDED and self.fetches:  # they get nothing before the high watermark follows
            return False
        self.empty_until_ms = 0
        return bool(self.fetches or self.watchers or self._waiting) or not self.is_led

    def wake(self) -> None:
        """Give ready records to the fetch that has waited longest. That brings the next one's turn."""
        self._will_serve = False
        if not self.is_led:
            self.close(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            return
        if self._waiting and not self.fetches:  # only lingering fetches are left to take the records
            self._request_store(self)
        for fetch in list(self.fetches):
            if fetch.attempt(self) or self.queue is None or not self.queue.is_refusing:
                return
        woken = 0
        for watcher in list(self.watchers):
            if watcher.attempt(self):
                woken += 1
            elif self.queue is None or not self.queue.is_refusing:
                return
            if woken and self.queue is not None and woken >= self.queue.open.counts[READY]:
                self._timer.schedule(self._used_ms + _WATCHER_MS)
                return

    def _expire_locks(self, now_ms: int) -> int | None:
        if (queue := self.queue) is None:
            return None
        if queue.expire_locks(self._now()):
            self._after_release(queue)
            self._write_soon()
            self.serve_soon()
        has_old, next_ms = claims.store_old_locks(queue, now_ms)
        if has_old:
            self._write_soon()
        return next_ms if next_ms < NEVER else _unlock_at(queue)

    def _on_due(self, now_ms: int) -> int | None:
        queue = self.queue
        self._reader.forget()
        is_busy = queue is not None and bool(queue.open.acquired or queue.open.archiving)
        if now_ms >= self._used_ms + _IDLE_MS and not (is_busy or self.fetches or self.watchers):
            if queue is None or self._has_had_streams or not queue.is_changed:
                self.close(ErrorCode.NOT_LEADER_OR_FOLLOWER)
                return None
            self._write_soon()
        self.serve_soon()
        return now_ms + _IDLE_MS

    # -- acknowledging

    def acknowledge(
        self, member_id: str, batches: Sequence[Any], allows_renew: bool, is_strict: bool
    ) -> bool:
        """Apply a member's acknowledgements, and return whether their answer must wait for `confirm`.

        The caller has checked `is_led`. Raises ShareError."""
        # A successor may have delivered records that this log lacks.
        is_beyond = batches[-1].last_offset >= self.partition.log.offsets.log_end
        if (allows_renew or is_beyond) and not self.ports.lease.is_held():
            raise ShareError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        parsed = parse_acknowledgements(batches, allows_renew, self.partition.log)
        is_stream = member_id in self._streams
        if self.queue is None:
            if is_stream:
                raise ShareError(ErrorCode.OFFSET_NOT_AVAILABLE, "The new leader is loading the locks.")
            raise ShareError(ErrorCode.INVALID_RECORD_STATE, "The locks have ended with a change of leader.")
        if claimed := [one for one in parsed if one.claimed_count > 0] if is_stream else None:
            repeated = self._claim(self.queue, member_id, claimed)
            parsed = [one for one in parsed if one not in repeated]
        only_accepts = len(parsed) == 1 and parsed[0].kind == ACCEPT  # which needs no clock
        self.queue.acknowledge(
            member_id, parsed, self._view if only_accepts else self._now(), is_strict=is_strict
        )
        if is_stream:
            self._accepted.add(member_id, parsed)
        if allows_renew and all(one.kind in (RENEW, HOLD) for one in parsed):
            self._lock_timer.schedule(_unlock_at(self.queue))
            if not claimed:
                return False
        if not only_accepts or self.fetches or self.watchers or self.empty_until_ms:
            self._after_release(self.queue)
        self._must_write = True
        return True

    def _claim(
        self, queue: ShareQueue, member_id: str, claimed: list[Acknowledgement]
    ) -> set[Acknowledgement]:
        """Give a stream its locks back, and return the accepts that need none. Raises ShareError."""
        if sum(one.end - one.first for one in claimed) > claims.CLAIMED_MAX:
            raise ShareError(
                ErrorCode.INVALID_REQUEST, f"At most {claims.CLAIMED_MAX} records may be claimed."
            )
        for one in claimed:
            if one.claimed_epoch > self._leader_epoch:
                raise ShareError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            if 0 <= self.partition.end_of_epoch(one.claimed_epoch)[1] < one.end:
                raise ShareError(
                    ErrorCode.INVALID_RECORD_STATE, "An unclean election has replaced the record."
                )
        self._lock_timer.schedule(self._lock_timer.monotonic_ms())  # it then finds the next end of a lock
        view = self.view()
        if self.follow_log_start(view):  # no cursor may move until that is done
            view = view._replace(end_offset=0)
        try:
            repeated = self._accepted.repeated(queue, member_id, claimed, view.queue_index)
            if others := [one for one in claimed if one not in repeated]:
                claims.claim(queue, member_id, others, view)
        except DiskError as error:
            raise self._on_disk_error(error) from None
        return repeated

    def add_stream(self, member_id: str) -> None:
        """Note that a member is a Receive stream, until `release_all`."""
        if member_id not in self._streams:
            self._streams.add(member_id)
            self._has_had_streams = True
            self._note_streams()
        self.on_heard(member_id)

    def on_heard(self, member_id: str) -> None:
        # A request from before the load does not count: its node may have stopped before it could claim anything.
        if member_id in self.absent and self.queue is not None:
            self.absent.remove(member_id)
            claims.end_unclaimed_soon(self.queue, member_id, self._lock_timer.monotonic_ms())
            self._lock_timer.schedule(_unlock_at(self.queue))

    def _note_streams(self) -> bool:
        """Bring `has_streams` up to date, and return whether that has changed it."""
        if (queue := self.queue) is None or queue.progress.has_streams == bool(self._streams):
            return False
        queue.progress.has_streams, queue.has_progressed = bool(self._streams), True
        return True

    def on_new_stream(self, member_id: str) -> None:
        if self.queue is not None:
            claims.on_new_stream(self.queue, member_id, self._lock_timer.monotonic_ms())
            self._lock_timer.schedule(_unlock_at(self.queue))

    def held_by(self, member_id: str) -> list[Span]:
        return [] if self.queue is None else self.queue.held_by(member_id)

    def release_all(self, member_id: str, *, is_alone: bool) -> Deferred[ErrorCode]:
        self._streams.discard(member_id)
        self.on_heard(member_id)
        was_last, queue = self._note_streams(), self.queue
        if queue is None or not (
            queue.release_all(member_id, self.ports.wall_ms(), is_alone=is_alone) or was_last
        ):
            return Deferred.resolved(ErrorCode.NONE)
        self._after_release(queue)
        return self.stored()

    def release_gone(self) -> None:
        """Release what the AMQP consumers of a fenced or restarted node hold."""
        is_gone_now = partial(is_gone, self.ports.image())
        if self.queue is not None and self.queue.release_gone(is_gone_now, self.ports.wall_ms()):
            self._after_release(self.queue)
            self._write_soon()

    def _after_release(self, queue: ShareQueue) -> None:
        self.dead_letters.write_soon(queue)
        self._serve_rest()


def _unlock_at(queue: ShareQueue) -> int | None:
    return queue.next_unlock_ms + _UNLOCK_SLACK_MS if queue.next_unlock_ms < NEVER else None
