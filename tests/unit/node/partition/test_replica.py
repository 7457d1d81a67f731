"""Leadership, fencing and the high watermark of one replica."""

from dataclasses import dataclass, replace

import pytest

from odradek.node.metadata.image import PartitionImage
from odradek.node.partition.isr import IsrAnswer, IsrOutcome
from odradek.node.partition.replica import Replica
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.directory.partition_offsets import PartitionOffsets

LAG_MS = 100


@dataclass(frozen=True)
class Place:
    leader: int = 1
    leader_epoch: int = 5
    isr: tuple[int, ...] = (1,)
    replicas: tuple[int, ...] = (1,)
    partition_epoch: int = 0
    eligible_leader_replicas: tuple[int, ...] = ()
    directories: tuple[bytes, ...] = ()
    adding_replicas: tuple[int, ...] = ()

    needed_in_sync = PartitionImage.needed_in_sync


def loaded(end, high_watermark=0, min_insync=1):
    return Replica(1, PartitionOffsets(0, end, end, end), high_watermark, min_insync)


def append(replica, end, now_ms, *, durable):
    replica.on_local_append(replica.offsets.log_end, now_ms)
    replica.offsets.waits_for_sync = not durable
    replica.offsets.reset_ends(end, replica.offsets.durable_end)
    return replica.advance()


def flush(replica, end):
    replica.offsets.reset_ends(replica.offsets.log_end, end)
    return replica.advance()


def leader(end=0):
    replica = loaded(end)
    replica.become_leader(Place(), 0)
    return replica


def leader_of_three(end=0, isr=(1, 2, 3), min_insync=1):
    replica = loaded(end, 0, min_insync)
    replica.become_leader(Place(isr=isr, replicas=(1, 2, 3)), 0)
    return replica


def fetch(replica, broker_id, offset, now_ms=0, epoch=7):
    return replica.on_follower_fetch(broker_id, offset, 0, now_ms, epoch)


def join(replica, broker_id, now_ms=0, *, eligible=True):
    return replica.propose_join(broker_id, 70, now_ms, LAG_MS, eligible=eligible)


def accepted(replica, proposal):
    return IsrAnswer(ErrorCode.NONE, proposal.isr, replica.leader_epoch, replica.partition_epoch + 1)


# -- alone


def test_the_high_watermark_follows_what_is_durable_not_what_is_appended():
    replica = leader()
    assert not append(replica, 10, 0, durable=False)
    assert replica.high_watermark == 0
    assert flush(replica, 7)
    assert replica.high_watermark == 7
    assert not flush(replica, 7)
    assert flush(replica, 10)


def test_a_topic_that_does_not_wait_for_its_sync_advances_at_once():
    replica = leader(end=3)
    assert replica.high_watermark == 3
    assert append(replica, 10, 0, durable=True)
    assert replica.high_watermark == 10


@pytest.mark.parametrize(
    ("epoch", "expected"),
    [
        (-1, ErrorCode.NONE),
        (5, ErrorCode.NONE),
        (4, ErrorCode.FENCED_LEADER_EPOCH),
        (6, ErrorCode.UNKNOWN_LEADER_EPOCH),
    ],
)
def test_fencing_by_leader_epoch(epoch, expected):
    assert leader().check_leader_epoch(epoch) is expected


def test_a_follower_is_fenced_before_it_says_that_it_does_not_lead():
    replica = loaded(0)
    replica.become_follower(Place(leader=2, replicas=(1, 2)))
    assert replica.check_leader_epoch(4) is ErrorCode.FENCED_LEADER_EPOCH
    assert replica.check_leader_epoch(6) is ErrorCode.UNKNOWN_LEADER_EPOCH
    assert replica.check_leader_epoch(5) is ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert replica.check_epoch(5) is ErrorCode.NONE


def test_going_back_is_a_bug():
    replica = leader(end=3)
    with pytest.raises(AssertionError):
        replica.become_leader(Place(leader_epoch=4), 0)


# -- with followers


def test_the_high_watermark_is_what_everyone_in_sync_has():
    replica = leader_of_three()
    append(replica, 10, 0, durable=False)
    assert not fetch(replica, 2, 10) and not fetch(replica, 3, 6)
    assert replica.high_watermark == 0, "the leader's own disk has not confirmed anything"
    assert flush(replica, 10) and replica.high_watermark == 6
    assert fetch(replica, 3, 10) and replica.high_watermark == 10


