"""A partition that awaits its turn at the cache of tiered storage has not stalled."""

from types import SimpleNamespace

from odradek.common.slices import finish
from odradek.node.gateway.consume.progress import ConsumeProgress
from odradek.node.gateway.consume.stalls import StallWatch


def test_a_partition_is_named_once_the_others_have_stopped_moving():
    tier = SimpleNamespace(stored=SimpleNamespace(last=SimpleNamespace(end_offset=100)))
    controller = SimpleNamespace(image=SimpleNamespace(tiers={(b"id", 0): tier, (b"id", 1): tier}))
    moving, waiting = both = [ConsumeProgress("t", index, position=0, topic_id=b"id") for index in range(2)]
    told = []
    watch = StallWatch(controller, {one.key: one for one in both}, lambda: True, told.append)
    for _ in range(10):
        moving.position += 10
        finish(watch._look(both))
    assert not told

    for _ in range(10):
        finish(watch._look(both))
    assert [one.partition for each in told for one in each.stalled.partitions] == [waiting.index]
