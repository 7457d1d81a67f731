"""The active controller fences a vanished broker with its lease, and sets aside one end of broken links."""

from dataclasses import replace

import pytest
from tests.support.in_process.image_world import broker
from tests.unit.node.controller.active_world import ActiveWorld

from odradek.common.slices import finish
from odradek.node.controller.brokers.brokers import Registration
from odradek.node.controller.brokers.slow_brokers import is_dispensable
from odradek.node.controller.topics.topics import NewTopic

LEASE_MS = 1_500


class Brokers:
    """Three brokers that send heartbeats, report `broken` links, and echo the decision unless they are `old`."""

    def __init__(self, world):
        self.world = world
        self.broken = set()
        self.silent = set()
        self.old = set()
        self.clients = {}
        self.echoes = {}
        self.leased_until_ms = {}
        self.now_ms = 0

    def cut(self, one, other):
        self.broken |= {(one, other), (other, one)}

    async def run_ms(self, ms):
        """Returns the fenced brokers. None is fenced while it holds a lease."""
        for _ in range(ms // 250):
            self.world.clock.advance(250)
            self.now_ms += 250
            await self.world.settle()
            for broker_id in sorted({1, 2, 3} - self.silent):
                await self._beat(broker_id)
            for broker_id in self.world.fenced():
                assert self.leased_until_ms.get(broker_id, 0) <= self.now_ms
        return self.world.fenced()

    async def _beat(self, broker_id):
        outcome = await self.world.beat(
            broker_id,
            lease_ms=LEASE_MS,
            unreachable_nodes=[target for source, target in self.broken if source == broker_id],
            bound_clients=self.clients.get(broker_id, 0),
            set_aside_id=self.echoes.get(broker_id, 0),
        )
        if not outcome.is_fenced:
            self.leased_until_ms[broker_id] = self.now_ms + LEASE_MS
        if broker_id not in self.old:
            self.echoes[broker_id] = outcome.set_aside_id
            if outcome.is_fenced:
                self.leased_until_ms[broker_id] = 0


@pytest.fixture
async def brokers():
    world = await ActiveWorld(session_timeout_ms=6_500).start()
    await world.create([2, 3, 1], [3, 1, 2])
    made = Brokers(world)
    await made.run_ms(500)
    return made


async def test_a_vanished_machine_is_fenced_when_its_lease_ends(brokers):
    brokers.silent = brokers.world.listeners.vanished = {2}
    brokers.broken = {(1, 2), (3, 2)}
    assert await brokers.run_ms(1_250) == []
    assert await brokers.run_ms(250) == [2]


async def test_a_silent_process_keeps_its_session_and_the_reports_about_it_fence_no_other(brokers):
    brokers.silent = {2}
    brokers.broken = {(3, 2)}
    assert await brokers.run_ms(6_250) == []
    assert await brokers.run_ms(250) == [2]
    assert await brokers.run_ms(5_000) == [2]


async def test_a_machine_that_vanishes_during_a_pause_is_noticed(brokers):
    brokers.silent = {2}
    await brokers.run_ms(3_000)
    brokers.world.listeners.vanished = {2}
    assert await brokers.run_ms(500) == [2]


@pytest.mark.parametrize(("unreachable", "fenced"), [([1], [2]), ([3], [])])
async def test_a_broker_that_cannot_reach_the_controller_is_fenced_with_its_lease(
    brokers, unreachable, fenced
):
    brokers.silent = {2}
    brokers.world.listeners.unreachable = {2: unreachable}
    assert await brokers.run_ms(1_250) == []
    assert await brokers.run_ms(250) == fenced


async def test_half_of_the_machines_are_fenced_with_their_leases_if_another_is_heard(brokers):
    await brokers.world.register(4)
    await brokers.world.beat(4, lease_ms=LEASE_MS)
    brokers.silent = brokers.world.listeners.vanished = {3, 4}
    assert await brokers.run_ms(1_500) == [3, 4]


async def test_a_controller_that_loses_all_other_brokers_waits_for_their_sessions(brokers):
    brokers.silent = brokers.world.listeners.vanished = {2, 3}
    assert await brokers.run_ms(6_250) == []
    assert await brokers.run_ms(250) == [2, 3]


async def test_reports_from_an_outage_that_has_ended_fence_no_broker(brokers):
    brokers.silent = {2}
    brokers.broken = {(1, 2), (3, 2)}
    await brokers.run_ms(2_000)
    brokers.silent = set()
    assert await brokers.run_ms(1_000) == []
    brokers.broken.clear()
    assert await brokers.run_ms(2_000) == []


async def test_a_partition_that_needs_the_host_shortens_its_wait_but_lets_no_link_flap(brokers):
    await brokers.world.controller.create_topics([NewTopic("strict", assignments=[(0, [1, 2]), (1, [1, 3])])])
    brokers.broken = {(1, 2), (3, 2)}
    assert await brokers.run_ms(2_000) == [2]
    brokers.broken.clear()
    assert await brokers.run_ms(2_000) == []
    brokers.broken = {(1, 2), (3, 2)}
    assert await brokers.run_ms(2_000) == [2]
    brokers.broken.clear()
    assert await brokers.run_ms(9_500) == [2]
    assert await brokers.run_ms(1_500) == []


async def test_a_new_controller_waits_a_whole_lease(brokers):
    brokers.silent = brokers.world.listeners.vanished = {2}
    await brokers.run_ms(500)
    await brokers.world.take_over()
    assert await brokers.run_ms(1_250) == []
    assert await brokers.run_ms(250) == [2]


async def test_a_vanished_broker_of_an_earlier_release_keeps_its_long_lease(brokers):
    await brokers.world.beat(2, lease_ms=6_500)
    brokers.silent = brokers.world.listeners.vanished = {2}
    assert await brokers.run_ms(6_250) == []
    assert await brokers.run_ms(250) == [2]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("broken", "clients", "fenced"),
    [
        ({(2, 3), (3, 2)}, {}, [2]),
        ({(2, 3), (3, 2)}, {2: 4, 3: 1}, [3]),
        ({(1, 3), (3, 1)}, {}, [3]),
        ({(2, 3)}, {}, [3]),
        ({(2, 1), (3, 1)}, {}, [1]),
        ({(3, 1), (3, 2)}, {}, [3]),
        ({(1, 2), (2, 3), (3, 1)}, {}, []),
    ],
    ids=["cut", "fewer clients", "not the controller", "the accused", "port", "outgoing", "all"],
)
async def test_the_host_at_the_end_of_all_broken_links_is_fenced(brokers, broken, clients, fenced):
    brokers.broken = broken
    brokers.clients = clients
    assert await brokers.run_ms(1_750) == fenced
    assert await brokers.run_ms(15_000) == fenced


