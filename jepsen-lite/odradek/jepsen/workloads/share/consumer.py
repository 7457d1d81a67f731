"""Members of a share group that accept, release, reject and renew, and that stall, leave or vanish."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from itertools import count
from typing import Final

from odradek.jepsen.checkers.share.records import ACCEPT, REJECT, RELEASE, RENEW
from odradek.jepsen.workloads.share.client import HostPort, ShareClient, require
from odradek.jepsen.workloads.share.plan import Plan
from odradek.jepsen.workloads.share.session import PURPOSE, Acks, Manner, ShareSession, renews
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.share import ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse

_JOIN, _LEAVE = 0, -1
_POISON_EVERY: Final = 13
"""Records whose id is a multiple of it are never accepted during the faults."""


class ShareMember:
    """A member of a share group, from joining to leaving."""

    def __init__(self, client: ShareClient, plan: Plan, group: str, member: str, manner: Manner) -> None:
        self.held: dict[str, dict[int, int]] = {}
        """The ids of the records that the member believes it holds, by key and offset."""
        self.assigned: set[str] = set()
        self._client, self._link, self._random = client, client.link, client.random
        self._plan = plan
        self._group = group
        self._member = member
        self._manner = manner
        self._epoch = _JOIN
        self._heartbeat_s = 0.0
        self._sessions: dict[HostPort, ShareSession] = {}
        self._session_numbers = count(1)

    async def poll(self, decide: Callable[[int], str] | None, *, is_alone: bool = False) -> int:
        """At each leader, acknowledge as `decide` says for each id, and fetch. Return how many records came."""
        try:
            await self.heartbeat()
        except OSError:
            self._client.forget()
        total, places = 0, await self._client.by_leader(self.assigned | self.held.keys())
        for address, keys in places.items():
            try:
                total += await self._visit(address, keys, decide, is_alone)
            except OSError:
                del self._sessions[address]
                await self._client.recover()
        if not places:
            await self._client.pause()
        return total

    async def heartbeat(self) -> None:
        """Send a heartbeat if one is due. Raises OSError."""
        if self._link.now_s() < self._heartbeat_s:
            return
        self._heartbeat_s = self._link.now_s() + 0.2
        await self._client.know_topics()
        response = await self._tell_coordinator(self._epoch)
        if response.error_code:
            self._epoch = _JOIN
            return
        self._epoch = response.member_epoch
        self._heartbeat_s = self._link.now_s() + response.heartbeat_interval_ms / 1000
        if response.assignment is not None:
            self.assigned = {
                self._client.key_of(topic.topic_id, partition)
                for topic in response.assignment.topic_partitions
                for partition in topic.partitions
            }

    async def leave(self, decide: Callable[[int], str]) -> None:
        """Close each session with the last acknowledgements, and leave the group."""
        places = await self._client.by_leader(self.held.keys())
        for address, session in self._sessions.items():
            acks = self._decisions(places.get(address, ()), decide)
            with suppress(OSError):
                await session.acknowledge({} if renews(acks) else acks, closes=True)
        with suppress(OSError):
            await self._tell_coordinator(_LEAVE)

    async def _tell_coordinator(self, epoch: int) -> ShareGroupHeartbeatResponse:
        request = ShareGroupHeartbeatRequest(group_id=self._group, member_id=self._member, member_epoch=epoch)
        if epoch == _JOIN:
            request.subscribed_topic_names = list(self._plan.topics)
        address = await self._client.coordinator(self._group)
        response = await self._client.ask(address, request, 1, ShareGroupHeartbeatResponse)
        require(response.error_code, response, E.UNKNOWN_MEMBER_ID, E.FENCED_MEMBER_EPOCH)
        return response

    async def _visit(
        self, address: HostPort, keys: Collection[str], decide: Callable[[int], str] | None, is_alone: bool
    ) -> int:
        """Acknowledge and fetch at one leader. Unlike Kafka's client, also acknowledge records of earlier sessions."""
        if address not in self._sessions:
            name = f"{self._member}/{next(self._session_numbers)}"
            self._sessions[address] = ShareSession(
                self._client, address, self._group, self._member, name, self._manner
            )
        session, is_unordered = self._sessions[address], self._manner.is_unordered
        acks = self._decisions(keys, decide) if session.is_open and decide else {}
        if acks and (is_unordered or self._random.random() < 0.4):
            await session.acknowledge(acks, self._random.choice([None, 0, 4_000]) if is_unordered else None)
            acks = {}
        records = await session.fetch(self.assigned & set(keys), acks, is_alone=is_alone)
        for key, acquired in records.items():
            self.held.setdefault(key, {}).update((offset, id_ or 0) for offset, id_, _, _ in acquired)
        return sum(map(len, records.values()))

    def _decisions(self, keys: Collection[str], decide: Callable[[int], str]) -> Acks:
        acks = {}
        for key in keys:
            if held := self.held.pop(key, None):
                acks[key] = {offset: decide(id_) for offset, id_ in held.items()}
                if renewed := {offset: id_ for offset, id_ in held.items() if acks[key][offset] == RENEW}:
                    self.held[key] = renewed
        return acks


async def consume(client: ShareClient, plan: Plan, group: str, is_stopping: Callable[[], bool]) -> None:
    """Run one member after another."""
    link, random, lock_s = client.link, client.random, plan.lock_ms / 1000

    def decide(id_: int) -> str:
        if id_ % _POISON_EVERY == 0:
            return RELEASE
        return random.choices([ACCEPT, RELEASE, REJECT, RENEW], [14, 3, 1, 2])[0]

    for life in count(1):
        manner = Manner(
            most=random.choice([2, 10, 500]),
            is_record_limit=random.random() < 0.6,
            is_unordered=random.random() < 0.3,
            max_bytes=random.choice([300, 1 << 20, 1 << 20]),
            max_wait_ms=random.choice([0, 100, 400]),
        )
        member = ShareMember(client, plan, group, f"{link.name}.{life}", manner)
        end_s = link.now_s() + random.uniform(1, 8)
        while link.now_s() < end_s and not is_stopping():
            await member.poll(decide)
            longest_s = random.choices([0.1, 0.8 * lock_s, 2 * lock_s], [12, 2, 1])[0] if member.held else 0.1
            await client.pause(longest_s / 3, longest_s)
        if random.random() < 0.6:
            await member.leave(decide)
        link.close(PURPOSE)
        if is_stopping():
            return