def test_nothing_advances_before_every_member_was_heard_of():
    replica = leader_of_three(end=5)
    assert replica.high_watermark == 0
    assert not fetch(replica, 2, 5)
    assert fetch(replica, 3, 5) and replica.high_watermark == 5


def test_under_min_isr_the_high_watermark_stands_still():
    replica = leader_of_three(isr=(1,), min_insync=2)
    assert not append(replica, 10, 0, durable=True)
    assert not replica.has_enough_replicas and replica.high_watermark == 0
    assert replica.set_min_insync_replicas(1) and replica.high_watermark == 10


def test_min_isr_asks_for_no_more_replicas_than_there_are():
    replica = loaded(0, 0, 3)
    replica.become_leader(Place(isr=(1, 2), replicas=(1, 2)), 0)
    assert replica.has_enough_replicas


def test_min_isr_does_not_wait_for_replicas_that_a_reassignment_adds():
    replica, growing = loaded(0, 0, 2), Place(replicas=(1, 2, 3), adding_replicas=(2, 3))
    replica.become_leader(growing, 0)
    assert replica.has_enough_replicas and append(replica, 10, 0, durable=True)
    # A new replica was in sync for a while, so the controller may elect it.
    replica.become_leader(replace(growing, partition_epoch=2, eligible_leader_replicas=(2,)), 0)
    assert not replica.has_enough_replicas and not append(replica, 20, 0, durable=True)
    replica.become_leader(Place(replicas=(1, 2, 3), adding_replicas=(3,), partition_epoch=3), 0)
    assert not replica.has_enough_replicas


def test_a_follower_joins_when_it_reaches_the_high_watermark_and_counts_from_the_proposal_on():
    replica = leader_of_three(isr=(1, 2))
    append(replica, 10, 0, durable=True)
    fetch(replica, 2, 10)
    fetch(replica, 3, 9)
    assert replica.high_watermark == 10 and join(replica, 3) is None, "one record short"
    fetch(replica, 3, 10)
    proposal = join(replica, 3)
    assert proposal is not None and proposal.isr == (1, 2, 3)
    assert [member.broker_epoch for member in proposal.members] == [70, 7, 7]
    assert join(replica, 3) is None, "one proposal at a time"
    append(replica, 12, 0, durable=True)
    assert not fetch(replica, 2, 12), "the maximal ISR has 3 in it already"
    assert replica.on_proposal_answered(proposal, accepted(replica, proposal)) is IsrOutcome.APPLIED
    assert replica.isr == (1, 2, 3) and replica.partition_epoch == 1
    assert replica.is_outdated(Place(isr=(1, 2), replicas=(1, 2, 3), partition_epoch=0))
    assert fetch(replica, 3, 12)


def test_a_follower_with_less_than_the_leader_began_with_does_not_join():
    replica = loaded(10, 4)  # it knew of 4 when it was elected, with 10 in its log
    replica.become_leader(Place(isr=(1, 2), replicas=(1, 2, 3)), 0)
    fetch(replica, 3, 6)
    assert join(replica, 3) is None
    fetch(replica, 3, 10)
    assert join(replica, 3) is not None


def test_the_high_watermark_waits_for_a_follower_that_is_about_to_join():
    replica = leader_of_three(isr=(1,))
    append(replica, 10, 0, durable=True)
    fetch(replica, 2, 4)
    append(replica, 20, 0, durable=True)
    fetch(replica, 2, 10, now_ms=5)  # all there was when it asked before
    assert join(replica, 2, now_ms=5) is None and replica.high_watermark == 20
    append(replica, 30, 5, durable=True)
    assert replica.high_watermark == 20
    fetch(replica, 2, 20, now_ms=6)
    assert join(replica, 2, now_ms=6) is not None


def test_the_high_watermark_does_not_wait_for_a_follower_that_returns_soon_but_far_behind():
    replica = leader_of_three(isr=(1,))
    append(replica, 10, 0, durable=True)
    fetch(replica, 2, 10)
    append(replica, 1_000, 1, durable=True)
    for offset in (10, 20):
        fetch(replica, 2, offset, now_ms=2)
        assert join(replica, 2, now_ms=2) is None
        append(replica, 1_000 + offset, 2, durable=True)
        assert replica.high_watermark == 1_000 + offset


