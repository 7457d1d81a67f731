"""A queue with `x-single-active-consumer` on three nodes: one consumer gets all, and the next one goes on in order."""

import asyncio
from itertools import count

import pytest
from tests.sim.amqp.client import Closed
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.metadata.node_bound import node_of
from odradek.node.queues.catalog.catalog import QueueCatalog
from odradek.node.queues.leader.service import ShareService
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    BatchedShareHeartbeatRequest,
    BatchedShareHeartbeatResponse,
    WakeShareMemberRequest,
    WakeShareMemberResponse,
)
from odradek.proto.kafka.messages.share import (
    ShareAcknowledgeRequest,
    ShareAcknowledgeResponse,
    ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
)

INTERVAL_S = 5
SESSION_S = 12
SETTINGS = {
    "default.replication.factor": 3,
    "broker.session.timeout.ms": 3000,
    "group.share.min.session.timeout.ms": SESSION_S * 1000,
    "group.share.session.timeout.ms": SESSION_S * 1000,
}
SINGLE = {"x-single-active-consumer": True}
QUORUM = {"x-queue-type": "quorum"}
PROMPT_S = 0.3
"""Far below a heartbeat interval."""
_numbers = count()


@pytest.fixture(scope="module")
def stage():
    """Each test leaves the cluster whole."""
    with listening(Stage(SETTINGS, 3, has_controller=False)) as stage:
        yield stage


class Queue:
    """A new queue with a single active consumer. `nodes` has its group's coordinator first."""

    def __init__(self, stage, arguments):
        self.stage = stage
        self.name = f"queue-{next(_numbers)}"
        self.key = f"amqp.{self.name}"
        self.clients = []
        self.client(stage.node).declare(self.name, SINGLE | arguments)
        (found,) = stage.ask("FIND_COORDINATOR", coordinator_keys=[self.key]).coordinators
        self.nodes = sorted(stage.cluster.brokers, key=lambda node: node.node_id != found.node_id)

    def client(self, node):
        self.clients.append(StagedClient(self.stage, node, pause_s=0))
        return self.clients[-1]

    def consumer(self, node, prefetch=0, priority=0, **flags):
        client = self.client(node)
        arguments = {"x-priority": priority} | flags.pop("arguments", {})
        client.consume(self.name, prefetch, consumer_tag="tag", arguments=arguments, **flags)
        self.stage.wait(PROMPT_S)
        return client

    def publish(self, bodies, node=None):
        publisher = self.client(node or self.stage.node)
        confirms = [publisher.publish("", self.name, body.encode()) for body in bodies]
        self.stage.until(confirms[-1].done)
        self.stage.wait(PROMPT_S)

    def lead_at(self, node):
        others = [one.node_id for one in self.nodes if one is not node]
        self.stage.reassign(self.key, node.node_id, *others)
        topics = [{"topic": self.key, "partitions": [0]}]
        self.stage.ask("ELECT_LEADERS", topic_partitions=topics, timeout_ms=3000)
        self.stage.wait(1)
        assert node.broker.node.image.topic(self.key).partitions[0].leader == node.node_id

    def active_nodes(self):
        (group,) = self.stage.ask("SHARE_GROUP_DESCRIBE", group_ids=[self.key], to=self.nodes[0]).groups
        return [node_of(one.member_id) for one in group.members if one.is_active]


@pytest.fixture
def new_queue(stage):
    queues = []

    def new_queue(arguments=None):
        queues.append(Queue(stage, arguments or {}))
        return queues[-1]

    yield new_queue
    for queue in queues:
        for client in queue.clients:
            client.abort()


def bodies(*clients):
    return ["".join(one.body.decode() for one in client.deliveries) for client in clients]


def bring_back(stage, node):
    stage.start(node)
    stage.wait(3)
    stage.can_connect("")  # the stage's own client notices that its connection is broken


