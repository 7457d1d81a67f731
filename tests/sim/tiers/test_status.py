"""What an operator sees of tiered storage: sizes, waiting uploads and lost objects, in the API, doctor and metrics."""

import asyncio
from contextlib import contextmanager
from unittest.mock import patch

import pytest
from prometheus_client.parser import text_string_to_metric_families
from tests.sim.health.checks import CheckedStage, _LocalAdmin
from tests.sim.tiers.staged import DELETE_DELAY_S, EARLIEST_LOCAL, TieredStage

from odradek.client import TopicPartition
from odradek.client.doctor.placement import all_of
from odradek.client.tiers import UnreadableRange
from odradek.common.object_store.store import ArchivedFileError, StoreUnavailableError
from odradek.common.slices import finish
from odradek.node.metadata.remote_objects import NO_OBJECTS, RemoteObject
from odradek.node.metadata.tiers import TierImage
from odradek.node.tiers import lost_objects
from odradek.node.tiers.status import find_gaps
from odradek.proto import unreadable

MINUTE_MS = 60_000


class WatchedStage(CheckedStage, TieredStage):
    def listing(self, method, *arguments, **options):
        return self.run(lambda: all_of(getattr(_LocalAdmin(self, 10_000), method)(*arguments, **options)))

    def tiers(self, topic="t"):
        (found,) = self.listing("list_tiers", topic)
        return found

    def about_tiers(self):
        return [one for one in self.findings() if one.check in ("tiers", "store")]

    def metric(self, name, topic="t"):
        families = text_string_to_metric_families(self.scrape()[1])
        samples = (one for family in families for one in family.samples if one.name == name)
        (value,) = (one.value for one in samples if one.labels.get("topic", topic) == topic)
        return value


@contextmanager
def filled(brokers=1, replicas=(1,), **configs):
    """A cluster whose topic `t` has the offsets 0 to 19 in four objects, and 20 to 22 in its active segment."""
    with WatchedStage(brokers=brokers) as stage:
        stage.create_tiered("t", configs, replicas)
        stage.fill("t", 23, to=stage.cluster.nodes[replicas[0] - 1])
        yield stage


def listings_each_second():
    return patch.object(lost_objects, "_SEARCH_INTERVAL_S", 1)


def test_the_size_of_each_tier():
    with filled() as stage:
        stage.create("plain")
        (tiers,) = stage.listing("list_tiers")
        assert tiers.remote_bytes == sum(map(len, stage.bucket.objects.values()))
        assert (tiers.object_count, tiers.remote_end_offset) == (4, 20)
        assert tiers.local_start_offset == stage.offset("t", EARLIEST_LOCAL) == 20
        assert 0 < tiers.local_bytes < 400
        assert (tiers.waiting_bytes, tiers.waiting_ms, tiers.unreadable) == (0, 0, ())
        assert stage.metric("odradek_tier_remote_bytes") == tiers.remote_bytes
        assert stage.metric("odradek_tier_local_bytes") == tiers.local_bytes
        assert not stage.about_tiers()


@pytest.mark.ci
def test_the_hanging_upload_of_one_partition_shows_while_others_go_on():
    with filled() as stage:
        stage.create_tiered("other")
        stage.bucket.hanging = stage.topic_ids["t"].hex()
        stage.fill("t", 10)
        stage.skip(minutes=14)
        assert not stage.about_tiers()
        stage.skip(minutes=2)
        stage.fill("other", 10)
        (finding,) = stage.about_tiers()
        assert (finding.subject, finding.alert) == ("t/0", "OdradekUploadsWait")
        assert "No upload has failed" in finding.problem
        assert stage.metric("odradek_tier_oldest_waiting_seconds") > 16 * 60
        assert stage.metric("odradek_tier_oldest_waiting_seconds", "other") == 0
        assert stage.metric("odradek_tier_waiting_bytes") == stage.tiers().waiting_bytes > 400
        stage.bucket.hanging = None
        stage.wait(3)
        assert not stage.about_tiers()


def test_a_full_disk_is_traced_to_the_uploads_at_once():
    with filled() as stage:
        stage.bucket.hanging = ""
        stage.fill("t", 10)
        stage.wait(10)
        assert not stage.about_tiers()
        stage.node.disk.capacity = stage.node.disk.used_bytes
        (finding,) = stage.about_tiers()
        assert "wait for their upload" in finding.problem


