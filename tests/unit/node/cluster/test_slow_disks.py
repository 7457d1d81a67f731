"""A disk is slow if its syncs take far longer than those of the other hosts, and keep doing so."""

from types import SimpleNamespace

import pytest

from odradek.common.durations import SUM, new_durations
from odradek.node.cluster.slow_disks import SlowDisks


class Disk:
    """A log directory with a sync before each heartbeat."""

    path = "data"

    def __init__(self):
        self.flusher = SimpleNamespace(progress=0, rounds=0, is_syncing=False, durations=new_durations())
        self.slow_disks = SlowDisks()
        self.now_ms = 0

    def run(self, seconds, sync_ms, others_ms=2, is_catching_up=False):
        for _ in range(4 * seconds):
            self.now_ms += 250
            if sync_ms:
                self.flusher.rounds += 1
                self.flusher.durations[SUM] += sync_ms * 1_000_000
            self.slow_disks.check([self], self.now_ms, others_ms, is_catching_up=is_catching_up)
        return self.slow_disks.slow_ms()


def test_a_slow_disk_is_named_after_ten_seconds_and_until_it_has_been_quick_for_as_long():
    disk = Disk()
    disk.run(20, 2)
    assert disk.run(10, 300) == {}
    assert disk.run(4, 300) == {"data": 300}
    assert disk.slow_disks.usual_ms == 300
    assert list(disk.run(10, 2)) == ["data"]
    assert disk.run(6, 2) == {}


@pytest.mark.parametrize(
    ("sync_ms", "others_ms"),
    [(300, 100), (300, 0), (80, 1)],
    ids=["all are slow", "unknown", "slower but quick"],
)
def test_a_disk_is_judged_only_beside_much_quicker_ones(sync_ms, others_ms):
    assert Disk().run(60, sync_ms, others_ms) == {}


def test_a_burst_before_an_idle_time_is_not_a_slow_disk():
    disk = Disk()
    disk.run(8, 400)
    for _ in range(20):
        assert disk.run(1, 0) == {}


def test_the_writes_of_a_replica_that_catches_up_make_no_disk_slow_but_keep_one_so():
    disk = Disk()
    assert disk.run(30, 400, is_catching_up=True) == {}
    assert list(disk.run(15, 400)) == ["data"]
    assert list(disk.run(60, 400, is_catching_up=True)) == ["data"]


def test_a_long_move_does_not_hide_a_slow_disk():
    assert list(Disk().run(75, 400, is_catching_up=True)) == ["data"]
