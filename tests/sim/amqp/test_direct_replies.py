"""Direct reply-to on three nodes, in virtual time: a reply reaches its consumer through memory, and nobody else."""

import pytest
from tests.sim.amqp.client import Closed
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.amqp.teams import Teams, secured_stage
from tests.sim.settings.stage import Stage

from odradek.node.amqp.replies.addresses import REPLY_TO, ReplyAddresses
from odradek.node.api.amqp import reply_consumer
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import ForwardRepliesResponse


@pytest.fixture(scope="module")
def stage():
    with listening(Stage({"default.replication.factor": 3}, 3, has_controller=False)) as stage:
        client_at(stage, stage.node).declare("requests")
        yield stage


def client_at(stage, node, **options):
    return StagedClient(stage, node, pause_s=0.01, **options)


def address_of(requester, server):
    """Start a consumer of direct replies, and return the address that a server reads in its request."""
    requester.call("Basic.Consume", queue=REPLY_TO, consumer_tag="replies", no_ack=True)
    requester.publish("", "requests", b"request", reply_to=REPLY_TO)
    while (request := server.get("requests", no_ack=True)) is None:
        assert not requester.closed
    return request.properties["reply_to"]


def bodies(client):
    return [one.body for one in client.deliveries]


@pytest.mark.parametrize("number", [0, 2], ids=["same node", "other node"])
def test_replies_arrive_in_order_until_the_cancel_and_nothing_is_stored(stage, number):
    index = stage.node.broker.node.image.applied_index
    requester = client_at(stage, stage.node)
    server = client_at(stage, stage.cluster.brokers[number])
    address = address_of(requester, server)
    for is_passive in True, False:
        declared = server.declare(address, passive=is_passive)
        assert (declared.message_count, declared.consumer_count) == (0, 1)
    confirms = [server.publish("", address, b"%d" % one, correlation_id="c") for one in range(3)]
    server.publish("", "nobody", b"copy", headers={"BCC": [address, address]}, mandatory=True)
    assert bodies(requester) == [b"0", b"1", b"2", b"copy"]
    assert requester.deliveries[0][:4] == (1, False, address, {"correlation_id": "c"})
    assert requester.deliveries[3].routing_key == "nobody"
    requester.cancel("replies")
    confirms.append(server.publish("", address, b"dropped"))
    confirms.append(server.publish("", address, b"late", mandatory=True))
    assert all(one.result() for one in confirms)
    assert len(requester.deliveries) == 4
    assert [one.body for one in server.returned] == [b"late"]
    with pytest.raises(Closed, match="NOT_FOUND"):
        server.declare(address)
    assert stage.node.broker.node.image.applied_index == index


@pytest.mark.parametrize("node", ["node", "other"])
def test_an_address_is_valid_only_in_its_virtual_host_and_at_the_default_exchange(stage, node):
    requester = client_at(stage, stage.node)
    server = client_at(stage, stage.other)
    address = address_of(requester, server)
    stranger = client_at(stage, getattr(stage, node), virtual_host="other")
    stranger.publish("", address, b"from another host")
    server.publish("amq.direct", address, b"through an exchange")
    server.publish("", address.replace(".1.", ".99."), b"for no node")
    with pytest.raises(Closed, match="NOT_FOUND"):
        stranger.declare(address, passive=True)
    assert not requester.deliveries and not server.closed


def test_a_reply_in_a_transaction_waits_for_the_commit(stage):
    requester = client_at(stage, stage.node)
    server = client_at(stage, stage.other, confirms=False)
    address = address_of(requester, server)
    server.call("Tx.Select")
    for body, end in (b"dropped", "Tx.Rollback"), (b"sent", "Tx.Commit"):
        server.publish("", address, body)
        assert not requester.deliveries
        server.call(end)
    assert requester.receive().body == b"sent"
    requester.cancel("replies")
    server.publish("", address, b"late", mandatory=True)
    server.call("Tx.Commit")
    assert [one.body for one in server.returned] == [b"late"]


