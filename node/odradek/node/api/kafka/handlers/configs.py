"""Handles DescribeConfigs, AlterConfigs, IncrementalAlterConfigs and ListConfigResources.

Resources are topics, brokers, loggers, groups and client metrics subscriptions. A client describes and changes the
configs and the log levels of a broker through that broker.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Container, Iterable
from functools import lru_cache, partial
from typing import Final, cast

import google_crc32c

from odradek.common import native, slices
from odradek.common.slices import Steps, collect, in_order, release
from odradek.node.api.kafka.handlers import loggers
from odradek.node.api.kafka.handlers.certificates import check_stores
from odradek.node.calls.call import CallError, ClientCall
from odradek.node.cluster.progress import progress_report
from odradek.node.config.describe import (
    STORAGE_PROBLEMS,
    ConfigEntry,
    broker_entries,
    cluster_entries,
    group_entries,
    topic_entries,
)
from odradek.node.config.group_configs import CoordinatorSettings
from odradek.node.config.node_config import OFFSETS_PARTITIONS, SHARDS, ConfigSource, NodeConfig
from odradek.node.config.temporary_dirs import temporary_dirs
from odradek.node.controller.configs.configs import (
    AlterConfigOp,
    ConfigAlteration,
    ConfigOperation,
    ConfigOutcome,
)
from odradek.node.controller.configs.resource_definitions import client_metrics_definitions
from odradek.node.controller.topics.default_replicas import topic_defaults
from odradek.node.metadata.image import Configs, ResourceType, default_min_insync
from odradek.node.metadata.inherited_retention import chosen_configs
from odradek.node.metadata.topic_names import name_error
from odradek.node.node import Node
from odradek.node.queues.catalog.bindings import require_no_loss
from odradek.node.queues.dead_letters.permissions import require_dead_letter_topic
from odradek.node.queues.limits.permissions import with_limited_topics
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.security import findings
from odradek.node.security.aws_findings import attribute_findings
from odradek.proto import progress_notes
from odradek.proto.amqp.names import DEFINITIONS_REPORT
from odradek.proto.aws.names import TOPICS_REPORT
from odradek.proto.kafka.config_types import ConfigDefinition, ConfigType
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.configs import (
    AlterConfigsRequest,
    AlterConfigsResponse,
    DescribeConfigsRequest,
    DescribeConfigsResponse,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
    ListConfigResourcesRequest,
    ListConfigResourcesResponse,
)
from odradek.proto.kafka.schema import Message
from odradek.proto.queue_configs import BINDINGS, DEAD_LETTER_SUFFIX, DEAD_LETTER_TOPIC, RULES

SHARED_ENTRIES_MAX: Final = 256
_GROUPS_PER_TURN: Final = 64
_WHY_NOT_COMPILED: Final = "odradek.why.not.compiled"
"""The name by which `odradek doctor` asks why a node runs in pure Python. It is described only if asked for alone."""
_HTTP_ACCESS: Final = "odradek.http.access"
"""Likewise, it asks who may read and write at the HTTP listener."""

_CodeAndMessage = tuple[ErrorCode, str]

_Altered = AlterConfigsResponse | IncrementalAlterConfigsResponse
_Result = (
    AlterConfigsResponse.AlterConfigsResourceResponse
    | IncrementalAlterConfigsResponse.AlterConfigsResourceResponse
)


def describe_configs(
    node: Node, context: RequestContext, request: DescribeConfigsRequest, version: int
) -> Steps[DescribeConfigsResponse]:
    response = DescribeConfigsResponse()
    # Topics have most entries in common. Unshared, ten thousand topics would need a million objects.
    shared = lru_cache(SHARED_ENTRIES_MAX)(partial(_result, request))
    for resource in request.resources:
        yield
        kind = resource.resource_type
        name = resource.resource_name
        wanted = set(resource.configuration_keys or ())
        result = response.DescribeConfigsResult(resource_type=kind, resource_name=name, error_message=None)
        entries: list[ConfigEntry] | _CodeAndMessage
        if wanted == {findings.SETTING} and kind == ResourceType.BROKER and name:
            entries = _other_broker(node.node_id, name) or [(yield from _security_findings(node, context))]
        else:
            entries = _describe(node, kind, name, wanted)
        if isinstance(entries, tuple):
            result.error_code, result.error_message = entries
        else:
            result.configs = [shared(one) for one in entries if not wanted or one.name in wanted]
        response.results.append(result)
    return response


def _result(
    request: DescribeConfigsRequest, entry: ConfigEntry
) -> DescribeConfigsResponse.DescribeConfigsResourceResult:
    return DescribeConfigsResponse.DescribeConfigsResourceResult(
        name=entry.name,
        value=entry.value,
        read_only=entry.is_read_only,
        config_source=entry.source,
        is_sensitive=entry.is_sensitive,
        synonyms=[
            DescribeConfigsResponse.DescribeConfigsSynonym(name=name, value=value, source=source)
            for name, value, source in (entry.synonyms if request.include_synonyms else ())
        ],
        config_type=entry.type or 0,
        documentation=(entry.documentation or None) if request.include_documentation else None,
    )


def described_topic(
    overrides: Configs, config: NodeConfig, replica_count: int = 1, suffix: str = ""
) -> list[ConfigEntry]:
    """Describe a topic's configs. `suffix` is the result of `deciding_suffix`, so that topics share the result."""
    return _topic_entries(tuple(overrides.items()), config, default_min_insync(replica_count), suffix)


