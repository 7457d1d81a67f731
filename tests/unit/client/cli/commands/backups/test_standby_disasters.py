"""`odradek standby` when the location is away, damaged, or has the backup of another cluster."""

import asyncio
import re
import shutil
import threading
from contextlib import ExitStack
from unittest.mock import AsyncMock

import pytest
from confluent_kafka import TopicPartition
from tests.support.clients.amqp_admin import channel_of, declare, get, publish
from tests.support.clients.schema_registry import Rest, record
from tests.support.fake_s3 import LOCATION, refusal, s3  # noqa: F401
from tests.unit.client.cli.commands.backups.backup_clients import (
    call,
    commit,
    committed,
    producer,
    put,
    send,
    values,
)
from tests.unit.client.cli.commands.backups.standby_sites import (
    Sites,
    kind_of_promotion,
    snapshot_of,
    topic_of,
)

from odradek.client.backup.location.archive import Archive, name_of
from odradek.client.cli import exits
from odradek.client.standby import choice, promote, staging
from odradek.common.object_store.folder import Folder
from odradek.proto.standby import STAGING_KEY, STAGING_TOPIC
from odradek.v1.log_service_pb2 import FetchRequest

ci = pytest.mark.ci
WITHOUT = "--without-location"


@pytest.fixture
def sites(alone, tmp_path):
    with ExitStack() as stack:
        yield Sites(alone, tmp_path, stack)


def lose_location(sites):
    sites.location.rename(sites.folder / "away")


def return_location(sites):
    (sites.folder / "away").rename(sites.location)


def options_in(done):
    return re.findall("--[a-z-]+", done.err)


def flip_byte(sites, backup_id, topic, first_offset):
    """Damage the last batch of a chunk, or mend it again."""
    manifest = asyncio.run(Archive(Folder(sites.location)).read(backup_id)).manifest
    (chunk,) = (one for one in manifest.chunks if (one.topic, one.first_offset) == (topic, first_offset))
    path = sites.location / name_of(chunk)
    data = bytearray(path.read_bytes())
    data[chunk.pack_position + chunk.size_bytes - 2] ^= 1
    path.write_bytes(data)


def end_of(sites, name):
    return topic_of(sites.standby, name).partitions[0].high_watermark


async def kill(*_):
    raise OSError("killed")


@ci
def test_a_standby_is_promoted_without_its_location_and_fences_the_first_site_later(sites, monkeypatch):
    put(sites.source, sites.source.create_topic("t"), b"a", b"b")
    commit(sites.source, "g", TopicPartition("t", 0, 1))
    backup_id = sites.save()
    sites.follow()
    lose_location(sites)

    with monkeypatch.context() as patch:
        patch.setattr("odradek.client.standby.choice.StagedArchive.load", AsyncMock())
        assert "has only the records" in sites.promote(WITHOUT, exits.FAILED).err
    refused = sites.promote(code=exits.FAILED)
    done = sites.promote(WITHOUT)

    assert options_in(refused) == [WITHOUT] and backup_id in refused.err
    assert f"{backup_id}: promoted as of" in done.out and "the first site is not fenced" in done.err
    assert (values(sites.standby, "t"), committed(sites.standby, "g")) == ([b"a", b"b"], [("t", 1, "")])
    snapshot = snapshot_of(sites.standby)
    assert [one.name for one in snapshot.topics] == ["t"] and STAGING_KEY not in snapshot.migration_notes
    assert "not fenced" in sites.promote().err
    assert kind_of_promotion(sites.standby) == {"is_unfenced"} and not sites.location.exists()
    return_location(sites)
    assert "is now fenced" in sites.promote().out
    assert "was promoted" in sites.run("backup create LOCATION", sites.source, exits.FAILED).err


