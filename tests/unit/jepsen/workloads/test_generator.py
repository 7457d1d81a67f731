"""Operations out of a seed: what is sent where, and how readers move."""

from collections import Counter
from random import Random

from odradek.jepsen.workloads.generator import (
    REWIND_RECORDS,
    Assign,
    Crash,
    Habits,
    Poll,
    Reads,
    Sends,
    Subscribe,
)

KEYS = ["a/0", "a/1", "b/0", "b/1"]


def test_a_reader_that_keeps_all_keys_assigns_once_and_then_only_polls():
    reads = Reads(Random(1), KEYS, Habits("assign", crash=0.5, keeps_all=True))
    assert reads.next() == Assign(dict.fromkeys(KEYS, 0), {})
    assert {type(reads.next()) for _ in range(500)} == {Poll}


def _sends(count, seed=1):
    sends = Sends(Random(seed), KEYS, 7_000)
    told = []
    while len(told) < count:
        chosen = sends.next(count - len(told), lambda key: 100)
        assert chosen is not None
        told += [(chosen[0], value) for value in chosen[1]]
    return told


def test_values_follow_one_another_and_all_keys_get_some():
    told = _sends(2_000)
    assert [value for _, value in told] == list(range(7_000, 9_000))
    assert all(count > 300 for count in Counter(key for key, _ in told).values())


def test_the_same_seed_sends_the_same():
    assert _sends(300, 5) == _sends(300, 5)
    assert _sends(300, 5) != _sends(300, 6)


def test_a_key_gets_no_more_than_there_is_room_for():
    sends = Sends(Random(1), KEYS, 0)
    for _ in range(200):
        chosen = sends.next(50, lambda key: 3 if key == "b/0" else 0)
        if chosen is not None:
            assert chosen[0] == "b/0" and len(chosen[1]) <= 3


def _operations(habits, count, seed=3):
    reads = Reads(Random(seed), KEYS, habits)
    return [reads.next() for _ in range(count)]


def test_a_reader_begins_with_all_keys_from_the_beginning():
    assert _operations(Habits("assign", 0.0), 1) == [Assign(dict.fromkeys(KEYS, 0), {})]
    assert _operations(Habits("assign", 0.0, from_the_end=True), 1) == [Assign(dict.fromkeys(KEYS), {})]
    assert _operations(Habits("subscribe", 0.0), 1) == [Subscribe(["a", "b"])]


def test_a_reader_that_was_torn_down_begins_anew():
    told = _operations(Habits("subscribe", 0.05), 2_000)
    crashes = [place for place, operation in enumerate(told[:-1]) if isinstance(operation, Crash)]
    assert 60 < len(crashes) < 140
    assert all(told[place + 1] == Subscribe(["a", "b"]) for place in crashes)


def test_keys_that_are_kept_are_read_on_and_others_may_be_read_again():
    reads = Reads(Random(11), KEYS, Habits("assign", 0.0))
    held = set()
    positions = dict.fromkeys(KEYS, 0)
    rewinds = 0
    for _ in range(20_000):
        operation = reads.next()
        if isinstance(operation, Assign):
            for key, start in operation.starts.items():
                assert start is not None
                if key in operation.sought:
                    rewinds += 1
                    assert key not in held and operation.sought[key] == start
                    assert max(0, positions[key] - REWIND_RECORDS) <= start < positions[key]
                else:
                    assert start == positions[key]
                positions[key] = start
            held = set(operation.starts)
            continue
        for key in held:
            reads.was_read(key, positions[key])
            positions[key] += 1
    assert rewinds > 20


def test_a_reader_whose_client_is_lost_begins_anew():
    reads = Reads(Random(1), KEYS, Habits("assign", 0.0))
    reads.next()
    reads.was_read("a/0", 41)
    reads.was_lost()
    operation = reads.next()
    assert isinstance(operation, Assign) and operation.starts["a/0"] == 42
