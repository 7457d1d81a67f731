"""Adapts an exported queue that RabbitMQ would refuse, and finds the original again in an import. Pure.

Here classic and quorum queues take each other's flags and arguments. The entry of such a queue has what RabbitMQ
accepts, and keeps the original in a field that RabbitMQ ignores.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from odradek.node.amqp.json_forms import JsonObject

_ORIGINAL: Final = "odradek_arguments"
_QUEUE_TYPE: Final = "x-queue-type"
_ONLY_FOR_CLASSIC: Final = frozenset({"x-max-priority", "x-queue-mode", "x-queue-version"})
_ONLY_FOR_QUORUM: Final = frozenset(
    {
        "x-delivery-limit",
        "x-dead-letter-strategy",
        "x-quorum-initial-group-size",
        "x-quorum-target-group-size",
    }
)
_LENGTH_LIMITS: Final = ("x-max-length", "x-max-length-bytes")


def adapted_queue(entry: dict[str, Any]) -> dict[str, Any]:
    original = entry["arguments"]
    adapted = {name: value for name, value in original.items() if not _means_nothing(name, value)}
    is_quorum = adapted.get(_QUEUE_TYPE) == "quorum"
    if is_quorum and (entry["auto_delete"] or not entry["durable"]):
        is_quorum = False
        adapted[_QUEUE_TYPE] = "classic"
    for name in _ONLY_FOR_CLASSIC if is_quorum else _ONLY_FOR_QUORUM:
        adapted.pop(name, None)
    if adapted == original:
        return entry
    return entry | {"arguments": adapted, _ORIGINAL: original}


def _means_nothing(name: str, value: object) -> bool:
    return value is None or (value is False and name in _LENGTH_LIMITS)


def original_fields(fields: JsonObject) -> Mapping[str, Any]:
    if _ORIGINAL not in fields:
        return fields
    return {**fields, "arguments": fields[_ORIGINAL]}
