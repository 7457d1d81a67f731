"""Stores where a group with the offset reset LATEST begins: at the ends that its partitions have at its first start.

The first member does so for all subscribed partitions before it joins. Any partition in which the group later has no
offset is therefore younger, and is read from its start. A group may have no partitions yet, or lose its offsets with
their topic, so it also gets the hidden offset `STARTED_MARK`. These commits replace no offset (`is_start`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from odradek.common.slices import Steps, run
from odradek.node.calls.consuming import RETRY_PAUSE_S, ConsumeError
from odradek.node.controller.controller import Controller
from odradek.node.gateway.consume.positions import ELECTION_WAIT_S, PositionFinder
from odradek.node.gateway.consume.subscription import SeekPosition, Subscription, TopicPartition
from odradek.node.groups.commands import START_OFFSETS_MAX, STARTED_MARK
from odradek.node.metadata.image import MetadataImage
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import Router, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.offsets import OffsetCommitRequest, OffsetFetchRequest
from odradek.proto.kafka.timestamps import LATEST

_WITH_NAMES: Final = 9
_WITH_TOPIC_IDS: Final = 10

_Topic = OffsetCommitRequest.OffsetCommitRequestTopic
_Partition = OffsetCommitRequest.OffsetCommitRequestPartition
_AskedTopic = OffsetFetchRequest.OffsetFetchRequestTopics


class FirstStart:
    """Stores the start of one stream's group, unless the group has started before."""

    def __init__(
        self,
        router: Router,
        controller: Controller,
        context: RequestContext,
        subscription: Subscription,
        positions: PositionFinder,
    ) -> None:
        self._router = router
        self._controller = controller
        self._context = context
        self._subscription = subscription
        self._positions = positions

    async def store(self) -> None:
        """Raises ConsumeError if the coordinator or the leader of a partition does not answer."""
        image = self._controller.image  # first, so that it has nothing from after another member's start
        if await self._has_offsets([_AskedTopic(name=STARTED_MARK, partition_indexes=[0])]):
            return
        if not await self._has_offsets(None):
            # All ends are known before one is stored, because any offset makes the group count as started.
            ends = [await self._ends_of(image, some) for some in await run(self._partitions(image))]
            for topics in ends:
                await self._commit(self._context, topics, _WITH_TOPIC_IDS)
        mark = _Topic(name=STARTED_MARK, partitions=[_Partition(committed_offset=0)])
        await self._commit(self._router.own, [mark], _WITH_NAMES)

    def _partitions(self, image: MetadataImage) -> Steps[list[list[TopicPartition]]]:
        """Return the subscribed partitions, in lists for one commit each."""
        lists: list[list[TopicPartition]] = []
        for name, count in (yield from self._subscription.existing(image)).items():
            for index in range(0 if image.is_being_restored(name) else count):
                if not lists or len(lists[-1]) == START_OFFSETS_MAX:
                    lists.append([])
                lists[-1].append((name, index))
                yield
        return lists

    async def _ends_of(self, image: MetadataImage, partitions: Sequence[TopicPartition]) -> list[_Topic]:
        ends = await self._positions.look_up(dict.fromkeys(partitions, SeekPosition(timestamp=LATEST)))
        topics: dict[str, _Topic] = {}
        for (name, index), end in ends.items():
            topic = topics.setdefault(name, _Topic(topic_id=image.topics_by_name[name].topic_id))
            topic.partitions.append(_Partition(partition_index=index, committed_offset=end))
        return list(topics.values())

    async def _has_offsets(self, topics: list[_AskedTopic] | None) -> bool:
        """Whether the group has an offset in these topics, or in any for None."""
        group = OffsetFetchRequest.OffsetFetchRequestGroup(
            group_id=self._subscription.group_id, topics=topics
        )
        response = await self._router.send(
            self._router.own, OffsetFetchRequest(groups=[group]), after(ELECTION_WAIT_S), version=_WITH_NAMES
        )
        (found,) = response.groups
        if error := ErrorCode(found.error_code):
            raise self._no_coordinator() if error.retriable else ConsumeError(error)
        return any(one.committed_offset >= 0 for topic in found.topics for one in topic.partitions)

    async def _commit(self, context: RequestContext, topics: list[_Topic], version: int) -> None:
        """Commit offsets that the group lacks. A refusal is left to the join or the fetch, which meet it too."""
        request = OffsetCommitRequest(group_id=self._subscription.group_id, topics=topics, is_start=True)
        deadline = after(ELECTION_WAIT_S)
        while after(0) < deadline:
            response = await self._router.send(context, request, deadline, version=version)
            errors = {ErrorCode(one.error_code) for topic in response.topics for one in topic.partitions}
            errors.discard(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)  # a node of release 0.6.0 stores no mark
            if not any(error.retriable for error in errors):
                return
            known = self._controller.image.topics_by_id
            request.topics = [one for one in topics if one.name == STARTED_MARK or one.topic_id in known]
            await asyncio.sleep(RETRY_PAUSE_S)
        raise self._no_coordinator()

    def _no_coordinator(self) -> ConsumeError:
        message = f"the coordinator of group {self._subscription.group_id} does not answer"
        return ConsumeError(ErrorCode.COORDINATOR_NOT_AVAILABLE, message)
