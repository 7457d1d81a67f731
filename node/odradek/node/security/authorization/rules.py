"""Authorizes a request by the rule of its API. A rule is a sequence of the clauses in `check`.

An API whose row in `api/kafka/table` names the cluster needs no rule here. Any other API without one is refused.

Source: KafkaApis and ControllerApis of Kafka 4.4.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from itertools import chain
from typing import Any, Final, TypeVar

from odradek.common.slices import Steps, collect
from odradek.node.config.describe import STORAGE_PROBLEMS
from odradek.node.groups.streams.topology import topics_of
from odradek.node.metadata.image import ResourceType
from odradek.node.metadata.topic_names import INTERNAL_TOPIC_IDS
from odradek.node.requests.api import Api, Owner, Resource
from odradek.node.requests.api import Operation as Op
from odradek.node.requests.context import RequestContext
from odradek.node.security.authorization.access import Access, Denial
from odradek.node.security.authorization.check import (
    Check,
    Clause,
    afterwards,
    each,
    each_by_row,
    unless,
    whole,
)
from odradek.proto import progress_notes
from odradek.proto.kafka.api import ApiKey as Key
from odradek.proto.kafka.codec import decode, encode_to_bytes
from odradek.proto.kafka.error_responses import error_response_steps
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import ShareCounts
from odradek.proto.kafka.messages.classic_group import DescribeGroupsResponse
from odradek.proto.kafka.messages.cluster import DescribeClusterResponse
from odradek.proto.kafka.messages.configs import DescribeConfigsRequest
from odradek.proto.kafka.messages.consumer_group import (
    ConsumerGroupDescribeResponse,
    ConsumerGroupHeartbeatRequest,
)
from odradek.proto.kafka.messages.coordinator import FindCoordinatorRequest
from odradek.proto.kafka.messages.delegation_tokens import (
    CreateDelegationTokenRequest,
    DescribeDelegationTokenResponse,
)
from odradek.proto.kafka.messages.metadata import (
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
    MetadataRequest,
    MetadataResponse,
)
from odradek.proto.kafka.messages.offsets import OffsetFetchRequest, OffsetFetchResponse
from odradek.proto.kafka.messages.produce import ProduceRequest
from odradek.proto.kafka.messages.share import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
    ShareGroupDescribeResponse,
    ShareGroupHeartbeatRequest,
)
from odradek.proto.kafka.messages.streams import StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest
from odradek.proto.kafka.messages.topics import CreateTopicsResponse
from odradek.proto.kafka.messages.transactions import (
    AddPartitionsToTxnRequest,
    DescribeTransactionsResponse,
    InitProducerIdRequest,
    WriteTxnMarkersRequest,
)
from odradek.proto.kafka.record_batch import HEADER_SIZE, parse_header
from odradek.proto.kafka.schema import ZERO_UUID, Message, Request

TOPIC, GROUP, CLUSTER, TXN_ID, TOKEN, USER, _ = Resource
_ALSO_OF_NODES: Final = (Key.ADD_PARTITIONS_TO_TXN, Key.WRITE_TXN_MARKERS)
"""APIs of which some forms may be sent only by other nodes. That is checked even without an authorizer."""
_HIDDEN: Final = ErrorCode.TOPIC_AUTHORIZATION_FAILED

_ModernGroups = ConsumerGroupDescribeResponse | ShareGroupDescribeResponse | StreamsGroupDescribeResponse
_ModernGroupsT = TypeVar(
    "_ModernGroupsT", ConsumerGroupDescribeResponse, ShareGroupDescribeResponse, StreamsGroupDescribeResponse
)
_FetchedTopic = TypeVar(
    "_FetchedTopic",
    OffsetFetchResponse.OffsetFetchResponseTopics,
    OffsetFetchResponse.OffsetFetchResponseTopic,
)

Rule = tuple[Clause, ...]
OPEN: Final[Rule] = ()
_NODES: Final = whole(Op.CLUSTER_ACTION, CLUSTER)
_MEMBER: Final = whole(Op.READ, GROUP, "group_id")
_PRODUCER: Final = whole(Op.WRITE, TXN_ID, "transactional_id")


def authorize(
    access: Access, api: Api, context: RequestContext, request: Request[Message], version: int
) -> Steps[Check[Request[Message]]] | None:
    """Check a request against the rule of its API. None if there is nothing to check or to audit."""
    is_checked = access.is_enabled or api.is_inter_broker or api.key in _ALSO_OF_NODES
    if context.is_node or not (is_checked or "change" in access.audit.events):
        return None
    return _apply(rule_of(api) if is_checked else OPEN, Check(access, api, context, request, version))


def _apply(rule: Rule, check: Check[Any]) -> Steps[Check[Any]]:
    access, api, context = check.access, check.api, check.context
    if rule and access.is_enabled and not access.can_decide(context):
        # Clients treat an authorization error as fatal, but retry after these errors.
        error = ErrorCode.NOT_CONTROLLER if api.owner is Owner.CONTROLLER else ErrorCode.BROKER_NOT_AVAILABLE
        reason = "this node is loading its ACLs"
        if api.is_inter_broker:
            reason = f"until it has the ACLs it serves only super.users, which lacks {context.principal!r}"
        check.response = yield from error_response_steps(check.request, error, reason)
        return check
    for clause in rule:
        yield from clause(check)
        if check.response is not None:
            return check
    if (
        api.is_change
        and "change" in access.audit.events
        and not getattr(check.request, "are_numbered", False)
    ):
        check.amendments.append(partial(access.audit.changes, context, check.request))
    return check


def rule_of(api: Api) -> Rule:
    if api.key in _RULES:
        return _RULES[api.key]
    if api.resource is CLUSTER and api.operation is not None:
        return (whole(api.operation, CLUSTER),)
    refusal = Denial(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, f"no permission covers {api.key.name}")
    return (lambda check: check.refuse(refusal),)


def _may(operation: Op) -> Callable[[Check[Any]], bool]:
    return lambda check: check.allows(operation, CLUSTER)


def _is_node(check: Check[Any]) -> bool:
    return check.access.is_node(check.context)


# -- records and transactions


def _transactional_batches(check: Check[ProduceRequest]) -> Steps[None]:
    """Require Write on the transactional id if a Produce has a transactional batch. Without an id, the append fails."""
    for topic in () if check.request.transactional_id is None else check.request.topic_data:
        for one in topic.partition_data:
            records = one.records or b""
            if len(records) >= HEADER_SIZE and parse_header(records).is_transactional:
                return (yield from _PRODUCER(check))
            yield
        yield


def _init_producer_id(check: Check[InitProducerIdRequest]) -> Steps[None]:
    context = check.context
    if check.request.transactional_id is not None:
        yield from _PRODUCER(check)
    elif check.allows(Op.IDEMPOTENT_WRITE, CLUSTER) or not (
        yield from check.access.authorizer.may_write_any_topic(context.principal, context.client_host)
    ):
        yield from check.refuse(check.refusal(Op.IDEMPOTENT_WRITE, CLUSTER))


def _add_partitions(check: Check[AddPartitionsToTxnRequest]) -> Steps[None]:
    """Authorize AddPartitionsToTxn. Only nodes may send version 4 and up. Before, one denied topic fails all topics."""
    yield from (_NODES if check.version >= 4 else whole(Op.WRITE, TXN_ID, "v3_and_below_transactional_id"))(
        check
    )
    if check.response is not None:
        check.response.error_code = ErrorCode.CLUSTER_AUTHORIZATION_FAILED  # only from version 4 on
        return
    yield from each(Op.WRITE, TOPIC, "v3_and_below_topics", "results_by_topic_v3_and_below")(check)
    if check.is_refused:
        yield from check.refuse(Denial(ErrorCode.OPERATION_NOT_ATTEMPTED, ""))


def _write_markers(check: Check[WriteTxnMarkersRequest]) -> Steps[None]:
    """Authorize WriteTxnMarkers. Coordinators' markers must come from nodes; an admin's abort needs cluster Alter."""
    is_of_node = check.request.are_numbered or _is_node(check)
    return (_NODES if is_of_node else whole(Op.ALTER, CLUSTER))(check)


def _topics_of_transactions(check: Check[Any], response: DescribeTransactionsResponse) -> Steps[None]:
    for one in response.transaction_states:
        one.topics = yield from check.visible(one.topics, TOPIC, "topic")
        yield


def _listed(resource: Resource, field: str, name: str) -> Clause:
    def amend(check: Check[Any], response: Message) -> Steps[None]:
        setattr(response, field, (yield from check.visible(getattr(response, field), resource, name)))

    return afterwards(amend)


# -- groups


def _find_coordinator(check: Check[FindCoordinatorRequest]) -> Steps[None]:
    """Require Describe on each group or transactional id of a FindCoordinator. The handler rejects other key types."""
    resource = {0: GROUP, 1: TXN_ID}.get(check.request.key_type)
    if resource is not None and check.version < 4:
        yield from whole(Op.DESCRIBE, resource, "key")(check)
    elif resource is not None:
        yield from each(Op.DESCRIBE, resource, "coordinator_keys", "coordinators")(check)


def _operations_on_groups(check: Check[Any], response: DescribeGroupsResponse | _ModernGroups) -> Steps[None]:
    for one in response.groups:
        one.authorized_operations = check.authorized(one.authorized_operations, GROUP, one.group_id)
        yield


def _describes(names_of: Callable[[Any], Iterable[str]]) -> Clause:
    """Build a clause by which a heartbeat needs Describe on each topic that it names."""

    def clause(check: Check[Any]) -> Steps[None]:
        for name in names_of(check.request):
            if (refusal := check.refusal(Op.DESCRIBE, TOPIC, name)) is not None:
                return (yield from check.refuse(refusal._replace(message=f"{refusal.message}: {name}")))
            yield

    return clause


def _described_groups(names_of: Callable[[Any], Iterable[str]]) -> Rule:
    """Build the rule that shows a group with member epochs only to a client that may describe all its topics."""

    def hide(check: Check[Any], response: _ModernGroupsT) -> Steps[None]:
        for at, one in enumerate(response.groups):
            for name in names_of(one):
                if check.refusal(Op.DESCRIBE, TOPIC, name):
                    message = "The group has topics that the client is not authorized to describe."
                    response.groups[at] = type(one)(
                        group_id=one.group_id, error_code=_HIDDEN, error_message=message
                    )
                    break
                yield
            yield

    return (
        each(Op.DESCRIBE, GROUP, "group_ids", "groups"),
        afterwards(_operations_on_groups),
        afterwards(hide),
    )


def _subscribed_topics(request: ConsumerGroupHeartbeatRequest | ShareGroupHeartbeatRequest) -> Iterable[str]:
    return request.subscribed_topic_names or ()


def _assigned_topics(
    group: ConsumerGroupDescribeResponse.DescribedGroup | ShareGroupDescribeResponse.DescribedGroup,
) -> Iterable[str]:
    for member in group.members:
        for assignment in member.assignment, getattr(member, "target_assignment", member.assignment):
            yield from (topic.topic_name for topic in assignment.topic_partitions)


def _reads_share_topics(check: Check[Any]) -> Steps[None]:
    return check.split("topics", "responses", lambda one: check.refusal(Op.READ, TOPIC, one.topic_name))


def _visible_share_offsets(check: Check[DescribeShareGroupOffsetsRequest]) -> Steps[None]:
    """Require Describe on each topic of DescribeShareGroupOffsets. A list of all topics leaves the others out.

    With counts, one topic without a name stands for those, so that nobody takes the sum for that of the queue. The
    counts may have the key of a record, which needs Read."""
    listed = set(
        (yield from collect(one.group_id if one.topics is None else None for one in check.request.groups))
    )

    def amend(response: DescribeShareGroupOffsetsResponse) -> Steps[None]:
        for group in response.groups:
            topic_count = len(group.topics)
            if group.group_id in listed:
                group.topics = yield from check.visible(group.topics, TOPIC, "topic_name")
            for topic in group.topics:
                if check.refusal(Op.DESCRIBE, TOPIC, topic.topic_name):
                    topic.topic_id = ZERO_UUID
                    topic.partitions = yield from collect(
                        type(one)(partition_index=one.partition_index, start_offset=-1, error_code=_HIDDEN)
                        for one in topic.partitions
                    )
                elif check.request.include_counts and not check.allows(Op.READ, TOPIC, topic.topic_name):
                    yield from _hide_blocking_keys(topic.partitions)
                yield
            if check.request.include_counts and len(group.topics) < topic_count:
                group.topics.append(_hidden_share_topic(response))
            yield

    check.amendments.append(amend)


def _hidden_share_topic(
    response: DescribeShareGroupOffsetsResponse,
) -> DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseTopic:
    partition = response.DescribeShareGroupOffsetsResponsePartition(
        partition_index=-1,
        start_offset=-1,
        error_code=_HIDDEN,
        error_message="the queue has a topic that this user may not describe",
    )
    return response.DescribeShareGroupOffsetsResponseTopic(partitions=[partition])


def _hide_blocking_keys(
    partitions: list[DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponsePartition],
) -> Steps[None]:
    for partition in partitions:
        if partition.counts:
            counts = decode(ShareCounts, 0, partition.counts)
            counts.blocking_key = None
            partition.counts = encode_to_bytes(counts, 0)
        yield


def _topology_topics(
    message: StreamsGroupHeartbeatRequest | StreamsGroupDescribeResponse.DescribedGroup,
) -> Iterable[str]:
    return () if message.topology is None else topics_of(message.topology)


def _visible_moves(check: Check[Any], response: DescribeGroupsResponse) -> Steps[None]:
    for group in response.groups:
        for one in group.rebalances:
            if one.group_type != "streams":  # its moves name subtopologies
                one.moves = yield from check.visible(one.moves, TOPIC, "name")
        yield


def _offset_fetch(check: Check[OffsetFetchRequest]) -> Steps[None]:
    """Authorize OffsetFetch: groups in the request, and topics in the response, by their ids from version 10 on."""
    is_batched = check.version >= 8
    clause = (
        each(Op.DESCRIBE, GROUP, "groups", "groups") if is_batched else whole(Op.DESCRIBE, GROUP, "group_id")
    )
    yield from clause(check)
    request = check.request
    listed = set((yield from collect(one.group_id if one.topics is None else None for one in request.groups)))

    def checked(topics: list[_FetchedTopic], is_listing: bool) -> Steps[list[_FetchedTopic]]:
        kept = []
        for topic in topics:
            yield
            name: str | None = topic.name
            if check.version >= 10 and isinstance(topic, OffsetFetchResponse.OffsetFetchResponseTopics):
                # The coordinator may know an id that this node does not know yet.
                name = check.access.topic_name(None, topic.topic_id) or None
            if is_listing:
                if name is None or not check.allows(Op.DESCRIBE, TOPIC, name):
                    continue
            elif name is None or check.refusal(Op.DESCRIBE, TOPIC, name):
                error = ErrorCode.UNKNOWN_TOPIC_ID if name is None else _HIDDEN
                topic.partitions = yield from collect(
                    type(one)(partition_index=one.partition_index, committed_offset=-1, error_code=error)
                    for one in topic.partitions
                )
            kept.append(topic)
        return kept

    def amend(response: OffsetFetchResponse) -> Steps[None]:
        if not is_batched:
            response.topics = yield from checked(response.topics, request.topics is None)
            return
        for group in response.groups:
            group.topics = yield from checked(group.topics, group.group_id in listed)
            yield

    check.amendments.append(amend)


# -- topics and configs


def _metadata(check: Check[MetadataRequest]) -> Steps[None]:
    """Authorize Metadata: named topics before they can be auto-created; topic ids and full listings in the response."""
    request, access = check.request, check.access
    is_listing = request.topics is None or (check.version == 0 and not request.topics)
    creates = request.allow_auto_topic_creation and access.config.auto_create_topics_enable
    allowed, denied, hidden = [], {}, MetadataResponse.MetadataResponseTopic
    for one in request.topics or ():
        name = one.name if one.topic_id == ZERO_UUID else None
        is_new = creates and name not in INTERNAL_TOPIC_IDS and access.image().topic(name or "") is None
        if name is not None and (
            check.refusal(Op.DESCRIBE, TOPIC, name)
            or (is_new and access.creation_refusal(check.context, Key.METADATA.name, name))
        ):
            denied[name] = hidden(error_code=_HIDDEN, name=name)
        else:
            allowed.append(one)
        yield
    if denied:
        check.request = check.having("topics", allowed)

    def amend(response: MetadataResponse) -> Steps[None]:
        topics = []
        for one in response.topics if allowed or is_listing else ():  # in version 0, [] asks for all
            if not one.name or check.allows(Op.DESCRIBE, TOPIC, one.name):
                one.topic_authorized_operations = check.authorized(
                    one.topic_authorized_operations, TOPIC, one.name or ""
                )
                topics.append(one)
            elif not is_listing and check.refusal(Op.DESCRIBE, TOPIC, one.name):
                name = None if check.version >= 12 else one.name
                topics.append(hidden(error_code=_HIDDEN, name=name, topic_id=one.topic_id))
            yield
        response.topics = topics + list(denied.values())

    check.amendments.append(amend)


def _operations_on_cluster(
    check: Check[Any], response: MetadataResponse | DescribeClusterResponse
) -> Steps[None]:
    response.cluster_authorized_operations = check.authorized(response.cluster_authorized_operations, CLUSTER)
    yield from ()


def _topic_partitions(check: Check[DescribeTopicPartitionsRequest]) -> Steps[None]:
    """Authorize DescribeTopicPartitions. "All topics" becomes a list of the visible ones, so no cursor leaks names."""
    request = check.request
    is_listing = not request.topics
    if is_listing:
        names = chain(check.access.image().topics_by_name, INTERNAL_TOPIC_IDS)
        topics = yield from check.visible((request.TopicRequest(name=name) for name in names), TOPIC, "name")
        check.request = check.having("topics", topics)
        check.response = None if topics else DescribeTopicPartitionsResponse()
    else:
        yield from each(Op.DESCRIBE, TOPIC)(check)

    def amend(response: DescribeTopicPartitionsResponse) -> Steps[None]:
        if is_listing:  # a topic may have been deleted meanwhile
            response.topics = yield from collect(one for one in response.topics if not one.error_code)
        for one in response.topics:
            one.topic_authorized_operations = check.authorized(
                one.topic_authorized_operations, TOPIC, one.name or ""
            )
            yield

    check.amendments.append(amend)


def _create_topics(check: Check[Any]) -> Steps[None]:
    context, api = check.context, check.api.key.name
    return check.split("topics", "topics", lambda one: check.access.creation_refusal(context, api, one.name))


def _configs_of_new_topics(check: Check[Any], response: CreateTopicsResponse) -> Steps[None]:
    for one in response.topics:
        if not one.error_code and not check.allows(Op.DESCRIBE_CONFIGS, TOPIC, one.name):
            one.topic_config_error_code, one.configs = _HIDDEN, []
            one.num_partitions = one.replication_factor = -1
        yield


def _delete_topics(check: Check[Any]) -> Steps[None]:
    def refusal_of(one: Any) -> Denial | None:
        name = one if isinstance(one, str) else one.name
        if name is not None and not check.allows(Op.DESCRIBE, TOPIC, name):
            return check.refusal(Op.DELETE, TOPIC, name) or check.refusal(Op.DESCRIBE, TOPIC, name)
        if (
            name is not None
            and check.access.image().topic(name) is None
            and not check.allows(Op.DELETE, TOPIC, name)
        ):
            return Denial(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no topic '{name}'")
        return check.refusal_of(one, Op.DELETE, TOPIC)

    return check.split("topics" if check.version >= 6 else "topic_names", "responses", refusal_of)


def _configs(operation: Op, answered: str) -> Clause:
    """Build the clause for a config API. Topics and groups have their own ACLs; other resources use the cluster's."""
    named = {ResourceType.TOPIC: TOPIC, ResourceType.GROUP: GROUP}

    def clause(check: Check[Any]) -> Steps[None]:
        def refusal_of(one: Any) -> Denial | None:
            if one.resource_type in named:
                return check.refusal(operation, named[one.resource_type], one.resource_name)
            if (
                operation is Op.DESCRIBE_CONFIGS
                and _asks_for_report(one)
                and check.allows(Op.DESCRIBE, CLUSTER)
            ):
                return check.refusal(Op.DESCRIBE, CLUSTER)
            return check.refusal(operation, CLUSTER)

        return check.split("resources", answered, refusal_of)

    return clause


