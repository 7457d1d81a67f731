"""When a backup is overdue, and which notes are read."""

import json
from itertools import accumulate

import pytest

from odradek.proto.progress_notes import SILENT_MS, ProgressNote, ProgressReport, Task, notes_in

MINUTE = 60_000
HOUR = 60 * MINUTE
DAY = 24 * HOUR
NOW = 10**12


def backup(**fields):
    return ProgressNote(Task.BACKUP, "/backups", **fields)


@pytest.mark.parametrize(
    ("gaps", "expected"),
    [
        ([], 0),
        ([DAY], 0),
        ([1000, 1000, 1000], 0),
        ([2 * MINUTE, 10 * MINUTE, 3 * DAY], 0),
        ([DAY, DAY + 9000], DAY + 9000),
        ([DAY, 5 * HOUR, 19 * HOUR, DAY], DAY),
        ([DAY, DAY, 3 * DAY, DAY], 3 * DAY),
        ([8 * HOUR, 16 * HOUR, 8 * HOUR], 16 * HOUR),
    ],
    ids=["once", "twice", "script", "by-hand", "nightly", "one-extra", "weekdays", "uneven"],
)
def test_a_schedule_is_learned_from_gaps_that_repeat(gaps, expected):
    note = backup(starts_ms=list(accumulate(gaps, initial=1)), reached_ms=1)
    assert note.expected_interval_ms == expected
    assert note.is_overdue(NOW) == bool(expected)


@pytest.mark.parametrize(
    ("interval", "duration", "limit"),
    [(1000, 0, 61_000), (30_000, 5000, 100_000), (HOUR, 0, 3 * HOUR), (DAY, HOUR, 28 * HOUR)],
)
def test_the_limit_follows_from_the_interval_and_the_duration(interval, duration, limit):
    note = backup(interval_ms=interval, duration_ms=duration, reached_ms=NOW)
    assert not note.is_overdue(NOW + limit)
    assert note.is_overdue(NOW + limit + 1)


def test_a_service_without_a_complete_backup_is_overdue_when_it_fails_or_takes_too_long():
    assert not backup(interval_ms=DAY, since_ms=NOW).is_overdue(NOW + DAY)
    assert backup(interval_ms=DAY, since_ms=NOW).is_overdue(NOW + 2 * DAY)
    assert backup(interval_ms=DAY, since_ms=NOW, is_failing=True).is_overdue(NOW)
    assert not backup(since_ms=NOW, is_failing=True).is_overdue(NOW + 9 * DAY)


def test_only_copies_that_work_count_for_their_topics():
    def stopped(**fields):
        first = ProgressNote(Task.COPY, "a", noted_ms=NOW, reached_ms=NOW, topic_count=3)
        second = ProgressNote(Task.COPY, "b", **{"noted_ms": NOW, "topic_count": 2} | fields)
        return ProgressReport(NOW, True, [first, second], copy_topic_count=5).stopped_topic_count

    assert stopped() == stopped(is_failing=True, reached_ms=NOW - SILENT_MS) == 0
    assert stopped(topic_count=1) == 1
    assert stopped(has_ended=True) == stopped(noted_ms=NOW - SILENT_MS - 1) == 2
    assert stopped(is_failing=True, reached_ms=NOW - SILENT_MS - 1) == 2


@pytest.mark.parametrize(
    "wrong",
    [{"task": "later"}, {"task": []}, {"subject": "/other"}, {"reached_ms": "1"}, {"starts_ms": [None]}],
)
def test_a_note_that_cannot_be_read_is_left_out(wrong):
    note = backup(reached_ms=7)
    fields = json.loads(note.encode())
    assert notes_in({note.key: json.dumps(fields | {"of_a_later_release": 1}), "acl x": "{"}) == [note]
    assert notes_in({note.key: json.dumps(fields | wrong), "progress a": "{", "progress b": "[]"}) == []
