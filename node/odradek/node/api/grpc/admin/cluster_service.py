"""Implements gRPC's ClusterService: nodes, the metadata quorum, reassignments, elections, disks, features, history."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Final
from weakref import WeakKeyDictionary

from odradek.common.addresses import format_address, split_address
from odradek.common.slices import Steps, collect, in_order, release, run
from odradek.common.version import VERSION
from odradek.node.api.grpc.admin.node_probes import probe_node
from odradek.node.api.grpc.admin.topic_service import is_allowed
from odradek.node.api.grpc.arguments import distinct_partitions, non_empty, one_of
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.paging import Paging
from odradek.node.api.grpc.refusal import check, error_of, invalid, refused
from odradek.node.calls.partition_requests import drained
from odradek.node.cluster.addresses import GRPC_LISTENER, GRPC_NODES_LISTENER
from odradek.node.config.listeners import HTTP_LISTENER, PRIVATE_BROKER_LISTENER
from odradek.node.controller.features import BOOTSTRAP_LEVELS, SUPPORTED, UpgradeType
from odradek.node.history.recorder import INTERVAL_MS
from odradek.node.metadata.data_levels import DATA_VERSION
from odradek.node.metadata.image import NO_LEADER, MetadataImage
from odradek.node.node import Node
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages import reassignment
from odradek.proto.kafka.messages.between_nodes import (
    FindQuorumResponse,
    RetireNodeRequest,
)
from odradek.proto.kafka.messages.cluster import (
    UnregisterBrokerRequest,
    UnregisterControllerRequest,
    UpdateFeaturesRequest,
)
from odradek.proto.kafka.messages.log_dirs import DescribeLogDirsRequest
from odradek.proto.kafka.messages.raft import (
    AddRaftVoterRequest,
    DescribeQuorumRequest,
    RemoveRaftVoterRequest,
)
from odradek.proto.kafka.schema import ZERO_UUID
from odradek.raft.core.status import CAUGHT_UP_MS
from odradek.raft.transport.peer_addresses import is_useless
from odradek.v1 import cluster_service_pb2 as pb

_ANY_DIRECTORY: Final = b"\xff" * 16
_NOT_FOR_CLIENTS: Final = (GRPC_NODES_LISTENER, PRIVATE_BROKER_LISTENER)
_ELECTION_S: Final = 4.0
"""How long a GetQuorum call with `ask_voters` waits for an active controller."""

_PartitionResult = (
    reassignment.AlterPartitionReassignmentsResponse.ReassignablePartitionResponse
    | reassignment.ElectLeadersResponse.PartitionResult
)


async def get_cluster(call: GrpcCall, request: pb.GetClusterRequest) -> pb.GetClusterResponse:
    answer = pb.GetClusterResponse() if request.identity_only else await run(_cluster(call))
    answer.cluster_id = call.node.image.cluster_id
    answer.answered_by = call.node.node_id
    answer.version = VERSION
    answer.forwards_to_leaders = True
    answer.why_out_of_service = call.node.service_state.why_out
    return answer


@dataclass
class _Census:
    """The numbers of topics, partitions and replicas in the metadata of one index."""

    applied_index: int
    leaders: Counter[int] = field(default_factory=Counter)
    replicas: Counter[int] = field(default_factory=Counter)
    topics: int = 0
    under_replicated: int = 0
    under_min_in_sync: int = 0


_whole_census: WeakKeyDictionary[Node, _Census] = WeakKeyDictionary()
"""The last count of all topics on each node: every open console asks for it again and again."""


def _census(call: GrpcCall, image: MetadataImage, *, sees_all: bool) -> Steps[_Census]:
    node, census = call.node, _Census(image.applied_index)
    if sees_all and (last := _whole_census.get(node)) and last.applied_index == image.applied_index:
        return last
    for name, topic in image.topics_by_name.items():
        if not (sees_all or is_allowed(call, Operation.DESCRIBE, name)):
            yield
            continue
        census.topics += 1
        min_in_sync = node.log_config(name).min_insync_replicas
        for partition_image in topic.partitions:
            census.leaders[partition_image.leader] += 1
            census.replicas.update(partition_image.replicas)
            census.under_replicated += len(partition_image.isr) < len(partition_image.replicas)
            census.under_min_in_sync += len(partition_image.isr) < partition_image.needed_in_sync(min_in_sync)
            yield
    if sees_all and node.image is image:
        _whole_census[node] = census
    return census


def _cluster(call: GrpcCall) -> Steps[pb.GetClusterResponse]:
    """Build a GetCluster response. Without Describe on the cluster, a client sees only its listener and its topics."""
    node, image = call.node, call.node.image
    sees_all = node.access.allows(call.context, Operation.DESCRIBE, Resource.CLUSTER)
    census = yield from _census(call, image, sees_all=sees_all)
    leaders, replicas = census.leaders, census.replicas
    controller_id = node.controller.active_controller_id
    answer = pb.GetClusterResponse(
        controller_id=-1 if controller_id is None else controller_id,
        topic_count=census.topics,
        partition_count=leaders.total(),
        leaderless_partition_count=leaders[NO_LEADER],
        under_replicated_partition_count=census.under_replicated,
        under_min_in_sync_partition_count=census.under_min_in_sync,
        time_ms=node.wall_ms(),
    )
    if http := node.http_access.address:
        advertised = 0 if call.is_internal else node.config.http_advertised_port
        answer.http_port = advertised or split_address(http)[1]
        answer.http_tls = node.config.security_of(HTTP_LISTENER).uses_tls
    hosts: dict[int, list[int]] = {}
    for node_id in sorted(image.brokers):
        hosts.setdefault(image.host_of(node_id), []).append(node_id)
    for node_id, broker in sorted(image.brokers.items()):
        one = answer.nodes.add(node_id=node_id, alive=not broker.fenced, rack=broker.rack)
        one.leader_count, one.replica_count = leaders[node_id], replicas[node_id]
        one.same_host_ids.extend(other for other in hosts[broker.host_id] if other != node_id)
        endpoints = dict(broker.endpoints)
        if internal := call.internal_endpoint(node_id):
            endpoints[GRPC_LISTENER] = internal
        for name, endpoint in sorted(endpoints.items()):
            if name not in _NOT_FOR_CLIENTS and (sees_all or name == call.context.listener):
                one.listeners.add(name=name, host=endpoint.host, port=endpoint.port)
    return answer


async def get_quorum(call: GrpcCall, request: pb.GetQuorumRequest) -> pb.GetQuorumResponse:
    asked = DescribeQuorumRequest()
    asked.topics = [asked.TopicData(topic_name="__cluster_metadata", partitions=[asked.PartitionData()])]
    if request.ask_voters:
        response = await call.node.router.send(call.context, asked, min(after(_ELECTION_S), call.give_up_s))
        if response.error_code in (ErrorCode.NOT_CONTROLLER, ErrorCode.REQUEST_TIMED_OUT):
            return await _without_leader(call)
    else:
        response = await call.send(asked)
    check(response.error_code)
    quorum = response.topics[0].partitions[0]
    # The leader reports its own time as its last fetch. The clock of this node may differ.
    now_ms = max(one.last_fetch_timestamp for one in quorum.current_voters)
    answer = pb.GetQuorumResponse(
        leader_id=quorum.leader_id, term=quorum.leader_epoch, commit_index=quorum.high_watermark - 1
    )
    for one in quorum.current_voters:
        was_caught_up = now_ms - one.last_caught_up_timestamp <= CAUGHT_UP_MS
        answer.voters.add(
            node_id=one.replica_id,
            log_end_index=one.log_end_offset - 1,
            last_heard_ms=-1 if one.last_fetch_timestamp < 0 else now_ms - one.last_fetch_timestamp,
            current=was_caught_up or one.log_end_offset >= quorum.high_watermark,
        )
    if request.ask_voters and len(answer.voters) > 1:
        await _ask_voters(call, [one.node_id for one in answer.voters], answer)
    return answer


async def _without_leader(call: GrpcCall) -> pb.GetQuorumResponse:
    """Describe a quorum that has no leader: the voters that this node knows, and which of them answer."""
    node = call.node
    _require_describe(call, "the quorum")
    voters = sorted((node.remote_quorum or node.quorum).voters)
    unheard = [pb.QuorumVoter(node_id=voter, log_end_index=-1, last_heard_ms=-1) for voter in voters]
    answer = pb.GetQuorumResponse(leader_id=-1, voters=unheard)
    await _ask_voters(call, voters, answer)
    return answer


def _require_describe(call: GrpcCall, what: str) -> None:
    if not call.node.access.allows(call.context, Operation.DESCRIBE, Resource.CLUSTER):
        raise refused(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, f"{what} needs Describe on the cluster")


async def _ask_voters(call: GrpcCall, voters: list[int], answer: pb.GetQuorumResponse) -> None:
    """Add the state of the coordinator shards to `answer`, by querying every voter.

    Only a shard's leader knows which voters have caught up. The client is already authorized, so the node asks as
    itself.
    """
    probes = await asyncio.gather(*(probe_node(call.node, voter) for voter in voters))
    responses = [probe.response for probe in probes]
    told = {voter: one for voter, one in zip(voters, responses) if not one.error_code and one.has_log}
    answer.unreachable_voters.extend(voter for voter in voters if voter not in told)
    for number in range(call.node.coordinators.shard_count):
        led = [(voter, one) for voter in told for one in told[voter].shards if one.number == number]
        if led:
            leader_id, shard = max(led, key=lambda claim: claim[1].term)
            answer.shards.add(
                shard=number, leader_id=leader_id, voters=shard.voters, current_voters=shard.current_voters
            )
        else:
            answer.shards.add(shard=number, leader_id=-1)


async def list_nodes(call: GrpcCall, request: pb.ListNodesRequest) -> pb.ListNodesResponse:
    _require_describe(call, "the list of nodes")
    node = call.node
    if not (request.own_only or node.service_state.why_out):  # without a controller it would only wait
        await node.router.catch_up()
    image, voters = node.image, (node.remote_quorum or node.quorum).voters
    addresses = {one.node_id: (one.host, one.port) for one in node.config.quorum_voters}
    ids = sorted({*image.brokers, *image.controllers, *voters, *addresses})
    if request.own_only:
        ids = [node.node_id]
    probes = dict(zip(ids, await asyncio.gather(*(probe_node(node, one) for one in ids))))
    responses = [probe.response for probe in probes.values()]
    # A node that is only a broker may count a former voter, which is still in its settings. The leader knows best.
    for one in sorted(responses, key=lambda one: one.leader_id == one.node_id):
        if one.has_log and one.voters:
            voters = frozenset(one.voters)
            addresses |= {other.node_id: (other.host, other.port) for other in one.controllers}
    _update_addresses(node, addresses)
    answer = pb.ListNodesResponse()
    for node_id in ids if request.own_only else sorted({*ids, *voters}):
        one, is_reachable = probes.get(node_id) or await probe_node(node, node_id)
        is_controller = node_id in voters or node_id in image.controllers or bool(one.controllers)
        if is_controller or node_id in image.brokers:
            answer.nodes.add(
                node_id=node_id,
                is_broker=node_id in image.brokers,
                is_controller=is_controller,
                is_voter=node_id in voters,
                reachable=is_reachable,
                version=one.release,
                cordoned=image.is_cordoned(node_id),
                controller_address=format_address(*addresses[node_id]) if node_id in addresses else "",
                listed_voters=one.listed_voters,
                founds_alone=one.founds_alone,
                condition=_condition_message(one.condition),
            )
    return answer


def _update_addresses(node: Node, addresses: dict[int, tuple[str, int]]) -> None:
    """Prefer what controllers have registered: a list of voters still has the old address of an id that was reused."""
    for row in node.image.controllers.values():
        registered = row.addresses.get(next(iter(node.config.controller_listener_names), ""))
        known = addresses.get(row.node_id)
        if registered and not (known and is_useless(registered[0], known[0])):
            addresses[row.node_id] = registered


def _condition_message(told: FindQuorumResponse.Condition | None) -> pb.NodeCondition | None:
    if told is None:
        return None
    return pb.NodeCondition(
        node_id=told.node_id,
        controller_id=told.controller_id,
        is_starting=told.is_starting,
        is_set_aside=told.is_set_aside,
        why_out_of_service=told.why_out_of_service,
        unreachable_peers=[
            pb.UnreachablePeer(node_id=one.node_id, address=one.address, reason=one.reason)
            for one in told.unreachable_peers
        ],
    )


async def add_voter(call: GrpcCall, request: pb.AddVoterRequest) -> pb.AddVoterResponse:
    config = call.node.config
    asked = AddRaftVoterRequest(
        cluster_id=None,
        timeout_ms=call.timeout_ms(),
        voter_id=request.node_id,
        voter_directory_id=await _directory_id(call, request.node_id),
    )
    asked.listeners = [
        asked.Listener(name=config.controller_listener_names[0], host=one.host, port=one.port)
        for one in config.quorum_voters
        if one.node_id == request.node_id
    ]
    response = await call.send(asked)
    check(response.error_code, response.error_message, node_id=str(request.node_id))
    return pb.AddVoterResponse()


async def remove_voter(call: GrpcCall, request: pb.RemoveVoterRequest) -> pb.RemoveVoterResponse:
    directory_id = await _directory_id(call, request.node_id)
    response = await call.send(
        RemoveRaftVoterRequest(cluster_id=None, voter_id=request.node_id, voter_directory_id=directory_id)
    )
    check(response.error_code, response.error_message, node_id=str(request.node_id))
    return pb.RemoveVoterResponse()


async def _directory_id(call: GrpcCall, node_id: int) -> bytes:
    """Return the directory id that Kafka's requests name a voter by. If the metadata has none, any will do."""
    await call.node.router.catch_up()
    known = call.node.image.directory_of(node_id)
    return _ANY_DIRECTORY if known == ZERO_UUID else known


