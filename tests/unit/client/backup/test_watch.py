"""The notes of progress in a node, and what `doctor` makes of them."""

import asyncio
import time

import pytest
from tests.support.progress import hidden_by

from odradek.client import Admin
from odradek.client.backup import watch
from odradek.client.backup.watch import (
    CopyWatch,
    StandbyWatch,
    end_watch,
    read_report,
    subject_of,
    watched_backup,
)
from odradek.client.connection.cluster import ClusterConnection
from odradek.client.doctor.diagnosis import diagnose
from odradek.client.doctor.fact_finding import find_facts
from odradek.client.doctor.survey import survey
from odradek.client.errors import from_reason
from odradek.client.filling.calls import Calls
from odradek.client.filling.restore_id import Follower
from odradek.proto.progress_notes import NOTES_MAX, Task
from odradek.testing import Broker
from odradek.v1.backup_service_pb2 import ClusterSnapshot, TopicSnapshot


@pytest.fixture
async def broker():
    async with Broker(grpc=True) as started:
        yield started


@pytest.fixture
async def calls(broker):
    async with ClusterConnection(broker.grpc_servers) as connection:
        yield Calls(connection, pytest.fail)


async def back_up(calls, location, interval_ms=0, **snapshot):
    async with watched_backup(calls, location, interval_ms) as attempt:
        attempt.made(ClusterSnapshot(**snapshot))


async def test_a_cluster_that_replaces_another_during_a_backup_gets_a_note_of_its_own(calls):
    async with watched_backup(calls, "/b", 30_000):
        (of_lost,) = (await read_report(calls)).notes
        await watch.delete_notes(calls, [of_lost])
        await asyncio.sleep(0.01)
    (note,) = (await read_report(calls)).notes
    assert note.since_ms > of_lost.since_ms and note.is_failing


async def test_only_a_complete_backup_counts(calls):
    await back_up(calls, "/b", 30_000, time_ms=1000)
    await back_up(calls, "/b/", time_ms=2000, offline_topics=[TopicSnapshot()])
    with pytest.raises(OSError, match="secret"):
        async with watched_backup(calls, "/b"):
            raise OSError("a secret")
    report = await read_report(calls)
    (note,) = report.notes
    assert (note.reached_ms, note.is_failing, note.interval_ms) == (1000, True, 30_000)
    assert "secret" not in report.encode()
    await back_up(calls, "/b", time_ms=3000)
    (note,) = (await read_report(calls)).notes
    assert (note.reached_ms, note.is_failing) == (3000, False)


@pytest.mark.ci
async def test_many_locations_do_not_push_out_a_service(calls):
    await back_up(calls, "/service", 30_000, time_ms=1)
    for number in range(NOTES_MAX + 2):
        await back_up(calls, f"/{number}/" + "\U0001f4be\n" * 500, time_ms=round(time.time() * 1000))
    notes = (await read_report(calls)).notes
    assert len(notes) == NOTES_MAX
    assert "/service" in {one.subject for one in notes}
    assert all(subject_of(one.subject) == one.subject for one in notes), "`unwatch` takes what is shown"


@pytest.mark.parametrize("error", [from_reason("CLUSTER_AUTHORIZATION_FAILED", ""), TimeoutError()])
async def test_a_note_that_cannot_be_written_fails_nothing(error, monkeypatch):
    async def refuse(_):
        raise error

    monkeypatch.setattr(watch, "read_report", refuse)
    await back_up(None, "/b", time_ms=1)
    async with CopyWatch(None, "all") as copy:
        copy.follows(1)
    await end_watch(None, Task.COPY)


@pytest.mark.ci
async def test_doctor_tells_running_commands_from_ended_ones(broker, calls):
    async def found():
        facts = await find_facts(await survey(admin))
        return sorted(
            one.check for one in diagnose(facts) if one.check in ("restore", "standby", "migration")
        )

    async with watched_backup(calls, "/first-site", 30_000):
        snapshot = await calls.snapshot()
    async with Admin(broker.grpc_servers) as admin:
        for follower in Follower.MIGRATION, Follower.STANDBY:
            await admin.create_topic(follower, configs=hidden_by(follower))
        async with StandbyWatch(calls, "/b") as standby, CopyWatch(calls, "all") as copy:
            standby.reached(snapshot)
            copy.follows(1)
            while (report := await read_report(calls)).stopped_topic_count or not (
                report.standby and report.copy_topic_count
            ):
                pass
            assert await found() == []
        assert await found() == ["migration", "standby"]
        note = (await read_report(calls)).standby
        assert (note.reached_ms, note.interval_ms) == (snapshot.time_ms, 30_000)
        async with StandbyWatch(calls, "/b") as standby:
            standby.expect_next_run()
        assert await found() == ["migration"]
        await end_watch(calls, Task.STANDBY)
        await end_watch(calls, Task.COPY)
        assert [one.task for one in (await read_report(calls)).notes] == [Task.BACKUP, Task.COPY]
        assert await found() == ["migration"]
