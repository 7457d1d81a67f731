"""Members that speak ConsumerGroupHeartbeat or StreamsGroupHeartbeat, as Kafka's Java client does.

A request has only the fields that changed, and all of them after a failure. A member goes on heartbeating while it
revokes, and reports what it has when that is done. A fenced member drops everything, and joins again under its id.
"""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

from tests.sim.client import Unanswered
from tests.sim.member_life import TIMEOUT_MS, Fatal, MemberLife

from odradek.proto.kafka.errors import ErrorCode as E

_JOIN, _LEAVE, _LEAVE_FOR_A_WHILE = 0, -1, -2


class EpochMember(MemberLife):
    """What the two protocols share. A subclass has `API`, `DESCRIBE`, `fields` and `assignment_in`."""

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self.replaces = None
        """The last commit of the static member whose place this one takes."""
        self._target = frozenset()
        self._is_new = False
        """The target has not been acknowledged yet."""
        self._sent = {}
        self._revoked_us = None

    def _identity(self, epoch: int) -> dict:
        names = {"group_id": self.load.group, "member_id": self.member_id, "instance_id": self.instance_id}
        return {"member_epoch": epoch, **names}

    async def heartbeat(self) -> None:
        parts, known, self._sent = self.fields(), self._sent, {}
        changed = {
            name: value
            for at, part in enumerate(parts)
            if part != known.get(at)
            for name, value in part.items()
        }
        self.is_reconciled = False
        sent_us = self.load.now_us()
        response, error = await self.ask(self.API, 1, **self._identity(self.tenure.epoch), **changed)
        if error:
            await self._on_error(error)
            return
        if self.tenure.epoch == _JOIN:
            self.load.on_joined("consumer")
        if (assigned := await self.assignment_in(response)) is not None:
            self._is_new |= assigned != self._target
            self._target = assigned
        self._sent = dict(enumerate(parts))
        self.on_assignment(response.member_epoch, self._target)
        self.confirm(sent_us, starts_timeouts=self.held <= self._target)
        await self._reconcile()
        replaced, self.replaces = self.replaces, None
        await self.commit_as_zombie("of a replaced member", replaced)

    async def _reconcile(self) -> None:
        if not self.held <= self._target:
            if self._revoked_us is None:
                self._revoked_us = self.load.now_us() + self.revocation_us()
                self.verdict.count(f"revocations of {self.load.group}")
            if self.load.now_us() < self._revoked_us:
                return
        self._revoked_us = None
        self.is_reconciled = not self._is_new
        if self._is_new:  # also one that is just what the member had before
            self._is_new = False
            self._sent.popitem()
        self.hold(self._target)

    async def _on_error(self, error: E) -> None:
        if error in (E.UNRELEASED_INSTANCE_ID, E.FENCED_INSTANCE_ID) and self.instance_id:
            raise Fatal
        self.expect(error, E.FENCED_MEMBER_EPOCH, E.UNKNOWN_MEMBER_ID, E.GROUP_ID_NOT_FOUND)
        self.verdict.check(self.tenure.epoch != _JOIN, "G4 a member can join", self.name, error.name)
        tenure = self.tenure
        if error is not E.FENCED_MEMBER_EPOCH:
            self.on_unknown()
        await self.commit_held()  # the application does not know yet
        self.lose_all()
        self._target, self._revoked_us = frozenset(), None
        if error is E.FENCED_MEMBER_EPOCH:
            await self._compare_epoch(tenure)

    async def _compare_epoch(self, tenure) -> None:
        """A member may be fenced because it has missed epochs, but not because the coordinator has."""
        response, _ = await self.ask(self.DESCRIBE, 0, group_ids=[self.load.group])
        for member in response.groups[0].members:
            if member.member_id == self.member_id:
                self.load.ownership.on_epoch(tenure, member.member_epoch)

    async def leave(self) -> None:
        epoch = _LEAVE_FOR_A_WHILE if self.instance_id and self.random.random() < 0.8 else _LEAVE
        _, error = await self.ask(self.API, 1, **self._identity(epoch))
        self.expect(error, E.NONE, E.UNKNOWN_MEMBER_ID, E.GROUP_ID_NOT_FOUND, E.FENCED_INSTANCE_ID)
        if not error:
            await self.commit_as_zombie("of a member that left", self.last_commit)


def _by_first(pairs) -> list[tuple]:
    grouped = defaultdict(list)
    for first, second in sorted(pairs):
        grouped[first].append(second)
    return list(grouped.items())


