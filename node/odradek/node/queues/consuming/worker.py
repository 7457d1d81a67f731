"""Serves one Receive stream: joins the share group, delivers messages within the credit, and reports settlements.

A message uses one credit from its acquisition until its settlement has a result, even if its lock ends before.
Otherwise a worker that hangs would be sent message after message, and use up their deliveries. A stream may ask
that an accept frees its credit on arrival. A release never does, so the next fetch finds the released message.

A worker that can resume keeps its locks when its stream ends without its consent: for a *grace* time, or for their
duration if this node stops. Its next stream takes them over (`queues/state/claims`), and the leaders then refuse
this one.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Set
from contextlib import suppress
from functools import partial
from random import Random
from typing import Final, NamedTuple

from odradek.common.slices import Limiter, Steps, collect, run, run_if_long
from odradek.node.controller.controller import Controller
from odradek.node.gateway.consume.delivery import FETCH_BYTES_MAX, MESSAGE_BYTES_MAX, TIGHT_DIVISOR
from odradek.node.gateway.consume.subscription import ConsumeError
from odradek.node.queues.consuming.fetcher import Acquisition, ShareFetcher
from odradek.node.queues.consuming.held import HeldMessages, HeldRun, PartitionId, Receipt
from odradek.node.queues.consuming.leaders import Leaders
from odradek.node.queues.consuming.membership import ShareMember
from odradek.node.queues.consuming.reading import AcquiredReader
from odradek.node.queues.consuming.settlements import Verdict
from odradek.node.queues.consuming.settler import Pipelining, Results, Settler
from odradek.node.queues.consuming.trials import PATIENCE_S, Trials, spread
from odradek.node.queues.leader.service import ShareService
from odradek.node.queues.state.acknowledgements import Answer
from odradek.node.queues.state.queue import LEASE_MS
from odradek.node.queues.state.suspects import RETRIAL
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import after
from odradek.node.runtime.memory_limit import SMALL_BYTES, MemoryLimit
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import InvalidBatchError
from odradek.proto.transcoding import field_head
from odradek.v1 import queue_service_pb2 as pb
from odradek.v1.error_pb2 import Error

CREDIT_MAX: Final = 10_000
"""Also the most messages of a stream with its pending accepts, because the next stream takes over no more."""
UNASSIGNED_MAX: Final = 32
"""A stream fetches its assigned partitions and so many others, or messages would wait for a busy worker while this one
is idle. If the queue has more, it moves on to the next ones at each tick."""
RESUME_GRACE_S: Final = 5.0
_GRACE_PART: Final = 0.25
"""A node cannot tell a dead worker from a cut connection. The more work is at stake, the longer it waits."""
_DOUBT_S: Final = 0.05
"""gRPC reports a disconnect as a half-close first, and cancels the call a moment later."""
_TICK_S: Final = 1.0
_TICK_MAX_S: Final = 10.0
_CLAIMS_S: Final = 2.0
"""How long a stream that resumes waits for the answers to its claims, before it goes on without them."""
_DRAIN_S: Final = 0.7
"""How long a stream of a stopping node waits for its acquisitions, and then for its acknowledgements."""
_STEPS_OF_A_BATCH: Final = 3
_OF_NODE: Final = (ErrorCode.BROKER_NOT_AVAILABLE, ErrorCode.COORDINATOR_NOT_AVAILABLE)

log = logging.getLogger(__name__)


class WorkerSettings(NamedTuple):
    """What the first request of a Receive stream asks for."""

    queue: str
    topics: list[str]
    follows_topics: bool
    """Whether the stream also reads the topics that the queue gets later."""
    joined_of: Callable[[list[str]], pb.Joined]
    """Describes the stream with these topics, and the queue's present settings."""
    credit: int
    credit_bytes: int
    auto_renew_s: float
    stream_number: int
    """0 for a worker that cannot resume."""
    pipelining: Pipelining


