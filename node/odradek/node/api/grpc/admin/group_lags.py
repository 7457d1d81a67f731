"""Answers ListGroupLags with the lag that `history/lag` computes.

The nodes report all their groups and topics to each other, so this module leaves out what the client may not describe.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import cache

from odradek.common.slices import Steps, collect, in_order, release, run
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.paging import PAGE_SIZE_MAX, Paging
from odradek.node.api.grpc.refusal import check, error_message, invalid, refused
from odradek.node.calls.leader_offsets import look_up_deadline_s
from odradek.node.gateway.admin.unread_records import (
    SearchResults,
    UnreadSearch,
    certain_search,
    find_unread,
    possible_search,
)
from odradek.node.history.lag import (
    HeldOffsets,
    LagSum,
    ReportedGroup,
    TopicProgress,
    all_topic_ids,
    ask_leaders_of,
    ask_nodes,
    progress_of,
    take_groups,
    topic_ids_of,
)
from odradek.node.metadata.image import MetadataImage
from odradek.node.requests.api import Operation, Resource
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import ReportOffsetsRequest, ReportOffsetsResponse
from odradek.proto.kafka.messages.offsets import OffsetFetchRequest
from odradek.v1 import group_service_pb2 as pb


async def list_lags(call: GrpcCall, request: pb.ListGroupLagsRequest) -> pb.ListGroupLagsResponse:
    _check(call, request)
    node, image, named = call.node, call.node.image, set(request.group_ids)
    paging = Paging("group lags", [request.topic, *sorted(named)], request.page_size, request.page_token)

    @cache
    def is_shown(topic_id: bytes) -> bool:
        topic = image.topics_by_id.get(topic_id)
        if topic is None or request.topic not in ("", topic.name):
            return False
        return node.access.allows(call.context, Operation.DESCRIBE, Resource.TOPIC, topic.name)

    def is_wanted(group: ReportedGroup) -> bool:
        return (
            (not named or group.group_id in named)
            and (not request.topic or any(map(is_shown, topic_ids_of(group))))
            and node.access.allows(call.context, Operation.DESCRIBE, Resource.GROUP, group.group_id)
        )

    answer = pb.ListGroupLagsResponse()
    groups = await _reported_groups(call, sorted(named), answer)
    page, answer.next_page_token = await run(paging.take(groups, lambda one: (one.group_id,), is_wanted))
    await run(release(groups))
    topic_ids = await run(collect(filter(is_shown, await run(all_topic_ids(page)))))
    held = await ask_leaders_of(node.router, image, topic_ids, image.brokers, look_up_deadline_s(call))
    topics = await run(_topics_of(page, image, held))
    found: SearchResults = {}
    if request.include_ages:
        deadline_s = look_up_deadline_s(call)
        found = await find_unread(node.router, call.context, image, _searches(topics), deadline_s)

    def describe() -> Steps[None]:
        now_ms = node.wall_ms()
        for group in page:
            message, total = answer.groups.add(group_id=group.group_id, member_count=group.members), LagSum()
            for progress in topics.pop(group.group_id):
                lag = yield from _add_topic(message, progress, request, found, now_ms)
                if not progress.is_abandoned:
                    total.add(lag)
            message.lag.CopyFrom(_lag_message(total))
            yield

    await run(describe())
    return answer


def _check(call: GrpcCall, request: pb.ListGroupLagsRequest) -> None:
    if len(request.group_ids) > PAGE_SIZE_MAX:
        raise invalid(f"group_ids has {len(request.group_ids)} names: at most {PAGE_SIZE_MAX} are allowed")
    if (request.include_ages or request.include_partitions) and not request.group_ids:
        raise invalid("group_ids is empty: include_ages and include_partitions need the names of the groups")
    if call.node.access.is_enabled and not call.node.access.can_decide(call.context):
        raise refused(ErrorCode.BROKER_NOT_AVAILABLE, "the node is loading its ACLs")
    for name in request.group_ids:
        if denial := call.node.access.refusal(
            call.context, "ListGroupLags", Operation.DESCRIBE, Resource.GROUP, name
        ):
            raise refused(*denial, group_id=name)
    if request.topic:
        call.require("ListGroupLags", Operation.DESCRIBE, request.topic)


async def _reported_groups(
    call: GrpcCall, names: list[str], answer: pb.ListGroupLagsResponse
) -> list[ReportedGroup]:
    """Ask the coordinators for these groups. Without names, ask for all, and note in `answer` if some are missing."""
    coordinators = call.node.coordinators
    leaders = coordinators.leaders()
    asked = map(coordinators.leader_of, names) if names else leaders
    request = ReportOffsetsRequest(omits_topics=True, group_ids=names)
    groups, unknown = take_groups(
        await ask_nodes(call.node.router, asked, request, look_up_deadline_s(call)), leaders
    )
    if unknown and not names:
        message = f"{len(unknown)} of {len(leaders)} coordinators do not answer"
        answer.errors.append(error_message(ErrorCode.COORDINATOR_NOT_AVAILABLE, message))
    return groups + [
        await _fetched(call, name) for name in names if coordinators.shard(name).index in unknown
    ]


async def _fetched(call: GrpcCall, group_id: str) -> ReportedGroup:
    """Get a group's commits with OffsetFetch, which waits for an election."""
    everything = OffsetFetchRequest.OffsetFetchRequestGroup(group_id=group_id, topics=None)
    (fetched,) = (await call.send(OffsetFetchRequest(groups=[everything]))).groups
    check(fetched.error_code, group_id=group_id)
    topics = (
        ReportOffsetsResponse.CommittedTopic(
            topic_id=topic.topic_id,
            partitions=[at.partition_index for at in one.partitions if at.committed_offset >= 0],
            offsets=[at.committed_offset for at in one.partitions if at.committed_offset >= 0],
        )
        for one in fetched.topics
        if (topic := call.node.image.topic(one.name))
    )
    return ReportedGroup(group_id=group_id, members=-1, topics=await run(collect(topics)))