async def retire_node(call: GrpcCall, request: pb.RetireNodeRequest) -> pb.RetireNodeResponse:
    response = await call.send_to(request.node_id, RetireNodeRequest(node_id=request.node_id))
    check(response.error_code, response.error_message, node_id=str(request.node_id))
    return pb.RetireNodeResponse()


async def unregister_controller(
    call: GrpcCall, request: pb.UnregisterControllerRequest
) -> pb.UnregisterControllerResponse:
    response = await call.send(UnregisterControllerRequest(controller_id=request.node_id))
    check(response.error_code, response.error_message, node_id=str(request.node_id))
    return pb.UnregisterControllerResponse()


async def list_reassignments(
    call: GrpcCall, request: pb.ListReassignmentsRequest
) -> pb.ListReassignmentsResponse:
    paging = Paging("reassignments", [], request.page_size, request.page_token)
    response = await call.send(reassignment.ListPartitionReassignmentsRequest(topics=None))
    check(response.error_code)
    partitions = (
        (topic.name, one.partition_index, one)
        for topic in drained(response.topics)
        for one in drained(topic.partitions)
    )
    page, token = await run(paging.take(partitions, lambda entry: entry[:2]))
    moves = (
        pb.Reassignment(
            topic=topic,
            partition=index,
            replicas=one.replicas,
            adding_replicas=one.adding_replicas,
            removing_replicas=one.removing_replicas,
        )
        for topic, index, one in page
    )
    return pb.ListReassignmentsResponse(reassignments=await run(collect(moves)), next_page_token=token)


