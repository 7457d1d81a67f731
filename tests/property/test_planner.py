"""The planner of cluster tasks on seeded random clusters, and against brute force on small ones."""

from collections import Counter
from functools import partial
from itertools import combinations, product
from random import Random

import pytest

from odradek.client.cli.tasks.planner import (
    BrokerState,
    Placement,
    PlanningError,
    plan_decommission,
    plan_rebalance,
    plan_replica_count,
)
from odradek.proto.schemas import SCHEMAS_TOPIC

SEEDS = range(150)


def cluster(seed, brokers_max=5, partitions_max=4, factor_max=3):
    """Brokers with uneven racks, a few on one host, and partitions that crowd on the first brokers."""
    random = Random(seed)
    racks = random.choice([[""], ["a", "b"], ["a", "b", "c"], ["a", "a", "b"]])
    brokers = [BrokerState(one, random.choice(racks), one) for one in range(random.randint(3, brokers_max))]
    if random.random() < 0.25:
        brokers[-1] = brokers[0]._replace(node_id=brokers[-1].node_id)
    old = [one.node_id for one in brokers[: random.randint(2, len(brokers))] if one.host == one.node_id]
    partitions = []
    for number in range(random.randint(1, partitions_max)):
        replicas = tuple(random.sample(old, random.randint(1, min(factor_max, len(old)))))
        size = random.choice([0, 1, 5, 70, random.randrange(10**12)])
        partitions.append(Placement(random.choice("tu"), number, replicas, replicas, size))
    return random, brokers, partitions


def squares(items):
    return sum(count * count for count in Counter(items).values())


def allowed(brokers, count, *, keep=(), among=None):
    """All sets of replicas on different hosts with the best spread over racks."""
    sets = [
        some
        for some in combinations([one for one in brokers if among is None or one.node_id in among], count)
        if len({one.host for one in some}) == count and set(keep) <= {one.node_id for one in some}
    ]
    best = min((squares(one.rack for one in some) for some in sets), default=0)
    return [{one.node_id for one in some} for some in sets if squares(one.rack for one in some) == best]


def score(partitions, placed):
    """How uneven the brokers are, the bytes copied, and the replicas copied."""
    new = [len(set(replicas) - set(one.replicas)) for one, replicas in zip(partitions, placed)]
    copied = sum(one.size_bytes * count for one, count in zip(partitions, new))
    return squares(broker for replicas in placed for broker in replicas), copied, sum(new)


def check_best(partitions, plan, options):
    placed = [plan.get(one, one.replicas) for one in partitions]
    assert all(
        set(replicas) in sets and len(set(replicas)) == len(replicas)
        for replicas, sets in zip(placed, options)
    )
    assert score(partitions, placed) == min(score(partitions, other) for other in product(*options))
    return placed


def applied(partitions, plan, *, is_done=True):
    return [
        one._replace(replicas=plan[one], holders=plan[one] if is_done else one.holders)
        if one in plan
        else one
        for one in partitions
    ]


def check_settled(planner, partitions, plan):
    """Neither a plan that is carried out nor one that is under way is followed by another."""
    assert planner(applied(partitions, plan)) == {}
    assert planner(applied(partitions, plan, is_done=False)) == {}


@pytest.mark.ci
def test_a_rebalance_is_as_even_and_as_cheap_as_any():
    for seed in SEEDS:
        _, brokers, partitions = cluster(seed)
        plan = plan_rebalance(brokers, partitions)
        placed = check_best(partitions, plan, [allowed(brokers, len(one.replicas)) for one in partitions])

        def leader_score(leaders, partitions=partitions):
            return squares(leaders), sum(new != one.replicas[0] for one, new in zip(partitions, leaders))

        assert leader_score([one[0] for one in placed]) == min(map(leader_score, product(*placed))), seed
        check_settled(partial(plan_rebalance, brokers), partitions, plan)


def test_a_decommission_moves_only_what_must_go_and_evens_out_the_rest():
    refused = 0
    for seed in SEEDS:
        random, brokers, partitions = cluster(seed, brokers_max=6, partitions_max=6)
        leaving = set(random.sample(range(3), random.randint(1, 2)))
        rest = {one.node_id for one in brokers} - leaving
        options = [
            allowed(brokers, len(one.replicas), keep=set(one.replicas) - leaving, among=rest)
            for one in partitions
        ]
        planner = partial(plan_decommission, brokers, leaving=leaving)
        if not all(options):
            refused += 1
            with pytest.raises(PlanningError):
                planner(partitions)
            continue
        plan = planner(partitions)
        check_best(partitions, plan, options)
        assert all(new[0] == one.replicas[0] or one.replicas[0] in leaving for one, new in plan.items()), seed
        check_settled(planner, partitions, plan)
    assert 0 < refused < len(SEEDS) / 2