async def test_a_report_that_is_soon_withdrawn_fences_no_broker(brokers):
    for _ in range(5):
        brokers.cut(2, 3)
        assert await brokers.run_ms(750) == []
        brokers.broken.clear()
        assert await brokers.run_ms(250) == []


async def test_the_last_report_of_a_fault_that_heals_fences_no_broker(brokers):
    brokers.broken = {(1, 2), (2, 3), (3, 1)}
    assert await brokers.run_ms(5_000) == []
    brokers.broken = {(2, 3)}
    assert await brokers.run_ms(1_000) == []
    brokers.broken.clear()
    assert await brokers.run_ms(2_000) == []


async def test_a_broker_of_an_earlier_release_is_fenced_a_lease_after_its_last(brokers):
    brokers.old = {3}
    brokers.broken = {(2, 3)}
    assert await brokers.run_ms(2_250) == []
    assert await brokers.run_ms(750) == [3]


async def test_a_broker_that_is_set_aside_and_falls_silent_is_fenced_with_its_lease(brokers):
    brokers.old = {3}
    brokers.broken = {(2, 3)}
    assert await brokers.run_ms(1_750) == []
    brokers.silent = {3}
    assert await brokers.run_ms(1_500) == [3]


async def test_each_relapse_makes_the_host_wait_longer_until_it_restarts(brokers):
    for wait_ms in 10_000, 30_000:
        brokers.cut(2, 3)
        assert await brokers.run_ms(2_000) == [2]
        brokers.broken.clear()
        assert await brokers.run_ms(wait_ms - 500) == [2]
        assert await brokers.run_ms(1_500) == []
        await brokers.world.propose(3, 1, 2)
        await brokers.world.propose(3, 1, 2, number=1)
    brokers.cut(2, 3)
    assert await brokers.run_ms(2_000) == [2]
    brokers.broken = {(3, 2)}  # a report that is out of date
    brokers.world.controller.on_broker_lost(2)
    await brokers.world.register(2, incarnation=1)
    brokers.echoes.clear()
    brokers.silent = {3}
    assert await brokers.run_ms(500) == []
    brokers.silent = set()
    assert await brokers.run_ms(2_000) == []


