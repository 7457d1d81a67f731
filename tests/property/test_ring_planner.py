"""The moves into the ring of brokers, on seeded clusters of many shapes."""

from collections import Counter
from random import Random

import pytest
from tests.support.cluster_shapes import PlacedCluster, check_rules, followers, random_shape, shaped

from odradek.client.cli.tasks.planner import (
    BrokerState,
    Placement,
    plan_decommission,
    plan_rebalance,
    plan_replica_count,
)
from odradek.client.cli.tasks.ring_planner import count_followers, plan_ring


def states(members):
    return [BrokerState(*one) for one in members]


def as_partitions(placements, topic_size, size_bytes=lambda: 100):
    return [
        Placement(f"t{at // topic_size}", at % topic_size, replicas, replicas, size_bytes())
        for at, replicas in enumerate(placements)
    ]


def in_ring(members, count):
    return as_partitions(PlacedCluster(members).create(count), len(members))


def scattered(members, count, random, factors=(3,)):
    """Partitions whose leaders take turns, with followers on any other hosts."""
    placements = []
    for at in range(count):
        leader = members[at % len(members)]
        others = {one.host: one.broker_id for one in random.sample(members, len(members))}
        del others[leader.host]
        placements.append((leader.broker_id, *list(others.values())[: random.choice(factors) - 1]))
    return as_partitions(placements, len(members), lambda: random.choice([0, 70, random.randrange(10**12)]))


def rebalance(brokers, partitions, topics=()):
    return plan_ring(brokers, partitions, topics, plan_rebalance(brokers, partitions, topics))


def applied(partitions, plan):
    return [one._replace(replicas=plan[one], holders=plan[one]) if one in plan else one for one in partitions]


def lists(partitions):
    return [one.replicas for one in partitions]


def held(partitions):
    return sorted(Counter(broker for one in partitions for broker in one.replicas).values())


def led(partitions):
    return sorted(Counter(one.replicas[0] for one in partitions).values())


def copies(plan):
    return sum(len(set(new) - set(one.holders)) for one, new in plan.items())


@pytest.mark.ci
@pytest.mark.parametrize("seeds", [range(10), pytest.param(range(10, 150), marks=pytest.mark.ci)], ids=str)
def test_the_ring_costs_no_balance_and_a_second_rebalance_moves_nothing(seeds):
    for seed in seeds:
        random = Random(seed)
        members = random_shape(random)[:16]
        factors = random.choice([[3], [3], [2], [1, 2, 3]])
        partitions = scattered(members, random.randint(1, 8 * len(members)), random, factors)
        brokers = [one._replace(is_cordoned=random.random() < 0.03) for one in states(members)]
        plan = rebalance(brokers, partitions)
        after, balanced = applied(partitions, plan), applied(partitions, plan_rebalance(brokers, partitions))
        assert held(after) == held(balanced), seed
        assert rebalance(brokers, after) == {}, seed
        under_way = [one._replace(replicas=plan.get(one, one.replicas)) for one in partitions]
        assert rebalance(brokers, under_way) == {}, seed
        cordoned = {one.node_id for one in brokers if one.is_cordoned}
        for one, new in plan.items():
            assert len(new) == len(one.replicas), seed
            assert cordoned.isdisjoint(set(new) ^ set(one.replicas)), seed
            if not cordoned:
                check_rules(members, new)
        if not cordoned:
            assert led(after)[-1] <= led(balanced)[-1], seed
            assert count_followers(lists(after)) <= 6, seed


@pytest.mark.parametrize("racks", [[12], [13], [4, 4, 4], [[4, 4, 4]]], ids=str)
def test_scattered_replicas_end_in_the_ring_of_the_controller(racks):
    members = shaped(*racks)
    partitions = scattered(members, 10 * len(members) + 5, Random(1))
    after = applied(partitions, rebalance(states(members), partitions))
    assert followers(lists(after)) == followers(lists(in_ring(members, 50)))
    assert len({replicas[:2] for replicas in lists(after)}) == 2 * len(members)
    assert max(Counter((one.topic, one.replicas[0]) for one in after).values()) <= 2


@pytest.mark.parametrize("racks", [[12], [13], [[4, 4, 4]]], ids=str)
def test_what_the_controller_has_placed_stays(racks):
    members = shaped(*racks)
    assert rebalance(states(members), in_ring(members, 20 * len(members) + 7)) == {}


