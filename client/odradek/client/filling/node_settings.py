"""Names the settings of nodes that differ between a source and a target, and that applications will notice.

No command changes them: most are in each node's file. `node/config/noticed` lists the settings.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.client.filling.settings import BROKER
from odradek.v1.backup_service_pb2 import ClusterSnapshot

ALLOW_EVERYONE: Final = "allow.everyone.if.no.acl.found"
HIDDEN: Final = "(hidden)"
"""Stands for a value that a broker has been given, and does not reveal."""


def differences(source_nodes: Sequence[Mapping[str, str]], target: ClusterSnapshot) -> list[str]:
    """Return a line for each setting in which a node of the source differs from the target."""
    lines = []
    for name, ours in sorted(target.node_settings.items()):
        theirs = sorted({one[name] for one in source_nodes if name in one})
        is_unused = name == ALLOW_EVERYONE and not target.has_authorizer
        if theirs and theirs != [ours] and not is_unused:
            at_source = " or ".join(one or "empty" for one in theirs)
            advice = _advice(name, theirs, target)
            lines.append(
                f"{name} is {at_source} at the source, and {ours or 'empty'} at the target: {advice}"
            )
    return lines


def differences_after_restore(source: ClusterSnapshot, target: ClusterSnapshot) -> list[str]:
    """Name the settings that still differ after a whole restore has brought the cluster-wide ones along."""
    brought = _set_at_runtime(source) - _set_at_runtime(target)
    left = {name: value for name, value in source.node_settings.items() if name not in brought}
    return differences([left], target)


def _set_at_runtime(snapshot: ClusterSnapshot) -> set[str]:
    return {name for one in snapshot.settings if one.resource_type == BROKER for name in one.values}


def _advice(name: str, values: Sequence[str], target: ClusterSnapshot) -> str:
    if len(values) > 1:
        return "the source's brokers differ, so choose one value for all nodes"
    (value,) = values
    if value == HIDDEN:
        return "copy it from the brokers' file to all nodes"
    if name == "default.replication.factor" and int(value) > target.host_count:
        return f"the target needs {value} machines before you set {name}={value} on all nodes"
    if name in _set_at_runtime(target):
        return f"to keep it, run `{shlex.join(['odradek', 'config', 'set', 'cluster', f'{name}={value}'])}`"
    return f"to keep it, set {name}={value} on all nodes"
