"""What the answers of nodes that contradict each other say of a cluster, and requests to a node of few words."""

import contextlib
import socket
import struct
import threading

import pytest
from tests.support.clients.kafka_stream import encode_response_frame

from odradek.jepsen.db import requests
from odradek.jepsen.db.requests import Seen
from odradek.proto.kafka.messages.metadata import MetadataResponse
from odradek.proto.kafka.messages.raft import DescribeQuorumResponse

OLD, NEW = Seen(1, 4, (1, 2, 3), (1, 2, 3)), Seen(2, 5, (1, 2, 3), (2, 3))


def _quorum(epoch, leader, error=0):
    part = DescribeQuorumResponse.PartitionData(leader_id=leader, leader_epoch=epoch)
    topic = DescribeQuorumResponse.TopicData(topic_name="__cluster_metadata", partitions=[part])
    return DescribeQuorumResponse(error_code=error, topics=[topic])


def test_a_leader_of_an_older_epoch_is_not_believed():
    assert requests.newest([OLD, NEW]) == requests.newest([NEW, OLD]) == NEW
    assert requests.newest([]) is None


def test_who_knows_a_leader_of_an_epoch_is_believed_before_who_knows_none():
    nobody = NEW._replace(leader=-1)
    assert requests.newest([NEW, nobody]) == requests.newest([nobody, NEW]) == NEW


def test_the_controller_is_that_of_the_highest_epoch():
    assert requests.quorum_leader([_quorum(3, 1), _quorum(4, 2), _quorum(3, 3)]) == 2


def test_answers_with_errors_or_without_a_leader_name_no_controller():
    assert requests.quorum_leader([_quorum(9, 1, error=6), _quorum(8, -1)]) is None
    assert requests.quorum_leader([_quorum(9, 1, error=6), _quorum(2, 3)]) == 3
    assert requests.quorum_leader([]) is None


@contextlib.contextmanager
def _node(answer):
    """Somebody who takes one connection, hears one request, and sends these bytes."""
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve():
            connection, _ = listener.accept()
            with connection:
                (size,) = struct.unpack(">i", connection.recv(4, socket.MSG_WAITALL))
                connection.recv(size, socket.MSG_WAITALL)
                connection.sendall(answer)

        thread = threading.Thread(target=serve)
        thread.start()
        yield listener.getsockname()
        thread.join()


@pytest.fixture(autouse=True)
def _no_namespace(monkeypatch):
    monkeypatch.setattr(requests, "sockets_in", lambda _: contextlib.nullcontext())


def _ask(address):
    return requests.ask("odk-t-n1", address, requests.metadata_request(["q"]), 7, MetadataResponse, 10)


def _answer(correlation_id=1):
    message = MetadataResponse(cluster_id="c", controller_id=2)
    return b"".join(encode_response_frame(correlation_id, 3, 7, message))


def test_a_request_has_its_answer():
    with _node(_answer()) as address:
        assert _ask(address).cluster_id == "c"


@pytest.mark.parametrize(
    "answer",
    [
        b"",
        _answer()[:-1],
        _answer(correlation_id=2),
        struct.pack(">i", -1),
        struct.pack(">i", 1 << 30),
        struct.pack(">iii", 8, 1, 0),
    ],
)
def test_what_is_no_answer_is_an_error_of_the_connection(answer):
    with _node(answer) as address, pytest.raises(ConnectionError):
        _ask(address)


def test_topics_are_asked_for_and_not_created():
    asked = requests.metadata_request(["q"])
    assert not asked.allow_auto_topic_creation
    assert requests.metadata_request([]).topics == []