def deciding_suffix(topic: str) -> str:
    """Return the part of a topic's name on which its defaults depend."""
    return DEAD_LETTER_SUFFIX if topic.endswith(DEAD_LETTER_SUFFIX) else ""


@lru_cache(maxsize=16)
def _topic_entries(
    overrides: tuple[tuple[str, str], ...], config: NodeConfig, default_minimum: int, suffix: str
) -> list[ConfigEntry]:
    def fitted(entry: ConfigEntry) -> ConfigEntry:
        if entry.name != "min.insync.replicas" or entry.source is not ConfigSource.DEFAULT_CONFIG:
            return entry
        text = str(default_minimum)
        return entry._replace(value=text, synonyms=((entry.name, text, entry.source),))

    return list(map(fitted, topic_entries(dict(overrides), config, suffix)))


def _describe(node: Node, kind: int, name: str, wanted: set[str]) -> list[ConfigEntry] | _CodeAndMessage:
    config, own = node.node_config, node.image.config(kind, name)
    if kind == ResourceType.TOPIC:
        if wrong := name_error(name):
            return ErrorCode.INVALID_TOPIC_EXCEPTION, wrong
        if name in node.internal_topics.names():
            return described_topic({"cleanup.policy": "compact"}, config)
        if (topic := node.image.topic(name)) is None:
            return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no topic '{name}'"
        return described_topic(
            chosen_configs(node.image, name), config, topic.fewest_replicas(), deciding_suffix(name)
        )
    if kind == ResourceType.BROKER and name:
        return _other_broker(node.node_id, name) or _node_entries(node, wanted)
    if kind == ResourceType.BROKER:
        return [_progress(node)] if wanted == {progress_notes.REPORT} else cluster_entries(config)
    if kind == ResourceType.BROKER_LOGGER:
        return _other_broker(node.node_id, name) or loggers.entries()
    if kind not in (ResourceType.CLIENT_METRICS, ResourceType.GROUP):
        return ErrorCode.INVALID_REQUEST, f"resource type {kind} has no settings"
    if not name:
        return ErrorCode.INVALID_REQUEST, f"a {ResourceType(kind).name} resource needs a name"
    if kind == ResourceType.GROUP:
        return group_entries(own, CoordinatorSettings(config, node.image.coordinator_settings()))
    return [_client_metrics_entry(one, own) for one in client_metrics_definitions().values()]


def _node_entries(node: Node, wanted: set[str]) -> list[ConfigEntry]:
    """Describe the report that is asked for alone, or else the node's settings."""
    if wanted == {_WHY_NOT_COMPILED}:
        return [_report(_WHY_NOT_COMPILED, native.WHY_NOT_COMPILED)]
    if wanted == {STORAGE_PROBLEMS}:
        return [_storage_problems(node)]
    if wanted == {_HTTP_ACCESS}:
        return [_report(_HTTP_ACCESS, node.http_access.describe(node.registry_access))]
    if wanted == {DEFINITIONS_REPORT}:
        image = node.image
        count = len(image.amqp_exchanges) + len(image.amqp_bindings) + len(image.amqp_policies)
        return [_report(DEFINITIONS_REPORT, str(count))]
    if wanted == {TOPICS_REPORT}:
        return [_report(TOPICS_REPORT, str(len(node.image.sns_topics)))]
    return _broker_entries(node)


def _broker_entries(node: Node) -> list[ConfigEntry]:
    """Describe the node's settings. Those that the cluster decides get the value that is in effect."""
    of_shards = SHARDS, OFFSETS_PARTITIONS, "transaction.state.log.num.partitions"
    actual = dict.fromkeys(of_shards, str(node.coordinators.shard_count))
    actual["odradek.cluster.id"] = node.image.cluster_id
    actual["default.replication.factor"] = str(topic_defaults(node.image, node.config).plain_replicas)
    return [
        one._replace(value=actual[one.name]) if one.name in actual else one
        for one in broker_entries(node.node_config)
    ]


