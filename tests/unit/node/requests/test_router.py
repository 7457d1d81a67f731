"""The call path of node 1 with the real table. The test plays the other nodes, or a real node does."""

import asyncio
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest
from tests.support.clients.kafka_errors import errors_in
from tests.support.clients.kafka_messages import build
from tests.support.clients.kafka_stream import encode_response_frame

from odradek.common.slices import finish
from odradek.node.api.kafka.handlers.envelope import answer_node
from odradek.node.api.kafka.table import TABLE
from odradek.node.config import NodeConfig
from odradek.node.controller.operations import ControllerError
from odradek.node.metadata.image import EMPTY_IMAGE
from odradek.node.net.liveness import ClientLiveness
from odradek.node.net.peer import PeerNotReachedError, PeerUnavailableError, decode_response
from odradek.node.requests import router as router
from odradek.node.requests.api import CloseConnection, Owner, settled
from odradek.node.requests.context import RequestContext, Stamp
from odradek.node.requests.envelope import unwrap, unwrap_response, wrap
from odradek.node.requests.request_order import MAY_BE_LATE
from odradek.node.requests.router import Router, after
from odradek.node.security.authorization.access import Access
from odradek.node.security.authorization.rules import authorize
from odradek.proto.kafka.api import request_class
from odradek.proto.kafka.error_responses import error_response
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.classic_group import DeleteGroupsRequest, HeartbeatRequest
from odradek.proto.kafka.messages.controller import BrokerHeartbeatRequest, EnvelopeRequest, EnvelopeResponse
from odradek.proto.kafka.messages.produce import ProduceRequest
from odradek.proto.kafka.messages.reassignment import ElectLeadersRequest
from odradek.proto.kafka.messages.topics import DeleteRecordsRequest, DeleteTopicsRequest
from odradek.proto.kafka.messages.transactions import EndTxnRequest
from odradek.testing import Broker

CLIENT = RequestContext("me", "User:alice:b", "EXTERNAL", "dialled", 19092, "c7", "10.0.0.7")
DELETE = DeleteTopicsRequest(topics=[DeleteTopicsRequest.DeleteTopicState(name="t")], timeout_ms=1000)
ELECT = ElectLeadersRequest()
HEARTBEAT = HeartbeatRequest(group_id="g")
PRODUCE = ProduceRequest(
    topic_data=[
        ProduceRequest.TopicProduceData(name="t", partition_data=[ProduceRequest.PartitionProduceData()])
    ]
)
TRIM = DeleteRecordsRequest(
    topics=[
        DeleteRecordsRequest.DeleteRecordsTopic(
            name="t", partitions=[DeleteRecordsRequest.DeleteRecordsPartition()]
        )
    ]
)
ACCESS = Access(NodeConfig(), lambda: EMPTY_IMAGE, lambda: 0)
REFUSED, BROKEN, FROZEN = PeerNotReachedError(), PeerUnavailableError(), None


@pytest.fixture(autouse=True)
def hasty(monkeypatch):
    for name, value in (("PAUSE_MS_MIN", 1), ("WATCH_S", 0.002), ("CATCH_UP_S", 0.05)):
        monkeypatch.setattr(router, name, value)


class Cluster:
    """Node 2 owns everything. It ends the first attempt with `first`, and `successor` takes over."""

    node_id, brokers, is_open, reported_leaders = 1, (1, 2, 3, 5), True, None

    def __init__(self, first, successor=3):
        self.first, self.successor, self.active_controller_id = first, successor, 2
        self.events, self.image, self.catch_up_s = [], self, 0
        table = [api._replace(handler=self.handler) for api in TABLE]
        self.router = Router(
            table, None, self, self, self, self, self.catch_up, NodeConfig(), partial(authorize, ACCESS)
        )

    @property
    def is_active(self):
        return self.active_controller_id == 1

    def leader_of(self, group):
        return {"g": self.active_controller_id}[group]

    def leaders(self):
        return [self.active_controller_id]

    def partition(self, *at):
        return {("t", 0): SimpleNamespace(leader=self.active_controller_id or -1)}[at]

    async def catch_up(self):
        await asyncio.sleep(self.catch_up_s)
        self.events.append("applied")

    async def handler(self, node, context, request, version):
        return await self.request(1, request)

    async def request(self, target, request, *_):
        outcome = E.NONE if self.events else self.first
        self.events.append(target)
        self.active_controller_id = self.successor
        if outcome is FROZEN:
            await asyncio.Event().wait()
        if isinstance(outcome, Exception):
            raise outcome
        if outcome not in (E.NONE, E.NOT_COORDINATOR) or not isinstance(request, EnvelopeRequest):
            return error_response(request, outcome)
        api = self.router.apis[self.asked.INFO.key]
        frame = encode_response_frame(0, api.key, api.max_version, error_response(self.asked, outcome))
        return EnvelopeResponse(response_data=b"".join(frame)[4:])

    async def call(self, request, seconds=5, **more):
        self.asked = request
        (error,) = set(errors_in(await self.router.send(CLIENT, request, after(seconds), **more)))
        return error, self.events