async def test_a_broker_that_vanishes_again_waits_until_its_link_has_worked_for_a_while(brokers):
    async def vanish():
        brokers.silent = brokers.world.listeners.vanished = {2}
        assert await brokers.run_ms(2_000) == [2]
        brokers.silent = brokers.world.listeners.vanished = set()

    await vanish()
    assert await brokers.run_ms(500) == []
    for wait_ms in 10_000, 30_000:
        await vanish()
        assert await brokers.run_ms(wait_ms - 1_000) == [2]
    assert await brokers.run_ms(2_000) == []


async def test_the_host_is_admitted_when_another_fails(brokers):
    brokers.broken = {(1, 2), (3, 2)}
    assert await brokers.run_ms(2_000) == [2]
    brokers.silent = brokers.world.listeners.vanished = {3}
    assert await brokers.run_ms(2_000) == [3]
    assert await brokers.run_ms(10_000) == [3]


async def test_the_right_host_replaces_a_wrong_choice(brokers):
    brokers.broken = {(3, 2)}
    assert await brokers.run_ms(2_000) == [2]
    brokers.broken = {(3, 2), (3, 1)}
    for _ in range(16):
        assert len(await brokers.run_ms(250)) < 2
        if brokers.world.fenced() == []:
            await brokers.world.propose(3, 1, 2)
    assert brokers.world.fenced() == [3]


async def test_the_last_holder_of_a_partition_stays_and_the_other_end_goes():
    world = await ActiveWorld({"min.insync.replicas": "1"}, session_timeout_ms=6_500).start()
    await world.create([2, 3, 1])
    await world.propose(2)
    brokers = Brokers(world)
    brokers.cut(2, 3)
    assert await brokers.run_ms(2_000) == [3]


async def test_a_cluster_without_replicas_sets_no_host_aside():
    world = await ActiveWorld(session_timeout_ms=6_500).start()
    await world.create([2], [3])
    brokers = Brokers(world)
    brokers.cut(2, 3)
    assert await brokers.run_ms(5_000) == []
    for _ in range(2):
        brokers.silent = {2}
        assert await brokers.run_ms(7_000) == [2]
        brokers.silent = set()
        assert await brokers.run_ms(500) == []


async def test_the_end_that_is_out_of_sync_goes(brokers):
    await brokers.world.propose(2, 1)
    brokers.cut(2, 3)
    assert await brokers.run_ms(2_000) == [3]


async def test_a_broker_that_returns_has_time_until_its_address_works(brokers):
    brokers.silent = brokers.world.listeners.vanished = {2}
    brokers.broken = {(1, 2), (3, 2)}
    assert await brokers.run_ms(2_000) == [2]
    brokers.silent = brokers.world.listeners.vanished = set()
    assert await brokers.run_ms(19_000) == []
    assert await brokers.run_ms(3_000) == [2]


async def test_a_new_controller_keeps_the_host_aside(brokers):
    brokers.broken = {(3, 2)}
    assert await brokers.run_ms(2_000) == [2]
    await brokers.world.take_over()
    for _ in range(60):
        assert await brokers.run_ms(250) == [2]


async def test_a_broker_learns_the_sync_time_of_the_slower_other_host(brokers):
    await brokers.world.beat(1, sync_ms=2)
    await brokers.world.beat(2, sync_ms=40)
    assert (await brokers.world.beat(3, sync_ms=300)).others_sync_ms == 40


async def test_a_slow_disk_stays_if_only_one_of_three_replicas_would_be_left():
    world = await ActiveWorld({"min.insync.replicas": "1"}).start()
    await world.create([1, 2, 3])
    assert finish(is_dispensable(world.image, 3, world.controller.rules_of(world.image)))
    await world.propose(1, 3)
    assert not finish(is_dispensable(world.image, 3, world.controller.rules_of(world.image)))


async def test_all_processes_of_a_host_leave_their_slow_disk():
    world = await ActiveWorld().start()
    await world.controller.register_broker(Registration(replace(broker(4), first_process_id=3), "c"))
    await world.beat(4)
    await world.create([1, 2, 3], [1, 2, 4])
    for broker_id in 3, 4:
        await world.beat(broker_id, slow_directories=world.image.brokers[broker_id].directories)
    assert [list(world.image.partition("t", number).isr) for number in (0, 1)] == [[1, 2], [1, 2]]
