"""A broker writes only to its cluster's own store, and takes no other store's word for what is missing or deleted."""

from contextlib import contextmanager

import pytest
from tests.sim.tiers.staged import DELETE_DELAY_S, EARLIEST_LOCAL, TieredStage

from odradek.node.tiers import marked_store
from odradek.node.tiers.marked_store import MarkedStore

OTHER_MARK = {"odradek-store-0123456789abcdef": b"of another cluster"}


def read_problem(stage):
    return stage.node.broker._node.tiers.read_problem


@contextmanager
def elsewhere(bucket, objects=None):
    """Lets the bucket's URL lead to another store. Yields its objects and its marks."""
    own = bucket.objects, bucket.marks
    other = bucket.objects, bucket.marks = {} if objects is None else objects, dict(OTHER_MARK)
    yield other
    bucket.objects, bucket.marks = own


@contextmanager
def as_release_0_6(monkeypatch):
    """The brokers write no mark meanwhile."""

    async def require_nothing(self):
        return b""

    async def check_nothing(self):
        return True

    with monkeypatch.context() as patch:
        patch.setattr(MarkedStore, "_require_mark", require_nothing)
        patch.setattr(MarkedStore, "_check", check_nothing)
        yield


@pytest.mark.parametrize("stored", [0, 12])
def test_uploads_wait_for_the_own_store(stored):
    with TieredStage() as stage:
        stage.create_tiered("t")
        stage.fill("t", stored)
        local_start = stage.offset("t", EARLIEST_LOCAL)
        with elsewhere(stage.bucket) as other:
            stage.restart()
            assert "lacks this cluster's mark, the file odradek-store-" in read_problem(stage)
            stage.fill("t", 22 - stored)
            stage.wait(20)
            assert other == ({}, OTHER_MARK)
            assert stage.offset("t", EARLIEST_LOCAL) == local_start
        stage.wait(20)
        assert stage.offset("t", EARLIEST_LOCAL) == 22
        assert stage.read_from("t", 0) == list(range(22))
        assert not read_problem(stage)


def test_another_store_neither_loses_nor_deletes_objects():
    with TieredStage() as stage:
        stage.create_tiered("t")
        stage.fill("t", 22)
        stage.trim("t", 10)
        with elsewhere(stage.bucket):
            assert stage.fetch("t", 10).error == "KAFKA_STORAGE_ERROR"
            stage.wait(2 * DELETE_DELAY_S)
            assert stage.tier("t").dropped
        stage.wait(DELETE_DELAY_S)
        assert len(stage.objects("t")) == 3


def test_a_write_that_went_astray_is_repeated_and_proves_nothing_later(monkeypatch):
    with TieredStage() as stage:
        stage.create_tiered("t")
        stage.wait(1)
        bucket, astray = stage.bucket, {}

        async def write_elsewhere(name, data):
            astray[name] = bytes(data)

        with monkeypatch.context() as patch:
            patch.setattr(bucket, "write", write_elsewhere)
            stage.fill("t", 6)
        assert not stage.tier("t").stored
        stage.wait(20)
        assert stage.objects("t")[:1] == list(astray)
        with elsewhere(bucket, astray) as (_, marks):
            stage.fill("t", 6)
            assert (len(astray), marks) == (1, OTHER_MARK)


def test_a_deleted_mark_comes_back_and_a_new_store_needs_the_operator():
    with TieredStage() as stage:
        stage.create_tiered("t")
        stage.fill("t", 12)
        (mark,) = stage.bucket.marks
        stage.bucket.marks.clear()
        stage.fill("t", 5)
        assert (list(stage.bucket.marks), stage.tier("t").end_offset) == ([mark], 15)
        with elsewhere(stage.bucket) as (objects, marks):
            marks[mark] = b""
            stage.fill("t", 5)
            assert len(objects) == 1


def test_a_bucket_of_release_0_6_gets_its_mark_where_an_object_is(monkeypatch):
    with TieredStage() as stage:
        with as_release_0_6(monkeypatch):
            stage.create_tiered("t")
            stage.fill("t", 12)
        assert not stage.bucket.marks
        del stage.bucket.objects[stage.objects("t")[0]]
        with elsewhere(stage.bucket) as other:
            stage.restart()
            stage.fill("t", 10)
            assert other == ({}, OTHER_MARK)
        stage.wait(40)
        assert stage.tier("t").end_offset == 22
        assert len(stage.bucket.marks) == 1
        assert stage.node.broker._node.image.store_mark


@pytest.mark.ci
def test_an_empty_bucket_of_release_0_6_gets_its_mark_when_the_brokers_agree(monkeypatch):
    with TieredStage(brokers=2) as stage:
        with as_release_0_6(monkeypatch):
            stage.create_tiered("t")
            stage.stop(stage.other)
            own, other = stage.bucket, type(stage.bucket)()
            stage.cluster.bucket = other
            stage.start(stage.other)
        stage.fill("t", 6)
        assert not own.marks and not other.marks and not stage.tier("t").stored
        stage.stop(stage.other)
        stage.cluster.bucket = own
        stage.start(stage.other)
        stage.wait(20)
        assert (len(own.marks), stage.tier("t").end_offset) == (1, 6)


def test_a_deleted_mark_comes_back_although_most_partitions_have_one_object(monkeypatch):
    monkeypatch.setattr(marked_store, "_SAMPLED_PARTITIONS", 1)
    with TieredStage() as stage:
        for name in "ab":
            stage.create_tiered(name)
            stage.fill(name, 6)
        *_, (last_id, _) = stage.node.broker._node.image.tiers
        (busy,) = (name for name, topic_id in stage.topic_ids.items() if topic_id == last_id)
        stage.fill(busy, 5)
        stage.bucket.marks.clear()
        stage.fill(busy, 5)
        assert stage.tier(busy).end_offset == 15