@pytest.mark.parametrize(
    ("asked", "first", "error", "events"),
    [
        (DELETE, E.NONE, E.NONE, [2, "applied"]),
        (DELETE, E.NOT_CONTROLLER, E.NONE, [2, 3, "applied"]),
        (DELETE, REFUSED, E.NONE, [2, 3, "applied"]),
        (DELETE, BROKEN, E.REQUEST_TIMED_OUT, [2]),
        (DELETE, FROZEN, E.REQUEST_TIMED_OUT, [2]),
        (ELECT, BROKEN, E.NONE, [2, 3, "applied"]),
        (ELECT, FROZEN, E.NONE, [2, 3, "applied"]),
        (ELECT, E.INVALID_REQUEST, E.UNKNOWN_SERVER_ERROR, [2]),
        (HEARTBEAT, E.NOT_COORDINATOR, E.NONE, [2, 3]),
        (HEARTBEAT, E.UNKNOWN_MEMBER_ID, E.UNKNOWN_MEMBER_ID, [2]),
        (DeleteGroupsRequest(groups_names=["g"]), E.NOT_COORDINATOR, E.REQUEST_TIMED_OUT, [2]),
        (TRIM, E.NOT_LEADER_OR_FOLLOWER, E.NONE, [2, 3]),
        (PRODUCE, E.NOT_LEADER_OR_FOLLOWER, E.REQUEST_TIMED_OUT, [2]),
        (PRODUCE, BROKEN, E.REQUEST_TIMED_OUT, [2]),
        (PRODUCE, REFUSED, E.NONE, [2, 3]),
    ],
)
async def test_what_is_sent_again(asked, first, error, events):
    assert await Cluster(first).call(asked) == (error, events)


@pytest.mark.parametrize(
    ("asked", "error"),
    [(ELECT, E.NOT_CONTROLLER), (HEARTBEAT, E.COORDINATOR_NOT_AVAILABLE), (TRIM, E.LEADER_NOT_AVAILABLE)],
)
async def test_without_an_owner_the_error_says_whether_something_may_be_done(asked, error):
    assert await Cluster(REFUSED, None).call(asked, 0.02) == (error, [2])
    assert await Cluster(BROKEN, None).call(asked, 0.02) == (E.REQUEST_TIMED_OUT, [2])


@pytest.mark.ci
@pytest.mark.parametrize(
    "api", [api for api in TABLE if api.owner is Owner.COORDINATOR], ids=lambda api: api.key.name
)
async def test_a_silent_coordinator_is_not_available_to_kafkas_clients_and_timed_out_for_grpc(api):
    names = {"groups": ["g"] if api.key.name == "DESCRIBE_GROUPS" else [{"group_id": "g"}]}
    names |= {
        "groups_names": ["g"],
        "group_ids": ["g"],
        "transactional_ids": ["g"],
        "group_id": "g",
        "transactional_id": "g",
    }
    names |= {"v3_and_below_transactional_id": "g", "topics": [{"name": "t", "partitions": [{}]}]}
    names["v3_and_below_topics"] = [{"name": "t", "partitions": [0]}]
    if api.key.name == "OFFSET_FETCH" or "SHARE" in api.key.name:
        del names["topics"]
    cls = request_class(api.key)
    request = build(cls, {one.name: names[one.name] for one in cls.FIELDS if one.name in names})
    for connected_ms, error in ((0, E.COORDINATOR_NOT_AVAILABLE), (None, E.REQUEST_TIMED_OUT)):
        client = replace(CLIENT, connected_ms=connected_ms)
        response = await Cluster(BROKEN, None).router.send(client, request, after(0.005))
        assert set(errors_in(response)) - {E.NONE} == {error}


@pytest.mark.parametrize("asked", [ELECT, HEARTBEAT])
async def test_nothing_is_sent_again_for_a_client_that_has_left(asked):
    cluster, client = Cluster(REFUSED), replace(CLIENT, liveness=ClientLiveness())
    client.liveness.end()
    await cluster.router.send(client, asked, after(5))
    assert cluster.events == [2]


async def test_the_caller_of_a_grpc_commit_learns_of_each_unknown_outcome():
    commit = EndTxnRequest(transactional_id="g", committed=True)
    assert await Cluster(BROKEN).call(commit) == (E.REQUEST_TIMED_OUT, [2])


