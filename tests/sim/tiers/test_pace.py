"""Uploads go slowly, and one at a time, until they are urgent."""

import pytest
from tests.sim.tiers.staged import TieredStage

from odradek.node.tiers import object_format, pace

KEEPS_ALL = {"local.retention.bytes": -2}


@pytest.fixture
def stage(monkeypatch):
    """A paced upload of a segment with five batches takes 3.5 s."""
    monkeypatch.setattr(object_format, "BLOCK_BYTES", 1)
    monkeypatch.setattr(pace, "BYTES_A_SECOND", 100)
    with TieredStage() as stage:
        yield stage


def test_paced_uploads_take_turns(stage):
    for name in "ab":
        stage.create_tiered(name, KEEPS_ALL)
        stage.write(name, times=6)
    stored = []
    for _ in range(3):
        stage.wait(2.5)
        stored.append(len(stage.bucket.objects))
    assert stored == [0, 1, 2]


def test_a_partition_that_is_behind_catches_up(stage):
    stage.create_tiered("t", KEEPS_ALL)
    stage.write("t", times=51)
    stage.wait(pace.PACED_MS_MAX / 1000 - 1)
    assert len(stage.objects("t")) == 2
    stage.wait(3)
    assert len(stage.objects("t")) == 10


def test_segments_beyond_the_local_retention_wait_for_no_other_upload(stage):
    stage.create_tiered("slow", KEEPS_ALL)
    stage.create_tiered("t", {"local.retention.bytes": 1000})
    stage.write("slow", times=6)
    stage.write("t", times=51)
    stage.wait(1)
    assert not stage.objects("slow")
    assert len(stage.objects("t")) == 8, "the last two segments fit into the local retention"


def test_an_urgent_partition_waits_behind_no_queue_of_paced_ones(stage):
    """A steady load keeps that queue full, so the partition would fill its disk."""
    stage.create_tiered("t", {"local.retention.bytes": 0})
    for name in "abcdef":
        stage.create_tiered(name, KEEPS_ALL)
        stage.write(name, times=6)
    stage.write("t", times=16)
    stage.wait(1)
    assert len(stage.objects("t")) == 3
