"""Which plan `odradek cluster rebalance` chooses."""

import json
from argparse import Namespace
from contextlib import nullcontext
from itertools import permutations
from unittest.mock import AsyncMock

import pytest

from odradek.client.cli.tasks import spreading
from odradek.client.cli.tasks.moves import Survey
from odradek.client.cli.tasks.planner import BrokerState, Placement
from odradek.client.descriptions import LogDir


@pytest.mark.parametrize(
    ("usable_bytes", "ignore_space", "moves_into_ring"),
    [(10_000, False, True), (3_000, False, False), (0, False, False), (0, True, True)],
)
async def test_the_ring_is_left_out_if_it_needs_over_half_of_a_disks_room(
    monkeypatch, capsys, usable_bytes, ignore_space, moves_into_ring
):
    nodes = range(1, 7)
    scattered = [Placement("t", at, some, some, 100) for at, some in enumerate(permutations(nodes, 3))]
    brokers = [BrokerState(node, "", node) for node in nodes]
    survey = Survey({}, brokers, scattered, {one: one.replicas[0] for one in scattered}, {})

    async def list_log_dirs(node):
        yield LogDir("/data", 20_000, usable_bytes)

    monkeypatch.setattr(
        spreading, "open_admin", lambda _: nullcontext(AsyncMock(list_log_dirs=list_log_dirs))
    )
    monkeypatch.setattr(spreading, "look_at", AsyncMock(return_value=survey))
    options = Namespace(
        topics=[], balance_only=False, ignore_space=ignore_space, dry_run=True, throttle=0, output="json"
    )
    assert await spreading.rebalance(options) == 0
    said = capsys.readouterr()
    assert bool(json.loads(said.out)["moves"]) == moves_into_ring
    assert ("nothing moves for the ring" in said.err) != moves_into_ring
