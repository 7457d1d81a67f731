"""Clusters of many shapes, for the tests of where replicas go."""

from collections import Counter, defaultdict

from odradek.common.slices import finish
from odradek.node.controller.partitions.placement import BrokerLoad, place_replicas
from odradek.node.metadata.image import BrokerImage
from odradek.proto.ring import RingMember

SIZES = (1, 1, 1, 2, 3, 6, 10, 30)


class PlacedCluster:
    """Places topics as the controller does, and keeps their partitions."""

    def __init__(self, members):
        self.members = members
        self.load = BrokerLoad()
        self.placements = []

    def create(self, count, factor=3, *, fenced=(), leader=None):
        brokers = [
            BrokerImage(number, 1, b"", {}, rack, fenced=number in fenced, first_process_id=host)
            for number, rack, host in self.members
        ]
        placed = finish(place_replicas(brokers, count, factor, cluster=self.load, leader=leader))
        assert len(placed) == count
        for replicas in placed:
            self.load.add(replicas)
        self.placements += placed
        return placed

    def fill(self, random, each, factors=(3,), **options):
        """Create topics of many sizes, with about `each` partitions for a broker to lead."""
        wanted = len(self.placements) + each * len(self.members)
        while len(self.placements) < wanted:
            self.create(random.choice(SIZES), random.choice(factors), **options)

    def of_brokers(self, counts):
        return [counts[one.broker_id] for one in self.members]


def shaped(*racks):
    """Return the brokers of racks. A rack is its number of hosts, or a list with the processes of each host."""
    hosts = [
        (f"rack{number}", processes)
        for number, rack in enumerate(racks)
        for processes in ([1] * rack if isinstance(rack, int) else rack)
    ]
    return [
        RingMember(host + 1000 * process, rack, host)
        for host, (rack, processes) in enumerate(hosts, start=1)
        for process in range(processes)
    ]


def random_shape(random):
    """Return at least three hosts, in racks of any size, and at times with different numbers of processes."""
    processes = random.choice([[1], [1], [2], [1, 2, 4]])
    sizes = [random.randint(1, 5) for _ in range(random.randint(1, 4))]
    sizes[0] += max(3 - sum(sizes), 0)
    return shaped(*[random.choices(processes, k=size) for size in sizes])


def followers(placements):
    """Return the brokers that follow each leader."""
    found = defaultdict(set)
    for leader, *others in placements:
        found[leader].update(others)
    return found


def check_rules(members, replicas):
    """The replicas are on different hosts, and no rack has two more than one with a free host."""
    chosen = [one for one in members if one.broker_id in replicas]
    hosts = {one.host for one in chosen}
    assert len(hosts) == len(replicas), replicas
    racks = Counter(one.rack for one in chosen)
    assert all(max(racks.values()) <= racks[one.rack] + 1 for one in members if one.host not in hosts), (
        replicas
    )