def _asks_for_report(resource: DescribeConfigsRequest.DescribeConfigsResource) -> bool:
    """Whether DescribeConfigs asks only for what metrics show too: a node's storage problems, or backups' progress."""
    report = STORAGE_PROBLEMS if resource.resource_name else progress_notes.REPORT
    return bool(resource.resource_type == ResourceType.BROKER and resource.configuration_keys == [report])


def _is_on_broker_listener(check: Check[Any]) -> bool:
    return check.context.listener not in check.access.config.controller_listener_names


# -- delegation tokens


def _create_token(check: Check[CreateDelegationTokenRequest]) -> Steps[None]:
    request = check.request
    owner = f"{request.owner_principal_type}:{request.owner_principal_name}"
    if request.owner_principal_name and owner != check.context.principal:
        yield from check.refuse(check.refusal(Op.CREATE_TOKENS, USER, owner))


def _visible_tokens(check: Check[Any], response: DescribeDelegationTokenResponse) -> Steps[None]:
    def is_visible(token: DescribeDelegationTokenResponse.DescribedDelegationToken) -> bool:
        owner = f"{token.principal_type}:{token.principal_name}"
        requester = f"{token.token_requester_principal_type}:{token.token_requester_principal_name}"
        renewers = (f"{one.principal_type}:{one.principal_name}" for one in token.renewers)
        return (
            check.context.principal in (owner, requester, *renewers)
            or check.allows(Op.DESCRIBE, TOKEN, token.token_id)
            or check.allows(Op.DESCRIBE_TOKENS, USER, owner)
        )

    marked = yield from collect(token if is_visible(token) else None for token in response.tokens)
    response.tokens = list(filter(None, marked))


