"""`odradek backup` and `odradek standby` with topics whose history is in tiered storage, in a folder."""

import asyncio
import json
import random
import re
import shutil
import threading
from contextlib import ExitStack

import pytest
from tests.support.tiered_stores import SEGMENT_BYTES, TIERED, WatchedStores, local_start, store_settings
from tests.support.waiting import wait_until
from tests.unit.client.cli.commands.backups.backup_clients import producer, put, records, send
from tests.unit.client.cli.commands.backups.standby_sites import Sites, topic_of

from odradek.client.backup.saving import create, unreadable_topics
from odradek.client.cli import exits
from odradek.client.cli.commands.topics import consume
from odradek.client.connection.cluster import ClusterConnection
from odradek.client.filling import calls, partition
from odradek.common.object_store.store import ArchivedFileError
from odradek.node.gateway.consume import stalls
from odradek.node.tiers.filling import WAITING_SEGMENTS_MAX
from odradek.storage.segment import sizing

pytestmark = pytest.mark.ci
RECORDS_PER_SEGMENT = 2
NO_TIERS = "the target has no tiered storage, so its disks must hold all records of events"


class TieredSites(Sites):
    """Each node has a store of its own. The source has the topic `events`."""

    def __init__(self, *arguments):
        self._store_count = 0
        super().__init__(*arguments)
        self.standby.stop()
        self.standby = self.node(data=self.folder / "second")
        self.source.create_topic("events", 1, TIERED)
        self._random = random.Random(0)

    def node(self, settings=(), *, has_store=True, **more):
        self._store_count += 1
        own = store_settings(self.folder / f"store-{self._store_count}") if has_store else {}
        return super().node(own | dict(settings), **more)

    def write(self, count=20, by=None):
        values = [self._random.randbytes(SEGMENT_BYTES // RECORDS_PER_SEGMENT - 200) for _ in range(count)]
        if by is None:
            put(self.source, "events", *values)
        else:
            send(by, "events", *values)

    def write_history(self):
        self.write()
        await_freed(self.source)

    def hidden_segments(self):
        """The base offsets of those on the standby's disk."""
        return [int(path.stem) for path in self.folder.glob("second/**/events-0/*.log")]

    def added_bytes(self):
        return json.loads(self.run("backup create LOCATION -o json", self.source).out)["added_bytes"]

    def assert_same(self, node, name="events"):
        for committed in False, True:
            assert records(node, name, committed) == records(self.source, "events", committed) != []
        offsets = (
            topic_of(*one).partitions[0].log_start_offset for one in ((node, name), (self.source, "events"))
        )
        assert len(set(offsets)) == 1


def await_freed(node, name="events"):
    end = topic_of(node, name).partitions[0].high_watermark
    wait_until(lambda: local_start(node, name) >= end - 6, 30, "the deletion of uploaded segments")


@pytest.fixture
def stores(monkeypatch):
    return WatchedStores(monkeypatch)


@pytest.fixture
def sites(alone, tmp_path, stores, monkeypatch):
    monkeypatch.setattr(partition, "_REQUEST_BYTES", 1)  # a segment ends only between requests
    with ExitStack() as stack:
        yield TieredSites(alone, tmp_path, stack)


def test_a_backup_has_the_whole_history_and_a_restore_frees_the_disks(sites):
    sites.write(4)
    writer = producer(sites.source, transactional_id="w", batch_num_messages=1)
    for end in writer.abort_transaction, writer.commit_transaction:
        writer.begin_transaction()
        sites.write(10, by=writer)
        end()
    sites.write_history()
    sites.run("topic trim-prefix events --offset 3 --yes", sites.source)
    sites.save()
    target = sites.standby
    assert NO_TIERS not in sites.run("backup restore LOCATION", target).err
    await_freed(target)
    sites.assert_same(target)
    assert dict(topic_of(target, "events").configs) == TIERED


def test_a_restore_without_a_store_keeps_all_on_the_disks_and_says_so(sites):
    sites.write_history()
    sites.save()
    target = sites.node(has_store=False)
    for option in "--dry-run", "":
        assert NO_TIERS in sites.run(f"backup restore LOCATION {option}", target).err
    sites.assert_same(target)
    assert local_start(target, "events") == 0


def test_a_topic_is_restored_under_another_name_beside_its_original(sites):
    sites.write_history()
    sites.save()
    sites.run("backup restore LOCATION --topic events --as again", sites.source)
    await_freed(sites.source, "again")
    sites.assert_same(sites.source, "again")


def test_a_topic_that_no_longer_uploads_is_restored(sites):
    sites.write_history()
    limits = "retention.ms=1000d local.retention.ms=1000d local.retention.bytes=-2"
    sites.run(f"config set topic:events remote.log.copy.disable=true {limits}", sites.source)
    sites.write()
    sites.save()
    sites.run("backup restore LOCATION", sites.standby)
    sites.assert_same(sites.standby)


def test_leaving_the_disks_is_no_trim(sites):
    sites.run("config set topic:events local.retention.bytes=-2", sites.source)
    sites.write()
    sites.save()
    sites.run("config set topic:events local.retention.bytes=1", sites.source)
    sites.write_history()
    manifest = (sites.location / "backups" / f"{sites.save()}.backup").read_text()
    assert "trim_times_ms" not in manifest and "log_start_offset" not in manifest


@pytest.mark.parametrize("restarts", [False, True])
def test_a_slow_store_causes_no_second_copy(sites, stores, restarts):
    sites.write()
    first_bytes = sites.added_bytes()
    sites.write_history()
    if restarts:
        sites.source.restart()
    stores.slow_reads = 2
    assert sites.added_bytes() == first_bytes and not stores.slow_reads
    sites.run("backup restore LOCATION", sites.standby)
    sites.assert_same(sites.standby)


def test_a_backup_lacks_the_tiered_topics_while_the_store_is_away(sites, stores, monkeypatch):
    sites.write()
    first_bytes = sites.added_bytes()
    sites.write_history()
    stores.is_away = True
    with monkeypatch.context() as patches:
        patches.setattr(unreadable_topics, "AWAY_S", 0.2)
        patches.setattr(unreadable_topics, "RETRY_S", 0.2)
        said = sites.run("backup create LOCATION", sites.source, exits.PARTLY)
    assert "events/0 stops at offset 19: its leader gets no records from tiered storage" in said.err
    stores.is_away = False
    assert sites.added_bytes() == first_bytes


@pytest.mark.parametrize("error", [FileNotFoundError, PermissionError])
def test_an_unreadable_object_costs_a_backup_only_its_topic(sites, stores, monkeypatch, error):
    monkeypatch.setattr(create, "_COMPARED_BYTES", 1)
    monkeypatch.setattr(unreadable_topics, "RETRY_S", 0.2)
    sites.source.create_topic("plain", 1)
    sites.write_history()
    sites.save()
    sites.write(2)
    whole_id = sites.save()
    put(sites.source, "plain", b"later")
    name = sorted(sites.folder.glob("store-*/*/0/0*"))[2].name
    sites.source.restart()  # which empties its cache
    stores.refused = {name: error}
    for _ in range(2):
        said = sites.run("backup create LOCATION --full", sites.source, exits.PARTLY)
        assert "events/0 stops at offset 4" in said.err and name in said.err
    assert not sites.alone("backup", "prune", str(sites.location), "--keep", "1").code
    sites.run("backup restore LOCATION --topic plain", sites.standby)
    assert records(sites.standby, "plain") == records(sites.source, "plain") != []
    assert whole_id in sites.run("backup restore LOCATION --topic events", sites.standby, exits.NOT_FOUND).err

    sites.write(2)
    assert sites.added_bytes() < 2 * SEGMENT_BYTES, "the earlier backup has the unreadable records"
    stores.refused = {}
    monkeypatch.setattr(unreadable_topics, "RETRY_S", 30)
    sites.run("backup create LOCATION --full", sites.source)
    sites.run("backup restore LOCATION --topic events", sites.standby)
    sites.assert_same(sites.standby)


def test_consume_names_the_object_that_it_waits_for_and_reads_the_other_topics(
    sites, stores, monkeypatch, caplog
):
    monkeypatch.setattr(stalls, "_LOOK_S", 0.02)
    monkeypatch.setattr(consume, "_IDLE_POLLS", 6)
    sites.source.create_topic("plain", 1)
    put(sites.source, "plain", b"a")
    sites.write_history()
    name = sorted(sites.folder.glob("store-*/*/0/0*"))[1].name
    stores.refused = {name: ArchivedFileError}
    said = sites.run("consume events plain -e -f %t%o,", sites.source, exits.UNREACHABLE)
    assert sorted(said.out.split(",")) == ["", "events0", "events1", "plain0"]
    assert "from events/0 at offset 2" in said.err
    assert re.search(f"events/0 waits at offset 2: .*{name}: it is in a storage class", caplog.text)

    stores.refused = {name: FileNotFoundError}
    monkeypatch.setattr(consume, "_IDLE_POLLS", 60)
    said = sites.run("consume events -e -f %o,", sites.source, exits.FAILED)
    assert said.out == "0,1," and "events/0 lacks offsets 2 to 3 (object " in said.err and name in said.err


def test_a_restore_waits_for_slow_uploads(sites, stores, monkeypatch):
    sites.write_history()
    sites.save()
    target = sites.standby
    target.create_topic("first", 1, TIERED)  # so the store is not tested again
    segment_counts = []
    has_waited = threading.Event()

    def count_segments(connection, attempt):
        if attempt == 3 and len(segments := sites.hidden_segments()) > 1:  # not a wait for the leader
            segment_counts.append(len(segments))
            has_waited.set()
        return 10

    stores.before_write = lambda: asyncio.to_thread(has_waited.wait, 60)
    monkeypatch.setattr(ClusterConnection, "backoff_ms", count_segments)
    sites.run("backup restore LOCATION", target)
    assert segment_counts[:1] == [WAITING_SEGMENTS_MAX + 1]
    await_freed(target)
    sites.assert_same(target)


def test_a_restore_names_failing_uploads_and_goes_on_later(sites, stores, monkeypatch):
    sites.write_history()
    sites.save()
    target = sites.standby
    target.create_topic("first", 1, TIERED)  # so the store is not tested again
    stores.is_away = True
    with monkeypatch.context() as patches:
        patches.setattr(calls, "PATIENCE_S", 0.2)
        said = sites.run("backup restore LOCATION", target, None)
    assert said.code and "events/0: its uploads to tiered storage fail: the store is away" in said.err
    stores.is_away = False
    sites.run("backup restore LOCATION", target)
    sites.assert_same(target)


def test_a_transaction_of_many_segments_does_not_stop_a_restore(sites):
    writer = producer(sites.source, transactional_id="w", batch_num_messages=1)
    writer.begin_transaction()
    sites.write(10 * WAITING_SEGMENTS_MAX, by=writer)
    writer.commit_transaction()
    sites.save()
    sites.run("backup restore LOCATION", sites.standby)
    await_freed(sites.standby)
    sites.assert_same(sites.standby)


def test_a_standby_frees_its_disks_follows_trims_and_is_promoted(sites):
    for offset in 0, 5:
        sites.write_history()
        sites.run(f"topic trim-prefix events --offset {offset} --yes", sites.source)
        said = sites.save_and_follow()
        assert "filled again" not in said and NO_TIERS not in said
        wait_until(lambda: len(sites.hidden_segments()) <= 2, 30, "the deletion of uploaded segments")
    sites.write()
    sites.save()
    sites.promote()
    sites.assert_same(sites.standby)
    sites.assert_like_a_restore()


def test_a_standby_compares_uploaded_records_and_is_not_filled_again(sites, stores):
    sites.write_history()
    sites.save_and_follow()
    wait_until(lambda: len(sites.hidden_segments()) <= 2, 30, "the deletion of uploaded segments")
    sites.source.restart()
    sites.write(1)
    shutil.rmtree(sites.location)  # so no backup shows that the records are the same
    sites.save()
    stores.slow_reads = 2
    assert "filled again" not in sites.follow().err and not stores.slow_reads


@pytest.mark.parametrize("has_store", [True, False])
def test_a_standby_follows_a_source_that_switches_tiers_off_and_on(sites, has_store):
    sites.standby = sites.node(has_store=has_store)
    sites.write_history()
    assert (NO_TIERS in sites.save_and_follow()) != has_store
    sites.run("config set topic:events local.retention.bytes=-2", sites.source)
    sites.write()  # which only the standby has freed
    sites.run(
        "config set topic:events remote.storage.enable=false remote.log.delete.on.disable=true", sites.source
    )
    said = sites.save_and_follow()
    assert ("filled again: its tiered storage was switched off" in said) == has_store
    sites.run("config set topic:events remote.storage.enable=true local.retention.bytes=1", sites.source)
    sites.write_history()
    assert "filled again" not in sites.save_and_follow()
    sites.promote()
    sites.assert_same(sites.standby)
    assert ("remote.storage.enable" in topic_of(sites.standby, "events").configs) == has_store


def test_a_standby_begins_to_upload_when_it_gets_a_store(sites):
    data = sites.folder / "standby"
    sites.standby = sites.node(has_store=False, data=data)
    sites.write_history()
    sites.save_and_follow()
    sites.standby.stop()
    sites.standby = sites.node(data=data)
    assert "filled again" not in sites.save_and_follow()
    sites.promote()
    await_freed(sites.standby)
    sites.assert_same(sites.standby)


def test_a_standby_is_promoted_while_its_store_is_away(sites, stores):
    sites.write_history()
    sites.save_and_follow()
    sites.write_history()
    sites.save()
    stores.is_away = True
    sites.promote()
    stores.is_away = False
    sites.assert_same(sites.standby)


def test_a_quiet_partition_is_compared_without_the_store(sites, stores, monkeypatch):
    monkeypatch.setattr(sizing, "_SMALL_OBJECT_OPEN_MS_MIN", 0)
    monkeypatch.setattr(unreadable_topics, "AWAY_S", 0.2)
    sites.source = sites.node({"log.retention.check.interval.ms": 100}, data=sites.folder / "quiet")
    sites.source.create_topic("events", 1, TIERED | {"local.retention.bytes": "0"})
    sites.write(4)
    wait_until(lambda: local_start(sites.source, "events") == 4, 30, "an empty local log")
    sites.save()
    sites.source.restart()
    stores.is_away = True
    assert sites.added_bytes() == 0