class StreamWorker:
    """The share consumer that a node runs for one gRPC Receive stream. `ConsumeService` runs and closes it.

    Only the task in `run` writes to the client and acquires messages. Other methods record a request and wake it.
    `error_of` describes an error to the client.
    """

    is_static_member = False

    def __init__(
        self,
        shares: ShareService,
        controller: Controller,
        memory: MemoryLimit,
        context: RequestContext,
        settings: WorkerSettings,
        write: Callable[[pb.ReceiveResponse | bytes], Awaitable[None]],
        error_of: Callable[[int, str | None], Error | None],
    ) -> None:
        self._refusal = partial(shares.access.refusal, context, "Receive", Operation.READ)
        self._controller = controller
        self._memory = memory
        self._settings = settings
        self.lingers_in = settings.queue if settings.pipelining.linger_s else None
        self._write = write
        self._error_of = error_of
        self._loop = asyncio.get_running_loop()
        self._awake = asyncio.Event()
        wake = self._wake = self._awake.set
        joined = self._joined = self._told = settings.joined_of(settings.topics)
        self._seen_topics = set(settings.topics)
        self._member = ShareMember(
            shares.ports.router,
            context,
            settings.queue,
            joined.member_id,
            settings.stream_number or 1,
            settings.topics,
            wake,
        )
        self._held = HeldMessages()
        self._accepted_ids: list[int] = []
        """The messages whose accept an earlier stream has not answered."""
        self._trials = Trials(self._held)
        self._retrial: Acquisition | None = None
        """One that waits until the worker holds nothing."""
        self._tick: asyncio.TimerHandle | None = None
        self._unassigned_from = Random(joined.member_id).getrandbits(31)
        self._rotation_s = 0.0
        """How often it moves on to other unassigned partitions. 0 if it fetches all."""
        self._is_broken = self.is_login_over = False
        self.last_seen_id: int | None = None
        """Set by a worker that is closing."""
        self._fetcher = ShareFetcher(self._member, memory, wake)
        self._leaders = Leaders(self._member, controller)
        self.settler = Settler(self._leaders, self._held, settings.pipelining, wake)
        self._heartbeats: asyncio.Task[None] | None = None
        self._followed: list[PartitionId] | None = None
        """The assignment that the fetcher follows. None after a change of the topics."""
        self._credit = settings.credit
        self._member.wants_partitions = settings.credit > 0
        self._must_repeat_credit = self._is_throttled = self._is_ending = False
        self._failure: ConsumeError | None = None

    # -- the client's requests, and the node's

    def take_over(self, receipt: Receipt, message: pb.HeldMessage) -> None:
        """Hold a message of an earlier stream, before `run`."""
        delivered_s, lock_s = after(-message.held_ms / 1000), self._joined.lock_duration_ms / 1000
        renew_until_s = delivered_s + self._settings.auto_renew_s
        what = receipt[:2], message.offset, receipt.delivery_count, receipt.epoch, message.size
        held = HeldRun(
            self._held.next_id, 1, *what, lock_s, min(after(0), renew_until_s) + lock_s, renew_until_s
        )
        held.delivered_s = delivered_s
        self._held.add(held)
        self._trials.add(held.ids, receipt.risk, delivered_s)
        if message.accepted:
            self._accepted_ids.append(held.first_id)

    def set_credit(self, credit: int) -> None:
        self._member.wants_partitions = credit > 0
        self._credit, self._must_repeat_credit = credit, True
        self._wake()

    def throttle(self, is_throttled: bool) -> None:
        """Stop or resume acquiring messages because of a quota. Settlements and renewals go on."""
        self._is_throttled = is_throttled
        self._wake()

    def end(self) -> None:
        """Make `run` return, because the client has half-closed the stream."""
        self._is_ending = True
        self._wake()

    def fail(self, failure: ConsumeError) -> None:
        """Make `run` raise `failure`, which ends the stream."""
        self._failure = self._failure or failure
        self._wake()

    def on_image(self, changed: Set[str]) -> Steps[None]:
        if not changed.isdisjoint(self._member.topics):
            self._followed = None
            self._wake()
            yield from self.settler.renew()
        yield

    def on_acls(self) -> Steps[None]:
        """End the stream if it lacks a permission. It might otherwise send no request for a long time."""
        self._seen_topics = set(self._member.topics)  # it may be allowed the others now
        if refusal := self._refusal(Resource.GROUP, self._settings.queue):
            self.fail(ConsumeError(refusal.error, f"queue {self._settings.queue}: {refusal.message}"))
        for topic in self._member.topics:
            if self._failure is None and (refusal := self._refusal(Resource.TOPIC, topic)):
                self.fail(ConsumeError(refusal.error, f"topic {topic}: {refusal.message}"))
            yield

    # -- the work

    async def run(self, waking: Limiter) -> None:
        """Serve the stream until the client half-closes it. Raises ConsumeError. A disconnect cancels it."""
        await run(self.on_acls())
        if self._failure is not None:
            raise self._failure
        resumed = await self._resume() if self._settings.stream_number else None
        try:
            await self._member.join(only_existing=self._settings.follows_topics)
            if self._settings.stream_number == 1:  # after Joined, a new worker says that it runs
                await self._member.open_sessions(await run_if_long(self._by_leader()))
        except ConsumeError as failure:
            self.fail(ConsumeError(failure.error, failure.message))
            raise
        self._heartbeats = self._loop.create_task(self._stay())
        await self._write(pb.ReceiveResponse(joined=self._joined, resumed=resumed))
        while not self._is_ending:
            self._awake.clear()
            if self._failure is not None:
                if self._is_handing_over:
                    await self._hand_over()
                raise self._failure
            if self._told is not self._joined:
                self._told = self._joined
                await self._write(pb.ReceiveResponse(joined=self._joined))
            if (acquisition := self._next_acquisition()) is not None:
                await self._deliver(acquisition)
                del acquisition  # an idle stream holds no records
                continue
            if self._followed is not self._member.assigned:
                self._followed = self._member.assigned
                self._fetcher.follow(await run_if_long(self._by_leader()))
            if tick_s := _TICK_S if self._trials.update(after(0)) or self._retrial else self._rotation_s:
                self._tick_within(tick_s)
            self._fetcher.set_caution(self._trials.caution)
            self._fetcher.send_fetches(self._room, self._fetch_bytes, self._credit)
            await self._report()
            if not self._awake.is_set():
                await self._awake.wait()
                await waking.turn()
        self._fetcher.send_fetches(0, 0)
        await self.settler.flush()
        self.settler.report_unanswered()
        await self._report()

    async def _resume(self) -> pb.Resumed:
        """Claim the worker's messages. That comes before any fetch, which might get them again."""
        if self._settings.stream_number > 1:
            topics = filter(None, map(self._controller.image.topic, self._member.topics))
            for leader in sorted({one.leader for topic in topics for one in topic.partitions} - {-1}):
                self.settler.greet(leader)
        await run(self.settler.settle(self._accepted_ids, Verdict(Answer.ACCEPT), is_repeated=True))
        await run(self.settler.renew())
        await self.settler.flush(_CLAIMS_S if self._held.count else 0)
        lost = [one for one in self._held.runs if one.is_over(after(0)) and not one.settlement]
        for one in lost:
            self._held.remove(one)
        return pb.Resumed(lost_ids=[one.first_id for one in lost])

    @property
    def _is_handing_over(self) -> bool:
        """Whether this node ends the stream for reasons of its own, and the worker will open another."""
        return self._failure is not None and self._failure.error in _OF_NODE and self._may_resume

    @property
    def _may_resume(self) -> bool:
        return self._settings.stream_number > 0 and self.last_seen_id is None

    async def _hand_over(self) -> None:
        """Leave nothing in flight: deliver what is acquired, have all locks stored, and report the settlements."""
        until_s = after(_DRAIN_S)
        while self._fetcher.reserved and after(0) < until_s:
            self._awake.clear()
            if (acquisition := self._next_acquisition()) is not None:
                await self._deliver(acquisition)
            elif self._fetcher.reserved:
                self._fetcher.send_fetches(0, 0)
                with suppress(TimeoutError):
                    await asyncio.wait_for(self._awake.wait(), until_s - after(0))
        for one in self._held.runs:
            one.known_epoch = -1  # a claim is answered when it is stored
        await run(self.settler.renew())
        await self.settler.flush(_DRAIN_S)
        await self._report()

    def _next_acquisition(self) -> Acquisition | None:
        while (acquisition := self._fetcher.take_answered()) is not None:
            if self._retrial or acquisition.risk < RETRIAL:
                return acquisition
            self._retrial = acquisition
        if (retrial := self._retrial) is not None:
            wait_s = min(PATIENCE_S, self._joined.lock_duration_ms / 3000)  # nothing renews its lock yet
            if not (self._held.count or self._fetcher.reserved) or after(0) >= retrial.answered_s + wait_s:
                self._retrial = None
                return retrial
        return None

    def _tick_within(self, seconds: float) -> None:
        if self._tick is None or after(seconds) < self._tick.when():
            if self._tick is not None:
                self._tick.cancel()
            self._tick = self._loop.call_later(seconds, self._on_tick)

    def _on_tick(self) -> None:
        self._tick = None
        if self._rotation_s:
            self._unassigned_from, self._followed = self._unassigned_from + UNASSIGNED_MAX, None
        self._wake()

    async def commit_before_error(self) -> None:
        """Stop acquiring, and let the settlements that the client has sent reach their leaders."""
        self._fetcher.send_fetches(0, 0)
        if not self._may_resume:  # else the next stream sends them again
            await self.settler.flush()

    def on_client_gone(self) -> None:
        self._is_ending = self._is_broken = True

    async def close(self, reason: str, *, leaves: bool) -> bool:
        """Release what the worker holds and leave the group, unless another stream takes over."""
        if self._heartbeats is not None:
            self._heartbeats.cancel()
            self._heartbeats = None
        if not self._is_handing_over and not self._member.is_replaced:
            if self._is_broken:
                await self.commit_before_error()
            if self.last_seen_id is not None:
                self.settler.abandon(self.last_seen_id, is_crash=False)
            elif self._held.count:
                if self._may_resume:
                    self.settler.stop_claiming()
                until_s = after(self._grace_s if self._may_resume else _DOUBT_S)
                if self._is_broken and self._may_resume and not self.is_login_over:
                    await self._member.leave()  # a member keeps partitions, and its queue from being deleted
                await asyncio.sleep(until_s - after(0))
                # The messages of a worker that cannot resume are promised to others at once.
                is_spread = self._may_resume and self._is_broken
                delays = spread(self._held, self._joined.max_deliveries) if is_spread else ()
                self.settler.abandon(self._held.next_id, is_crash=self._is_broken, delays=delays)
            await self.settler.flush(_CLAIMS_S)
            await self._fetcher.close()
            await self._member.leave()
        return True

    @property
    def _grace_s(self) -> float:
        # Nothing renews the locks of messages that were acquired and not sent, and they must not run out.
        most_s = min(self._joined.lock_duration_ms, LEASE_MS) / 1000 - RESUME_GRACE_S
        if self._retrial is not None:
            most_s -= after(0) - self._retrial.answered_s
        if not self.is_login_over:  # else the worker lives, and may be slow to get its next token
            most_s = min(most_s, _GRACE_PART * (after(0) - self._held.runs[0].delivered_s))
        return max(RESUME_GRACE_S, most_s)

    def clear(self) -> Steps[None]:
        self.settler.cancel()
        self._fetcher.cancel()
        if self._tick is not None:
            self._tick.cancel()
        if self._retrial is not None:
            self._retrial.claim.release()
        while self._held.runs:
            self._held.runs.pop()
            yield

    async def _stay(self) -> None:
        try:
            await self._member.stay(self._follow_queue)
        except ConsumeError as failure:
            self.fail(ConsumeError(failure.error, failure.message))  # a traceback would be a cycle

    def _follow_queue(self) -> None:
        """Subscribe to the queue's new topics that the client may read, and note changed settings for the client."""
        member, topics = self._member, self._controller.image.topics_by_id
        for topic_id in member.group_topic_ids if self._settings.follows_topics else ():
            if (topic := topics.get(topic_id)) is not None and topic.name not in self._seen_topics:
                self._seen_topics.add(topic.name)
                if not self._refusal(Resource.TOPIC, topic.name):
                    member.topics = sorted([*member.topics, topic.name])
        if (joined := self._settings.joined_of(member.topics)) != self._joined:
            self._joined, self._followed = joined, None
            self._wake()

    @property
    def _room(self) -> int:
        """How many messages may be acquired."""
        is_full = self._is_throttled or self._held.size >= self._settings.credit_bytes
        if is_full or self._retrial or self._trials.wants_quiet:
            return 0
        return max(0, min(self._credit + self.settler.freed_credit, CREDIT_MAX) - self._held.count)

    @property
    def _divisor(self) -> int:
        return TIGHT_DIVISOR if self._memory.is_tight else 1

    @property
    def _fetch_bytes(self) -> int:
        return max(1, min(FETCH_BYTES_MAX // self._divisor, self._settings.credit_bytes - self._held.size))

    def _by_leader(self) -> Steps[dict[int, list[PartitionId]]]:
        """Return the partitions to fetch by their leaders. Those of the assigned partitions come first."""
        image, wanted = self._controller.image, self._member.assigned
        topics = [topic for name in self._member.topics if (topic := image.topic(name))]
        assigned = set(wanted)
        every = yield from collect(
            (one.topic_id, index) for one in topics for index in range(len(one.partitions))
        )
        others = [one for one in every if one not in assigned]
        # The more workers there are, the less often each needs to look.
        other_workers = max(1, len(others) // len(assigned)) if assigned else 1
        self._rotation_s = min(other_workers * _TICK_S, _TICK_MAX_S) if len(others) > UNASSIGNED_MAX else 0
        first = self._unassigned_from % max(len(others), 1)
        wanted = wanted + (others[first:] + others[:first])[:UNASSIGNED_MAX]
        by_leader: dict[int, list[PartitionId]] = {}
        for topic_id, index in wanted:
            topic = image.topics_by_id.get(topic_id)
            if topic is not None and index < len(topic.partitions) and topic.partitions[index].leader >= 0:
                by_leader.setdefault(topic.partitions[index].leader, []).append((topic_id, index))
            yield
        return {leader: sorted(partitions) for leader, partitions in by_leader.items()}

    # -- responses

    async def _report(self) -> None:
        """Send the results of settlements, and a new credit once no acquisition exceeds it."""
        results = self.settler.take_results()
        repeats_credit = (
            self._must_repeat_credit and not self._retrial and self._fetcher.reserved <= self._room
        )
        if results or repeats_credit:
            self._must_repeat_credit &= not repeats_credit
            await self._write(self._response(results, self._credit if repeats_credit else None))

    def _response(self, results: Results, credit: int | None = None) -> pb.ReceiveResponse:
        response = pb.ReceiveResponse(credit=credit)
        for (answer, result), ids in results.items():
            response.settled.add(ids=ids, outcome=int(answer), error=self._error_of(*result))
        return response

    async def _deliver(self, acquisition: Acquisition) -> None:
        """Send the acquired messages, in as many responses as their size needs."""
        readers = [(key, AcquiredReader(one)) for key, one in acquisition.parts]
        unpaused = _STEPS_OF_A_BATCH if acquisition.claim.size <= SMALL_BYTES else 0
        try:
            while readers and not self._is_ending and (self._failure is None or self._is_handing_over):
                if deliveries := await run_if_long(self._fill(acquisition, readers), unpaused):
                    # The results come first: they have freed the credit for these messages.
                    results = self._response(self.settler.take_results()).SerializeToString()
                    await self._write(b"".join((results, *deliveries)))
        finally:
            acquisition.claim.release()

    def _fill(
        self, acquisition: Acquisition, readers: list[tuple[PartitionId, AcquiredReader]]
    ) -> Steps[list[bytes]]:
        """Encode the deliveries of one response, hold their messages, and remove the readers that are done."""
        parts: list[bytes] = []
        lock_ms = acquisition.task.result().acquisition_lock_timeout_ms
        lock_s, room = lock_ms / 1000, MESSAGE_BYTES_MAX // self._divisor
        expires_s, renew_until_s = acquisition.answered_s + lock_s, after(self._settings.auto_renew_s)
        while readers:
            key, reader = readers[-1]
            topic = self._controller.image.topics_by_id.get(key[0])
            if (
                reader.is_done
                or topic is None
                or after(0) >= min(expires_s, acquisition.answered_s + LEASE_MS / 1000)
            ):  # the client has not read for that long
                readers.pop()
                continue
            try:
                found = yield from reader.read(room, needs_one=not parts)
            except InvalidBatchError as error:
                message = f"partition {key[1]} of topic {topic.name} is damaged: {error}"
                log.error("%s", message)
                self.fail(ConsumeError(ErrorCode.CORRUPT_MESSAGE, message))
                readers.clear()
                break
            if found is None:
                break
            first_id, size = self._held.next_id, sum(map(len, found.pieces))
            # A leader of an earlier release does not name its epoch.
            epoch = reader.epoch if reader.epoch >= 0 else topic.partitions[key[1]].leader_epoch
            where = key, found.first_offset, found.delivery_count, epoch
            held = HeldRun(first_id, found.length, *where, size, lock_s, expires_s, renew_until_s)
            held.known_epoch = epoch
            held.known_s = held.delivered_s = acquisition.answered_s
            if not found.pieces:
                self.settler.skip(held)
                continue
            self._held.add(held)
            self._trials.add(held.ids, reader.risk, after(0))
            self.settler.keep_locked(held)
            if topic.partitions[key[1]].leader_epoch > epoch:
                self.settler.keep(held)
            receipt = Receipt(*key, epoch, found.delivery_count, reader.risk)
            head = pb.Delivery(
                topic=topic.name,
                partition=key[1],
                first_id=first_id,
                delivery_count=found.delivery_count,
                lock_duration_ms=lock_ms,
                receipt=receipt.encode() if self._settings.stream_number else None,
            ).SerializeToString()
            parts += (
                field_head(pb.ReceiveResponse.DELIVERIES_FIELD_NUMBER, len(head) + size),
                head,
                *found.pieces,
            )
            room -= len(head) + size
            yield
        return parts
