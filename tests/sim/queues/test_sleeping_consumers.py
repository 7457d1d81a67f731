"""A worker and an AMQP consumer that sleep at another node than their leader get the next message after any event."""

from itertools import count

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.amqp.topology import topic_of
from tests.sim.grpc_link import call, open_call
from tests.sim.settings.stage import Stage
from tests.support.clients.kafka_messages import build

from odradek.node.api.grpc.queues.queue_service import create_queue, receive
from odradek.node.api.grpc.records.record_service import publish
from odradek.node.queues.consuming.remote_leader import RemoteLeader
from odradek.node.queues.consuming.share_member import ShareMember
from odradek.proto.kafka.messages.share import ShareFetchRequest, ShareFetchResponse
from odradek.v1 import queue_service_pb2 as pb
from odradek.v1.record_service_pb2 import PublishRequest

SOON_S = 0.1


def run(stage, coroutine):
    task = stage.client.loop.create_task(coroutine)
    stage.until(task.done)
    return task.result()


class Worker:
    """A Receive stream that accepts each message."""

    def __init__(self, stage, node, queue):
        self.values = []
        self._stream = run(stage, open_call(node, receive))
        self._task = stage.client.loop.create_task(self._serve(queue))

    async def _serve(self, queue):
        await self._stream.write(pb.ReceiveRequest(join={"queue": queue}, credit=10))
        while (told := await self._stream.read()) is not None:
            for delivery in pb.ReceiveResponse.FromString(told).deliveries if type(told) is bytes else ():
                self.values += [record.value for record in delivery.records]
                accept = {"ids": [delivery.first_id], "outcome": pb.OUTCOME_ACCEPT}
                await self._stream.write(pb.ReceiveRequest(settlements=[accept]))

    def close(self, stage):
        run(stage, self._stream.write(None))
        stage.until(self._task.done)


class Sleepers:
    """Both consumers at node 2, of queues that node 1 leads. Their other replica is on node 3."""

    def __init__(self, stage):
        self._stage = stage
        self.node = stage.cluster.brokers[1]
        run(stage, call(self.node, create_queue, pb.CreateQueueRequest(queue="native", partition_count=1)))
        self._amqp = StagedClient(stage, self.node, pause_s=SOON_S)
        self._amqp.declare("jobs")
        for topic in "native", topic_of("jobs"):
            stage.reassign(topic, 1, 3)
            assert stage.partition(topic).leader_id == 1
        self._amqp.consume("jobs", no_ack=True)
        self.worker = Worker(stage, self.node, "native")

    def check_wake_up(self, body):
        """Let both fall asleep, and see that they get a message at once."""
        self._stage.wait(3)
        run(self._stage, call(self.node, publish, PublishRequest(topic="native", records=[{"value": body}])))
        self._amqp.publish("", "jobs", body)
        assert self.worker.values[-1:] == [body]
        began_ms = self._stage.now_ms()
        assert self._amqp.receive().body == body
        assert self._stage.now_ms() - began_ms < 1000 * SOON_S


@pytest.fixture
def demands(monkeypatch):
    """The acquisitions that are sent to other nodes."""
    seen = []
    acquire = RemoteLeader.acquire

    def noting(leader, demand):
        seen.append(demand)
        return acquire(leader, demand)

    monkeypatch.setattr(RemoteLeader, "acquire", noting)
    return seen


@pytest.mark.ci
def test_consumers_wake_after_each_fault(demands):
    with listening(Stage({"min.insync.replicas": 1}, brokers=3)) as stage:
        leader = stage.node
        sleepers = Sleepers(stage)
        sleepers.check_wake_up(b"before any fault")
        stage.wait(3)
        demands.clear()
        stage.wait(35)
        assert demands == []

        leader.machine.network.reset_some(sleepers.node.machine, leader.machine, 1)
        sleepers.check_wake_up(b"after broken connections")

        leader.freeze()
        stage.until(lambda: sleepers.node.broker.node.image.brokers[1].fenced)
        sleepers.check_wake_up(b"after a frozen leader")

        successor = stage.cluster.brokers[2]
        successor.cut_power()
        stage.start(successor)
        leader.thaw()
        stage.until(lambda: sleepers.node.broker.node.image.partition(topic_of("jobs"), 0).leader >= 0)
        sleepers.check_wake_up(b"after a restart of the leader")
        sleepers.worker.close(stage)


