"""Adapts an exported queue or policy that RabbitMQ would refuse, and finds the original again in an import. Pure.

Here classic and quorum queues take each other's flags and arguments, and policies take the keys for mirrored queues,
which RabbitMQ 4 has removed. Such an entry has what RabbitMQ accepts, and keeps the original in a field that RabbitMQ
ignores.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from odradek.node.amqp.json_forms import FormError, JsonObject

_ORIGINAL: Final = "odradek_"
_OF_MIRRORS: Final = "ha-"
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


def adapted_queue(entry: JsonObject) -> dict[str, Any]:
    original = entry["arguments"]
    adapted = {name: value for name, value in original.items() if not _means_nothing(name, value)}
    is_quorum = adapted.get(_QUEUE_TYPE) == "quorum"
    if is_quorum and (entry.get("auto_delete") or not entry.get("durable", True)):
        is_quorum = False
        adapted[_QUEUE_TYPE] = "classic"
    for name in _ONLY_FOR_CLASSIC if is_quorum else _ONLY_FOR_QUORUM:
        adapted.pop(name, None)
    return _with_adapted(entry, "arguments", adapted)


def adapted_policy(entry: JsonObject) -> dict[str, Any]:
    original = entry["definition"]
    adapted = {key: value for key, value in original.items() if not key.startswith(_OF_MIRRORS)}
    if adapted != original:
        # Like the keys of mirrors, this one keeps the policy from quorum queues. And no definition may be empty.
        adapted.setdefault("queue-mode", "default")
    return _with_adapted(entry, "definition", adapted)


def original_queue(entry: JsonObject) -> JsonObject:
    """Return an exported queue as it was before it was adapted for RabbitMQ. Raises FormError."""
    return _original(entry, "arguments", adapted_queue)


def original_policy(entry: JsonObject) -> JsonObject:
    """Return an exported policy as it was before it was adapted for RabbitMQ. Raises FormError."""
    return _original(entry, "definition", adapted_policy)


def _means_nothing(name: str, value: object) -> bool:
    return value is None or (value is False and name in _LENGTH_LIMITS)


def _with_adapted(entry: JsonObject, field: str, adapted: JsonObject) -> dict[str, Any]:
    if adapted == entry[field]:
        return dict(entry)
    return {**entry, field: adapted, _ORIGINAL + field: entry[field]}


def _original(entry: JsonObject, field: str, adapt: Callable[[JsonObject], JsonObject]) -> JsonObject:
    """Refuse an entry in which somebody has edited only one of the two fields."""
    kept = entry.get(_ORIGINAL + field)
    if kept is None:
        return entry
    original = {**entry, field: kept}
    if not isinstance(kept, Mapping) or adapt(original)[field] != entry.get(field):
        raise FormError(f"'{field}' does not match '{_ORIGINAL}{field}': change both, or remove the second")
    return original