def test_another_number_of_replicas_only_adds_or_drops():
    for seed in SEEDS:
        random, brokers, partitions = cluster(seed, partitions_max=7)
        count = random.randint(1, len({one.host for one in brokers}))
        planner = partial(plan_replica_count, brokers, topic="t", count=count)
        plan, own = planner(partitions), [one for one in partitions if one.topic == "t"]
        options = [
            allowed(brokers, count, keep=one.replicas)
            if count >= len(one.replicas)
            else allowed(brokers, count, among=one.replicas)
            for one in own
        ]
        assert plan.keys() <= set(own), seed
        check_best(own, plan, options)
        check_settled(planner, partitions, plan)


@pytest.mark.ci
def test_larger_clusters_with_dead_and_cordoned_brokers():
    for seed in range(30):
        random, brokers, partitions = cluster(seed, brokers_max=10, partitions_max=100, factor_max=4)
        brokers = [
            one._replace(is_alive=random.random() > 0.1, is_cordoned=random.random() < 0.1) for one in brokers
        ]
        usable = {one.node_id for one in brokers if one.is_alive and not one.is_cordoned}
        dead = {one.node_id for one in brokers if not one.is_alive}
        plan = plan_rebalance(brokers, partitions)
        for one, new in plan.items():
            assert len({brokers[broker].host for broker in new}) == len(one.replicas), seed
            assert set(new) ^ set(one.replicas) <= usable and dead.isdisjoint(new), seed
        check_settled(partial(plan_rebalance, brokers), partitions, plan)


@pytest.mark.ci
def test_thousands_of_partitions_end_within_one_of_each_other():
    random = Random(1)
    brokers = [BrokerState(one, "abc"[one % 3], one) for one in range(9)]
    partitions = [
        Placement("t", number, replicas, replicas, random.randrange(10**9))
        for number in range(2000)
        for replicas in [tuple(random.sample(range(3), 3))]
    ]
    placed = [one.replicas for one in applied(partitions, plan_rebalance(brokers, partitions))]
    assert all({broker % 3 for broker in replicas} == {0, 1, 2} for replicas in placed)
    assert set(Counter(broker for replicas in placed for broker in replicas).values()) == {666, 667}
    assert set(Counter(replicas[0] for replicas in placed).values()) == {222, 223}


@pytest.mark.parametrize(
    ("planner", "expected"),
    [
        (partial(plan_decommission, leaving={1}), {2, 4}),
        (partial(plan_replica_count, topic="t", count=2), {2, 4}),
        (plan_rebalance, {1, 2}),
    ],
)
def test_a_new_replica_on_a_broker_that_died_is_replaced(planner, expected):
    brokers = [BrokerState(one, "", one, is_alive=one != 3) for one in (1, 2, 3, 4)]
    holders = (2,) if getattr(planner, "func", None) is plan_replica_count else (1, 2)
    other = Placement("u", 0, (1,), (1,), 0)
    moving = Placement("t", 0, (3, 2), holders, 100)
    assert set(planner(brokers, [moving, other])[moving]) == expected


def test_fewer_replicas_drop_the_dead_and_the_incomplete_first():
    brokers = [BrokerState(one, "", one, is_alive=one != 1) for one in (1, 2, 3, 4)]
    one = Placement("t", 0, (1, 4, 2, 3), (1, 2, 3), 100)
    assert plan_replica_count(brokers, [one], "t", 2) == {one: (2, 3)}


def test_a_decommission_drops_only_those_replicas_of_the_schemas_that_have_no_host():
    brokers = [BrokerState(one, "", one) for one in (1, 2, 3, 4)]
    schemas = Placement(SCHEMAS_TOPIC, 0, (3, 2, 1), (3, 2, 1), 0)
    for leaving, expected in ([3], {1, 2, 4}), ([3, 4], {1, 2}), ([2, 3, 4], {1}):
        assert set(plan_decommission(brokers, [schemas], leaving)[schemas]) == expected
    with pytest.raises(PlanningError):
        plan_decommission(brokers, [schemas._replace(topic="orders")], [3, 4])
    with pytest.raises(PlanningError):
        plan_decommission([*brokers[:3], brokers[3]._replace(is_alive=False)], [schemas], [3])


def test_a_rebalance_of_one_topic_spreads_that_topic():
    brokers = [BrokerState(one, "", one) for one in (1, 2)]
    large = [Placement("large", number, (1,), (1,), 100) for number in range(2)]
    small = [Placement("small", number, (2,), (2,), 1) for number in range(2)]
    assert plan_rebalance(brokers, large + small) == {}
    assert list(plan_rebalance(brokers, large + small, ["large"]).values()) == [(2,)]
