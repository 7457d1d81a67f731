"""The admin requests of topology faults: reassignments, leader elections and changes of the quorum's voters.

Brokers are tried in turn from inside their own namespaces, the controller first, until one responds. An error code
counts as a response.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from odradek.jepsen.db import requests
from odradek.jepsen.db.cluster import ServerCluster
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.cluster import UpdateFeaturesRequest, UpdateFeaturesResponse
from odradek.proto.kafka.messages.metadata import MetadataResponse
from odradek.proto.kafka.messages.raft import (
    AddRaftVoterRequest,
    AddRaftVoterResponse,
    DescribeQuorumResponse,
    RemoveRaftVoterRequest,
    RemoveRaftVoterResponse,
)
from odradek.proto.kafka.messages.reassignment import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    ElectLeadersRequest,
    ElectLeadersResponse,
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)
from odradek.proto.kafka.schema import ZERO_UUID, Message

ANSWER_S = 3.0
_UPGRADE = 1
_PREFERRED = 0
#: The quorum knows no directory of a node that is only a controller and is named in controller.quorum.voters. A change
#: of the voters must name one all the same, and any is accepted.
_ANY_DIRECTORY = bytes(range(1, 17))
#: The level of the feature kraft.version from which the voters can change (KIP-853).
DYNAMIC_VOTERS = 1


class Voter(NamedTuple):
    """A controller in the quorum; `directory` is the id of the directory with its metadata log."""

    node: int
    directory: bytes


class Quorum(NamedTuple):
    """The metadata quorum, from the leader's DescribeQuorum."""

    leader: int
    voters: tuple[Voter, ...]
    observers: tuple[Voter, ...]

    def voter(self, node: int) -> Voter | None:
        return next((one for one in self.voters if one.node == node), None)

    def observer(self, node: int) -> Voter | None:
        return next((one for one in self.observers if one.node == node), None)