async def alter_reassignments(
    call: GrpcCall, request: pb.AlterReassignmentsRequest
) -> pb.AlterReassignmentsResponse:
    non_empty(request.changes, "changes")
    partitions = await run(distinct_partitions(request.changes, "changes"))
    asked = reassignment.AlterPartitionReassignmentsRequest(
        timeout_ms=call.timeout_ms(), allow_replication_factor_change=not request.keep_replication_factor
    )

    def add_moves() -> Steps[None]:
        for one in request.changes:
            move = asked.ReassignablePartition(
                partition_index=one.partition, replicas=list(one.node_ids) or None
            )
            asked.topics.append(asked.ReassignableTopic(name=one.topic, partitions=[move]))
            yield

    await run(add_moves())
    response = await call.send(asked)
    check(response.error_code, response.error_message)
    await run(release(asked.topics))
    results = (
        (of.name, one.partition_index, one)
        for of in drained(response.responses)
        for one in drained(of.partitions)
    )
    answer = pb.AlterReassignmentsResponse()
    await run(_add_outcomes(answer.outcomes, partitions, results))
    return answer


async def elect_leaders(call: GrpcCall, request: pb.ElectLeadersRequest) -> pb.ElectLeadersResponse:
    one_of(request.type, dict(pb.ElectionType.items()), "type")
    partitions = await run(distinct_partitions(request.partitions, "partitions"))
    is_unclean = request.type == pb.ELECTION_TYPE_UNCLEAN
    asked = reassignment.ElectLeadersRequest(election_type=int(is_unclean), timeout_ms=call.timeout_ms())
    named = await run(
        collect(asked.TopicPartitions(topic=topic, partitions=[index]) for topic, index in partitions)
    )
    asked.topic_partitions = named or None
    response = await call.send(asked)
    topics = response.replica_election_results
    check(
        response.error_code, next((one.error_message for of in topics for one in of.partition_result), None)
    )
    await run(release(named))
    results = (
        (of.topic, one.partition_id, one) for of in drained(topics) for one in drained(of.partition_result)
    )
    answer = pb.ElectLeadersResponse()
    await run(_add_outcomes(answer.outcomes, partitions, results))
    return answer