@ci
def test_all_state_outlasts_a_restart_and_no_reader_of_topics_sees_it(sites):
    sites.standby = sites.node(data=sites.folder / "standby")
    put(sites.source, sites.source.create_topic("t"), b"a")
    sites.save_and_follow()
    with channel_of(sites.source) as client:
        declare(client, "jobs")
        for body in b"finished", b"waits":
            publish(client, "", "jobs", body)
        get(client, "jobs")
    with sites.source.admin() as admin:
        admin.set_user("annabelle", "secret")
    Rest(sites.source.schema_registry_url).add("t-value", record())
    put(sites.source, "t", b"confidential")
    sites.save_and_follow()
    request = FetchRequest()
    start = topic_of(sites.standby, STAGING_TOPIC).partitions[0].log_start_offset
    request.partitions.add(topic=STAGING_TOPIC, offset=start)
    (fetched,) = call(sites.standby, request).partitions
    assert start and fetched.record_batches and b"confidential" not in fetched.record_batches
    key = snapshot_of(sites.standby).migration_notes[STAGING_KEY]
    for line in "doctor", "topic list", "config list cluster":
        done = sites.run(line, sites.standby, None)
        assert key not in done.out and STAGING_TOPIC not in done.out
    sites.standby.stop()
    sites.standby.start()
    lose_location(sites)

    before = snapshot_of(sites.standby).migration_notes
    assert "can be promoted" in sites.promote(f"{WITHOUT} --dry-run").out
    assert snapshot_of(sites.standby).migration_notes == before
    assert "not fenced" not in sites.promote(f"{WITHOUT} --drill").err

    return_location(sites)
    sites.promote()
    assert kind_of_promotion(sites.standby) == {"is_drill"}
    assert not (sites.location / "promoted.json").exists()
    sites.assert_like_a_restore()
    assert Rest(sites.standby.schema_registry_url)("GET /subjects") == ["t-value"]
    with channel_of(sites.standby) as client:
        assert get(client, "jobs").body == b"waits"


@ci
@pytest.mark.parametrize(
    "fault", ["hang", "drop", refusal(503, "SlowDown"), refusal(403, "AccessDenied"), None]
)
def test_a_bucket_that_is_away_is_not_waited_for(sites, s3, monkeypatch, fault):  # noqa: F811
    sites.location = LOCATION
    put(sites.source, sites.source.create_topic("t"), b"a")
    sites.save_and_follow()
    monkeypatch.setattr(choice, "ANSWER_S", 0.2)
    s3.files.clear()
    s3.fault = lambda _: fault
    assert options_in(sites.promote(code=exits.FAILED)) == [WITHOUT]
    sites.promote(WITHOUT)
    assert values(sites.standby, "t") == [b"a"] and not s3.files


@ci
def test_a_mount_that_hangs_does_not_hold_up_the_refusal(sites, monkeypatch):
    sites.source.create_topic("t")
    sites.save_and_follow()
    has_refused = threading.Event()
    has_answered = []
    monkeypatch.setattr(choice, "ANSWER_S", 0.2)
    monkeypatch.setattr(Folder, "sizes", lambda *_: has_answered.append(has_refused.wait(30)))
    assert options_in(sites.promote(code=exits.FAILED)) == [WITHOUT] and not has_answered
    has_refused.set()


@ci
@pytest.mark.parametrize("fault", ["deleted", "damaged"])
def test_a_standby_that_is_ahead_of_the_location_offers_first_what_it_holds(sites, fault):
    put(sites.source, sites.source.create_topic("t"), b"a")
    first = sites.save()
    put(sites.source, "t", b"b")
    manifest = sites.location / "backups" / f"{sites.save()}.backup"
    sites.follow()
    if fault == "deleted":
        manifest.unlink()
    else:
        manifest.write_bytes(manifest.read_bytes()[:-1])
    refused = sites.promote(code=exits.FAILED)
    assert options_in(refused) == [WITHOUT, "--backup"] and f"--backup {first}" in refused.err
    sites.promote(WITHOUT)
    assert values(sites.standby, "t") == [b"a", b"b"]


@ci
def test_a_promotion_that_needs_the_location_waits_for_a_slow_one(sites, monkeypatch):
    put(sites.source, sites.source.create_topic("t"), b"a")
    first = sites.save()
    put(sites.source, "t", b"b")
    sites.save_and_follow()
    monkeypatch.setattr(choice, "ANSWER_S", 0)
    sites.promote(f"--backup {first}")
    assert values(sites.standby, "t") == [b"a"]


