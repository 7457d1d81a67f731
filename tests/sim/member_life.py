"""One life of a group member, whatever its protocol: it heartbeats, commits, misbehaves, and leaves or crashes.

It reads no records. Each commit has an offset of its own, so the history shows whose commit a group has kept.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from tests.sim.client import Unanswered
from tests.sim.consuming import committed_offsets
from tests.sim.ownership import Tenure
from tests.sim.transacting import Broken, Requests, error_in, send_late
from tests.support.clients.kafka_messages import build

from odradek.proto.kafka.api import ApiKey, request_class, response_class
from odradek.proto.kafka.errors import ErrorCode as E

if TYPE_CHECKING:
    from tests.sim.client import Client
    from tests.sim.group_load import GroupLoad

HEARTBEAT_MS = 200
TIMEOUT_MS = 1_500
"""Of sessions, and of rebalances."""
_NOT_YET = {
    E.COORDINATOR_NOT_AVAILABLE,
    E.COORDINATOR_LOAD_IN_PROGRESS,
    E.NOT_COORDINATOR,
    E.REQUEST_TIMED_OUT,
    E.UNKNOWN_TOPIC_OR_PARTITION,
    E.CONCURRENT_TRANSACTIONS,
}
_REFUSED = {
    E.UNKNOWN_MEMBER_ID,
    E.STALE_MEMBER_EPOCH,
    E.ILLEGAL_GENERATION,
    E.FENCED_INSTANCE_ID,
    E.GROUP_ID_NOT_FOUND,
    E.REBALANCE_IN_PROGRESS,
}
_PRODUCER_FENCED = {
    E.INVALID_PRODUCER_ID_MAPPING,
    E.PRODUCER_FENCED,
    E.INVALID_PRODUCER_EPOCH,
    E.INVALID_TXN_STATE,
    E.TRANSACTION_ABORTABLE,
}


class Fatal(Exception):
    """An error with which a client gives up."""


class MemberLife:
    """What the members of all protocols do. A subclass has `heartbeat` and `leave`."""

    def __init__(self, load: GroupLoad, client: Client, name: str, instance_id: str | None) -> None:
        self.load, self.client, self.random, self.verdict = load, client, client.random, load.verdict
        self.name, self.member_id, self.instance_id = name, name, instance_id
        self.tenure = Tenure(name)
        self.held = frozenset()
        """Partitions, or tasks with their roles."""
        self.is_reconciled = False
        """It has what the coordinator last told it to have."""
        self.last_commit = None
        """A member id, an epoch and a partition with which a commit was right once."""
        self._given_up = None
        """The same, for a partition that it has released."""
        self._stale = None
        """The same, once the coordinator has confirmed the release with a later epoch."""
        self._coordinator = None
        self._producer = None
        self._wants_offsets = False

    async def live(self, until_us: int) -> None:
        """Until then, or for ever if the faults are over by then."""
        with suppress(Fatal, Unanswered):
            while self.load.is_calm or self.load.now_us() < until_us:
                try:
                    await self.heartbeat()
                    await self._work()
                except Unanswered:
                    self._coordinator = None
                await self.client.pause(HEARTBEAT_MS // 4, HEARTBEAT_MS)
            self.hold(frozenset())
            if self.chance(0.2):
                self.verdict.count("members that crashed")
            else:
                await self.leave()
        self.hold(frozenset())
        self.client.close(self.name)

    def chance(self, share: float) -> bool:
        """Whether to misbehave."""
        return not self.load.is_calm and self.random.random() < share

    def revocation_us(self) -> int:
        """How long the application takes to give something up: now and then longer than it may."""
        if self.chance(0.6):
            return self.random.randint(0, TIMEOUT_MS * (1_500 if self.chance(0.2) else 400))
        return 0

    async def ask(self, api: str, version: int, *, timeout_s: float = 3.0, **fields):
        """The coordinator's response and its first error. Raises Unanswered."""
        if self._coordinator is None:
            self._coordinator = await self.client.coordinator(self.load.group)
        key = ApiKey[api]
        request = build(request_class(key), fields)
        if self.chance(0.03):
            self.verdict.count("late requests of members")
            await send_late(self.client, self._coordinator, request, version, self.name)
        response = await self.client.ask(
            self._coordinator, request, version, response_class(key), purpose=self.name, timeout_s=timeout_s
        )
        if error := error_in(response):
            self.verdict.count(f"{api} {error.name}")
        if error in _NOT_YET:
            raise Unanswered(error.name)
        if self.chance(0.04):
            self.verdict.count("responses lost")
            raise Unanswered("the response is lost")
        return response, error

    def expect(self, error: E, *errors: E) -> None:
        self.verdict.check(error in errors, "X3 an error that nobody asked for", self.name, error.name)

    # -- owning

    def claims(self, held) -> list:
        """What nobody else may have while this member has `held`."""
        return sorted(held)

    def partitions(self, held) -> list:
        """Those whose offsets it commits."""
        return sorted(held)

    def hold(self, held: frozenset) -> None:
        before, after = self.partitions(self.held), self.partitions(held)
        if gone := [tp for tp in before if tp not in after]:
            self._given_up = (self.member_id, self.tenure.epoch, gone[0])
        self._wants_offsets |= any(tp not in before for tp in after)
        self.held = held
        self.load.ownership.hold(self.tenure, self.claims(held))

    def on_assignment(self, epoch: int, assigned: frozenset) -> None:
        """The coordinator has told both."""
        self.load.ownership.on_epoch(self.tenure, epoch)
        if self._given_up is not None:
            member_id, then, tp = self._given_up
            if member_id == self.member_id and then < epoch and tp not in self.partitions(assigned):
                self._stale, self._given_up = self._given_up, None

    def confirm(self, sent_us: int, *, starts_timeouts: bool) -> None:
        """A request of that time was accepted. A static member can be replaced at any time."""
        is_safe = starts_timeouts and self.instance_id is None
        self.load.ownership.confirm(self.tenure, sent_us + (TIMEOUT_MS - 2) * 1000 * is_safe)

    def on_unknown(self) -> None:
        """The coordinator does not know this member."""
        is_due = self.load.now_us() > self.tenure.certain_until_us
        self.verdict.check(is_due, "G4 a member is removed only after a timeout", self.tenure)

    def lose_all(self) -> None:
        self.hold(frozenset())
        self.tenure = Tenure(self.name)
        self.is_reconciled = False
        self._given_up = self._stale = None

    # -- committing

    async def _work(self) -> None:
        if self._wants_offsets and self.held:
            await self._read_offsets()
        if self._stale is not None:
            stale, self._stale = self._stale, None
            await self.commit_as_zombie("with an old epoch", stale)
        if self.held and self.chance(0.02):
            self.verdict.count("members that stalled")
            await self.client.pause(TIMEOUT_MS, 2 * TIMEOUT_MS)
            await self.commit_held()
        elif self.chance(0.3):
            await self.commit_held()

    async def _read_offsets(self) -> None:
        load, partitions = self.load, self.partitions(self.held)
        self._wants_offsets = False
        if partitions and self._coordinator is not None:
            await committed_offsets(self.client, load.history, self._coordinator, load.group, partitions)

    async def commit_held(self) -> None:
        if partitions := self.partitions(self.held):
            self.last_commit = (self.member_id, self.tenure.epoch, self.random.choice(partitions))
            if (sent_us := await self._commit(*self.last_commit)) is not None:
                self.confirm(sent_us, starts_timeouts=False)
            else:
                self.verdict.count("commits of fenced members")

    async def commit_as_zombie(self, how: str, commit) -> None:
        """Send a commit that must be refused."""
        if commit is not None:
            sent_us = await self._commit(*commit)
            self.verdict.check(sent_us is None, f"G3 a commit {how} is refused", commit)
            self.verdict.count(f"commits {how}")

    async def _commit(self, member_id: str, epoch: int, tp) -> int | None:
        """When the commit was sent, or None if it was refused. Raises Unanswered."""
        history, offset = self.load.history, next(self.load.offsets)
        fields = {
            "group_id": self.load.group,
            "member_id": member_id,
            "generation_id_or_member_epoch": epoch,
            "group_instance_id": self.instance_id,
            "topics": [
                {"name": tp[0], "partitions": [{"partition_index": tp[1], "committed_offset": offset}]}
            ],
        }
        producer = await self._take_producer() if self.chance(0.25) else None
        sent_us, commit = self.load.now_us(), history.on_commit_sent(self.name, self.load.group, tp, offset)
        if producer is None:
            _, error = await self.ask("OFFSET_COMMIT", 9, **fields)
        else:
            _, error = await self.ask("TXN_OFFSET_COMMIT", 5, **fields, **producer)
        if error:
            self.expect(error, *_REFUSED, *(_PRODUCER_FENCED if producer else ()))
            history.complete(commit, "fail", error=error.name)
            return None
        if producer is None or await self._end_transaction(producer):
            history.complete(commit)
            self.verdict.count("commits of members" if producer is None else "commits in transactions")
        return sent_us

    async def _take_producer(self) -> dict:
        """One that is given back only if its transaction commits. The next one aborts what it has left open."""
        producer, self._producer = self._producer, None
        if producer is None:
            fields = {"transactional_id": self.client.loop.name, "transaction_timeout_ms": TIMEOUT_MS}
            producer = await self._ask_for_producer("INIT_PRODUCER_ID", 4, fields)
        if producer is None:
            raise Unanswered("no producer")
        return producer

    async def _end_transaction(self, producer: dict) -> bool:
        self._producer = await self._ask_for_producer("END_TXN", 5, {"committed": True, **producer})
        return self._producer is not None

    async def _ask_for_producer(self, api: str, version: int, fields: dict) -> dict | None:
        name = self.client.loop.name
        try:
            told = await Requests(self.client, self.verdict).call(name, api, version, once=True, **fields)
        except Broken:
            return None
        return {
            "transactional_id": name,
            "producer_id": told.producer_id,
            "producer_epoch": told.producer_epoch,
        }
