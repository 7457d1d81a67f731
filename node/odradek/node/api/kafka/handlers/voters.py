"""Handles the APIs that describe the controller quorum and change its voters. `quorum/voters` carries changes out.

Offsets are Raft indexes: the entry at index i has offset i, and an end offset is one more. A new voter has registered
or is in `controller.quorum.voters`. Voters can change once the feature kraft.version is 1.

Source: KIP-595, KIP-836, KIP-853; Kafka 4.3 KafkaRaftClient, AddVoterHandler, RemoveVoterHandler, compared.
"""

from __future__ import annotations

from collections.abc import Awaitable
from typing import Final

from odradek.common.addresses import format_address
from odradek.common.version import VERSION
from odradek.node.api.processes.alarms import own_alarm
from odradek.node.config.listeners import parse_address
from odradek.node.controller.features import KRAFT_VERSION
from odradek.node.controller.operations import ControllerError
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.records import ControllerResult, FeatureLevelRecord, Record
from odradek.node.metadata.tables import ControllerRecord
from odradek.node.node import Node
from odradek.node.quorum.voters import VoterChanges
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import after
from odradek.proto.kafka.config_types import ConfigError
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import FindQuorumRequest, FindQuorumResponse
from odradek.proto.kafka.messages.cluster import UnregisterControllerRequest, UnregisterControllerResponse
from odradek.proto.kafka.messages.raft import (
    AddRaftVoterRequest,
    AddRaftVoterResponse,
    DescribeQuorumRequest,
    DescribeQuorumResponse,
    RemoveRaftVoterRequest,
    RemoveRaftVoterResponse,
    UpdateRaftVoterRequest,
    UpdateRaftVoterResponse,
)
from odradek.proto.kafka.schema import ZERO_UUID
from odradek.raft.core.status import Status

_RELAY_TIMEOUT_S: Final = 1.0
METADATA_TOPIC: Final = "__cluster_metadata"


async def describe_quorum(
    node: Node, context: RequestContext, request: DescribeQuorumRequest, version: int
) -> DescribeQuorumResponse:
    response = DescribeQuorumResponse(error_message=None)
    asked = [
        (topic.topic_name, [one.partition_index for one in topic.partitions]) for topic in request.topics
    ]
    if asked != [(METADATA_TOPIC, [0])]:
        error = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        for name, indexes in asked:
            unknown = [
                response.PartitionData(partition_index=at, error_code=error, error_message=None)
                for at in indexes
            ]
            response.topics.append(response.TopicData(topic_name=name, partitions=unknown))
        return response
    status = node.quorum.metadata.status()
    partition = response.PartitionData(
        error_message=None,
        leader_id=node.node_id,
        leader_epoch=status.term,
        high_watermark=status.commit_index + 1,
    )
    to_wall_ms = node.wall_ms() - status.now_ms
    for member in status.members:
        contact_ms, caught_up_ms = member.last_contact_ms, member.last_caught_up_ms
        state = response.ReplicaState(
            replica_id=member.node_id,
            replica_directory_id=node.image.directory_of(member.node_id),
            log_end_offset=member.match_index + 1,
            last_fetch_timestamp=-1 if contact_ms is None else contact_ms + to_wall_ms,
            last_caught_up_timestamp=-1 if caught_up_ms is None else caught_up_ms + to_wall_ms,
        )
        (partition.current_voters if member.is_voter else partition.observers).append(state)
        if member.is_voter:
            listeners = [
                response.Listener(name=name, host=host, port=port)
                for name, host, port in _listeners(node, member.node_id)
            ]
            response.nodes.append(response.Node(node_id=member.node_id, listeners=listeners))
    partition.observers += _brokers_that_observe(node, status)
    response.topics = [response.TopicData(topic_name=METADATA_TOPIC, partitions=[partition])]
    return response


def _brokers_that_observe(node: Node, status: Status) -> list[DescribeQuorumResponse.ReplicaState]:
    """Describe the broker-only nodes as observers. They poll the metadata log, and are no members of its Raft group."""
    members = {member.node_id for member in status.members}
    return [
        DescribeQuorumResponse.ReplicaState(
            replica_id=broker_id,
            replica_directory_id=node.image.directory_of(broker_id),
            log_end_offset=index + 1,
            last_fetch_timestamp=polled_ms,
            last_caught_up_timestamp=polled_ms if index >= status.commit_index else -1,
        )
        for broker_id, (index, polled_ms) in sorted(node.feed.observers().items())
        if broker_id not in members
    ]


