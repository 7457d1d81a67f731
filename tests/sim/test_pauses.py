"""With the default timeouts a pause changes nothing, and a node that is gone or has a slow disk is soon replaced."""

import asyncio
from functools import partial

import pytest
from tests.sim.disk import DiskHealth
from tests.sim.setup_and_end import create_topics
from tests.sim.streams import Pipe
from tests.sim.wal_watch import WalWatch
from tests.sim.world import World

from odradek.common.running_clock import RunningClock
from odradek.node.net.controller_requests import ControllerRequests
from odradek.proto.kafka.api import ApiKey, request_class
from odradek.storage.validation.batch_validator import validate_steps

ORDERS = ("orders", 0)
ci = partial(pytest.param, marks=pytest.mark.ci)
long = partial(pytest.param, marks=pytest.mark.long)


@pytest.fixture
def start():
    def started(controllers=0, settings=None):
        if controllers:
            world.cluster.add_controllers(controllers)
            world.invariants.wal = WalWatch(world.cluster.nodes)
        for node in world.cluster.nodes:
            own = {"odradek.coordinator.shards": "3", "replica.lag.time.max.ms": "30000", **(settings or {})}
            world.cluster.settings_of[node.node_id] |= own
            node.start()
        world.finish("topics are created", partial(create_topics, world.partitions), 20)
        world.run(3)
        return world

    world = World(seed=1, size=3)
    world.scheduler.on_turn = lambda loop: None  # the seeds check the invariants, which is slow
    yield started
    world.scheduler.end()


def controller(world):
    return max(
        (one for one in world.cluster.nodes if one.is_controller()), key=lambda one: one.groups[0].term
    )


def orders(world):
    return controller(world).broker._node.image.partition(*ORDERS)


def leader(world):
    return world.cluster.nodes[orders(world).leader - 1]


def terms(world):
    return [group.term for group in controller(world).groups.values()]


def writer(world):
    producer = world.add_producer(world.new_client("writer"), ORDERS, pause_ms=200)
    world.run(1)
    return producer


def pause(world, nodes, seconds):
    for node in nodes:
        node.freeze()
    world.run(seconds)
    for node in nodes:
        node.thaw()
        world.run(0.15)
    world.run(1)


@pytest.mark.parametrize("controllers", [ci(0), long(3)])
def test_pauses_of_five_seconds_replace_only_the_active_controller(start, controllers):
    world = start(controllers)
    writer(world)
    before, partition = terms(world), orders(world)
    pause(world, [controller(world)], 1.8)
    for node in world.cluster.nodes[-4:]:
        if not node.is_controller():
            pause(world, [node], 5)
    assert terms(world) == before
    pause(world, [controller(world)], 5)
    assert terms(world) == [before[0] + 1, *before[1:]] and orders(world) == partition


@pytest.mark.ci
@pytest.mark.parametrize("seconds", [long(2.2), 6.3, long(60)])
def test_a_pause_of_all_nodes_changes_nothing(start, seconds):
    world = start(settings={"replica.lag.time.max.ms": "3000"})
    writer(world)
    before = terms(world), orders(world)
    for first in controller(world), leader(world):
        others = [node for node in world.cluster.nodes if node is not first]
        others[-1].freeze()  # so that it lags when the pause begins
        world.run(0.3)
        pause(world, [first, *others], seconds)
        pause(world, [*others, first], seconds)
    assert (terms(world), orders(world)) == before


@pytest.mark.ci
@pytest.mark.parametrize(("paused", "seconds"), [("nodes", 12), ("voters", 5)])
def test_records_without_acks_wait_for_the_lease_in_order(start, paused, seconds):
    """A longer pause of only the voters takes the broker out of service, and it closes the connection."""
    world = start(controllers=1)
    address, producer = leader(world).address, writer(world)
    producer.stop()
    world.run(1)
    batches = [producer._new_batch() for _ in range(30)]

    async def send(client):
        wire = await client.wire(address, "produce")
        for batch in batches:
            request = producer._request(batch)
            request.acks, request.timeout_ms = 0, 30_000
            wire.send(request, 9)
            await asyncio.sleep(0.45)

    world.add_client("sender", send)
    world.run(0.5)
    pause(world, getattr(world.cluster, paused), seconds)
    world.run(13 - seconds)
    assert leader(world).broker._node.replicas.get(*ORDERS).log.log_end_offset == producer._next


