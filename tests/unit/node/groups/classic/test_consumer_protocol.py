"""Subscriptions and assignments, against kafka-python's encoding; bytes that are none are refused."""

import contextlib
import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st
from kafka.protocol.consumer.metadata import ConsumerProtocolAssignment, ConsumerProtocolSubscription

from odradek.common.slices import finish
from odradek.node.groups.classic.consumer_protocol import (
    MalformedAssignmentError,
    decode_assignment,
    encode_assignment,
    encode_subscription,
    subscribed_topics,
)

topics = st.sets(st.text(min_size=1, max_size=20), max_size=5)
assignments = st.dictionaries(
    st.text(min_size=1, max_size=20), st.lists(st.integers(0, 2**31 - 1), min_size=1, max_size=5), max_size=4
)


@given(topics)
def test_subscriptions_are_read_by_kafka_python_and_by_the_coordinator(names):
    data = finish(encode_subscription(names))
    assert set(ConsumerProtocolSubscription.decode(data).topics) == names
    assert subscribed_topics(data) == frozenset(names)


@given(assignments)
def test_assignments_go_both_ways(assignment):
    data = finish(encode_assignment(assignment))
    theirs = ConsumerProtocolAssignment.decode(data)
    assert {one[0]: list(one[1]) for one in theirs.assigned_partitions} == assignment
    assert finish(decode_assignment(data)) == assignment


def test_by_hand():
    assert finish(encode_subscription(["b", "a", "b"])) == bytes.fromhex(
        "0000 00000002 0001 61 0001 62 ffffffff"
    )
    data = bytes.fromhex("0003 00000001 0001 61 00000002 00000001 00000004") + b"what later versions append"
    assert finish(decode_assignment(data)) == {"a": [1, 4]}
    assert finish(decode_assignment(b"")) == {}


@given(st.binary(max_size=80))
def test_any_bytes_are_read_or_refused(data):
    subscribed_topics(data)
    with contextlib.suppress(MalformedAssignmentError):
        finish(decode_assignment(data))


@pytest.mark.parametrize("count", [2**31 - 1, 1000])
def test_counts_that_lie_allocate_nothing(count):
    with pytest.raises(MalformedAssignmentError):
        finish(decode_assignment(struct.pack(">hihsi", 0, 1, 1, b"a", count)))
    with pytest.raises(MalformedAssignmentError):
        finish(decode_assignment(struct.pack(">hi", 0, count)))


def test_topics_of_a_subscription_of_any_version():
    head = b"\0\0\0\2\0\1a\0\2bc"
    for version in range(4):
        found = subscribed_topics(version.to_bytes(2, "big") + head + b"whatever follows")
        assert found == frozenset({"a", "bc"})


def test_what_is_no_subscription():
    for data in (
        b"",
        b"\0\0\0\0\0",
        b"\xff\xff\0\0\0\0",
        b"\0\0\xff\xff\xff\xff",
        b"\0\0\x7f\xff\xff\xff\0\1a",
        b"\0\0\0\0\0\1\0\5a",
        b"\0\0\0\0\0\1\xff\xff",
        b"\0\0\0\0\0\1\0\1\xff",
        b"\0\0\0\0\0\2\0\1a\0",
    ):
        assert subscribed_topics(data) is None, data
