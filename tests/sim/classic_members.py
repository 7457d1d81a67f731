"""Members of the classic protocol in a group that members of the consumer protocol join and leave."""

from __future__ import annotations

import asyncio

from tests.sim.consuming import partitions_in
from tests.sim.member_life import TIMEOUT_MS, Fatal, MemberLife
from tests.sim.ownership import Tenure
from tests.support.clients.kafka_messages import build

from odradek.proto.kafka.codec import decode, encode_to_bytes
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.consumer_protocol import (
    ConsumerProtocolAssignment,
    ConsumerProtocolSubscription,
)

_VERSION = 1
"""Of subscriptions: the first that has the owned partitions."""


def _encoded(cls, **fields) -> bytes:
    return _VERSION.to_bytes(2, "big") + encode_to_bytes(build(cls, fields), _VERSION)


def _listed(partitions) -> list[dict]:
    return [{"topic": topic, "partitions": [index]} for topic, index in sorted(partitions)]


class MigratingMember(MemberLife):
    """An eager member gives up all partitions before it joins, a cooperative one only those that it is told to."""

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self.member_id = ""
        self.topics = self.load.new_subscription(self.random, may_be_pattern=False)[1]
        self._must_join = True
        self._last_seen = ("", "")
        """Its member id at the last join, and the type that the group had."""

    def _identity(self) -> dict:
        return {
            "group_id": self.load.group,
            "member_id": self.member_id,
            "group_instance_id": self.instance_id,
        }

    async def heartbeat(self) -> None:
        self.is_reconciled = False
        if not self._must_join:
            sent_us = self.load.now_us()
            _, error = await self.ask("HEARTBEAT", 4, generation_id=self.tenure.epoch, **self._identity())
            if error in (E.NONE, E.REBALANCE_IN_PROGRESS):
                self.confirm(sent_us, starts_timeouts=not error)
            self.is_reconciled = self._is_accepted(error)
        if self._must_join:
            if not self.load.is_cooperative:
                await self._revoke(frozenset())
            await self._join()

    async def _revoke(self, kept: frozenset) -> None:
        if self.held != kept:
            await asyncio.sleep(self.revocation_us() / 1e6)
            await self.commit_held()
            self.hold(kept)

    def _is_accepted(self, error: E) -> bool:
        if error is E.FENCED_INSTANCE_ID and self.instance_id:
            raise Fatal
        self.expect(error, E.NONE, E.REBALANCE_IN_PROGRESS, E.ILLEGAL_GENERATION, E.UNKNOWN_MEMBER_ID)
        if error is E.UNKNOWN_MEMBER_ID:
            self.on_unknown()
            self.member_id = ""
        if error in (E.UNKNOWN_MEMBER_ID, E.ILLEGAL_GENERATION):
            self.lose_all()
        self._must_join |= bool(error)
        return not error

    async def _join(self) -> None:
        metadata = _encoded(
            ConsumerProtocolSubscription, topics=self.topics, owned_partitions=_listed(self.held)
        )
        fields = {
            "session_timeout_ms": TIMEOUT_MS,
            "rebalance_timeout_ms": TIMEOUT_MS,
            "protocol_type": "consumer",
            "protocols": [{"name": "simulated", "metadata": metadata}],
        }
        joined, error = await self.ask("JOIN_GROUP", 5, timeout_s=5, **fields, **self._identity())
        if error in (E.NONE, E.MEMBER_ID_REQUIRED):
            self.member_id = joined.member_id
        if error is E.MEMBER_ID_REQUIRED:
            await self._join()
        elif self._is_accepted(error):
            await self._sync(joined)

    async def _sync(self, joined) -> None:
        fields = {"generation_id": joined.generation_id, "assignments": self._assign(joined.members)}
        synced, error = await self.ask("SYNC_GROUP", 4, timeout_s=5, **fields, **self._identity())
        if not self._is_accepted(error):
            return
        self._note_type("classic" if joined.leader else "consumer")
        assigned, held = frozenset(partitions_in(synced.assignment)), self.held
        # A group takes the join of a member that it has removed, so nothing confirms the earlier claims now.
        earlier, self.tenure = self.tenure, Tenure(self.name)
        self.on_assignment(joined.generation_id, assigned)
        self._must_join = not held <= assigned
        self.held = held & assigned
        self.load.ownership.hold(earlier, self.claims(held - assigned))
        self.hold(assigned)
        if self._must_join:
            await asyncio.sleep(self.revocation_us() / 1e6)
            self.load.ownership.hold(earlier, ())

    def _note_type(self, group_type: str) -> None:
        """Only a classic group has a leader."""
        if self._last_seen[0] == self.member_id and self._last_seen[1] != group_type:
            self.verdict.count(f"online migrations to {group_type}")
        self._last_seen = (self.member_id, group_type)
        self.load.on_joined(group_type)

    def _assign(self, members) -> list[dict]:
        """In turn. A partition that must move is left out until its owner has given it up."""
        subscriptions = {
            member.member_id: decode(ConsumerProtocolSubscription, _VERSION, member.metadata, 2)
            for member in members
        }
        assigned = {member_id: [] for member_id in sorted(subscriptions)}
        for turn, (topic, index) in enumerate(self.load.partitions):
            readers = [member_id for member_id in assigned if topic in subscriptions[member_id].topics]
            owners = {
                member_id
                for member_id, subscription in subscriptions.items()
                for owned in subscription.owned_partitions
                if owned.topic == topic and index in owned.partitions
            }
            if readers and owners <= {reader := readers[turn % len(readers)]}:
                assigned[reader].append((topic, index))
        return [
            {
                "member_id": member_id,
                "assignment": _encoded(ConsumerProtocolAssignment, assigned_partitions=_listed(own)),
            }
            for member_id, own in assigned.items()
        ]

    async def leave(self) -> None:
        if self.member_id and self.instance_id is None:
            await self.ask(
                "LEAVE_GROUP", 4, group_id=self.load.group, members=[{"member_id": self.member_id}]
            )
