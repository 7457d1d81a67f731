"""Selects the replica that a consumer should read from, by its rack (KIP-392, Kafka's RackAwareReplicaSelector).

Among the in-sync replicas in the client's rack that hold the offset, the leader comes first, then the one with the
longest log. If there is none, the client stays with the leader.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple


class ReplicaView(NamedTuple):
    """The rack and the offsets of a live in-sync replica. `caught_up_ms` is when it was last at the log end."""

    broker_id: int
    rack: str | None
    log_start_offset: int
    log_end_offset: int
    caught_up_ms: int


def select(client_rack: str, leader: ReplicaView, followers: Iterable[ReplicaView], offset: int) -> int:
    """Return the id of the broker in the client's rack to read `offset` from, or else the leader's."""
    if leader.rack == client_rack:
        return leader.broker_id
    near = [
        view
        for view in followers
        if view.rack == client_rack and view.log_start_offset <= offset <= view.log_end_offset
    ]
    if not near:
        return leader.broker_id
    return max(near, key=lambda view: (view.log_end_offset, view.caught_up_ms)).broker_id
