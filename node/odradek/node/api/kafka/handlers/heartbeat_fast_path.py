"""The lane of Heartbeat. A member repeats the same bytes for a whole generation, so they are decoded once."""

from __future__ import annotations

from struct import Struct

from odradek.node.api.kafka.handlers.groups import heartbeat_error
from odradek.node.api.kafka.replies import FastPath, Reply, SessionRoute
from odradek.node.groups.commands import MemberHeartbeat
from odradek.node.node import Node
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.classic_group import HeartbeatRequest

_KEPT_BYTES_MAX = 1024
# By version: size, correlation id and error. The zeros are the throttle time and counts of tagged fields.
_ANSWERS = [Struct(layout) for layout in (">iih", ">ii4xh", ">ii4xh", ">ii4xh", ">ii5xhx")]


def heartbeat_fast_path(node: Node, route: SessionRoute) -> FastPath:
    answer, access = _ANSWERS[route.version], node.access
    last: tuple[bytes, MemberHeartbeat] | None = None

    def take(frame: memoryview, correlation_id: int) -> Reply | None:
        nonlocal last
        if len(frame) > _KEPT_BYTES_MAX:
            return None
        body = frame[route.body_at :].tobytes()
        if last is None or body != last[0]:
            asked = decode(HeartbeatRequest, route.version, body)
            last = (
                body,
                MemberHeartbeat(
                    asked.group_id, asked.generation_id, asked.member_id, asked.group_instance_id
                ),
            )
        if access.is_enabled and not access.fast_path_allows(route.api, route.context, last[1].group_id):
            return None
        error = heartbeat_error(node, last[1])
        if error is ErrorCode.NOT_COORDINATOR:
            return None  # a broker may pass it on to a coordinator that is only a controller
        reply = Reply(route, correlation_id)
        reply.buffers = (answer.pack(answer.size - 4, correlation_id, error),)
        return reply

    return take
