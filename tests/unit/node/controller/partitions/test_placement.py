from collections import Counter
from dataclasses import replace

import pytest

from odradek.common.slices import finish
from odradek.node.controller.partitions.placement import BrokerLoad, PlacementError, place_replicas


def test_without_a_live_broker_nobody_can_lead(make_broker):
    with pytest.raises(PlacementError, match="fenced"):
        finish(place_replicas([make_broker(1, fenced=True)], 1, 1))


def test_leaders_and_followers_spread_evenly(make_broker):
    brokers = [make_broker(number) for number in range(1, 6)]
    placements = finish(place_replicas(brokers, 100, 3))
    assert all(len(set(placement)) == 3 for placement in placements)
    assert set(Counter(placement[0] for placement in placements).values()) == {20}
    assert set(Counter(each for placement in placements for each in placement).values()) == {60}
    # The followers of one leader take turns as the first, so both get its partitions when it fails.
    assert Counter(placement for placement in placements if placement[0] == 1) == {
        (1, 2, 3): 10,
        (1, 3, 2): 10,
    }


def test_replicas_are_in_different_racks_where_there_are_enough(make_broker):
    racks = {1: "a", 2: "a", 3: "b", 4: "b", 5: "c", 6: "c"}
    brokers = [make_broker(number, rack) for number, rack in racks.items()]
    for placement in finish(place_replicas(brokers, 60, 3)):
        assert {racks[each] for each in placement} == {"a", "b", "c"}


def test_a_fenced_broker_follows_only_when_it_must_and_never_leads(make_broker):
    brokers = [make_broker(1), make_broker(2), make_broker(3, fenced=True)]
    assert all(3 not in placement for placement in finish(place_replicas(brokers, 20, 2)))
    assert all(placement[2] == 3 for placement in finish(place_replicas(brokers, 20, 3)))


def spread(counts, brokers):
    """Between the broker with most and the one with least."""
    found = [counts[broker.broker_id] for broker in brokers]
    return max(found) - min(found)


@pytest.mark.parametrize(
    ("racks", "factors"),
    [
        ("aabbcc", (1, 2, 3)),
        ("abc", (1, 2, 3)),
        ("aaaaa", (1, 2, 3)),
        ("aaabbb", (1, 2, 3)),
        ("abbcc", (1, 2)),
    ],
)
@pytest.mark.parametrize("count", [1, 5, 18, 64, 700])
def test_brokers_get_the_same_of_a_topic(make_broker, racks, factors, count):
    for factor in factors:
        check_topic([make_broker(number, rack) for number, rack in enumerate(racks)], factor, count)


def check_topic(brokers, factor, count):
    topic = BrokerLoad()
    for more in (count, 7):  # and when it grows
        for placement in finish(place_replicas(brokers, more, factor, topic if topic.replicas else None)):
            topic.add(placement)
        assert spread(topic.replicas, brokers) <= 1
        assert spread(topic.preferred, brokers) <= 1


def test_a_broker_alone_in_its_rack_has_every_partition_and_leads_no_more_than_others(make_broker):
    brokers = [make_broker(number, rack) for number, rack in enumerate("abbcc", start=1)]
    topic = BrokerLoad()
    for placement in finish(place_replicas(brokers, 20, 3)):
        topic.add(placement)
    assert [topic.replicas[number] for number in range(1, 6)] == [20, 10, 10, 10, 10]
    assert spread(topic.preferred, brokers) == 0


def test_a_broker_that_is_new_gets_its_share_of_new_partitions(make_broker):
    brokers = [make_broker(number) for number in (1, 2, 3)]
    topic = BrokerLoad({1: 6, 2: 6}, {1: 6, 2: 6})
    assert finish(place_replicas(brokers, 6, 1, topic)) == [(3,)] * 6


def processes(make_broker, sizes, racks, fenced=()):
    """Host h has `sizes[h]` brokers, with the ids h, h + 10 and so on."""
    return [
        replace(
            make_broker(host + 10 * number, racks[host], fenced=host in fenced),
            first_process_id=host if number else -1,
        )
        for host, size in enumerate(sizes)
        for number in range(size)
    ]


@pytest.mark.parametrize("racks", [[None] * 3, "abc", "aab"])
@pytest.mark.parametrize(("sizes", "fenced"), [((4, 4, 4), ()), ((8, 1, 2), ()), ((3, 3, 3), (1,))])
@pytest.mark.parametrize("factor", [2, 3])
def test_no_host_has_two_replicas(make_broker, racks, sizes, fenced, factor):
    brokers = processes(make_broker, sizes, racks, fenced)
    placements = finish(place_replicas(brokers, 24, factor))
    assert {len({one % 10 for one in placement}) for placement in placements} == {factor}
    if not fenced:
        zones = {len({racks[one % 10] for one in placement}) for placement in placements}
        assert zones == {min(factor, len(set(racks)))}


@pytest.mark.parametrize("racks", [[None] * 3, "abc"])
@pytest.mark.parametrize("factor", [1, 2, 3])
def test_all_processes_get_a_share(make_broker, racks, factor):
    brokers = processes(make_broker, (4, 4, 4), racks)
    placements = finish(place_replicas(brokers, 24, factor))
    assert spread(Counter(placement[0] for placement in placements), brokers) == 0
    assert spread(Counter(one for placement in placements for one in placement), brokers) <= 1


def test_processes_do_not_raise_the_largest_replication_factor(make_broker):
    with pytest.raises(PlacementError, match="larger than the number of hosts, 2"):
        finish(place_replicas(processes(make_broker, (4, 4), "ab"), 1, 3))


def test_the_only_host_holds_a_replica_in_each_of_its_processes(make_broker):
    brokers = processes(make_broker, (3,), [None])
    placements = finish(place_replicas(brokers, 3, 3))
    assert [sorted(one) for one in placements] == [[0, 10, 20]] * 3
    assert {one[0] for one in placements} == {0, 10, 20}
    with pytest.raises(PlacementError, match="larger than the number of brokers, 3"):
        finish(place_replicas(brokers, 1, 4))


@pytest.mark.parametrize("factor", [1, 2, 3])
def test_a_given_leader_leads_and_the_other_replicas_keep_to_other_racks_and_hosts(make_broker, factor):
    brokers = processes(make_broker, (2, 2, 2, 2), "aabc")
    busy = BrokerLoad({10: 50}, {10: 50})
    for placement in finish(place_replicas(brokers, 12, factor, cluster=busy, leader=10)):
        assert placement[0] == 10
        assert len({"aabc"[one % 10] for one in placement}) == factor


@pytest.mark.parametrize("leader", [3, 9], ids=["fenced", "no broker"])
def test_a_given_leader_that_cannot_lead_gets_no_replica(make_broker, leader):
    brokers = [make_broker(1), make_broker(2), make_broker(3, fenced=True)]
    assert set(finish(place_replicas(brokers, 2, 2, leader=leader))) == {(1, 2), (2, 1)}