def test_uploads_that_keep_failing_are_reported_within_seconds():
    with filled() as stage:
        stage.bucket.is_away = True
        stage.fill("t", 10)
        stage.wait(10)
        (finding,) = (one for one in stage.about_tiers() if one.check == "tiers")
        assert "An upload has failed: the bucket is away." in finding.problem


def test_a_refusal_shows_while_the_bucket_still_repeats_its_request():
    with filled() as stage:
        stage.bucket.hanging = ""
        stage.fill("t", 10)
        stage.bucket.waiting_reason = "SlowDown"
        assert not stage.tiers().upload_error
        stage.bucket.refuses_reads = True
        assert stage.tiers().upload_error == "SlowDown"


@pytest.mark.ci
def test_neither_a_restart_nor_a_new_leader_hides_a_long_wait():
    with filled(brokers=2, replicas=(1, 2)) as stage:
        stage.bucket.is_away = True
        stage.fill("t", 10)
        stage.skip(minutes=20)
        stage.restart()
        stage.wait(5)
        assert stage.tiers().waiting_ms > 20 * MINUTE_MS
        leader_id = stage.partition("t").leader_id
        stage.reassign("t", 3 - leader_id, leader_id)
        assert stage.partition("t").leader_id != leader_id
        (finding,) = (one for one in stage.about_tiers() if one.check == "tiers")
        assert "An upload has failed: the bucket is away." in finding.problem


@pytest.mark.ci
def test_a_node_that_starts_without_its_store_is_reported_until_it_can_read():
    with filled() as stage:
        stage.bucket.is_away = True
        stage.restart()
        stage.wait(40)
        (finding,) = (one for one in stage.about_tiers() if one.check == "store")
        assert "cannot read from the store: the bucket is away" in finding.problem
        stage.bucket.is_away = False
        stage.wait(40)
        assert not stage.about_tiers()


@pytest.mark.ci
def test_retention_during_an_outage_does_not_hide_its_length():
    with filled(**{"retention.bytes": 1000}) as stage:
        stage.bucket.is_away = True
        stage.fill("t", 20)
        stage.skip(minutes=20)
        stage.fill("t", 40)
        assert stage.tier("t").first_offset > 43
        assert stage.tiers().waiting_ms > 20 * MINUTE_MS


@pytest.mark.ci
def test_a_transaction_that_holds_up_uploads_is_named():
    with filled() as stage:
        producer = stage.new_producer("writer")
        stage.transact("t", producer, 10)
        assert stage.tiers().transaction_offset == 23
        with patch("odradek.client.doctor.tier_rules.LONG_WAIT_MS", 1000):
            stage.wait(2)
            (finding,) = stage.about_tiers()
        assert "Transaction writer is open" in finding.problem
        assert "`odradek transaction abort writer`" in finding.advice
        stage.end_transaction(producer, commits=False)
        assert stage.tiers().transaction_offset is None


@pytest.mark.ci
def test_the_listing_finds_lost_objects_of_another_leader_until_they_are_back_or_trimmed():
    with listings_each_second(), filled(brokers=2, replicas=(2,)) as stage:
        names = stage.objects("t")
        saved = {name: stage.bucket.objects.pop(name) for name in names[:2]}
        stage.bucket.objects[names[3]] = stage.bucket.objects[names[3]][:-1]
        left = dict(stage.bucket.objects)
        stage.wait(3)
        stage.asked = stage.other
        missing, short = stage.tiers().unreadable
        assert missing == UnreadableRange(0, 10, names[0], "it is missing")
        assert (short.start_offset, short.end_offset) == (15, 20)
        assert stage.metric("odradek_tier_unreadable_offsets") == 15
        (finding,) = stage.about_tiers()
        assert (finding.severity, finding.subject) == ("critical", "t/0")
        assert "offsets 0 to 9" in finding.problem and "offsets 15 to 19" in finding.problem
        assert "`odradek topic trim-prefix -p 0 -o 20 t`" in finding.advice
        assert "restore LOCATION --topic=t --as" in finding.advice
        assert stage.bucket.objects == left and len(stage.tier("t").stored) == 4

        stage.bucket.objects |= saved
        stage.wait(3)
        assert stage.tiers().unreadable == (short,)
        stage.admin("delete_records", {TopicPartition("t", 0): 20})
        assert not stage.about_tiers()


