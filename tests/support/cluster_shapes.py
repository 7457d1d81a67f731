"""Clusters of many shapes, for the tests of where replicas go."""

from collections import Counter, defaultdict

from odradek.proto.ring import RingMember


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
