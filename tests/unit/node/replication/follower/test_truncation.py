"""KIP-101 and KIP-279 as a table, and that the rounds end where the histories part."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.node.replication.follower.truncation import TruncationBackoff, truncation_offset
from odradek.storage.log.leader_epoch_cache import EpochEndOffset, LeaderEpochCache


@pytest.mark.parametrize(
    ("diverging", "own", "end", "expected"),
    [
        ((3, 10), (3, 15), 15, 10),  # the leader has less of the epoch
        ((3, 20), (3, 15), 18, 15),  # the follower went on in another epoch
        ((3, 20), (2, 12), 18, 12),  # the follower does not know that epoch: go back to its own before it
        ((3, 20), (-1, -1), 18, 18),
        ((3, 7), (-1, -1), 18, 7),
    ],
)
def test_where_to_cut(diverging, own, end, expected):
    assert truncation_offset(EpochEndOffset(*diverging), EpochEndOffset(*own), end) == expected


"""The epoch of every record."""


def cache_of(log):
    cache = LeaderEpochCache()
    for offset, epoch in enumerate(log):
        cache.assign(epoch, offset)
    return cache


def epochs_after(common):
    start = common[-1] if common else 0
    return st.lists(st.integers(start, start + 4), max_size=8).map(sorted)


@given(st.data())
def test_the_rounds_end_in_a_common_history(data):
    """Both logs begin alike; in no epoch do both have records that the other has not (one leader per epoch)."""
    common = data.draw(st.lists(st.integers(0, 4), max_size=8).map(sorted))
    mine = data.draw(epochs_after(common))
    taken = {*mine, *([common[-1]] if mine and common and mine[0] == common[-1] else [])}
    theirs = [epoch for epoch in data.draw(epochs_after(common)) if epoch not in taken]
    leader, follower = common + theirs, common + mine
    for _ in range(len(follower) + 2):
        if not follower:
            break
        asked = follower[-1]
        answer = cache_of(leader).end_offset_for(asked, len(leader))
        if answer.epoch < 0:
            answer = EpochEndOffset(leader[-1] if leader else asked, len(leader))  # its own epoch has begun
        if answer.epoch >= asked and answer.end_offset >= len(follower):
            break
        own = cache_of(follower).end_offset_for(answer.epoch, len(follower))
        cut = truncation_offset(answer, own, len(follower))
        assert cut < len(follower), "every round drops something"
        del follower[cut:]
    assert follower == leader[: len(follower)]
    assert len(follower) >= len(common), "and nothing that both have"


def test_rounds_that_go_down_do_not_wait_and_others_wait_longer_each_time():
    truncations = TruncationBackoff(pause_ms_max=50)
    assert [truncations.on_truncated(20, 15), truncations.on_truncated(15, 10)] == [0, 0]
    assert [truncations.on_truncated(30, 10) for _ in range(4)] == [10, 20, 40, 50]
    assert truncations.on_truncated(30, 12) == 50
    assert [truncations.on_truncated(30, 9), truncations.on_truncated(9, 9)] == [0, 10]
    assert TruncationBackoff(pause_ms_max=0).on_truncated(5, 5) == 10
