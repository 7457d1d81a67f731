"""Gives the queues of release 0.4.0 the grants of their declarers, which later queues get at their declaration."""

from __future__ import annotations

from contextlib import suppress
from copy import copy

from odradek.common import slices
from odradek.node.amqp.permissions import are_routes_guarded
from odradek.node.calls.call import CallPorts
from odradek.node.metadata.amqp_policies import names_dead_letter_exchange
from odradek.node.queues.catalog.catalog import QueueCatalog
from odradek.node.queues.errors import QueueError
from odradek.node.security.authorization.authorizer import WriteGrants
from odradek.proto.kafka.messages.between_nodes import TopologyChange


async def note_declarers(ports: CallPorts, queues: QueueCatalog) -> None:
    """Store what the declarer may write now in each queue that lacks that, unless the cluster is guarded."""
    if are_routes_guarded(ports) or not ports.access.is_enabled:
        return
    earlier = [
        queue
        for queue in ports.image().declared_queues.values()
        if names_dead_letter_exchange(queue.arguments) and not queue.declarer_allowed
    ]
    by_declarer: dict[tuple[str, str], WriteGrants] = {}
    for queue in earlier:
        declarer = queue.principal, queue.client_host
        if declarer not in by_declarer:
            by_declarer[declarer] = await slices.run(ports.access.authorizer.write_grants(*declarer))
    for queue in earlier:
        grants = by_declarer[queue.principal, queue.client_host]
        # Another node may have been first, or a client may have replaced the queue.
        if grants.allowed and ports.image().declared_queues.get(queue.key) is queue:
            noted = copy(queue)
            noted.declarer_allowed = grants.allowed
            noted.declarer_denied = grants.denied
            with suppress(QueueError):  # the node's next start tries again
                await queues.change(TopologyChange.SET_DECLARER, noted)
