"""Tracks the brokers to which this node has just lost a connection, so that clients learn of a failover in one request.

Clients see a killed broker's connections break when the other nodes do. They ask for metadata at once, before the
controller has fenced it. A client that is told the dead leader waits long before it asks again: librdkafka for a
second, franz-go for five. So Metadata and FindCoordinator hold such a response until the broker is replaced.

Only clients on Kafka connections are treated so: nodes and gRPC clients retry soon by themselves. Nothing here decides
who leads. A held response is built anew from the metadata, and at worst it comes later.

The dead broker stays in the list of brokers for a while. librdkafka loses a second if one response both moves a
partition and drops its old leader.

Limits: later requests on the client's connection wait behind a held response. The kernel closes a killed process's
sockets one by one, so on a busy machine a client may ask before this node's own connection has broken.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from odradek.node.metadata.image import MetadataImage
from odradek.node.net.peer import Peers
from odradek.node.requests.context import RequestContext
from odradek.node.requests.coordinator_proxy import proxy_of

HOLD_S: Final = 1.0
"""How long after the break responses are held at most. Later requests of the same connection wait behind them."""
LISTED_S: Final = 9.0
"""How long a lost broker stays in the list of brokers: as long as in Kafka, which waits for its session to end."""
_CHECK_S: Final = 0.005
"""One timer checks for all held responses, because Raft has no event for a follower that hears of a new leader."""

Waits = dict[int, asyncio.Future[None]]
"""For each lost broker, a future that is done when the broker is replaced, or after `HOLD_S`."""


class LostBrokers:
    """The brokers that this node has lost a connection to. `shard_leaders` returns the leaders of the coordinators."""

    def __init__(
        self,
        image: Callable[[], MetadataImage],
        shard_leaders: Callable[[], list[int | None]],
        peers: Peers,
    ) -> None:
        self._image = image
        self._shard_leaders = shard_leaders
        self._peers = peers
        self._loop = asyncio.get_running_loop()
        self._lost: dict[int, tuple[int, float]] = {}
        """For each broker, its epoch and the time of the last failed connection before it was fenced."""
        self._fences: Waits = {}
        self._elections: Waits = {}

    def on_lost(self, broker_id: int) -> None:
        """Note a broken or failed connection.

        A broker that goes on failing is waited for only once: the controller may well reach it."""
        if not self._is_active(broker_id):
            return
        epoch, now_s = self._image().brokers[broker_id].epoch, self._loop.time()
        last_epoch, last_s = self._lost.get(broker_id, (None, 0.0))
        self._lost[broker_id] = epoch, now_s
        if epoch != last_epoch or now_s > last_s + LISTED_S:
            self._watch(self._fences, broker_id, self._is_active, now_s + HOLD_S)
            self._watch(self._elections, broker_id, self._is_coordinating, now_s + HOLD_S)

    def fences(self, context: RequestContext) -> Waits:
        """Return what a response to this client waits for if it names one of these brokers as a partition's leader."""
        return self._current(self._fences, context)

    def elections(self, context: RequestContext) -> Waits:
        """Return what a response to this client waits for if it names one of these brokers as coordinator, or none."""
        return self._current(self._elections, context)

    def still_listed(self, context: RequestContext) -> list[int]:
        """Return the lost brokers that Metadata lists to this client although they are fenced.

        librdkafka drops a broker that is not listed. If the same response moves a partition away from that broker, it
        often forgets the new leader too, for a second. And its `send_offsets_to_transaction` waits for a dropped group
        coordinator forever, but looks for a new one while the old one is listed and refuses connections."""
        since_s = self._loop.time() - LISTED_S
        return [one for one, (_, lost_s) in self._lost.items() if lost_s > since_s and _is_client(context)]

    def _current(self, waits: Waits, context: RequestContext) -> Waits:
        if not _is_client(context):
            return {}
        # The client's request often arrives before the event loop has reported the break to its connection's user.
        for broker_id in self._image().brokers:
            if self._peers.has_just_broken(broker_id):
                self.on_lost(broker_id)
        return dict(waits)

    def _watch(self, waits: Waits, broker_id: int, is_named: Callable[[int], bool], until_s: float) -> None:
        if is_named(broker_id) and self._loop.time() < until_s:
            waits.setdefault(broker_id, self._loop.create_future())
            self._loop.call_later(_CHECK_S, self._watch, waits, broker_id, is_named, until_s)
        elif broker_id in waits:
            waits.pop(broker_id).set_result(None)

    def _is_active(self, broker_id: int) -> bool:
        broker = self._image().brokers.get(broker_id)
        return broker is not None and broker.is_active

    def _is_coordinating(self, broker_id: int) -> bool:
        image = self._image()
        return any(proxy_of(image, leader_id) in (broker_id, None) for leader_id in self._shard_leaders())


def _is_client(context: RequestContext) -> bool:
    return context.connected_ms is not None and not context.is_node