@pytest.mark.ci
def test_a_long_append_without_acks_outlasts_the_end_of_the_lease(start, monkeypatch):
    world = start(controllers=1)
    node, producer = leader(world).broker._node, writer(world)
    producer.stop()
    world.run(1)
    first = producer._next

    def paused_in_the_middle(*arguments):
        if node.replicas.get(*ORDERS).log.log_end_offset == first:
            node.lease.drop()
        yield
        return (yield from validate_steps(*arguments))

    monkeypatch.setattr("odradek.node.dataplane.produce.validate_steps", paused_in_the_middle)
    monkeypatch.setattr(node.produce, "takes_long", lambda partition, records: True)

    async def send(client):
        wire = await client.wire(leader(world).address, "produce")
        for _ in range(3):
            request = producer._request(producer._new_batch())
            request.acks = 0
            request.topic_data.append(request.TopicProduceData(name="none"))  # avoids the fast path
            wire.send(request, 9)
        await asyncio.sleep(2)

    world.add_client("sender", send)
    world.run(2)
    assert node.replicas.get(*ORDERS).log.log_end_offset == producer._next


@pytest.mark.ci
@pytest.mark.parametrize(("is_controller", "within_s"), [(False, 7), (True, 9.5)])
def test_a_frozen_node_is_fenced_no_later_than_in_kafka(start, is_controller, within_s):
    world = start()
    victim = next(node for node in world.cluster.nodes if node.is_controller() == is_controller)
    victim.freeze()
    world.run(within_s)
    assert controller(world).broker._node.image.brokers[victim.node_id].fenced
    assert victim.node_id not in {group.leader_id for group in controller(world).groups.values()}


@pytest.mark.parametrize("with_controller", [False, ci(True)])
def test_a_killed_broker_without_the_other_role_is_replaced_at_once(start, with_controller):
    world = start(controllers=3)
    victim = leader(world)
    if with_controller:
        controller(world).kill()
    victim.kill()
    world.run(0.25)
    assert leader(world) is not victim


@pytest.mark.ci
def test_a_refusal_or_a_reset_alone_fences_no_broker(start):
    world = start(controllers=1)
    victim, partition = leader(world), orders(world)
    victim.freeze()
    servers, victim.machine.servers = victim.machine.servers, {}
    lost = partial(controller(world).broker._node.on_broker_lost, victim.node_id)
    controller(world).machine.loop.call_soon(lost)
    world.run(1)
    victim.machine.servers = servers
    world.network.reset_some(victim.machine, controller(world).machine, 1)
    world.run(1)
    assert orders(world) == partition


@pytest.mark.ci
def test_the_refusal_of_an_address_that_never_answered_fences_no_broker(start):
    world = start(controllers=1)
    victim, active = leader(world), controller(world)
    victim.kill()
    wrong = f"PLAINTEXT://{active.machine.address}:9092"  # as localhost is for another host
    world.cluster.settings_of[victim.node_id]["advertised.listeners"] = wrong
    victim.start()
    world.run(2)
    victim.freeze()
    world.network.reset_some(victim.machine, active.machine, 1)
    world.run(1)
    assert not active.broker._node.broker(victim.node_id).fenced


def unreachable(node):
    return node.broker._node.unreachable_peers.find()


def fenced(world):
    return [one.broker_id for one in controller(world).broker._node.image.brokers.values() if one.fenced]


@pytest.mark.ci
def test_a_paused_process_is_reachable_and_a_vanished_machine_is_not(start):
    world = start()
    active = controller(world)
    victim = next(node for node in world.cluster.nodes if node is not active)
    victim.freeze()
    world.run(4)
    assert not unreachable(active) and not fenced(world)
    victim.thaw()
    world.run(0.5)
    victim.cut_power()
    world.run(2)
    assert list(unreachable(active)) == fenced(world) == [victim.node_id]
    victim.start()
    world.until(lambda: victim.is_started and not unreachable(active), 5, "it is reachable again")


@pytest.mark.ci
def test_a_firewall_that_refuses_connections_ends_no_lease_early(start, monkeypatch):
    """As with `iptables -j REJECT`: old connections are silent, and new ones are refused."""
    world = start()
    active = controller(world)
    victim = next(node for node in world.cluster.nodes if node is not active)
    is_listening = ControllerRequests.is_listening
    probes = []

    async def probe(self, node_id):
        probes.append(await is_listening(self, node_id))
        return probes[-1]

    monkeypatch.setattr(ControllerRequests, "is_listening", probe)
    victim.machine.servers.clear()
    active.machine.loop.call_soon(active.broker._node.on_broker_lost, victim.node_id)
    world.run(0.5)
    assert probes == [True] and not fenced(world)