async def add_raft_voter(
    node: Node, context: RequestContext, request: AddRaftVoterRequest, version: int
) -> AddRaftVoterResponse:
    changes, voters = _changeable(node, request)
    new = request.voter_id
    if new in voters:
        message = f"node {new} is already a voter (voters: {', '.join(map(str, sorted(voters)))})"
        raise ControllerError(ErrorCode.DUPLICATE_VOTER, message)
    asked = [(one.name, one.host, one.port) for one in request.listeners]
    if new not in node.image.controllers and not any(one in asked for one in _listeners(node, new)):
        message = (
            f"node {new} has not registered: start it with controller.quorum.bootstrap.servers, or add it with this"
            " address to controller.quorum.voters on every node"
        )
        raise ControllerError(ErrorCode.INVALID_REQUEST, message)
    if node.image.directory_of(new) not in (request.voter_directory_id, ZERO_UUID):
        raise ControllerError(ErrorCode.INVALID_REQUEST, f"node {new} has another directory id")
    await changes.change(voters | {new}, until_committed=request.ack_when_committed)
    return AddRaftVoterResponse(error_message=None)


async def remove_raft_voter(
    node: Node, context: RequestContext, request: RemoveRaftVoterRequest, version: int
) -> RemoveRaftVoterResponse:
    changes, voters = _changeable(node, request)
    old = request.voter_id
    if old not in voters or node.image.directory_of(old) not in (request.voter_directory_id, ZERO_UUID):
        message = f"node {old} with this directory id is not a voter (voters: {', '.join(map(str, sorted(voters)))})"
        raise ControllerError(ErrorCode.VOTER_NOT_FOUND, message)
    if len(voters) == 1:
        raise ControllerError(ErrorCode.INVALID_REQUEST, "the last voter cannot be removed")
    await changes.change(voters - {old}, until_committed=True)
    return RemoveRaftVoterResponse(error_message=None)


def find_quorum(
    node: Node, context: RequestContext, request: FindQuorumRequest, version: int
) -> FindQuorumResponse | Awaitable[FindQuorumResponse]:
    if request.relay_to >= 0:
        return _relay(node, request.relay_to)
    response = _quorum_of(node, context)
    response.condition = _condition_of(node)
    response.release, response.reports_traffic = VERSION, True
    listed = {voter.node_id for voter in node.config.quorum_voters}
    response.listed_voters = sorted(
        listed & node.quorum.peers.known.named if node.config.is_controller else listed
    )
    response.founds_alone = node.config.is_controller and node.quorum.peers.known.founds_alone
    return response


async def _relay(node: Node, node_id: int) -> FindQuorumResponse:
    """Ask a node for another that cannot reach it (`api/grpc/admin/node_probes`)."""
    router, deadline = node.router, after(_RELAY_TIMEOUT_S)
    response: FindQuorumResponse = await router.send(router.own, FindQuorumRequest(), deadline, to=node_id)
    response.own_user = b""  # it is only for those that reach the controller listener themselves
    return response


def _condition_of(node: Node) -> FindQuorumResponse.Condition:
    peers = []
    for node_id, (address, reason) in sorted(node.unreachable_peers.find().items()):
        peers.append(FindQuorumResponse.Peer(node_id=node_id, address=address, reason=reason))
    controller_id = node.controller.active_controller_id
    return FindQuorumResponse.Condition(
        node_id=node.node_id,
        controller_id=-1 if controller_id is None else controller_id,
        is_starting=node.config.is_broker and node.broker_epoch() < 0,
        is_set_aside=node.service_state.is_set_aside,
        why_out_of_service=node.service_state.why_out,
        unreachable_peers=peers,
        alarm=own_alarm(node),
    )