def test_a_request_whose_answer_is_lost_is_repeated_and_delivers_once(stage, monkeypatch):
    requester = client_at(stage, stage.node)
    server = client_at(stage, stage.other)
    address = address_of(requester, server)
    on_request = ReplyAddresses.on_request
    failures = [ErrorCode.NONE, ErrorCode.NONE, ErrorCode.REQUEST_TIMED_OUT]

    def failing_once(addresses, request):
        on_request(addresses, request)
        return ForwardRepliesResponse(error_code=failures.pop())

    monkeypatch.setattr(ReplyAddresses, "on_request", failing_once)
    server.publish("", address, b"first")
    server.publish("", address, b"second")
    stage.wait(0.5)
    assert bodies(requester) == [b"first", b"second"] and not failures


def test_a_consumer_that_does_not_read_keeps_a_bounded_backlog_and_delays_nobody(stage, monkeypatch):
    monkeypatch.setattr(reply_consumer, "BACKLOG_BYTES_MAX", 2500)
    server = client_at(stage, stage.other)
    connections = stage.node.broker.node.amqp.clients
    quick = client_at(stage, stage.node)
    slow = client_at(stage, stage.node)
    slow_connection = list(connections)[-1]
    addresses = [address_of(slow, server), address_of(quick, server)]
    memory = stage.node.broker.node.memory
    used_bytes = memory.used_bytes
    slow_connection.pause_writing()
    sent = [b"%d" % one * 500 for one in range(5)]
    for body in sent:
        for address in addresses:
            server.publish("", address, body)
    assert (bodies(slow), bodies(quick)) == ([], sent)
    assert 2500 <= memory.used_bytes - used_bytes < 4000
    stage.node.machine.loop.call_soon(slow_connection.resume_writing)
    stage.wait(0.1)
    assert bodies(slow) == sent[:3] and memory.used_bytes == used_bytes


@pytest.mark.ci
def test_replies_for_a_node_that_does_not_answer_are_confirmed_at_once_and_dropped_later(stage, monkeypatch):
    server = client_at(stage, stage.other)
    connection = list(stage.other.broker.node.amqp.clients)[-1]
    address = address_of(client_at(stage, stage.node), server)
    silence = ForwardRepliesResponse(error_code=ErrorCode.REQUEST_TIMED_OUT)
    monkeypatch.setattr(ReplyAddresses, "on_request", lambda *_: silence)
    assert all(server.publish("", address, bytes(1000)).result() for _ in range(2))
    assert connection.held_bytes > 2000
    stage.until(lambda: not connection.held_bytes)


@pytest.mark.ci
def test_a_consumer_needs_no_permission_and_a_reply_needs_write_on_the_prefix():
    with secured_stage() as stage:
        teams = Teams(stage, "rpc")
        teams.root.declare("requests")
        requester = teams.user("ann", "WRITE requests")
        address = address_of(requester, teams.root)
        teams.grant("bob", f"WRITE {REPLY_TO}.*")
        teams.grant("eve", "WRITE amq.gen-*")
        assert teams.publish("eve", "", address, b"refused") == 403
        assert teams.publish("eve", "", "requests", b"refused", headers={"CC": [address]}) == 403
        assert teams.publish("bob", "", address, b"allowed") == "ack"
        for user in "eve", "bob":  # a dead letter needs the permission of its queue's declarer
            client = teams.user(user, f"ALL wait-{user}", "WRITE /amqp-rpc.")
            client.declare(f"wait-{user}", {"x-message-ttl": 100, "x-dead-letter-exchange": ""})
            teams.root.bind(f"wait-{user}", "amq.fanout")
        teams.root.publish("amq.fanout", address, b"dead")
        stage.wait(1)
        assert bodies(requester) == [b"allowed", b"dead"]
        assert requester.deliveries[1].properties["headers"]["x-first-death-queue"] == "wait-bob"