@pytest.mark.ci
def test_an_object_that_only_the_listing_lacks_is_not_lost():
    listed = []

    async def list_nothing(folder):
        listed.append(folder)
        return {}

    with listings_each_second(), filled() as stage:
        stage.bucket.sizes = list_nothing
        stage.wait(3)
        assert listed and stage.bucket.requests["read"] > 4
        assert stage.tiers().unreadable == ()


@pytest.mark.ci
def test_one_broker_lists_the_store_after_its_start_and_then_only_daily():
    with filled(brokers=2, replicas=(2,)) as stage:
        with patch.object(stage.bucket, "sizes", wraps=stage.bucket.sizes) as sizes:
            stage.restart()
            stage.wait(30)
        assert sizes.call_count == 1


def test_a_corrupt_block_shows_once_a_consumer_has_met_it():
    with filled() as stage:
        name = stage.objects("t")[1]
        intact = stage.bucket.objects[name]
        stage.bucket.objects[name] = intact[:70] + bytes([intact[70] ^ 1]) + intact[71:]
        assert stage.fetch("t", 5, max_wait_ms=500).error == "CORRUPT_MESSAGE"
        stage.wait(3)
        (lost,) = stage.tiers().unreadable
        assert (lost.start_offset, lost.end_offset, lost.object_name) == (5, 10, name)


@contextmanager
def refusing(stage, names, error):
    """Reads of these objects raise the error, or with None get no answer."""
    read_part = stage.bucket.read_part

    async def read(name, position, size):
        while name in names and not error and stage.bucket.read_part is read:  # noqa: ASYNC110 (virtual time)
            await asyncio.sleep(0.5)
        if name in names and error:
            raise error("a secret of the store")
        return await read_part(name, position, size)

    with patch.object(stage.bucket, "read_part", read):
        yield


@pytest.mark.parametrize(
    ("error", "reason", "advice"),
    [
        (ArchivedFileError, unreadable.ARCHIVED, "restore-object"),
        pytest.param(PermissionError, unreadable.DENIED, "encryption key", marks=pytest.mark.ci),
        pytest.param(StoreUnavailableError, unreadable.FAILING, "store's disks", marks=pytest.mark.ci),
        pytest.param(None, unreadable.FAILING, "store's disks", marks=pytest.mark.ci),
    ],
)
def test_an_object_that_the_store_keeps_back_stays_known_until_it_is_read(error, reason, advice):
    with filled(brokers=2) as stage:
        name = stage.objects("t")[1]
        with refusing(stage, [name], error):
            assert not stage.fetch("t", 5, max_wait_ms=500).offsets
            stage.wait(1 if error else 16)
            assert stage.tiers().unreadable == (UnreadableRange(5, 10, name, reason),)
            (finding,) = stage.about_tiers()
            assert advice in finding.advice and "secret" not in finding.problem
            assert stage.read_from("t", 10, max_wait_ms=500) == list(range(10, 23))
            assert stage.about_tiers() == [finding]
            assert stage.metric("odradek_tier_failed_reads_total") > 0
        stage.wait(2)
        assert not stage.about_tiers()


@pytest.mark.ci
@pytest.mark.parametrize("error", [ArchivedFileError, PermissionError])
def test_a_new_leader_finds_unreadable_objects_without_a_consumer(error):
    with filled(brokers=2, replicas=(1, 2)) as stage, refusing(stage, stage.objects("t")[2:3], error):
        stage.wait(3)
        assert stage.tiers().unreadable == ()
        stage.reassign("t", 2, 1)
        stage.wait(3)
        (lost,) = stage.tiers().unreadable
        stage.restart()
        stage.wait(5)
        assert stage.tiers().unreadable == (lost,) and lost.start_offset == 10


@pytest.mark.ci
def test_a_read_of_an_object_that_is_back_ends_its_finding_before_the_next_check():
    with patch.object(lost_objects.LostObjects, "check"), filled() as stage:
        with refusing(stage, stage.objects("t"), FileNotFoundError):
            stage.fetch("t", 0, max_wait_ms=500)
        stage.wait(3)
        assert stage.tiers().unreadable
        assert stage.fetch("t", 0, max_wait_ms=500).offsets
        assert not stage.tiers().unreadable


@pytest.mark.ci
def test_a_search_of_many_objects_finds_the_oldest_that_are_archived():
    with filled() as stage, refusing(stage, stage.objects("t")[:2], ArchivedFileError):
        with patch.object(lost_objects, "_SAMPLES", 1):
            stage.restart()
            stage.wait(3)
        (lost,) = stage.tiers().unreadable
        assert (lost.start_offset, lost.end_offset) == (0, 10)


