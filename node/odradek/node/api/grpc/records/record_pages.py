"""Implements ReadRecords: checks the request and its token, and translates the page that `gateway/browse` reads."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from odradek.common.slices import Steps, in_order, run
from odradek.node.api.grpc.arguments import required
from odradek.node.api.grpc.methods import RESPONSE_COPIES, GrpcCall
from odradek.node.api.grpc.paging import PAGE_SIZE, PAGE_SIZE_MAX, foreign_token, opened, sealed
from odradek.node.api.grpc.records.log_service import FETCH_WAIT_MS_MAX, isolation_of, timestamp_of
from odradek.node.api.grpc.refusal import StatusError, error_of, invalid, refused
from odradek.node.calls.partition_requests import drained
from odradek.node.gateway.browse.bookmark import Bookmark, Place, topic_id_in
from odradek.node.gateway.browse.leaders import Leaders
from odradek.node.gateway.browse.matching import TEXT_LENGTH_MAX, Matcher
from odradek.node.gateway.browse.reader import PageReader, RecordPage
from odradek.node.gateway.browse.scan import PAGE_BYTES_MAX, Selection, TransactionFate
from odradek.node.metadata.image import TopicImage
from odradek.node.quotas.buckets import QuotaType
from odradek.node.requests.api import Operation, Resource
from odradek.node.runtime.memory_limit import SMALL_BYTES
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.timestamps import EARLIEST, LATEST
from odradek.v1 import record_service_pb2 as pb
from odradek.v1.record_pb2 import ISOLATION_LEVEL_READ_COMMITTED

FILTER_BYTES_MAX: Final = 1024 * 1024
_TOKEN_LENGTH_MAX: Final = 100
"""For each partition. A longer token is not decoded."""
_OUTCOMES: Final = {
    None: pb.RECORD_OUTCOME_UNSPECIFIED,
    TransactionFate.OPEN: pb.RECORD_OUTCOME_OPEN,
    TransactionFate.COMMITTED: pb.RECORD_OUTCOME_COMMITTED,
    TransactionFate.ABORTED: pb.RECORD_OUTCOME_ABORTED,
    TransactionFate.UNKNOWN: pb.RECORD_OUTCOME_UNKNOWN,
}
_WHY_UNREAD: Final = {
    ErrorCode.NETWORK_EXCEPTION: "the leader of the partition does not answer",
    ErrorCode.REQUEST_TIMED_OUT: "the records were not read and decoded in time",
    ErrorCode.CORRUPT_MESSAGE: "the next batch is damaged: begin at an offset beyond it",
    **dict.fromkeys(
        (
            ErrorCode.NOT_LEADER_OR_FOLLOWER,
            ErrorCode.FENCED_LEADER_EPOCH,
            ErrorCode.UNKNOWN_LEADER_EPOCH,
            ErrorCode.OFFSET_NOT_AVAILABLE,
        ),
        "the partition is getting another leader",
    ),
}


async def serve(call: GrpcCall, request: pb.ReadRecordsRequest) -> pb.ReadRecordsResponse:
    node, name, selection = call.node, required(request.topic, "topic"), _selection_of(request)
    # The leaders check again. This check is also for partitions without records, and hides whether the topic exists.
    if refusal := node.access.refusal(call.context, "FETCH", Operation.READ, Resource.TOPIC, name):
        raise refused(refusal.error, refusal.message, topic=name)

    def current() -> TopicImage | None:
        return node.image.topic(name) or node.internal_topics.topic(name)

    try:
        topic, bookmark = await run(_start_of(request, current()))
    except StatusError:  # the client may know of a change that has not reached this node
        await node.router.catch_up()
        topic, bookmark = await run(_start_of(request, current()))
    leaders = Leaders(
        node.router,
        node.node_id,
        call.context,
        topic,
        current,
        selection.is_committed,
        call.give_up_s,
        is_tiered=node.image.is_tiered(name),
    )
    selection = _with_decoder(call, selection)
    limit = min(request.limit or PAGE_SIZE, PAGE_SIZE_MAX)

    async def read(wait_ms: int) -> tuple[RecordPage, int]:
        """Return a page, and the memory that it needs until it is sent."""
        quota = _ScanQuota(call)
        reader, page_bytes = PageReader(leaders, node.memory, selection, limit, quota.charge), 0
        try:
            page = await reader.read(bookmark, node.wall_ms(), wait_ms / 1000)
            page_bytes = sum(record.size for _, record in page.records)
        finally:
            quota.charge(reader.fetched_bytes, page_bytes)
        return page, RESPONSE_COPIES * page_bytes

    page, size = await read(min(request.wait_ms, FETCH_WAIT_MS_MAX))
    call.claim.release()
    has_room = asyncio.Event()
    if size > SMALL_BYTES and not call.claim.reserve(size, "page of records", has_room.set):
        del page  # the pages that wait would fill the memory
        await has_room.wait()
        page, size = await read(0)
    call.claim.hold(size)
    return await run(_answer_of(request, page))


class _ScanQuota:
    """Charges the fetched bytes to the client's fetch quota, except those that `throttle` charges as the response."""

    def __init__(self, call: GrpcCall) -> None:
        self._call = call
        self._charged = 0

    def charge(self, fetched_bytes: int, page_bytes: int = PAGE_BYTES_MAX) -> bool:
        """Charge what is new of `fetched_bytes`, and return whether the client is within its quota."""
        more = max(0, fetched_bytes - page_bytes - self._charged)
        self._charged += more
        return not more or not self._call.node.quotas.charge(self._call.context, QuotaType.FETCH, more)


