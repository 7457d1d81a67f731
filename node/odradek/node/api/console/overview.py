"""Adds to the findings of `odradek doctor` what the Overview shows with them: a verdict, and links to pages."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

from odradek.v1.cluster_service_pb2 import GetClusterResponse

_NODES: Final = re.compile(r"(node \d+(?:, \d+)*)(.*)", re.DOTALL)
_FEW: Final = re.compile(r"(.*?)( and \d+ more|)")
_PAGE_OF_GROUP: Final = {"group": "groups", "lag": "groups", "queue": "queues"}
_ABOUT_TOPICS: Final = ("partition", "replication", "restore", "dead-letters", "tiers")


def verdict_of(cluster: GetClusterResponse, findings: Sequence[Mapping[str, Any]]) -> dict[str, str]:
    """Put the worst severity into a sentence.

    The cluster's counts matter too: findings may be some seconds old, and lack the topics that the user may not see."""
    severities = {one["severity"] for one in findings}
    failing = cluster.leaderless_partition_count + cluster.under_min_in_sync_partition_count
    if "critical" in severities or failing or cluster.controller_id < 0:
        return {"tone": "critical", "text": "A part of the cluster does not work"}
    if "warning" in severities or not all(node.alive for node in cluster.nodes):
        return {"tone": "warning", "text": "The cluster works, but needs attention"}
    if any(one["check"] == "unknown" for one in findings):
        return {"tone": "note", "text": "Not everything could be checked"}
    return {"tone": "good", "text": "The cluster is well"}


def links_of(check: str, subject: str, group_ids: Mapping[str, str]) -> dict[str, Any]:
    """Split a finding's subject into `links`, each a text and the path of its page, and the `rest` after them.

    `group_ids` has the ids of groups and queues by their printable form, which is that in a subject."""
    links, rest = [], subject
    if check in _PAGE_OF_GROUP:
        links, rest = [(subject, [_PAGE_OF_GROUP[check], group_ids.get(subject, subject)])], ""
    elif check in _ABOUT_TOPICS and (found := _FEW.fullmatch(subject)):
        links = [(one, ["topics", one.partition("/")[0], "partitions"]) for one in found[1].split(", ")]
        rest = found[2]
    elif check != "unknown" and (found := _NODES.fullmatch(subject)):
        links = [(one, ["nodes", one.removeprefix("node ")]) for one in found[1].split(", ")]
        rest = found[2]
    return {"links": links, "rest": rest.strip()}