async def list_features(call: GrpcCall, request: pb.ListFeaturesRequest) -> pb.ListFeaturesResponse:
    answer, levels = pb.ListFeaturesResponse(), call.node.image.features
    for name, known in sorted(SUPPORTED.items()):
        answer.features.add(
            name=name,
            level=levels.get(name),
            default_level=BOOTSTRAP_LEVELS.get(name),
            max_level=known.highest,
        )
    return answer


async def upgrade_features(call: GrpcCall, request: pb.UpgradeFeaturesRequest) -> pb.UpgradeFeaturesResponse:
    now = dict.fromkeys(SUPPORTED, 0) | dict(call.node.image.features)
    wanted = {} if request.levels else dict(BOOTSTRAP_LEVELS)
    for name, level in request.levels.items():
        if name not in SUPPORTED:
            raise invalid(f"there is no feature '{name[:100]}': known are {', '.join(sorted(SUPPORTED))}")
        highest = SUPPORTED[name].highest
        wanted[name] = level or highest
        # A data level includes the lower ones, so a script may name one of those.
        lowest = 1 if name == DATA_VERSION else now[name]
        if not lowest <= wanted[name] <= highest:
            raise invalid(
                f"{name} cannot be raised to {level}: its level is {now[name]}, and the highest {highest}"
            )
    asked = UpdateFeaturesRequest(timeout_ms=call.timeout_ms(), validate_only=request.validate_only)
    answer = pb.UpgradeFeaturesResponse()
    for name, level in sorted(wanted.items()):
        if level > now[name]:
            answer.upgrades.add(name=name, old_level=now[name], new_level=level)
            update = asked.FeatureUpdateKey(
                feature=name, max_version_level=level, upgrade_type=UpgradeType.UPGRADE
            )
            asked.feature_updates.append(update)
    response = await call.send(asked)
    check(response.error_code, response.error_message)
    return answer