@pytest.mark.ci
def test_a_leader_whose_large_packets_are_lost_is_set_aside(start, monkeypatch):
    """As with a wrong MTU: connections can be made, and heartbeats pass."""
    world = start()
    producer = writer(world)
    sick = leader(world)
    others = [node.machine for node in world.cluster.nodes if node is not sick]
    write = Pipe.write

    def write_or_stall(pipe, data):
        is_to_follower = pipe._source is sick.machine and pipe._target.machine in others
        if is_to_follower and pipe._target.remote_port == 9092 and len(data) > 120:
            pipe.hold(10**9)
        write(pipe, data)

    monkeypatch.setattr(Pipe, "write", write_or_stall)
    world.until(lambda: fenced(world) == [sick.node_id], 10, "the leader is set aside")
    before = producer.acknowledged
    world.run(3)
    assert producer.acknowledged > before and sick.node_id not in orders(world).isr


@pytest.mark.ci
@pytest.mark.parametrize("port", [None, 9093], ids=["cut", "port"])
def test_a_controller_that_no_broker_reaches_gives_up_all_that_it_leads(start, port):
    world = start(controllers=3)
    active = controller(world)
    for broker in world.cluster.brokers:
        world.network.cut(broker.machine, active.machine, port)
    world.until(lambda: not active.is_controller(), 3, "another controller is active")
    world.until(lambda: not active.leads_something(), 3, "its shards have moved")
    for _ in range(12):
        world.run(0.25)
        assert not active.leads_something()
    assert all(one.broker._node.lease.is_held() for one in world.cluster.brokers)


@pytest.mark.long
def test_brokers_with_a_longer_heartbeat_interval_do_not_make_the_controller_resign(start):
    world = start(controllers=3)
    for broker in world.cluster.brokers:
        world.cluster.settings_of[broker.node_id]["broker.heartbeat.interval.ms"] = "1000"
        broker.kill()
        broker.start()
        world.run(2)
    active, victim = controller(world), world.cluster.brokers[0]
    victim.cut_power()
    world.run(6.5)
    assert controller(world) is active and fenced(world) == [victim.node_id]


def slow_down(*nodes):
    for node in nodes:
        node.disk.health = DiskHealth(sync_min_us=2_000_000, sync_max_us=2_000_000)


@pytest.mark.parametrize("position", [ci(0), long(1)], ids=["leader", "follower"])
def test_a_slow_disk_is_left_out_until_it_is_quick_or_needed(start, position):
    world = start()
    producer = writer(world)
    slow, other = (world.cluster.nodes[orders(world).replicas[at] - 1] for at in (position, 2))
    slow_down(slow)
    world.run(3)
    partition, before = orders(world), producer.acknowledged
    world.run(12)
    assert slow.node_id not in partition.isr and orders(world) == partition
    assert producer.acknowledged > before + 50
    if position:
        slow.disk.health = DiskHealth()
    else:
        other.kill()
    world.run(1)
    node = controller(world).broker._node
    world.until(lambda: not node.broker(slow.node_id).unwritable, 15, "it may join again")


@pytest.mark.parametrize("needed", [ci(2), long(3)])
def test_slow_disks_never_leave_too_few_replicas_in_sync(start, needed):
    world = start(controllers=1, settings={"min.insync.replicas": str(needed)})
    writer(world)
    slow_down(*world.cluster.brokers)
    for _ in range(100):
        world.run(0.1)
        assert len(orders(world).isr) >= needed