def test_a_follower_that_wanted_to_join_and_stopped_is_let_go():
    replica = leader_of_three(isr=(1,))
    append(replica, 9, 0, durable=True)
    fetch(replica, 2, 4, now_ms=1)
    append(replica, 10, 1, durable=True)
    fetch(replica, 2, 9, now_ms=1)
    assert join(replica, 2, now_ms=1) is None and replica.followers[2].is_joining
    append(replica, 20, 1, durable=True)
    assert replica.high_watermark == 10
    assert replica.lag_deadline_ms(LAG_MS) == 102
    assert replica.propose_shrink(70, 102, LAG_MS) is None
    assert replica.advance() and replica.high_watermark == 20


def test_silence_leads_out_of_the_isr():
    replica = leader_of_three()
    for follower in (2, 3):
        fetch(replica, follower, 0, now_ms=0)
    assert replica.lag_deadline_ms(LAG_MS) is None
    append(replica, 10, 50, durable=True)
    assert replica.lag_deadline_ms(LAG_MS) == 151
    fetch(replica, 2, 10, now_ms=60)
    assert replica.propose_shrink(70, 150, LAG_MS) is None
    proposal = replica.propose_shrink(70, 151, LAG_MS)
    assert proposal is not None and proposal.isr == (1, 2)
    assert not replica.advance(), "until the controller says so, 3 counts"
    replica.on_proposal_answered(proposal, accepted(replica, proposal))
    assert not replica.advance(), "until the image says that nobody else is eligible, 3 may be elected"
    replica.become_leader(Place(isr=(1, 2), replicas=(1, 2, 3), partition_epoch=1), 151)
    assert replica.high_watermark == 10


@pytest.mark.parametrize(
    ("error", "outcome", "stands"),
    [
        (ErrorCode.INELIGIBLE_REPLICA, IsrOutcome.REFUSED, False),
        (ErrorCode.OPERATION_NOT_ATTEMPTED, IsrOutcome.REFUSED, False),
        (ErrorCode.INVALID_UPDATE_VERSION, IsrOutcome.WAIT_FOR_IMAGE, True),
        (ErrorCode.FENCED_LEADER_EPOCH, IsrOutcome.WAIT_FOR_IMAGE, True),
        (ErrorCode.NEW_LEADER_ELECTED, IsrOutcome.WAIT_FOR_IMAGE, True),
        (ErrorCode.UNKNOWN_SERVER_ERROR, IsrOutcome.RETRY, True),
    ],
)
def test_answers_of_the_controller(error, outcome, stands):
    replica = leader_of_three(isr=(1, 2))
    fetch(replica, 3, 0)
    proposal = join(replica, 3)
    assert proposal is not None
    assert replica.on_proposal_answered(proposal, IsrAnswer(error)) is outcome
    assert replica.is_maximal_member(3) is stands
    assert replica.isr == (1, 2)


def test_an_image_settles_a_proposal_and_an_answer_that_comes_later_is_nothing_to_it():
    replica = leader_of_three(isr=(1, 2))
    fetch(replica, 3, 0)
    proposal = join(replica, 3)
    assert proposal is not None
    answer = accepted(replica, proposal)
    replica.become_leader(Place(isr=(1, 2, 3), replicas=(1, 2, 3), partition_epoch=1), 0)
    assert replica.proposal is None and replica.isr == (1, 2, 3)
    assert replica.on_proposal_answered(proposal, answer) is IsrOutcome.OUTDATED


def test_a_new_leader_epoch_forgets_what_followers_had():
    replica = leader_of_three(end=5)
    fetch(replica, 2, 5)
    assert replica.become_leader(Place(leader_epoch=6, isr=(1, 2, 3), replicas=(1, 2, 3)), 9)
    assert replica.followers[2].log_end_offset == -1
    assert not replica.become_leader(Place(leader_epoch=6, isr=(1, 2, 3), replicas=(1, 2, 3)), 9)


def test_a_replica_that_is_added_is_followed_up_and_one_that_is_removed_is_not():
    replica = leader_of_three()
    replica.become_leader(Place(isr=(1, 2, 3), replicas=(1, 2, 3, 4), partition_epoch=1), 0)
    fetch(replica, 4, 0)
    proposal = join(replica, 4)
    assert proposal is not None and proposal.isr == (1, 2, 3, 4)
    replica.become_leader(Place(isr=(1, 2), replicas=(1, 2), partition_epoch=2), 0)
    assert list(replica.followers) == [2]