def _selection_of(request: pb.ReadRecordsRequest) -> Selection:
    for field in "limit", "wait_ms", "max_field_bytes":
        if getattr(request, field) < 0:
            raise invalid(f"{field} {getattr(request, field)}: must not be negative", field=field)
    asked, matcher = request.filter, None
    if len(asked.text) > TEXT_LENGTH_MAX:
        message = f"filter.text has {len(asked.text)} characters; at most {TEXT_LENGTH_MAX} are allowed"
        raise invalid(message, field="filter.text")
    if len(asked.key) + len(asked.header_key) + len(asked.header_value) > FILTER_BYTES_MAX:
        raise invalid(f"filter has more than {FILTER_BYTES_MAX} bytes", field="filter")
    if asked.ListFields():
        key = asked.key if asked.HasField("key") else None
        header_value = asked.header_value if asked.HasField("header_value") else None
        matcher = Matcher(
            key, asked.text, asked.header_key.encode(), header_value, key_may_be_json=asked.key_may_be_json
        )
    is_committed = bool(isolation_of(request.isolation_level))
    return Selection(
        request.backward, is_committed, request.include_markers, request.max_field_bytes, matcher
    )


def _with_decoder(call: GrpcCall, selection: Selection) -> Selection:
    """Let a search see what the console shows. That needs only a login, as reading a schema by its id does."""
    node = call.node
    if selection.matcher is None or not selection.matcher.reads_json_keys:
        return selection
    if not node.image.has_schemas or not node.registry_access.is_served:
        return selection
    from odradek.node.schemas.searching import search_decoder  # only a cluster with schemas loads this

    return selection._replace(decoder=search_decoder(node.schemas, call.give_up_s))