@pytest.mark.ci
@pytest.mark.parametrize("pause_s", [0, 20])
def test_a_late_end_of_an_earlier_transaction_is_refused(start, pause_s):
    world, ids = start(controllers=1), {"transactional_id": "t"}
    address = leader(world).address

    async def add(wire):
        kind = request_class(ApiKey.ADD_PARTITIONS_TO_TXN)
        topics = [kind.AddPartitionsToTxnTopic(name="orders", partitions=[0])]
        request = kind(v3_and_below_topics=topics, **{f"v3_and_below_{k}": v for k, v in ids.items()})
        (topic,) = (await wire.send(request, 3)).results_by_topic_v3_and_below
        assert not topic.results_by_partition[0].partition_error_code

    async def begin(client):
        wire = await client.wire(address, "old")
        request = request_class(ApiKey.INIT_PRODUCER_ID)(transactional_id="t", transaction_timeout_ms=10_000)
        while (answer := await wire.send(request, 3)).error_code:
            await client.pause()
        ids.update(producer_id=answer.producer_id, producer_epoch=answer.producer_epoch)
        await add(wire)

    async def commit_twice(client):
        await begin(client)
        old, new = await client.wire(address, "old"), await client.wire(address, "new")
        commit = request_class(ApiKey.END_TXN)(committed=True, **ids)
        assert not (await new.send(commit, 3)).error_code
        await asyncio.sleep(1)
        await add(new)
        assert (await old.send(commit, 3)).error_code, "it has committed half of the next transaction"

    world.finish("a transaction is open", begin, 10)
    pause(world, world.cluster.nodes, pause_s)
    world.finish("a commit is delayed", commit_twice, 10)


@pytest.mark.ci
def test_the_quorum_is_described_with_true_times_after_a_pause(start):
    world = start()
    pause(world, world.cluster.nodes, 20)
    active, kind = controller(world), request_class(ApiKey.DESCRIBE_QUORUM)

    async def describe(client):
        topic = kind.TopicData(topic_name="__cluster_metadata", partitions=[kind.PartitionData()])
        answer = await (await client.wire(active.address, "")).send(kind(topics=[topic]), 1)
        for voter in answer.topics[0].partitions[0].current_voters:
            assert active.broker._node.wall_ms() - voter.last_fetch_timestamp < 500

    world.finish("described", describe, 5)


@pytest.mark.ci
def test_a_broker_is_not_fenced_while_one_of_its_listeners_accepts(start):
    world = start(controllers=1)
    victim, active = leader(world), controller(world)
    victim.kill()
    both = "PLAINTEXT://{0}:{1},OUTSIDE://{0}:9999".format(*victim.address)
    protocols = "PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT"
    own = {"listeners": both, "advertised.listeners": both, "listener.security.protocol.map": protocols}
    world.cluster.settings_of[victim.node_id] |= own
    victim.start()
    world.run(3)
    del victim.machine.servers[9999]  # as when the proxy for outside clients is down
    assert not active.broker._node.broker(victim.node_id).fenced
    world.network.reset_some(victim.machine, active.machine, 1)
    for _ in range(200):
        world.run(0.002)
        is_fenced = active.broker._node.broker(victim.node_id).fenced
        assert not is_fenced, f"lease held: {victim.broker._node.lease.is_held()}"


@pytest.mark.ci
def test_records_without_acks_wait_for_the_lease_in_their_sockets(start):
    world = start(1, {"queued.max.request.bytes": "1048576", "socket.request.max.bytes": "1048576"})
    broker, producer = leader(world), writer(world)
    producer.stop()
    world.run(1)
    request = producer._request(producer._new_batch()._replace(values=[bytes(16_000)]))
    request.acks, request.timeout_ms = 0, 30_000
    controller(world).freeze()
    world.run(7)

    async def send(client):
        for _ in range(130):
            for name in "abcd":
                (await client.wire(broker.address, name)).send(request, 9, expects_answer=False)
            await asyncio.sleep(0.005)

    world.finish("sent", send, 5)
    waiting = len(broker.broker._node.replicas.acknowledgements._gates)
    assert 0 < waiting * 16_000 < 1048576


@pytest.mark.ci
def test_a_broker_that_stops_outwaits_the_election_of_a_controller(start):
    world = start(controllers=3)
    victim = leader(world)
    node = victim.broker._node
    controller(world).freeze()
    victim.stop()
    world.run(5)
    assert node.image.partition(*ORDERS).leader == orders(world).leader != victim.node_id


def test_the_running_clock_is_never_faster_than_that_of_a_lease():
    now_ms = 0
    clock = RunningClock(lambda: now_ms)
    now_ms += clock.sleep(6_500) + 1_099
    heard_ms = clock.now_ms()
    assert clock.wake() == heard_ms
    now_ms += 6_499
    assert heard_ms + 6_400 <= clock.now_ms() < heard_ms + 6_500
