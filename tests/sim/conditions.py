"""How the cluster of a seed differs from a plain one, from its first start to the end of the run.

Each condition has a stream of chance of its own, so that a change to one leaves the others as they are. Only
`World.play` arranges conditions: a world that is built for a single case has none.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Final

from tests.sim.administering import move_away_and_back
from tests.sim.amqp.load import AmqpLoad
from tests.sim.disk import DiskHealth
from tests.sim.group_load import ConsumerLoad, StreamsLoad
from tests.sim.ledger import STATE
from tests.sim.liveness import check_writes_resume
from tests.sim.queues.queueing import QueueLoad
from tests.sim.queues.receive_load import ReceiveLoad
from tests.sim.queues.redrive_load import RedriveLoad
from tests.sim.queues.sharing import ShareLoad
from tests.sim.tiers.load import TierLoad
from tests.sim.wal_watch import WalWatch

from odradek.node.cluster.addresses import BrokerAddresses

if TYPE_CHECKING:
    from tests.sim.world import World

METADATA_DIR: Final = "metadata"
_FOR_EVER_US: Final = 10**12

Condition = Callable[["World", Random], None]


def short_timeouts(world: World, _: Random) -> None:
    """Faults of a few seconds move leaders and coordinators. With the defaults, a cluster sits most of them out."""
    world.cluster._settings |= {
        "broker.session.timeout.ms": "2000",
        "controller.quorum.fetch.timeout.ms": "500",
    }


def separate_roles(world: World, random: Random) -> None:
    """The nodes are only brokers, and further ones are only controllers."""
    if world.operator.is_idle:
        world.cluster.add_controllers(random.choice([1, 3, 3]))
        world.invariants.wal = WalWatch(world.cluster.nodes)
        world.nemesis.kinds = [kind for kind in world.nemesis.kinds if kind != world.nemesis.rot]


def several_processes(world: World, _: Random) -> None:
    """Each of three hosts has a second process, which is only a broker and serves all kinds of clients."""
    cluster = world.cluster
    if not world.operator.is_idle or len(cluster.nodes) != 3:
        return
    cluster.add_processes()
    world.invariants.wal = WalWatch(cluster.nodes)
    world.nemesis.kinds = [kind for kind in world.nemesis.kinds if kind != world.nemesis.rot]
    # A process gives clients its own address for the others of its host, but here each has another.
    world.patches.setattr(
        BrokerAddresses, "_own_host", lambda _, context, broker: broker.endpoints[context.listener].host
    )


def paused_controllers(world: World, random: Random) -> None:
    """Nodes that are only controllers pause, so that leases end and no leader changes."""
    nemesis = world.nemesis
    if world.cluster.voters is not world.cluster.brokers:
        for at_us in (random.randrange(2_000_000), random.randrange(6_000_000, 8_000_000)):
            nemesis.at_start.append(partial(nemesis.later, at_us, nemesis.pause_controllers))


def metadata_folder(world: World, random: Random) -> None:
    """Some nodes keep their Raft logs apart from the partitions."""
    for node in world.cluster.nodes:
        if random.random() < 0.7:
            world.cluster.settings_of[node.node_id]["metadata.log.dir"] = METADATA_DIR


def settings_that_differ(world: World, random: Random) -> None:
    """Each node has timeouts and limits of its own, as while an operator changes them node by node."""
    world.nemesis.kinds.append(world.nemesis.isolate)  # sessions and leases matter for nodes that are cut off
    for node in world.cluster.nodes:
        settings = {
            "broker.heartbeat.interval.ms": ["100", "250", "2000"],
            "broker.session.timeout.ms": ["1000", "2000", "9000"],
            "controller.quorum.fetch.timeout.ms": ["400", "500", "1000"],
            "replica.lag.time.max.ms": ["1500", "5000", "30000"],
            "replica.fetch.wait.max.ms": ["100", "500"],
        }
        own = {name: random.choice(values) for name, values in settings.items()}
        world.cluster.settings_of[node.node_id] |= own
        node.raft_limits = {
            "snapshot_log_bytes": random.choice([2_048, 16_384]),
            "trailing_log_bytes": random.choice([0, 8_192]),
            "segment_bytes": random.choice([4_096, 65_536]),
        }


def relaxed_flushes(world: World, random: Random) -> None:
    """One topic leaves it to the system when its records reach the disk, as Kafka's topics do."""
    if len(world.cluster.brokers) == 1:
        return
    world.topic_configs["clicks"] = {
        "flush.messages": random.choice(["10", "1000000"]),
        "flush.ms": random.choice(["100", "1000", "9223372036854775807"]),
    }
    replicas = world.invariants.replicas
    replicas.relaxed = frozenset({"clicks"})
    nemesis = world.nemesis
    nemesis.may_cut_power = replicas.is_kept_without
    nemesis.kinds += [nemesis.kill, nemesis.cut_power]


