"""Checks the sections of RabbitMQ that create nothing here: parameters and global parameters."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from odradek.node.amqp.json_forms import text_of
from odradek.node.amqp.policies.keys import WITHOUT_EFFECT
from odradek.node.definitions.plan import EntryVerdict, FileEntry, blocking, skipped

_NO_FEDERATION: Final = "Odradek has no federation: connect the clients of both brokers to one cluster"
_BLOCKING_COMPONENTS: Final = {
    "shovel": "Odradek has no shovels: bind the destination, or run a program that moves the messages",
    "federation": _NO_FEDERATION,
    "federation-upstream": _NO_FEDERATION,
    "federation-upstream-set": _NO_FEDERATION,
    "operator_policy": "Odradek has no operator policies: move its keys into an ordinary policy",
}
NO_LIMITS: Final = "virtual hosts have no limits here: see odradek.amqp.max.queues and `odradek quota`"


async def check_global_parameter(entry: FileEntry) -> EntryVerdict:
    return skipped("Odradek has no global parameters")


async def check_parameter(entry: FileEntry) -> EntryVerdict:
    component = text_of(entry.fields, "component")
    if component == "vhost-limits":
        return skipped(NO_LIMITS)
    if component == "operator_policy" and _only_chooses_storage(entry.fields.get("value")):
        return skipped("this operator policy only chooses how RabbitMQ stores queues")
    unknown = f"Odradek has nothing like the component '{component}': remove the entry if you can do without"
    return blocking(_BLOCKING_COMPONENTS.get(component, unknown))


def _only_chooses_storage(policy: Any) -> bool:
    definition = policy.get("definition") if isinstance(policy, Mapping) else None
    return isinstance(definition, Mapping) and WITHOUT_EFFECT.issuperset(definition)
