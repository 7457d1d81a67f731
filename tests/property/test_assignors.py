"""The assignors of consumer and streams groups stay complete, balanced and sticky while random members come and go."""

import random
from collections import Counter

import pytest

from odradek.common.slices import finish
from odradek.node.groups.assignors.spec import MemberSpec
from odradek.node.groups.assignors.sticky import StreamsMemberSpec, assign_sticky
from odradek.node.groups.assignors.uniform import assign_uniform

SEEDS = pytest.mark.parametrize(
    "seeds", [range(20), pytest.param(range(20, 150), marks=pytest.mark.ci)], ids=["few", "more"]
)


def racks(partition):
    return ["xyz"[(partition[0][0] + partition[1]) % 3]]


def every(counts):
    return [(name, index) for name, count in sorted(counts.items()) for index in range(count)]


def fewest_moves(previous, total):
    """How many items must leave their owners so that all have equally many, give or take one."""
    each, more = divmod(total, len(previous))
    return sum(max(0, len(own) - each) for own in previous) - min(
        more, sum(len(own) > each for own in previous)
    )


def moves(previous, targets):
    return sum(len(set(old) - set(new)) for old, new in zip(previous, targets, strict=True))


def churn(rng, members, new_member):
    """Some members leave and some join, at any place."""
    members = [member for member in members if rng.random() > rng.choice([0, 0.3])]
    for _ in range(rng.choice([0, 1, 1, 4]) or not members):
        members.insert(rng.randint(0, len(members)), new_member())
    return members


def uniform(members):
    """The members with their targets, which are checked."""
    targets = finish(assign_uniform(members, racks))
    subscribed = {topic: count for member in members for topic, count in member.topics.items()}
    assert sorted(one for target in targets for one in target) == every(subscribed)
    for member, target in zip(members, targets, strict=True):
        own = {topic for topic, _ in target}
        assert own <= member.topics.keys()
        assert all(
            len(its) >= len(target) - 1 for other, its in zip(members, targets) if own & other.topics.keys()
        )
    after = [member._replace(previous=target) for member, target in zip(members, targets, strict=True)]
    assert moves(targets, finish(assign_uniform(after[::-1], racks))[::-1]) == 0
    return after


def random_topics(rng):
    return {bytes([number]): rng.choice([1, 2, 3, 7, 20]) for number in range(rng.randint(1, 6))}


@SEEDS
def test_uniform_moves_the_fewest_partitions_with_equal_subscriptions(seeds):
    for seed in seeds:
        rng = random.Random(seed)
        topics, members = random_topics(rng), []

        def new_member(rng=rng, topics=topics):
            return MemberSpec("m", None, rng.choice([None, *"xy"]), dict(topics), ())

        for _ in range(6):
            members = churn(rng, members, new_member)
            previous = [member.previous for member in members]
            members = uniform(members)
            targets = [member.previous for member in members]
            assert moves(previous, targets) == fewest_moves(previous, sum(topics.values())), seed


@SEEDS
def test_uniform_spreads_each_topic_of_a_new_group(seeds):
    for seed in seeds:
        rng = random.Random(seed)
        topics = random_topics(rng)
        members = uniform([MemberSpec("m", None, None, topics, ())] * rng.randint(1, 9))
        for topic in topics:
            counts = [sum(one == topic for one, _ in member.previous) for member in members]
            assert max(counts) - min(counts) <= 1, seed


@SEEDS
def test_uniform_is_balanced_with_different_subscriptions_and_racks_cost_no_move(seeds):
    for seed in seeds:
        rng = random.Random(seed)
        topics, members = random_topics(rng), []

        def new_member(rng=rng, topics=topics):
            own = {topic: count for topic, count in topics.items() if rng.random() < 0.5}
            stale = rng.sample([*every(topics), (b"gone", 0), (b"\0", 99)], rng.choice([0, 0, 3]))
            return MemberSpec("m", None, rng.choice("xyz"), own, stale)

        for _ in range(6):
            members = churn(rng, members, new_member)
            claims = Counter(one for member in members for one in member.previous)
            previous = [[one for one in member.previous if claims[one] == 1] for member in members]
            plain = finish(assign_uniform([member._replace(rack=None) for member in members], racks))
            reordered = [
                one._replace(topics=dict(reversed(one.topics.items())), previous=set(one.previous))
                for one in members
            ]
            members = uniform(members)
            targets = [member.previous for member in members]
            assert moves(previous, targets) == moves(previous, plain), seed
            assert finish(assign_uniform(reordered, racks)) == targets, seed


@pytest.mark.parametrize("standbys", [0, 1, 2])
@SEEDS
def test_sticky_is_balanced_and_sticky_and_keeps_the_copies_of_a_task_apart(standbys, seeds):
    for seed in seeds:
        rng = random.Random(seed)
        tasks = {name: rng.choice([1, 2, 5, 12]) for name in "abc"}
        stateful, members = rng.sample("abc", 2), []

        def new_member(rng=rng, tasks=tasks):
            offsets = {task: rng.randrange(3) for task in rng.sample([*every(tasks), ("gone", 0)], 2)}
            return StreamsMemberSpec("m", rng.choice("pqrst"), (), (), offsets)

        for _ in range(5):
            members = churn(rng, members, new_member)
            targets = finish(assign_sticky(members, tasks, stateful, standbys))
            previous, active = [member.active for member in members], [own for own, _ in targets]
            assert sorted(task for own in active for task in own) == every(tasks), seed
            assert max(map(len, active)) - min(map(len, active)) <= 1, seed
            assert moves(previous, active) == fewest_moves(previous, sum(tasks.values())), seed
            members = [one._replace(active=own, standby=more) for one, (own, more) in zip(members, targets)]
            check_standbys(members, [task for task in every(tasks) if task[0] in stateful], standbys)
            again = finish(assign_sticky(members[::-1], tasks, stateful, standbys))[::-1]
            assert [list(map(set, pair)) for pair in again] == [list(map(set, pair)) for pair in targets], (
                seed
            )


def check_standbys(members, stateful, standbys):
    copies = min(standbys, len({member.process_id for member in members}) - 1)
    assert sorted(task for member in members for task in member.standby) == sorted(stateful * copies)
    hosted = Counter((one.process_id, task) for one in members for task in (*one.active, *one.standby))
    assert set(hosted.values()) == {1}
    for giver in members:
        for taker in members:
            if len(taker.active + taker.standby) + 2 <= len(giver.active + giver.standby):
                for task in giver.standby:
                    assert taker.process_id != giver.process_id and hosted[taker.process_id, task]
