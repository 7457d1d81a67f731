"""Decides when a Fetch request is answered: at once, or after it has waited for records or for the disk.

A request that finds fewer than `min_bytes` is parked, and rereads once for all changes of a wake-up. A request in a
fetch session reads only the partitions that have changed ("dirty" ones). Any other reads all once, and then skips those
that had no records and have not changed. The first partition with records returns a whole batch even above the size
limits, so a consumer always makes progress (KIP-74).

A request whose records are not in the page cache is parked until they are, up to DISK_GRACE_MS beyond `max_wait_ms`. So
it gets the response that a blocking read would give, and the event loop serves others meanwhile.
Records from tiered storage get the same grace, but only while no other partition has any. After it the response is
empty, as in Kafka, unless the store has failed for that partition.

A request may yield to the event loop between partitions, but never between validating and reading one. If a partition
changes after it was read, the request rereads instead of parking; if it is answered, the partition stays dirty."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps, begin
from odradek.node.dataplane.fetch_reader import (
    FIRST_WITH_RACK,
    FIRST_WITH_REPLICA_STATE,
    FIRST_WITH_TOPIC_IDS,
    REMOTE_BYTES_MAX,
    FetchParams,
    FetchReader,
    PartitionRead,
    next_offset,
)
from odradek.node.dataplane.fetch_session import (
    INITIAL_EPOCH,
    FetchPartition,
    FetchSession,
    FetchSessions,
    Key,
)
from odradek.node.dataplane.internal_topics import InternalTopics
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.waiters import APPENDED, HW_ADVANCED, INVALIDATED, START_MOVED
from odradek.node.replication.follower.replica_fetch import READS_TO_LOG_END
from odradek.node.replication.replication import Replication
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.runtime.deadline_timer import NewTimer
from odradek.node.runtime.deadlines import Deadlines
from odradek.node.security.authorization.access import Access, Denial
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest
from odradek.proto.kafka.record_batch import HEADER_SIZE

log = logging.getLogger(__name__)

SESSION_EVICTION_MS_MIN: Final = 120_000
DISK_GRACE_MS: Final = 2_000
"""How long past `max_wait_ms` a Fetch waits for the disk. It is then answered with the records that are cached."""
REMOTE_ERROR_MS: Final = 500
"""How long a Fetch holds back an error of tiered storage at most. No event tells it when the store is back."""
LATE_MS: Final = 5
"""The extra wait of a consumer's Fetch before version 11, for which an empty batch also counts as 0 of `min_bytes`.
Without both, kafka-go resets to offset 1 if it receives only an empty batch before its own wait is over."""
STEPS_AT_ONCE = 24
"""The partitions that a Fetch handles before it yields to the event loop, so that small requests never do."""
_FOR_CONSUMERS: Final = HW_ADVANCED | INVALIDATED
_FOR_FOLLOWERS: Final = APPENDED | INVALIDATED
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
        may_be_replaced: Callable[[], bool],
    ) -> None:
        self.reader = FetchReader(replication, topic_name, internal_topics, may_be_replaced)
        self.bytes_max = bytes_max
        self.watchers = replication.replicas.watchers
        self.wake_all = replication.replicas.wake_fetches
        self.parked_followers = replication.parked_followers
        # Answer followers at once for a new log start (DeleteRecords), or high watermark if consumers read there.
        self.urgent_for_followers = START_MOVED | HW_ADVANCED if replication.is_rack_aware else START_MOVED
        self.sessions = FetchSessions(
            sessions_max, session_bytes_max, SESSION_EVICTION_MS_MIN, new_session_id, self._on_session_end
        )
        self.deadlines: Deadlines[FetchOperation] = Deadlines()
        self.timer = new_timer(self._on_due)
        self.watches: dict[FetchSession, _SessionWatch] = {}

    def _on_session_end(self, session: FetchSession) -> None:
        watch = self.watches.pop(session, None)
        if watch is not None:
            watch.is_ended = True
            begin(watch.dispose(), STEPS_AT_ONCE)

    def _on_due(self, now_ms: int) -> int | None:
        begin(_expire(self.deadlines.pop_due(now_ms), now_ms), STEPS_AT_ONCE)
        return self.deadlines.next_deadline_ms()


class FetchClient:
    """Authorizes the Fetch requests of one client. Its last permission holds until the metadata changes."""

    def __init__(self, access: Access, context: RequestContext) -> None:
        self.access, self.context = access, context
        self._allowed: tuple[str | None, bytes] | None = None
        self._allowed_at = -1

    def refusal(self, topic: str | None = None, topic_id: bytes = b"") -> Denial | None:
        """Why the client may not read a topic or, without one, fetch as a follower. None if it may."""
        access = self.access
        image = access.image()
        if image.applied_index == self._allowed_at and (topic, topic_id) == self._allowed:
            return None
        if topic is None:
            denial = access.refusal(self.context, "FETCH", Operation.CLUSTER_ACTION, Resource.CLUSTER)
        else:
            denial = access.topic_refusal(self.context, "FETCH", Operation.READ, topic, topic_id)
        if denial is None and "allowed" not in access.audit.events:
            self._allowed = topic, topic_id
            self._allowed_at = image.applied_index
        return denial


class _ReadPass:
    """What one pass over the partitions of a Fetch has found. A parked request begins a new pass when it is woken."""

    __slots__ = (
        "is_cold",
        "is_full",
        "is_loading",
        "must_answer",
        "reads",
        "room",
        "size",
        "steps",
        "unknown",
    )

    def __init__(self, room: int) -> None:
        self.reads: list[PartitionRead] = []
        self.size = 0
        """The record bytes in `reads` that count towards `min_bytes`."""
        self.room = room
        """The bytes that still fit into the response. The first batch may take it below 0."""
        self.steps = 0
        self.unknown = 0
        """The number of partitions that do not exist, or that the client may not read."""
        self.must_answer = False
        self.is_cold = False
        """Whether the records of a partition are still being loaded into the page cache."""
        self.is_loading = False
        """Whether the records of a partition are on their way from tiered storage."""
        self.is_full = False
        """Whether an incremental response has enough records, and had no room for those of a partition."""

    def has_enough_without(self, asked: FetchPartition, min_bytes: int) -> bool:
        """Whether the response can be sent as it is, and has less room than a partition may need."""
        return self.size >= max(min_bytes, 1) and self.room < asked.wanted.partition_max_bytes


@dataclass(slots=True, eq=False)
class FetchOperation(FetchParams):
    """Serves one Fetch request: reads its partitions, and waits for more records like Kafka's DelayedFetch.

    The caller builds the response from `error`, `session_id` and `reads`."""

    on_answer: Callable[[], None] | None = None
    frees_request: bool = False
    """Whether to empty the request's partition lists gradually once copied, as freeing them at once would block."""
    error: ErrorCode = ErrorCode.NONE
    reads: list[PartitionRead] = field(init=False)
    awaited: int = _FOR_CONSUMERS
    """The changes of a partition that wake the request."""
    changes: int = 0
    """The changes of its partitions while the request is open."""
    work: asyncio.Future[None] | None = None  # what `abandon` cancels
    _fetches: FetchService = field(init=False)
    _asked: list[FetchPartition] = field(init=False)  # the partitions of a full request
    _unchanged: dict[LocalPartition | None, PartitionRead] = field(init=False)  # at the end, if sessionless
    _acls: object = None
    _watch: _SessionWatch | None = None
    _is_open: bool = False  # started, and neither answered nor abandoned
    _is_incremental: bool = False
    _is_old_consumer: bool = False
    _is_working: bool = False
    _is_parked: bool = False
    _is_watching: bool = False
    _is_due: bool = False
    _is_in_grace: bool = False
    _has_news: bool = False
    _was_cold: bool = False
    _started_ms: int = 0
    _pending_reads: int = 0
    _found_bytes: int = 0

    def start(self, fetches: FetchService, client: FetchClient, request: FetchRequest, version: int) -> bool:
        """Start to serve the request. True if it is answered at once; otherwise the caller sets `on_answer`."""
        self._fetches, access, context = fetches, client.access, client.context
        self.request, self.version = request, version
        self.replica_id = (
            request.replica_state.replica_id if version >= FIRST_WITH_REPLICA_STATE else request.replica_id
        )
        self._is_old_consumer = version < FIRST_WITH_RACK and self.replica_id < 0
        self.is_kafka_consumer = self.replica_id < 0 and context.connected_ms is not None
        if access.is_enabled or (self.replica_id >= 0 and not access.is_node(context)):
            self._authorize(client)
        if self.replica_id >= 0:
            self.awaited = _FOR_FOLLOWERS | fetches.urgent_for_followers
            self.reads_to_log_end = True
        elif self.replica_id == READS_TO_LOG_END:
            self.reads_to_log_end = access.is_node(context)
        elif request.omit_records:
            self.omits_records = True
        self.reads, self._asked, self._unchanged = [], [], {}
        self._started_ms = fetches.timer.monotonic_ms()
        size, by_id = 0, version >= FIRST_WITH_TOPIC_IDS
        for topic in request.topics:
            size += len(topic.partitions)
        session = fetches.sessions.resolve(
            request.session_id,
            request.session_epoch,
            size,
            by_id,
            self._started_ms,
            self.replica_id >= 0,
            (context.principal, context.listener),
        )
        if isinstance(session, FetchSession):
            if (watch := fetches.watches.get(session)) is None:
                watch = fetches.watches[session] = _SessionWatch(fetches, session)
            if watch.fetch is not None:  # the client did not wait for its previous Fetch
                watch.fetch.displace()
            if watch.is_ended:
                self.error = ErrorCode.FETCH_SESSION_ID_NOT_FOUND
                return True
            self._watch, watch.fetch = watch, self
            self.session_id, self._is_incremental = session.session_id, request.session_epoch != INITIAL_EPOCH
        elif session is not None:
            self.error = session
            return True
        self._is_due = request.max_wait_ms <= 0
        self._is_open = self._is_working = True
        self.work = begin(self._serve(is_new=True), 0)
        if self._is_parked and self.replica_id >= 0:
            fetches.wake_all()  # its position may have committed records
        return not self._is_open

    def _authorize(self, client: FetchClient) -> None:
        """Set up the ACL checks. Only a node may fetch as a follower and move the high watermark (CVE-2018-1288)."""
        self._acls = client.access.image().acls
        if self.replica_id < 0:
            self.refusal = client.refusal
        elif refusal := client.refusal():
            self.replica_id = -1
            self.reads_to_log_end = False
            self.refusal = lambda *_: refusal._replace(error=ErrorCode.TOPIC_AUTHORIZATION_FAILED)

    def _serve(self, *, is_new: bool) -> Steps[None]:
        """Read until the response is complete, or else park."""
        try:
            if is_new:
                yield from self._update_session()
            self._has_news, is_answer = True, False  # news during a pause of the reading repeats it
            while self._has_news and not is_answer:
                self._has_news = False
                if self._pending_reads and not self.skips_cold:
                    break
                if is_new or self.request.min_bytes <= 1 or (yield from self._may_have_enough()):
                    is_new, is_answer = False, (yield from self._read())
            self._is_working = False
            if is_answer:
                self._finish()
            elif self._is_open and not self._is_parked:
                self._park()
            if self.has_remote_error and self._is_open and not self._is_due:
                self._shorten_wait()
        except Exception:  # no memory for a read or a response, or a bug: other requests still get answers
            log.exception("a fetch request failed")
            self._fail(ErrorCode.UNKNOWN_SERVER_ERROR)

    def _update_session(self) -> Steps[None]:
        """Apply the request's added, changed and forgotten partitions to its fetch session, if it has one."""
        request, watch, by_id = self.request, self._watch, self.version >= FIRST_WITH_TOPIC_IDS
        count = 0
        for topic in request.topics:
            for wanted in topic.partitions:
                key = topic.topic_id if by_id else topic.topic, wanted.partition
                if watch is None or not watch.session.move(key, wanted):
                    self._asked.append(asked := FetchPartition(topic.topic, topic.topic_id, wanted))
                    if watch is not None:
                        watch.session.add(key, asked)
                if not (count := count + 1) % STEPS_AT_ONCE:
                    yield
            if self.frees_request:
                yield from slices.release(topic.partitions)
        if watch is not None:
            if watch.session.checked_with is not self._acls:  # recheck all partitions after an ACL change
                watch.session.checked_with = self._acls
                for known in list(watch.session.partitions.values()) if self._is_incremental else ():
                    watch.session.dirty[known] = None
                    yield
            for gone in request.forgotten_topics_data if self._is_incremental else ():
                for index in gone.partitions:
                    watch.forget((gone.topic_id if by_id else gone.topic, index))
                    if not (count := count + 1) % STEPS_AT_ONCE:
                        yield
            if (size := len(watch.session.partitions)) != watch.session.size:
                self._fetches.sessions.resize(watch.session, size)
            if not size:
                self._fetches.sessions.remove(self.session_id)
                self.session_id = 0

    # -- reading

    def _read(self) -> Steps[bool]:
        """Read every partition that may have changed. True if the request can be answered with what was read."""
        assert not self.reads, "a request is answered once"
        found = _ReadPass(min(self.request.max_bytes, self._fetches.bytes_max))
        self.copy_room = self.copied_bytes_max
        self.remote_room = REMOTE_BYTES_MAX
        yield from self._read_partitions(found)
        if self.load_plan is not None:
            self.load_plan.begin_loads()
            self.load_plan = None
        # One unknown topic among others does not end the wait, or its client would poll in a busy loop.
        is_all_unknown = found.unknown == len(self._watch.session.partitions if self._watch else self._asked)
        has_enough = found.must_answer or found.size >= self.request.min_bytes
        awaits_records = found.is_cold or (found.is_loading and not found.size and not found.must_answer)
        if not awaits_records and (has_enough or self._is_due or is_all_unknown):
            yield from self._take(found.reads)
            return True
        self._found_bytes = found.size
        self._was_cold = found.is_cold
        if found.is_cold:
            self.disk_waits_left -= 1
        if found.size or len(found.reads) > STEPS_AT_ONCE:
            yield from self._discard(found.reads)
        return False

    def _read_partitions(self, found: _ReadPass) -> Steps[None]:
        """Read the dirty partitions of an incremental request, or all of any other, while the response has room."""
        reader = self._fetches.reader
        unchanged = self._unchanged
        partitions = self._asked
        if self._is_incremental:
            assert self._watch is not None, "an incremental request has a session"
            partitions = list(self._watch.session.dirty)
        for asked in partitions:
            found.steps += 1
            if found.steps > STEPS_AT_ONCE:
                yield
            if unchanged and (read := unchanged.get(asked.partition)) and read.asked is asked:
                found.reads.append(read)
                continue
            if found.room <= 0 and self._may_skip_rest(found):
                break  # the rest stays dirty, and comes first in the next answer
            if found.is_full and asked.is_reported:
                continue  # stays dirty; a follower's new position is read, as it may move the high watermark
            if asked.partition is None and (loading := reader.look_up(self, asked)):
                yield from loading
            asked.has_changed = False
            read = reader.read(self, asked, found.room, not found.size)
            if read is not None and read.behind_gap >= 0:
                read = yield from self._read_behind_gap(found, read)
            self._on_read(found, asked, read)

    def _may_skip_rest(self, found: _ReadPass) -> bool:
        """Whether a pass without room may end. A plan for tiered storage has to see all partitions."""
        return self.load_plan is None and (found.is_cold or (found.size > 0 and self._is_incremental))

    def _read_behind_gap(self, found: _ReadPass, first: PartitionRead) -> Steps[PartitionRead | None]:
        """Read on while a partition returns only the empty batches that compaction leaves."""
        read: PartitionRead | None = first
        while read is not None and read.behind_gap >= 0:
            found.steps += 1
            if found.steps > STEPS_AT_ONCE:
                yield
            read = self._fetches.reader.read(self, read.asked, found.room, not found.size, read.behind_gap)
        return read

    def _on_read(self, found: _ReadPass, asked: FetchPartition, read: PartitionRead | None) -> None:
        """Note the result of one partition, and watch it for changes. `read` is None if it waits for the disk."""
        watch = self._watch
        if read is None:
            found.is_cold = True
            found.room -= asked.wanted.partition_max_bytes
            self._pending_reads += 1
        elif watch and self._is_incremental and read.is_at_end and read.offsets == asked.sent:
            watch.session.dirty.pop(asked, None)  # the client knows all about this partition
        else:
            self._add(found, read)
        if watch is not None:
            if asked.partition not in watch.tracked:
                watch.track(asked)
            return
        may_park = found.is_loading or not (found.must_answer or self._is_due)
        if may_park and asked.partition is not None:
            self._is_watching = True
            self._fetches.watchers.add(self, asked.partition)
            if read is not None and read.is_at_end:
                self._unchanged[asked.partition] = read

    def _add(self, found: _ReadPass, read: PartitionRead) -> None:
        """Add a read to the pass, and decide whether it ends the wait or fills the response."""
        asked = read.asked
        found.reads.append(read)
        if read.keeps_waiting:
            return  # this node's metadata names it as the leader, so Java's consumer would retry in a busy loop
        found.is_loading |= read.is_loading
        if read.error and read.error in _UNKNOWN:
            found.unknown += 1
        elif read.end_offset < 0:
            found.must_answer = True  # an error, a diverging epoch or a preferred replica
        elif self.replica_id >= 0 and asked.sent is None:
            found.must_answer = True  # a follower that is new to a partition needs the high watermark
        size = len(read.records)
        if size > HEADER_SIZE or (size and not self._is_old_consumer):
            found.size += size
            found.room -= size
            self.copy_room -= size
            if not found.must_answer:
                found.must_answer = found.size >= self.request.min_bytes or _is_cut_short(read)
        elif not read.is_at_end and found.has_enough_without(asked, self.request.min_bytes):
            found.is_full = self._is_incremental
        elif self.omits_records and asked.partition and read.end_offset > asked.wanted.fetch_offset:
            found.must_answer = True

    def _discard(self, reads: list[PartitionRead]) -> Steps[None]:
        while reads:
            self._fetches.reader.discard(self, reads.pop())
            if len(reads) >= STEPS_AT_ONCE:
                yield

    def _take(self, reads: list[PartitionRead]) -> Steps[None]:
        """Move reads to the response, unless an incremental one may omit them. Update metrics and fetch session."""
        reads.reverse()
        while reads:
            if len(reads) > STEPS_AT_ONCE:
                yield
            read = reads.pop()
            if self.omits_records:  # those of `__consumer_offsets`
                read.records = b""
            asked, size = read.asked, len(read.records)
            if size and asked.partition is not None:
                if self.replica_id < 0:
                    asked.partition.traffic.bytes_out += size
                else:
                    asked.partition.traffic.replication_bytes_out += size
            if size or read.end_offset < 0 or read.offsets != asked.sent:
                self.reads.append(read)
                # A client ignores the offsets that come with an error, a diverging epoch or a preferred replica.
                asked.sent = None if read.end_offset < 0 else read.offsets
            if self._watch is not None and read.is_at_end and not asked.has_changed:
                self._watch.session.dirty.pop(asked, None)

    # -- waiting

    def _park(self) -> None:
        self._is_parked = True
        fetches, wait_ms = self._fetches, self.request.max_wait_ms + LATE_MS * self._is_old_consumer
        if self.replica_id >= 0:
            wait_ms = fetches.parked_followers.add(self.replica_id, self.expire, wait_ms, self._started_ms)
        fetches.deadlines.add(self, self._started_ms + wait_ms)
        fetches.timer.schedule(self._started_ms + wait_ms)

    def _shorten_wait(self) -> None:
        due_ms = self._fetches.timer.monotonic_ms() + REMOTE_ERROR_MS
        if self._fetches.deadlines.advance(self, due_ms):
            self._fetches.timer.schedule(due_ms)

    def on_change(self, partition: LocalPartition, change: int) -> bool:
        """Note a change for a request without a session."""
        self._unchanged.pop(partition, None)
        self.changes |= change
        return bool(change & self.awaited)

    def on_view_change(self) -> None:
        self.changes |= INVALIDATED  # how many bytes the view has gained is unknown, so the request rereads
        self.wake()

    def wake(self) -> None:
        self._has_news = True
        if self.replica_id >= 0 and self.changes & self._fetches.urgent_for_followers:
            self._is_due = True
        if self._is_open and not self._is_working:
            self._is_working = True
            if (work := begin(self._serve(is_new=False), 0)) and self._is_open:
                self.work = work  # otherwise `on_answer` may have begun work of its own

    def _may_have_enough(self) -> Steps[bool]:
        """Whether rereading could complete the request. This avoids useless reads while `min_bytes` is far off."""
        if self._is_due or self.changes & INVALIDATED or self._was_cold:
            self.changes &= ~INVALIDATED
            return True
        size = self._found_bytes  # becomes an upper bound
        for number, asked in enumerate(list(self._watch.session.dirty) if self._watch else self._asked):
            if (partition := asked.partition) is not None:
                ever = partition.appended_bytes if self.replica_id >= 0 else partition.visible_bytes
                size += ever - asked.seen_bytes
            if number >= STEPS_AT_ONCE:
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
            self._fetches.deadlines.add(self, now_ms + DISK_GRACE_MS)
            self._fetches.timer.schedule(now_ms + DISK_GRACE_MS)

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
        self.error, self.session_id, self.reads = error, 0, []
        self._finish()

    def _finish(self) -> None:
        if self._is_open:
            on_answer = self.on_answer
            self.abandon()
            if on_answer is not None:
                on_answer()

    def abandon(self) -> None:
        """Cancel the request's work, and remove it from all wait lists."""
        if self.work is not None:
            self.work.cancel()
        if not self._is_open:
            return
        self._is_open, self.on_answer, fetches = False, None, self._fetches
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
        self.tracked: dict[LocalPartition, FetchPartition] = {}

    def track(self, asked: FetchPartition) -> None:
        if asked.partition is not None and not self.is_ended:
            self.tracked[asked.partition] = asked
            self._watchers.add(self, asked.partition)

    def forget(self, key: Key) -> None:
        asked = self.session.forget(key)
        if asked is not None and asked.partition is not None and self.tracked.get(asked.partition) is asked:
            self._let_go(asked.partition)

    def on_change(self, partition: LocalPartition, change: int) -> bool:
        asked = self.tracked.get(partition)
        if asked is None or self.is_ended:
            return False
        asked.has_changed = True
        self.session.dirty[asked] = None
        if partition.is_closed:
            self._let_go(partition)
            if self.fetch is None:  # the session may be abandoned, and must not keep a deleted log in memory
                asked.partition = None
        if self.fetch is None:
            return False
        self.fetch.changes |= change
        return bool(change & self.fetch.awaited)

    def wake(self) -> None:
        if self.fetch is not None:
            self.fetch.wake()

    def dispose(self) -> Steps[None]:
        yield from self._watchers.discard(self)
        for entries in self.tracked, self.session.dirty, self.session.partitions:
            while entries:
                entries.popitem()
                yield

    def _let_go(self, partition: LocalPartition) -> None:
        del self.tracked[partition]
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


def _is_cut_short(read: PartitionRead) -> bool:
    """Whether the read stopped early, as at the end of a segment. More records exist then, so waiting is useless."""
    return next_offset(read.records) < read.end_offset
