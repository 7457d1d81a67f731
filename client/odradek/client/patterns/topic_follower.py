"""Replays a topic and then follows it, for the stores that keep their data in a topic.

An error of `apply` or of the consumer ends the follower, and all callers that wait, now or later, get that error.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping
from typing import Self

from odradek.client.errors import ClosedError, UnknownTopicError
from odradek.client.patterns.kept_topics import check_start
from odradek.client.patterns.log_access import Log, Reader
from odradek.client.records import ConsumerRecord, Position, TopicPartition


class TopicFollower:
    """Calls `apply` for each record of a topic in partition order. Entering it (`async with`) waits until it has caught
    up. `start` is one position, or one for each partition; `partitions` selects some by number.
    Unless `start` is one position, it refuses a partition that has lost records from there on."""

    def __init__(
        self,
        log: Log,
        topic: str,
        apply: Callable[[ConsumerRecord], None],
        *,
        start: Position | Mapping[int, Position] | None = None,
        partitions: Collection[int] | None = None,
    ) -> None:
        self._log = log
        self._topic = topic
        self._apply = apply
        self._start = start
        self._wanted = partitions
        self._reader: Reader | None = None
        self._following: asyncio.Task[None] | None = None
        self._waiting: list[tuple[TopicPartition, int, asyncio.Future[None]]] = []
        self._reached: dict[TopicPartition, int] = {}
        self._error: Exception = ClosedError(f"the reader of topic {topic} is not started")

    async def __aenter__(self) -> Self:
        bounds = await self._log.bounds(self._topic)
        wanted = [tp for tp in bounds if self._wanted is None or tp.partition in self._wanted]
        if not wanted:
            raise ValueError(f"topic {self._topic} has none of the partitions {self._wanted}")
        if not isinstance(self._start, Position):
            for tp in wanted:
                start = self._start_of(tp)
                check_start(tp, bounds[tp], start.value if start.kind == "offset" else 0)
        # An empty partition counts as caught up, even before the consumer knows its position.
        self._reached = {tp: bounds[tp].end if bounds[tp].start == bounds[tp].end else -1 for tp in wanted}
        self._following = asyncio.create_task(self._follow({tp: self._start_of(tp) for tp in wanted}))
        try:
            for tp in wanted:
                await self.wait_for(tp, bounds[tp].end)
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *exc: object) -> None:
        if self._following is not None:
            self._following.cancel()
            await asyncio.wait([self._following])

    @property
    def partitions(self) -> list[TopicPartition]:
        return list(self._reached)

    def position(self, tp: TopicPartition) -> int:
        """Return the next offset to apply in a partition; -1 if nothing was read yet."""
        return self._reached[tp]

    async def wait_for(self, tp: TopicPartition, offset: int) -> None:
        """Wait until all records before `offset` are applied. Raises ClosedError, or KeyError for another partition."""
        if self._reached[tp] >= offset:
            return
        if self._following is None or self._following.done():
            raise self._error
        promise: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.append((tp, offset, promise))
        await promise

    async def catch_up(self) -> None:
        """Wait until all records that were written before this call are applied."""
        bounds = await self._log.bounds(self._topic)
        for tp in self._reached:
            await self.wait_for(tp, bounds[tp].end)

    def _start_of(self, tp: TopicPartition) -> Position:
        if isinstance(self._start, Position):
            return self._start
        return (self._start or {}).get(tp.partition, Position.earliest())

    async def _follow(self, starts: Mapping[TopicPartition, Position]) -> None:
        error: Exception = ClosedError(f"the reader of topic {self._topic} is closed")
        try:
            async with self._log.reader(
                partitions=starts,
                offset_reset="earliest",
                on_assigned=self._on_assigned,
                on_revoked=self._on_revoked,
            ) as self._reader:
                while True:
                    for record in await self._reader.poll():
                        self._apply(record)
                    self._advance()
        except Exception as failed:  # the waiting callers raise it
            error = failed
        finally:
            self._error = error
            for _, _, promise in self._waiting:
                if not promise.done():
                    promise.set_exception(error)

    def _on_assigned(self, _: object) -> None:
        """Refresh the positions after an assignment, since a partition that starts at its end delivers no record."""
        self._advance()

    def _on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        """End the follower: given partitions are revoked only with their topic, so all that it applied is outdated."""
        self._reached |= dict.fromkeys(partitions, -1)
        raise UnknownTopicError(
            "UNKNOWN_TOPIC_OR_PARTITION", f"topic {self._topic} was deleted and created again", 3
        )

    def _advance(self) -> None:
        assert self._reader is not None
        for tp in self._reader.assignment & self._reached.keys():
            self._reached[tp] = max(self._reached[tp], self._reader.position(tp))
        waiting = []
        for tp, offset, promise in self._waiting:
            if promise.done():
                continue
            if self._reached[tp] >= offset:
                promise.set_result(None)
            else:
                waiting.append((tp, offset, promise))
        self._waiting = waiting
