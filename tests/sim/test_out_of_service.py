"""What the clients of each protocol see of a node that reaches no other node, in virtual time."""

import asyncio
from unittest.mock import patch

import pytest
from tests.sim.amqp.client import Closed
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.aws.raw_client import PORT, QUEUE, RawClient, request
from tests.sim.grpc_link import open_call
from tests.sim.guards.clients import Clients, Refused, parse_here
from tests.sim.queues.staged_queue import start_at
from tests.sim.settings.stage import Stage
from tests.support.clients.kafka_messages import build
from tests.support.clients.schema_registry import record

from odradek.common.slices import finish
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.queues.queue_service import receive
from odradek.node.api.grpc.records.record_service import consume, publish_stream
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.api.kafka.handlers.offset_report import report_offsets
from odradek.node.api.management.health import _why_not_serving
from odradek.node.net.listener import STAY_S
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import ReportOffsetsRequest
from odradek.proto.kafka.messages.produce import ProduceRequest, ProduceResponse
from odradek.proto.kafka.messages.topics import CreateTopicsRequest, CreateTopicsResponse
from odradek.proto.kafka.record_batch import Record, build_batch
from odradek.proto.queue_configs import QUEUE_MARK
from odradek.proto.schemas.worker import SchemaWorker
from odradek.v1 import queue_service_pb2, record_service_pb2

NO_CONTACT = "this node has no contact with the active controller"
MOVED_S = 10
"""Clients must have been sent away so long after the fault."""


@pytest.fixture
def stage():
    """Node 1 leads the topic `t`, which has one record and the queue `t`. The controller is a node of its own."""
    settings = {"default.replication.factor": 2, "odradek.http.api": "read-write"}
    stage = listening(Stage(settings, brokers=2))
    stage.cluster.settings_of[stage.node.node_id]["odradek.aws.listener"] = f"{stage.node.address[0]}:{PORT}"
    with stage:
        stage.create("t", {"odradek.queue.enable": "true"}, (1, 2))
        stage.configure("GROUP", "t", QUEUE_MARK)
        start_at(stage, 0)
        stage.write("t")
        yield stage


def cut_off(stage):
    for node in stage.cluster.nodes[1:]:
        stage.cluster.network.cut(node.machine, stage.node.machine)
        stage.cluster.network.cut(stage.node.machine, node.machine)


def until_out(stage):
    stage.until(lambda: stage.node.broker._node.service_state.why_out)


def run(stage, coroutine):
    task = stage.client.loop.create_task(coroutine)
    stage.until(task.done)
    return task.result()


def connect(stage, purpose):
    stage.ask("API_VERSIONS", 1, connection=purpose)
    return run(stage, stage.client.wire(stage.node.address, purpose))


def open_stream(stage, method, first):
    """Return the responses of a stream so far, and the task that ends with the node's message."""
    responses = []

    async def use():
        stream = await open_call(stage.node, method)
        await stream.write(first)
        try:
            while True:
                responses.append(await stream.read())
        except ConnectionError as error:
            return str(error)

    return responses, stage.client.loop.create_task(use())


def fetch(stage, offset, **fields):
    topics = [{"topic": "t", "partitions": [{"fetch_offset": offset, "partition_max_bytes": 1000}]}]
    return stage.ask("FETCH", 12, topics=topics, connection="reader", **fields).responses[0].partitions[0]


def list_offset(stage, timestamp):
    topics = [{"name": "t", "partitions": [{"timestamp": timestamp}]}]
    return (
        stage.ask("LIST_OFFSETS", 7, replica_id=-1, topics=topics, connection="reader")
        .topics[0]
        .partitions[0]
    )


@pytest.mark.ci
def test_a_new_kafka_client_gets_no_outdated_end_and_another_node_as_controller(stage):
    cut_off(stage)
    until_out(stage)
    assert fetch(stage, 1).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert list_offset(stage, -1).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert list_offset(stage, -2).offset == 0
    assert stage.ask("METADATA", 12, topics=[], connection="reader").controller_id == 2


@pytest.mark.ci
@pytest.mark.parametrize("session_epoch", [-1, 0])
def test_a_fetch_at_an_outdated_end_waits_for_its_error(stage, session_epoch):
    """Java's consumer repeats it at once."""
    cut_off(stage)
    until_out(stage)
    began_ms = stage.now_ms()
    refused = fetch(stage, 1, min_bytes=1, max_wait_ms=500, session_epoch=session_epoch)
    assert refused.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert stage.now_ms() - began_ms >= 500


