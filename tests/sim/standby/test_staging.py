"""Wherever a disaster finds the follower between two backups, the standby is promoted whole with one of them."""

import asyncio
from itertools import count

import pytest
from tests.sim.standby.reading import records_of
from tests.sim.standby.sites import Sites, paused_at, paused_at_a_new_backup

from odradek.client.backup.location.archive import Archive, name_of
from odradek.client.backup.saving import packing
from odradek.client.filling.partition import FillingPartition
from odradek.client.standby import follow, staging, staging_log
from odradek.client.standby.catch_up import StandbyCatchUp
from odradek.client.standby.staging_log import StagingLog
from odradek.proto.kafka.record_batch import TRANSACTIONAL
from odradek.proto.standby import STAGING_TOPIC

BEFORE = {"again": [b"old"], "gone": [b"old"], "left": [b"old"], "right": [b"old"]}
AFTER = {"again": [b"new"], "left": [b"both"], "right": [b"old", b"both"]}


def between_backups(sites):
    """Return a paused follower that has `BEFORE`, and by id what the two backups have."""
    source = sites.source
    for name in BEFORE:
        source.admin("create_topic", name, partition_count=1)
        source.write(name, b"old")
    follower, first_id = paused_at_a_new_backup(sites)
    for name in "again", "gone":
        source.admin("delete_topic", name)
    source.admin("create_topic", "again", partition_count=1)
    source.write("again", b"new")
    source.grpc("DeleteRecords", before=[{"topic": "left", "offset": 1}])
    producer = source.new_producer("sink")
    for name in "left", "right":
        source.write(name, b"both", txn="sink", attributes=TRANSACTIONAL, base_sequence=0, **producer)
    source.clients.kafka("END_TXN", 5, transactional_id="sink", committed=True, **producer)
    second_id = sites.run(sites.serve_once()).result().backup_id
    return follower, {first_id: BEFORE, second_id: AFTER}


def promoted(sites):
    """Return the id of the backup, and the values of all topics."""
    backup_id = sites.run(sites.promote(with_location=False)).result()
    names = [one.name for one in sites.standby.grpc("GetSnapshot").snapshot.topics]
    return backup_id, {
        name: [one.value for one in records_of(sites.standby, name, "committed")] for name in names
    }


def time_out(*_):
    raise TimeoutError


@pytest.mark.parametrize(
    "step", [pytest.param(9, marks=pytest.mark.ci), pytest.param(1, marks=pytest.mark.long)]
)
def test_the_follower_is_killed_at_any_call(monkeypatch, step):
    promoted_ids = set()
    for number in count(1, step):
        with Sites(monkeypatch, 0, {}) as sites:
            follower, contents = between_backups(sites)
            follower.resume()
            follower.at_call(number, follower.kill)
            last_id = max(contents)
            follower.run_until(lambda wanted=last_id: sites.reached_id == wanted)
            backup_id, found = promoted(sites)
            assert found == contents[backup_id], number
            promoted_ids.add(backup_id)
            if sites.reached_id == last_id:
                break
    assert len(promoted_ids) == 2


@pytest.mark.ci
def test_a_location_that_vanishes_during_the_staging_leaves_the_earlier_backup(monkeypatch):
    with Sites(monkeypatch, 0, {}) as sites:
        follower, contents = between_backups(sites)
        follower.resume()
        paused_at(monkeypatch, follower, staging.StagedArchive, "load")
        sites.store.files.clear()
        follower.resume()
        sites.source.wait(3)
        assert promoted(sites) == (min(contents), BEFORE)


@pytest.mark.ci
def test_a_location_that_vanishes_before_a_large_refill_leaves_the_earlier_backup(monkeypatch):
    monkeypatch.setattr(staging, "STAGED_BYTES_MAX", 0)
    with Sites(monkeypatch, 0, {}) as sites:
        follower, contents = between_backups(sites)
        follower.resume()
        paused_at(monkeypatch, follower, StandbyCatchUp, "_verify")
        sites.store.files.clear()
        follower.resume()
        sites.source.wait(3)
        assert promoted(sites) == (min(contents), BEFORE)


