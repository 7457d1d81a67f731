"""Random requests of both protocols to one group. `ModernWorld` checks the invariants after each step."""

from random import Random

import pytest
from tests.support.in_process.modern_world import SESSION_MS, ModernWorld

from odradek.node.groups import jobs
from odradek.node.groups.commands import LeaveGroup, LeavingMember
from odradek.node.groups.shard import GroupShard


def step(world, random):
    group = world.shard.groups.get("g")
    known = list(group.members) if group else []
    member = random.choice([*known, f"m{random.randrange(4)}"])
    instance_id = random.choice([None, None, "i", "j"])
    live = group.members.get(member) if group else None
    current = getattr(live, "current", None)
    match random.randrange(12):
        case 0 | 1:
            topics = random.choice([["t"], ["t"], ["t", "u"], []])
            fields = {
                "topics": topics,
                "pattern": random.choice(["", "", "u|v"]),
                "rebalance_timeout_ms": 9000,
            }
            world.do(GroupShard.consumer_heartbeat, world.command(member, 0, (), instance_id, **fields))
        case 2 | 3 | 4 if current and current.epoch > 0:
            owned = random.choice([None, current.assigned])
            command = world.command(member, random.choice(live.possible_epochs or [current.epoch]), owned)
            if random.random() < 0.5 or not world.shard.keep_consumer_alive(
                command._replace(owned=None), world.now()
            ):
                world.do(GroupShard.consumer_heartbeat, command)
            world.check()
        case 5:
            epoch = random.choice([-1, -2]) if instance_id else -1
            world.do(GroupShard.consumer_heartbeat, world.command(member, epoch, None, instance_id))
        case 6 | 7:
            world.do(GroupShard.join, world.join_command(random.choice(["", member]), (), instance_id))
        case 8:
            world.do(GroupShard.leave, LeaveGroup("g", (LeavingMember(member, None),)))
        case 9:
            world.advance(random.choice([0, 0, 0, 4000, 20_000]))
        case 10 if world.hold:
            world.restart() if random.random() < 0.3 else world.release()
        case 10:
            world.hold = True
        case 11 if world.image.topic(name := random.choice("uv")) is None:
            world.create(name, 3)


@pytest.mark.parametrize(
    "seed",
    [
        0,
        1,
        *(pytest.param(seed, marks=pytest.mark.ci) for seed in range(2, 6)),
        *(pytest.param(seed, marks=pytest.mark.long) for seed in range(6, 300)),
    ],
)
def test_every_request_is_answered_and_the_log_has_the_whole_state(seed, monkeypatch):
    random = Random(seed)
    monkeypatch.setattr(jobs, "STEPS_AT_ONCE", random.choice([1, 100]))
    policy = random.choice(["bidirectional", "bidirectional", "upgrade"])
    world = ModernWorld({"group.consumer.migration.policy": policy})
    for _ in range(200):
        step(world, random)
    world.release()
    world.advance(3 * SESSION_MS)
    assert not world.due and all(group.is_empty for group in world.shard.groups.values())
    assert len(world.join("last").assigned) == 4
