"""KIP-227, rule by rule."""

from itertools import count
from types import SimpleNamespace

from odradek.node.dataplane.fetch_session import PARTITION_BYTES, FetchPartition, FetchSessions
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest


def sessions(slots=2, on_end=lambda session: None):
    return FetchSessions(slots, 100 * PARTITION_BYTES, 120_000, count(101).__next__, on_end)


def ask(*indices, offset=0, topic="t"):
    return [
        ((topic, index), FetchRequest.FetchPartition(partition=index, fetch_offset=offset))
        for index in indices
    ]


def resolve(cache, session_id, epoch, asked, now_ms=0, ids=False):
    found = cache.resolve(session_id, epoch, len(asked), ids, now_ms)
    if found is None or isinstance(found, ErrorCode):
        return SimpleNamespace(error=found or ErrorCode.NONE, session_id=0)
    for key, wanted in asked:
        if not found.move(key, wanted):
            found.add(key, FetchPartition(key[0], bytes(16), wanted))
    return SimpleNamespace(error=ErrorCode.NONE, session_id=found.session_id, session=found)


def test_epoch_minus_one_is_sessionless():
    cache = sessions()
    plan = resolve(cache, 0, -1, ask(0, 1))
    assert (plan.session_id, len(cache)) == (0, 0)


def test_unknown_ids_and_wrong_epochs():
    cache = sessions()
    assert resolve(cache, 55, 1, []).error is ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    session_id = resolve(cache, 0, 0, ask(0)).session_id
    assert resolve(cache, session_id, 2, []).error is ErrorCode.INVALID_FETCH_SESSION_EPOCH
    assert resolve(cache, session_id, 1, [], ids=True).error is ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR
    assert resolve(cache, session_id, 1, []).error is ErrorCode.NONE


def test_closing_a_session():
    cache = sessions()
    session_id = resolve(cache, 0, 0, ask(0)).session_id
    assert resolve(cache, session_id, -1, ask(0)).session_id == 0
    assert resolve(cache, session_id, 1, []).error is ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    assert len(cache) == 0


def test_the_epoch_wraps_to_one():
    cache = sessions()
    plan = resolve(cache, 0, 0, ask(0))
    assert plan.session is not None
    plan.session.epoch = 2**31 - 1
    resolve(cache, plan.session_id, 2**31 - 1, [])
    assert plan.session.epoch == 1


def test_a_full_cache_refuses_unless_a_session_is_stale_or_smaller():
    cache = sessions(slots=1)
    first = resolve(cache, 0, 0, ask(0, 1)).session_id
    assert resolve(cache, 0, 0, ask(0, 1), now_ms=120_000).session_id == 0
    larger = resolve(cache, 0, 0, ask(0, 1, 2), now_ms=1).session_id
    assert larger not in (0, first)
    assert resolve(cache, 0, 0, ask(0), now_ms=120_002).session_id not in (0, larger)


def test_served_partitions_go_last_and_forgotten_ones_are_not_read():
    cache = sessions()
    plan = resolve(cache, 0, 0, ask(0, 1, 2))
    resolve(cache, plan.session_id, 1, ask(1, offset=5))
    assert plan.session.forget(("t", 2)).wanted.partition == 2 and plan.session.forget(("t", 9)) is None
    assert [(one.wanted.partition, one.wanted.fetch_offset) for one in plan.session.dirty] == [(0, 0), (1, 5)]


def test_a_position_that_is_told_anew_is_to_be_taken_note_of():
    cache = sessions()
    plan = resolve(cache, 0, 0, ask(0))
    (known,) = plan.session.dirty
    known.is_reported = True
    resolve(cache, plan.session_id, 1, ask(0, offset=3))
    assert not known.is_reported


def test_a_consumer_never_displaces_a_follower():
    removed = []
    cache = sessions(slots=1, on_end=lambda session: removed.append(session.session_id))
    consumer = resolve(cache, 0, 0, ask(0, 1, 2)).session_id
    follower = cache.resolve(0, 0, 1, False, 1, is_replica=True).session_id
    assert follower and removed == [consumer]
    assert resolve(cache, 0, 0, ask(0, 1, 2), now_ms=2).session_id == 0
    assert resolve(cache, follower, -1, []).session_id == 0 and removed == [consumer, follower]


def test_the_partitions_of_consumers_have_a_limit():
    ended = []
    cache = sessions(10, ended.append)

    def create(size, now_ms=0, is_replica=False):
        return cache.resolve(0, 0, size, False, now_ms, is_replica)

    follower, unused, large = create(500, is_replica=True), create(1), create(60, 100_000)
    assert follower and create(60, 100_000) is None
    small = create(39, 130_000)
    ended.clear()
    cache.resize(small, 40)
    assert ended == [unused]
    cache.resize(small, 41)
    assert ended == [unused, large]
    cache.resize(large, 1000)  # its request was under way
    assert create(59, 130_000) and len(cache) == 3