@pytest.mark.ci
@pytest.mark.parametrize("trouble", [{"is_away": True}, {"hanging": ""}, {"delay_s": 12}])
def test_a_trouble_of_the_whole_store_names_no_object(trouble):
    with filled() as stage, patch.multiple(stage.bucket, **trouble):
        stage.fetch("t", 5, max_wait_ms=500)
        stage.wait(40)
        assert stage.tiers().unreadable == ()
        assert stage.metric("odradek_tier_failed_reads_total") > 0


@pytest.mark.parametrize(
    ("first_offset", "objects", "local_start", "gaps"),
    [
        (0, [(0, 5), (5, 10)], 10, []),
        (3, [(0, 5), (5, 10)], 7, []),
        (0, [], 7, []),
        (0, [(0, 5)], 8, [range(5, 8)]),
        (0, [(0, 5), (8, 10), (12, 15)], 15, [range(5, 8), range(10, 12)]),
        (6, [(8, 10)], 10, [range(6, 8)]),
    ],
)
def test_gaps(first_offset, objects, local_start, gaps):
    stored = NO_OBJECTS
    for base, end in objects:
        stored = stored.appended(RemoteObject(b"", base, end, 1, 1, 0, 0, 0, 0))
    assert finish(find_gaps(TierImage(first_offset, stored), local_start)) == gaps


@pytest.mark.ci
def test_objects_that_cannot_be_deleted():
    with filled() as stage:
        size = stage.tiers().remote_bytes
        stage.admin("delete_topic", "t")
        stage.bucket.is_away = True
        stage.wait(DELETE_DELAY_S + 3)
        (finding,) = stage.about_tiers()
        assert "cannot delete" in finding.problem and "the bucket is away" in finding.problem
        assert stage.metric("odradek_tier_dropped_bytes") == size
        stage.bucket.is_away = False
        stage.wait(3)
        assert not stage.about_tiers()
        assert stage.metric("odradek_tier_dropped_bytes") == 0


@pytest.mark.ci
def test_a_node_that_cannot_read_from_the_store_is_named():
    with filled() as stage:
        stage.bucket.is_away = True
        assert stage.fetch("t", 0).error == "KAFKA_STORAGE_ERROR"
        (finding,) = stage.about_tiers()
        assert "Node 1 cannot read" in finding.problem and "the bucket is away" in finding.problem
        stage.bucket.is_away = False
        stage.wait(2)
        assert stage.fetch("t", 0).offsets
        assert not stage.about_tiers()


@pytest.mark.ci
def test_a_topic_that_frees_no_disk_gets_a_note():
    with filled(**{"local.retention.bytes": -2}) as stage:
        (finding,) = stage.about_tiers()
        assert (finding.severity, finding.subject) == ("note", "t")
        stage.configure("TOPIC", "t", {"local.retention.ms": 1000, "retention.ms": 1000_000})
        assert not stage.about_tiers()
        stage.configure("TOPIC", "t", {"local.retention.ms": 1000_000})
        assert stage.about_tiers()
        stage.configure("TOPIC", "t", {"remote.log.copy.disable": "true"})
        assert not stage.about_tiers()


@pytest.mark.ci
@pytest.mark.parametrize("is_hanging", [False, True])
def test_lag_has_its_ages_also_while_the_store_hangs(is_hanging):
    with WatchedStage() as stage:
        stage.create_tiered("t")
        stage.create("plain")
        for minutes in range(30, 7, -1):
            stage.write("t", age_ms=minutes * MINUTE_MS)
        stage.fill("plain", 3, age_ms=40 * MINUTE_MS)
        stage.admin("set_group_offsets", "g", {TopicPartition("t", 0): 6, TopicPartition("plain", 0): 1})
        stage.bucket.hanging = "" if is_hanging else None
        (group,), seconds = stage.seconds_of(lambda: stage.listing("list_group_lags", "g", include_ages=True))
        assert seconds < 1
        lags = {one.topic: (one.lag.records, one.lag.age_ms // MINUTE_MS) for one in group.topics}
        # Without the store, the age is that of the newest record in the object, at offset 9.
        assert lags == {"plain": (2, 40), "t": (17, 21 if is_hanging else 24)}
