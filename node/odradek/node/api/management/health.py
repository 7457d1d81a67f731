"""Handles the health checks. They change nothing, and their reasons name no path and no other node."""

from __future__ import annotations

from http import HTTPStatus

from odradek.node.api.management.answer import ShortAnswer
from odradek.node.api.management.call import ManagementCall
from odradek.node.api.management.vhosts import require_vhost
from odradek.node.api.processes.alarms import host_alarm
from odradek.node.node import Node


async def check_alarms(call: ManagementCall) -> ShortAnswer:
    """Fail if this node has an alarm, or if a disk of any live broker takes no writes."""
    if any(broker.unwritable for broker in call.node.image.live_brokers):
        return _verdict("a disk of a broker is full, hangs or is slow")
    return await check_local_alarms(call)


async def check_local_alarms(call: ManagementCall) -> ShortAnswer:
    return _verdict(_why_not_serving(call.node) or await host_alarm(call.node))


async def check_serving(call: ManagementCall) -> ShortAnswer:
    return _verdict(_why_not_serving(call.node))


async def check_aliveness(call: ManagementCall) -> ShortAnswer:
    """Like RabbitMQ since 4.1, this declares no queue and sends no message."""
    await require_vhost(call)
    return await check_serving(call)


def _why_not_serving(node: Node) -> str:
    if not node.config.is_broker:
        return "the quorum has no active controller" if node.controller.active_controller_id is None else ""
    is_unfenced = node.lease.is_alone or (node.lifecycle is not None and node.lifecycle.is_serving)
    if not is_unfenced or node.service_state.why_out:
        return "no active controller has confirmed this node's heartbeat"
    return ""


def _verdict(problem: str) -> ShortAnswer:
    if problem:
        return ShortAnswer({"status": "failed", "reason": problem}, HTTPStatus.SERVICE_UNAVAILABLE)
    return ShortAnswer({"status": "ok"})
