"""Checks the sections of RabbitMQ that create nothing here: virtual hosts, parameters and global parameters."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from odradek.node.amqp.json_forms import text_of
from odradek.node.amqp.policies.keys import WITHOUT_EFFECT
from odradek.node.definitions.plan import UNCHANGED, EntryOutcome, EntryVerdict, FileEntry, blocking, skipped

_NO_FEDERATION: Final = "Odradek has no federation: connect the clients of both brokers to one cluster"
_BLOCKING_COMPONENTS: Final = {
    "shovel": "Odradek has no shovels: bind the destination, or run a program that moves the messages",
    "federation": _NO_FEDERATION,
    "federation-upstream": _NO_FEDERATION,
    "federation-upstream-set": _NO_FEDERATION,
    "operator_policy": "Odradek has no operator policies: move its keys into an ordinary policy",
}
_NO_LIMITS: Final = "virtual hosts have no limits here: see odradek.amqp.max.queues and `odradek quota`"


def default_queue_type(entry: FileEntry) -> str | None:
    """Return the type that a virtual host gives to queues without one, unless that is classic."""
    metadata = entry.fields.get("metadata")
    of_metadata = metadata.get("default_queue_type") if isinstance(metadata, Mapping) else None
    chosen = of_metadata or entry.fields.get("default_queue_type")
    return chosen if chosen in ("quorum", "stream") else None


async def check_vhost(entry: FileEntry) -> EntryVerdict:
    """Every virtual host exists."""
    text_of(entry.fields, "name")
    notes = []
    if queue_type := default_queue_type(entry):
        notes.append(f"its default queue type, {queue_type}, counts only for the queues of this file")
    if entry.fields.get("limits"):
        notes.append(_NO_LIMITS)
    return EntryVerdict(EntryOutcome.UNCHANGED, "; ".join(notes)) if notes else UNCHANGED


async def check_global_parameter(entry: FileEntry) -> EntryVerdict:
    return skipped("Odradek has no global parameters")


async def check_parameter(entry: FileEntry) -> EntryVerdict:
    component = text_of(entry.fields, "component")
    if component == "vhost-limits":
        return skipped(_NO_LIMITS)
    if component == "operator_policy" and _only_chooses_storage(entry.fields.get("value")):
        return skipped("this operator policy only chooses how RabbitMQ stores queues")
    unknown = f"Odradek has nothing like the component '{component}': remove the entry if you can do without"
    return blocking(_BLOCKING_COMPONENTS.get(component, unknown))


def _only_chooses_storage(policy: Any) -> bool:
    definition = policy.get("definition") if isinstance(policy, Mapping) else None
    return isinstance(definition, Mapping) and WITHOUT_EFFECT.issuperset(definition)
