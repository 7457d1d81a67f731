"""The rows of tiered storage stay right whatever requests are repeated or come late."""

from random import Random

import pytest
from tests.support.in_process.image_world import ImageWorld

from odradek.common.slices import finish
from odradek.node.controller.item_error import ItemError
from odradek.node.controller.state import MetadataState, snapshot_of
from odradek.node.controller.tiers import AskedChange, StoreProbe, change_tier, consequences, store_refusal
from odradek.node.metadata.records import ConfigRecord, PartitionRun, TopicRecord
from odradek.node.metadata.remote_objects import RemoteObject
from odradek.node.metadata.tiers import NO_TIER
from odradek.proto.tier_changes import TierChange

TOPIC_ID = b"t" * 16
LEADER_EPOCH = 3
PROBE = StoreProbe("s3://bucket")


class Rows(ImageWorld):
    def __init__(self):
        super().__init__()
        self.random = Random(0)
        partition = PartitionRun(count=1, replicas=[1], leader=1, leader_epoch=LEADER_EPOCH)
        self.commit([TopicRecord(name="t", topic_id=TOPIC_ID, partitions=[partition])])
        self.switch("true")

    @property
    def tier(self):
        return self.image.tiers.get((TOPIC_ID, 0), NO_TIER)

    @property
    def dropped(self):
        return [one for batch in self.tier.dropped for one in batch.objects]

    def switch(self, value):
        records = [ConfigRecord.of(2, "t", {"remote.storage.enable": value})]
        self.commit(records + finish(consequences(self.image, records, PROBE, 9)))

    def ask(self, change, remote=None, offset=0, leader_epoch=LEADER_EPOCH):
        asked = AskedChange(TOPIC_ID, 0, leader_epoch, change, offset, remote.pack() if remote else b"")
        self.commit(change_tier(self.image, asked, self.random, 9))

    def begin(self, base_offset, end_offset):
        self.ask(TierChange.BEGIN, RemoteObject(b"", base_offset, end_offset, 100, 33, 0, 5, 5, 0))
        return self.tier.begun

    def store(self, base_offset, end_offset):
        remote = self.begin(base_offset, end_offset)
        self.ask(TierChange.STORE, remote)
        return remote


@pytest.mark.parametrize("change", [TierChange.BEGIN, TierChange.STORE, TierChange.TRIM])
def test_a_former_leader_changes_nothing(change):
    rows = Rows()
    with pytest.raises(ItemError, match="later leader"):
        rows.ask(change, rows.begin(0, 10), 5, leader_epoch=LEADER_EPOCH - 1)


def test_a_dropped_object_never_comes_back():
    rows = Rows()
    first = rows.begin(0, 10)
    rows.ask(TierChange.BEGIN, first)
    assert rows.dropped == [first]
    assert rows.tier.begun.token != first.token
    with pytest.raises(ItemError, match="dropped"):
        rows.ask(TierChange.STORE, first)


def test_repeated_requests_change_nothing():
    rows = Rows()
    first, second, third = [rows.store(base, base + 10) for base in (0, 10, 20)]
    rows.ask(TierChange.STORE, third)
    with pytest.raises(ItemError, match="offset 30"):
        rows.ask(TierChange.BEGIN, third)
    for offset in 15, 25, 15:
        rows.ask(TierChange.TRIM, offset=offset)
    assert (rows.tier.first_offset, list(rows.tier.stored), rows.dropped) == (25, [third], [first, second])
    for _ in range(2):
        rows.ask(TierChange.FORGET, first, 10)
    assert rows.dropped == [second]


@pytest.mark.parametrize(("offset", "is_kept"), [(19, True), (20, False)])
def test_a_trim_drops_the_begun_object_once_it_has_passed_it(offset, is_kept):
    rows = Rows()
    begun = rows.begin(10, 20)
    assert rows.tier.first_offset == 10
    rows.ask(TierChange.TRIM, offset=offset)
    assert (rows.tier.begun, rows.dropped) == ((begun, []) if is_kept else (None, [begun]))


def test_a_row_ends_with_its_last_object():
    rows = Rows()
    stored = rows.store(0, 10)
    begun = rows.begin(10, 20)
    rows.switch("false")
    assert not rows.image.url_in_use()
    with pytest.raises(ItemError, match="no tiered storage"):
        rows.begin(0, 10)
    for remote in begun, stored:
        rows.ask(TierChange.FORGET, remote, remote.end_offset)
    assert not rows.image.tiers


def test_a_snapshot_has_the_rows_and_the_url():
    rows = Rows()
    for base in range(0, 50, 10):
        rows.store(base, base + 10)
    rows.ask(TierChange.TRIM, offset=25)
    rows.begin(50, 60)
    rows.ask(TierChange.MARK)
    restored = MetadataState(lambda delta, image: None)
    finish(restored.restore(b"".join(snapshot_of(rows.image))))
    assert dict(restored.image.tiers) == {(TOPIC_ID, 0): rows.tier}
    assert (restored.image.url_in_use(), restored.image.store_mark) == (PROBE.url, TOPIC_ID)


def test_the_first_mark_stays_until_a_store_is_tested_again():
    rows = Rows()
    rows.ask(TierChange.MARK)
    rows.commit(change_tier(rows.image, AskedChange(b"u" * 16, 0, -1, TierChange.MARK), rows.random, 9))
    rows.switch("true")
    rows.switch("false")
    assert rows.image.store_mark == TOPIC_ID
    rows.switch("true")
    assert not rows.image.store_mark


def test_a_probe_holds_only_for_the_brokers_that_took_part():
    image = ImageWorld().image
    epochs = {one.broker_id: one.epoch for one in image.brokers.values()}
    assert store_refusal(image, PROBE._replace(broker_epochs=epochs)) is None
    assert "has started" in store_refusal(image, PROBE._replace(broker_epochs=epochs | {2: 0}))


def test_an_object_that_is_cut_short_is_refused():
    asked = AskedChange(TOPIC_ID, 0, LEADER_EPOCH, TierChange.BEGIN, packed_object=b"short")
    with pytest.raises(ItemError, match="cut short"):
        change_tier(Rows().image, asked, Random(0), 9)
