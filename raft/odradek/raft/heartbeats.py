"""Lets the idle Raft groups of a node share their heartbeats: one wake-up per interval, and one batch for each peer.

Each group keeps its own term, election timer and quorum check, and its own few bytes in the batch. But a heartbeat that
changes nothing does not run the group, and neither does its response. The responses to a peer wait for the batch that
this node sends it anyway, so that they need none of their own. That delays them by less than one interval, and they
still come once per interval. The response to a round of reads does not wait.

Idle groups do not go to sleep, because each way to wake them would be another way to miss a failure.
"""

from collections.abc import Mapping

from odradek.raft.core.messages import Heartbeat, HeartbeatResponse, Message
from odradek.raft.group import RaftGroup
from odradek.raft.ports import Batch, Transport

_Messages = list[tuple[int, Message]]


class SharedHeartbeats:
    """Takes the timers and the incoming messages of all groups, and passes on those that change something."""

    def __init__(self, groups: Mapping[int, RaftGroup], transport: Transport, interval_ms: int) -> None:
        self._groups = groups
        self._transport = transport
        self._interval_ms = interval_ms
        self._held: dict[int, tuple[int, _Messages]] = {}
        """By peer: when heartbeats arrived, and their responses, which wait for the next batch."""
        self._answered_until_ms: dict[int, int] = {}
        """By peer: when the next batch is due, if the last one had responses."""

    def on_due(self, groups: list[RaftGroup], now_ms: int) -> None:
        """Run the timers of these groups, and send the heartbeats of the idle ones."""
        batches: dict[int, _Messages] = {}
        for group in groups:
            heartbeats = group.raft.idle_heartbeats(now_ms) if group.may_send else None
            if heartbeats is None:
                group.on_timer()
            for heartbeat in heartbeats or ():
                batches.setdefault(heartbeat.to, []).append((group.group_id, heartbeat))
        for peer, batch in batches.items():
            heard_ms, responses = self._held.pop(peer, (0, []))
            if responses and now_ms - heard_ms <= self._interval_ms:  # older ones would feign contact
                self._answered_until_ms[peer] = now_ms - now_ms % self._interval_ms + self._interval_ms
                batch += responses
            self._transport.send(peer, batch)

    def receive(self, batch: Batch, now_ms: int) -> None:
        """Pass the messages of one peer to their groups, and answer those that need no more."""
        responses: _Messages = []
        may_wait = True
        for group_id, message in batch:
            group = self._groups.get(group_id)
            if group is None or (
                type(message) is HeartbeatResponse and group.raft.take_idle_response(message, now_ms)
            ):
                continue
            if (
                type(message) is Heartbeat
                and group.may_send
                and (response := group.raft.answer_idle(message, now_ms))
            ):
                responses.append((group_id, response))
                may_wait = may_wait and not message.read_round
            else:
                group.receive(message, now_ms)
        if responses:
            peer = responses[0][1].to
            may_wait = may_wait and peer not in self._held
            if may_wait:
                self._held[peer] = now_ms, responses
            # If this node's last batch had no responses, these go at once, and again with the next.
            if not may_wait or now_ms > self._answered_until_ms.get(peer, 0):
                self._transport.send(peer, responses)