def _topics_of(
    groups: Sequence[ReportedGroup], image: MetadataImage, held: Mapping[bytes, HeldOffsets]
) -> Steps[dict[str, list[TopicProgress]]]:
    topics = {}
    for group in groups:
        by_name = {one.topic.name: one for one in (yield from progress_of(group, image, held))}
        topics[group.group_id] = [by_name[name] for name in (yield from in_order(by_name))]
    return topics


def _searches(topics: Mapping[str, list[TopicProgress]]) -> Iterator[UnreadSearch | None]:
    for of_group in topics.values():
        for progress in of_group:
            for index in progress.held.partitions:
                yield possible_search(progress, index)
                yield certain_search(progress, index)


def _add_topic(
    group: pb.GroupLag,
    progress: TopicProgress,
    request: pb.ListGroupLagsRequest,
    found: SearchResults,
    now_ms: int,
) -> Steps[LagSum]:
    topic = group.topics.add(topic=progress.topic.name, is_abandoned=progress.is_abandoned)
    is_detailed = request.include_ages or request.include_partitions
    total = LagSum() if is_detailed else (yield from progress.lag())
    for index in range(len(progress.topic.partitions) if is_detailed else 0):
        lag, unread = progress.lag_in(index), progress.unread(index)
        if first := found.get(possible_search(progress, index)):
            lag.age_ms = first.age_ms(now_ms)
        if certain := found.get(certain_search(progress, index)):
            lag.certain_age_ms = certain.age_ms(now_ms)
        total.add(lag)
        if request.include_partitions:
            topic.partitions.add(
                partition=index,
                lag=_lag_message(lag),
                committed_offset=progress.commits.get(index),
                high_watermark=None if unread is None else unread.stop,
                first_unread_offset=first.offset if first and first.offset >= 0 else None,
            )
        yield
    topic.lag.CopyFrom(_lag_message(total))
    return total


def _lag_message(lag: LagSum) -> pb.Lag:
    return pb.Lag(
        records=lag.records,
        uncertain_records=lag.uncertain_records,
        unknown_partitions=lag.unknown_partitions,
        age_ms=lag.age_ms,
        certain_age_ms=lag.certain_age_ms,
    )