def _security_findings(node: Node, context: RequestContext) -> Steps[ConfigEntry]:
    may_describe = partial(node.access.allows, context, Operation.DESCRIBE, Resource.TOPIC)
    of_attributes = yield from attribute_findings(node.image, may_describe)
    found = [
        *findings.findings(node.node_config, node.certificates.loaded, node.wall_ms()),
        *findings.amqp_findings(node.node_config, node.image),
        *of_attributes,
    ]
    return _report(findings.SETTING, json.dumps([one._asdict() for one in found]))


def _storage_problems(node: Node) -> ConfigEntry:
    reasons = {one.path: one.unwritable_reason(node.monotonic_ms()) for one in node.log_dirs.dirs}
    wal = node.wal_writer
    own = node.broker(node.node_id)
    marked = () if own is None else own.unwritable
    problems = {
        "unwritable": {path: reason for path, reason in reasons.items() if reason},
        "unwritable_raft": {} if wal is None or wal.is_writable else {wal.path: wal.unwritable_reason},
        "slow": node.slow_disks.slow_ms(),
        "left_isrs": [path for path, directory_id in node.directory_ids.items() if directory_id in marked],
        "uncompacted": [log.name for log, retry_ms in node.log_dirs.schedule.compacted.items() if retry_ms],
        "deletion_error": "" if node.tiers is None else node.tiers.deletion.problem,
        "read_error": "" if node.tiers is None else node.tiers.read_problem,
        "temporary": temporary_dirs(node.config),
        "crc": google_crc32c.implementation,
    }
    return _report(STORAGE_PROBLEMS, json.dumps(problems))


def _progress(node: Node) -> ConfigEntry:
    return _report(progress_notes.REPORT, progress_report(node.image, node.wall_ms()).encode())


def _report(name: str, text: str) -> ConfigEntry:
    return ConfigEntry(name, text, ConfigSource.DEFAULT_CONFIG, True, False, (), ConfigType.STRING, "")


def _client_metrics_entry(definition: ConfigDefinition, own: Configs) -> ConfigEntry:
    name = definition.name
    synonyms = ((name, own[name], ConfigSource.DYNAMIC_CLIENT_METRICS_CONFIG),) if name in own else ()
    _, value, source = synonyms[0] if synonyms else (name, definition.default, ConfigSource.DEFAULT_CONFIG)
    return ConfigEntry(name, value, source, False, False, synonyms, definition.type, definition.documentation)


async def before_controller(
    node: Node, context: RequestContext, request: IncrementalAlterConfigsRequest
) -> Message | None:
    """Do the part of an IncrementalAlterConfigs that only this node can do. Returns None to let the request proceed."""
    return await loggers.split(node, context, request) or await check_stores(node, context, request)


async def alter_configs(
    node: Node,
    context: RequestContext,
    request: AlterConfigsRequest | IncrementalAlterConfigsRequest,
    version: int,
) -> _Altered:
    """Handle AlterConfigs, which replaces all configs of a resource, and IncrementalAlterConfigs, which edits some."""
    if loggers.is_about_loggers(request):
        return await slices.run(loggers.alter(node.node_id, context, request))
    asked_node = node.node_id if context.received_by is None else context.received_by
    replaces = isinstance(request, AlterConfigsRequest)
    response = AlterConfigsResponse() if replaces else IncrementalAlterConfigsResponse()
    alterations, results = await slices.run(_alterations(asked_node, context, request, response))
    guarded = (*RULES, DEAD_LETTER_TOPIC)
    if not context.is_node and await slices.run(_sets_any(alterations, ResourceType.GROUP, guarded)):
        alterations, results = await _without_refused(
            alterations, results, partial(_permitted, node, context)
        )
    if await slices.run(_sets_any(alterations, ResourceType.GROUP, (BINDINGS,))):
        check = partial(_lossless, ClientCall(node.call_ports, context, None), replaces=replaces)
        alterations, results = await _without_refused(alterations, results, check)
    alter = node.controller.alter_configs if replaces else node.controller.incremental_alter_configs
    outcomes = await alter(alterations, validate_only=request.validate_only)
    await slices.run(_fill_in(results, outcomes))
    await slices.run(release(alterations))
    return response


