"""Gives a queue its topic back when that is deleted and created again. It runs on the active controller.

1. The deletion notes which queues read the topic or write dead letters to it (`metadata/awaited_topics`).
2. The creation adds the configs that these need, so the topic is never without them.
3. The queues that read it get the start offset 0, and the notes are removed. Until then, a leader starts them there
   because of the notes.

A topic gets only configs that it had, and `cleanup.policy=delete` if the cluster's default is compaction. So a queue
cannot turn another kind of topic into a queue topic. A topic whose creator asks for something else, such as compaction,
is created as asked, and the queues keep waiting.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from odradek.common.slices import Steps, collect, run
from odradek.node.config import ConfigError
from odradek.node.controller.controller import Controller
from odradek.node.controller.operations import ControllerError
from odradek.node.controller.topics.topics import NewTopic, TopicOutcome
from odradek.node.coordinator.runtime import CoordinatorRuntime
from odradek.node.groups.shard import GroupShard
from odradek.node.groups.share.state import ShareStates
from odradek.node.metadata.awaited_topics import (
    QUEUE_ENABLE,
    AwaitedTopic,
    awaited_topics,
    awaiting_record,
    has_awaited_topics,
)
from odradek.node.metadata.image import MetadataImage, ResourceType, TopicImage
from odradek.node.metadata.inherited_retention import chosen_configs
from odradek.node.metadata.records import ControllerResult, Record
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.share import AlterShareGroupOffsetsRequest
from odradek.proto.queue_configs import DEAD_LETTER_TOPIC, is_queue

_OF_READ_TOPIC: Final = (
    QUEUE_ENABLE,
    "odradek.queue.keep.unfinished",
    "odradek.queue.max.delay.ms",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
)
_OF_DEAD_LETTER_TOPIC: Final = ("errors.deadletterqueue.group.enable", "retention.ms")
_TIMEOUT_S: Final = 3.0
_RETRY_S: Final = 0.5


class ReturningTopics:
    """Takes part in the deletion and the creation of topics. A controller has a replica of each coordinator shard."""

    def __init__(self, ports: SharePorts, controller: Controller, coordinators: CoordinatorRuntime) -> None:
        self._ports = ports
        self._controller = controller
        self._coordinators = coordinators
        self._task: asyncio.Task[None] | None = None
        self._is_due = False

    # -- deletion

    async def prepare_deletion(self, names: Iterable[str]) -> None:
        """If one of these is a queue topic, wait until this node's shards have all queues that were created so far."""
        if any(await run(collect(self._ports.log_config(name).queue_enable for name in names))):
            reads = (shard.log.read_index() for shard in self._coordinators.state_machines() if shard.log)
            # A shard without a leader must not prevent the deletion. Its replica here is what there is to know.
            await asyncio.wait([asyncio.gather(*reads, return_exceptions=True)], timeout=_TIMEOUT_S)

    def notes(self, image: MetadataImage, outcomes: Sequence[TopicOutcome]) -> Steps[list[Record]]:
        """Return the records that make queues wait for the topics that are being deleted."""
        read: dict[bytes, str] = {}
        written: set[str] = set()
        for one in outcomes:
            # A declared queue is deleted with its topic.
            if one.name and not one.error and not image.declared_queue_of(one.name):
                config = self._ports.log_config(one.name)
                if config.queue_enable:
                    read[one.topic_id] = one.name
                if config.dead_letter_group_enable:
                    written.add(one.name)
            yield
        if not (read or written):
            return []
        found = []
        for (kind, queue), own in image.configs.items():
            if kind == ResourceType.GROUP and is_queue(own):
                if (dead_letters := own.get(DEAD_LETTER_TOPIC, "")) in written:
                    found.append(_awaited(image, dead_letters, queue, _OF_DEAD_LETTER_TOPIC))
                states = self._coordinators.shard(queue).machine(ShareStates).groups.get(queue, {})
                found += (_awaited(image, read[one], queue, _OF_READ_TOPIC) for one in states if one in read)
            yield
        return [awaiting_record(found, is_over=False)] if found else []

    # -- creation

    def completed(self, image: MetadataImage, new: Sequence[NewTopic]) -> Steps[Sequence[NewTopic]]:
        """Return the topics to create, with the configs that the queues which wait for them need."""
        needed: dict[str, dict[str, str]] = {}
        for one in awaited_topics(image):
            if self._is_wanted(image, one):
                needed.setdefault(one.topic, {}).update(one.configs)
            yield
        if not needed:
            return new
        topics = (self._with_configs(one, needed[one.name]) if one.name in needed else one for one in new)
        return (yield from collect(topics))

    def _with_configs(self, topic: NewTopic, needed: dict[str, str]) -> NewTopic:
        node = self._ports.config()
        if node.topic_defaults.is_compacted:
            needed = needed | {"cleanup.policy": "delete"}
        configs = {**needed, **topic.configs}
        with suppress(ConfigError):
            if not node.topic_log_config({name: value or "" for name, value in configs.items()}).restore_id:
                return replace(topic, configs=configs)
        return topic

    def _is_wanted(self, image: MetadataImage, awaited: AwaitedTopic) -> bool:
        """Whether the queue still exists, and has not chosen another dead-letter topic."""
        own = image.config(ResourceType.GROUP, awaited.queue)
        shard = self._coordinators.shard(awaited.queue)
        # A deletion may have left the configs.
        exists = shard.is_loading or awaited.queue in shard.machine(GroupShard).stored.groups
        return exists and is_queue(own) and (awaited.is_read or own.get(DEAD_LETTER_TOPIC) == awaited.topic)

    # -- the end of a wait

    def wake(self) -> None:
        """Check the awaited topics, because configs or the active controller have changed."""
        self._is_due = has_awaited_topics(self._ports.image()) and not self._coordinators.is_stopped
        if self._is_due and (self._task is None or self._task.done()):
            self._task = asyncio.create_task(self._end_waits())

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def _end_waits(self) -> None:
        while self._is_due and self._controller.is_active:
            self._is_due = False
            has_failed = False
            found = (one if self._is_over(one) else None for one in awaited_topics(self._ports.image()))
            for awaited in await run(collect(found)):
                # The metadata may change while an earlier one is served, so each is checked again.
                if awaited is None or not self._is_over(awaited):
                    continue
                topic = self._ports.image().topic(awaited.topic)
                try:
                    await self._start(awaited, topic)
                    await self._controller.run(partial(_ended, awaited, topic))
                except ControllerError:
                    has_failed = True
            if has_failed:
                self._is_due = True
                await asyncio.sleep(_RETRY_S)

    def _is_over(self, awaited: AwaitedTopic) -> bool:
        """Whether the topic is back or the queue is gone. A topic that is being restored is not back yet."""
        config = self._ports.log_config(awaited.topic)
        is_back = config.queue_enable if awaited.is_read else config.dead_letter_group_enable
        return (is_back and not config.restore_id) or not self._is_queue(awaited.queue)

    def _is_queue(self, name: str) -> bool:
        return is_queue(self._ports.image().config(ResourceType.GROUP, name))

    async def _start(self, awaited: AwaitedTopic, topic: TopicImage | None) -> None:
        """Start the queue at the beginning of a topic that it reads again. Raises ControllerError."""
        is_read = awaited.is_read and self._ports.log_config(awaited.topic).queue_enable
        if topic is None or not is_read or not self._is_queue(awaited.queue):
            return
        asked = AlterShareGroupOffsetsRequest(group_id=awaited.queue, only_missing=True, only_existing=True)
        partitions = collect(
            asked.AlterShareGroupOffsetsRequestPartition(partition_index=index, start_offset=0)
            for index in range(len(topic.partitions))
        )
        asked.topics = [
            asked.AlterShareGroupOffsetsRequestTopic(topic_name=topic.name, partitions=await run(partitions))
        ]
        response = await self._ports.router.send(self._ports.router.own, asked, after(_TIMEOUT_S))
        if response.error_code not in (ErrorCode.NONE, ErrorCode.GROUP_ID_NOT_FOUND):
            raise ControllerError(ErrorCode(response.error_code), "the queue has no start offsets yet")


def _awaited(image: MetadataImage, topic: str, queue: str, names: Iterable[str]) -> AwaitedTopic:
    own = chosen_configs(image, topic)
    return AwaitedTopic(topic, queue, {name: own[name] for name in names if name in own})


def _ended(awaited: AwaitedTopic, topic: TopicImage | None, image: MetadataImage) -> ControllerResult[None]:
    """Return the record that ends a wait, unless the topic has been deleted again."""
    is_deleted_again = topic is not None and topic.topic_id not in image.topics_by_id
    return ControllerResult([] if is_deleted_again else [awaiting_record([awaited], is_over=True)], None)
