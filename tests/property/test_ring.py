"""The ring of brokers, and the controller's placement of new partitions in it, on clusters of many shapes."""

from collections import Counter
from fractions import Fraction
from math import ceil
from random import Random

import pytest
from tests.support.cluster_shapes import PlacedCluster, check_rules, followers, random_shape, shaped

from odradek.proto.ring import ring_of


def is_within_a_tenth(counts):
    return max(counts) <= 1.1 * min(counts)


def held_shares(members, factor):
    shares = Counter()
    for replicas, share in ring_of(frozenset(members), factor).shares.items():
        shares.update(dict.fromkeys(replicas, share))
    return shares


@pytest.mark.ci
def test_the_lists_of_any_ring_keep_the_rules_and_are_as_even_as_the_rules_allow():
    for seed in range(60):
        random = Random(seed)
        members = random_shape(random)
        factor = random.randint(1, min(5, len({one.host for one in members})))
        held, led = held_shares(members, factor), Counter()
        for replicas, share in ring_of(frozenset(members), factor).shares.items():
            check_rules(members, replicas)
            led[replicas[0]] += share
            for old in replicas:
                others = [one for one in members if one.broker_id in replicas and one.broker_id != old]
                racks = Counter(one.rack for one in others)
                free = [one for one in members if one.host not in {other.host for other in others}]
                fewest = min(racks[one.rack] for one in free)
                assert all(held[one.broker_id] >= held[old] for one in free if racks[one.rack] == fewest), (
                    seed
                )
        assert led == {one.broker_id: Fraction(1, len(members)) for one in members}, seed


@pytest.mark.parametrize(
    "racks",
    [[30], [13], [4], [[8, 8, 8]], [4, 4, 4], [5, 5], [3, 3, 3, 4], [[8, 8, 4, 4]], [[2, 2]] * 3],
    ids=str,
)
def test_a_broker_has_two_followers_and_each_takes_over_half(racks):
    cluster = PlacedCluster(shaped(*racks))
    cluster.fill(Random(1), 20)
    cluster.create(1000)
    assert {len(some) for some in followers(cluster.placements).values()} == {2}
    assert is_within_a_tenth(cluster.of_brokers(cluster.load.replicas))
    assert is_within_a_tenth(cluster.of_brokers(cluster.load.preferred))
    successors = Counter(replicas[:2] for replicas in cluster.placements)
    assert len(successors) == 2 * len(cluster.members)
    assert max(successors.values()) - min(successors.values()) <= 2


@pytest.mark.ci
@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 60), marks=pytest.mark.ci)], ids=str)
def test_every_broker_gets_its_share_in_any_cluster(seeds):
    for seed in seeds:
        random = Random(seed)
        cluster = PlacedCluster(random_shape(random))
        factor = random.choice([2, 3, 3])
        cluster.fill(random, 40, [factor])
        for replicas in set(cluster.placements):
            check_rules(cluster.members, replicas)
        for broker, share in held_shares(cluster.members, factor).items():
            assert cluster.load.replicas[broker] == pytest.approx(share * len(cluster.placements), rel=0.1), (
                seed
            )
        assert is_within_a_tenth(cluster.of_brokers(cluster.load.preferred)), seed
        assert sum(map(len, followers(cluster.placements).values())) <= 6 * len(cluster.members), seed


def test_racks_of_unequal_size_are_even_with_few_followers():
    cluster = PlacedCluster(shaped(5, 4, 4))
    cluster.fill(Random(1), 40)
    held = cluster.of_brokers(cluster.load.replicas)
    assert is_within_a_tenth(held[:5])
    assert is_within_a_tenth(held[5:])
    assert max(map(len, followers(cluster.placements).values())) <= 4


