"""A write of a queue's state changes the coordinator's ranges as it would change a plain table of offsets."""

from itertools import pairwise
from random import Random

from odradek.node.groups.share.state import _replaced
from odradek.proto.kafka.messages.between_nodes import ShareRange

END = 200


def any_ranges(random, first, end):
    """Return ascending ranges between two offsets. Some touch each other."""
    bounds = sorted(random.sample(range(first, end + 1), random.randint(0, min(end - first + 1, 40))))
    return [
        ShareRange(first=low, end=high, deliveries=random.randrange(1_000), due_ms=random.randrange(1_000))
        for low, high in pairwise(bounds)
        if random.random() < 0.7
    ]


def by_offset(ranges):
    return [(offset, (one.deliveries, one.due_ms)) for one in ranges for offset in range(one.first, one.end)]


def test_a_write_replaces_exactly_the_cleared_offsets():
    for seed in range(200):
        random = Random(seed)
        old = any_ranges(random, 0, END)
        pairs = [(one.first, one.end) for one in any_ranges(random, 0, random.randint(1, END))]
        new = [one for first, end in pairs for one in any_ranges(random, first, end)]
        before = by_offset(old)
        expected = dict(before)
        for first, end in pairs:
            for offset in range(first, end):
                expected.pop(offset, None)
        expected.update(by_offset(new))

        written = _replaced(old, [offset for pair in pairs for offset in pair], new)

        assert by_offset(written) == sorted(expected.items()), seed
        assert all(one.first < one.end for one in written), seed
        assert by_offset(old) == before, "a snapshot may still be reading the old state"
