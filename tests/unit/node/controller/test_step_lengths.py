"""No step of the controller grows with the cluster. The length of a step is the number of lines that it runs."""

import sys
from random import Random

import pytest
from tests.support.in_process.image_world import ImageWorld

from odradek.common.slices import collect
from odradek.node.controller.brokers import brokers
from odradek.node.controller.partitions import elections
from odradek.node.controller.state import MetadataState
from odradek.node.controller.topics import topics
from odradek.node.metadata.image import PartitionCounts
from odradek.node.metadata.records import EMPTY_FRAME, append_records


def life(world, names, partitions):
    def change(operation, *arguments):
        frame = bytearray(EMPTY_FRAME)
        yield from append_records(frame, (yield from operation(world.image, *arguments)).records)
        yield from world.state.apply(world.image.applied_index + 1, bytes(frame))

    places = [(number, [1, 2 + number % 2]) for number in range(partitions)]
    yield from change(
        topics.create_topics,
        [topics.NewTopic(name, assignments=places) for name in names],
        None,
        None,
        Random(1),
    )
    yield from change(brokers.fence_broker, 1, world.image.brokers[1].epoch, world.rules_of, {2, 3})
    assert 1 not in {one.leader for name in names for one in world.image.topic(name).partitions}
    yield from change(elections.elect_leaders, None, world.rules_of)
    restored = MetadataState(lambda delta, image: None)
    yield from restored.restore(b"".join((yield from collect(world.state.snapshot()))))
    assert restored.image.partition_counts == world.image.partition_counts
    yield from change(topics.delete_topics, names, [])
    assert world.image.partition_counts == PartitionCounts()


@pytest.mark.ci
@pytest.mark.parametrize(("count", "partitions"), [(1, 2_500), (600, 1)])
def test_steps_are_short(count, partitions):
    lines = [0]

    def trace(frame, event, argument):
        lines[-1] += "controller" in frame.f_code.co_filename
        return trace

    earlier = sys.gettrace()
    sys.settrace(trace)
    try:
        lines.extend(0 for _ in life(ImageWorld(), [f"t.{number}" for number in range(count)], partitions))
    finally:
        sys.settrace(earlier)
    assert max(lines) < 15_000
