"""How another node is asked for what its controller decides, and how it is found to be gone."""

import asyncio

import pytest
from tests.support.clients.kafka_stream import encode_response_frame
from tests.support.descriptors import no_descriptors

from odradek.node.net.controller_requests import ControllerRequests
from odradek.node.net.peer import PeerNotReachedError, PeerUnavailableError
from odradek.node.net.reachability import Reachability
from odradek.proto.kafka.headers import decode_request_header
from odradek.proto.kafka.messages.controller import BrokerHeartbeatRequest, BrokerHeartbeatResponse
from odradek.raft.ports import NotAskedError

FROM_THE_CONTROLLER = 1


class Others:
    """The controller listeners of other nodes."""

    def __init__(self, failure=None, port=None):
        self._failure = failure
        self._port = port

    async def ask(self, node_id, frame, timeout_ms):
        if self._failure is not None:
            raise self._failure
        header, _ = decode_request_header(memoryview(frame))
        answer = BrokerHeartbeatResponse(error_code=FROM_THE_CONTROLLER)
        return b"".join(encode_response_frame(0, header.api_key, header.api_version, answer))[4:]

    def address_of(self, node_id):
        return None if self._port is None else ("127.0.0.1", self._port)


def requests_to(others):
    return ControllerRequests(others.ask, others.address_of, Reachability(100, lambda: None))


async def heartbeat(others):
    answer = await requests_to(others).request(2, BrokerHeartbeatRequest(), 1, 100)
    assert isinstance(answer, BrokerHeartbeatResponse)
    return answer.error_code


async def test_it_is_asked_on_its_controller_listener():
    assert await heartbeat(Others()) == FROM_THE_CONTROLLER


async def test_a_request_that_was_not_sent_is_told_from_one_that_may_have_been_carried_out():
    with pytest.raises(PeerNotReachedError, match=r"h:1 refuses \(controller\.quorum\..*voters\)"):
        await heartbeat(Others(NotAskedError("h:1 refuses")))
    with pytest.raises(ConnectionResetError):
        await heartbeat(Others(ConnectionResetError("broke")))


async def test_an_answer_that_cannot_be_read(monkeypatch):
    async def nonsense(self, node_id, frame, timeout_ms):
        return b"\0"

    monkeypatch.setattr(Others, "ask", nonsense)
    with pytest.raises(PeerUnavailableError, match="BROKER_HEARTBEAT"):
        await heartbeat(Others())


async def test_a_node_is_gone_only_if_its_controller_listener_refuses():
    server = await asyncio.start_server(lambda reader, writer: writer.close(), "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    there = Others(port=port)
    assert await requests_to(there).is_listening(2)
    with no_descriptors():
        assert await requests_to(there).is_listening(2), "it could not be asked"
    server.close()
    await server.wait_closed()
    assert not await requests_to(there).is_listening(2)
    unknown = Others()
    assert await requests_to(unknown).is_listening(2)