def _start_of(request: pb.ReadRecordsRequest, topic: TopicImage | None) -> Steps[tuple[TopicImage, Bookmark]]:
    """Return the topic, and where the request begins in each of its partitions."""
    name = request.topic
    if topic is None:
        raise refused(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"topic '{name}' does not exist", topic=name)
    count = len(topic.partitions)
    if len(request.partitions) > max(count, PAGE_SIZE_MAX):
        raise invalid(
            f"partitions has {len(request.partitions)} entries; topic '{name}' has {count} partitions"
        )
    partitions: Sequence[int] = (yield from in_order(set(request.partitions))) or range(count)
    for index in partitions[0], partitions[-1]:
        if not 0 <= index < count:
            message = f"topic '{name}' has no partition {index}: its partitions are 0 to {count - 1}"
            raise refused(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, message, topic=name)
    if request.page_token:
        # A partition that was added since has only records that are newer than the token.
        bookmark, missing = (yield from _bookmark_in(request, topic, partitions)), Place(0)
    else:
        bookmark, missing = (
            Bookmark(topic.topic_id, timestamp=LATEST if request.backward else EARLIEST),
            Place(),
        )
        if request.start.HasField("offset"):
            bookmark.offset, bookmark.timestamp = max(0, request.start.offset), EARLIEST
        elif request.start.WhichOneof("kind"):
            bookmark.timestamp = timestamp_of(request.start)
    bookmark.places |= dict.fromkeys(partitions[len(bookmark.places) :], missing)
    return topic, bookmark


def _bookmark_in(
    request: pb.ReadRecordsRequest, topic: TopicImage, partitions: Sequence[int]
) -> Steps[Bookmark]:
    if len(request.page_token) > _TOKEN_LENGTH_MAX * max(len(partitions), PAGE_SIZE_MAX):
        raise foreign_token()
    packed = opened(_scope_of(request, is_backward=request.backward), request.page_token)
    if len(topic_id := topic_id_in(packed)) == len(topic.topic_id) and topic_id != topic.topic_id:
        message = (
            f"topic '{topic.name}' was deleted and created again since page_token was made: begin without it"
        )
        raise refused(ErrorCode.UNKNOWN_TOPIC_ID, message, topic=topic.name)
    with suppress(ValueError):
        return (yield from Bookmark.unpack(packed, partitions))
    raise foreign_token()


def _scope_of(request: pb.ReadRecordsRequest, *, is_backward: bool) -> bytes:
    """Return the fields that must stay the same from page to page."""
    scope = pb.ReadRecordsRequest(
        topic=request.topic,
        partitions=sorted(set(request.partitions)),
        backward=is_backward,
        filter=request.filter,
        isolation_level=ISOLATION_LEVEL_READ_COMMITTED if isolation_of(request.isolation_level) else None,
        include_markers=request.include_markers,
    )
    return scope.SerializeToString()


def _answer_of(request: pb.ReadRecordsRequest, page: RecordPage) -> Steps[pb.ReadRecordsResponse]:
    ended, began = (yield from page.ended.pack()), (yield from page.began.pack())
    answer = pb.ReadRecordsResponse(
        next_page_token=sealed(_scope_of(request, is_backward=request.backward), ended),
        reverse_page_token=sealed(_scope_of(request, is_backward=not request.backward), began),
        remaining_offsets=min(page.remaining_offsets, 2**63 - 1),
        scanned_offsets=min(page.scanned_offsets, 2**63 - 1),
        scanned_bytes=page.scanned_bytes,
    )
    for index, error in page.unread:
        if error is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise refused(error, topic=request.topic)
        answer.unread.add(partition=index, error=error_of(error, _WHY_UNREAD.get(error)))
        yield
    for index, one in drained(page.records):
        marker = (
            pb.RECORD_KIND_COMMIT_MARKER
            if one.outcome is TransactionFate.COMMITTED
            else pb.RECORD_KIND_ABORT_MARKER
        )
        record = answer.records.add(
            partition=index,
            kind=marker if one.is_marker else pb.RECORD_KIND_DATA,
            key_bytes=one.key_bytes,
            value_bytes=one.value_bytes,
            is_cut=one.is_cut,
            producer_id=one.producer_id,
            transaction=_OUTCOMES[one.outcome],
        ).record
        record.offset, record.timestamp_ms = one.offset, one.timestamp
        if one.key is not None:
            record.key = one.key
        if one.value is not None:
            record.value = one.value
        for name, content in one.headers:
            record.headers.add(key=name.decode("utf-8", "replace"), value=content)
            yield
        yield
    return answer
