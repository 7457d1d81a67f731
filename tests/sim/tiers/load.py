"""Tiered topics in a seed: their settings, clients and faults, and the checks at the end.

Segments, blocks and local retention are so small that a record leaves the disks within about a second.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Final, TypeVar

from tests.sim.administering import Administrator
from tests.sim.client import Client, Unanswered
from tests.sim.cluster import Node
from tests.sim.history import TopicPartition
from tests.sim.loop import SECOND_US
from tests.sim.queues.sharing import align_clocks
from tests.sim.setup_and_end import create_topics, wait_for_full_isr
from tests.sim.tiers import rest
from tests.sim.tiers.clients import Aborter, Consumer, TierClient, Trimmer, Writer, delete_topic
from tests.sim.tiers.faulty_bucket import FaultyBucket, Symptom, Trouble
from tests.sim.tiers.watch import EXPIRING, KEPT, PASSING, UNCLEAN, TierWatch
from tests.support.clients.kafka_messages import build

from odradek.node.metadata.image import ResourceType
from odradek.node.tiers import cache, object_format, uploads
from odradek.proto.kafka.api import ApiKey, request_class, response_class
from odradek.storage.segment import sizing

if TYPE_CHECKING:
    from tests.sim.world import World

T = TypeVar("T")
C = TypeVar("C", bound=TierClient)

_CLEAN: Final = [(KEPT, 0), (EXPIRING, 0)]
_LASTING: Final = [*_CLEAN, (UNCLEAN, 0)]
_ALL: Final = [*_LASTING, (PASSING, 0)]
_ENABLE: Final = "remote.storage.enable"
_PATIENCE_S: Final = 60
_RESUME_S: Final = 30
_DAY_MS: Final = 86_400_000


class TierLoad:
    """Works from `start` to `stop`. The bucket may stay away until `finish`."""

    def __init__(self, world: World, random: Random) -> None:
        self._world = world
        self._random = random
        self._is_stopping = False
        self._outage: Trouble | None = None
        delete_delay_ms = random.choice([500, 5_000])
        world.cluster._settings |= {
            "odradek.remote.storage.url": "s3://bucket",
            "odradek.remote.storage.delete.delay.ms": str(delete_delay_ms),
            "log.retention.check.interval.ms": "500",
        }
        self._bucket = FaultyBucket(world.scheduler, world.new_random("bucket"), world.verdict)
        world.cluster.bucket = self._bucket
        self._watch = TierWatch(world, self._bucket, _ALL, delete_delay_ms)
        self._segment_bytes = random.choice([700, 1_500])
        self._is_left_to_room = random.random() < 0.25
        """Whether KEPT has large segments and a long local retention, so that only a lack of room frees its disks."""
        self._quiet_until_us = dict.fromkeys(_ALL, 0)
        self._configs = {topic: self._draw_configs(topic) for topic, _ in _ALL}
        world.patches.setattr(sizing, "_SMALL_OBJECT_OPEN_MS_MIN", random.choice([300, 1_500]))
        world.patches.setattr(object_format, "BLOCK_BYTES", random.choice([150, 500]))
        world.patches.setattr(uploads, "TIERED_BYTES_MAX", random.choice([600, 1 << 20]))
        world.patches.setattr(cache, "_BYTES_MAX", random.choice([1, 4, 1_000]) * cache._ENTRY_BYTES)

    def _draw_configs(self, topic: str) -> dict[str, str]:
        random, watch = self._random, self._watch
        configs = {
            _ENABLE: "true",
            "internal.segment.bytes": self._segment_bytes,
            "retention.ms": -1,
            "file.delete.delay.ms": 0,
            "message.timestamp.after.max.ms": 1 << 40,
        }
        local = [{"local.retention.ms": 700}, *({"local.retention.bytes": size} for size in (0, 1, 2_000))]
        if topic == KEPT and self._is_left_to_room:
            del configs["internal.segment.bytes"]
            local = [{"local.retention.ms": _DAY_MS}]
        configs |= random.choice(local)
        if topic == KEPT and random.random() < 0.3:
            configs[_ENABLE] = "false"  # until `_enable_tiers`
        if topic == EXPIRING:
            watch.retention_ms, watch.retention_bytes = random.choice([(-1, -1), (4_000, -1), (-1, 6_000)])
            configs |= {"retention.ms": watch.retention_ms, "retention.bytes": watch.retention_bytes}
        if topic == UNCLEAN:
            configs |= {"unclean.leader.election.enable": "true", "min.insync.replicas": 1}
        return {name: str(value) for name, value in configs.items()}

    async def create(self, client: Client) -> None:
        await create_topics([*_CLEAN, (PASSING, 0)], client, self._configs)
        replicas = min(2, len(self._world.cluster.brokers))
        await create_topics([(UNCLEAN, 0)], client, self._configs, replicas)
        while not self._watch.image.store_mark:  # until then, any store that all brokers share is theirs
            await client.pause(10, 50)

    # -- clients

    def start(self) -> None:
        world = self._world
        for tp in _ALL:
            self._repeat(Writer, Writer.write, tp, 150)
            self._repeat(Consumer, Consumer.step, tp, 100 if tp in _CLEAN else 300)
        for tp in _CLEAN:
            self._repeat(Writer, Writer.repeat, tp, 600)
            self._repeat(Aborter, Aborter.transact, tp, 500)
        self._repeat(Trimmer, Trimmer.trim, (EXPIRING, 0), 6_000)
        world.add_client("owner of a passing topic", self._replace_topic)
        if self._configs[KEPT][_ENABLE] == "false":
            world.add_client("enabler of tiers", self._enable_tiers)
        client = world.new_client("mover of tiered partitions")
        mover = Administrator(client, world.history, _CLEAN, [node.node_id for node in world.cluster.brokers])
        world.administrators.append(mover)
        mover.expected.clear()
        world._spawn(client.loop, partial(mover.run, with_topics=False), world.administering)
        if not world.nemesis.is_calm:
            self._start_faults()

    def stop(self) -> None:
        self._is_stopping = True

    def _repeat(
        self, kind: type[C], step: Callable[[C], Awaitable[object]], tp: TopicPartition, pause_ms: int
    ) -> None:
        client = self._world.new_client(f"{kind.__name__} to {step.__name__} {tp[0]}")
        actor = kind(client, self._watch, self._world.verdict, tp)

        async def run() -> None:
            while not self._is_stopping:
                is_quiet = self._world.scheduler.now_us < self._quiet_until_us[tp]
                if not (is_quiet and step in (Writer.write, Aborter.transact)):
                    with suppress(Unanswered):
                        await step(actor)
                await client.pause(pause_ms // 10, pause_ms)

        self._world._spawn(client.loop, run, self._world.producing)

    async def _replace_topic(self, client: Client) -> None:
        while not self._is_stopping:
            await client.pause(2_000, 6_000)
            await delete_topic(client, self._watch, PASSING)
            await create_topics([(PASSING, 0)], client, self._configs)

    async def _enable_tiers(self, client: Client) -> None:
        api = ApiKey.INCREMENTAL_ALTER_CONFIGS
        change = {"name": _ENABLE, "value": "true"}
        resource = {"resource_type": ResourceType.TOPIC, "resource_name": KEPT, "configs": [change]}
        request = build(request_class(api), {"resources": [resource]})
        await client.pause(1_000, 4_000)
        while not self._watch.image.is_tiered(KEPT):
            with suppress(Unanswered):
                await client.ask(client.any_address(), request, 1, response_class(api))
            await client.pause()

    # -- faults

    def _start_faults(self) -> None:
        nemesis, random = self._world.nemesis, self._random
        faults = [self._trouble_bucket] * random.randint(0, 6) + [self._strike_leader] * random.randint(0, 2)
        if len(self._world.cluster.brokers) > 1:
            faults += [self._elect_laggard] * random.randint(0, 1) + [self._lose_records] * 2
        faults += [self._swap_bucket] * random.randint(0, 1)
        faults += [self._go_quiet] * random.randint(0, 4)
        faults += [self._crowd_disk] * random.randint(0, 4 if self._is_left_to_room else 1)
        for fault in faults:
            nemesis.later(random.randrange(10 * SECOND_US), fault)
        if random.random() < 0.3:
            nemesis.later(random.randrange(3 * SECOND_US, 9 * SECOND_US), self._take_bucket_away)

    def _trouble_bucket(self) -> None:
        random = self._random
        node = random.choice([None, self._leader_of(random.choice(_LASTING))])
        symptom = random.choice([Symptom.SLOW, Symptom.FAILING, Symptom.HANGING])
        self._begin_for_a_while(Trouble(symptom, node, random.choice([0.3, 1.0])))

    def _swap_bucket(self) -> None:
        """One node has a wrong endpoint, or the store has started without its volume."""
        node = self._random.choice([None, self._leader_of(self._random.choice(_LASTING))])
        self._begin_for_a_while(Trouble(Symptom.ELSEWHERE, node))

    def _begin_for_a_while(self, trouble: Trouble) -> None:
        self._world.verdict.count(f"fault bucket {trouble.symptom.name.lower()}")
        self._bucket.begin(trouble)
        self._world.scheduler.after(
            self._random.randint(300_000, 5 * SECOND_US), partial(self._bucket.end, trouble)
        )

    def _take_bucket_away(self) -> None:
        self._world.verdict.count("fault bucket away")
        self._outage = Trouble(self._random.choice([Symptom.FAILING, Symptom.HANGING]))
        self._bucket.begin(self._outage)

    def _go_quiet(self) -> None:
        """Give a partition no new records for a while, and perhaps strike a leader once its replicas are empty."""
        tp = self._random.choice(_LASTING)
        self._world.verdict.count("fault quiet partition")
        self._quiet_until_us[tp] = self._world.scheduler.now_us + 5 * SECOND_US
        if self._random.random() < 0.5:
            self._world.nemesis.later(3 * SECOND_US, partial(self._strike_leader, tp))

    def _crowd_disk(self) -> None:
        """Shrink a broker's volume for a while, so that it is short of room or full."""
        nemesis = self._world.nemesis
        disk = self._random.choice(self._world.cluster.brokers).disk
        self._world.verdict.count("fault crowded disk")
        disk.capacity = int(disk.used_bytes * self._random.choice([1.04, 1.15, 1.3]))
        enlarge = partial(setattr, disk, "capacity", None)
        nemesis.later(self._random.randint(SECOND_US, 4 * SECOND_US), enlarge)
        nemesis.at_end.append(enlarge)

    def _leader_of(self, tp: TopicPartition) -> Node | None:
        leader = self._watch.image.partition(*tp).leader
        return next((node for node in self._world.cluster.brokers if node.node_id == leader), None)

    def _strike_leader(self, tp: TopicPartition | None = None) -> None:
        nemesis = self._world.nemesis
        if node := self._leader_of(tp or self._random.choice(_CLEAN)):
            strikes = [nemesis.kill, nemesis.cut_power, nemesis.stop, nemesis.isolate, nemesis.freeze]
            self._random.choice(strikes)(node)

    def _elect_laggard(self) -> None:
        """Keep the follower of UNCLEAN down while its leader uploads, and kill that leader when the follower starts."""
        nemesis = self._world.nemesis
        leader = self._leader_of((UNCLEAN, 0))
        replicas = self._watch.image.partition(UNCLEAN, 0).replicas
        for node in self._world.cluster.brokers:
            if leader and node is not leader and node.node_id in replicas and node.is_running:
                self._world.verdict.count("fault elect_laggard")
                node.kill()
                nemesis.start_soon(node, 3 * SECOND_US)
                nemesis.later(3 * SECOND_US, partial(self._keep_down_a_while, leader))

    def _keep_down_a_while(self, node: Node) -> None:
        if node.is_running:
            node.kill()
            self._world.nemesis.start_soon(node, 4 * SECOND_US)

    def _lose_records(self) -> None:
        """Take files from the node that `damaged_partition_logs` has chosen."""
        world = self._world
        for node in world.cluster.brokers:
            if node.has_lost_records:
                world.nemesis.lose_records(
                    node, self._random.choice(_CLEAN), world.invariants.replicas.is_all_on
                )

    # -- the end

    def finish(self) -> None:
        """Call it when the other faults have ended and the clients have stopped."""
        world, watch = self._world, self._watch
        align_clocks(world)
        world.finish("tiered replicas catch up", partial(wait_for_full_isr, world, _LASTING), _PATIENCE_S)
        if self._outage is not None:
            world.finish("writes and local reads go on without the bucket (T8)", self._write_and_read, 10)
            self._wait_for_none("T8 retention goes on without the bucket", self._excess_records)
            self._bucket.end(self._outage)
        world.until(
            lambda: not any(watch.twins[watch.key_of(tp)].has_open_transaction for tp in _CLEAN),
            _PATIENCE_S,
            "I6 every transaction ends",
        )
        if self._is_left_to_room:
            self._fill_disks()
        self._wait_for_none("T9 uploads and local retention catch up", self._lagging_replicas)
        self._wait_for_none("T11 a quiet partition leaves all disks", self._occupied_replicas)
        world.finish("all tiered records are read", self._read_all, _PATIENCE_S)
        self._wait_for_none("T9 retention catches up", self._excess_records)
        self._wait_for_none("T9 the bucket equals the rows", partial(rest.stray_objects, watch, self._bucket))

    def _fill_disks(self) -> None:
        """Fill small volumes with records while the bucket is away. Then they must take as much again."""
        world = self._world
        disks = [node.disk for node in world.cluster.brokers]
        room = max(disk.used_bytes for disk in disks) + 200_000
        for disk in disks:
            disk.capacity = disk.used_bytes + room
        world.run(1.5)  # the nodes learn of their new volumes, as the disks in memory have no reserve
        batch_bytes = min(room // 30, 500_000)
        outage = Trouble(Symptom.FAILING)
        self._bucket.begin(outage)
        world.finish("records fill the disks", partial(self._write_until_full, batch_bytes), _PATIENCE_S)
        self._bucket.end(outage)
        writing = partial(self._write_batches, batch_bytes, room // batch_bytes)
        world.finish("writes resume on full disks (T12)", writing, _RESUME_S)
        world.verdict.count("full disks freed by tiers")
        for disk in disks:
            disk.capacity = None

    async def _write_until_full(self, batch_bytes: int, client: Client) -> None:
        writer = Writer(client, self._watch, self._world.verdict, (KEPT, 0))
        writer.value_bytes = batch_bytes
        brokers = self._world.cluster.brokers
        while not any(one.writability.is_full for node in brokers for one in rest.directories_of(node)):
            with suppress(Unanswered):
                await writer.write()
            await asyncio.sleep(0.02)

    async def _write_batches(self, batch_bytes: int, count: int, client: Client) -> None:
        writer = Writer(client, self._watch, self._world.verdict, (KEPT, 0))
        writer.value_bytes = batch_bytes
        for _ in range(count):
            await _until_answered(writer.write)

    def _excess_records(self) -> Iterator[str]:
        return rest.excess_records(self._watch, (EXPIRING, 0), self._segment_bytes)

    def _lagging_replicas(self) -> Iterator[str]:
        for tp in _LASTING:
            yield from rest.lagging_replicas(self._watch, self._world.cluster, tp)

    def _occupied_replicas(self) -> Iterator[str]:
        for tp in _LASTING:
            configs = self._configs[tp[0]]
            if configs.get("local.retention.ms") == "700" or configs.get("local.retention.bytes") == "0":
                yield from rest.occupied_replicas(self._watch, self._world.cluster, tp)

    def _wait_for_none(self, invariant: str, find: Callable[[], Iterator[str]]) -> None:
        world = self._world
        end_us = world.scheduler.now_us + _PATIENCE_S * SECOND_US
        while found := list(find()):
            world.verdict.check(world.scheduler.now_us < end_us, invariant, *found[:5])
            world.run(0.25)

    async def _write_and_read(self, client: Client) -> None:
        for tp in _LASTING:
            writer = Writer(client, self._watch, self._world.verdict, tp)
            consumer = Consumer(client, self._watch, self._world.verdict, tp)
            consumer.is_committed = False
            consumer.position = await _until_answered(writer.write)
            await _until_answered(consumer.read_to_the_end)

    async def _read_all(self, client: Client) -> None:
        for tp in _LASTING:
            consumer = Consumer(client, self._watch, self._world.verdict, tp)
            consumer.is_committed = True
            await _until_answered(consumer.read_to_the_end)
            for _ in range(5 if tp in _CLEAN else 0):
                await _until_answered(consumer.seek_any_time)


async def _until_answered(ask: Callable[[], Awaitable[T]]) -> T:
    while True:
        with suppress(Unanswered):
            return await ask()
        await asyncio.sleep(0.1)
