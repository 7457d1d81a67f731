"""The producer's cache of cluster metadata, and the schedule of its refreshes.

Invariants: a partition's leader epoch never goes back while the topic id stays the same. A refresh is due at once for
newly missing metadata, and backs off while the responses bring no change. Times are ms of one monotonic clock.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from random import Random
from typing import TYPE_CHECKING, Final

from odradek.client.errors import AccessDeniedError, OdradekError, from_proto
from odradek.common.addresses import format_address

if TYPE_CHECKING:
    from odradek.v1.log_service_pb2 import MetadataResponse, TopicMetadata

MAX_AGE_MS: Final = 300_000
"""Metadata is refreshed after this time, because partitions may have been added."""
_BACKOFF_MS: Final = 25
_BACKOFF_MAX_MS: Final = 400
_FORGET_MS: Final = 2_000
"""The refresh backoff is reset when no refresh was needed for this long."""


@dataclass(slots=True)
class KnownTopic:
    """The cached leader and leader epoch of each partition of a topic. A leader of -1 means none."""

    topic_id: bytes
    leaders: dict[int, int] = field(default_factory=dict)
    epochs: dict[int, int] = field(default_factory=dict)

    @property
    def partition_count(self) -> int:
        return len(self.leaders)


@dataclass(frozen=True, slots=True)
class MetadataUpdate:
    """The changes from one Metadata response: known topics, topics with errors, and partitions with a new leader."""

    known: dict[str, int]
    """Partition counts by topic."""
    refused: dict[str, OdradekError]
    moved: list[tuple[str, int]]


class ProducerMetadata:
    """Caches the addresses of nodes and the leaders of partitions, and says which topics to refresh when."""

    def __init__(self, random: Random, *, max_age_ms: int = MAX_AGE_MS) -> None:
        self._random = random
        self._max_age_ms = max_age_ms
        self._addresses: dict[int, str] = {}
        self._topics: dict[str, KnownTopic] = {}
        self._stale: dict[str, None] = {}
        self._asked: tuple[str, ...] | None = None
        self._fruitless = 0
        self._not_before_ms = 0
        self._refreshed_ms = 0
        self.last_error: OdradekError | None = None
        """Why the last look-up failed; None if it did not."""
        self.may_create = False
        """Whether the look-up in flight may create its topics. The periodic refresh must not undo a deletion."""

    @property
    def addresses(self) -> dict[int, str]:
        """The addresses of the live nodes, by node id."""
        return self._addresses

    def address_of(self, node_id: int) -> str:
        return self._addresses[node_id]

    def partition_count(self, topic: str) -> int:
        """Return the number of partitions of a topic, or 0 if it is not known."""
        known = self._topics.get(topic)
        return 0 if known is None else known.partition_count

    def leader_of(self, topic: str, partition: int) -> int | None:
        """Return the id of a partition's leader. If it or its address is unknown, request a refresh and return None."""
        known = self._topics.get(topic)
        leader = -1 if known is None else known.leaders.get(partition, -1)
        if leader in self._addresses:
            return leader
        self._stale[topic] = None
        return None

    def has_live_leader(self, topic: str, partition: int) -> bool:
        known = self._topics.get(topic)
        return known is not None and known.leaders.get(partition) in self._addresses

    def led_partitions(self, topic: str) -> list[int]:
        """Return the partitions of a topic that have a leader, or all of them if none has one."""
        known = self._topics[topic]
        led = [p for p, leader in known.leaders.items() if leader in self._addresses]
        return led or list(known.leaders)

    def mark_stale(self, topic: str) -> None:
        """Request a refresh of a topic whose metadata is wrong or missing."""
        self._stale[topic] = None

    def forget_topics(self) -> None:
        self._topics.clear()

    def on_hint(self, topic: str, partition: int, leader_id: int, leader_epoch: int) -> bool:
        """Apply the leader hint of a Produce error, if its epoch is newer and its address known. Returns True then."""
        known = self._topics.get(topic)
        if known is None or leader_id not in self._addresses:
            return False
        if leader_epoch <= known.epochs.get(partition, -1) or partition not in known.leaders:
            return False
        known.leaders[partition] = leader_id
        known.epochs[partition] = leader_epoch
        return True

    def due(self, now_ms: int) -> tuple[str, ...]:
        """Return the topics to refresh now, if any, and note that their request is in flight."""
        if self._asked is not None or now_ms < self._not_before_ms:
            return ()
        is_old = bool(self._topics) and now_ms >= self._refreshed_ms + self._max_age_ms
        if not is_old and not self._stale:
            return ()
        if now_ms > self._not_before_ms + _FORGET_MS:
            self._fruitless = 0
        self.may_create = not is_old
        if is_old:
            self._asked = tuple(self._topics)
        else:
            self._asked = tuple(self._stale)
            self._stale.clear()
        return self._asked

    def next_deadline(self) -> int | None:
        """Return when the next refresh is due, in ms; None while one is in flight, or if there are no topics."""
        if self._asked is not None:
            return None
        if self._stale:
            return self._not_before_ms
        return max(self._not_before_ms, self._refreshed_ms + self._max_age_ms) if self._topics else None

    def on_failed(self, now_ms: int, error: OdradekError) -> None:
        """Note that the Metadata request failed, and schedule its retry."""
        assert self._asked is not None, "nothing was asked"
        self.last_error = error
        if isinstance(error, AccessDeniedError):  # an idle producer must not repeat a wrong password forever
            self._refreshed_ms = now_ms
        elif self.may_create:  # a periodic refresh stays due by itself
            self._stale.update(dict.fromkeys(self._asked))
        self._asked = None
        self._pause(now_ms)

    def on_metadata(self, response: MetadataResponse, now_ms: int) -> MetadataUpdate:
        """Apply the Metadata response for the topics that `due` returned."""
        assert self._asked is not None, "nothing was asked"
        # A look-up of some topics must not postpone the refresh that finds the new partitions of the others.
        if self._topics.keys() <= set(self._asked):
            self._refreshed_ms = now_ms
        self._asked = self.last_error = None
        self._addresses = {node.node_id: format_address(node.host, node.port) for node in response.nodes}
        update = MetadataUpdate({}, {}, [])
        for topic in response.topics:
            self._learn(topic, update)
        if update.moved:
            self._fruitless = 0
        self._pause(now_ms)
        return update

    def _learn(self, topic: TopicMetadata, update: MetadataUpdate) -> None:
        if topic.HasField("error"):
            update.refused[topic.name] = from_proto(topic.error)
            return
        known = self._topics.get(topic.name)
        if known is None or known.topic_id != topic.topic_id:
            known = self._topics[topic.name] = KnownTopic(topic.topic_id)
        for partition in topic.partitions:
            index, epoch = partition.partition, partition.leader_epoch
            if epoch < known.epochs.get(index, -1):
                continue
            # A new epoch counts as a leader change even for the same broker: it may have been re-elected.
            if known.leaders.get(index) != partition.leader_id or known.epochs.get(index) != epoch:
                update.moved.append((topic.name, index))
            known.leaders[index] = partition.leader_id
            known.epochs[index] = epoch
        update.known[topic.name] = known.partition_count

    def _pause(self, now_ms: int) -> None:
        wait = min(_BACKOFF_MAX_MS, _BACKOFF_MS << min(self._fruitless, 6))
        self._fruitless += 1
        self._not_before_ms = now_ms + round(wait * (0.75 + self._random.random() / 2))
