"""Approves the subscriptions whose copies still depend on a user's permissions, while that user has them.

Subscribe checks a subscription and its queue. Two kinds have not had that check (`aws/permissions.why_no_copies`):
one that was made without an authorizer or by release 0.5.0, and one whose queue another user has created since. The
active controller approves those that pass before each change of ACLs. It also does so when it is elected, because a
later restart may change `super.users`. After that, an owner of the queue who may read the topic can stand in for a
user who has left. A subscription that has never passed stays stopped.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from copy import copy
from functools import partial
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.aws.permissions import why_creator_is_refused, why_subscriber_is_refused
from odradek.node.aws.sns.subscription_attributes import dead_letter_queue_of
from odradek.node.controller.controller import Controller
from odradek.node.controller.operations import ControllerError
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.records import ControllerResult, Record
from odradek.node.metadata.sns_tables import SnsSubscriptionRecord, pack, unpack
from odradek.node.security.authorization.access import Access
from odradek.proto.aws.names import queue_key

_ENTRY_BYTES: Final = 512 * 1024
"""About the most that one entry of the metadata log gets."""
_ROW_BYTES: Final = 1024
"""Stands for the fields of a row besides its attributes."""


async def approve_subscriptions(controller: Controller, access: Access) -> None:
    """Raises ControllerError."""
    assert access.is_enabled, "only ACLs can approve a subscription"
    for rows in await slices.run(_approvals(access)):
        await controller.run(partial(_unless_changed, rows))


async def approve_after_election(controller: Controller, access: Access) -> None:
    with suppress(ControllerError):  # the next active controller does it
        await approve_subscriptions(controller, access)


def _approvals(access: Access) -> Steps[list[list[SnsSubscriptionRecord]]]:
    """Return the next revisions of the rows that change, in parts that each fit an entry."""
    parts: list[list[SnsSubscriptionRecord]] = []
    room = 0
    for row in access.image().sns_subscriptions.values():
        approved = _approved(access, row)
        if approved != row:
            approved.revision += 1
            if room <= 0:
                parts.append([])
                room = _ENTRY_BYTES
            parts[-1].append(approved)
            room -= _ROW_BYTES + len(row.attributes)
        yield
    return parts


def _approved(access: Access, row: SnsSubscriptionRecord) -> SnsSubscriptionRecord:
    approved = copy(row)
    names = [row.queue]
    if dead_letter_queue := dead_letter_queue_of(unpack(row.attributes)):
        names.append(dead_letter_queue)
    if row.principal and not any(why_subscriber_is_refused(access, row, name) for name in names):
        approved.subscriber = row.principal
        approved.principal = ""
    creators = unpack(row.known_creators)
    for name in names:
        queue = access.image().declared_queues.get(queue_key(name))
        if queue is not None and queue.principal and not why_creator_is_refused(access, row, name):
            creators[name] = queue.principal
    approved.known_creators = pack(creators)
    return approved


def _unless_changed(rows: Sequence[SnsSubscriptionRecord], image: MetadataImage) -> ControllerResult[None]:
    """Leave out the rows that a client has changed or removed meanwhile."""
    records: list[Record] = []
    for row in rows:
        current = image.sns_subscriptions.get(row.key)
        if current is not None and current.revision == row.revision - 1:
            records.append(row)
    return ControllerResult(records, None)
