"""The server-side `range` gives the results of Kafka's."""

import pytest
from tests.support.in_process.step_lengths import counted

from odradek.common.slices import finish
from odradek.node.groups.assignors.range import assign_range
from odradek.node.groups.assignors.spec import MemberSpec


def member(member_id, topics, instance_id=None):
    return MemberSpec(member_id, instance_id, "rack", topics, [(b"a", 0)])


def assign(*members):
    targets = finish(assign_range(members, None))
    return [" ".join(f"{topic.decode()}{index}" for topic, index in sorted(target)) for target in targets]


def test_topics_of_one_size_are_divided_alike_and_the_first_members_get_more():
    topics = {b"a": 5, b"b": 5, b"c": 1}
    assert assign(*(member(name, topics) for name in "zxy")) == ["a4 b4", "a0 a1 b0 b1 c0", "a2 a3 b2 b3"]


def test_static_members_come_first_by_instance_id():
    topics = {b"a": 4}
    members = member("a", topics), member("b", topics, "j"), member("c", topics, "i"), member("d", topics, "")
    assert assign(*members) == ["a3", "a2", "a1", "a0"]


def test_ids_are_compared_as_java_does():
    assert assign(member("\uffff", {b"a": 2}), member("\U00010000", {b"a": 2})) == ["a1", "a0"]


def test_each_topic_is_divided_among_its_own_subscribers():
    both = {b"a": 3, b"b": 3}
    members = member("x", both), member("y", {b"b": 3}), member("z", both), member("w", {})
    assert assign(*members) == ["a0 a1 b0", "b1", "a2 b2", ""]
    assert assign() == []


@pytest.mark.ci
def test_steps_are_short():
    topics = {b"%d" % number: 1 for number in range(3000)} | {b"large": 6000}
    targets, lines = counted(assign_range([member(str(number), topics) for number in range(3000)], None))
    assert sum(map(len, targets)) == 9000
    assert lines < 300_000