@pytest.mark.parametrize(
    "places",
    [(0, 1, 2), *(pytest.param(one, marks=pytest.mark.ci) for one in [(0, 0, 0), (1, 1, 2), (2, 0, 1)])],
)
@pytest.mark.parametrize(
    "end", ["close", *(pytest.param(one, marks=pytest.mark.ci) for one in ("abort", "mistake", "timeout"))]
)
def test_the_next_one_gets_the_returned_messages_first(stage, new_queue, places, end):
    queue = new_queue()
    first, second, third = (stage.cluster.brokers[place] for place in places)
    active = queue.consumer(first, prefetch=2, arguments={"x-consumer-timeout": 1000})
    waiters = queue.consumer(second), queue.consumer(third)
    queue.publish("abcdef")
    assert bodies(active, *waiters) == ["ab", "", ""]
    assert queue.active_nodes() == [first.node_id]
    if end == "mistake":
        active.send("Basic.Ack", delivery_tag=999)
    elif end == "timeout":
        stage.until(lambda: active.closed)
    else:
        getattr(active, end)()
    stage.wait(PROMPT_S)
    assert bodies(*waiters) == ["abcdef", ""]
    assert [one.is_redelivered for one in waiters[0].deliveries] == [True] * 2 + [False] * 4
    assert queue.active_nodes() == [second.node_id]


@pytest.mark.ci
def test_a_cancelled_one_keeps_its_messages_and_goes_to_the_end_of_the_line(stage, new_queue):
    queue = new_queue()
    first, second, third = (queue.consumer(node, prefetch=2) for node in queue.nodes)
    queue.publish("abcdef")
    first.cancel("tag")
    first.consume(queue.name)
    stage.wait(PROMPT_S)
    second.cancel("tag")
    stage.wait(PROMPT_S)
    assert bodies(first, second, third) == ["ab", "cd", "ef"]


@pytest.mark.ci
def test_in_a_classic_queue_a_priority_only_decides_who_is_next(stage, new_queue):
    queue = new_queue()
    active, low, high = (queue.consumer(node, priority=number) for number, node in enumerate(queue.nodes))
    queue.publish("a")
    active.cancel("tag")
    queue.publish("b")
    assert bodies(active, low, high) == ["a", "", "b"]


@pytest.mark.ci
@pytest.mark.parametrize("places", [(0, 0), (1, 2)])
def test_in_a_quorum_queue_a_higher_priority_takes_over_when_the_messages_are_answered(
    stage, new_queue, places
):
    queue = new_queue(QUORUM)
    low = queue.consumer(queue.nodes[places[0]])
    queue.publish("ab")
    high = queue.consumer(queue.nodes[places[1]], priority=1)
    queue.publish("c")
    low.ack(low.deliveries[0])
    stage.wait(PROMPT_S)
    assert bodies(low, high) == ["ab", ""]
    low.nack(low.deliveries[1])
    stage.wait(PROMPT_S)
    assert bodies(low, high) == ["ab", "bc"]
    high.close()
    stage.wait(PROMPT_S)
    assert bodies(low) == ["abbc"]


@pytest.mark.ci
def test_one_that_was_to_yield_goes_on_if_the_higher_one_leaves(stage, new_queue):
    queue = new_queue(QUORUM)
    low = queue.consumer(queue.nodes[1])
    queue.publish("a")
    queue.consumer(queue.nodes[2], priority=1).close()
    queue.publish("b")
    assert bodies(low) == ["ab"]


@pytest.mark.ci
def test_get_and_exclusive_consumers_depend_on_the_type_of_the_queue(stage, new_queue):
    classic = new_queue()
    classic.publish("a")
    assert classic.client(stage.other).get(classic.name).body == b"a"
    with pytest.raises(Closed, match=r"ACCESS_REFUSED.*in exclusive use"):
        classic.consumer(stage.node, exclusive=True)
    quorum = new_queue(QUORUM)
    with pytest.raises(Closed, match=r"RESOURCE_LOCKED.*single active consumer"):
        quorum.client(stage.other).get(quorum.name)
    consumers = [quorum.consumer(node, exclusive=True) for node in quorum.nodes]
    quorum.publish("a")
    assert bodies(*consumers) == ["a", "", ""]


def test_a_repeated_declaration_needs_the_argument(stage, new_queue):
    queue = new_queue()
    with pytest.raises(Closed, match="inequivalent arg 'x-single-active-consumer'"):
        queue.client(stage.node).declare(queue.name)