@pytest.mark.parametrize(
    ("broker_id", "broker_epoch", "leader_epoch", "expected"),
    [
        (2, 7, 5, ErrorCode.NONE),
        (2, 8, 5, ErrorCode.NONE),
        (2, -1, 5, ErrorCode.NONE),
        (2, 6, 5, ErrorCode.NOT_LEADER_OR_FOLLOWER),
        (9, 7, 5, ErrorCode.UNKNOWN_LEADER_EPOCH),
        (9, 7, -1, ErrorCode.NOT_LEADER_OR_FOLLOWER),
    ],
)
def test_whose_fetch_is_a_replicas(broker_id, broker_epoch, leader_epoch, expected):
    replica = leader_of_three()
    fetch(replica, 2, 0, epoch=7)
    assert replica.check_follower(broker_id, broker_epoch, leader_epoch) is expected


# -- following


def follower(end=10, high_watermark=5):
    replica = loaded(end, high_watermark)
    replica.become_follower(Place(leader=2, isr=(1, 2), replicas=(1, 2)))
    return replica


def test_a_follower_knows_as_much_of_the_high_watermark_as_it_has():
    replica = follower()
    assert replica.on_replicated(8) and replica.high_watermark == 8
    replica.offsets.log_end = 12
    assert not flush(replica, 11)
    assert replica.on_replicated(20) and replica.high_watermark == 12
    assert not replica.on_replicated(3) and replica.high_watermark == 12


def test_a_truncation_below_the_high_watermark_is_a_loss():
    assert not follower().on_truncated(5)
    replica = follower()
    assert replica.on_truncated(4) and replica.high_watermark == 4


def test_a_change_of_leader_is_news_once():
    replica = follower()
    partition_image = Place(leader=3, leader_epoch=6, isr=(1, 3), replicas=(1, 2, 3))
    assert replica.become_follower(partition_image) and not replica.become_follower(partition_image)


def test_the_low_watermark_is_the_smallest_start():
    replica = leader_of_three()
    replica.on_follower_fetch(2, 0, 3, 0, 7)
    assert replica.low_watermark((2, 3), 5) == -1
    assert replica.low_watermark((2,), 5) == 3
    assert replica.low_watermark((), 5) == 5


# -- what the controller knows otherwise


def test_what_an_eligible_replica_lacks_is_not_committed_whatever_this_node_takes_for_the_minimum():
    replica = leader_of_three(isr=(1, 2), min_insync=1)
    fetch(replica, 2, 0)
    append(replica, 10, 50, durable=True)
    partition_image = Place(isr=(1,), replicas=(1, 2, 3), partition_epoch=1, eligible_leader_replicas=(2,))
    replica.become_leader(partition_image, 60)
    assert not replica.has_enough_replicas and replica.high_watermark == 0
    replica.become_leader(Place(isr=(1,), replicas=(1, 2, 3), partition_epoch=2), 70)
    assert replica.has_enough_replicas and replica.high_watermark == 10


def test_a_smaller_isr_is_trusted_only_with_the_image_that_tells_who_became_eligible():
    """The minimum was raised, and the answer to a proposal overtook the image that would have said so."""
    replica = leader_of_three(isr=(1, 2), min_insync=1)
    fetch(replica, 2, 0)
    append(replica, 10, 50, durable=True)
    proposal = replica.propose_shrink(70, 151, LAG_MS)
    assert proposal is not None and proposal.isr == (1,)
    replica.on_proposal_answered(proposal, accepted(replica, proposal))
    assert not replica.advance() and replica.high_watermark == 0
    partition_image = Place(isr=(1,), replicas=(1, 2, 3), partition_epoch=1, eligible_leader_replicas=(2,))
    replica.become_leader(partition_image, 152)
    assert replica.high_watermark == 0


@pytest.mark.parametrize(
    ("replicas", "isr", "is_enough"),
    [
        ((11, 2, 3, 1), (1, 11), False),
        ((11, 2, 3, 1), (1, 2), True),
        ((1, 11, 21), (1,), False),
        ((1, 11, 21), (1, 11), True),
    ],
)
def test_min_insync_replicas_counts_hosts_unless_all_replicas_share_one(replicas, isr, is_enough):
    replica = Replica(1, PartitionOffsets(), 0, 2, lambda broker_id: broker_id % 10)
    replica.become_leader(Place(isr=isr, replicas=replicas), 0)
    assert replica.has_enough_replicas == is_enough


def test_a_high_watermark_that_returns_after_a_truncation_is_announced_again():
    replica = follower()
    replica.on_truncated(3)
    assert replica.on_replicated(5) and replica.announced < replica.high_watermark