def _alterations(
    asked_node: int,
    context: RequestContext,
    request: AlterConfigsRequest | IncrementalAlterConfigsRequest,
    response: _Altered,
) -> Steps[tuple[list[ConfigAlteration], list[_Result]]]:
    """Return the changes for the controller, and their entries in the response. Refused resources get errors here."""
    alterations = []
    results = []
    answered = cast("list[_Result]", response.responses)  # each result is of the class that `response` has
    for resource in request.resources:
        yield
        result = response.AlterConfigsResourceResponse(
            resource_type=resource.resource_type, resource_name=resource.resource_name
        )
        answered.append(result)
        if refusal := _refusal(asked_node, resource.resource_type, resource.resource_name):
            result.error_code, result.error_message = refusal
            continue
        changes = [
            AlterConfigOp(
                one.name,
                getattr(one, "config_operation", ConfigOperation.SET),
                one.value,
                getattr(one, "only_missing", False),
                getattr(one, "only_key", "") if resource.resource_type == ResourceType.GROUP else "",
            )
            for one in resource.configs
        ]
        only_with = getattr(resource, "only_with", "")
        alterations.append(
            ConfigAlteration(
                resource.resource_type, resource.resource_name, changes, only_with, context.is_node
            )
        )
        results.append(result)
    return alterations, results


def _sets_any(alterations: list[ConfigAlteration], kind: ResourceType, names: Container[str]) -> Steps[bool]:
    """Whether a resource of this kind gets one of these configs."""
    for one in alterations:
        for change in one.changes if one.resource_type == kind else ():
            if change.name in names and change.operation != ConfigOperation.DELETE:
                return True
        yield
    return False


async def _permitted(node: Node, context: RequestContext, asked: ConfigAlteration) -> ConfigAlteration:
    """Refuse a change by which a group would affect another team's topic. Raises CallError."""
    await require_dead_letter_topic(node.call_ports, context, asked)
    return await with_limited_topics(node.call_ports, context, asked)


async def _lossless(call: ClientCall, asked: ConfigAlteration, *, replaces: bool) -> ConfigAlteration:
    await require_no_loss(call, asked, replaces=replaces)
    return asked


async def _without_refused(
    alterations: list[ConfigAlteration],
    results: list[_Result],
    check_group: Callable[[ConfigAlteration], Awaitable[ConfigAlteration]],
) -> tuple[list[ConfigAlteration], list[_Result]]:
    """Return the changes and their results, without the changes of groups for which `check_group` raises CallError."""
    allowed = []
    open_results = []
    pace = slices.Limiter(_GROUPS_PER_TURN)
    for asked, result in zip(alterations, results, strict=True):
        await pace.turn()
        try:
            allowed.append(await check_group(asked) if asked.resource_type == ResourceType.GROUP else asked)
            open_results.append(result)
        except CallError as refusal:
            result.error_code = refusal.error
            result.error_message = refusal.message
    return allowed, open_results


def _fill_in(results: list[_Result], outcomes: list[ConfigOutcome]) -> Steps[None]:
    for result, outcome in zip(results, outcomes, strict=True):
        result.error_code, result.error_message = outcome.error, outcome.message
        yield


def _refusal(asked: int, resource_type: int, name: str) -> _CodeAndMessage | None:
    """Refuse a change of loggers, or of another broker than `asked`, which received the request. Else return None."""
    if resource_type == ResourceType.BROKER and name:
        return _other_broker(asked, name)
    if resource_type == ResourceType.BROKER_LOGGER:
        return _other_broker(asked, name) or (
            ErrorCode.INVALID_REQUEST,
            "log levels are changed with IncrementalAlterConfigs, on the node itself",
        )
    return None


def _other_broker(asked: int, name: str) -> _CodeAndMessage | None:
    if name == str(asked):
        return None
    return (
        ErrorCode.INVALID_REQUEST,
        f"this is broker {asked}: send requests for broker '{name}' to that broker",
    )


def list_config_resources(
    node: Node, context: RequestContext, request: ListConfigResourcesRequest, version: int
) -> Steps[ListConfigResourcesResponse]:
    """List the resources that can have configs. Version 0 lists only client metrics subscriptions."""
    kinds: Iterable[int] = [ResourceType.CLIENT_METRICS] if version == 0 else request.resource_types
    response, image = ListConfigResourcesResponse(), node.image
    for kind in dict.fromkeys(kinds or ResourceType):
        if kind == ResourceType.TOPIC:
            names = yield from in_order(image.topics_by_name)
        elif kind in (ResourceType.BROKER, ResourceType.BROKER_LOGGER):
            names = [str(broker) for broker in sorted(image.brokers)]
        elif kind in tuple(ResourceType):
            names = yield from in_order(
                name for resource_type, name in image.configs if resource_type == kind
            )
        else:
            return ListConfigResourcesResponse(error_code=ErrorCode.UNSUPPORTED_VERSION)
        response.config_resources += yield from collect(
            response.ConfigResource(resource_name=name, resource_type=kind) for name in names
        )
    return response
