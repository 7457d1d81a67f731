"""Says why a node holds publishers back, which RabbitMQ calls an alarm. The reasons name no path."""

from __future__ import annotations

from typing import Final

from odradek.node.node import Node
from odradek.proto.kafka.messages.between_nodes import FindQuorumRequest

_WAIT_S: Final = 0.5
"""How long a check waits for another process. A probe of Kubernetes gives up after a second by default."""


def own_alarm(node: Node) -> str:
    """Return the alarm of this process, or "" if it has none."""
    if node.memory.used_bytes > node.memory.limit_bytes:
        return "the node has reached its memory limit, and blocks publishers"
    now_ms = node.monotonic_ms()
    if any(one.error is not None or one.unwritable_reason(now_ms) for one in node.log_dirs.dirs):
        return "a disk of this node is full, hangs or has failed"
    return ""


async def host_alarm(node: Node) -> str:
    """Return an alarm of any process that serves this host's AMQP clients. A silent process has none."""
    if alarm := own_alarm(node):
        return alarm
    answers = await node.router.ask_siblings(FindQuorumRequest(), _WAIT_S)
    conditions = [one.condition for one in answers.values() if one is not None]
    return next((one.alarm for one in conditions if one and one.alarm), "")
