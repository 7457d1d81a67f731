"""Decides when a Fetch request is answered: at once, or after it has waited for records or for the disk.

A request that finds fewer than `min_bytes` is parked, and rereads at most once per event-loop iteration. A request in a
fetch session reads only the partitions that have changed ("dirty" ones). Any other reads all once, and then skips those
that had no records and have not changed. The first partition with records returns a whole batch even above the size
limits, so a consumer always makes progress (KIP-74).

A request whose records are not in the page cache is parked until they are, up to DISK_GRACE_MS beyond `max_wait_ms`. So
it gets the response that a blocking read would give, and the event loop serves others meanwhile.

A request may yield to the event loop between partitions, but never between validating and reading one. If a partition
changes after it was read, the request rereads instead of parking; if it is answered, the partition stays dirty."""

from __future__ import annotations

import asyncio
import logging
from abc import abstractmethod
from collections.abc import Callable
from functools import partial
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps, begin
from odradek.node.dataplane.fetch_reader import (
    FIRST_WITH_RACK,
    FIRST_WITH_REPLICA_STATE,
    FIRST_WITH_TOPIC_IDS,
    FetchParams,
    FetchReader,
    PartitionRead,
    next_offset,
)
from odradek.node.dataplane.fetch_session import FetchPartition, FetchPlan, FetchSession, FetchSessions, Key
from odradek.node.dataplane.internal_topics import InternalTopics
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.waiters import APPENDED, HW_ADVANCED, INVALIDATED, START_MOVED
from odradek.node.replication.replication import Replication
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.runtime.deadline_timer import NewTimer
from odradek.node.runtime.deadlines import Deadlines
from odradek.node.security.authorization.access import Access
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest
from odradek.proto.kafka.record_batch import HEADER_SIZE

log = logging.getLogger(__name__)