@pytest.mark.ci
def test_those_that_stand_by_are_counted_and_cancelled_with_the_queue(stage, new_queue):
    queue = new_queue()
    consumers = [queue.consumer(node) for node in queue.nodes]
    stage.wait(2)  # a subscription without consumers would end
    assert consumers[0].declare(queue.name, passive=True).consumer_count == 3
    queue.client(stage.node).delete(queue.name)
    stage.wait(PROMPT_S)
    assert all(one.is_cancelled for one in consumers)


def test_a_share_consumer_can_neither_join_nor_fetch(stage, new_queue):
    queue = new_queue()
    queue.publish("a")
    member = {"group_id": queue.key, "member_id": "kafka"}
    joined = stage.ask(
        "SHARE_GROUP_HEARTBEAT", to=queue.nodes[0], subscribed_topic_names=[queue.key], **member
    )
    assert joined.error_code == ErrorCode.INVALID_REQUEST
    assert "single active consumer" in joined.error_message
    topics = [{"topic_id": stage.node.broker.node.image.topic(queue.key).topic_id, "partitions": [{}]}]
    fetched = stage.ask(
        "SHARE_FETCH", topics=topics, max_records=1, max_bytes=1000, max_wait_ms=500, **member
    )
    (partition,) = fetched.responses[0].partitions
    assert not partition.acquired_records
    assert "single active consumer" in partition.error_message


def dropping(monkeypatch, node, answers, method="send"):
    """Answer a node's requests of some types in place of their receivers."""
    router = node.broker.node.router
    send = getattr(router, method)

    async def send_others(context, request, deadline, **options):
        if type(request) in answers:
            return answers[type(request)](error_code=ErrorCode.COORDINATOR_NOT_AVAILABLE)
        return await send(context, request, deadline, **options)

    monkeypatch.setattr(router, method, send_others)


@pytest.mark.ci
def test_the_next_one_takes_over_within_an_interval_if_it_is_not_woken(stage, new_queue, monkeypatch):
    queue = new_queue(QUORUM)
    low = queue.consumer(queue.nodes[1])
    queue.publish("a")
    dropping(monkeypatch, queue.nodes[0], {WakeShareMemberRequest: WakeShareMemberResponse})
    high = queue.consumer(queue.nodes[2], priority=1)
    stage.wait(2 * INTERVAL_S)
    low.nack(low.deliveries[0])
    stage.wait(INTERVAL_S + PROMPT_S)
    assert bodies(low, high) == ["a", "a"]


@pytest.mark.ci
@pytest.mark.parametrize("fault", ["kill", "stop"])
def test_a_new_leader_and_coordinator_keep_the_active_one_and_the_line(stage, new_queue, fault):
    queue = new_queue()
    lost, near, far = queue.nodes
    queue.lead_at(lost)
    active = queue.consumer(far)
    waiters = queue.consumer(near, priority=1), queue.consumer(near, priority=1)
    queue.publish("ab", near)
    getattr(lost, fault)()
    stage.wait(SESSION_S + 1)
    queue.publish("c", near)
    assert bodies(active, *waiters) == ["abc", "", ""]
    active.close()
    stage.wait(PROMPT_S)
    assert bodies(*waiters) == ["abc", ""]
    bring_back(stage, lost)


@pytest.mark.ci
@pytest.mark.parametrize("fault", ["kill", "cut_power", "stop"])
@pytest.mark.parametrize("place", [0, 1], ids=["coordinator and leader", "only the consumer"])
def test_the_next_one_takes_over_from_a_lost_node_in_order(stage, new_queue, fault, place):
    queue = new_queue()
    lost = queue.nodes[place]
    queue.lead_at(queue.nodes[0])
    queue.consumer(lost, prefetch=2)
    waiter = queue.consumer(queue.nodes[2])
    queue.publish("abcd")
    getattr(lost, fault)()
    stage.wait(SESSION_S - 2)
    assert bodies(waiter) == ["abcd"]
    bring_back(stage, lost)


