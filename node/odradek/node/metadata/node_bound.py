"""Names the connections and group members that live with their node, after that node's registration.

Every node can tell from the metadata that such a *node-bound* client has ended, and need not wait for a timeout. A node
closes these connections when it finds itself fenced. The ids begin with `amqp:`, which stored locks and owners have.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from odradek.node.metadata.image import MetadataImage

_ID: Final = re.compile(r"amqp:(\d{1,10}):(\d{1,19}):")
EXCLUSIVE: Final = ":exclusive"
"""Ends the member id of an exclusive consumer."""
REUSABLE: Final = ":reusable"
"""Ends the id of a member that may outlast its consumer (`queues/members/spares`)."""


def client_id_of(node_id: int, broker_epoch: int, number: int) -> str:
    return f"amqp:{node_id}:{broker_epoch}:{number}"


def is_node_bound(client_id: str) -> bool:
    return _ID.match(client_id) is not None


def node_of(client_id: str) -> int | None:
    found = _ID.match(client_id)
    return None if found is None else int(found[1])


def conflicting_members(consumer_id: str, member_ids: Iterable[str]) -> list[str]:
    """Return the members of a queue's group beside which a node-bound consumer must not run."""
    if consumer_id.endswith(EXCLUSIVE):
        return [one for one in member_ids if one != consumer_id]
    return [one for one in member_ids if one.endswith(EXCLUSIVE)]


def has_ended_with_node(image: MetadataImage, client_id: str) -> bool:
    """Whether an owner's or a member's id is of a node that is fenced, or has registered again."""
    if (found := _ID.match(client_id)) is None:
        return False
    broker, epoch = image.brokers.get(int(found[1])), int(found[2])
    if broker is None or broker.epoch < epoch:
        return epoch <= image.applied_index  # else this node has yet to hear of that registration
    return broker.fenced or broker.epoch > epoch
