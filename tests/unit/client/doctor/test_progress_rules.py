"""The findings about backups, a standby and a migration name the cause."""

import pytest

from odradek.client.doctor.diagnosis import diagnose
from odradek.client.doctor.facts import Facts
from odradek.proto.progress_notes import ProgressNote, ProgressReport, Task

NOW = 10**12
OLD = NOW - 3_600_000


def findings(task, hidden=2, **fields):
    fields = {"since_ms": OLD, "noted_ms": NOW, "interval_ms": 30_000} | fields
    note = ProgressNote(task, "/my backups", **fields)
    counts = {"copy_topic_count" if task == Task.COPY else "standby_topic_count": hidden}
    return diagnose(Facts(progress=ProgressReport(NOW, True, [note], **counts)))


@pytest.mark.parametrize(
    ("task", "fields", "problem", "advice"),
    [
        (Task.BACKUP, {"reached_ms": OLD}, "is from 60 min ago", "`odradek backup unwatch '/my backups'`"),
        (Task.BACKUP, {"is_failing": True}, "No backup in /my backups has been complete", "Read the output"),
        (Task.STANDBY, {"reached_ms": OLD, "noted_ms": OLD}, "`follow` does not run", "standby follow '/my"),
        (
            Task.STANDBY,
            {"reached_ms": OLD, "newest_ms": OLD},
            "the first site has made no",
            "standby promote",
        ),
        (Task.STANDBY, {"reached_ms": OLD, "newest_ms": NOW}, "still copying", "Wait."),
        (Task.STANDBY, {"reached_ms": OLD, "is_failing": True}, "runs, but fails", "Read the output"),
        (Task.COPY, {"topic_count": 2, "noted_ms": OLD}, "no copy runs", "migrate finish"),
        (Task.COPY, {"topic_count": 2, "has_ended": True}, "no copy runs", "migrate finish"),
        (Task.COPY, {"topic_count": 2, "is_failing": True}, "keeps failing", "reach the source"),
        (Task.COPY, {"topic_count": 1}, "has stopped for 1 of 2 topics", "names each stopped topic"),
    ],
)
def test_each_state_has_one_warning(task, fields, problem, advice):
    (found,) = findings(task, **fields)
    assert found.severity == "warning"
    assert problem in found.problem
    assert advice in found.advice


def test_single_runs_of_follow_count_for_as_long_as_they_keep_up():
    ended = {"has_ended": True, "is_between_runs": True}
    assert findings(Task.STANDBY, reached_ms=NOW - 60_000, **ended) == []
    (found,) = findings(Task.STANDBY, reached_ms=OLD, **ended)
    assert "`follow` does not run" in found.problem


@pytest.mark.parametrize("task", [Task.STANDBY, Task.COPY])
def test_a_note_means_nothing_once_the_topics_are_open(task):
    assert findings(task, hidden=0, noted_ms=OLD) == []


def test_a_copy_of_an_earlier_release_is_only_mentioned():
    (found,) = diagnose(Facts(migrating=("orders",), progress=ProgressReport(NOW, True, [])))
    assert (found.severity, found.subject) == ("note", "orders")


def test_an_unfinished_promotion_is_to_be_repeated():
    (found,) = diagnose(Facts(promoting=("orders",)))
    assert (found.severity, found.advice) == (
        "critical",
        "Unless `odradek standby promote` still runs, repeat it.",
    )