@pytest.mark.ci
def test_the_order_holds_if_the_leader_is_slow_to_release_the_locks_of_a_lost_node(
    stage, new_queue, monkeypatch
):
    monkeypatch.setattr(ShareService, "_release_gone", lambda _: (step for step in ()))
    queue = new_queue()
    coordinator, lost, leader = queue.nodes
    queue.lead_at(leader)
    queue.consumer(lost, prefetch=2)
    waiter = queue.consumer(coordinator)
    queue.publish("abcd")
    lost.kill()
    stage.until(lambda: len(waiter.deliveries) == 4)
    assert bodies(waiter) == ["abcd"]
    bring_back(stage, lost)


@pytest.mark.ci
@pytest.mark.parametrize("fault", ["frozen", "cut off"])
def test_a_node_that_comes_back_delivers_nothing_beside_its_successor(stage, new_queue, fault):
    queue = new_queue()
    (controller,) = [node for node in queue.nodes if node.broker.node.controller.is_active]
    leader, lost = [node for node in queue.nodes if node is not controller]
    queue.lead_at(leader)
    old = queue.consumer(lost)
    received = []
    old._client.on_delivery = lambda delivery: received.append(delivery.body)
    new = queue.consumer(leader)
    queue.publish("a", leader)
    if fault == "frozen":
        lost.freeze()
    else:
        stage.cluster.network.cut(lost.machine, controller.machine)  # it still reaches the queue's leader
        stage.cluster.network.cut(controller.machine, lost.machine)
    stage.until(lambda: new.deliveries)
    queue.publish("bc", leader)
    if fault == "frozen":
        lost.thaw()
    stage.cluster.network.mend()
    queue.publish("de", leader)
    stage.until(lambda: old.closed)
    stage.wait(3)
    assert (received, bodies(new)) == ([b"a"], ["abcde"])
    stage.until(lost.broker.node.lease.is_held)  # a node that is lost repeatedly is readmitted slowly
    stage.wait(3)


@pytest.mark.ci
def test_one_whose_heartbeats_do_not_arrive_stops_and_then_stands_by(stage, new_queue, monkeypatch):
    queue = new_queue()
    coordinator, silent, _ = queue.nodes
    queue.lead_at(silent)
    old = queue.consumer(silent)
    new = queue.consumer(coordinator)
    with monkeypatch.context() as patch:
        lost = {
            BatchedShareHeartbeatRequest: BatchedShareHeartbeatResponse,
            ShareGroupHeartbeatRequest: ShareGroupHeartbeatResponse,
        }
        dropping(patch, silent, lost)
        stage.wait(SESSION_S + 1)
        queue.publish("abcdefghijkl")
    stage.wait(2)
    queue.publish("m")
    assert bodies(old, new) == ["", "abcdefghijklm"]
    new.cancel("tag")
    queue.publish("n")
    assert bodies(old) == ["n"]


@pytest.mark.ci
@pytest.mark.parametrize("end", ["closes", "yields"])
def test_the_next_one_waits_for_messages_whose_return_takes_long(stage, new_queue, monkeypatch, end):
    queue = new_queue(QUORUM)
    leader, slow, _ = queue.nodes
    queue.lead_at(leader)
    old = queue.consumer(slow, prefetch=2)
    queue.publish("abcd")
    new = queue.consumer(leader, priority=int(end == "yields"))
    with monkeypatch.context() as patch:
        dropping(patch, slow, {ShareAcknowledgeRequest: ShareAcknowledgeResponse}, method="attempt")
        if end == "yields":
            old.nack(old.deliveries[1], multiple=True)
        else:
            old.close()  # its reply does not wait for the return
        stage.wait(SESSION_S + 1)
    stage.wait(1)
    assert bodies(new) == ["abcd"]


@pytest.mark.ci
def test_the_first_one_counts_for_a_length_limit_as_soon_as_it_consumes(stage, new_queue, monkeypatch):
    async def slowly(catalog, queue):
        await asyncio.sleep(0.1)

    monkeypatch.setattr(QueueCatalog, "take_over", slowly)
    queue = new_queue({"x-max-length": 1})
    client = queue.client(stage.node)
    client.consume(queue.name)
    queue.publish("abc")
    assert bodies(client) == ["abc"]
