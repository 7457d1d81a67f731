"""A controller's feed and a broker's side of it, joined without sockets."""

import asyncio
from types import SimpleNamespace

import pytest
from tests.support.waiting import until

from odradek.common.slices import finish
from odradek.node.api.kafka.handlers import feed as handlers
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.controller.state import MetadataState
from odradek.node.metadata.records import EMPTY_FRAME, ProducerIdsRecord, append_records
from odradek.node.net.peer import PeerNotReachedError, PeerUnavailableError
from odradek.node.quorum import feed as feed_module
from odradek.node.quorum.broker_contact import BrokerContact
from odradek.node.quorum.feed import MetadataFeed
from odradek.node.quorum.remote_quorum import RemoteQuorum
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import PollControllerRequest

BROKER = {
    "process.roles": "broker",
    "node.id": "7",
    "controller.listener.names": "CONTROLLER",
    "controller.quorum.voters": "1@h:1,2@h:2",
    "odradek.coordinator.shards": "1",
}


class WithImage(SimpleNamespace):
    def on_broker_request(self, broker_id, epoch, connection):
        pass

    @property
    def image(self):
        return self.machine.image


def controller(node_id):
    machine = MetadataState(lambda *_: None)
    groups = [SimpleNamespace(group_id=number, is_leader=False, term=0) for number in (0, 1)]
    groups[0].membership = SimpleNamespace(voters={1, 2})
    node = WithImage(node_id=node_id, machine=machine, is_active=False, is_frozen=False, is_down=False)
    node.controller, node.config, node.current = (
        node,
        SimpleNamespace(is_controller=True, controller_listener_names=["CONTROLLER"]),
        lambda: asyncio.sleep(0),
    )
    node.quorum = SimpleNamespace(
        groups=groups,
        metadata=groups[0],
        broker_contact=BrokerContact(node_id),
        peers=SimpleNamespace(addresses_at=lambda *_: {1: ("h", 1), 2: ("h", 2)}),
    )
    node.feed = MetadataFeed(node, lambda: 0)
    machine.on_entry = node.feed.on_entry
    return node


class World:
    def __init__(self):
        self.nodes = {node_id: controller(node_id) for node_id in (1, 2)}
        self.broker = WithImage(machine=MetadataState(lambda *_: None), reported_leader_id=None)
        self.failures, self.snapshots, self.loses_answers = [], 0, False
        self.remote = RemoteQuorum(NodeConfig(BROKER), {}, self, self.broker, self.broker, lambda: None, int)
        self.lead(1, term=1)

    def lead(self, node_id, term):
        node = self.nodes[node_id]
        node.is_active = True
        for group in node.quorum.groups:
            group.is_leader, group.term = True, term
        node.feed.wake()

    def commit(self, *indexes, on=(1, 2)):
        for index in indexes:
            frame = bytearray(EMPTY_FRAME)
            finish(append_records(frame, [ProducerIdsRecord(next_producer_id=index)]))
            for node_id in on:
                finish(self.nodes[node_id].machine.apply(index, bytes(frame)))

    async def request(self, node_id, request, version, timeout_ms):
        node, name = self.nodes[node_id], request.INFO.name
        if node.is_down or (self.loses_answers and name == "AnswerControllerRequest"):
            raise PeerNotReachedError
        if name == "AnswerControllerRequest":
            return handlers.answer_controller(node, None, request, 0)
        response = await handlers.poll_controller(
            node, SimpleNamespace(listener="CONTROLLER", liveness=None), request, 0
        )
        if node.is_frozen:
            await asyncio.Event().wait()
        self.snapshots += bool(response.snapshot)
        return response

    async def has_applied(self, index):
        await until(lambda: self.broker.image.next_producer_id == index)
        assert self.broker.image.applied_index == index

    def close(self):
        pass


@pytest.fixture
async def world():
    async def echo(frame):
        return frame.upper()

    world = World()
    world.remote.start(echo, world.failures.append)
    yield world
    world.remote.stop()