def small_journals(world: World, random: Random) -> None:
    """Journal files are full after a few writes, and many writes are too large for them."""
    for node in world.cluster.nodes:
        node.storage_limits |= {
            "journal_file_bytes": random.choice([500, 3_000]),
            "journal_write_bytes": random.choice([120, 1_000]),
        }
    world.nemesis.kinds.append(world.nemesis.cut_power)


def full_disk(world: World, random: Random) -> None:
    """The disk of one node is full until the end of the faults."""
    _spoil_disk(world, random, DiskHealth(is_full=True))


def hanging_disk(world: World, random: Random) -> None:
    """No sync of one node ends until the end of the faults."""
    _spoil_disk(world, random, DiskHealth(sync_min_us=_FOR_EVER_US, sync_max_us=_FOR_EVER_US))


def damaged_raft_logs(world: World, random: Random) -> None:
    """One node loses parts of its Raft logs, again and again."""
    nemesis = world.nemesis
    if len(world.cluster.voters) < 3 or world.operator.may_take_nodes_away or nemesis.at_start:
        return
    node = random.choice(world.cluster.voters)
    node.raft_limits |= {"segment_bytes": 2_048}  # so that whole files can be lost
    times = [random.randrange(10_000_000) for _ in range(random.randint(2, 5))]

    nemesis.at_start += [partial(nemesis.later, at_us, partial(nemesis.rot, node)) for at_us in times]


def damaged_partition_logs(world: World, random: Random) -> None:
    """One node loses files of partitions, which roll early so that there are several."""
    nemesis, replicas = world.nemesis, world.invariants.replicas
    if len(world.cluster.brokers) < 3 or world.operator.may_take_nodes_away or nemesis.at_start:
        return
    for topic, _ in world.partitions:
        world.topic_configs.setdefault(topic, {})["internal.segment.bytes"] = "800000"
    node = random.choice(world.cluster.brokers)
    for _ in range(random.randint(1, 4)):
        lose = partial(nemesis.lose_records, node, random.choice(world.partitions), replicas.is_all_on)
        nemesis.at_start.append(partial(nemesis.later, random.randrange(10_000_000), lose))


def _spoil_disk(world: World, random: Random, how: DiskHealth) -> None:
    nemesis = world.nemesis
    if (
        min(len(world.cluster.brokers), len(world.cluster.voters)) < 3
        or world.operator.may_take_nodes_away
        or nemesis.at_start
    ):
        return
    nemesis.kinds = [kind for kind in nemesis.kinds if kind != nemesis.rot]  # one node in trouble is enough
    nemesis.at_start.append(
        partial(nemesis.later, random.randrange(5_000_000), partial(nemesis.spoil_disk, how))
    )


def voters_switched_off(world: World, _: Random) -> None:
    """Most voters are removed in the end, and switched off at once."""
    world.removes_voters = (
        world.cluster.voters is world.cluster.brokers
        and len(world.cluster.nodes) > 1
        and not world.operator.may_take_nodes_away
    )


def transactions(world: World, random: Random) -> None:
    """Transactional producers write to two more topics, one of which is compacted."""
    world.transactional_ids = [f"transactor{number}" for number in range(random.randint(1, 3))]
    world.topic_configs[STATE] = {
        "cleanup.policy": "compact",
        "segment.ms": random.choice(["100", "700"]),
        "min.cleanable.dirty.ratio": random.choice(["0.01", "0.5"]),
        "delete.retention.ms": random.choice(["500", "3000"]),
    }
    for node in world.cluster.nodes:
        world.cluster.settings_of[node.node_id] |= {
            "log.cleaner.backoff.ms": "200",
            "log.cleaner.dedupe.buffer.size": random.choice(["800", "1000000"]),
        }


def impatient_clients(world: World, _: Random) -> None:
    """A consumer and a transactional producer give requests up, while nodes are often frozen."""
    world.has_impatient_clients = True
    world.nemesis.kinds += [world.nemesis.freeze, world.nemesis.hold_one_connection]


