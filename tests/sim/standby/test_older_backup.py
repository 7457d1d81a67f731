"""A promotion with an older backup than the copies have begun gives the records of that older backup."""

import pytest
from tests.sim.standby.reading import records_of
from tests.sim.standby.sites import Sites, paused_at, paused_at_a_new_backup

from odradek.client.filling import partition
from odradek.client.filling.calls import Calls
from odradek.client.standby.catch_up import StandbyCatchUp
from odradek.client.standby.history import Mismatch
from odradek.client.standby.state import FollowingNote
from odradek.proto.kafka.record_batch import TRANSACTIONAL

pytestmark = pytest.mark.ci


def back_up(sites):
    sites.source.wait(2)
    return sites.run(sites.serve_once()).result().backup_id


def commit_one_record(site):
    answer = site.clients.kafka("INIT_PRODUCER_ID", 4, transactional_id="sink", transaction_timeout_ms=10**9)
    producer = {"producer_id": answer.producer_id, "producer_epoch": answer.producer_epoch}
    site.clients.kafka(
        "ADD_PARTITIONS_TO_TXN",
        3,
        v3_and_below_transactional_id="sink",
        v3_and_below_producer_id=answer.producer_id,
        v3_and_below_producer_epoch=answer.producer_epoch,
        v3_and_below_topics=[{"name": "orders", "partitions": [0]}],
    )
    site.write("orders", txn="sink", version=11, attributes=TRANSACTIONAL, base_sequence=0, **producer)
    site.clients.kafka("END_TXN", 3, transactional_id="sink", committed=True, **producer)


def back_up_without_counting_transactions(monkeypatch, sites):
    """Make the backup that results if the transactions commit while the source takes its snapshot."""
    real = Calls.snapshot

    async def snapshot(*arguments):
        found = await real(*arguments)
        for producer_id in found.last_transactions:
            found.last_transactions[producer_id] = 0
        return found

    with monkeypatch.context() as patch:
        patch.setattr(Calls, "snapshot", snapshot)
        return back_up(sites)


def assert_aborted(site):
    assert len(records_of(site, "orders", "uncommitted")) == 1
    assert records_of(site, "orders", "committed") == []


def test_a_half_filled_copy_lacks_records_that_the_source_has_deleted_since(monkeypatch):
    monkeypatch.setattr(partition, "_REQUEST_BYTES", 300)
    with Sites(monkeypatch, 0, {}) as sites:
        sites.source.admin("create_topic", "orders", partition_count=1)
        sites.source.write("orders", bytes(100_000), times=30)
        older_id = back_up(sites)
        sites.source.admin("delete_records", {("orders", 0): 5})
        back_up(sites)
        interrupted = sites.run(sites.promote())
        for _ in range(20):
            paused_at(monkeypatch, interrupted, partition.FillingPartition, "append")
            interrupted.resume()
        interrupted.kill()
        assert interrupted.result() is None

        assert sites.run(sites.promote(older_id)).result() == older_id
        assert [one.offset for one in records_of(sites.standby, "orders", "committed")] == list(range(30))


def test_a_copy_has_a_commit_marker_that_the_older_backup_does_not_count(monkeypatch):
    with Sites(monkeypatch, 0, {}) as sites:
        sites.source.admin("create_topic", "orders", partition_count=1)
        commit_one_record(sites.source)
        older_id = back_up_without_counting_transactions(monkeypatch, sites)
        sites.source.wait(2)
        paused_at_a_new_backup(sites)

        assert sites.run(sites.promote(older_id)).result() == older_id
        assert any(Mismatch.AHEAD in one for one in sites.told)
        assert_aborted(sites.standby)


def test_a_late_note_of_the_follower_hides_that_an_interrupted_promotion_began_a_later_backup(monkeypatch):
    with Sites(monkeypatch, 0, {}) as sites:
        sites.source.admin("create_topic", "orders", partition_count=1)
        follower, _ = paused_at_a_new_backup(sites)
        commit_one_record(sites.source)
        older_id = back_up_without_counting_transactions(monkeypatch, sites)
        follower.resume()
        paused_at(monkeypatch, follower, FollowingNote, "write")
        back_up(sites)
        interrupted = sites.run(sites.promote())
        paused_at(monkeypatch, interrupted, StandbyCatchUp, "_set_settings")
        interrupted.kill()
        interrupted.result()
        follower.resume()
        sites.source.wait(3)

        assert sites.run(sites.promote(older_id)).result() == older_id
        assert_aborted(sites.standby)