@pytest.mark.ci
def test_a_node_whose_controllers_have_ended_tells_the_end(stage):
    stage.cluster.voters[0].kill()
    until_out(stage)
    assert fetch(stage, 1).high_watermark == 1
    assert list_offset(stage, -1).offset == 1
    assert stage.ask("METADATA", 12, topics=[], connection="reader").controller_id == 1


@pytest.mark.ci
def test_a_kafka_client_is_disconnected_again_and_again_and_reads_in_between(stage):
    idle = connect(stage, "idle")
    batch = build_batch([Record(0, stage.now_ms(), None, b"v", ())])
    data = [{"name": "t", "partition_data": [{"records": batch}]}]
    produce = build(ProduceRequest, {"acks": -1, "timeout_ms": 30_000, "topic_data": data})
    asking = stage.client.ask(stage.node.address, produce, 12, ProduceResponse, timeout_s=30)
    cut_off(stage)
    producer = stage.client.loop.create_task(asking)
    stage.wait(MOVED_S)
    assert idle.is_lost
    assert "connection lost" in str(producer.exception())
    new = connect(stage, "new")
    stage.wait(STAY_S - 0.1)
    assert not new.is_lost
    assert fetch(stage, 0).records
    stage.wait(1.2)
    assert new.is_lost
    stage.cluster.network.mend()
    stage.until(lambda: not stage.node.broker._node.service_state.why_out)
    kept = connect(stage, "kept")
    stage.wait(MOVED_S)
    assert not kept.is_lost


@pytest.mark.ci
def test_without_a_quorum_nodes_stay_connected_and_an_admin_request_gets_its_error(stage):
    (listener,) = stage.node.broker._listeners
    of_nodes = [one for one in listener.connections if one not in listener._counted]
    stage.cluster.voters[0].kill()
    until_out(stage)
    creation = build(CreateTopicsRequest, {"topics": [{"name": "new"}], "timeout_ms": 6000})
    asking = stage.client.ask(
        stage.node.address, creation, 7, CreateTopicsResponse, purpose="a", timeout_s=30
    )
    assert run(stage, asking).topics[0].error_code == ErrorCode.NOT_CONTROLLER
    assert of_nodes and all(one in listener.connections for one in of_nodes)


@pytest.mark.ci
def test_a_lapse_of_the_lease_sends_no_client_away(stage):
    node = stage.node.broker._node
    kafka = connect(stage, "kafka")
    amqp = StagedClient(stage)
    _, worker = open_stream(stage, receive, queue_service_pb2.ReceiveRequest(join={"queue": "t"}, credit=1))
    stage.wait(2)
    stage.cluster.voters[0].freeze()
    stage.wait(4)
    assert not node.lease.is_held()
    assert not _why_not_serving(node)
    assert finish(report_offsets(node, node.router.own, ReportOffsetsRequest(), 0)).topics
    stage.cluster.voters[0].thaw()
    stage.wait(MOVED_S)
    assert not (kafka.is_lost or amqp.closed or worker.done())
    stage.stop(stage.node)  # which ends the stream


@pytest.mark.parametrize("resumes", [pytest.param(False, marks=pytest.mark.ci), True])
def test_a_workers_stream_ends_and_a_new_one_is_refused(stage, resumes):
    first = queue_service_pb2.ReceiveRequest(join={"queue": "t"}, credit=1)
    if resumes:
        first.join.resume.worker_key = bytes(16)
        first.join.resume.stream_number = 1
    responses, worker = open_stream(stage, receive, first)
    stage.wait(2)
    assert len(responses) >= 2, "it has joined, and holds the message"
    cut_off(stage)
    stage.wait(MOVED_S)
    assert worker.result() == NO_CONTACT
    _, late = open_stream(stage, receive, first)
    stage.wait(0.1)
    assert late.result() == NO_CONTACT


@pytest.mark.ci
def test_a_stream_that_waits_for_its_coordinator_ends_too(stage):
    cut_off(stage)
    first = record_service_pb2.ConsumeRequest(subscribe={"topics": ["t"], "group_id": "g"}, credit=1)
    _, member = open_stream(stage, consume, first)
    stage.wait(MOVED_S)
    assert member.result() == NO_CONTACT


