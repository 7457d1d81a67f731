"""Counts the messages and the consumers of many declared queues at once, for listings.

A listing does not count as a use of a queue, and waits for no node that is down: it then has no numbers for that node's
queues.

`declared_counts` asks for hundreds of queues with one request. Aliases have no leader of their own, so they are
counted one by one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from odradek.common import slices
from odradek.node.calls.call import CallPorts, ClientCall
from odradek.node.calls.leader_offsets import Listed, look_up
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.image import TopicImage
from odradek.node.queues.catalog.declared_counts import ANSWER_S, count_declared
from odradek.node.queues.catalog.leader_counts import LEADERS_TIMEOUT_S
from odradek.node.queues.catalog.publish_rates import PublishRates
from odradek.node.queues.errors import QueueError
from odradek.node.queues.shown_counts import ShownCounts
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.timestamps import LATEST

FRESH_QUEUES_MAX: Final = 100
"""A listing of up to so many queues is always counted anew."""
KEPT_S: Final = 1.0
"""How long the counts of a larger listing are cached for other large listings."""
_ALIASES_AT_ONCE: Final = 32


class QueueNumbers(NamedTuple):
    """What a queue has now. RabbitMQ's `messages` is `ready` plus `unacknowledged`."""

    ready: int
    unacknowledged: int
    delayed: int
    """Not due yet, such as Celery's countdown tasks."""
    consumers: int
    published: int | None = None
    """How many messages it has ever had. For an alias, those of its topics."""
    publish_rate: float | None = None
    """In messages per second. Unknown until this node has counted it before (`publish_rates`)."""
    native_topics: Sequence[str] = ()
    """For an alias of a native queue, the topics whose messages these are."""


Listing = dict[str, QueueNumbers | None]
"""By the key of a queue. None stands for numbers that are not known."""


