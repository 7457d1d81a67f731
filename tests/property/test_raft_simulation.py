"""Consensus under random faults: no seed breaks an invariant. `RAFT_SEEDS=n` runs more seeds, `RAFT_SEED=k`
one."""

import os

import pytest
from tests.property.raft_world import World

pytestmark = pytest.mark.timeout(600)


def seeds(count: int) -> range:
    if "RAFT_SEED" in os.environ:
        return range(int(os.environ["RAFT_SEED"]), int(os.environ["RAFT_SEED"]) + 1)
    return range(int(os.environ.get("RAFT_SEEDS", count)))


@pytest.mark.parametrize(
    "block",
    [
        0,
        pytest.param(1, marks=pytest.mark.ci),
        *(pytest.param(n, marks=pytest.mark.long) for n in range(2, 10)),
    ],
)
def test_random_faults_break_no_invariant(block: int) -> None:
    for seed in seeds(40):
        if seed % 10 == block:
            world = World(seed)
            try:
                world.play()
            except AssertionError as error:
                raise AssertionError(f"RAFT_SEED={seed} at {world.now} ms") from error


@pytest.mark.parametrize(
    "block",
    [pytest.param(0, marks=pytest.mark.ci), *(pytest.param(n, marks=pytest.mark.long) for n in range(1, 20))],
)
def test_a_leader_outlasts_the_loss_of_a_majority_of_the_disks_again_and_again(block: int) -> None:
    """The network is good enough to keep the leader in office. The second loss may come while the first is repaired."""
    worlds = (World(seed, faults=["hint"]) for seed in seeds(40) if seed % 20 == block)
    for world in worlds:
        if len(world.founders) < 3:
            continue
        world.drop = min(world.drop, 0.02)
        world.delay_max = min(world.delay_max, 5)
        world.sync_max = min(world.sync_max, 2)
        for at_ms in 1500, 1500 + world.random.randint(45, 200), 3000:
            world.after(at_ms, None, world.replace_disks_of_majority)
        try:
            world.play()
        except AssertionError as error:
            raise AssertionError(f"RAFT_SEED={world.seed} at {world.now} ms") from error


def test_a_seed_repeats_exactly() -> None:
    first, second = World(2), World(2)
    first.play()
    second.play()
    assert (first.trace, first.invariants.committed) == (second.trace, second.invariants.committed)