@ci
def test_wrong_keys_end_a_follower_that_has_not_read_the_location(sites, s3):  # noqa: F811
    s3.fault = lambda _: refusal(403, "InvalidAccessKeyId")
    assert "Correct the keys" in sites.run(f"standby follow {LOCATION}", sites.standby, exits.FAILED).err


@ci
def test_only_the_staged_backup_is_promoted_and_only_after_the_first_fill(sites, monkeypatch):
    put(sites.source, sites.source.create_topic("t"), b"a")
    first = sites.save()
    assert "never reached" in sites.promote(WITHOUT, exits.FAILED).err
    with monkeypatch.context() as patch:
        patch.setattr(promote.StandbyCatchUp, "_set_settings", kill)
        sites.follow(exits.FAILED)
    assert "never reached" in sites.promote(WITHOUT, exits.FAILED).err
    second = sites.save()
    sites.follow()
    assert f"holds only backup {second}" in sites.promote(f"{WITHOUT} --backup {first}", exits.FAILED).err


@ci
@pytest.mark.parametrize(("begun", "ended"), [("", WITHOUT), (WITHOUT, "")])
@pytest.mark.parametrize(
    "step", [(promote.StandbyCatchUp, "_set_settings"), (promote.Restore, "finish_promotion")]
)
def test_an_interrupted_promotion_goes_on_with_or_without_the_location(
    sites, monkeypatch, begun, ended, step
):
    put(sites.source, sites.source.create_topic("t"), b"a")
    first = sites.save()
    sites.follow()
    put(sites.source, "t", b"b")
    second = sites.save()
    with monkeypatch.context() as patch:
        patch.setattr(*step, kill)
        sites.promote(begun, exits.FAILED)
    assert f"{first if begun else second}: promoted" in sites.promote(ended).out
    assert values(sites.standby, "t") == ([b"a"] if begun else [b"a", b"b"])


@ci
def test_the_staged_backup_says_which_records_the_source_has_taken_back(sites, monkeypatch):
    put(sites.source, sites.source.create_topic("t"), b"a")
    sites.copy_source("data", "cold")
    put(sites.source, "t", b"undone")
    sites.save_and_follow()
    sites.copy_source("cold", "data")
    put(sites.source, "t", b"paid", b"more")
    sites.save()
    with monkeypatch.context() as patch:
        patch.setattr(promote.StandbyCatchUp, "_delete_outdated", kill)
        sites.follow(exits.FAILED)
    sites.promote(WITHOUT)
    assert values(sites.standby, "t") == [b"a", b"paid", b"more"]


@ci
def test_a_late_fence_needs_not_the_promoted_backup_and_no_other_location_gets_one(sites):
    sites.source.create_topic("t")
    sites.save_and_follow()
    sites.promote(WITHOUT)
    own = sites.folder / "own"
    sites.run(f"backup create {own}", sites.standby)
    assert "takes no other" in sites.run(f"standby promote {own}", sites.standby, exits.FAILED).err
    later = sites.save("--keep 1")
    done = sites.promote()
    assert "is now fenced" in done.out and later in done.err
    assert "nothing was changed" in sites.promote().out
    sites.run("backup create LOCATION", sites.standby)


@ci
@pytest.mark.parametrize("cause", ["no room", "deleted copy"])
def test_records_that_the_standby_lacks_are_listed_and_need_consent(sites, monkeypatch, cause):
    for name in "small", "large":
        put(sites.source, sites.source.create_topic(name), b"a")
    sites.save_and_follow()
    put(sites.source, "small", b"b")
    put(sites.source, "large", bytes(1000), bytes(1000))
    sites.save()
    if cause == "no room":
        with monkeypatch.context() as patch:
            patch.setattr(staging, "STAGED_BYTES_MAX", 500)
            patch.setattr(promote.StandbyCatchUp, "_fill", kill)
            sites.follow(exits.FAILED)
    else:
        sites.follow()
        sites.run("topic delete large", sites.standby)
    lacking = "large/0: lost offsets 1 to 2" if cause == "no room" else "large/0: lost offset 0"

    refused = sites.promote(WITHOUT, exits.FAILED)
    assert "standby promoting" not in snapshot_of(sites.standby).migration_notes
    done = sites.promote(f"{WITHOUT} --skip-damaged", exits.PARTLY)

    assert options_in(refused) == ["--skip-damaged"]
    assert lacking in refused.err and lacking in done.err and "small" not in refused.err
    assert (values(sites.standby, "small"), end_of(sites, "large")) == ([b"a", b"b"], 3)