async def unregister_node(call: GrpcCall, request: pb.UnregisterNodeRequest) -> pb.UnregisterNodeResponse:
    response = await call.send(UnregisterBrokerRequest(broker_id=request.node_id))
    check(response.error_code, response.error_message, node_id=str(request.node_id))
    return pb.UnregisterNodeResponse()


async def list_log_dirs(call: GrpcCall, request: pb.ListLogDirsRequest) -> pb.ListLogDirsResponse:
    node_id = request.node_id
    if node_id != call.node.node_id and node_id not in call.node.image.brokers:
        raise refused(ErrorCode.BROKER_ID_NOT_REGISTERED, f"there is no node {node_id}", node_id=str(node_id))
    asked = DescribeLogDirsRequest(topics=[] if request.omit_partitions else None)
    if request.topics and not request.omit_partitions:
        asked.topics = await run(_all_partitions(call, request.topics))
    response = await call.send_to(node_id, asked)
    check(response.error_code)
    answer = pb.ListLogDirsResponse()

    def describe() -> Steps[None]:
        for result in response.results:
            log_dir = answer.log_dirs.add(path=result.log_dir, error=error_of(result.error_code))
            log_dir.total_bytes, log_dir.usable_bytes = result.total_bytes, result.usable_bytes
            replicas = yield from in_order(
                (one.is_future_key, topic.name, one.partition_index, one.partition_size, one.offset_lag)
                for topic in drained(result.topics)
                for one in drained(topic.partitions)
            )
            for is_future, name, index, size, lag in drained(replicas):
                log_dir.partitions.add(
                    topic=name, partition=index, size_bytes=size, offset_lag=lag if is_future else None
                )
                yield

    await run(describe())
    return answer


