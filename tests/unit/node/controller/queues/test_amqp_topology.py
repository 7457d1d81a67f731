"""A deletion that is too large for one entry is made in parts, each of which leaves whole metadata."""

from itertools import pairwise

import pytest
from tests.support.in_process.amqp_world import AmqpWorld, binding, exchange, queue

from odradek.common.slices import finish
from odradek.node.controller.queues import amqp_topology
from odradek.node.metadata.amqp_tables import FROM_EXCHANGE

NAMES = [f"e{number}" for number in range(30)]
BINDINGS = {
    "many keys": [binding("e0", "q", name) for name in NAMES],
    "many exchanges": [binding(name, "q", key) for name in NAMES for key in "ab"],
    "a chain": [
        binding("e0", "q"),
        *(binding(source, end, is_to_exchange=True) for end, source in pairwise(NAMES)),
    ],
    "a cycle": [
        binding("e1", "e0", is_to_exchange=True),
        *(binding("e0", "e1", name, is_to_exchange=True) for name in NAMES),
    ],
}


def world_with(bindings, is_auto_delete):
    exchanges = [exchange(name, "direct") for name in sorted({one.source[5:] for one in bindings})]
    for one in exchanges:
        one.is_auto_delete = is_auto_delete
    return AmqpWorld([*exchanges, queue("q"), *bindings])


def tables_of(image):
    return set(image.declared_queues), set(image.amqp_exchanges), set(image.amqp_bindings)


@pytest.mark.parametrize("is_auto_delete", [False, True])
@pytest.mark.parametrize("shape", BINDINGS)
def test_each_part_is_small_and_together_they_equal_the_whole(shape, is_auto_delete, monkeypatch):
    monkeypatch.setattr(amqp_topology, "UNBOUND_BYTES_MAX", 100)
    deleted = exchange("e0", "direct") if shape == "a cycle" else queue("q")
    at_once, world = (world_with(BINDINGS[shape], is_auto_delete) for _ in range(2))
    at_once.commit(at_once.removals(deleted))

    is_complete = False
    while not is_complete:
        records = world.removals(deleted)
        part = finish(amqp_topology.first_part(world.image, records))
        assert len(part or records) <= 12
        world.commit(part or records)
        is_complete = not part
        queues, exchanges, _ = tables_of(world.image)
        for one in world.image.amqp_bindings.values():
            assert {one.source, one.destination} <= queues | exchanges
        if is_auto_delete:
            assert all(
                FROM_EXCHANGE + key in world.image.amqp_binding_index for key in exchanges - {deleted.key}
            )
    assert tables_of(world.image) == tables_of(at_once.image)