def _quorum_of(node: Node, context: RequestContext) -> FindQuorumResponse:
    if not node.config.controller_listeners:
        return FindQuorumResponse(error_code=ErrorCode.INVALID_REQUEST)
    quorum = node.quorum
    if not quorum.directory_id:  # the node is still loading its Raft log, and would seem to have none
        return FindQuorumResponse(error_code=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    has_log = bool(quorum.groups) and not quorum.history.is_blank()
    leader_id = quorum.metadata.leader_id if has_log else None
    return FindQuorumResponse(
        node_id=node.node_id,
        directory_id=quorum.directory_id,
        cluster_id=node.image.cluster_id,
        has_log=has_log,
        history=quorum.history.ids,
        leader_id=-1 if leader_id is None else leader_id,
        voters=sorted(quorum.voters),
        controllers=[
            FindQuorumResponse.Controller(node_id=node_id, host=host, port=port)
            for node_id, (host, port) in quorum.peers.addresses_at(
                context.listener, node.image.controllers
            ).items()
        ],
        own_user=node.authenticator.users.own_user_record()
        if context.listener in node.config.controller_listener_names
        else b"",
        tells_shards=True,
        coordinator_shards=node.coordinators.shard_count,
        guesses_shards=not quorum.has_stored_shards,
        shards=[
            FindQuorumResponse.Shard(
                number=number,
                term=status.term,
                voters=sorted(status.configuration.voters),
                current_voters=status.current_voters(),
            )
            for number, group in enumerate(quorum.shards)
            if (status := group.status()).members
        ],
    )


async def update_raft_voter(
    node: Node, context: RequestContext, request: UpdateRaftVoterRequest, version: int
) -> UpdateRaftVoterResponse:
    """Registers the address of a controller, whether it votes or not."""
    if not node.image.cluster_id:
        raise ControllerError(ErrorCode.NOT_CONTROLLER, "the cluster is not founded yet")
    _check_voter_key(node, request)
    row = ControllerRecord(node_id=request.voter_id, directory_id=request.voter_directory_id)
    row.listeners = [row.Listener(name=one.name, host=one.host, port=one.port) for one in request.listeners]
    try:
        for address in row.addresses.values():
            parse_address(
                "listeners", format_address(*address)
            )  # every controller stores it, and reads it again
    except ConfigError as error:
        raise ControllerError(ErrorCode.INVALID_REQUEST, str(error)) from None
    if not row.listeners:
        raise ControllerError(ErrorCode.INVALID_REQUEST, "the request names no listener")
    if await _is_taken(node, row):
        raise ControllerError(ErrorCode.DUPLICATE_VOTER, f"another running node has the id {row.node_id}")

    def register(image: MetadataImage) -> ControllerResult[UpdateRaftVoterResponse]:
        records: list[Record] = [] if image.controllers.get(row.node_id) == row else [row]
        if node.config.quorum_bootstrap_servers and not image.controllers:
            records.append(FeatureLevelRecord(name=KRAFT_VERSION, feature_level=1))
        return ControllerResult(records, UpdateRaftVoterResponse())

    return await node.controller.run(register)


async def unregister_controller(
    node: Node, context: RequestContext, request: UnregisterControllerRequest, version: int
) -> UnregisterControllerResponse:
    old, membership = request.controller_id, node.quorum.metadata.membership
    if old in membership.voters:
        raise ControllerError(ErrorCode.INVALID_REQUEST, f"node {old} is a voter: remove it first")
    if old not in node.image.controllers and old not in membership.learners:
        raise ControllerError(ErrorCode.CONTROLLER_ID_NOT_REGISTERED, f"controller {old} is not registered")
    removal = [ControllerRecord(node_id=old, is_removed=True)]
    await node.controller.run(
        lambda image: ControllerResult(removal if old in image.controllers else [], None)
    )
    assert node.quorum.voter_changes is not None
    await node.quorum.voter_changes.remove_learner(old)
    return UnregisterControllerResponse(error_message=None)


async def _is_taken(node: Node, row: ControllerRecord) -> bool:
    """Whether another running node has the id. One that is down may be replaced."""
    if row.node_id == node.node_id:
        return row.directory_id != node.quorum.directory_id
    address = node.quorum.address_of(row.node_id)
    if address is None:
        broker = node.broker(row.node_id)
        return broker is not None and not broker.fenced
    if address in row.addresses.values():
        return False
    try:
        answer = await node.quorum.connections.find_quorum(address)
    except OSError:
        return False
    return answer.node_id == row.node_id and answer.directory_id != row.directory_id


def _changeable(
    node: Node, request: AddRaftVoterRequest | RemoveRaftVoterRequest
) -> tuple[VoterChanges, frozenset[int]]:
    """Return the component that changes voters, and the current voters. Raises ControllerError if changes are off."""
    _check_voter_key(node, request)
    if node.quorum.voter_changes is None or not node.image.features.get(KRAFT_VERSION):
        message = f"voters cannot be changed without a controller listener, or while {KRAFT_VERSION} is 0"
        raise ControllerError(ErrorCode.UNSUPPORTED_VERSION, message)
    return node.quorum.voter_changes, node.quorum.metadata.status().configuration.voters


def _check_voter_key(
    node: Node, request: AddRaftVoterRequest | RemoveRaftVoterRequest | UpdateRaftVoterRequest
) -> None:
    if request.cluster_id not in (None, node.image.cluster_id):
        message = f"{request.cluster_id} is not the id of this cluster"
        raise ControllerError(ErrorCode.INCONSISTENT_CLUSTER_ID, message)
    if request.voter_id < 0 or request.voter_directory_id == ZERO_UUID:
        message = "the request lacks the id of the voter or of its directory"
        raise ControllerError(ErrorCode.INVALID_REQUEST, message)


def _listeners(node: Node, voter_id: int) -> list[tuple[str, str, int]]:
    if (row := node.image.controllers.get(voter_id)) is not None:
        return [(one.name, one.host, one.port) for one in row.listeners]
    name = next(iter(node.config.controller_listener_names), "CONTROLLER")
    address = node.quorum.peers.addresses.get(voter_id)
    return [] if address is None else [(name, *address)]
