"""Validates the consumer's settings, and builds the Subscribe or Assign request that opens its stream.

On a reconnect, Assign carries the consumer's positions. Subscribe cannot, so `ConsumerState` restores them with seeks.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from odradek.client.records import INT64_MAX, Position, TopicPartition, check_int, isolation_of
from odradek.v1 import record_service_pb2 as pb

OFFSET_RESETS: Final = {
    "earliest": pb.OFFSET_RESET_EARLIEST,
    "latest": pb.OFFSET_RESET_LATEST,
    "none": pb.OFFSET_RESET_NONE,
}
GROUP_PROTOCOLS: Final = {"classic": pb.GROUP_PROTOCOL_UNSPECIFIED, "consumer": pb.GROUP_PROTOCOL_CONSUMER}

SESSION_TIMEOUT_MS: Final = 10_000
REBALANCE_TIMEOUT_MS: Final = 60_000
TOPICS_ARE_A_LIST: Final = 'topics must be a list of names, for example ["orders"], and not one name'


@dataclass(frozen=True, slots=True)
class ConsumerConfig:
    """The settings of a consumer: subscription or assignment, group and limits. Conflicts raise ValueError."""

    topics: tuple[str, ...] = ()
    topic_pattern: str | None = None
    partitions: Mapping[TopicPartition, Position | int | None] | None = None
    group_id: str | None = None
    instance_id: str = ""
    offset_reset: str = "earliest"
    session_timeout_ms: int | None = None
    rebalance_timeout_ms: int = REBALANCE_TIMEOUT_MS
    credit: int = 5000
    min_credit: int = 1000
    max_buffered_bytes: int = 50_000_000
    auto_commit: bool = True
    isolation_level: str = "read_committed"
    exactly_once: bool = False
    group_protocol: str = "classic"
    is_instance_id_random: bool = False
    _starts: dict[TopicPartition, Position | None] = field(default_factory=dict, init=False)

    def __post_init__(self) -> None:
        if isinstance(self.topics, str):
            raise ValueError(TOPICS_ARE_A_LIST)
        asked = [bool(self.topics), self.topic_pattern is not None, self.partitions is not None]
        if sum(asked) != 1:
            raise ValueError("give exactly one of topics, topic_pattern and partitions")
        if self.offset_reset not in OFFSET_RESETS:
            raise ValueError(f"offset_reset {self.offset_reset!r}: allowed are {', '.join(OFFSET_RESETS)}")
        if self.group_protocol not in GROUP_PROTOCOLS:
            raise ValueError(
                f"group_protocol {self.group_protocol!r}: allowed are {', '.join(GROUP_PROTOCOLS)}"
            )
        if self.group_protocol == "consumer" and self.session_timeout_ms is not None:
            raise ValueError(
                'group_protocol="consumer" has no session_timeout_ms: set consumer.session.timeout.ms of the group'
            )
        isolation_of(self.isolation_level)
        if self.exactly_once and not self.is_member:
            raise ValueError("exactly_once needs a group_id, and topics or a topic_pattern")
        if self.exactly_once and (self.auto_commit or self.isolation_level != "read_committed"):
            raise ValueError("exactly_once has no auto_commit, and reads only committed records")
        if self.exactly_once and self.offset_reset == "latest":
            raise ValueError(
                'exactly_once cannot have offset_reset="latest": set the offsets of the group instead'
            )
        check_int("credit", self.credit, 1)
        check_int("min_credit", self.min_credit, 1)
        check_int("max_buffered_bytes", self.max_buffered_bytes, 1, INT64_MAX)
        check_int("rebalance_timeout_ms", self.rebalance_timeout_ms, 1)
        partitions = self.partitions or {}
        if not isinstance(partitions, Mapping) or any(isinstance(tp, str) for tp in partitions):
            raise TypeError(
                'partitions must be a dict such as {TopicPartition("orders", 0): Position.earliest()}'
            )
        for tp, start in partitions.items():
            self._starts[TopicPartition(*tp)] = None if start is None else Position.of(start)

    def is_fenced_by_itself(self, reason: str) -> bool:
        """Whether an error says that a new coordinator still knows the member of this consumer's earlier stream.

        No other consumer has a random instance id, so this one can join again."""
        return reason == "FENCED_INSTANCE_ID" and self.is_instance_id_random

    def _own_instance_id(self) -> str:
        """Return the instance id for this process. A fork copies a random id, which must stay unique."""
        return f"{self.instance_id}-{os.getpid()}" if self.is_instance_id_random else self.instance_id

    @property
    def is_member(self) -> bool:
        """Whether the consumer joins a group, which assigns its partitions."""
        return bool(self.group_id) and self.partitions is None

    @property
    def can_commit(self) -> bool:
        return bool(self.group_id)

    def first_request(
        self, positions: Mapping[TopicPartition, Position | None], topic_ids: Mapping[str, bytes]
    ) -> pb.ConsumeRequest:
        """Build the Subscribe or Assign request that opens a stream. On a reconnect, Assign resumes at `positions`."""
        reset, isolation = OFFSET_RESETS[self.offset_reset], isolation_of(self.isolation_level)
        if self.partitions is None:
            session_ms = SESSION_TIMEOUT_MS if self.session_timeout_ms is None else self.session_timeout_ms
            subscribe = pb.Subscribe(
                topics=self.topics,
                topic_pattern=self.topic_pattern or "",
                group_id=self.group_id or "",
                instance_id=self._own_instance_id() if self.group_id else "",
                offset_reset=reset,
                session_timeout_ms=session_ms if self.group_id and self.group_protocol == "classic" else 0,
                rebalance_timeout_ms=self.rebalance_timeout_ms if self.group_id else 0,
                explicit_release=self.is_member,
                isolation_level=isolation,
                exactly_once=self.exactly_once,
                group_protocol=GROUP_PROTOCOLS[self.group_protocol],
            )
            return pb.ConsumeRequest(subscribe=subscribe, credit_bytes=self.max_buffered_bytes)
        assign = pb.Assign(group_id=self.group_id or "", offset_reset=reset, isolation_level=isolation)
        for tp, start in self._starts.items():
            position = positions.get(tp, start)
            assign.partitions.add(
                topic=tp.topic,
                partition=tp.partition,
                position=None if position is None else position.to_proto(),
                topic_id=topic_ids.get(tp.topic, b""),
            )
        return pb.ConsumeRequest(assign=assign, credit_bytes=self.max_buffered_bytes)