@pytest.mark.ci
def test_a_location_that_keeps_failing_neither_costs_the_earlier_backup_nor_fills_the_disk(monkeypatch):
    monkeypatch.setattr(packing, "LARGE_BYTES", 1)
    monkeypatch.setattr(staging, "CHUNKS_AT_ONCE", 1)
    monkeypatch.setattr(staging, "STAGED_BYTES_MAX", 2500)
    monkeypatch.setattr(staging_log, "_RECORD_BYTES", 1000)
    with Sites(monkeypatch, 0, {}) as sites:
        for name in "answers", "fails":
            sites.source.admin("create_topic", name, partition_count=1)
            sites.source.write(name, b"old")
        follower, first_id = paused_at_a_new_backup(sites)
        sites.source.write("answers", bytes(1000))
        sites.source.write("fails", b"new")
        failing = name_of(sites.run(sites.serve_once()).result().manifest.chunks[-1])
        sites.store.fault = lambda _, name: name == failing and time_out()
        follower.resume()
        sites.source.wait(60)

        topics = sites.standby.grpc("GetSnapshot").snapshot.topics
        (staged,) = next(one.partitions for one in topics if one.name == STAGING_TOPIC)
        assert staged.high_watermark - staged.log_start_offset < 6
        assert promoted(sites) == (first_id, {"answers": [b"old"], "fails": [b"old"]})


@pytest.mark.ci
def test_the_staged_chunks_that_the_copies_lack_outlast_failed_attempts_at_the_next_backup(monkeypatch):
    monkeypatch.setattr(staging_log, "_RECORD_BYTES", 50)
    with Sites(monkeypatch, 0, {}) as sites:
        follower, contents = between_backups(sites)
        follower.resume()
        paused_at(monkeypatch, follower, StandbyCatchUp, "_delete_outdated")
        sites.source.write("right", b"third")
        sites.run(sites.serve_once()).result()
        follower.kill()
        with monkeypatch.context() as patch:
            patch.setattr(staging, "_shortened", time_out)
            follower = sites.run(sites.follow())
            sites.source.wait(12)
            follower.kill()
        assert promoted(sites) == (max(contents), AFTER)


@pytest.mark.ci
def test_a_new_leader_whose_high_watermark_lags_does_not_hide_the_staged_backup(monkeypatch):
    with Sites(monkeypatch, 0, {}) as sites:
        _, contents = between_backups(sites)
        read = FillingPartition.read
        fetches = count()

        async def read_or_lag(log, *asked):
            return await read(log, *asked) if next(fetches) else b""

        monkeypatch.setattr(FillingPartition, "read", read_or_lag)
        assert promoted(sites) == (min(contents), BEFORE)


@pytest.mark.parametrize("loser", ["older", "newer"])
@pytest.mark.parametrize("longer", ["older", "newer"])
@pytest.mark.ci
def test_of_two_followers_that_stage_at_the_same_offsets_only_one_goes_on(monkeypatch, loser, longer):
    with Sites(monkeypatch, 0, {}) as sites:
        older, contents = between_backups(sites)
        older.resume()
        paused_at(monkeypatch, older, StagingLog, "_send")
        sites.source.write("right", b"third")
        third = AFTER | {"right": [b"old", b"both", b"third"]}
        for name in ("left", "again") if longer == "older" else ():
            sites.source.admin("delete_topic", name)
            del third[name]
        third_id = sites.run(sites.serve_once()).result().backup_id
        newer = sites.run(sites.follow())
        paused_at(monkeypatch, newer, StagingLog, "_send")
        first, second = (newer, older) if loser == "older" else (older, newer)
        first.resume()
        paused_at(monkeypatch, first, StandbyCatchUp, "_delete_outdated")
        second.resume()
        paused_at(monkeypatch, second, follow.Follow, "_look")

        expected = (third_id, third) if loser == "older" else (max(contents), AFTER)
        assert promoted(sites) == expected


@pytest.mark.ci
def test_two_followers_do_not_interrupt_each_other_for_good_if_the_location_is_slow(monkeypatch):
    monkeypatch.setattr(packing, "LARGE_BYTES", 1)
    monkeypatch.setattr(staging_log, "_RECORD_BYTES", 50)
    with Sites(monkeypatch, 0, {}) as sites:
        sites.source.admin("create_topic", "t", partition_count=1)
        first, _ = paused_at_a_new_backup(sites)
        for number in range(3):
            sites.source.write("t", b"%d" % number)
            backup_id = sites.run(sites.serve_once()).result().backup_id
        read_chunk = Archive.read_chunk

        async def read_slowly(*asked):
            await asyncio.sleep(7)
            return await read_chunk(*asked)

        monkeypatch.setattr(Archive, "read_chunk", read_slowly)
        first.resume()
        sites.source.wait(9)
        sites.run(sites.follow()).run_until(lambda: sites.reached_id == backup_id)