_RULES: Final[dict[Key, Rule]] = {
    # Records
    Key.PRODUCE: (_transactional_batches, each_by_row("topic_data", "responses")),
    Key.FETCH: OPEN,  # `dataplane/fetch` asks at each read, because a session has partitions that no request names
    Key.LIST_OFFSETS: (
        unless(lambda check: not check.request.include_producers, _NODES),
        unless(lambda check: check.request.replica_id >= 0 and _is_node(check), each(Op.DESCRIBE, TOPIC)),
    ),
    Key.OFFSET_FOR_LEADER_EPOCH: (unless(_is_node, each(Op.DESCRIBE, TOPIC)),),
    Key.DELETE_RECORDS: (each(Op.DELETE, TOPIC),),
    Key.DESCRIBE_PRODUCERS: (each(Op.READ, TOPIC),),
    # `queues/leader/fetch` asks for each topic, because a session has partitions that no request names.
    Key.SHARE_FETCH: (_MEMBER,),
    Key.SHARE_ACKNOWLEDGE: (_MEMBER,),
    # Transactions
    Key.INIT_PRODUCER_ID: (_init_producer_id,),
    Key.ADD_PARTITIONS_TO_TXN: (_add_partitions,),
    Key.ADD_OFFSETS_TO_TXN: (_PRODUCER, _MEMBER),
    Key.TXN_OFFSET_COMMIT: (_PRODUCER, _MEMBER, each(Op.READ, TOPIC)),
    Key.END_TXN: (_PRODUCER,),
    Key.WRITE_TXN_MARKERS: (_write_markers,),
    Key.DESCRIBE_TRANSACTIONS: (
        afterwards(_topics_of_transactions),
        each(Op.DESCRIBE, TXN_ID, "transactional_ids", "transaction_states"),
    ),
    Key.LIST_TRANSACTIONS: (_listed(TXN_ID, "transaction_states", "transactional_id"),),
    # Groups
    Key.FIND_COORDINATOR: (_find_coordinator,),
    Key.JOIN_GROUP: (_MEMBER,),
    Key.SYNC_GROUP: (_MEMBER,),
    Key.HEARTBEAT: (_MEMBER,),
    Key.LEAVE_GROUP: (_MEMBER,),
    Key.CONSUMER_GROUP_HEARTBEAT: (_MEMBER, _describes(_subscribed_topics)),
    Key.CONSUMER_GROUP_DESCRIBE: _described_groups(_assigned_topics),
    Key.STREAMS_GROUP_HEARTBEAT: (_MEMBER, _describes(_topology_topics)),
    Key.STREAMS_GROUP_DESCRIBE: _described_groups(_topology_topics),
    Key.SHARE_GROUP_HEARTBEAT: (_MEMBER, _describes(_subscribed_topics)),
    Key.SHARE_GROUP_DESCRIBE: _described_groups(_assigned_topics),
    Key.DESCRIBE_SHARE_GROUP_OFFSETS: (_visible_share_offsets, each(Op.DESCRIBE, GROUP, "groups", "groups")),
    Key.ALTER_SHARE_GROUP_OFFSETS: (_MEMBER, _reads_share_topics),
    Key.DELETE_SHARE_GROUP_OFFSETS: (whole(Op.DELETE, GROUP, "group_id"), _reads_share_topics),
    Key.DESCRIBE_GROUPS: (
        each(Op.DESCRIBE, GROUP, "groups", "groups"),
        afterwards(_operations_on_groups),
        afterwards(_visible_moves),
    ),
    Key.LIST_GROUPS: (unless(_may(Op.DESCRIBE), _listed(GROUP, "groups", "group_id")),),
    Key.DELETE_GROUPS: (each(Op.DELETE, GROUP, "groups_names", "results"),),
    Key.OFFSET_COMMIT: (_MEMBER, each(Op.READ, TOPIC)),
    Key.OFFSET_FETCH: (_offset_fetch,),
    Key.OFFSET_DELETE: (whole(Op.DELETE, GROUP, "group_id"), each(Op.READ, TOPIC)),
    # Topics and configs
    Key.METADATA: (_metadata, afterwards(_operations_on_cluster)),
    Key.DESCRIBE_TOPIC_PARTITIONS: (_topic_partitions,),
    Key.CREATE_TOPICS: (_create_topics, afterwards(_configs_of_new_topics)),
    Key.DELETE_TOPICS: (unless(_may(Op.DELETE), _delete_topics),),
    Key.CREATE_PARTITIONS: (each(Op.ALTER, TOPIC, "topics", "results"),),
    Key.DESCRIBE_CONFIGS: (_configs(Op.DESCRIBE_CONFIGS, "results"),),
    Key.ALTER_CONFIGS: (_configs(Op.ALTER_CONFIGS, "responses"),),
    Key.INCREMENTAL_ALTER_CONFIGS: (_configs(Op.ALTER_CONFIGS, "responses"),),
    # The cluster
    Key.API_VERSIONS: OPEN,
    Key.DESCRIBE_CLUSTER: (
        unless(_is_on_broker_listener, whole(Op.ALTER, CLUSTER)),
        afterwards(_operations_on_cluster),
    ),
    Key.GET_TELEMETRY_SUBSCRIPTIONS: OPEN,
    Key.PUSH_TELEMETRY: OPEN,
    # Logins. Only the owner and the renewers of a token may renew and expire it.
    Key.SASL_HANDSHAKE: OPEN,
    Key.SASL_AUTHENTICATE: OPEN,
    Key.CREATE_DELEGATION_TOKEN: (_create_token,),
    Key.RENEW_DELEGATION_TOKEN: OPEN,
    Key.EXPIRE_DELEGATION_TOKEN: OPEN,
    Key.DESCRIBE_DELEGATION_TOKEN: (afterwards(_visible_tokens),),
}
