"""Serves one Consume stream: joins its group, fetches, and delivers records within the client's credit.

Nothing is fetched without credit, and fetched records beyond the credit are dropped. A partition is delivered only
while it is assigned, in order and without gaps from its position on. A rebalance withholds the partitions that
it may take away: all of them in the classic protocol, and only those that move in the consumer protocol.
Source: Kafka's ConsumerCoordinator and Fetcher for the order of the steps of a rebalance.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping, Set
from functools import partial
from typing import Any, TypeVar

from odradek.common.slices import Limiter, Steps, collect, in_order, run, run_if_long
from odradek.node.calls.consuming import ConsumeError
from odradek.node.calls.partition_requests import FEW
from odradek.node.controller.controller import Controller
from odradek.node.gateway.consume.commits import Committer
from odradek.node.gateway.consume.delivery import Delivery
from odradek.node.gateway.consume.exactly_once import Transact, TransactionalCommitter
from odradek.node.gateway.consume.fetcher import Fetcher
from odradek.node.gateway.consume.first_start import FirstStart
from odradek.node.gateway.consume.membership import GroupMembership
from odradek.node.gateway.consume.new_partitions import AddedPartitions
from odradek.node.gateway.consume.positions import PositionFinder
from odradek.node.gateway.consume.progress import ConsumeProgress, Progress
from odradek.node.gateway.consume.stalls import StallWatch
from odradek.node.gateway.consume.subscription import (
    UNKNOWN_POSITION,
    SeekPosition,
    Subscription,
    TopicPartition,
    partition_count,
)
from odradek.node.gateway.publish import PublishService
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import Router
from odradek.node.runtime.memory_limit import MemoryLimit
from odradek.node.security.authorization.access import Access
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.timestamps import LATEST
from odradek.v1 import record_service_pb2 as pb

T = TypeVar("T")


class StreamConsumer:
    """The Kafka consumer that a node runs for one gRPC Consume stream.

    Only the task in `run` writes to the client and changes the set of partitions, so it iterates without a copy. Other
    methods record a request and wake that task. The client limits delivery by granting credit: a number of records, and
    with `counts_bytes` also of bytes. `new_membership` makes the group member, and `publish` writes the output of an
    exactly-once stream.
    """

    def __init__(
        self,
        router: Router,
        access: Access,
        controller: Controller,
        memory: MemoryLimit,
        context: RequestContext,
        subscription: Subscription,
        write: Callable[[pb.ConsumeResponse | bytes], Awaitable[None]],
        counts_bytes: bool,
        new_membership: Callable[..., GroupMembership],
        publish: PublishService | None = None,
    ) -> None:
        is_visible = partial(access.may_match, context.principal, context.client_host)
        self.subscription = subscription = subscription._replace(is_visible=is_visible)
        self._refusal = partial(access.refusal, context, "Consume", Operation.READ)
        self._has_authorizer = access.is_enabled
        self._controller = controller
        self._loop = asyncio.get_running_loop()
        self._progress: Progress = {}
        self._counts: Mapping[str, int] = {}
        """For a stream that is no group member: how many partitions of each topic it reads, or its assignment needs."""
        self._samples: dict[str, ConsumeProgress] = {}
        """One partition of each assigned topic, which shows whether that topic still exists."""
        self._is_released = False
        self._outbox: deque[pb.ConsumeResponse] = deque()
        self._seeks: deque[tuple[TopicPartition, SeekPosition, int]] = deque()
        self._awake = asyncio.Event()
        self.wake = self._awake.set
        """Wakes the stream's main loop, which then checks for pending work."""
        self._is_ending = False
        self._is_stale = not subscription.assigned and not subscription.group_id
        self._failure: ConsumeError | None = None
        self._retry: asyncio.TimerHandle | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._fetcher = Fetcher(router, controller, memory, context, subscription.isolation_level, self.wake)
        self.membership: GroupMembership | None = None
        if subscription.group_id and not subscription.assigned:
            self.membership = new_membership(router, controller, context, subscription, self.wake)
        self.is_exactly_once = publish is not None
        shared = router, controller, context, subscription, self.membership, self._progress
        self._commits = Committer(*shared) if publish is None else TransactionalCommitter(publish, *shared)
        self._new_partitions = AddedPartitions(controller, subscription)
        self._positions = PositionFinder(
            router, controller, context, subscription, self._commits, self._new_partitions
        )
        self._first_start = FirstStart(router, controller, context, subscription, self._positions)
        self._delivery = Delivery(
            memory, self._fetcher, self._positions, self._progress, self._commits, write, counts_bytes
        )
        self._write = self._delivery.write
        self._is_asleep = False
        self._watching: asyncio.Task[None] | None = None
        """Looks for stalls. It runs only in a cluster with tiered topics, because it wakes an idle stream."""

    @property
    def is_static_member(self) -> bool:
        """Whether the client has an instance id, under which it may reconnect and keep its partitions."""
        return self.subscription.instance_id is not None

    @property
    def backlog(self) -> int:
        """The number of pending requests, plus the responses that the client has not read."""
        return len(self._seeks) + len(self._outbox) + len(self._tasks)

    # -- the client's requests

    def grant(self, credit: int, credit_bytes: int = 0) -> None:
        self._delivery.grant(credit, credit_bytes)
        self.wake()

    def throttle(self, is_throttled: bool) -> None:
        """Stop or resume the delivery of records because of a quota. Commits and rebalances go on."""
        self._delivery.is_throttled = is_throttled
        self.wake()

    def release(self, generation: int) -> None:
        """Note that the client has finished with its revoked partitions, so the rebalance need not wait any longer."""
        if self.membership is not None and self.membership.generation == generation:
            self._is_released = True
            self.wake()

    def acknowledge(self, topic: str, partition: int, offset: int) -> None:
        """Note that the client has processed the record at `offset` and all before it."""
        progress = self._progress.get((topic, partition))
        if progress is not None and offset >= progress.acknowledged:
            self._commits.acknowledge(progress, offset + 1)
            if self.membership is not None and self.membership.must_rejoin:
                self.wake()

    def commit(self, request: pb.Commit) -> None:
        self._answer_later(self._commits.commit(request))

    async def transact(self, request: Transact) -> None:
        """Run a transaction to its end, even if the stream breaks meanwhile. Raises ConsumeError."""
        assert isinstance(self._commits, TransactionalCommitter)
        await asyncio.wait([self._answer_later(self._commits.transact(request))])
        self._raise_failure()

    def seek(self, topic: str, partition: int, position: SeekPosition, request_id: int) -> None:
        self._seeks.append(((topic, partition), position, request_id))
        self.wake()

    def pause(self, partitions: Iterable[TopicPartition], *, is_paused: bool) -> Steps[None]:
        for key in partitions:
            progress = self._progress.get(key)
            if progress is not None:
                progress.is_paused = is_paused
            yield
        self._fetcher.cancel()
        self.wake()

    def end(self) -> None:
        """Make `run` return, because the client has half-closed the stream."""
        self._is_ending = True
        self.wake()

    def fail(self, failure: ConsumeError) -> None:
        """Make `run` raise `failure`, which ends the stream."""
        self._failure = self._failure or failure
        self.wake()

    def on_image(self, changed: Set[str]) -> Steps[None]:
        """React to created, deleted or changed topics. Filters by subscription first: failovers change thousands."""
        counts = self._counts if self.membership is None else self.membership.counted
        if not counts.keys().isdisjoint(changed) or (yield from self.subscription.wants_any(changed)):
            yield from self._new_partitions.note_changed_topics(changed)
            yield from self._check_topics()
            yield from self._check_deleted()

    def on_acls(self) -> Steps[None]:
        """End the stream if it has lost a permission. It might otherwise send no request for a long time."""
        yield from self._check_access()
        if self.subscription.pattern is not None:
            yield from self._check_topics()

    def _check_access(self) -> Steps[None]:
        if not self._has_authorizer:
            return
        group_id, topics = self.subscription.group_id, set(self.subscription.topics)
        if group_id and (refusal := self._refusal(Resource.GROUP, group_id)):
            self.fail(ConsumeError(refusal.error, f"group {group_id}: {refusal.message}"))
        for topic, _ in [*self.subscription.assigned, *self._progress]:
            topics.add(topic)
            yield
        for topic in topics:
            if self._failure is None and (refusal := self._refusal(Resource.TOPIC, topic)):
                self.fail(ConsumeError(refusal.error, f"topic {topic}: {refusal.message}"))
            yield

    # -- the work

    async def run(self, waking: Limiter) -> None:
        """Serve the stream until the client half-closes it. Raises ConsumeError. A disconnect cancels it.

        Call `close` afterwards. `waking` limits how many of the node's consumers wake in one event loop iteration.
        """
        self._waking = waking
        await run(self._check_access())
        await run(self._new_partitions.note_first_topics())
        if self.subscription.assigned:
            await run(self._count_assigned())
            self._raise_failure()
            await self._assign(list(self.subscription.assigned), keeps=False)
        elif self.membership is not None and self.subscription.offset_reset == LATEST:
            self._raise_failure()
            await self._unless_ending(self._first_start.store())
        while not self._is_ending:
            self._raise_failure()
            if self._outbox:
                await self._write(self._outbox.popleft())
            elif self.membership is not None and self.membership.must_rejoin:
                await self._rebalance(self.membership)
            elif self._is_stale:
                await self._assign(await run(self._all_partitions()), keeps=True)
            elif self._seeks:
                await self._seek(*self._seeks.popleft())
            else:
                await self._read_on()
        self._delivery.drop()
        if self._tasks:
            await asyncio.wait(self._tasks)
        while self._outbox:
            await self._write(self._outbox.popleft())

    async def commit_before_error(self) -> None:
        await self._commits.commit_before_error()

    def on_client_gone(self) -> None:
        self._commits.on_client_gone()
        if self.membership is not None:
            self.membership.liveness.end()

    async def close(self, reason: str, *, leaves: bool) -> bool:
        """Commit what is acknowledged, and leave the group if `leaves`. Returns whether the commit succeeded."""
        self._delivery.drop()
        if self._watching is not None:
            self._watching.cancel()
        if self._retry is not None:
            self._retry.cancel()
        is_committed = await self._commits.commit_all(is_last=True)
        if self.membership is not None:
            if leaves:
                await self.membership.leave(reason)
            else:
                await self.membership.stop()
        return is_committed

    def clear(self) -> Steps[None]:
        """Free the partitions gradually, after the last `close`. Freeing 50,000 at once would block the event loop."""
        for partitions in (self._progress, self.subscription.assigned):
            while partitions:
                partitions.popitem()
                yield

    async def _read_on(self, *, resets: bool = True) -> None:
        """Deliver one message of records, or else fetch and wait. With `resets`, first find the missing positions."""
        if await self._delivery.deliver():
            return
        if resets:
            readable = (one for one in self._progress.values() if not one.is_withheld)
            for one in await self._positions.find_missing(readable):
                reset = pb.Reset(topic=one.topic, partition=one.index, offset=one.position)
                await self._write(pb.ConsumeResponse(reset=reset))
        if not self._outbox:
            await self._fetch()
            await self._wait()

    async def _wait_in_rebalance(self, *, resets: bool = False) -> None:
        """Wait for new work. A member of the consumer protocol reads the partitions that it keeps meanwhile."""
        membership = self.membership
        if membership is not None and membership.is_incremental and not (membership.was_lost or self._outbox):
            await self._read_on(resets=resets)
        else:
            await self._wait()

    async def _wait(self) -> None:
        """Write one queued response to the client, or if there is none, sleep until there is new work."""
        if self._outbox:
            await self._write(self._outbox.popleft())
        else:
            if self._watching is None and self._controller.image.tiers:
                stalls = StallWatch(self._controller, self._progress, self._is_waiting, self._tell)
                self._watching = self._loop.create_task(stalls.run())
            self._is_asleep = True
            await self._awake.wait()
            self._is_asleep = False
            await self._waking.turn()
            self._awake.clear()

    def _is_waiting(self) -> bool:
        return self._is_asleep and self._delivery.has_credit

    def _tell(self, event: pb.ConsumeResponse) -> None:
        self._outbox.append(event)
        self.wake()

    def _raise_failure(self) -> None:
        failure = self._failure or (None if self.membership is None else self.membership.failure)
        if failure is not None:
            raise failure

    # -- assignment

    def _check_topics(self) -> Steps[None]:
        counts, image = self._counts, self._controller.image
        if self.membership is not None:
            yield from self.membership.check_topics()
        elif self.subscription.assigned:
            for topic, count in counts.items():
                if partition_count(image, topic) < count:
                    self.fail(_no_partition(topic, count - 1))
                yield
        else:
            current = yield from self.subscription.existing(image)
            if current != counts and counts is self._counts:  # else `_all_partitions` has run meanwhile
                self._is_stale = True
                self.wake()

    def _check_deleted(self) -> Steps[None]:
        """Act on a topic that was deleted and created again. Partition counts may not show that."""
        samples = self._samples
        for one in list(samples.values()):
            image = self._controller.image
            if samples is self._samples and one.is_of_deleted_topic(image) and image.topic(one.topic):
                self._on_deleted(one)
            yield

    def _on_deleted(self, one: ConsumeProgress) -> None:
        if self.subscription.assigned:
            self.fail(_no_partition(*one.key))
        elif self.membership is None:
            self._is_stale = True
        elif not self.membership.is_incremental:  # else the coordinator revokes the partitions
            self.membership.must_rejoin = True
        self.wake()

    def _count_assigned(self) -> Steps[None]:
        counts: dict[str, int] = {}
        for topic, index in self.subscription.assigned:
            if index < 0:
                raise _no_partition(topic, index)
            counts[topic] = max(counts.get(topic, 0), index + 1)
            yield
        self._counts = counts
        yield from self._check_topics()

    def _all_partitions(self) -> Steps[Iterable[TopicPartition]]:
        """Return all partitions of the subscribed topics, for a stream without a group."""
        image = self._controller.image
        counts = self._counts = yield from self.subscription.existing(image)
        self._is_stale = False
        if image is not self._controller.image:
            yield from self._check_topics()
        topics = yield from in_order(counts)
        return ((topic, index) for topic in topics for index in range(counts[topic]))

    async def _rebalance(self, membership: GroupMembership) -> None:
        self._delivery.drop()
        self._is_released = False
        revoked = await run(self._withhold(membership))
        is_busy = await run(self._is_client_busy(revoked)) and not membership.was_lost
        if is_busy and (self.is_exactly_once or not await membership.is_alone()):
            await self._let_finish(membership, revoked)
        if not membership.is_incremental:
            await self._commit_revoked()
        elif revoked:
            await self._give_up(revoked)
            if self._is_ending:
                return  # `close` commits before the group gets the partitions
        partitions = await self._unless_ending(membership.join())
        if partitions is not None:
            keeps = not membership.was_lost and (membership.is_incremental or not self.is_exactly_once)
            membership.was_lost = False
            await self._assign(partitions, keeps=keeps)

    def _withhold(self, membership: GroupMembership) -> Steps[list[ConsumeProgress]]:
        revoked = []
        for key in (yield from membership.revoke(self._progress)):
            revoked.append(self._progress[key])
            revoked[-1].is_withheld = True
            yield
        return revoked

    async def _commit_revoked(self) -> None:
        if self._tasks:  # the client's commits, which the group would reject after the rebalance
            await asyncio.wait(self._tasks)
        await self._commits.commit_all()

    async def _give_up(self, revoked: list[ConsumeProgress]) -> None:
        """Commit and forget revoked partitions. Commits of the others go on, and none may name these afterwards."""

        def forget() -> Steps[None]:
            for one in revoked:
                self._progress.pop(one.key, None)
                yield

        await self._unless_ending(self._commit_revoked(), self._wait_in_rebalance)
        if not self._is_ending:
            await run(forget())
            await self._unless_ending(self._commits.wait_for_sent(), self._wait_in_rebalance)

    async def _unless_ending(
        self, work: Coroutine[Any, Any, T], wait: Callable[[], Awaitable[None]] | None = None
    ) -> T | None:
        """Return the result of `work`, which may wait long for other nodes, or None if the client ends first."""
        task = self._loop.create_task(work)
        task.add_done_callback(lambda _: self.wake())
        try:
            while not task.done():
                await (wait or self._wait)()
                self._raise_failure()
                if self._is_ending:
                    return None
            return task.result()
        finally:
            task.cancel()
            del task  # the traceback of its error refers to this frame

    def _is_client_busy(self, revoked: list[ConsumeProgress]) -> Steps[bool]:
        if self._is_released:
            return False
        for one in revoked:
            if self.subscription.explicit_release or not one.is_settled:
                return True
            yield
        return False

    async def _let_finish(self, membership: GroupMembership, revoked: list[ConsumeProgress]) -> None:
        """Announce the revocation, and give the client time to acknowledge the records that it holds."""
        wait_ms = self.subscription.rebalance_timeout_ms
        await self._write(await run(_revoking(wait_ms, revoked if membership.is_incremental else [])))
        timer = self._loop.create_task(asyncio.sleep(wait_ms / 1000))
        timer.add_done_callback(lambda _: self.wake())
        # The coordinator may accept a late transaction for a partition that the member gave up. So the member waits
        # to be fenced instead.
        is_timed = not (membership.is_incremental and self.is_exactly_once)
        try:
            while await run(self._is_client_busy(revoked)) and not (self._is_ending or membership.was_lost):
                if is_timed and timer.done():
                    break
                self._raise_failure()
                # The client may wait for the response to a seek before it finishes.
                if self._seeks and not self._outbox:
                    await self._seek(*self._seeks.popleft())
                else:
                    await self._wait_in_rebalance(resets=True)
        finally:
            timer.cancel()

    async def _assign(self, partitions: Iterable[TopicPartition], *, keeps: bool) -> None:
        """Take over a new assignment and announce it. With `keeps`, retained partitions keep their positions."""
        self._delivery.drop()
        fresh, is_renewed = await run(self._replace(partitions, self._progress if keeps else {}))
        await run(self._check_access())
        self._raise_failure()
        if (
            is_renewed
        ):  # clients know topics only by name, and keep their positions until they lose a partition
            await self._write(await run(self._announce(without=fresh)))
        if self.is_exactly_once and not keeps:
            # A consumer group accepts a transaction of an earlier generation, which would outdate the offsets.
            await self._commits.wait_for_sent()
        await self._unless_ending(self._positions.find(fresh), self._wait_in_rebalance)
        await self._write(await run(self._announce()))

    def _replace(
        self, partitions: Iterable[TopicPartition], kept: Progress
    ) -> Steps[tuple[list[ConsumeProgress], bool]]:
        """Returns the partitions that need a position, and whether any replaces one of a deleted topic."""
        progress, fresh, is_renewed = {}, [], False
        before, self._samples = self._samples, {}
        for key in partitions:
            image, one = self._controller.image, kept.get(key)
            if one is None or one.is_of_deleted_topic(image):
                old = one or before.get(key[0])  # a member that was fenced keeps nothing, but its client does
                is_renewed |= old is not None and old.is_of_deleted_topic(image)
                topic = image.topic(key[0])
                fresh.append(
                    one := ConsumeProgress(*key, is_withheld=True, topic_id=topic.topic_id if topic else None)
                )
            progress[key] = self._samples[key[0]] = one
            yield
        self._progress.clear()
        self._progress.update(progress)
        self._commits.on_assigned()
        return fresh, is_renewed

    def _announce(self, without: Iterable[ConsumeProgress] = ()) -> Steps[pb.ConsumeResponse]:
        """Return the Assigned message, after which its partitions are read."""
        left_out = set((yield from collect(one.key for one in without)))
        message = pb.ConsumeResponse(assigned=pb.Assigned(generation=-1))
        assigned = message.assigned
        if self.membership is not None:
            assigned.member_id, assigned.generation = self.membership.member_id, self.membership.generation
            is_incremental = self.membership.is_incremental
            assigned.group_protocol = (
                pb.GROUP_PROTOCOL_CONSUMER if is_incremental else pb.GROUP_PROTOCOL_CLASSIC
            )
        for one in self._progress.values():
            if one.key not in left_out:
                one.is_withheld = False
                assigned.partitions.add(topic=one.topic, partition=one.index, offset=one.position)
            if one.topic_id is not None:
                assigned.topic_ids[one.topic] = one.topic_id
            yield
        return message

    async def _seek(self, key: TopicPartition, position: SeekPosition, request_id: int) -> None:
        progress = self._progress.get(key)
        offset = UNKNOWN_POSITION
        if progress is not None:
            self._delivery.drop()
            found = await self._unless_ending(self._positions.look_up({key: position}))
            if found is None:
                return
            offset = found[key]
            progress.seek(offset)
        seeked = pb.Seeked(request_id=request_id, topic=key[0], partition=key[1], offset=offset)
        self._outbox.append(pb.ConsumeResponse(seeked=seeked))

    # -- records

    async def _fetch(self) -> None:
        if not self._delivery.has_credit:
            return
        sending = self._fetcher.send_fetches(self._progress, self._loop.time(), self._delivery.fetch_bytes)
        retry_at_s = await run_if_long(sending, FEW)
        if retry_at_s:
            if self._retry is not None:
                self._retry.cancel()
            self._retry = self._loop.call_at(retry_at_s, self.wake)

    # -- commits

    def _answer_later(self, work: Awaitable[pb.ConsumeResponse]) -> asyncio.Task[None]:
        async def answer() -> None:
            try:
                self._outbox.append(await work)
            except ConsumeError as failure:
                self.fail(failure)
            self.wake()

        task = self._loop.create_task(answer())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task


def _revoking(wait_ms: int, revoked: list[ConsumeProgress]) -> Steps[pb.ConsumeResponse]:
    message = pb.ConsumeResponse(revoking=pb.Revoking(wait_ms=wait_ms))
    for one in revoked:
        message.revoking.partitions.add(topic=one.topic, partition=one.index)
        yield
    return message


def _no_partition(topic: str, index: int) -> ConsumeError:
    return ConsumeError(
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no partition {index} of topic {topic}"
    )
