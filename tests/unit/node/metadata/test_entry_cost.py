"""A small change of the metadata costs the same in a large cluster. The cost is the memory that it needs at its peak,
which also shows a copy that runs no line of Python, and the lines that it runs."""

import sys
import tracemalloc
from random import Random

import pytest
from tests.support.in_process.image_world import ImageWorld

from odradek.node.controller.partitions.balance import needs_balance
from odradek.node.controller.topics import topics
from odradek.node.metadata.partition_changes import PartitionChanges

BROKERS = range(1, 21)


def cluster_with(partition_count):
    """Nearly every partition has a list of replicas of its own."""
    world, random = ImageWorld(BROKERS), Random(1)
    world.create("small", (1, 2, 3))
    world.create("large", *(random.sample(BROKERS, 3) for _ in range(partition_count)))
    return world


def change_a_little(world):
    before = world.at("small")
    changes = PartitionChanges()
    after = before._replace(isr=before.isr[:-1], partition_epoch=before.partition_epoch + 1)
    changes.add(world.image.topic("small").topic_id, 0, before, after)
    world.commit(changes.records)
    world.create(f"new-{len(after.isr)}", (4, 5, 6))
    assert not needs_balance(world.image)
    assert sum(topics.load_of(world.image).preferred.values()) == world.image.partition_count


def lines_of(world):
    lines = []
    earlier = sys.gettrace()

    def trace(frame, event, argument):
        lines.append(event)
        return trace

    sys.settrace(trace)
    try:
        change_a_little(world)
    finally:
        sys.settrace(earlier)
    return len(lines)


def peak_bytes_of(world):
    tracemalloc.start()
    try:
        change_a_little(world)
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("cost_of", [lines_of, peak_bytes_of])
def test_a_small_change_does_not_visit_or_copy_the_other_partitions(cost_of):
    small, large = cluster_with(100), cluster_with(2000)
    for world in small, large:
        change_a_little(world)  # generates the codecs
    assert cost_of(large) < 1.5 * cost_of(small)
