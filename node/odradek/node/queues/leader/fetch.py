"""Serves ShareFetch and ShareAcknowledge: applies the acknowledgements, and fetches while they are being stored.

A fetch is answered as soon as they are stored and it has acquired a record. `MaxRecords` is for the whole request, and
the partitions take turns at being first. A hosted member's fetch (`is_unordered`) with `MaxRecords` 0 acquires nothing:
it ends the wait of the member's previous fetch, gives up the member's turn, and is answered at once.

A Kafka client cannot reclaim its locks from a new leader, which would give an ordered queue's records to another member
while the client still processes them. So it gets such records only when their locks are stored.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from odradek.common.slices import UNPAUSED_STEPS, Steps, begin
from odradek.node.metadata import guards
from odradek.node.metadata.node_bound import is_node_bound
from odradek.node.partition.replica import LED_ELSEWHERE
from odradek.node.queues.errors import ONLY_AMQP_CONSUMERS
from odradek.node.queues.leader import acquiring, locks, portions, priorities
from odradek.node.queues.leader.acquired import AcquiredBatches
from odradek.node.queues.leader.ownership import SLOW_CONFIRMATION_MS, PartitionId
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.service import ShareService
from odradek.node.queues.leader.sessions import CLOSING, OPENING, ShareSession
from odradek.node.queues.leader.shard_writer import LINGER_MS
from odradek.node.queues.state.acknowledgements import ShareError, invalid
from odradek.node.queues.state.poison import LAST_ATTEMPT, RISK_MAX, SUSPECT
from odradek.node.requests.api import Operation
from odradek.node.requests.context import RequestContext
from odradek.node.runtime.memory_limit import SMALL_BYTES
from odradek.node.security.authorization.access import Denial
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.share import ShareAcknowledgeRequest, ShareFetchRequest

BATCH_OPTIMIZED: Final = 0
RECORD_LIMIT: Final = 1
"""The acquire modes. In the second, a leader locks no more than `MaxRecords`."""
FOREVER_MS: Final = 2**40
"""The wait of a fetch that the node makes for itself, and that has no deadline. No request on a socket can name it."""
_MEMBER_ID_LENGTH_MAX: Final = 255
_FEW_PARTITIONS: Final = 64
"""A request with no more partitions, also in its session, needs no time slices."""

_NO_FETCH: Final = ShareFetchRequest()


class SharePartitionResult:
    """What a response says of one partition besides its records. A Kafka client needs one only for an error."""

    failure: ShareError | None = None
    acknowledge_failure: ShareError | None = None
    lock_epoch = -1
    """The leader epoch in which a hosted member has acquired its records."""


class ShareRequest:
    """One ShareFetch or ShareAcknowledge, which begins at once. Unless it `is_over` then, its owner sets `on_answer`.

    `readable` has the ids of topics that the client is known to be allowed to read. The request adds to it."""

    __slots__ = (
        "_acls",
        "_awaited",
        "_awaits_ownership",
        "_is_parked",
        "_readable",
        "_refusals",
        "_session",
        "_shares",
        "_sources",
        "_started_ms",
        "answered",
        "batch_size",
        "context",
        "failure",
        "fetch_request",
        "is_fetch",
        "is_over",
        "lock_ms",
        "on_answer",
        "request",
        "results",
    )

    def __init__(
        self,
        shares: ShareService,
        context: RequestContext,
        request: ShareFetchRequest | ShareAcknowledgeRequest,
        readable: set[bytes],
    ) -> None:
        self.context = context
        self.request = request
        self.is_fetch = type(request) is ShareFetchRequest
        self.fetch_request = request if type(request) is ShareFetchRequest else _NO_FETCH
        """The request, for the fields that only a ShareFetch has."""
        self.is_over = False
        self.on_answer: Callable[[], None] | None = None
        """Called when the request is over, unless it was abandoned."""
        self.failure: ShareError | None = None
        """The top-level error of the response."""
        self.answered: dict[PartitionId, AcquiredBatches | None] = {}
        """The partitions of the response, with their records."""
        self.results: dict[PartitionId, SharePartitionResult] = {}
        self.lock_ms = 0
        self.batch_size: int | None = None
        """The request's `BatchSize` in the mode `batch_optimized`, and None in `record_limit`."""
        self._shares = shares
        self._acls = shares.acls if shares.access.is_enabled else None
        self._readable = readable
        self._refusals: dict[bytes, Denial] = {}
        self._started_ms = shares.timer.monotonic_ms()
        self._session: ShareSession | None = None  # while this is its fetch
        self._sources: list[SharePartition] = []
        """The share partitions to acquire from, in the order in which they are tried."""
        self._awaited = 1
        """How many events the response waits for: the end of `_prepare`, and each confirmation of the coordinator."""
        self._is_parked = False
        self._awaits_ownership = False
        begin(self._prepare(), UNPAUSED_STEPS)

    def _prepare(self) -> Steps[None]:
        """Apply the acknowledgements, find the partitions, and fetch unless the coordinator is awaited."""
        request = self.request
        shares = self._shares
        try:
            self._check()
            session = shares.sessions.use(request, self.context.liveness, self._started_ms)
            if request.stream_number != session.stream_number:
                shares.follow_stream(session, request.stream_number)
            is_closing = request.share_session_epoch == CLOSING
            fetches = self.is_fetch and not is_closing
            named = yield from self._apply_partitions(session, adds=fetches)
            if fetches and self.fetch_request.forgotten_topics_data:
                yield from self._forget_partitions(session)
            if fetches:
                yield from self._open_sources(session, named)
            elif is_closing:
                self._close(session)
        except ShareError as failure:
            self.failure = failure.with_traceback(None)
            self._sources = []
        self._awaited -= 1
        if not self._awaited:
            self._fetch()

    def _check(self) -> None:
        """Raise ShareError for a request that is wrong as a whole."""
        request = self.request
        if not request.group_id:
            raise invalid("The group id is missing.")
        if not 0 < len(request.member_id or "") <= _MEMBER_ID_LENGTH_MAX:
            raise invalid(f"The member id must have 1 to {_MEMBER_ID_LENGTH_MAX} characters.")
        # With ACLs, a request that another node forwards has the context of its gRPC call.
        if request.stream_number and self._acls is not None and self.context.connected_ms is not None:
            raise invalid("Only a node speaks for a Receive stream.")
        if request.share_session_epoch == OPENING:
            _check_opening(request, self.is_fetch)
        if not isinstance(request, ShareFetchRequest):
            return
        limits = request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms
        if request.is_renew_ack and any(limits):
            raise invalid("With IsRenewAck, MaxBytes, MinBytes, MaxRecords and MaxWaitMs must be 0.")
        if request.share_acquire_mode not in (BATCH_OPTIMIZED, RECORD_LIMIT):
            raise invalid(f"{request.share_acquire_mode} is no acquire mode.")
        if request.risk_filter not in RISK_MAX:
            raise invalid(f"{request.risk_filter} is no caution.")

    def _apply_partitions(self, session: ShareSession, *, adds: bool) -> Steps[list[PartitionId]]:
        """Apply the acknowledgements of the request's partitions, and return their keys. `adds` them to the session."""
        named: list[PartitionId] = []
        for topic in self.request.topics:
            for one in topic.partitions:
                key = topic.topic_id, one.partition_index
                named.append(key)
                if one.acknowledgement_batches:
                    try:
                        if self._acls is not None and topic.topic_id not in self._readable:
                            self._authorize(topic.topic_id)
                        partition = session.partitions.get(key)
                        if partition is None or not partition.is_led:
                            partition = yield from self._find(session.group_id, key)
                        self._acknowledge(session, partition, one.acknowledgement_batches)
                    except ShareError as failure:
                        self._result(key).acknowledge_failure = failure.with_traceback(None)
                elif self.request.share_session_epoch == OPENING:
                    self.answered[key] = None
                if adds and key not in session.partitions:
                    self._shares.sessions.add_partition(session, key)
                if len(named) > _FEW_PARTITIONS:
                    yield
        return named

    def _forget_partitions(self, session: ShareSession) -> Steps[None]:
        for gone in self.fetch_request.forgotten_topics_data:
            for index in gone.partitions:
                self._shares.sessions.forget_partition(session, (gone.topic_id, index))
                yield

    def _close(self, session: ShareSession) -> None:
        for released in self._shares.close_session(session):
            self._awaited += 1
            released.then(self._on_stored)

    def _result(self, key: PartitionId) -> SharePartitionResult:
        """Return a partition's result, and make the partition a part of the response."""
        self.answered.setdefault(key)
        if key not in self.results:
            self.results[key] = SharePartitionResult()
        return self.results[key]

    def _authorize(self, topic_id: bytes) -> None:
        """Raise ShareError unless the client may read the topic. A session has topics that no request names."""
        api = "SHARE_FETCH" if self.is_fetch else "SHARE_ACKNOWLEDGE"
        if refusal := self._refusals.get(topic_id) or self._shares.access.topic_refusal(
            self.context, api, Operation.READ, None, topic_id
        ):
            self._refusals[topic_id] = refusal
            raise ShareError(*refusal)
        self._readable.add(topic_id)

    def _find(self, group_id: str, key: PartitionId) -> Steps[SharePartition]:
        """Find a share partition that the group may read. A fetch needs no heartbeat before it. Raises ShareError."""
        image = self._shares.ports.image()
        topic_id, _ = key
        topic = image.topics_by_id.get(topic_id)
        if topic is not None and (refusal := guards.share_subscription(image, group_id, topic.name)):
            # Java's consumer shows no message of a partition's error.
            self._shares.refusals.warn("fetch", "share group %r cannot fetch: %s", group_id, refusal.message)
            raise ShareError(*refusal)
        return self._shares.find(group_id, key)

    # -- acknowledging

    def _acknowledge(
        self,
        session: ShareSession,
        partition: SharePartition,
        batches: Sequence[
            ShareFetchRequest.AcknowledgementBatch | ShareAcknowledgeRequest.AcknowledgementBatch
        ],
    ) -> None:
        request = self.request
        self.answered[partition.key] = None
        if session.stream_number:
            locks.add_hosted(partition, session.member_id)
        if locks.acknowledge(
            partition, session.member_id, batches, request.is_renew_ack, request.is_unordered
        ):
            self._awaited += 1
            may_linger = bool(partition.fetches) and self._will_park(session)
            partition.confirm(self._on_stored, self._started_ms, may_linger)
            partition.while_storing.append(self._fetch_ahead)

    def _will_park(self, session: ShareSession) -> bool:
        """Whether this is a fetch that will probably be parked behind others, in each of its few partitions."""
        request = self.fetch_request
        if not self.is_fetch or len(session.partitions) > _FEW_PARTITIONS:
            return False
        for one in session.partitions.values():
            if one is None or not one.fetches:
                return False
        return bool(request.max_records > 0 and request.min_bytes > 0 and request.max_wait_ms > LINGER_MS)

    def _on_stored(self, error: ErrorCode, acknowledged: PartitionId | None = None) -> None:
        if error and acknowledged is not None:
            self._result(acknowledged).acknowledge_failure = ShareError(error)
            self._put_back()
        self._awaited -= 1
        if self._awaited:
            return
        has_fetched_ahead = self._shares.unsent.pop(self._put_back, None) is not None
        if has_fetched_ahead:
            self._finish()
        else:
            self._fetch()

    # -- fetching

    def _open_sources(self, session: ShareSession, named: list[PartitionId]) -> Steps[None]:
        """Find the share partitions to fetch from, and become the session's fetch."""
        request = self.fetch_request
        if request.is_renew_ack or (request.max_records <= 0 and not request.is_unordered):
            return
        if request.capacity >= 0:
            session.capacity = request.capacity
            session.asked_ms = self._started_ms
        if request.share_acquire_mode == BATCH_OPTIMIZED:
            self.batch_size = request.batch_size
        keys = [*dict.fromkeys(named)] if request.is_unordered else [*session.partitions]
        for key in keys:
            topic_id, _ = key
            try:
                if self._acls is not None and topic_id not in self._readable:
                    self._authorize(topic_id)
                partition = session.partitions.get(key)
                if partition is None or partition.error:
                    partition = yield from self._join(session, key)
                elif self._started_ms >= max(partition.ownership.until_ms, partition.empty_until_ms):
                    self._await_ownership(session, partition)
                if partition.hosted.absent:
                    locks.on_heard(partition, session.member_id, may_reclaim=session.stream_number > 0)
                self._sources.append(partition)
                if request.priority or partition.has_priorities:
                    self._note_priority(session, partition)
            except ShareError as failure:
                self._result(key).failure = failure.with_traceback(None)
            if len(keys) > _FEW_PARTITIONS:
                yield
        self._become_fetch_of(session)

    def _note_priority(self, session: ShareSession, partition: SharePartition) -> None:
        is_for_consumers = self.fetch_request.max_records > 0 and not self.fetch_request.is_counted
        if is_for_consumers and session.stream_number:
            priorities.on_fetch(partition, session, self.fetch_request.priority)

    def _become_fetch_of(self, session: ShareSession) -> None:
        """Take the place of the session's last fetch, with the next of the partitions first."""
        if self.request.stream_number != session.stream_number:  # a later stream has come meanwhile
            return
        if session.end_fetch is not None:
            session.end_fetch()
        if not session.is_open or self.is_over:
            return
        self._session = session
        session.end_fetch = self._displace
        session.fetch_count += 1
        if len(self._sources) > 1:
            first = session.fetch_count % len(self._sources)
            self._sources = self._sources[first:] + self._sources[:first]

    def _join(self, session: ShareSession, key: PartitionId) -> Steps[SharePartition]:
        """Find a share partition that the session has not fetched from yet. Raises ShareError."""
        partition = yield from self._find(session.group_id, key)
        if partition.settings.is_single_active and not (
            session.stream_number and is_node_bound(session.member_id)
        ):
            raise invalid(ONLY_AMQP_CONSUMERS)
        if session.stream_number:
            locks.add_hosted(partition, session.member_id)
        partition.verify()
        if key in session.partitions:
            session.partitions[key] = partition
        return partition

    def _await_ownership(self, session: ShareSession, partition: SharePartition) -> None:
        """Wait until a partition with records may deliver. Otherwise only those with acknowledgements ever would."""
        if acquiring.has_records(partition, session.member_id, self._shares.timer.monotonic_ms()):
            self._awaited += 1
            self._awaits_ownership = True
            partition.confirm(lambda error, _: self._on_stored(error), self._started_ms)

    def _displace(self) -> None:
        """Stop fetching. The acknowledgements are still answered when they are stored."""
        assert self._session is not None
        self._session.end_fetch = None
        self._session = None
        self._put_back()
        if not self._awaited:
            self._finish()

    def _fetch_ahead(self, now_ms: int) -> None:
        """Acquire while the acknowledgements are being stored, so that only the response is left to do then."""
        unsent = self._shares.unsent
        if not self._awaited or self._session is None or self._awaits_ownership or self._put_back in unsent:
            return
        has_answer = self._acquire(self._sources, now_ms, skips_empty=True)
        if has_answer and self._awaited:  # a disk error ends the wait
            due_ms = now_ms + SLOW_CONFIRMATION_MS
            unsent[self._put_back] = due_ms
            if len(unsent) == 1:
                self._shares.timer.schedule(due_ms)

    def _put_back(self) -> None:
        """Undo `_fetch_ahead`, so that records which the member has not seen lose no delivery and no lock time."""
        if self._shares.unsent.pop(self._put_back, None) is None:
            return  # nothing was fetched ahead
        for partition in self._sources:
            self._put_back_in(partition)

    def _put_back_in(self, partition: SharePartition) -> None:
        acquired = self.answered.get(partition.key)
        if acquired is not None:
            self.answered[partition.key] = None
            locks.put_back(partition, self.request.member_id or "", acquired)

    def _fetch(self) -> None:
        """Answer, or else park the request. Its deadline and a change of the ACLs call this again."""
        if self.is_over or self._awaited:
            return
        request = self.fetch_request
        shares = self._shares
        now_ms = shares.timer.monotonic_ms()
        deadline_ms = self._started_ms + request.max_wait_ms if self.is_fetch else now_ms
        if self.failure is not None:
            is_answer = not self._delays_failure(self.failure)
        elif self._session is None:
            is_answer = True
        else:
            may_park = now_ms < deadline_ms and request.min_bytes > 0 and request.max_records > 0
            if self.results and any(map(self._ends_wait, self.results.values())):
                may_park = False
            is_answer = self._acquire(self._sources, now_ms, skips_empty=may_park) or not may_park
        if is_answer or deadline_ms <= now_ms:
            self._finish()
            return
        if not self._is_parked:
            self._is_parked = True
            for partition in self._sources:
                partition.fetches[self] = None
        if request.max_wait_ms != FOREVER_MS:
            shares.deadlines.add(self._fetch, deadline_ms)
            shares.timer.schedule(deadline_ms)

    def _delays_failure(self, failure: ShareError) -> bool:
        """Whether an error waits for the deadline. Kafka clients that get no session try again without a pause."""
        return failure.error is ErrorCode.SHARE_SESSION_LIMIT_REACHED and not self.request.is_unordered

    def _ends_wait(self, result: SharePartitionResult) -> bool:
        """Whether a partition has an error to answer before the deadline. Kafka clients repeat most without a pause."""
        failure = result.failure
        return failure is not None and (self.request.is_unordered or failure.error in LED_ELSEWHERE)

    def renew_capacity(self) -> None:
        """Apply the capacity of a request that was changed while it is parked."""
        if self._session is not None:
            self._session.capacity = self.fetch_request.capacity

    def attempt(self, woken_by: SharePartition) -> bool:
        """Acquire from a partition that may have records, as its `Waiter`. True if the wait is over."""
        if self._is_parked and self._acquire(
            [woken_by], self._shares.timer.monotonic_ms(), skips_empty=False
        ):
            self._finish()
        return not self._is_parked

    def _acquire(self, sources: list[SharePartition], now_ms: int, *, skips_empty: bool) -> bool:
        """Acquire from these partitions, and return whether the request is to be answered now.

        `skips_empty` passes over those in which a fetch has just found nothing."""
        request = self.fetch_request
        shares = self._shares
        session = self._session
        assert session is not None
        if self._acls is not None and shares.acls is not self._acls:
            return True  # the next request is authorized anew
        session.asked_ms = now_ms
        session.consumers = request.consumers
        most = request.max_records
        room = min(request.max_bytes, SMALL_BYTES if shares.memory.is_tight else shares.response_bytes_max)
        risk_max = (
            SUSPECT
            if session.last_attempt_in and session.has_last_attempt()
            else RISK_MAX[request.risk_filter]
        )
        is_answer = False
        is_first = True
        for partition in sources:
            if skips_empty and now_ms < partition.empty_until_ms and partition.log.has_not_grown():
                continue
            if partition.has_priorities and self._is_outranked(partition, session, now_ms):
                continue
            try:
                if request.max_records <= 0:
                    _acquire_nothing(partition, session.member_id, now_ms, risk_max)
                    continue
                acquired = self._acquire_in(partition, session, most, room, now_ms, is_first, risk_max)
            except ShareError as failure:
                is_answer |= self._on_failure(partition, failure)
                continue
            if acquired is None:
                continue
            self.answered[partition.key] = acquired
            if partition.watchers:
                _line_up_watches(partition, session.member_id)
            if session.stream_number or self.results:
                self._note_lock(partition)
            if acquired.risk >= LAST_ATTEMPT:
                session.begin_last_attempt(partition)
                return True  # a suspect's last attempt is delivered alone
            most -= acquired.count
            session.has_credit = most > 0
            room = acquired.room
            if min(most, room) <= 0:
                return True
            is_answer = True
            is_first = False
            risk_max = min(risk_max, SUSPECT)
        return is_answer

    def _acquire_in(
        self,
        partition: SharePartition,
        session: ShareSession,
        most: int,
        room: int,
        now_ms: int,
        is_first: bool,
        risk_max: int,
    ) -> AcquiredBatches | None:
        """Acquire up to `most` records, and for a subscription no more than its portion. Raises ShareError."""
        sessions = self._shares.sessions
        portion = most if self.fetch_request.is_undivided else None
        if session.consumers and len(sessions.node_bound.get(session.group_id, ())) > 1:
            portion = portions.portion_of(partition, session, sessions, now_ms)
        if portion == 0:
            portions.hold_back(partition, session, now_ms)
            return None
        whole_batches = self.batch_size is not None
        acquired = acquiring.acquire(
            partition,
            session.member_id,
            most if portion is None else min(most, portion),
            room,
            self._started_ms,
            now_ms,
            is_first,
            whole_batches,
            risk_max,
            is_portion=portion is not None,
        )
        if acquired is not None and session.consumers:
            session.portion -= acquired.count
            if acquired.count >= most and not self.fetch_request.has_more_credit:
                session.consumers = 0
        return acquired

    def _is_outranked(self, partition: SharePartition, session: ShareSession, now_ms: int) -> bool:
        request = self.fetch_request
        if request.max_records <= 0 or request.is_counted:  # it gives up its turn, or is a `basic.get`
            session.has_credit = False
            return False
        return priorities.is_outranked(partition, session, self._shares.sessions, now_ms)

    def _on_failure(self, partition: SharePartition, failure: ShareError) -> bool:
        """Stop waiting at a partition that has failed, and return whether that ends the whole wait."""
        result = self._result(partition.key)
        result.failure = failure.with_traceback(None)
        partition.leave(self)
        return self._ends_wait(result)

    def _note_lock(self, partition: SharePartition) -> None:
        result = self._result(partition.key)
        result.failure = None
        result.lock_epoch = partition.partition.replica.leader_epoch

    def _finish(self) -> None:
        """Stop fetching, and answer unless locks have to be stored first."""
        unstored = []
        for partition in self._sources:
            is_ordered = partition.ordering is not None
            if is_ordered and not self.request.stream_number and self.answered.get(partition.key):
                unstored.append(partition)
            if partition.has_priorities:
                now_ms = self._shares.timer.monotonic_ms()
                priorities.on_wait_over(partition, self._session, now_ms, self.fetch_request.has_more_credit)
        if self._session is not None:
            self._session.end_fetch = None
            self._session = None
        if self._is_parked:
            self._is_parked = False
            self._shares.deadlines.discard(self._fetch)
            for partition in self._sources:
                partition.leave(self)
        if unstored:
            self._store_locks(unstored)
            return
        group = self._shares.groups.get(self.request.group_id or "")
        if group is not None:
            self.lock_ms = group.settings.lock_ms
        self.is_over = True
        on_answer = self.on_answer
        self.on_answer = None
        if on_answer is not None:
            on_answer()

    def _store_locks(self, partitions: list[SharePartition]) -> None:
        self._sources = []  # so the next `_finish` answers
        self._awaited += len(partitions)
        for partition in partitions:
            stored = locks.store_held(partition, self.request.member_id or "")
            stored.then(partial(self._on_locks_stored, partition))

    def _on_locks_stored(self, partition: SharePartition, error: ErrorCode) -> None:
        if error or self.is_over:  # the next fetch reports the error
            self._put_back_in(partition)
        self._on_stored(ErrorCode.NONE)

    def abandon(self) -> None:
        """Stop waiting for records, because nobody waits for the response."""
        self.on_answer = None
        self._put_back()
        self._finish()


def _acquire_nothing(partition: SharePartition, member_id: str, now_ms: int, risk_max: int) -> None:
    """Serve a fetch for no records. Raises ShareError."""
    acquiring.has_records(partition, member_id, now_ms, risk_max)  # ends back-offs, for a count that follows
    acquiring.pass_turn(partition, member_id)


def _line_up_watches(partition: SharePartition, member_id: str) -> None:
    """Move the watches of sleeping workers into the line of `fetches`, after a Kafka client or a subscription acquired.

    These two kinds of member are always in that line, and would leave the workers nothing."""
    if acquiring.is_worker(partition, member_id):
        return
    partition.fetches.update(partition.watchers)
    partition.watchers.clear()


def _check_opening(request: ShareFetchRequest | ShareAcknowledgeRequest, is_fetch: bool) -> None:
    if not is_fetch:
        raise ShareError(ErrorCode.INVALID_SHARE_SESSION_EPOCH, "Only a ShareFetch opens a session.")
    if any(one.acknowledgement_batches for topic in request.topics for one in topic.partitions):
        raise invalid("The request that opens a session may have no acknowledgements.")
