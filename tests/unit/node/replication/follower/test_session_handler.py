"""The follower's side of a fetch session."""

import pytest

from odradek.node.replication.follower.session_handler import (
    ADDED_MAX,
    BACKOFF_MS_MIN,
    FetchSessionHandler,
    FetchState,
)

TOPIC = b"t" * 16


@pytest.fixture
def plan():
    return FetchSessionHandler(wait_ms_max=500, backoff_ms_max=1_000)


def followed(plan, index, offset=0, epoch=1):
    one = FetchState(TOPIC, index)
    plan.add(one)
    plan.set_position(one, epoch, offset, -1, 0)
    return one


def ask(plan, now_ms=0):
    found = plan.next_request(lambda: now_ms)
    assert found is not None
    return found


def indices(found):
    return [one.index for one in found.mentioned]


def test_everything_is_mentioned_once_and_then_only_what_moved(plan):
    first, _ = followed(plan, 0), followed(plan, 1)
    full = ask(plan)
    assert (full.session_id, full.session_epoch, indices(full), full.max_wait_ms) == (0, 0, [0, 1], 500)
    plan.on_answer(77, is_session_lost=False)
    assert ask(plan)[:4] == (77, 1, [], [])
    plan.on_answer(77, is_session_lost=False)
    assert first in plan.sent.values()
    plan.set_position(first, 1, 5, 1, 0)
    assert first not in plan.sent.values(), "a response would be for the old position"
    third = ask(plan)
    assert (third.session_epoch, indices(third), third.mentioned[0].fetch_offset) == (2, [0], 5)


def test_nothing_is_asked_before_there_is_a_position(plan):
    plan.add(FetchState(TOPIC, 0))
    assert plan.next_request(lambda: 0) is None and len(plan) == 1


def test_what_leaves_is_forgotten(plan):
    first, _ = followed(plan, 0), followed(plan, 1)
    ask(plan)
    plan.on_answer(77, is_session_lost=False)
    plan.remove(first)
    assert ask(plan).forgotten == [(TOPIC, 0)]
    plan.on_answer(77, is_session_lost=False)
    assert ask(plan).forgotten == []


def test_what_leaves_and_comes_back_is_mentioned_and_not_forgotten(plan):
    first = followed(plan, 0)
    followed(plan, 1)
    ask(plan)
    plan.on_answer(77, is_session_lost=False)
    plan.remove(first)
    again = followed(plan, 0, offset=9, epoch=2)
    assert again not in plan.sent.values()
    found = ask(plan)
    assert (indices(found), found.forgotten) == ([0], []) and again in plan.sent.values()


def test_a_lost_session_begins_anew(plan):
    followed(plan, 0)
    ask(plan)
    plan.on_answer(77, is_session_lost=False)
    plan.start_over()
    again = ask(plan)
    assert (again.session_id, again.session_epoch, indices(again)) == (77, 0, [0]), "and ends the old one"
    plan.on_answer(0, is_session_lost=True)
    assert ask(plan)[:2] == (0, 0)


def test_a_leader_without_a_session_to_spare_is_asked_for_everything_each_time(plan):
    every = [followed(plan, index) for index in range(ADDED_MAX + 1)]
    ask(plan)
    plan.on_answer(0, is_session_lost=False)
    for _ in range(3):
        found = ask(plan)
        assert found[:2] == (0, 0) and set(found.mentioned) == set(every) and every[-1].key in plan.sent
        plan.on_answer(0, is_session_lost=False)


def test_errors_put_a_partition_off_for_longer_each_time(plan):
    first, _ = followed(plan, 0), followed(plan, 1)
    ask(plan)
    plan.on_answer(77, is_session_lost=False)
    plan.back_off(first, 0)
    assert plan.next_deadline_ms() == BACKOFF_MS_MIN
    found = ask(plan)
    assert (found.forgotten, found.max_wait_ms) == ([(TOPIC, 0)], BACKOFF_MS_MIN), "the answer comes in time"
    plan.on_answer(77, is_session_lost=False)
    assert indices(ask(plan, BACKOFF_MS_MIN)) == [0]
    plan.on_answer(77, is_session_lost=False)
    plan.back_off(first, 96)
    assert plan.next_deadline_ms() == 96 + 2 * BACKOFF_MS_MIN
    for _ in range(20):
        plan.back_off(first, 0)
    assert plan.next_deadline_ms() == 1_000
    plan.set_position(first, 1, 3, 1, 0)
    assert first.backoff_ms == BACKOFF_MS_MIN and plan.next_deadline_ms() is None


def test_a_partition_that_waits_for_its_disk_is_not_asked_for(plan):
    first = followed(plan, 0)
    plan.hold(first)
    assert plan.next_request(lambda: 0) is None
    plan.set_position(first, 1, 4, 1, 0)
    assert ask(plan).mentioned[0].fetch_offset == 4


def test_old_news_of_a_partition_that_has_left_is_nothing(plan):
    first = followed(plan, 0)
    plan.remove(first)
    plan.set_position(first, 1, 4, 1, 0)
    plan.back_off(first, 0)
    plan.hold(first)
    assert plan.next_request(lambda: 0) is None and plan.next_deadline_ms() is None and not len(plan)


def test_the_same_key_is_followed_once(plan):
    followed(plan, 0)
    followed(plan, 0, offset=3)
    assert len(plan) == 1 and [one.fetch_offset for one in ask(plan).mentioned] == [3]


def test_the_epoch_of_a_session_wraps_to_one(plan):
    followed(plan, 0)
    plan.on_answer(77, is_session_lost=False)
    plan._session_epoch = 2**31 - 1
    plan.on_answer(77, is_session_lost=False)
    assert ask(plan).session_epoch == 1


def test_a_session_grows_bit_by_bit_and_its_partitions_do_not_wait_for_that(plan):
    every = [followed(plan, index) for index in range(2 * ADDED_MAX + 1)]
    for _ in range(2):
        plan.start_over()
        first = ask(plan)
        assert (len(first.mentioned), first.max_wait_ms) == (ADDED_MAX, 0)
        assert sum(one in plan.sent.values() for one in every) == ADDED_MAX
        plan.on_answer(77, is_session_lost=False)
        busy = first.mentioned[0]
        plan.hold(busy)
        plan.set_position(busy, 1, 5, 1, 0)
        assert busy in ask(plan).mentioned
        plan.on_answer(77, is_session_lost=False)
        assert ask(plan).max_wait_ms == 500 and all(one in plan.sent.values() for one in every)


def test_a_session_ends_with_its_last_partition(plan):
    only = followed(plan, 0)
    ask(plan)
    plan.on_answer(77, is_session_lost=False)
    plan.remove(only)
    assert ask(plan)[:4] == (77, 1, [], [(TOPIC, 0)])
    plan.on_answer(0, is_session_lost=False)
    assert plan.next_request(lambda: 0) is None
