"""Examples of how `uniform` spreads topics and prefers racks. Balance and stickiness are in tests/property."""

from collections import Counter

import pytest
from tests.support.in_process.step_lengths import counted

from odradek.common.slices import finish
from odradek.node.groups.assignors.spec import MemberSpec
from odradek.node.groups.assignors.uniform import assign_uniform


def member(topics, previous=(), rack=None):
    return MemberSpec("m", None, rack, topics, previous)


def no_racks(partition):
    raise AssertionError("no member has a rack")


def assign(members, racks=no_racks):
    return [sorted(target) for target in finish(assign_uniform(members, racks))]


def by_topic(target):
    return Counter(topic for topic, _ in target)


def test_nothing_to_assign():
    assert assign([]) == []
    assert assign([member({}, [(b"a", 0)]), member({b"a": 0})]) == [[], []]


def test_previous_partitions_count_only_if_they_exist_are_subscribed_and_are_not_taken():
    first = member({b"a": 2}, [(b"a", 1), (b"a", 2), (b"a", -1), (b"b", 0), (b"gone", 0)])
    second = member({b"a": 2, b"b": 1}, [(b"a", 1), (b"a", 0)])
    assert assign([first, second]) == [[(b"a", 1)], [(b"a", 0), (b"b", 0)]]


@pytest.mark.parametrize(
    ("members", "topics", "part"),
    [(1, {b"a": 100, b"b": 10}, {b"a": 50, b"b": 5}), (10, {b"a": 33, b"b": 22}, {b"a": 3, b"b": 2})],
)
def test_a_member_that_joins_gets_its_part_of_each_topic(members, topics, part):
    old = [member(topics, target) for target in assign([member(topics)] * members)]
    assert by_topic(assign([*old, member(topics)])[-1]) == part


def test_a_free_partition_goes_to_a_member_that_has_none_of_its_topic():
    topics = {b"a": 2, b"b": 1}
    assert assign([member(topics, [(b"a", 0)]), member(topics, [(b"b", 0)])])[1] == [(b"a", 1), (b"b", 0)]


def test_free_partitions_are_placed_again_before_an_owned_one_moves():
    last = member({b"a": 2, b"c": 3}, [(b"a", 0)])
    targets = assign([member({b"b": 2, b"c": 3}), member({b"a": 2, b"b": 2}), last])
    assert (b"a", 0) in targets[2]
    assert sorted(map(len, targets)) == [2, 2, 3]


def test_new_partitions_go_to_the_rack_of_a_replica():
    topics, members = {b"a": 12, b"b": 6}, "xxyyzz"
    targets = assign([member(topics, rack=rack) for rack in members], lambda one: ["xyz"[one[1] % 3], "w"])
    assert [{"xyz"[index % 3] for _, index in target} for target in targets] == [{rack} for rack in members]
    assert [by_topic(target) for target in targets] == [{b"a": 2, b"b": 1}] * 6


@pytest.mark.parametrize("rack", "xyz")
def test_the_rack_decides_who_gets_one_more(rack):
    members = [member({b"a": 4}, [(b"a", index)], own) for index, own in enumerate("xyz")]
    assert (b"a", 3) in assign(members, lambda _: [rack])["xyz".index(rack)]


def test_a_partition_without_a_near_member_does_not_take_the_room_of_one_that_has():
    members = [member({b"a": 2}, rack="x"), member({b"a": 2})]
    assert assign(members, lambda one: ["x"] if one[1] else []) == [[(b"a", 1)], [(b"a", 0)]]


WIDE = {b"%d" % number: 1 for number in range(3000)}
ALL = [(topic, 0) for topic in WIDE]
ONE = {b"a": 6000}


@pytest.mark.ci
@pytest.mark.parametrize(
    "members",
    [
        [member(ONE, [(b"a", index) for index in range(6000)]), *[member(ONE, rack="x")] * 3000],
        [member(WIDE, ALL), member(WIDE), member(WIDE)],
        [member({b"%d" % number: 2, b"%d" % (number + 1): 2}) for number in range(2000)],
    ],
    ids=["many members", "many topics", "many subscriptions"],
)
def test_steps_are_short_and_the_work_is_linear(members):
    targets, lines = counted(assign_uniform(members, lambda _: ["x"]))
    assert lines < 400 * sum(map(len, targets))
