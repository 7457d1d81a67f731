import asyncio

import pytest

from odradek.client.consumer.queue_state import Disposition, QueueConsumerState
from odradek.v1 import queue_service_pb2 as pb

ACCEPT = Disposition(pb.OUTCOME_ACCEPT)


def connect(state, count=0):
    """Open a stream that delivers `count` messages, and return the credit that it asked for."""
    credit = state.first_request().credit
    delivery = {"topic": "t", "first_id": 1, "records": [{"offset": offset} for offset in range(count)]}
    state.on_response(pb.ReceiveResponse(joined={}, deliveries=[delivery]))
    return credit


def settle(state, message):
    result = asyncio.get_running_loop().create_future()
    state.settle(state.lock_to_settle(message), ACCEPT, result)
    return result


@pytest.fixture
def state():
    state = QueueConsumerState(pb.Join(queue="q"), 3)
    state.is_wanted = True
    return state


async def test_a_new_stream_takes_over_messages_and_their_unanswered_accepts(state):
    state.first_request()
    delivery = {"first_id": 7, "receipt": b"r", "records": [{"offset": offset} for offset in range(4)]}
    state.on_response(pb.ReceiveResponse(joined={}, resumed={}, deliveries=[delivery]))
    lost, settling = state.take(), settle(state, state.take())
    state.take_requests(0)
    state.on_disconnected()
    resume = state.first_request().join.resume
    assert (resume.stream_number, len(resume.held), state.take()) == (2, 4, None)
    state.on_response(pb.ReceiveResponse(joined={}, resumed={"lost_ids": [1, 3]}))
    again = [{"ids": [2], "outcome": pb.OUTCOME_ACCEPT}]
    assert state.take_requests(0) == [pb.ReceiveRequest(credit=2)]
    assert [one.accepted for one in resume.held] == [False, True, False, False]
    state.on_response(pb.ReceiveResponse(settled=again))
    assert settling.result() is None and "has ended" in settle(state, lost).result()
    assert state.take().offset == 3


async def test_a_lost_lock_is_the_result_of_the_settlement_and_a_message_is_settled_once(state):
    connect(state, 1)
    message, lost = state.take(), {"ids": [1], "error": {"reason": "INVALID_RECORD_STATE"}}
    result = settle(state, message)
    state.on_response(pb.ReceiveResponse(settled=[{**lost, "outcome": pb.OUTCOME_RENEW}]))
    assert not result.done()
    state.on_response(pb.ReceiveResponse(settled=[{**lost, "outcome": pb.OUTCOME_ACCEPT}]))
    assert result.result().reason == "INVALID_RECORD_STATE"
    with pytest.raises(ValueError, match="settled already"):
        settle(state, message)


async def test_a_message_of_another_consumer_settles_nothing(state):
    other = QueueConsumerState(pb.Join(queue="other"), 3)
    connect(state, 1)
    connect(other, 1)
    own = state.take()
    with pytest.raises(ValueError, match="another consumer"):
        settle(state, other.take())
    assert not state.has_requests_due and not settle(state, own).done()


def test_a_stop_waits_for_the_messages_on_their_way(state):
    connect(state)
    state.is_stopped = True
    assert state.take_requests(0) == [pb.ReceiveRequest(credit=0)] and not state.is_drained
    state.on_response(pb.ReceiveResponse(credit=0, deliveries=[{"first_id": 1, "records": [{}]}]))
    assert not state.is_drained and state.take() and state.is_drained


def test_no_message_is_taken_before_the_program_asks(state):
    state.is_wanted = False
    assert connect(state) == 0