@pytest.mark.ci
def test_grpc_serves_what_the_node_has_and_refuses_the_rest(stage):
    clients = Clients(stage)
    cut_off(stage)
    until_out(stage)
    began_ms = stage.now_ms()
    assert clients.grpc("Metadata").nodes
    assert clients.grpc("Fetch", partitions=[{"topic": "t"}], max_wait_ms=5000).partitions[0].record_batches
    for name, fields in [
        ("Fetch", {"partitions": [{"topic": "t", "offset": 1}], "max_wait_ms": 5000}),
        ("Publish", {"topic": "t", "records": [{}]}),
        ("Produce", {"partitions": [{"topic": "t"}]}),
        ("InitProducerId", {}),
        ("InitTransactions", {"transactional_id": "x"}),
    ]:
        with pytest.raises(Refused, match=f"BROKER_NOT_AVAILABLE: {NO_CONTACT}"):
            clients.grpc(name, **fields)
    assert stage.now_ms() - began_ms < 100
    assign = {"partitions": [{"topic": "t"}], "offset_reset": record_service_pb2.OFFSET_RESET_EARLIEST}
    responses, reader = open_stream(
        stage, consume, record_service_pb2.ConsumeRequest(assign=assign, credit=9)
    )
    stage.wait(STAY_S + 1.1)
    assert any(one.HasField("records") for one in map(as_consume_response, responses))
    assert reader.result() == NO_CONTACT


def as_consume_response(response):
    return record_service_pb2.ConsumeResponse.FromString(response) if type(response) is bytes else response


@pytest.mark.ci
def test_amqp_connections_are_closed_and_refused(stage):
    client = StagedClient(stage)
    cut_off(stage)
    stage.wait(MOVED_S)
    assert client.closed.code == 320 and NO_CONTACT in str(client.closed)
    assert _why_not_serving(stage.node.broker._node)
    with pytest.raises(Closed, match=NO_CONTACT):
        StagedClient(stage)


@pytest.mark.ci
def test_sqs_ends_long_polls_without_an_error_and_refuses_the_rest(stage):
    idle, polling, sending = RawClient(stage), RawClient(stage), RawClient(stage)
    assert idle.send(request("CreateQueue", QueueName="jobs"), 2) == [200]
    poll = request("ReceiveMessage", WaitTimeSeconds=20, **QUEUE)
    send = request("SendMessage", MessageBody="m", **QUEUE)
    assert polling.send(poll) == []
    cut_off(stage)
    assert sending.send(send, MOVED_S) == [503]
    assert polling.statuses == [200] and b"Messages" not in polling.received
    assert idle.is_closed
    late_poll, late_send = RawClient(stage), RawClient(stage)
    assert late_send.send(send, 0.1) == [503]
    assert late_poll.send(poll, 1.1) == [200]
    for client in polling, sending, late_poll, late_send:
        assert b"connection: close" in client.received.lower()


@pytest.mark.ci
def test_the_registry_answers_from_memory_and_lets_no_other_request_wait_long(stage):
    with patch.object(SchemaWorker, "run", parse_here):
        clients = Clients(stage)
        clients.http("POST /subjects/s/versions", record())
        cut_off(stage)
        began_ms = stage.now_ms()
        with pytest.raises(Refused, match=f"50002.*{NO_CONTACT}"):
            clients.http("POST /subjects/s/versions", record("a"))
        assert stage.now_ms() - began_ms < 1000 * MOVED_S
        assert clients.http("GET /subjects") == ["s"]


@pytest.mark.ci
def test_a_publishing_stream_that_is_sent_away_says_how_many_records_it_has_written(stage):
    node = stage.node
    requests = [record_service_pb2.PublishStreamRequest(topic="t", records=[{}, {}])]
    refusals = []

    class Requests:
        def __init__(self, call):
            self._call = call

        async def read(self):
            if requests:
                return requests.pop()
            self._call.why_sent_away = NO_CONTACT
            asyncio.current_task().cancel()
            return await asyncio.sleep(1)

    async def publish():
        call = GrpcCall(node.broker._node, node.broker._node.router.own)
        try:
            await publish_stream(call, Requests(call))
        except StatusError as refusal:
            refusals.append((refusal.message, refusal.metadata["records"]))

    node.machine.loop.call_soon(lambda: node._lives.append(asyncio.create_task(publish())))
    stage.wait(1)
    assert refusals == [(NO_CONTACT, "2")]
