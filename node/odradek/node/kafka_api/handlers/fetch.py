"""Fetch: the handler, and the lane, which packs small answers without messages. `app.fetch` has the rules of both.

Behaviour: incremental sessions (KIP-227), long poll until min_bytes, at least one whole batch (KIP-74).
Version notes: 7 adds sessions, 9 the leader epoch, 11 racks (KIP-392), 12 is flexible, 13 names topics by id,
15 moves the replica id, 16 tells who leads instead (KIP-951).
Not implemented: tiered offsets.
"""

from __future__ import annotations

from collections.abc import Sequence
from struct import Struct

from odradek.node.app.context import RequestContext
from odradek.node.app.fetch import Fetch
from odradek.node.app.fetch_reader import FIRST_WITH_RACK, FIRST_WITH_TOPIC_IDS, READ_COMMITTED
from odradek.node.kafka_api.leader_hints import add_leader_hint
from odradek.node.kafka_api.replies import Lane, Reply, SessionRoute
from odradek.node.runtime.deferred import Deferred
from odradek.node.services import Services
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest, FetchResponse
from odradek.proto.kafka.primitives import uvarint
from odradek.proto.kafka.schema import Buffer

_FIRST_FLEXIBLE = 12
_FIRST_WITH_LEADER_HINTS = 16
_LED_ELSEWHERE = frozenset((ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH))


def fetch(
    node: Services, context: RequestContext, request: FetchRequest, version: int
) -> Deferred[FetchResponse]:
    pending = _PendingFetch(node, context)
    if pending.start(node.fetch, request, version):
        pending.on_answer()
    return pending.response


class _PendingFetch(Fetch):
    def __init__(self, node: Services, context: RequestContext) -> None:
        self._node = node
        self._context = context
        self.response: Deferred[FetchResponse] = Deferred(self.abandon)

    def on_answer(self) -> None:
        self.response.resolve(_response(self._node, self._context, self))


def _response(node: Services, context: RequestContext, done: Fetch) -> FetchResponse:
    topics: list[FetchResponse.FetchableTopicResponse] = []
    response = FetchResponse(error_code=done.plan.error, session_id=done.plan.session_id, responses=topics)
    for read in done.reads:
        name, topic_id, index = read.asked.topic, read.asked.topic_id, read.asked.index
        if not topics or topics[-1].topic_id != topic_id or topics[-1].topic != name:
            topics.append(FetchResponse.FetchableTopicResponse(topic=name, topic_id=topic_id, partitions=[]))
        answer = FetchResponse.PartitionData(
            partition_index=index,
            error_code=read.error,
            high_watermark=read.high_watermark,
            last_stable_offset=read.last_stable_offset,
            log_start_offset=read.log_start_offset,
            aborted_transactions=[] if done.request.isolation_level == READ_COMMITTED else None,
            preferred_read_replica=read.preferred_read_replica,
            records=read.records,
        )
        topics[-1].partitions.append(answer)
        if read.diverging is not None:
            epoch, end_offset = read.diverging
            answer.diverging_epoch = FetchResponse.EpochEndOffset(epoch=epoch, end_offset=end_offset)
        if read.error in _LED_ELSEWHERE and done.version >= _FIRST_WITH_LEADER_HINTS:
            add_leader_hint(node, context, response, answer, node.topic_name(topic_id) or "", index)
    return response


# -- the lane

_COPIED_BYTES_MAX = 16 * 1024
"""Of a partition's records. The general encoder passes larger ones on without a copy."""
# Size, correlation id, session id, count of topics. The zeros between are throttle time and error.
_HEAD, _FLEXIBLE_HEAD = Struct(">ii6xii"), Struct(">ii7xiB")
# Index, three offsets, count of aborted transactions, preferred replica, and size of the records.
_PARTITION, _FLEXIBLE_PARTITION = Struct(">i2xqqqiii"), Struct(">i2xqqqBi")


def lane(node: Services, route: SessionRoute) -> Lane:
    def take(frame: memoryview, correlation_id: int) -> Reply:
        reply = _FetchReply(route, correlation_id)
        reply.node = node
        if reply.start(node.fetch, decode(FetchRequest, route.version, frame, route.body_at), route.version):
            reply.buffers = reply.encode()
        return reply

    return take


class _FetchReply(Fetch, Reply):
    node: Services

    def on_answer(self) -> None:
        self.route.complete(self)

    def encode(self) -> Sequence[Buffer] | None:
        packed = self._pack() if self.reads and self.version >= FIRST_WITH_RACK else None
        if packed is not None:
            return (packed,)
        self.outcome = _response(self.node, self.route.context, self)
        return super().encode()

    def _pack(self) -> bytearray | None:
        """The frame of an answer that has only offsets and few records, of one topic. None for any other."""
        reads, first = self.reads, self.reads[0].asked
        is_flexible = self.version >= _FIRST_FLEXIBLE
        aborted = 0 if self.request.isolation_level == READ_COMMITTED else -1
        head = _FLEXIBLE_HEAD if is_flexible else _HEAD
        out = bytearray(head.size)
        if self.version >= FIRST_WITH_TOPIC_IDS:
            out += first.topic_id
        else:
            name = first.topic.encode()
            out += uvarint(len(name) + 1) if is_flexible else len(name).to_bytes(2)
            out += name
        out += uvarint(len(reads) + 1) if is_flexible else len(reads).to_bytes(4)
        for read in reads:
            asked, size = read.asked, len(read.records)
            is_same_topic = asked.topic_id == first.topic_id and asked.topic == first.topic
            if read.end_offset < 0 or size > _COPIED_BYTES_MAX or not is_same_topic:
                return None
            high, stable, start = read.high_watermark, read.last_stable_offset, read.log_start_offset
            if is_flexible:
                out += _FLEXIBLE_PARTITION.pack(asked.index, high, stable, start, aborted + 1, -1)
                out += uvarint(size + 1)
                out += read.records
                out += b"\0"  # no tagged fields
            else:
                out += _PARTITION.pack(asked.index, high, stable, start, aborted, -1, size)
                out += read.records
        if is_flexible:
            out += b"\0\0"  # nor for the topic and the response
        head.pack_into(
            out, 0, len(out) - 4, self.correlation_id, self.plan.session_id, 2 if is_flexible else 1
        )
        return out