class QueueCounter:
    """The listings of one node. The three callables ask about one alias, and raise QueueError."""

    def __init__(
        self,
        ports: CallPorts,
        node_id: int,
        count_messages: Callable[[DeclaredQueueRecord], Awaitable[ShownCounts]],
        list_consumers: Callable[[DeclaredQueueRecord], Awaitable[list[str]]],
        list_topics: Callable[[str], Awaitable[list[str]]],
    ) -> None:
        self._ports = ports
        self._node_id = node_id
        self._count_messages = count_messages
        self._list_consumers = list_consumers
        self._list_topics = list_topics
        self._rates = PublishRates()
        self._large_listing = asyncio.Lock()
        self._kept: Listing = {}
        self._kept_until_s = 0.0

    async def count(self, queues: Iterable[DeclaredQueueRecord]) -> Listing:
        """Return the numbers of each queue. The caller has checked the client's permissions."""
        listed = await slices.run(slices.collect(queues))
        if len(listed) <= FRESH_QUEUES_MAX:
            return await self._count_anew(listed)
        async with self._large_listing:
            if after(0) >= self._kept_until_s:
                self._kept = await self._count_anew(listed)
                self._kept_until_s = after(KEPT_S)
            else:
                self._kept |= await self._count_anew([one for one in listed if one.key not in self._kept])
            return {one.key: self._kept[one.key] for one in listed}

    async def _count_anew(self, queues: list[DeclaredQueueRecord]) -> Listing:
        listing: Listing = dict.fromkeys(one.key for one in queues)
        aliases = [one for one in queues if one.target_topic]
        keys = [one.key for one in queues if not one.target_topic]
        await asyncio.gather(self._count_declared(keys, listing), self._count_aliases(aliases, listing))
        await slices.run(self._rates.forget_deleted(self._ports.image()))
        return listing

    async def _count_declared(self, keys: list[str], listing: Listing) -> None:
        without_end: list[tuple[TopicImage, QueueNumbers]] = []

        def fill_in(topic: TopicImage, consumers: int, counts: ShownCounts) -> None:
            numbers = QueueNumbers(counts.ready, counts.acquired, counts.delayed, consumers)
            if counts.by_state.end_offset >= 0:
                listing[topic.name] = self._with_end(numbers, topic, counts.by_state.end_offset)
            else:
                listing[topic.name] = numbers
                without_end.append((topic, numbers))

        await count_declared(self._ports, filter(None, map(self._ports.image().topic, keys)), fill_in)
        if without_end:  # their leaders run release 0.6.0
            ends = await self._look_up_ends((topic.name, 0) for topic, _ in without_end)
            for topic, numbers in without_end:
                if not (end := ends[topic.name, 0]).error_code:
                    listing[topic.name] = self._with_end(numbers, topic, end.offset)

    def _with_end(self, numbers: QueueNumbers, topic: TopicImage, end_offset: int) -> QueueNumbers:
        rate = self._rates.note(topic.topic_id, end_offset, after(0))
        return numbers._replace(published=end_offset, publish_rate=rate)

    async def _look_up_ends(self, partitions: Iterable[tuple[str, int]]) -> Listed:
        # A look-up takes at most half of its call's time.
        call = ClientCall(self._ports, self._ports.router.own, after(2 * ANSWER_S))
        return await look_up(call, ((key, LATEST) for key in partitions))

    # -- aliases

    async def _count_aliases(self, queues: list[DeclaredQueueRecord], listing: Listing) -> None:
        deadline = after(LEADERS_TIMEOUT_S)
        silent: set[int | None] = set()

        async def count_next(waiting: Iterator[DeclaredQueueRecord]) -> None:
            for queue in waiting:
                if after(0) >= deadline:
                    return
                with suppress(QueueError, TimeoutError):
                    listing[queue.key] = await self._count_alias(queue, silent)
                await asyncio.sleep(0)  # a queue of a silent node has needed no pause

        waiting = iter(queues)
        await asyncio.gather(*(count_next(waiting) for _ in queues[:_ALIASES_AT_ONCE]))

    async def _count_alias(self, queue: DeclaredQueueRecord, silent: set[int | None]) -> QueueNumbers | None:
        """Count one alias with requests of its own. Raises QueueError and TimeoutError.

        A node that fails to answer joins `silent`, and is not asked again."""
        coordinator = self._ports.coordinators.leader_of(queue.group)
        partition = self._ports.image().partition(queue.topic, 0)
        leader = None if partition is None else partition.leader
        if coordinator in silent or leader in silent:
            return None
        asked = coordinator
        try:
            async with asyncio.timeout(ANSWER_S):
                consumers = await self._list_consumers(queue)
                topics = await self._list_topics(queue.group) if queue.target_group else ()
                asked = leader
                counts = await self._count_messages(queue)
        except TimeoutError:
            if asked != self._node_id:
                silent.add(asked)
            raise
        numbers = QueueNumbers(
            counts.ready, counts.acquired, counts.delayed, len(consumers), native_topics=topics
        )
        return await self._with_published(numbers, topics or [queue.target_topic], silent)

    async def _with_published(
        self, numbers: QueueNumbers, names: Sequence[str], silent: set[int | None]
    ) -> QueueNumbers:
        """Add how many records the topics of an alias have had, and at which rate, if all their leaders answer."""
        topics = list(filter(None, map(self._ports.image().topic, names)))
        leaders = {
            (topic.name, index): partition.leader
            for topic in topics
            for index, partition in enumerate(topic.partitions)
        }
        if not silent.isdisjoint(leaders.values()):
            return numbers
        ends = await self._look_up_ends(leaders)
        unanswered = {
            leaders[key] for key, end in ends.items() if end.error_code == ErrorCode.NETWORK_EXCEPTION
        }
        silent |= unanswered - {self._node_id}
        if any(end.error_code for end in ends.values()):
            return numbers
        published = 0
        rates = []
        for topic in topics:
            records = sum(ends[topic.name, index].offset for index in range(len(topic.partitions)))
            published += records
            rates.append(self._rates.note(topic.topic_id, records, after(0)))
        rate = None if None in rates else sum(filter(None, rates))
        return numbers._replace(published=published, publish_rate=rate)
