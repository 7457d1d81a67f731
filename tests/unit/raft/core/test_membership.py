"""The configuration in force, whatever happens to the log, and its bytes."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.raft.core.membership import (
    MembershipHistory,
    changed,
    decode_configuration,
    encode_configuration,
)
from odradek.raft.core.quorum import Configuration
from odradek.raft.core.types import CONFIGURATION, NORMAL, Entry

NODES = st.frozensets(st.integers(-5, 2**31 - 1), max_size=6)


def of(*voters):
    return Configuration(frozenset(voters))


def entry(configuration, term=1):
    return Entry(term, CONFIGURATION, encode_configuration(configuration))


PLAIN = Entry(1, NORMAL, b"x")


def test_truncation_brings_back_the_one_before():
    membership = MembershipHistory(of(1), is_recorded=False)
    membership.replace_from(1, [entry(of(1, 2)), PLAIN, entry(of(3))])
    membership.replace_from(4, [PLAIN])
    assert membership.configuration == of(3)
    membership.replace_from(3, [PLAIN])
    assert (membership.configuration, membership.index) == (of(1, 2), 1)
    membership.replace_from(1, [])
    assert (membership.configuration, membership.index, membership.needs_record) == (of(1), 0, True)


def test_compaction_keeps_what_is_in_force_at_the_base():
    membership = MembershipHistory(of(1), is_recorded=False)
    membership.replace_from(1, [PLAIN, entry(of(1, 2)), PLAIN, entry(of(1, 2, 3))])
    membership.compact(1)
    assert membership.needs_record is False and membership.at(1) == of(1)
    membership.compact(3)
    assert (membership.at(3), membership.configuration, membership.index) == (of(1, 2), of(1, 2, 3), 4)
    membership.replace_from(4, [PLAIN])
    assert (membership.configuration, membership.needs_record) == (of(1, 2), False)
    membership.reset(of(7))
    assert (membership.configuration, membership.index, membership.needs_record) == (of(7), 0, False)


def test_targets_that_cannot_be():
    with pytest.raises(ValueError, match="at least one voter"):
        changed(of(1), [], [2])
    with pytest.raises(ValueError, match="learners at once"):
        changed(of(1), [1, 2], [2])


@given(NODES, NODES, NODES)
def test_bytes_round_trip(incoming, outgoing, learners):
    configuration = Configuration(incoming | {1}, outgoing, learners - incoming - {1})
    assert decode_configuration(encode_configuration(configuration)) == configuration


@given(st.binary(max_size=40))
def test_other_bytes_are_refused(data):
    try:
        configuration = decode_configuration(data)
    except ValueError:
        return
    assert decode_configuration(encode_configuration(configuration)) == configuration


def test_a_voter_that_is_left_out_may_lead_until_that_is_committed():
    membership = MembershipHistory(Configuration(frozenset({1, 2})), is_recorded=True)
    without = Configuration(frozenset({2, 3}))
    membership.replace_from(5, [Entry(1, CONFIGURATION, encode_configuration(without))])
    assert [membership.may_lead(node_id, 4) for node_id in (1, 2, 3, 4)] == [True, True, True, False]
    assert [membership.may_lead(node_id, 5) for node_id in (1, 2, 3, 4)] == [False, True, True, False]