def _all_partitions(
    call: GrpcCall, names: Iterable[str]
) -> Steps[list[DescribeLogDirsRequest.DescribableLogDirTopic]]:
    found = {}
    for name in names:
        if name not in found and (topic := call.node.image.topic(name)) is not None:
            indexes = list(range(len(topic.partitions)))
            found[name] = DescribeLogDirsRequest.DescribableLogDirTopic(topic=name, partitions=indexes)
        yield
    return list(found.values())


async def get_history(call: GrpcCall, request: pb.GetHistoryRequest) -> pb.GetHistoryResponse:
    _require_describe(call, "the history")
    samples = await call.node.history.samples(max(0, request.after_ms))
    if samples is None:
        raise refused(
            ErrorCode.POLICY_VIOLATION,
            "no running node keeps a history: one needs odradek.http.listener, and an odradek.http.api other than off",
        )
    answer = pb.GetHistoryResponse(interval_ms=INTERVAL_MS)

    def add_samples() -> Steps[None]:
        for sample in samples:
            values = {field.name: getattr(sample, field.name) for field in sample.FIELDS}
            answer.samples.add(**{name: value for name, value in values.items() if value >= 0})
            yield

    await run(add_samples())
    return answer


def _add_outcomes(
    outcomes: Any, order: list[tuple[str, int]], results: Iterable[tuple[str, int, _PartitionResult]]
) -> Steps[None]:
    """Add each partition's result to `outcomes`, in the request's order, or sorted if the request names none."""
    by_partition = {}
    for topic, index, result in results:
        by_partition[topic, index] = result
        yield
    for topic, index in drained(order or (yield from in_order(by_partition))):
        result = by_partition.pop((topic, index))
        outcomes.add(topic=topic, partition=index, error=error_of(result.error_code, result.error_message))
        yield