class Administration:
    """An admin client that uses the first broker to respond. Every method raises OSError if none does."""

    def __init__(self, cluster: ServerCluster, answer_s: float = ANSWER_S) -> None:
        self._cluster = cluster
        self._answer_s = answer_s

    def quorum(self) -> Quorum | None:
        """Describe the metadata quorum, or return None if it has no leader."""
        answer = self._reach(requests.quorum_request(), 2, DescribeQuorumResponse)
        parts = [part for topic in answer.topics for part in topic.partitions if part.error_code == 0]
        if answer.error_code or not parts:
            return None
        voters, observers = (
            tuple(
                Voter(one.replica_id, bytes(one.replica_directory_id).replace(ZERO_UUID, _ANY_DIRECTORY))
                for one in members
            )
            for members in (parts[0].current_voters, parts[0].observers)
        )
        return Quorum(parts[0].leader_id, voters, observers)

    def allow_changes_of_voters(self) -> ErrorCode:
        """Raise kraft.version to 1, which cannot be undone."""
        feature = UpdateFeaturesRequest.FeatureUpdateKey(
            feature="kraft.version", max_version_level=DYNAMIC_VOTERS, upgrade_type=_UPGRADE
        )
        request = UpdateFeaturesRequest(timeout_ms=self._answer_ms, feature_updates=[feature])
        answer = self._reach(request, 1, UpdateFeaturesResponse)
        codes = [answer.error_code, *(result.error_code for result in answer.results)]
        return ErrorCode(max(codes))

    def remove_voter(self, voter: Voter) -> ErrorCode:
        request = RemoveRaftVoterRequest(
            cluster_id=None, voter_id=voter.node, voter_directory_id=voter.directory
        )
        return ErrorCode(self._reach(request, 0, RemoveRaftVoterResponse).error_code)

    def add_voter(self, voter: Voter) -> ErrorCode:
        node = self._cluster.nodes[voter.node]
        listener = AddRaftVoterRequest.Listener(
            name="CONTROLLER", host=node.address, port=self._cluster.ports["CONTROLLER"]
        )
        request = AddRaftVoterRequest(
            cluster_id=None,
            timeout_ms=self._answer_ms,
            voter_id=voter.node,
            voter_directory_id=voter.directory,
            listeners=[listener],
        )
        return ErrorCode(self._reach(request, 0, AddRaftVoterResponse).error_code)

    def replicas(self, topics: Sequence[str]) -> Mapping[str, requests.Seen]:
        """Return one broker's view of the topics' partitions, by "topic/partition"."""
        return requests.seen(self._reach(requests.metadata_request(topics), 7, MetadataResponse))

    def reassign(self, replicas: Mapping[str, Sequence[int] | None]) -> dict[str, ErrorCode]:
        """Reassign each key to the given replicas, preferred leader first. None cancels a running reassignment."""
        wanted: dict[str, list[AlterPartitionReassignmentsRequest.ReassignablePartition]] = {}
        for key, nodes in replicas.items():
            topic, _, partition = key.rpartition("/")
            one = AlterPartitionReassignmentsRequest.ReassignablePartition(
                partition_index=int(partition), replicas=None if nodes is None else list(nodes)
            )
            wanted.setdefault(topic, []).append(one)
        topics = [
            AlterPartitionReassignmentsRequest.ReassignableTopic(name=topic, partitions=partitions)
            for topic, partitions in wanted.items()
        ]
        request = AlterPartitionReassignmentsRequest(timeout_ms=self._answer_ms, topics=topics)
        answer = self._reach(request, 0, AlterPartitionReassignmentsResponse)
        if answer.error_code:
            return dict.fromkeys(replicas, ErrorCode(answer.error_code))
        return {
            f"{topic.name}/{part.partition_index}": ErrorCode(part.error_code)
            for topic in answer.responses
            for part in topic.partitions
        }

    def reassigning(self) -> list[str]:
        """Return the keys whose replicas are being moved."""
        request = ListPartitionReassignmentsRequest(timeout_ms=self._answer_ms, topics=None)
        answer = self._reach(request, 0, ListPartitionReassignmentsResponse)
        return [
            f"{topic.name}/{part.partition_index}" for topic in answer.topics for part in topic.partitions
        ]

    def elect_preferred(self, keys: Sequence[str]) -> dict[str, ErrorCode]:
        """Elect the first replica of each key as its leader."""
        wanted: dict[str, list[int]] = {}
        for key in keys:
            topic, _, partition = key.rpartition("/")
            wanted.setdefault(topic, []).append(int(partition))
        topics = [
            ElectLeadersRequest.TopicPartitions(topic=topic, partitions=partitions)
            for topic, partitions in wanted.items()
        ]
        request = ElectLeadersRequest(
            election_type=_PREFERRED, topic_partitions=topics, timeout_ms=self._answer_ms
        )
        answer = self._reach(request, 2, ElectLeadersResponse)
        if answer.error_code:
            return dict.fromkeys(keys, ErrorCode(answer.error_code))
        return {
            f"{topic.topic}/{part.partition_id}": ErrorCode(part.error_code)
            for topic in answer.replica_election_results
            for part in topic.partition_result
        }

    @property
    def _answer_ms(self) -> int:
        return int(self._answer_s * 1000)

    def _reach(self, message: Message, version: int, expected: type[requests.M]) -> requests.M:
        controller = self._cluster.controller()
        nodes = [self._cluster.nodes[node] for node in self._cluster.roles.brokers]
        nodes.sort(key=lambda node: node.id != controller)
        failed: list[str] = []
        for node in nodes:
            if node.pid is None:
                continue
            address = (node.address, self._cluster.ports["CLIENT"])
            try:
                return requests.ask(
                    node.namespace, address, message, version, expected, self._answer_s, self._cluster.ca
                )
            except OSError as error:
                failed.append(f"node {node.id}: {error}")
        raise ConnectionError(f"no node answers {type(message).__name__}: {'; '.join(failed) or 'none runs'}")