@pytest.mark.ci
def test_sleeping_workers_get_their_part_beside_a_busy_one():
    with Stage(brokers=2) as stage:
        run(stage, call(stage.node, create_queue, pb.CreateQueueRequest(queue="native", partition_count=1)))
        workers = [Worker(stage, node, "native") for node in 2 * stage.cluster.brokers]
        stage.wait(2)
        request = PublishRequest(topic="native", records=[{"value": b"task"}])
        for _ in range(36):
            run(stage, call(stage.node, publish, request))
            stage.wait(0.03)
        counts = [len(worker.values) for worker in workers]
        for worker in workers:
            worker.close(stage)
        assert sum(counts) == 36 and min(counts) >= 6, counts


@pytest.mark.ci
@pytest.mark.parametrize("pause_s", [0.15, 1.2])
def test_sleeping_workers_take_turns_with_the_consumers_of_an_alias(pause_s):
    with listening(Stage(brokers=2)) as stage:
        run(stage, call(stage.node, create_queue, pb.CreateQueueRequest(queue="native", partition_count=1)))
        workers = [Worker(stage, node, "native") for node in stage.cluster.brokers]
        stage.wait(2)
        consumers = [StagedClient(stage, node) for node in stage.cluster.brokers]
        for consumer in consumers:
            consumer.declare("alias", {"x-odradek-queue": "native"})
            consumer.consume("alias", no_ack=True)
        request = PublishRequest(topic="native", records=[{"value": b"task"}])
        for _ in range(16):
            run(stage, call(stage.node, publish, request))
            stage.wait(pause_s)
        counts = [len(one.values) for one in workers] + [len(one.deliveries) for one in consumers]
        for worker in workers:
            worker.close(stage)
        assert sum(counts) == 16 and min(counts) >= 3, counts


@pytest.mark.ci
def test_a_bug_in_a_call_to_another_node_ends_the_consumer(monkeypatch, caplog):
    async def failing(*_):
        raise RuntimeError("planted")

    with listening(Stage(brokers=2)) as stage:
        client = StagedClient(stage, stage.other)
        client.declare("jobs")
        stage.reassign(topic_of("jobs"), 1)
        monkeypatch.setattr(ShareMember, "ask", failing)
        client.consume("jobs")
        stage.wait(2)
        assert "are cancelled: it answers UNKNOWN_SERVER_ERROR" in caplog.text


def test_a_kafka_consumer_whose_fetches_expire_takes_turns_with_sleeping_workers():
    with Stage() as stage:
        run(stage, call(stage.node, create_queue, pb.CreateQueueRequest(queue="shared", partition_count=1)))
        topic_id = stage.node.broker.node.image.topic("shared").topic_id
        workers = [Worker(stage, stage.node, "shared") for _ in range(2)]
        topics = [{"topic_id": topic_id, "partitions": [{}]}]
        fields = {"group_id": "shared", "member_id": "kafka", "topics": topics}
        limits = {"max_records": 10, "max_wait_ms": 500, "min_bytes": 1}
        acquired = []

        async def poll():
            for epoch in count():
                request = build(ShareFetchRequest, fields | limits | {"share_session_epoch": epoch})
                response = await stage.client.ask(
                    stage.node.address, request, 1, ShareFetchResponse, purpose="poll"
                )
                for topic in response.responses:
                    acquired.extend(topic.partitions[0].acquired_records)

        polling = stage.client.loop.create_task(poll())
        stage.wait(2)
        for _ in range(9):
            run(
                stage, call(stage.node, publish, PublishRequest(topic="shared", records=[{"value": b"task"}]))
            )
            stage.wait(0.7)
        polling.cancel()
        counts = [len(worker.values) for worker in workers] + [len(acquired)]
        for worker in workers:
            worker.close(stage)
        assert counts == [3, 3, 3]
