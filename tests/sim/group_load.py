"""Groups of the consumer and streams protocols whose members come and go, and that must settle in the end.

Each machine runs one member after another. In the consumer group some of them speak the classic protocol, so that it
migrates in both directions: while others run, and while it is empty.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import partial
from itertools import count
from random import Random
from typing import TYPE_CHECKING

from tests.sim.classic_members import MigratingMember
from tests.sim.client import Client, Unanswered
from tests.sim.consuming import committed_offsets
from tests.sim.epoch_members import (
    ACTIVE,
    SOURCE,
    SOURCES,
    STANDBY,
    ConsumerMember,
    EpochMember,
    StreamsMember,
    StreamsTask,
)
from tests.sim.member_life import HEARTBEAT_MS, TIMEOUT_MS, MemberLife
from tests.sim.ownership import Ownership
from tests.sim.setup_and_end import create_topics

if TYPE_CHECKING:
    from tests.sim.world import World

_BREAK_US = (TIMEOUT_MS + 500) * 1000


class GroupLoad:
    """One group. A subclass has `group`, `partitions`, `new_member`, `invariant` and `is_all_owned`."""

    def __init__(self, world: World, random: Random, protocol: str) -> None:
        self.verdict, self.history = world.verdict, world.history
        self.now_us = lambda: world.scheduler.now_us
        self.ownership = Ownership(world.verdict, self.now_us, self.invariant)
        self.offsets = count(1)
        self.members: dict[int, MemberLife] = {}
        """By machine."""
        self.machines = random.randint(2, 4)
        self.is_calm = False
        """Members stay, and behave."""
        self._world = world
        self._life_ms = random.choice([2_500, 6_000])
        self._static = [number for number in range(self.machines) if random.random() < 0.35]
        self._break_us = random.randrange(2_000_000, 14_000_000)
        """From when all members stay away for longer than a session, if the faults last that long."""
        self._left_us = 0
        self._type = ""
        if not world.nemesis.is_calm:
            world.nemesis.kinds.append(world.nemesis.depose_coordinator)
        settings = {
            "heartbeat.interval.ms": HEARTBEAT_MS,
            "min.heartbeat.interval.ms": HEARTBEAT_MS,
            "session.timeout.ms": TIMEOUT_MS,
            "min.session.timeout.ms": TIMEOUT_MS,
            "assignment.interval.ms": random.choice([0, 300]),
        }
        self.configure({f"group.{protocol}.{name}": value for name, value in settings.items()})

    def configure(self, settings: dict[str, int]) -> None:
        for node in self._world.cluster.nodes:
            self._world.cluster.settings_of[node.node_id] |= {name: str(settings[name]) for name in settings}

    def start(self) -> None:
        for number in range(self.machines):
            client = self._world.new_client(f"{self.group}{number}")
            self._world._spawn(client.loop, partial(self._run_machine, client, number))

    async def _run_machine(self, client: Client, number: int) -> None:
        instance_id = f"instance{number}" if number in self._static else None
        before = None
        for life in count(1):
            await client.pause(0, 1_000)
            if 0 <= (away_us := self.now_us() - self._break_us) < _BREAK_US and not self.is_calm:
                await asyncio.sleep((_BREAK_US - away_us) / 1e6)
            member = self.members[number] = self.new_member(
                number, self, client, f"{client.loop.name}.{life}", instance_id
            )
            if instance_id and isinstance(before, EpochMember) and isinstance(member, EpochMember):
                member.replaces = before.last_commit
            end_us = self.now_us() + client.random.randint(300, self._life_ms) * 1000
            await member.live(self._break_us if self.now_us() < self._break_us < end_us else end_us)
            before, self._left_us = self.members.pop(number), self.now_us()

    def on_joined(self, group_type: str) -> None:
        """A join has shown which type the group has."""
        is_first = not any(member.tenure.epoch for member in self.members.values())
        if (
            self._type not in ("", group_type)
            and is_first
            and self.now_us() > self._left_us + TIMEOUT_MS * 1000
        ):
            self.verdict.count(f"offline migrations to {group_type}")
        self._type = group_type

    async def settle(self, client: Client) -> None:
        """Wait until all members have one epoch and own everything. Then read what is committed."""
        while not self._is_settled():
            await client.pause(100, 100)
        self.verdict.count(f"settled groups of {self.group}")
        while True:
            with suppress(Unanswered):
                address = await client.coordinator(self.group)
                await committed_offsets(client, self.history, address, self.group, self.partitions)
                return
            await client.pause()

    def _is_settled(self) -> bool:
        members = self.members.values()
        return (
            len(members) == self.machines
            and all(member.is_reconciled for member in members)
            and len({member.tenure.epoch for member in members}) == 1
            and self.is_all_owned(sorted(each for member in members for each in member.held))
        )


class ConsumerLoad(GroupLoad):
    """A consumer group. One of the topics that its patterns match is created while it runs."""

    group = "consumers"
    partitions = (*(("events-a", index) for index in range(4)), ("events-b", 0), ("events-b", 1))
    _LATE = ("events-late", 0)

    def __init__(self, world: World, random: Random) -> None:
        super().__init__(world, random, "consumer")
        self.is_cooperative = random.random() < 0.5
        """How its classic members rebalance."""
        self._classic_share = random.choice([0.0, 0.5, 0.5, 0.7])
        world.unread_partitions += self.partitions

    def start(self) -> None:
        super().start()
        self._world.add_client("creator of a late topic", self._create_late_topic)

    async def _create_late_topic(self, client: Client) -> None:
        await client.pause(0, 6_000)
        await create_topics([self._LATE], client, replicas=1)

    def new_member(self, number: int, load: GroupLoad, client: Client, *identity) -> MemberLife:
        kind = MigratingMember if client.random.random() < self._classic_share else ConsumerMember
        return kind(load, client, *identity)

    def new_subscription(self, random: Random, *, may_be_pattern: bool = True) -> tuple[str, list[str]]:
        """A pattern or "", and the topics that it stands for."""
        if may_be_pattern and random.random() < 0.3:
            return "events-.*", ["events-a", "events-b", self._LATE[0]]
        return "", ["events-a", "events-b"] if random.random() < 0.8 else ["events-a"]

    @staticmethod
    def invariant(_) -> str:
        return "G1 a partition has one owner"

    def is_all_owned(self, held: list) -> bool:
        topics = {topic for member in self.members.values() for topic in member.topics}
        return held == [tp for tp in (*self.partitions, self._LATE) if tp[0] in topics]


class StreamsLoad(GroupLoad):
    """A streams group. Its first two members are threads of one process."""

    group = "streams"
    _TASKS = 3
    partitions = tuple((topic, index) for index in range(_TASKS) for topic in SOURCES.values())

    def __init__(self, world: World, random: Random) -> None:
        super().__init__(world, random, "streams")
        self.machines = max(self.machines, 3)
        self._standbys = random.choice([0, 1, 1, 2])
        self.configure(
            {
                "group.streams.num.standby.replicas": self._standbys,
                "group.streams.initial.rebalance.delay.ms": random.choice([0, 300]),
            }
        )
        world.unread_partitions += [tp for tp in self.partitions if tp[0] == SOURCE]

    def new_member(self, number: int, *arguments) -> MemberLife:
        return StreamsMember(f"process{max(number, 1)}", *arguments)

    @staticmethod
    def invariant(what) -> str:
        is_active = isinstance(what, StreamsTask)
        return "G1 an active task has one owner" if is_active else "G1 a process has one role for a task"

    def is_all_owned(self, held: list) -> bool:
        standbys = min(self._standbys, self.machines - 2)
        roles = [(ACTIVE, "split"), (ACTIVE, "count"), *[(STANDBY, "count")] * standbys]
        return held == sorted((*role, index) for role in roles for index in range(self._TASKS))
