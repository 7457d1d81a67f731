"""Sends blocking Kafka requests to nodes, and derives the cluster's state from responses that may disagree."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple, TypeVar

from odradek.jepsen.db.network import sockets_in
from odradek.jepsen.logins import ADMIN
from odradek.jepsen.wire import Wire
from odradek.proto.kafka.messages.metadata import MetadataRequest, MetadataResponse
from odradek.proto.kafka.messages.raft import DescribeQuorumRequest, DescribeQuorumResponse
from odradek.proto.kafka.messages.topics import CreateTopicsRequest
from odradek.proto.kafka.schema import Message

METADATA_TOPIC = "__cluster_metadata"
M = TypeVar("M", bound=Message)


class Seen(NamedTuple):
    """A partition as one node sees it. `leader` is -1 if there is none."""

    leader: int
    leader_epoch: int
    replicas: tuple[int, ...]
    isr: tuple[int, ...]


def ask(
    namespace: str,
    address: tuple[str, int],
    message: Message,
    version: int,
    expected: type[M],
    timeout_s: float,
    ca: str = "",
) -> M:
    """Send one request on a new connection from the namespace, logged in as the administrator if `ca` is given.

    Raises OSError (including TimeoutError) if no readable response arrives.
    """
    with sockets_in(namespace):
        wire = Wire(timeout_s)
    with wire:
        wire.connect(address, ca, ADMIN)
        return wire.ask(message, version, expected)


def metadata_request(topics: Sequence[str]) -> MetadataRequest:
    """Build a Metadata request for version 7 that creates no topics. An empty list asks only for the brokers."""
    named = [MetadataRequest.MetadataRequestTopic(name=topic) for topic in topics]
    return MetadataRequest(topics=named, allow_auto_topic_creation=False)


def quorum_request() -> DescribeQuorumRequest:
    partition = DescribeQuorumRequest.PartitionData(partition_index=0)
    topic = DescribeQuorumRequest.TopicData(topic_name=METADATA_TOPIC, partitions=[partition])
    return DescribeQuorumRequest(topics=[topic])


def create_request(
    topic: str, partitions: int, replication: int, configs: Mapping[str, str], timeout_s: float
) -> CreateTopicsRequest:
    values = [CreateTopicsRequest.CreatableTopicConfig(name=name, value=configs[name]) for name in configs]
    wanted = CreateTopicsRequest.CreatableTopic(
        name=topic, num_partitions=partitions, replication_factor=replication, configs=values
    )
    return CreateTopicsRequest(topics=[wanted], timeout_ms=int(timeout_s * 1000))


def seen(answer: MetadataResponse) -> dict[str, Seen]:
    """Return the partitions of a Metadata response by "topic/partition"."""
    return {
        f"{topic.name}/{part.partition_index}": Seen(
            part.leader_id, part.leader_epoch, tuple(part.replica_nodes), tuple(part.isr_nodes)
        )
        for topic in answer.topics
        for part in topic.partitions
    }


def newest(views: Iterable[Seen]) -> Seen | None:
    """Return the view with the highest leader epoch: an older one comes from a node that is cut off or behind."""
    return max(views, key=lambda view: (view.leader_epoch, view.leader), default=None)


def quorum_leader(answers: Iterable[DescribeQuorumResponse]) -> int | None:
    """Return the quorum leader with the highest epoch in any response."""
    named = [
        (part.leader_epoch, part.leader_id)
        for answer in answers
        if answer.error_code == 0
        for topic in answer.topics
        for part in topic.partitions
        if part.error_code == 0 and part.leader_id >= 0
    ]
    return max(named)[1] if named else None


def caught_up(answers: Iterable[DescribeQuorumResponse]) -> set[int]:
    """Return the voters that have all committed entries according to any response."""
    return {
        voter.replica_id
        for answer in answers
        for topic in answer.topics
        for part in topic.partitions
        if part.error_code == 0
        for voter in part.current_voters
        if voter.log_end_offset >= part.high_watermark
    }


def all_in_sync(view: Mapping[str, Seen], topics: Mapping[str, int], size: int) -> bool:
    """Return whether every partition of the topics has a leader and an ISR of at least `size`."""
    found = [view.get(f"{topic}/{partition}") for topic in topics for partition in range(topics[topic])]
    return all(part is not None and part.leader >= 0 and len(part.isr) >= size for part in found)