def moves_while_down(world: World, random: Random) -> None:
    """The compacted partition is moved away from a node that is down, and back before that node starts."""
    if len(world.cluster.brokers) != 3 or not world.operator.is_idle or world.nemesis.at_start:
        return
    transactions(world, random)
    world.topic_configs[STATE] |= {
        "segment.ms": "100",
        "min.cleanable.dirty.ratio": "0.01",
        "delete.retention.ms": "300",
    }
    for node in world.cluster.nodes:
        world.cluster.settings_of[node.node_id]["log.cleaner.dedupe.buffer.size"] = "1000000"
    world.ledger.has_short_lived_keys = True
    moves = partial(move_away_and_back, world.cluster, world.nemesis, (STATE, 0))
    world.nemesis.at_start.append(partial(world.add_client, "mover", moves))


def consumer_groups(world: World, random: Random) -> None:
    """A group has members of the consumer protocol and of the classic one, and migrates between them."""
    world.group_loads.append(ConsumerLoad(world, random))


def streams_groups(world: World, random: Random) -> None:
    """The members of a streams group share active and standby tasks."""
    world.group_loads.append(StreamsLoad(world, random))


def share_groups(world: World, random: Random) -> None:
    """Two share groups work on queue topics, with delays, retries, dead letters, retention and clocks that jump."""
    if world.share_load is None:
        world.share_load = ShareLoad(world, random)


def ordered_queues(world: World, random: Random) -> None:
    """As `share_groups`, in its place, with queues that keep the order of each key."""
    if world.share_load is None:
        world.share_load = ShareLoad(world, random, is_ordered=True)


def queue_workers(world: World, random: Random) -> None:
    """Workers resume their gRPC streams, and messages expire in a queue without any. In the end, nodes restart."""
    world.queue_load = QueueLoad(world, random)


def amqp_clients(world: World, random: Random) -> None:
    """AMQP publishers and consumers use durable and temporary queues. In the end, all disks fill up."""
    world.amqp_load = AmqpLoad(world, random)


def borrowers(world: World, random: Random) -> None:
    """Clients of each node send to a standard and an ordered queue, and take and settle loans there."""
    world.receive_load = ReceiveLoad(world, random)


def redrives(world: World, random: Random) -> None:
    """Clients of each node let messages become dead letters, and start and cancel tasks that move those."""
    world.redrive_load = RedriveLoad(world, random)


def tiered_topics(world: World, random: Random) -> None:
    """Four more topics keep their old records in a bucket that is slow, fails, hangs and completes late."""
    world.tier_load = TierLoad(world, random)


CONDITIONS: Final[dict[Condition, float]] = {
    short_timeouts: 0.85,
    separate_roles: 0.15,
    several_processes: 0.25,
    metadata_folder: 0.25,
    settings_that_differ: 0.25,
    voters_switched_off: 0.1,
    relaxed_flushes: 0.2,
    small_journals: 0.3,
    damaged_raft_logs: 0.15,
    damaged_partition_logs: 0.15,
    full_disk: 0.1,
    hanging_disk: 0.15,
    paused_controllers: 0.5,
    transactions: 0.4,
    impatient_clients: 0.25,
    moves_while_down: 0.15,
    consumer_groups: 0.3,
    streams_groups: 0.2,
    share_groups: 0.25,
    ordered_queues: 0.15,
    queue_workers: 0.15,
    amqp_clients: 0.3,
    borrowers: 0.15,
    redrives: 0.12,
    tiered_topics: 0.25,
}
"""Each with the share of seeds that have it."""


def arrange(world: World, wanted: Collection[str], without: Collection[str] = ()) -> None:
    """Give the cluster what is `wanted` by name, and what its seed draws except those named in `without`."""
    world.nemesis.at_end.append(partial(check_writes_resume, world))
    if wanted:  # they come first, and would not know of nodes that are added later
        without = {*without, several_processes.__name__}
    # Why the wanted ones first: some leave no room for others.
    for condition in sorted(CONDITIONS, key=lambda each: each.__name__ not in wanted):
        random = world.new_random(condition.__name__)
        is_drawn = random.random() < CONDITIONS[condition] and condition.__name__ not in without
        if is_drawn or condition.__name__ in wanted:
            world.verdict.count(f"with {condition.__name__}")
            condition(world, random)


def names() -> list[str]:
    """Of all conditions."""
    return [condition.__name__ for condition in CONDITIONS]
