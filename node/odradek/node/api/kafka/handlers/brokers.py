"""Handles the requests of brokers to the active controller (registration, heartbeats, ...), and UnregisterBroker.

Brokers send them to the controller listener. Cordoned log directories (BrokerHeartbeat 2) are not implemented. The
previous broker epoch is ignored: instead, a broker lists the logs that may have lost records in `shortened_topics` and
`shortened_partitions`, tagged fields of Odradek.
"""

from __future__ import annotations

from itertools import chain, repeat

from odradek.common import slices
from odradek.common.slices import Steps, collect, release
from odradek.node.config.listeners import SECURITY_PROTOCOLS
from odradek.node.controller.brokers.brokers import BrokerHeartbeat, Registration
from odradek.node.controller.partitions.directories import (
    AssignReplicas,
    DirectoryAssignment,
    DirectoryOutcome,
)
from odradek.node.controller.partitions.isr import (
    AlterPartitions,
    IsrChange,
    IsrChangeMember,
    IsrChangeOutcome,
)
from odradek.node.metadata.image import BrokerImage, ListenerEndpoint
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.messages.cluster import UnregisterBrokerRequest, UnregisterBrokerResponse
from odradek.proto.kafka.messages.controller import (
    AllocateProducerIdsRequest,
    AllocateProducerIdsResponse,
    AlterPartitionRequest,
    AlterPartitionResponse,
    BrokerHeartbeatRequest,
    BrokerHeartbeatResponse,
    BrokerRegistrationRequest,
    BrokerRegistrationResponse,
)
from odradek.proto.kafka.messages.log_dirs import AssignReplicasToDirsRequest, AssignReplicasToDirsResponse


async def broker_registration(
    node: Node, context: RequestContext, request: BrokerRegistrationRequest, version: int
) -> BrokerRegistrationResponse:
    outcome = await node.controller.register_broker(_registration(request))
    return BrokerRegistrationResponse(
        error_code=outcome.error,
        broker_epoch=outcome.broker_epoch,
        coordinator_shards=node.coordinators.shard_count,
    )


async def broker_heartbeat(
    node: Node, context: RequestContext, request: BrokerHeartbeatRequest, version: int
) -> BrokerHeartbeatResponse:
    heartbeat = BrokerHeartbeat(
        broker_id=request.broker_id,
        broker_epoch=request.broker_epoch,
        metadata_offset=request.current_metadata_offset,
        want_fence=request.want_fence,
        want_shut_down=request.want_shut_down,
        offline_directories=request.offline_log_dirs,
        lease_ms=request.lease_ms,
        unwritable_directories=request.unwritable_log_dirs,
        slow_directories=request.slow_log_dirs,
        sync_ms=request.sync_ms,
        unreachable_nodes=request.unreachable_nodes,
        bound_clients=request.bound_clients,
        set_aside_id=request.set_aside_id,
    )
    outcome = await node.controller.heartbeat(heartbeat)
    if not outcome.error and node.feed.is_observed_by(request.broker_id):
        node.controller.on_broker_request(request.broker_id, request.broker_epoch, context.liveness)
    return BrokerHeartbeatResponse(
        error_code=outcome.error,
        is_caught_up=outcome.is_caught_up,
        is_fenced=outcome.is_fenced,
        should_shut_down=outcome.should_shut_down,
        set_aside_id=outcome.set_aside_id,
        set_aside_reason=outcome.set_aside_reason,
        others_sync_ms=outcome.others_sync_ms,
    )


async def alter_partition(
    node: Node, context: RequestContext, request: AlterPartitionRequest, version: int
) -> AlterPartitionResponse:
    proposals = await slices.run(
        collect(
            IsrChange(
                topic_id=topic.topic_id,
                partition=partition.partition_index,
                leader_epoch=partition.leader_epoch,
                partition_epoch=partition.partition_epoch,
                new_isr=_members(partition, version),
                leader_recovery_state=partition.leader_recovery_state,
            )
            for topic in request.topics
            for partition in topic.partitions
        )
    )
    asked = AlterPartitions(request.broker_id, request.broker_epoch, proposals)
    outcome = await node.controller.alter_partitions(asked)
    await slices.run(release(proposals))
    return AlterPartitionResponse(
        error_code=outcome.error, topics=await slices.run(_topics(outcome.outcomes))
    )


def _topics(outcomes: list[IsrChangeOutcome]) -> Steps[list[AlterPartitionResponse.TopicData]]:
    topics: dict[bytes, AlterPartitionResponse.TopicData] = {}
    for one in outcomes:
        yield
        topic = topics.setdefault(one.topic_id, AlterPartitionResponse.TopicData(topic_id=one.topic_id))
        topic.partitions.append(_partition(one))
    yield from release(outcomes)
    return list(topics.values())


