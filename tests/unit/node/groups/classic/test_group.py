import pytest

from odradek.node.groups.classic.group import TRANSITIONS, ClassicGroup, ClassicMember, GroupState
from odradek.node.groups.commands import GroupProtocol


def member(name, *protocols, instance=None, rebalance_ms=1):
    return ClassicMember(
        name, instance, name, "/h", rebalance_ms, 10, tuple(GroupProtocol(p, p.encode()) for p in protocols)
    )


def group_of(*members, protocol_type="consumer"):
    group = ClassicGroup("g", 0)
    for one in members:
        group.add(one, protocol_type)
    return group


def test_only_the_moves_of_the_protocol_are_legal():
    for before, allowed in TRANSITIONS.items():
        for after in GroupState:
            group = ClassicGroup("g", 0)
            group.state = before
            if after in allowed:
                group.move_to(after, 5)
                assert (group.state, group.state_timestamp_ms) == (after, 5)
            else:
                with pytest.raises(AssertionError):
                    group.move_to(after, 5)


def test_the_protocol_with_most_votes_among_those_all_support():
    group = group_of(member("a", "x", "y"), member("b", "y", "x"), member("c", "z", "y", "x"))
    assert group.candidate_protocols() == ("x", "y")
    assert group.select_protocol() == "y"


def test_a_tie_goes_to_the_leaders_preference():
    group = group_of(member("a", "x", "y"), member("b", "y", "x"))
    assert group.select_protocol() == "x"
    group.leader_id = "b"
    assert group.select_protocol() == "y"


def test_who_may_join():
    group = ClassicGroup("g", 0)
    assert group.supports_protocols("consumer", (GroupProtocol("x", b""),))
    assert not group.supports_protocols("consumer", ())
    assert not group.supports_protocols("", (GroupProtocol("x", b""),))
    group = group_of(member("a", "x", "y"), member("b", "y"))
    group.state = GroupState.STABLE
    assert group.supports_protocols("consumer", (GroupProtocol("y", b""),))
    assert not group.supports_protocols("consumer", (GroupProtocol("x", b""),))
    assert not group.supports_protocols("connect", (GroupProtocol("y", b""),))
    group.state = GroupState.PREPARING_REBALANCE  # it waits for a member that has only got its id
    group.remove("a")
    group.remove("b")
    assert group.supports_protocols("consumer", (GroupProtocol("x", b""),))


def test_the_longest_rebalance_timeout_counts():
    assert (
        group_of(member("a", "x", rebalance_ms=5), member("b", "x", rebalance_ms=9)).rebalance_timeout_ms == 9
    )
    assert ClassicGroup("g", 0).rebalance_timeout_ms == 0


def test_when_the_leader_goes_the_oldest_member_leads():
    group = group_of(member("a", "x"), member("b", "x"), member("c", "x"))
    group.remove("b")
    assert group.leader_id == "a"
    group.remove("a")
    assert group.leader_id == "c"
    group.remove("c")
    assert group.leader_id is None


def test_an_empty_generation_forgets_its_protocol_and_keeps_its_type():
    group = group_of(member("a", "x"))
    group.move_to(GroupState.PREPARING_REBALANCE, 1)
    group.start_generation(2)
    assert (group.generation, group.protocol_name) == (1, "x")
    group.move_to(GroupState.PREPARING_REBALANCE, 3)
    group.remove("a")
    group.start_generation(4)
    assert (group.generation, group.protocol_name, group.protocol_type) == (2, None, "consumer")
    assert group.state is GroupState.EMPTY and group.state_timestamp_ms == 4


def test_other_protocol_types_subscribe_to_nothing():
    group = group_of(member("a", "x"), protocol_type="connect")
    group.refresh_subscriptions()
    list(group.read_subscriptions())
    assert not group.is_subscribed_to("t")


def test_metadata_is_described_when_stable_only():
    group = group_of(member("a", "x"))
    group.protocol_name = "x"
    described = group.describe()
    assert (described.protocol_name, described.members[0].metadata) == ("", b"")
    group.state, group.generation = GroupState.STABLE, 4
    described = group.describe()
    assert (described.state, described.protocol_name, described.members[0].metadata) == ("Stable", "x", b"x")
    assert described.generation == 4
