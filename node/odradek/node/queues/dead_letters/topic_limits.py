"""Raises the limits of dead-letter topics to those of their queues' topics.

A limit is never lowered, since that would delete dead letters. A value that a user has set stays. Such a value is one
that is not noted as inherited, and that no topic of those queues has.

A topic that is raised to no limit keeps the note of its last limit. So it follows its queue again once it gets that
limit back, as after `odradek backup restore --keep-expired`.

It runs on controllers, which alone have all coordinator shards, and so know the topics of every queue. Only the active
one changes configs.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final

from odradek.common.slices import Steps, run
from odradek.node.config import NodeConfig
from odradek.node.controller.configs.effective_configs import EffectiveConfigs
from odradek.node.controller.controller import Controller
from odradek.node.controller.operations import ControllerError
from odradek.node.coordinator.runtime import CoordinatorRuntime
from odradek.node.groups.share.state import ShareStates
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import MetadataImage, ResourceType, TopicImage
from odradek.node.metadata.records import ConfigRecord, ControllerResult, Record
from odradek.node.queues.dead_letters.topic_names import default_dead_letter_topic
from odradek.node.runtime.deadline_timer import NewTimer
from odradek.proto.queue_configs import DEAD_LETTER_TOPIC, is_queue
from odradek.storage.log.retention import NEVER
from odradek.storage.log_config import LogConfig

_AGAIN_MS: Final = 2_000
"""A change of configs is checked again after so long, because a new queue gets its topics after its configs."""
_QUEUES_PER_MS: Final = 10
"""A check is put off by a millisecond for so many queues. It reads all of them, and so should serve many changes."""
_NOTES_AT_ONCE_MAX: Final = 1_000
_UNLIMITED: Final = "-1"
_INHERITED: Final = (97, "")
"""The resource whose configs note the inherited limits, by topic id and name. No request can name its type."""


def follows(config: NodeConfig, dead_letters: str, queue: str) -> bool:
    """Whether a dead-letter topic follows the limits of a queue that names it.

    Write on a dead-letter topic is enough to name it. So with ACLs only the queue's default one follows it. Otherwise a
    user could change the limits of another user's topic."""
    return not config.value("authorizer.class.name") or dead_letters == default_dead_letter_topic(
        config, queue
    )


def higher_limits(dead_letters: LogConfig, *topics: LogConfig) -> dict[str, str]:
    """Return the configs that a dead-letter topic needs to keep as much as each of these topics."""
    higher = {}
    for name, limit in _limits(dead_letters).items():
        if (highest := max(_limits(topic)[name] for topic in topics)) > limit:
            higher[name] = _UNLIMITED if highest == NEVER else str(highest)
    return higher


def inherited_limits(image: MetadataImage) -> Iterator[tuple[TopicImage, str, str]]:
    """Yield each limit that is noted as inherited: its dead-letter topic, name and value."""
    for key, value in image.config(*_INHERITED).items():
        topic_id, _, config = key.partition(":")
        if topic := image.topics_by_id.get(bytes.fromhex(topic_id)):
            yield topic, config, value


def inheriting_record(topic: TopicImage, limits: Mapping[str, str]) -> ConfigRecord:
    """Return the record that notes limits of a dead-letter topic as inherited."""
    return ConfigRecord.of(*_INHERITED, {_key(topic, config): value for config, value in limits.items()})


def _key(topic: TopicImage, config: str) -> str:
    return f"{topic.topic_id.hex()}:{config}"


def _limits(config: LogConfig) -> dict[str, int]:
    limits = {
        "retention.ms": config.retention_ms,
        "retention.bytes": config.retention_bytes,
        "max.message.bytes": config.max_message_bytes,
    }
    return {name: NEVER if limit < 0 else limit for name, limit in limits.items()}


