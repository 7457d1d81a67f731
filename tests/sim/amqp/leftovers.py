"""Finds what the nodes still have of temporary queues (A6).

It searches for their names: on the disks, in all tables of the metadata, and in the memory of each process, which has
the groups, the share state and the subscriptions.
"""

from __future__ import annotations

from dataclasses import fields

from tests.sim.amqp.applications import TEMPORARY_PREFIX
from tests.sim.cluster import Cluster
from tests.sim.month.memory import objects_of

from odradek.node.metadata.persistent_map import PersistentMap

_MARKS = (TEMPORARY_PREFIX, "amq.gen-")
_PARTS = {"AmqpService", "AmqpConnection", "QueueSubscription", "ShareService", "GroupShard", "ShareStates"}
"""The classes whose objects are searched, with all that they hold. The month (M4) searches whole nodes."""
_CACHES = {"MetadataImage", "ExchangeRouter", "Deadlines", "Timers"}
"""A part may keep the version of the metadata that it has last used, and a cancelled deadline until it is due."""


def _is_temporary(text: str) -> bool:
    return any(mark in text for mark in _MARKS)


def on_disks(cluster: Cluster) -> list[str]:
    return [f"{node}: {path}" for node in cluster.nodes for path in node.disk.files() if _is_temporary(path)]


def in_metadata(cluster: Cluster) -> list[str]:
    found = []
    for node in cluster.nodes:
        image = node.broker._node.controller.image
        for field in fields(image):
            table = getattr(image, field.name)
            keys = table if isinstance(table, PersistentMap | dict) else ()
            found += [f"{node}: {key} in {field.name}" for key in keys if _is_temporary(str(key))]
    return found


def in_memory(cluster: Cluster) -> list[str]:
    found = []
    for node in cluster.nodes:
        node.machine.loop.drop_ended_tasks()
        for one, holders in objects_of(node):
            if type(one) is not str or not _is_temporary(one):
                continue
            if not _PARTS.isdisjoint(holders) and _CACHES.isdisjoint(holders):
                found.append(f"{node}: {one[:60]!r} in {'.'.join(holders[-5:])}")
    return found
