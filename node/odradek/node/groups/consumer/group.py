"""Models the subscriptions of a consumer or share group's members, and their choice of the assignor.

A pattern is matched with the permissions of the member that sent it. Kafka uses those of whichever member of the group
sends the next heartbeat.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from typing import Final, NamedTuple
from zlib import crc32

from odradek.common.slices import Steps
from odradek.node.groups.commands import OffsetToCommit, Unit
from odradek.node.groups.group import CONSUMER, GroupError
from odradek.node.groups.modern.group import HASH_MASK, UNRESOLVED, ModernGroup, ModernMember, topic_hash
from odradek.node.groups.ports import GroupPorts
from odradek.node.groups.records import MemberRecord
from odradek.node.metadata.image import MetadataImage, TopicImage
from odradek.node.metadata.topic_names import INTERNAL_TOPIC_IDS
from odradek.node.runtime.regex import compile_pattern
from odradek.proto.kafka.errors import ErrorCode

_PATTERN_BYTES_MAX: Final = 1 << 20


class TopicSelector(NamedTuple):
    """A subscription. `principal` and `host` are empty without a pattern, so that more members share it."""

    names: tuple[str, ...]
    pattern: str
    principal: str
    host: str

    @classmethod
    def of(cls, profile: MemberRecord) -> TopicSelector:
        owner = (profile.principal, profile.client_host.lstrip("/")) if profile.pattern else ("", "")
        return cls(tuple(profile.topics), profile.pattern, *owner)


class SelectedTopics(NamedTuple):
    """The existing topics of a subscription, in the metadata with the log index `as_of`."""

    counts: Mapping[bytes, int] = {}  # of partitions, by topic id
    names: Sequence[str] = ()
    digest: int = 0
    as_of: int = UNRESOLVED


def select(
    selector: TopicSelector, image: MetadataImage, ports: GroupPorts, matches: dict[str, list[TopicImage]]
) -> Steps[SelectedTopics]:
    """Look a subscription up in the metadata. `matches` caches the topics of each pattern. Raises GroupError."""
    topics: dict[bytes, TopicImage] = {}
    for name in selector.names:
        if (topic := image.assignable_topic(name) or ports.internal_topic(name)) is not None:
            topics[topic.topic_id] = topic
        yield
    if selector.pattern and selector.pattern not in matches:
        matches[selector.pattern] = yield from _matching(selector.pattern, image, ports)
    for topic in matches.get(selector.pattern, ()):
        if ports.may_match(selector.principal, selector.host, topic.name):
            topics[topic.topic_id] = topic
        yield
    counts, names, digest = {}, [], 0
    for topic_id, topic in topics.items():
        counts[topic_id] = len(topic.partitions)
        names.append(topic.name)
        digest += topic_hash(topic)
        yield
    return SelectedTopics(counts, names, digest, image.applied_index)


def _matching(text: str, image: MetadataImage, ports: GroupPorts) -> Steps[list[TopicImage]]:
    try:
        pattern = compile_pattern(text, _PATTERN_BYTES_MAX)
    except ValueError as error:
        message = f"SubscribedTopicRegex `{text:.200}` is not a valid regular expression: {error!s:.200}."
        raise GroupError(ErrorCode.INVALID_REGULAR_EXPRESSION, message) from None
    # An application that subscribes to `.*` cannot parse the records of internal topics.
    asks_for_them = any(choice.lstrip("(^").startswith("__") for choice in text.split("|"))
    internal = map(ports.internal_topic, INTERNAL_TOPIC_IDS) if asks_for_them else ()
    found = []
    for topic in chain(image.topics_by_name.values(), internal):
        if topic and pattern.fullmatch(topic.name) and not image.is_being_restored(topic.name):
            found.append(topic)
        yield
    return found


class SubscribingGroup(ModernGroup):
    """A consumer or share group. Members with equal subscriptions share the result of looking it up."""

    def __init__(self, group_id: str, now_wall_ms: int) -> None:
        super().__init__(group_id, now_wall_ms)
        self.selected: dict[TopicSelector, SelectedTopics] = {}
        self._selectors: Counter[TopicSelector] = Counter()
        self._assignors: Counter[str] = Counter()
        self._hash: int | None = None
        self._changes = 0

    def count(self, profile: MemberRecord, change: int) -> None:
        super().count(profile, change)
        selector = TopicSelector.of(profile)
        # Each member has a weight of its own in `topics_hash`, because a permission may move from one to another.
        self._selectors[selector] += change * (
            2 * crc32((profile.instance_id or profile.member_id).encode()) + 1
        )
        self.selected.setdefault(selector, SelectedTopics())
        if not self._selectors[selector]:
            del self._selectors[selector], self.selected[selector]
        if profile.assignor is not None:
            self._assignors[profile.assignor] += change
        self._note_change()

    def assignor(self, offered: Sequence[str]) -> str:
        """Return the assignor that most members ask for. A tie goes to the first that the cluster offers."""
        return max(offered, key=self._assignors.__getitem__)

    def topics_of(self, member: ModernMember) -> SelectedTopics:
        return self.selected[TopicSelector.of(member.profile)]

    def take(self, found: Iterable[tuple[TopicSelector, SelectedTopics]]) -> None:
        """Keep the topics that were looked up for subscriptions, unless newer ones are known."""
        for selector, topics in found:
            if selector in self.selected and topics.as_of >= self.selected[selector].as_of:
                self.selected[selector] = topics
                self.resolved_index = min(self.resolved_index, topics.as_of)
        self._note_change()

    def resolve(self, image: MetadataImage, ports: GroupPorts) -> Steps[None]:
        found, matches = {}, dict[str, list[TopicImage]]()
        for selector in list(self.selected):
            found[selector] = yield from select(selector, image, ports, matches)
        self.take(found.items())
        indexes = (topics.as_of for topics in self.selected.values())
        self.resolved_index = min(indexes, default=image.applied_index)

    @property
    def topics_hash(self) -> int:
        if self._hash is None:
            digests = (
                self.selected[selector].digest * weight for selector, weight in self._selectors.items()
            )
            self._hash = sum(digests) & HASH_MASK
        return self._hash

    def _note_change(self) -> None:
        self._hash = self.subscribed_topics = None
        self._changes += 1

    def usable(self, member: ModernMember, units: Mapping[Unit, object]) -> Mapping[Unit, object]:
        counts = self.topics_of(member).counts
        return {unit: None for unit in units if unit[0] in counts}

    def unit_of(self, offset: OffsetToCommit) -> Unit:
        return offset.topic_id, offset.partition

    def read_subscriptions(self) -> Steps[None]:
        changes, names = self._changes, set[str]()
        for selector, topics in list(self.selected.items()) if self.subscribed_topics is None else ():
            if selector.pattern and topics.as_of == UNRESOLVED:
                return
            names.update(selector.names, topics.names)
            yield
        if self.subscribed_topics is None and changes == self._changes:
            self.subscribed_topics = frozenset(names)


class ConsumerGroup(SubscribingGroup):
    """One consumer group. While it migrates, some of its members use the classic protocol."""

    TYPE = CONSUMER

    def __init__(self, group_id: str, now_wall_ms: int) -> None:
        super().__init__(group_id, now_wall_ms)
        self.classic_members = 0
        self.classic_protocols: Counter[str] = Counter()

    def count(self, profile: MemberRecord, change: int) -> None:
        super().count(profile, change)
        if profile.protocols:
            self.classic_members += change
            self.classic_protocols.update(dict.fromkeys((one.name for one in profile.protocols), change))
            self.classic_protocols += Counter()  # drops the names that nobody has