class DeadLetterLimits:
    """Checks all dead-letter topics when configs or the controller change, and as often as retention."""

    def __init__(
        self,
        controller: Controller,
        coordinators: CoordinatorRuntime,
        configs: EffectiveConfigs,
        new_timer: NewTimer,
    ) -> None:
        self._controller = controller
        self._coordinators = coordinators
        self._configs = configs
        self._timer = new_timer(self._on_due)
        self._task: asyncio.Task[None] | None = None
        self._before: MetadataImage | None = None  # the image before the changes that are not checked yet
        self._is_stopped = False

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        # A declared queue has no dead-letter topic, and no other queue reads its topic.
        names = (name for _, name in delta.changed_configs)
        if not all(image.declared_queue_of(name) or delta.before.declared_queue_of(name) for name in names):
            self.wake(delta.before)

    def wake(self, before: MetadataImage) -> None:
        if not self._is_stopped:
            self._before = self._before or before
            shards = self._coordinators.state_machines()
            queues = sum(len(shard.machine(ShareStates).groups) for shard in shards)
            self._timer.schedule(self._timer.monotonic_ms() + queues // _QUEUES_PER_MS)

    def stop(self) -> None:
        self._is_stopped = True
        self._timer.cancel()
        if self._task is not None:
            self._task.cancel()

    def _on_due(self, now_ms: int) -> int:
        if self._task is not None and not self._task.done():
            return now_ms + _AGAIN_MS
        image = self._controller.image
        before = self._before
        self._before = None
        self._task = asyncio.create_task(self._check(before or image))
        interval_ms = 0 if before else self._configs.node(image).log_retention_check_interval_ms
        return now_ms + max(interval_ms, _AGAIN_MS)

    async def _check(self, before: MetadataImage) -> None:
        def alter(image: MetadataImage) -> Steps[ControllerResult[object]]:
            # Decided again on the image that is changed, so that it overwrites no change of a user.
            return ControllerResult((yield from self._changes(before, image)), None)

        if not self._controller.is_active:
            return
        if await run(self._changes(before, self._controller.image)):
            with suppress(ControllerError):  # the next check repeats it
                await self._controller.run(alter)

    def _changes(self, before: MetadataImage, image: MetadataImage) -> Steps[list[Record]]:
        records: list[Record] = []
        notes: dict[str, str | None] = {}
        for key in image.config(*_INHERITED):
            topic_id = bytes.fromhex(key.partition(":")[0])
            if topic_id not in image.topics_by_id:
                notes[key] = None
            yield
        sources_of = yield from self._topics_by_dead_letter_topic(image)
        for name, sources in sources_of.items():
            topic = image.topic(name)
            if topic is None or not self._may_raise(image, name, sources):
                continue
            higher = yield from self._raised_limits(before, image, topic, sources, notes)
            if higher:
                records.append(ConfigRecord.of(ResourceType.TOPIC, name, higher))
            if len(notes) >= _NOTES_AT_ONCE_MAX:  # their change starts the next check
                break
        if notes:
            records.append(ConfigRecord.of(*_INHERITED, notes))
        return records

    def _may_raise(self, image: MetadataImage, name: str, sources: list[str]) -> bool:
        if not self._configs.log_config(image, name).dead_letter_group_enable:
            return False
        # A topic has no limits until its restore ends.
        return not any(self._configs.log_config(image, one).restore_id for one in (name, *sources))

    def _raised_limits(
        self,
        before: MetadataImage,
        image: MetadataImage,
        topic: TopicImage,
        sources: list[str],
        notes: dict[str, str | None],
    ) -> Steps[dict[str, str]]:
        """Return the limits that a dead-letter topic is to get, and add to `notes` which of its own are inherited."""
        config_of = self._configs.log_config
        source_configs = []
        of_sources: set[tuple[str, int]] = set()
        for source in sources:
            config = config_of(image, source)
            source_configs.append(config)
            of_sources.update(_limits(config).items(), _limits(config_of(before, source)).items())
            yield
        of_sources -= _limits(self._configs.node(image).topic_defaults).items()  # only a user sets a default
        dead_letters = config_of(image, topic.name)
        own = image.config(ResourceType.TOPIC, topic.name)
        # The end of a restore also gives a topic its limits, which is no choice of a user.
        was_restoring = bool(config_of(before, topic.name).restore_id)
        own_before = {} if was_restoring else before.config(ResourceType.TOPIC, topic.name)
        noted = image.config(*_INHERITED)
        higher = higher_limits(dead_letters, *source_configs)
        for name, limit in _limits(dead_letters).items():
            key = _key(topic, name)
            inherited = noted.get(key)
            if inherited is not None and own_before.get(name) == higher.get(name) == _UNLIMITED:
                # It had no limit, and would be raised to none again. So a user has just given it a limit, which
                # must stay even if it is the noted one.
                inherited = None
                notes[key] = None
            is_users_choice = own.get(name) not in (None, inherited) and (name, limit) not in of_sources
            if is_users_choice:
                higher.pop(name, None)
            elif (value := higher.get(name, own.get(name))) not in (inherited, _UNLIMITED):
                notes[key] = value  # never -1, so that the last limit stays noted
        return higher

    def _topics_by_dead_letter_topic(self, image: MetadataImage) -> Steps[dict[str, list[str]]]:
        found = defaultdict(list)
        for shard in self._coordinators.state_machines():
            for group_id, states in list(shard.machine(ShareStates).groups.items()):
                own = image.config(ResourceType.GROUP, group_id)
                name = own.get(DEAD_LETTER_TOPIC, "").strip()
                if name and is_queue(own) and follows(self._configs.node(image), name, group_id):
                    for topic in filter(None, map(image.topics_by_id.get, states)):
                        found[name].append(topic.name)
                yield
        return found