@ci
def test_damage_stops_one_topic_until_the_file_is_mended(sites):
    for name in "harmed", "other":
        put(sites.source, sites.source.create_topic(name), b"a")
    sites.save_and_follow()
    put(sites.source, "harmed", b"damaged")
    put(sites.source, "other", b"b")
    damaged = sites.save()
    for name in "harmed", "other":
        put(sites.source, name, b"c")
    sites.save()
    flip_byte(sites, damaged, "harmed", 1)

    assert "is behind in harmed" in sites.follow(exits.FAILED).err
    assert (end_of(sites, "harmed"), end_of(sites, "other")) == (1, 3)
    sites.promote(code=exits.FAILED)
    assert not (sites.location / "promoted.json").exists()
    flip_byte(sites, damaged, "harmed", 1)
    sites.follow()
    sites.promote(WITHOUT)
    sites.assert_like_a_restore()


@ci
def test_a_promotion_lists_the_damage_and_commits_no_transaction_whose_marker_is_lost(sites, monkeypatch):
    sites.source.create_topic("t")
    by = producer(sites.source, transactional_id="x")
    by.begin_transaction()
    send(by, "t", b"aborted")
    sites.save_and_follow()
    by.abort_transaction(10)
    with_marker = sites.save()
    by.begin_transaction()
    send(by, "t", b"committed")
    by.commit_transaction(10)
    sites.save()
    flip_byte(sites, with_marker, "t", 1)
    for more in "--dry-run", "":
        refused = sites.promote(more, exits.FAILED)
        assert options_in(refused) == ["--skip-damaged"] and "t/0: lost offset 1" in refused.err
    with monkeypatch.context() as patch:
        patch.setattr(promote.Restore, "finish_promotion", kill)
        sites.promote("--skip-damaged", exits.FAILED)
    assert "lacks the records" in sites.promote("--skip-damaged", exits.PARTLY).err
    assert values(sites.standby, "t") == [b"committed"]


@ci
def test_a_promotion_needs_no_file_whose_records_the_standby_has(sites):
    put(sites.source, sites.source.create_topic("t"), b"a")
    first = sites.save()
    sites.follow()
    put(sites.source, "t", b"b")
    sites.save()
    flip_byte(sites, first, "t", 0)
    (sites.location / "backups" / f"{first}.backup").unlink()  # so that the copy is compared
    assert "backup verify" in sites.promote("--dry-run").err
    sites.promote()
    assert values(sites.standby, "t") == [b"a", b"b"]


@ci
def test_a_copy_whose_replacement_is_damaged_goes_only_with_consent(sites):
    for name in "again", "other":
        put(sites.source, sites.source.create_topic(name), b"old")
    sites.save_and_follow()
    sites.run("topic delete again", sites.source)
    put(sites.source, sites.source.create_topic("again"), b"lost")
    put(sites.source, "other", b"new")
    flip_byte(sites, sites.save(), "again", 0)
    before = topic_of(sites.standby, "again")
    sites.follow(exits.FAILED)
    sites.promote(code=exits.FAILED)
    assert (topic_of(sites.standby, "again").topic_id, end_of(sites, "other")) == (before.topic_id, 2)
    sites.promote("--skip-damaged", exits.PARTLY)
    assert values(sites.standby, "again") == []


@ci
def test_the_backup_of_another_cluster_is_passed_over(sites):
    put(sites.source, sites.source.create_topic("t"), b"a")
    own = sites.save()
    other = sites.node()
    other.create_topic("trial")
    sites.run(f"backup create {sites.folder / 'other'}", other)
    (manifest,) = (sites.folder / "other" / "backups").glob("*.backup")
    shutil.copy(manifest, sites.location / "backups" / "29990101-000000.backup")
    for done in sites.follow(), sites.promote():
        assert own in done.out and done.err.count("29990101-000000 is passed over: another cluster") == 1