@pytest.mark.ci
@pytest.mark.parametrize("count", [5, 10])
def test_many_topics_of_one_size_do_not_favour_the_same_leaders(count):
    cluster = PlacedCluster(shaped(5, 4, 4))
    for _ in range(520 // count):
        cluster.create(count)
    assert is_within_a_tenth(cluster.of_brokers(cluster.load.preferred))


@pytest.mark.ci
@pytest.mark.parametrize("count", [2, 3, 6, 8, 12])
def test_every_host_leads_its_share_of_a_small_topic(count):
    cluster = PlacedCluster(shaped([8, 8, 8]))
    for _ in range(720 // count):
        hosts = Counter(replicas[0] % 1000 for replicas in cluster.create(count))
        assert max(hosts.values()) == ceil(count / 3)
    assert is_within_a_tenth(cluster.of_brokers(cluster.load.replicas))
    assert is_within_a_tenth(cluster.of_brokers(cluster.load.preferred))
    assert {len(some) for some in followers(cluster.placements).values()} == {2}


@pytest.mark.ci
@pytest.mark.parametrize("racks", [[4, 4, 4], [10, 10, 10], [[2, 2]] * 3], ids=str)
@pytest.mark.parametrize("count", [2, 3, 6, 12])
def test_every_rack_leads_its_share_of_a_small_topic(racks, count):
    cluster = PlacedCluster(shaped(*racks))
    rack_of = {one.broker_id: one.rack for one in cluster.members}
    for _ in range(720 // count):
        led = Counter(rack_of[replicas[0]] for replicas in cluster.create(count))
        assert max(led.values()) == ceil(count / 3)
    assert is_within_a_tenth(cluster.of_brokers(cluster.load.replicas))
    assert is_within_a_tenth(cluster.of_brokers(cluster.load.preferred))
    assert {len(some) for some in followers(cluster.placements).values()} == {2}


def test_topics_with_different_numbers_of_replicas_are_even_together():
    cluster = PlacedCluster(shaped(12))
    cluster.fill(Random(1), 40, [1, 2, 3])
    assert is_within_a_tenth(cluster.of_brokers(cluster.load.replicas))
    assert is_within_a_tenth(cluster.of_brokers(cluster.load.preferred))


def test_only_active_brokers_get_replicas_while_they_are_on_enough_hosts():
    for seed in range(40):
        random = Random(seed)
        members = random_shape(random)
        fenced = {one.broker_id for one in random.sample(members, random.randint(1, len(members) - 1))}
        active = [one for one in members if one.broker_id not in fenced]
        count = min(3, len({one.host for one in active}))
        for replicas in PlacedCluster(members).create(20, fenced=fenced):
            assert len({broker % 1000 for broker in replicas}) == 3, seed
            assert fenced.isdisjoint(replicas[:count]), seed
            check_rules(active, replicas[:count])


@pytest.mark.parametrize("racks", [[30], [10, 10, 10], [[8, 8, 8]]], ids=str)
def test_a_broker_that_is_fenced_for_a_while_changes_the_followers_of_few(racks):
    cluster = PlacedCluster(shaped(*racks))
    cluster.create(10 * len(cluster.members))
    cluster.create(30, fenced={2})
    cluster.fill(Random(1), 10)
    assert sum(map(len, followers(cluster.placements).values())) <= 2 * len(cluster.members) + 8


def test_a_new_broker_catches_up_with_new_queues_and_its_neighbours_stay_even():
    cluster = PlacedCluster(shaped(9))
    cluster.create(360)
    cluster.members = shaped(10)
    for _ in range(170):
        cluster.create(1)
    assert is_within_a_tenth(cluster.of_brokers(cluster.load.replicas))
    assert is_within_a_tenth(cluster.of_brokers(cluster.load.preferred))


def test_the_followers_of_a_leader_that_is_always_asked_for_are_relieved():
    cluster = PlacedCluster(shaped(9))
    for _ in range(200):
        cluster.create(1, leader=1)
    assert is_within_a_tenth(cluster.of_brokers(cluster.load.replicas)[1:])