async def test_a_request_that_may_be_late_is_sent_again_within_its_attempt():
    cluster = Cluster(MAY_BE_LATE, 2)
    cluster.asked = DeleteGroupsRequest(groups_names=["g"])
    response = await cluster.router.attempt(CLIENT, cluster.asked, after(5))
    assert (set(errors_in(response)), cluster.events) == ({E.NONE}, [2, 2])


async def test_the_successor_may_be_this_node_and_a_named_broker_has_none():
    assert await Cluster(REFUSED, 1).call(DELETE) == (E.NONE, [2, 1])
    assert await Cluster(E.NOT_COORDINATOR).call(HEARTBEAT, to=5) == (E.NOT_COORDINATOR, [5])


@pytest.mark.parametrize(("asked", "error"), [(DELETE, E.REQUEST_TIMED_OUT), (ELECT, E.NONE)])
async def test_this_node_loses_the_leadership_after_it_has_proposed_the_change(asked, error):
    cluster = Cluster(ControllerError(E.NOT_CONTROLLER, "", is_undecided=True))
    cluster.active_controller_id = 1
    assert (await cluster.call(asked))[0] == error


async def test_a_response_does_not_wait_long_for_this_node_to_catch_up():
    cluster = Cluster(E.NONE)
    cluster.catch_up_s = 60
    assert await cluster.call(DELETE) == (E.NONE, [2])


async def test_a_version_that_the_controller_lacks_closes_the_connection():
    route = Cluster(E.UNSUPPORTED_VERSION).router.routes()[DELETE.INFO.key]
    assert isinstance(await route.call(CLIENT, DELETE, 6), CloseConnection)


@pytest.mark.parametrize("host", ["10.0.0.7", "2001:db8::7", ""])
def test_an_envelope_has_the_client_in_the_format_of_kafka(host):
    client = replace(CLIENT, client_host=host, client_id=None)
    envelope = finish(wrap(client, DELETE, 6, 3, 0))
    assert unwrap(envelope, replace(CLIENT, listener="INTERNAL"), 0) == replace(client, received_by=3)
    assert envelope.request_principal.startswith(b"\0\0\x05User\x08alice:b\0")
    envelope.request_principal = b"\0\0\x05User\x04bob\0\0"
    assert unwrap(envelope, CLIENT, 0) == replace(client, principal="User:bob")


def test_an_envelope_has_the_age_of_the_connection_because_the_clocks_of_nodes_differ():
    client = replace(CLIENT, connected_ms=400, is_token_login=True, is_node=True)
    arrived = unwrap(finish(wrap(client, DELETE, 6, 3, 1_000)), CLIENT, 90_000)
    assert arrived == replace(client, client_id=None, received_by=3, connected_ms=89_400)


async def test_what_the_controller_takes_from_other_nodes(monkeypatch):
    monkeypatch.setattr("odradek.node.requests.envelope._PLAIN_BYTES_MAX", 0)
    async with Broker(grpc=False, settings={"delete.topic.enable": False}) as broker:
        node = broker._server._node

        async def sent(request=ELECT, version=0, context=node.router.own, stamp=None, **changes):
            envelope = finish(wrap(CLIENT, request, version, 2, 0, stamp))
            for name, value in changes.items():
                setattr(envelope, name, value)
            response = await settled(node.router.handle_locally(context, envelope))
            return response.error_code or finish(
                decode_response(finish(unwrap_response(response)), request.RESPONSE, version)
            )

        for version, error in ((2, E.INVALID_REQUEST), (3, E.TOPIC_DELETION_DISABLED)):
            assert (await sent(DeleteTopicsRequest(topic_names=["t"]), version)).responses[
                0
            ].error_code == error
        assert await sent(stamp=Stamp(2, 1, 0)) == MAY_BE_LATE
        assert await sent(context=CLIENT) == E.CLUSTER_AUTHORIZATION_FAILED
        assert await sent(BrokerHeartbeatRequest()) == E.INVALID_REQUEST
        assert await sent(request_data=b"\0") == await sent(client_host_address=bytes(5)) == E.INVALID_REQUEST
        assert await sent(request_data=b"\0\x14\0\x63" + bytes(7)) == E.UNSUPPORTED_VERSION
        for identity in (None, b"\0\1\x05User\x06alice\0\0", b"\0\0\x05User"):
            assert await sent(request_principal=identity) == E.PRINCIPAL_DESERIALIZATION_FAILURE
        with pytest.raises(ValueError, match="API key 87 is not supported"):
            await answer_node(node, b"\0\x57" + bytes(9))

        async def deposed(*_, **__):
            raise ControllerError(E.NOT_CONTROLLER, "")

        monkeypatch.setattr(node.controller, "elect_leaders", deposed)
        assert await sent() == E.NOT_CONTROLLER
