import asyncio
import gc

import pytest

from odradek.node.controller.operations import ControllerError
from odradek.node.quorum import voters as module
from odradek.node.quorum.voters import VoterChanges, follow
from odradek.proto.kafka.errors import ErrorCode
from odradek.raft.core.progress import ProgressState
from odradek.raft.core.quorum import Configuration
from odradek.raft.core.status import MemberStatus, Status
from odradek.raft.core.types import Role
from odradek.raft.ports import MembershipChangeError, NotLeaderError

KNOWN = frozenset((1, 2, 3))


class Group:
    """Agrees on a change at once, unless told to fail; learners are at `learned`."""

    def __init__(self, voters=KNOWN, learners=frozenset()):
        self.is_leader = True
        self.is_membership_committed = True
        self.membership = Configuration(voters, frozenset(), learners)
        self.learned = 10
        self.silent = frozenset[int]()
        self.steps = []
        self.failure = None
        self.on_step = lambda: None

    def status(self):
        members = tuple(
            MemberStatus(
                one,
                one in self.membership.voters,
                10 if one in self.membership.voters else self.learned,
                ProgressState.REPLICATE,
                None if one in self.silent else 0,
                0,
            )
            for one in sorted(self.membership.members if self.is_leader else ())
        )
        role = Role.LEADER if self.is_leader else Role.FOLLOWER
        return Status(role, 1, 1, 10, 10, 10, self.membership, members if self.is_leader else ())

    def claim_leadership(self):
        self.is_leader = True

    def change_membership(self, voters, learners):
        future = asyncio.get_running_loop().create_future()
        self.steps.append((sorted(voters), sorted(learners)))
        if self.failure is not None:
            future.set_exception(self.failure)
        else:
            self.membership = Configuration(voters, frozenset(), learners)
            future.set_result(None)
        self.on_step()
        return future


async def refusal(changes, voters, *, until_committed=True):
    with pytest.raises(ControllerError) as refused:
        await changes.change(voters, until_committed=until_committed)
    return refused.value.error


async def test_who_votes_no_more_goes_on_learning():
    group = Group()
    await VoterChanges(group, KNOWN).change(frozenset((1, 3)), until_committed=True)
    assert group.steps == [([1, 3], [2])]


async def test_a_learner_that_is_caught_up_votes_at_once():
    group = Group(frozenset((1, 3)), frozenset((2,)))
    await VoterChanges(group, KNOWN).change(KNOWN, until_committed=True)
    assert group.steps == [([1, 2, 3], [])]


async def test_who_is_no_member_learns_first():
    group = Group(frozenset((1, 3)))
    await VoterChanges(group, KNOWN).change(KNOWN, until_committed=True)
    assert group.steps == [([1, 3], [2]), ([1, 2, 3], [])]


async def test_a_learner_that_is_behind_is_waited_for(monkeypatch):
    monkeypatch.setattr(module, "_POLL_MS", 0)
    group = Group(frozenset((1, 3)), frozenset((2,)))
    group.learned = 9
    changes = VoterChanges(group, KNOWN)
    change = asyncio.ensure_future(changes.change(KNOWN, until_committed=True))
    for _ in range(5):
        await asyncio.sleep(0)
    assert group.steps == []
    assert await refusal(changes, KNOWN) is ErrorCode.REQUEST_TIMED_OUT, "one change at a time"
    group.learned = 10
    await change
    assert group.steps == [([1, 2, 3], [])]


async def test_a_learner_that_stays_behind_is_no_voter(monkeypatch):
    monkeypatch.setattr(module, "CATCH_UP_MS", 1)
    group = Group(frozenset((1, 3)), frozenset((2,)))
    group.learned = 9
    assert await refusal(VoterChanges(group, KNOWN), KNOWN) is ErrorCode.REQUEST_TIMED_OUT
    assert group.steps == []


@pytest.mark.parametrize(("silent", "is_begun"), [({3}, False), ({2}, True), ({1, 2}, False)])
async def test_most_of_the_voters_that_stay_must_answer(monkeypatch, silent, is_begun):
    """Voter 2 is removed. With the vote of a node that is down the quorum would be lost."""
    monkeypatch.setattr(module, "ANSWER_MS", 1)
    group = Group()
    group.silent = frozenset(silent)
    changes = VoterChanges(group, KNOWN)
    if is_begun:
        await changes.change(frozenset((1, 3)), until_committed=True)
    else:
        assert await refusal(changes, frozenset((1, 3))) is ErrorCode.REQUEST_TIMED_OUT
    assert bool(group.steps) == is_begun