class ConsumerMember(EpochMember):
    """A consumer with `group.protocol=consumer`."""

    API, DESCRIBE = "CONSUMER_GROUP_HEARTBEAT", "CONSUMER_GROUP_DESCRIBE"

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self._assignor = self.random.choice([None, "uniform", "range"])
        self._subscribe()

    def _subscribe(self) -> None:
        self.pattern, self.topics = self.load.new_subscription(self.random)

    def fields(self) -> list[dict]:
        """In parts, each of which is sent whole or not at all. The last is what it owns."""
        if self.chance(0.02):
            self._subscribe()
        ids = self.client.topic_ids
        owned = [{"topic_id": ids[topic], "partitions": indexes} for topic, indexes in _by_first(self.held)]
        return [
            {"rebalance_timeout_ms": TIMEOUT_MS, "server_assignor": self._assignor},
            {"subscribed_topic_names": [] if self.pattern else self.topics},
            {"subscribed_topic_regex": self.pattern},
            {"topic_partitions": owned},
        ]

    async def assignment_in(self, response) -> frozenset | None:
        if response.assignment is None:
            return None
        assigned = response.assignment.topic_partitions
        if any(topic.topic_id not in self.client.topic_ids.values() for topic in assigned):
            await self.client.refresh(None)
        names = {topic_id: name for name, topic_id in self.client.topic_ids.items()}
        if any(topic.topic_id not in names for topic in assigned):
            raise Unanswered("a topic is not known yet")
        if assigned and self.pattern:
            self.verdict.count("assignments by a pattern")
        return frozenset((names[topic.topic_id], index) for topic in assigned for index in topic.partitions)


class StreamsTask(NamedTuple):
    """A task in one of its roles."""

    role: str
    subtopology: str
    partition: int


ACTIVE, STANDBY = "active_tasks", "standby_tasks"
SOURCE, _REPARTITION = "words", "counts-repartition"
SOURCES = {"split": SOURCE, "count": _REPARTITION}
"""The topic that each subtopology reads."""
_TOPOLOGY = {
    "subtopologies": [
        {"subtopology_id": "split", "source_topics": [SOURCE], "repartition_sink_topics": [_REPARTITION]},
        {
            "subtopology_id": "count",
            "repartition_source_topics": [{"name": _REPARTITION, "replication_factor": 1}],
            "state_changelog_topics": [{"name": "counts-changelog", "replication_factor": 1}],
        },
    ]
}


class StreamsMember(EpochMember):
    """A thread of a Kafka Streams application that counts words."""

    API, DESCRIBE = "STREAMS_GROUP_HEARTBEAT", "STREAMS_GROUP_DESCRIBE"

    def __init__(self, process: str, *arguments) -> None:
        super().__init__(*arguments)
        self.process = process

    def fields(self) -> list[dict]:
        """In parts, each of which is sent whole or not at all. The last is what it owns."""
        tasks = {"warmup_tasks": []}
        for role in ACTIVE, STANDBY:
            held = _by_first(task[1:] for task in self.held if task.role == role)
            tasks[role] = [{"subtopology_id": name, "partitions": indexes} for name, indexes in held]
        joining = {
            "rebalance_timeout_ms": TIMEOUT_MS,
            "topology": _TOPOLOGY,
            "process_id": self.process,
            "client_tags": [],
        }
        return [joining if self.tenure.epoch == _JOIN else {}, tasks]

    async def assignment_in(self, response) -> frozenset | None:
        if response.active_tasks is None:
            return None
        tasks = [
            StreamsTask(role, some.subtopology_id, partition)
            for role in (ACTIVE, STANDBY)
            for some in getattr(response, role)
            for partition in some.partitions
        ]
        has_one_role = len({task[1:] for task in tasks}) == len(tasks)
        self.verdict.check(has_one_role, "G1 a process has one role for a task", self.name, tasks)
        if any(task.role == STANDBY for task in tasks):
            self.verdict.count("assignments with standby tasks")
        return frozenset(tasks)

    def claims(self, held) -> list:
        in_process = [(self.process, *task[1:]) for task in sorted(held)]
        return [task for task in sorted(held) if task.role == ACTIVE] + in_process

    def partitions(self, held) -> list:
        return sorted((SOURCES[task.subtopology], task.partition) for task in held if task.role == ACTIVE)
