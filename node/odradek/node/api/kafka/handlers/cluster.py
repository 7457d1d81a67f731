"""Handles ApiVersions, DescribeCluster, UpdateFeatures and RetireNode.

Source: KIP-511, KIP-584, KIP-1022, KIP-1242; Kafka 4.3 FeatureControlManager, compared.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping
from functools import cache
from typing import Final

from odradek.common.slices import Steps
from odradek.node.api.processes.counts import as_reported, read_gauges, report_counters
from odradek.node.cluster.addresses import BrokerAddress
from odradek.node.cluster.supported_features import ask_features
from odradek.node.controller.features import (
    KRAFT_VERSION,
    SUPPORTED,
    FeatureUpdate,
    UpgradeType,
    is_supported,
)
from odradek.node.controller.operations import ControllerError
from odradek.node.node import Node
from odradek.node.requests.api import Api, Owner, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import NoAnswerError
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from odradek.proto.kafka.messages.between_nodes import (
    ReportTrafficRequest,
    ReportTrafficResponse,
    RetireNodeRequest,
    RetireNodeResponse,
)
from odradek.proto.kafka.messages.cluster import (
    DescribeClusterRequest,
    DescribeClusterResponse,
    UpdateFeaturesRequest,
    UpdateFeaturesResponse,
)

_SOFTWARE: Final = re.compile(r"[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?")
_BROKERS: Final = 1
_CONTROLLERS: Final = 2
_ENDPOINT_TYPES: Final = {_BROKERS: "brokers", _CONTROLLERS: "controllers"}
_TELEMETRY: Final = (ApiKey.GET_TELEMETRY_SUBSCRIPTIONS, ApiKey.PUSH_TELEMETRY)
"""These APIs are advertised only if somebody wants metrics and the node can show them, as each librdkafka client
logs a line about them."""
_ALSO_ON_CONTROLLERS: Final = (
    ApiKey.API_VERSIONS,
    ApiKey.SASL_HANDSHAKE,
    ApiKey.SASL_AUTHENTICATE,
    ApiKey.DESCRIBE_CLUSTER,
    ApiKey.DESCRIBE_CONFIGS,
    ApiKey.DESCRIBE_ACLS,
    ApiKey.DESCRIBE_DELEGATION_TOKEN,
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS,
)


def is_served_by_controllers(api: Api) -> bool:
    """Whether a controller listener serves the API."""
    return api.owner is Owner.CONTROLLER or api.is_inter_broker or api.key in _ALSO_ON_CONTROLLERS


def api_versions(
    node: Node, context: RequestContext, request: ApiVersionsRequest, version: int
) -> ApiVersionsResponse:
    software = request.client_software_name, request.client_software_version
    if version >= 3 and not all(map(_SOFTWARE.fullmatch, software)):
        return ApiVersionsResponse(error_code=ErrorCode.INVALID_REQUEST)
    if (request.cluster_id is None) != (request.node_id == -1):
        return ApiVersionsResponse(error_code=ErrorCode.INVALID_REQUEST)
    if request.cluster_id is not None and _is_misdirected(node, context, request):
        return ApiVersionsResponse(error_code=ErrorCode.REBOOTSTRAP_REQUIRED)
    if version >= 3:
        node.client_metrics.note_software(context, *software)
    response = ApiVersionsResponse(finalized_features_epoch=node.image.applied_index)
    is_controller = context.listener in node.config.controller_listener_names
    table = tuple(node.router.apis.values())
    has_telemetry = bool(node.config.http_listener and node.client_metrics.subscriptions(node.image))
    response.api_keys = _advertised(table, is_controller, has_telemetry)
    response.supported_features = [
        response.SupportedFeatureKey(name=name, min_version=levels.lowest, max_version=levels.highest)
        for name, levels in sorted(SUPPORTED.items())
        if levels.lowest > 0 or version >= 4  # older clients reject a range from 0 (KAFKA-17011)
    ]
    response.finalized_features = [
        response.FinalizedFeatureKey(name=name, min_version_level=level, max_version_level=level)
        for name, level in sorted(node.image.features.items())
        if level > 0
    ]
    return response


def _is_misdirected(node: Node, context: RequestContext, request: ApiVersionsRequest) -> bool:
    """Whether the client meant another cluster or node. As in Kafka, only brokers check that, after the login."""
    if context.listener in node.config.controller_listener_names:
        return False
    if context.principal == "User:ANONYMOUS" and node.config.security_of(context.listener).uses_sasl:
        return False
    return (request.cluster_id, request.node_id) != (node.image.cluster_id, node.node_id)


@cache
def _advertised(
    table: tuple[Api, ...], is_controller: bool, has_telemetry: bool
) -> list[ApiVersionsResponse.ApiVersion]:
    return [
        ApiVersionsResponse.ApiVersion(
            api_key=api.key,
            # Older librdkafka silently stops compressing unless Produce 0 is listed (KAFKA-18659).
            min_version=0 if api.key is ApiKey.PRODUCE else api.min_version,
            # As in Kafka. Version 6 adds only two-phase commit, and is served to refuse that with an error.
            max_version=5 if api.key is ApiKey.INIT_PRODUCER_ID else api.max_version,
        )
        for api in sorted(table)
        if (is_served_by_controllers(api) if is_controller else not api.is_inter_broker)
        and api.key < ApiKey.OPEN_RAFT_STREAM  # this key and higher ones are Odradek's own
        and (has_telemetry or api.key not in _TELEMETRY)
    ]


def describe_cluster(
    node: Node, context: RequestContext, request: DescribeClusterRequest, version: int
) -> DescribeClusterResponse:
    served = _CONTROLLERS if context.listener in node.config.controller_listener_names else _BROKERS
    if request.endpoint_type not in _ENDPOINT_TYPES:
        message = f"endpoint type {request.endpoint_type} is unknown: 1 is brokers, 2 is controllers"
        return DescribeClusterResponse(error_code=ErrorCode.UNSUPPORTED_ENDPOINT_TYPE, error_message=message)
    if request.endpoint_type != served:
        # Version 0 has neither the field nor its error.
        error = ErrorCode.MISMATCHED_ENDPOINT_TYPE if version else ErrorCode.INVALID_REQUEST
        message = (
            f"this listener describes {_ENDPOINT_TYPES[served]}, not {_ENDPOINT_TYPES[request.endpoint_type]}"
        )
        return DescribeClusterResponse(error_code=error, error_message=message)
    if served == _CONTROLLERS:
        controller_id, brokers = _controllers(node, context)
    else:
        controller_id = node.cluster.controller_id(avoids_own_host=node.service_state.may_be_replaced())
        brokers = node.cluster.brokers(context, include_fenced=request.include_fenced_brokers)
    asks_operations = request.include_cluster_authorized_operations
    return DescribeClusterResponse(
        cluster_id=node.image.cluster_id,
        endpoint_type=served,
        controller_id=controller_id,
        brokers=[
            DescribeClusterResponse.DescribeClusterBroker(
                broker_id=broker.broker_id,
                host=broker.host,
                port=broker.port,
                rack=broker.rack,
                is_fenced=broker.fenced,
            )
            for broker in brokers
        ],
        cluster_authorized_operations=Resource.CLUSTER.authorized_operations(asks_operations),
    )


def _controllers(node: Node, context: RequestContext) -> tuple[int, list[BrokerAddress]]:
    """Return the id of the active controller, and the controllers' addresses on the client's listener."""
    quorum, active_id = node.quorum, node.controller.active_controller_id
    members = {*quorum.voters, *node.image.controllers}
    known = quorum.peers.addresses_at(context.listener, node.image.controllers)
    addresses = {node_id: address for node_id, address in known.items() if node_id in members}
    if context.listener in node.config.advertised_listeners or node.node_id not in addresses:
        addresses[node.node_id] = quorum.peers.own_addresses[context.listener]
    if active_id is not None and active_id not in addresses:
        active_id = node.node_id  # this node forwards requests to the active controller
    controllers = [BrokerAddress(node_id, *address, None) for node_id, address in sorted(addresses.items())]
    return -1 if active_id is None else active_id, controllers


async def update_features(
    node: Node, context: RequestContext, request: UpdateFeaturesRequest, version: int
) -> UpdateFeaturesResponse:
    """Change all of the features or none, and only to levels that every broker and controller supports."""
    updates = []
    for one in request.feature_updates:
        kind = UpgradeType.SAFE_DOWNGRADE if one.allow_downgrade else one.upgrade_type
        updates.append(FeatureUpdate(one.feature, one.max_version_level, kind))
    if len({update.name for update in updates}) != len(updates):
        raise ControllerError(ErrorCode.INVALID_REQUEST, "the request names a feature more than once")
    changed = {
        name: level
        for name, level, _ in updates
        if 0 < level != node.image.features.get(name, 0) and is_supported(SUPPORTED.get(name), level)
    }
    # Every release supports it, and a voter that is lost for good cannot be removed without it.
    changed.pop(KRAFT_VERSION, None)
    nodes = {*node.image.brokers, *node.image.controllers, *node.quorum.voters}
    others = sorted(nodes - {node.node_id}) if changed else []
    for reason in await asyncio.gather(*(_unsupported(node, other, changed) for other in others)):
        if reason is not None:
            raise ControllerError(ErrorCode.INVALID_UPDATE_VERSION, reason)
    outcome = await node.controller.update_features(
        updates, validate_only=request.validate_only, timeout_ms=request.timeout_ms
    )
    response = UpdateFeaturesResponse(error_code=outcome.error, error_message=outcome.message)
    if outcome.error is ErrorCode.NONE and version < 2:
        response.results = [
            response.UpdatableFeatureResult(feature=one.name, error_message=None) for one in updates
        ]
    return response


async def _unsupported(node: Node, node_id: int, wanted: Mapping[str, int]) -> str | None:
    """Ask a node whether it supports these feature levels. Returns the reason if it does not, else None."""
    who = f"{'Broker' if node_id in node.image.brokers else 'Controller'} {node_id}"
    try:
        supported = await ask_features(node.router, node_id)
    except NoAnswerError as error:
        advice = "start it, or unregister it"
        return f"{who} does not answer, and may run an earlier release: {advice} ({error})."
    for name, level in wanted.items():
        if not is_supported(levels := supported.get(name), level):
            only = "does not support it" if levels is None else f"supports only {levels[0]}-{levels[1]}"
            return (
                f"Invalid update version {level} for feature {name}. {who} {only}: upgrade all nodes first."
            )
    return None


async def retire_node(
    node: Node, context: RequestContext, request: RetireNodeRequest, version: int
) -> RetireNodeResponse:
    """Stop this node for good, with the other processes of its host, if the cluster no longer needs it."""
    is_current = await node.router.catch_up()
    image, own = node.image, {node.node_id, *node.config.process_ids}
    if request.node_id != node.node_id or node.config.host_id != node.node_id:
        reason = f"this is node {node.config.host_id}, not {request.node_id}"
    elif not is_current:
        reason = f"node {node.node_id} cannot get the current metadata"
    elif node.config.is_controller and (not node.quorum.groups or node.node_id in node.quorum.voters):
        reason = f"node {node.node_id} is a voter"
    elif not image.cluster_id or not own.isdisjoint(image.partition_counts.replicas):
        reason = f"node {node.node_id} has replicas"
    elif not all(map(image.is_cordoned, own & image.brokers.keys())):
        reason = f"node {node.node_id} is not cordoned, and could get replicas"
    else:
        node.retire()
        return RetireNodeResponse()
    return RetireNodeResponse(error_code=ErrorCode.INVALID_REQUEST, error_message=reason)


def report_traffic(
    node: Node, context: RequestContext, request: ReportTrafficRequest, version: int
) -> Steps[ReportTrafficResponse]:
    report = node.history.report(request.samples_after_ms)
    if request.wants_counts:
        report.gauges = list(as_reported(read_gauges(node)))
        report.counters = yield from report_counters(node)
    return report