async def test_a_change_ends_with_its_node():
    group = Group(frozenset((1, 3)), frozenset((2,)))
    group.learned = 9
    changes = VoterChanges(group, KNOWN)
    work = changes.begin(KNOWN)
    await asyncio.sleep(0)
    changes.stop()
    await asyncio.wait([work])
    assert work.cancelled() and group.steps == []


async def test_leadership_that_was_lost_before_the_call():
    group = Group()
    group.is_leader = False
    assert await refusal(VoterChanges(group, KNOWN), frozenset((1, 3))) is ErrorCode.NOT_CONTROLLER


async def test_leadership_that_is_lost_meanwhile(monkeypatch):
    monkeypatch.setattr(module, "_POLL_MS", 0)
    group = Group(frozenset((1, 3)))
    group.learned = 9
    group.on_step = lambda: setattr(group, "is_leader", False)
    assert await refusal(VoterChanges(group, KNOWN), KNOWN) is ErrorCode.NOT_CONTROLLER


@pytest.mark.parametrize(
    ("failure", "error"),
    [
        (MembershipChangeError("another one"), ErrorCode.REQUEST_TIMED_OUT),
        (NotLeaderError(2), ErrorCode.NOT_CONTROLLER),
    ],
)
async def test_what_raft_refuses(failure, error):
    group = Group()
    group.failure = failure
    assert await refusal(VoterChanges(group, KNOWN), frozenset((1, 3))) is error


async def test_a_change_that_nobody_waits_for_goes_on_by_itself(monkeypatch, caplog):
    monkeypatch.setattr(module, "CATCH_UP_MS", 1)
    group = Group(frozenset((1, 3)), frozenset((2,)))
    changes = VoterChanges(group, KNOWN)
    await changes.change(KNOWN, until_committed=False)
    assert group.steps == []
    assert changes._work is not None
    await changes._work
    assert group.steps == [([1, 2, 3], [])]
    group.failure = NotLeaderError(2)
    await changes.change(frozenset((1, 3)), until_committed=False)
    with pytest.raises(ControllerError):
        await changes._work
    assert "the change of the voters is not complete" in caplog.text


async def test_a_change_whose_client_is_gone_may_fail_and_is_logged(monkeypatch, caplog):
    monkeypatch.setattr(module, "CATCH_UP_MS", 1)
    complaints = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: complaints.append(context))
    group = Group(frozenset((1, 3)), frozenset((2,)))
    group.learned = 9
    client = asyncio.ensure_future(VoterChanges(group, KNOWN).change(KNOWN, until_committed=True))
    await asyncio.sleep(0)
    client.cancel()
    for _ in range(100):
        if caplog.text:
            break
        await asyncio.sleep(0.01)
    gc.collect()
    assert "the change of the voters is not complete" in caplog.text and complaints == []


async def test_a_change_is_complete_when_all_shards_have_followed(monkeypatch):
    monkeypatch.setattr(module, "_POLL_MS", 0)
    metadata, shard = Group(), Group()
    changes = VoterChanges(metadata, KNOWN, [shard])
    change = asyncio.ensure_future(changes.change(frozenset((1,)), until_committed=True))
    for _ in range(5):
        await asyncio.sleep(0)
    assert metadata.steps and not change.done()
    follow(metadata, shard)
    shard.is_membership_committed = False
    for _ in range(5):
        await asyncio.sleep(0)
    assert not change.done(), "that could still be taken back"
    shard.is_membership_committed = True
    await change
    monkeypatch.setattr(module, "CATCH_UP_MS", 1)
    assert await refusal(changes, frozenset((1, 2))) is ErrorCode.REQUEST_TIMED_OUT


async def test_other_groups_follow():
    metadata, shard = Group(frozenset((1, 3)), frozenset((2,))), Group()
    follow(metadata, shard)
    follow(metadata, shard)
    assert shard.steps == [([1, 3], [2])]
    for group in (metadata, shard):
        group.membership = Configuration(frozenset((1, 3)), KNOWN)
        follow(metadata, shard)
        group.membership = Configuration(frozenset((1, 3)))
    shard.is_leader = False
    follow(metadata, Group())
    follow(metadata, shard)
    assert len(shard.steps) == 1, "one step at a time, where the group is led"


async def test_a_step_that_fails_is_tried_again():
    metadata, shard = Group(frozenset((1, 3)), frozenset((2,))), Group()
    shard.failure = MembershipChangeError("another one")
    follow(metadata, shard)
    await asyncio.sleep(0)
    shard.failure = None
    follow(metadata, shard)
    assert shard.membership == metadata.membership