def test_an_added_broker_gets_the_least_copies_that_keep_the_ring():
    partitions = in_ring(shaped(12), 12 * 13)
    plan = rebalance(states(shaped(13)), partitions)
    assert {len(some) for some in followers(lists(applied(partitions, plan))).values()} == {2}
    # It needs 36 replicas. The list that it leads takes one partition from each of the 12 others, with their followers.
    assert 36 < copies(plan) <= 36 + 2 * 12


@pytest.mark.ci
def test_a_small_gain_is_not_worth_a_large_copy_unless_the_topics_are_named():
    members = shaped(4, 4, 4)
    cluster = PlacedCluster(members)
    random = Random(1)
    partitions = as_partitions(cluster.create(360), 12, lambda: random.randrange(10**9))
    brokers = [*states(members), BrokerState(13, "rack2", 13)]
    balanced = plan_rebalance(brokers, partitions)
    assert rebalance(brokers, partitions) == balanced
    assert rebalance(brokers, applied(partitions, balanced)) == {}
    named = rebalance(brokers, partitions, {one.topic for one in partitions})
    assert count_followers(lists(applied(partitions, named))) < count_followers(
        lists(applied(partitions, balanced))
    )


def test_one_partition_outside_the_ring_moves_alone():
    members = shaped(13)
    partitions = as_partitions(PlacedCluster(members).create(13 * 3 + 2), 1)
    leader, first, second = (stray := partitions[0]).replicas
    far = (leader + 5) % 13 + 1
    partitions[0] = stray._replace(replicas=(leader, first, far), holders=(leader, first, far))
    plan = rebalance(states(members), partitions)
    assert {one: set(new) for one, new in plan.items()} == {partitions[0]: {leader, first, second}}


def test_partitions_without_followers_even_out_the_rest():
    members = shaped(6)
    crowded = [Placement("single", number, (1,), (1,), 10**12) for number in range(12)]
    partitions = scattered(members, 60, Random(1)) + crowded
    assert count_followers(lists(applied(partitions, rebalance(states(members), partitions)))) == 2


@pytest.mark.ci
def test_a_decommission_adds_few_followers_and_a_rebalance_closes_the_ring():
    members = shaped(30)
    partitions = in_ring(members, 900)
    after = applied(partitions, plan_decommission(states(members), partitions, {7}))
    assert count_followers(lists(after)) < 4
    rest = states([one for one in members if one.broker_id != 7])
    plan = rebalance(rest, after)
    assert count_followers(lists(applied(after, plan))) == 2
    assert len(plan) <= 90


def test_a_decommission_spreads_large_partitions():
    members = shaped(5)
    large = [Placement("large", number, (5,), (5,), 10**9) for number in range(4)]
    small = as_partitions([(5,)] * 40, 40)
    plan = plan_decommission(states(members), large + small, {5})
    assert sorted(plan[one] for one in large) == [(1,), (2,), (3,), (4,)]


def test_further_replicas_go_to_the_neighbours_unless_they_have_too_much():
    members = shaped(8)
    single = as_partitions(PlacedCluster(members).create(16, 1), 16)
    plan = plan_replica_count(states(members), single, "t0", 3)
    assert followers(plan.values()) == followers(lists(in_ring(members, 8)))
    busy = [Placement("busy", number, (2,), (2,), 0) for number in range(10)]
    queue = Placement("queue", 0, (1,), (1,), 0)
    assert plan_replica_count(states(members), [*busy, queue], "queue", 3) == {queue: (1, 3, 4)}


def test_topics_go_into_the_ring_one_after_the_other():
    members = shaped(9)
    partitions = scattered(members, 45, Random(1))
    for topic in sorted({one.topic for one in partitions}):
        plan = rebalance(states(members), partitions, [topic])
        assert {one.topic for one in plan} == {topic}
        partitions = applied(partitions, plan)
    assert count_followers(lists(partitions)) == 2


def test_nothing_moves_for_the_ring_without_a_gain_or_while_a_broker_is_down():
    brokers = states(shaped(6))
    groups = as_partitions([(1, 3, 5), (3, 5, 1), (5, 1, 3), (2, 4, 6), (4, 6, 2), (6, 2, 4)], 6)
    assert rebalance(brokers, groups) == {}
    partitions = scattered(shaped(6), 60, Random(1))
    brokers[0] = brokers[0]._replace(is_alive=False)
    assert rebalance(brokers, partitions) == plan_rebalance(brokers, partitions)