SESSION_EVICTION_MS_MIN: Final = 120_000
DISK_GRACE_MS: Final = 2_000
"""How long past `max_wait_ms` a Fetch waits for the disk. It is then answered with the records that are cached."""
LATE_MS: Final = 5
"""The extra wait of a consumer's Fetch before version 11, for which an empty batch also counts as 0 of `min_bytes`.
Without both, kafka-go resets to offset 1 if it receives only an empty batch before its own wait is over."""
STEPS_AT_ONCE = 24
"""The generator steps that a Fetch runs before it may yield to the event loop, so that small requests never do."""
_UNKNOWN: Final = frozenset(
    (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
)


class FetchService:
    """The state that all Fetch requests of a broker share: sessions, timeouts and `fetch.max.bytes` (`bytes_max`)."""

    def __init__(
        self,
        replication: Replication,
        topic_name: Callable[[bytes], str | None],
        internal_topics: InternalTopics,
        bytes_max: int,
        sessions_max: int,
        session_bytes_max: int,
        new_session_id: Callable[[], int],
        new_timer: NewTimer,
    ) -> None:
        self.reader = FetchReader(replication, topic_name, internal_topics)
        self.bytes_max = bytes_max
        self.watchers = replication.replicas.watchers
        self.parked_followers = replication.parked_followers
        # Answer followers at once for a new log start (DeleteRecords), or high watermark if consumers read there.
        self.urgent_for_followers = START_MOVED | HW_ADVANCED if replication.is_rack_aware else START_MOVED
        self.sessions = FetchSessions(
            sessions_max, session_bytes_max, SESSION_EVICTION_MS_MIN, new_session_id, self._on_session_end
        )
        self.deadlines: Deadlines[FetchOperation] = Deadlines()
        self.timer = new_timer(self._on_due)
        self._watches: dict[FetchSession, _SessionWatch] = {}

    def watch_of(self, session: FetchSession) -> _SessionWatch:
        watch = self._watches.get(session)
        if watch is None:
            watch = self._watches[session] = _SessionWatch(self, session)
        return watch

    def _on_session_end(self, session: FetchSession) -> None:
        watch = self._watches.pop(session, None)
        if watch is not None:
            watch.is_ended = True
            begin(watch.dispose(), STEPS_AT_ONCE)

    def _on_due(self, now_ms: int) -> int | None:
        begin(_expire(self.deadlines.pop_due(now_ms), now_ms), STEPS_AT_ONCE)
        return self.deadlines.next_deadline_ms()


class FetchOperation(FetchParams):
    """Serves one Fetch request: reads its partitions, and waits for more records like Kafka's DelayedFetch.

    Subclasses build the response from the result of the session lookup (`plan`) and the partitions read (`reads`)."""

    copied_bytes_max: int
    """The most record bytes copied into the response. Further records are read from their file while it is sent."""
    frees_request = False
    """Whether to empty the request's partition lists gradually once copied, as freeing them at once would block."""
    _acls: object = None
    _work: asyncio.Future[None] | None = None
    _watch: _SessionWatch | None = None
    _is_open = False  # started, and neither answered nor abandoned
    _is_late = False  # `start` has returned
    _is_parked = _is_watching = _is_broken = _is_in_grace = False
    _pending_reads = _found_bytes = 0

    def start(
        self,
        fetches: FetchService,
        access: Access,
        context: RequestContext,
        request: FetchRequest,
        version: int,
    ) -> bool:
        """Start to serve the request. True if the response is ready at once; otherwise `on_answer` is called later."""
        self._fetches = fetches
        self.request = request
        self.version = version
        self.replica_id = (
            request.replica_state.replica_id if version >= FIRST_WITH_REPLICA_STATE else request.replica_id
        )
        self._is_old_consumer = version < FIRST_WITH_RACK and self.replica_id < 0
        self.is_kafka_consumer = self.replica_id < 0 and context.connected_ms is not None
        if access.is_enabled or (self.replica_id >= 0 and not access.is_node(context)):
            self._authorize(access, context)
        if request.omit_records and self.replica_id < 0:
            self.omits_records = True
        self.reads: list[PartitionRead] = []
        self._started_ms = fetches.timer.monotonic_ms()
        size, by_id = 0, version >= FIRST_WITH_TOPIC_IDS
        for topic in request.topics:
            size += len(topic.partitions)
        plan = self.plan = fetches.sessions.resolve(
            request.session_id,
            request.session_epoch,
            size,
            by_id,
            self._started_ms,
            self.replica_id >= 0,
            (context.principal, context.listener),
        )
        if plan.error:
            return True
        if plan.session is not None:
            watch = self._watch = fetches.watch_of(plan.session)
            if watch.fetch is not None:  # the client did not wait for its previous Fetch
                watch.fetch.displace()
            if watch.is_ended:
                self.plan = FetchPlan(ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
                return True
            watch.fetch = self
        self._asked: list[FetchPartition] = []  # the partitions of a full request
        self._unchanged: dict[
            LocalPartition | None, PartitionRead
        ] = {}  # reads at the end, without a session
        self._is_due = request.max_wait_ms <= 0
        self._is_open = self._is_working = True
        self.run(self._serve(self._update_session()))
        self._is_late = self._is_open
        return not self._is_open

    def _authorize(self, access: Access, context: RequestContext) -> None:
        """Set up the ACL checks. Only a node may fetch as a follower and move the high watermark (CVE-2018-1288)."""
        self._acls = access.image().acls
        if self.replica_id < 0:
            self.refusal = partial(access.topic_refusal, context, "FETCH", Operation.READ)
        elif refusal := access.refusal(context, "FETCH", Operation.CLUSTER_ACTION, Resource.CLUSTER):
            self.replica_id = -1
            self.refusal = lambda *_: refusal._replace(error=ErrorCode.TOPIC_AUTHORIZATION_FAILED)

    @abstractmethod
    def on_answer(self) -> None:
        """Called when the response is ready, if that is after `start` has returned."""

    def run(self, steps: Steps[None]) -> None:
        """Run a generator without blocking the event loop, and keep its future so that `abandon` can cancel it."""
        if (work := begin(steps, STEPS_AT_ONCE)) is not None and not work.done():
            self._work = work

    def _serve(self, preparation: Steps[bool]) -> Steps[None]:
        """Read until the response is complete, or else park. `preparation` runs first; False skips the first read."""
        try:
            self._has_news = False
            while not ((yield from preparation) and (yield from self._read())):
                if not self._has_news:
                    self._park()
                    return
                self._has_news, preparation = False, self._may_answer()
        except Exception:  # no memory for a read, or a bug: other requests still get answers
            log.exception("a fetch request failed")
            self._fail(ErrorCode.UNKNOWN_SERVER_ERROR)
        else:
            self._is_working = False
            self._finish()

    def _update_session(self) -> Steps[bool]:
        """Apply the request's added, changed and forgotten partitions to its fetch session, if it has one."""
        request, watch, by_id = self.request, self._watch, self.version >= FIRST_WITH_TOPIC_IDS
        for topic in request.topics:
            key = topic.topic_id if by_id else topic.topic
            for one in topic.partitions:
                asked = FetchPartition(
                    topic.topic,
                    topic.topic_id,
                    one.partition,
                    one.fetch_offset,
                    one.partition_max_bytes,
                    one.current_leader_epoch,
                    one.last_fetched_epoch,
                    one.log_start_offset,
                )
                if watch is None or watch.session.put((key, one.partition), asked):
                    self._asked.append(asked)
                yield
            if self.frees_request:
                yield from slices.release(topic.partitions)
        if watch is not None:
            if watch.session.checked_with is not self._acls:  # recheck all partitions after an ACL change
                watch.session.checked_with = self._acls
                for known in list(watch.session.partitions.values()):
                    watch.session.dirty[known] = None
                    yield
            for gone in request.forgotten_topics_data if self.plan.incremental else ():
                for index in gone.partitions:
                    watch.forget((gone.topic_id if by_id else gone.topic, index))
                    yield
            if (size := len(watch.session.partitions)) != watch.session.size:
                self._fetches.sessions.resize(watch.session, size)
            if not size:
                self._fetches.sessions.remove(self.plan.session_id)
                self.plan.session_id = 0
        return True

    # -- reading

    def _read(self) -> Steps[bool]:
        """Read every partition that may have changed. True if the request can be answered with what was read."""
        watch, reader, is_incremental = self._watch, self._fetches.reader, self.plan.incremental
        room, min_bytes = min(self.request.max_bytes, self._fetches.bytes_max), self.request.min_bytes
        self.copy_room = self.copied_bytes_max
        size = unknown = 0
        must_answer = is_cold = is_full = False
        reads, unchanged = [], self._unchanged
        for asked in list(watch.session.dirty) if watch and is_incremental else self._asked:
            if unchanged and (read := unchanged.get(asked.partition)) and read.asked is asked:
                reads.append(read)
                yield
                continue
            if room <= 0 and (is_cold or (size and is_incremental)):
                break  # the rest stays dirty, and comes first in the next answer
            if is_full and asked.is_reported:
                continue  # stays dirty; a follower's new position is read, as it may move the high watermark
            if asked.partition is None and (loading := reader.look_up(self, asked)):
                yield from loading
            asked.has_changed = False
            read = reader.read(self, asked, room, not size)
            while read is not None and read.behind_gap >= 0:
                yield
                read = reader.read(self, asked, room, not size, read.behind_gap)
            if read is None:
                is_cold = True
                self._pending_reads += 1
                room -= asked.max_bytes
            elif watch and is_incremental and read.is_at_end and _was_sent(read):
                watch.session.dirty.pop(asked, None)
            else:
                reads.append(read)
                if read.error and read.error in _UNKNOWN:
                    unknown += 1
                # A follower that is new to a partition gets the high watermark of its leader at once.
                elif read.end_offset < 0 or (self.replica_id >= 0 and asked.sent_high_watermark < 0):
                    must_answer = True
                if (found := len(read.records)) and (found > HEADER_SIZE or not self._is_old_consumer):
                    size, room, self.copy_room = size + found, room - found, self.copy_room - found
                    must_answer = must_answer or size >= min_bytes or _is_cut_short(read)
                elif size >= min_bytes and size and room < asked.max_bytes and not read.is_at_end:
                    is_full = is_incremental
                elif self.omits_records and asked.partition is not None:
                    must_answer = must_answer or read.end_offset > asked.fetch_offset
            if watch is not None:
                watch.track(asked)
            elif not (must_answer or self._is_due) and asked.partition is not None:
                self._is_watching = True
                self._fetches.watchers.add(self, asked.partition)
                if read is not None and read.is_at_end:
                    unchanged[asked.partition] = read
            yield
        # One unknown topic among others does not end the wait, or its client would poll in a busy loop.
        is_all_unknown = unknown == len(watch.session.partitions if watch else self._asked)
        is_answer = not is_cold and (must_answer or self._is_due or size >= min_bytes or is_all_unknown)
        if not is_answer:
            self._found_bytes, self._was_cold = size, is_cold
            self.disk_waits_left -= is_cold
        reads.reverse()
        while reads:
            read = reads.pop()
            if is_answer:
                self._take(read)
            elif read.records:
                reader.discard(self, read)
            if reads:
                yield
        return is_answer

    def _take(self, read: PartitionRead) -> None:
        """Add a partition to the response, unless an incremental one may omit it. Update metrics and fetch session."""
        if self.omits_records:  # those of `__consumer_offsets`
            read.records = b""
        session, asked, size = self.plan.session, read.asked, len(read.records)
        if size and asked.partition is not None:
            if self.replica_id < 0:
                asked.partition.traffic.bytes_out += size
            else:
                asked.partition.traffic.replication_bytes_out += size
        if session is not None:
            if read.is_at_end and not asked.has_changed:
                session.dirty.pop(asked, None)
            has_more = size > 0 or read.end_offset < 0
            is_news = asked.note_answer(
                read.error, read.high_watermark, read.last_stable_offset, read.log_start_offset, has_more
            )
            if self.plan.incremental and not is_news:
                return
        self.reads.append(read)

    # -- waiting

    def _park(self) -> None:
        self._is_working = False
        if self._is_parked or not self._is_open:
            return
        self._is_parked = True
        fetches, wait_ms = self._fetches, self.request.max_wait_ms + LATE_MS * self._is_old_consumer
        if self.replica_id >= 0:
            wait_ms = fetches.parked_followers.wait_ms(self.replica_id, wait_ms, self._started_ms)
            fetches.parked_followers.add(self.replica_id, self.expire)
        self._wait_until(self._started_ms + wait_ms)

    def _wait_until(self, deadline_ms: int) -> None:
        self._fetches.deadlines.add(self, deadline_ms)
        self._fetches.timer.schedule(deadline_ms)

    def on_change(self, partition: LocalPartition, change: int) -> bool:
        self._unchanged.pop(partition, None)
        if change & INVALIDATED:
            self._is_broken = True
        if self.replica_id < 0:
            return bool(change & (HW_ADVANCED | INVALIDATED))
        if change & self._fetches.urgent_for_followers:
            self._is_due = True
        return self._is_due or bool(change & (APPENDED | INVALIDATED))

    def on_view_change(self) -> None:
        self._is_broken = True  # how many bytes the view has gained is unknown, so the request rereads
        self.wake()

    def wake(self) -> None:
        self._has_news = True
        if self._is_open and not self._is_working:
            self._is_working = True
            self.run(self._serve(self._may_answer()))

    def _may_answer(self) -> Steps[bool]:
        """Whether rereading could complete the request. This avoids useless reads while `min_bytes` is far off."""
        if self._pending_reads and not self.skips_cold:
            return False
        if self.request.min_bytes <= 1 or self._is_due or self._is_broken or self._was_cold:
            self._is_broken = False
            return True
        size = self._found_bytes  # becomes an upper bound
        for asked in list(self._watch.session.dirty) if self._watch else self._asked:
            if (partition := asked.partition) is not None:
                ever = partition.appended_bytes if self.replica_id >= 0 else partition.visible_bytes
                size += ever - asked.seen_bytes
            yield
        return size >= self.request.min_bytes

    def expire(self) -> None:
        """End the wait, and answer with the records that are available."""
        self._is_due = True
        self.wake()

    def on_deadline(self, now_ms: int) -> None:
        self.skips_cold = self._is_in_grace
        self.expire()
        if self._is_open:
            self._is_in_grace = True
            self._wait_until(now_ms + DISK_GRACE_MS)

    def on_read_ready(self) -> None:
        self._pending_reads -= 1
        if not self._pending_reads:
            self.wake()

    # -- the end

    def displace(self) -> None:
        if self._is_working:
            self._fail(ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        else:
            self._finish()

    def _fail(self, error: ErrorCode) -> None:
        self.plan, self.reads = FetchPlan(error), []
        self._finish()

    def _finish(self) -> None:
        if self._is_open:
            self.abandon()
            if self._is_late:
                self.on_answer()

    def abandon(self) -> None:
        """Cancel the request's work, and remove it from all wait lists."""
        if self._work is not None:
            self._work.cancel()
        if not self._is_open:
            return
        self._is_open, fetches = False, self._fetches
        if self._watch is not None:
            self._watch.fetch = None
            if self._is_working:  # the fetch session may be only partly updated
                fetches.sessions.remove(self._watch.session.session_id)
        elif self._is_watching:
            begin(fetches.watchers.discard(self), STEPS_AT_ONCE)
        if len(self._asked) > STEPS_AT_ONCE:
            begin(_release(self._asked, self._unchanged), STEPS_AT_ONCE)
        if self.view_waiters is not None:
            self.view_waiters.discard(self.on_view_change)
        if self._is_parked:
            fetches.deadlines.discard(self)
            if self.replica_id >= 0:
                fetches.parked_followers.discard(self.replica_id, self.expire)


class _SessionWatch:
    """Marks the partitions of a fetch session as dirty when they change, and wakes the session's parked request."""

    def __init__(self, fetches: FetchService, session: FetchSession) -> None:
        self.session = session
        self.fetch: FetchOperation | None = None
        self.is_ended = False
        self._watchers = fetches.watchers
        self._asked: dict[LocalPartition, FetchPartition] = {}

    def track(self, asked: FetchPartition) -> None:
        if asked.partition is not None and asked.partition not in self._asked and not self.is_ended:
            self._asked[asked.partition] = asked
            self._watchers.add(self, asked.partition)

    def forget(self, key: Key) -> None:
        asked = self.session.forget(key)
        if asked is not None and asked.partition is not None and self._asked.get(asked.partition) is asked:
            self._let_go(asked.partition)

    def on_change(self, partition: LocalPartition, change: int) -> bool:
        asked = self._asked.get(partition)
        if asked is None or self.is_ended:
            return False
        asked.has_changed = True
        self.session.dirty[asked] = None
        if partition.is_closed:
            self._let_go(partition)
            if self.fetch is None:  # the session may be abandoned, and must not keep a deleted log in memory
                asked.partition = None
        return self.fetch is not None and self.fetch.on_change(partition, change)

    def wake(self) -> None:
        if self.fetch is not None:
            self.fetch.wake()

    def dispose(self) -> Steps[None]:
        yield from self._watchers.discard(self)
        for entries in self._asked, self.session.dirty, self.session.partitions:
            while entries:
                entries.popitem()
                yield

    def _let_go(self, partition: LocalPartition) -> None:
        del self._asked[partition]
        self._watchers.remove(self, partition)


def _release(asked: list[FetchPartition], reads: dict[LocalPartition | None, PartitionRead]) -> Steps[None]:
    while reads:
        reads.popitem()
        yield
    yield from slices.release(asked)


def _expire(due: list[FetchOperation], now_ms: int) -> Steps[None]:
    due.reverse()
    while due:
        due.pop().on_deadline(now_ms)
        yield


def _was_sent(read: PartitionRead) -> bool:
    return read.asked.was_sent(read.high_watermark, read.last_stable_offset, read.log_start_offset)


def _is_cut_short(read: PartitionRead) -> bool:
    """Whether the read stopped early, as at the end of a segment. More records exist then, so waiting is useless."""
    return next_offset(read.records) < read.end_offset