async def allocate_producer_ids(
    node: Node, context: RequestContext, request: AllocateProducerIdsRequest, version: int
) -> AllocateProducerIdsResponse:
    block = await node.controller.allocate_producer_ids_for(request.broker_id, request.broker_epoch)
    return AllocateProducerIdsResponse(
        error_code=block.error, producer_id_start=block.first, producer_id_len=block.count
    )


async def assign_replicas_to_dirs(
    node: Node, context: RequestContext, request: AssignReplicasToDirsRequest, version: int
) -> AssignReplicasToDirsResponse:
    assignments = await slices.run(
        collect(
            DirectoryAssignment(directory.id, topic.topic_id, partition.partition_index)
            for directory in request.directories
            for topic in directory.topics
            for partition in topic.partitions
        )
    )
    asked = AssignReplicas(request.broker_id, request.broker_epoch, assignments, request.are_damaged)
    outcome = await node.controller.assign_replicas_to_dirs(asked)
    await slices.run(release(assignments))
    directories = await slices.run(_directories(outcome.outcomes))
    return AssignReplicasToDirsResponse(error_code=outcome.error, directories=directories)


async def unregister_broker(
    node: Node, context: RequestContext, request: UnregisterBrokerRequest, version: int
) -> UnregisterBrokerResponse:
    outcome = await node.controller.unregister_broker(request.broker_id)
    return UnregisterBrokerResponse(error_code=outcome.error, error_message=outcome.message)


def _registration(request: BrokerRegistrationRequest) -> Registration:
    endpoints = {
        listener.name: ListenerEndpoint(listener.host, listener.port, _protocol(listener.security_protocol))
        for listener in request.listeners
    }
    broker = BrokerImage(
        request.broker_id,
        epoch=-1,
        incarnation_id=request.incarnation_id,
        endpoints=endpoints,
        rack=request.rack,
        directories=tuple(request.log_dirs),
        coordinator_settings=tuple(request.coordinator_settings),
        first_process_id=request.first_process_id,
        has_http=request.has_http,
        default_replication_factor=request.default_replication_factor,
        sets_min_insync_replicas=request.sets_min_insync_replicas,
    )
    features = {
        feature.name: (feature.min_supported_version, feature.max_supported_version)
        for feature in request.features
    }
    partitions = chain(request.shortened_partitions, repeat(-1))  # -1 stands for all of a topic
    shortened = frozenset(zip(request.shortened_topics, partitions, strict=False))
    return Registration(broker, request.cluster_id, features, shortened)


def _protocol(number: int) -> str:
    known = 0 <= number < len(SECURITY_PROTOCOLS)
    return SECURITY_PROTOCOLS[number] if known else f"UNKNOWN_{number}"


def _members(partition: AlterPartitionRequest.PartitionData, version: int) -> list[IsrChangeMember]:
    if version < 3:
        return [IsrChangeMember(broker_id) for broker_id in partition.new_isr]
    return [
        IsrChangeMember(member.broker_id, member.broker_epoch) for member in partition.new_isr_with_epochs
    ]


def _partition(outcome: IsrChangeOutcome) -> AlterPartitionResponse.PartitionData:
    state = outcome.state
    if state is None:
        return AlterPartitionResponse.PartitionData(
            partition_index=outcome.partition, error_code=outcome.error
        )
    return AlterPartitionResponse.PartitionData(
        partition_index=outcome.partition,
        leader_id=state.leader,
        leader_epoch=state.leader_epoch,
        isr=list(state.isr),
        partition_epoch=state.partition_epoch,
    )


def _directories(outcomes: list[DirectoryOutcome]) -> Steps[list[AssignReplicasToDirsResponse.DirectoryData]]:
    grouped: dict[bytes, dict[bytes, list[AssignReplicasToDirsResponse.PartitionData]]] = {}
    for one in outcomes:
        yield
        partition = AssignReplicasToDirsResponse.PartitionData(
            partition_index=one.partition, error_code=one.error
        )
        grouped.setdefault(one.directory, {}).setdefault(one.topic_id, []).append(partition)
    yield from release(outcomes)
    directories = []
    for directory, by_id in grouped.items():
        topics = yield from collect(
            AssignReplicasToDirsResponse.TopicData(topic_id=topic_id, partitions=partitions)
            for topic_id, partitions in by_id.items()
        )
        directories.append(AssignReplicasToDirsResponse.DirectoryData(id=directory, topics=topics))
    return directories