async def test_a_broker_gets_entries_as_they_are_committed(world):
    world.commit(2, 3, 7)
    await world.has_applied(7)
    world.commit(9)
    await world.has_applied(9)
    assert (world.snapshots, world.broker.reported_leader_id, world.broker.reported_leaders) == (0, 1, [1])
    await until(lambda: world.nodes[1].feed.observers() == {7: (9, 0)})


async def test_a_broker_that_is_behind_the_entries_in_memory_gets_a_snapshot(world, monkeypatch):
    monkeypatch.setattr(feed_module, "RECENT_BYTES_MAX", 1_000)
    world.commit(*range(1, 50))
    await world.has_applied(49)
    world.commit(50)
    await world.has_applied(50)
    assert world.snapshots == 1


async def test_a_frozen_controller_is_replaced_when_its_successor_answers(world):
    world.commit(2)
    await world.has_applied(2)
    world.nodes[1].is_frozen = True
    world.lead(2, term=2)
    world.commit(4, on=[2])
    await world.has_applied(4)
    assert (world.broker.reported_leader_id, world.broker.reported_leaders) == (2, [2])
    world.nodes[2].is_down = True
    world.nodes[2].feed.wake()
    await until(lambda: world.broker.reported_leader_id != 2)
    assert world.broker.reported_leader_id is None, "the leader of an older term does not count again"


async def test_a_broker_stops_when_the_controllers_have_less_than_it_has_applied(world):
    world.commit(5, on=[1])
    await world.has_applied(5)
    world.lead(2, term=2)
    await until(lambda: world.failures)
    assert isinstance(world.failures[0], ConfigError) and "lost metadata" in str(world.failures[0])


@pytest.mark.parametrize(
    ("applied_index", "brokers", "topics", "is_refused"),
    [(5, (), (), True), (5, (7,), (), False), (5, (), (b"b",), False), (4, (), (), False)],
)
async def test_a_controller_that_is_not_behind_must_know_the_broker_or_a_topic(
    applied_index, brokers, topics, is_refused
):
    node = controller(1)
    node.machine.image = SimpleNamespace(
        applied_index=applied_index, brokers=brokers, topics_by_id=topics, controllers={}
    )
    request = PollControllerRequest(broker_id=7, applied_index=5, topic_ids=[b"a", b"b"])
    response = await handlers.poll_controller(
        node, SimpleNamespace(listener="CONTROLLER", liveness=None), request, 0
    )
    assert response.error_code == (ErrorCode.OFFSET_OUT_OF_RANGE if is_refused else ErrorCode.NONE)


async def test_a_relayed_request_is_answered_or_reported_as_lost(world):
    feed = world.nodes[2].feed
    await until(lambda: feed.is_observed_by(7))
    assert await asyncio.gather(feed.ask(7, b"a", 5_000), feed.ask(7, b"b", 5_000)) == [b"A", b"B"]
    world.loses_answers = True
    with pytest.raises(PeerUnavailableError, match="lost the request"):
        await feed.ask(7, b"c", 60_000)


async def test_a_poll_that_the_broker_has_given_up_takes_no_request():
    node = controller(1)
    request = PollControllerRequest(broker_id=7, max_wait_ms=5_000)
    polls = [asyncio.create_task(node.feed.poll(request, [])) for _ in range(2)]
    asking = asyncio.create_task(node.feed.ask(7, b"a", 5_000))
    assert [len(one.relayed) for one in await asyncio.gather(*polls)] == [0, 1]
    asking.cancel()


async def test_only_a_controller_listener_gives_the_metadata_away(world):
    world.commit(2)
    asked = PollControllerRequest(broker_id=7, wants_snapshot=True)
    response = await handlers.poll_controller(world.nodes[1], SimpleNamespace(listener="PLAINTEXT"), asked, 0)
    assert (response.error_code, response.entries) == (ErrorCode.CLUSTER_AUTHORIZATION_FAILED, [])
