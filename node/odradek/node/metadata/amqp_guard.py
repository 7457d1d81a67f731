"""Keeps the ACLs and routes of release 0.4.0 from giving more access than they gave in that release. Pure.

There a publisher needed Write on each queue behind its exchange, and a dead letter the present permissions of its
declarer. `amqp/permissions` asks for less. So a cluster with both ACLs and *routes* (bindings, alternate exchanges or
dead-letter exchanges) from that release is *guarded*: exchanges route nothing until its operator has checked the routes
and has set `odradek.amqp.authorization=exchange`.

A guarded cluster has the value `queue`. Releases 0.5.0 and 0.6.0 store `exchange` when a cluster first has both, and
take a missing value for `queue`. So the first controller of a later release checks the cluster once, and leaves a note.
A new cluster begins with that note, and needs no value.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import chain
from typing import Final

from odradek.node.metadata.image import CLUSTER_NOTES, MetadataImage, ResourceType
from odradek.node.metadata.records import ConfigRecord, ControllerResult, Record
from odradek.node.metadata.tables import is_route

AMQP_AUTHORIZATION: Final = "odradek.amqp.authorization"
GUARDED: Final = "queue"
OPEN: Final = "exchange"
_UNSET: Final = "auto"
COMMAND: Final = f"odradek config set cluster {AMQP_AUTHORIZATION}={OPEN}"
REFUSAL: Final = (
    f"exchanges route nothing until an operator has checked their bindings and has run `{COMMAND}`"
)
_CHECKED: Final = "amqp.authorization"
"""The note of a cluster in which a missing value means `exchange` (data format 24)."""


def is_guarded(image: MetadataImage, setting: str) -> bool:
    """Whether messages must not take routes. `setting` is the node's value of `odradek.amqp.authorization`."""
    return setting == GUARDED or (setting == _UNSET and bool(image.acls) and not is_checked(image))


def is_checked(image: MetadataImage) -> bool:
    return _CHECKED in image.config(*CLUSTER_NOTES)


def note_of_check() -> ConfigRecord:
    return ConfigRecord.of(*CLUSTER_NOTES, {_CHECKED: "checked"})


def check_upgraded_cluster(image: MetadataImage, setting: str) -> ControllerResult[None]:
    """Leave the note, and store `queue` if the cluster must stay guarded."""
    if is_checked(image):
        return ControllerResult([], None)
    if is_guarded(image, setting) and has_routes(image):
        return ControllerResult([_guard(), note_of_check()], None)
    return ControllerResult([note_of_check()], None)


def guard_for_restore(image: MetadataImage, setting: str, restored: Iterable[Record]) -> list[Record]:
    """Return the record that guards a cluster with ACLs whose first routes come from a backup.

    A backup that needs no guard has the value `exchange`, which is restored before its routes."""
    if setting == _UNSET and image.acls and any(map(is_route, restored)) and not has_routes(image):
        return [_guard()]
    return []


def is_dropped_by(image: MetadataImage, changes: Mapping[str, str | None]) -> bool:
    """Whether changes of the cluster's settings would end the guard without `exchange`, perhaps by accident."""
    stored = image.config(ResourceType.BROKER, "").get(AMQP_AUTHORIZATION)
    return stored == GUARDED and changes.get(AMQP_AUTHORIZATION, OPEN) != OPEN


def has_routes(image: MetadataImage) -> bool:
    tables = image.amqp_bindings, image.amqp_policies, image.amqp_exchanges, image.declared_queues
    return any(map(is_route, chain.from_iterable(table.values() for table in tables)))


def _guard() -> ConfigRecord:
    return ConfigRecord.of(ResourceType.BROKER, "", {AMQP_AUTHORIZATION: GUARDED})
