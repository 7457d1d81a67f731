"""What is asked, of whom, and how answers are read."""

import pytest
from tests.support.jepsen_fakes import FakeCluster

from odradek.jepsen.nemesis.administration import Administration, Voter
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.raft import (
    AddRaftVoterRequest,
    AddRaftVoterResponse,
    DescribeQuorumResponse,
)
from odradek.proto.kafka.messages.reassignment import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
)

DIRECTORY = b"d" * 16


class Answers:
    """Gives the same answer always, or fails at some addresses. Remembers what it was asked."""

    def __init__(self, answer, silent=()):
        self._answer = answer
        self._silent = silent
        self.asked = []

    def __call__(self, namespace, address, message, version, expected, timeout_s, ca):
        self.asked.append((namespace, message))
        if namespace in self._silent:
            raise TimeoutError("silent")
        assert isinstance(self._answer, expected) and address[1] == 9092
        return self._answer


@pytest.fixture
def asking(monkeypatch):
    def administration(answers):
        monkeypatch.setattr("odradek.jepsen.db.requests.ask", answers)
        return Administration(FakeCluster(leads=2))

    return administration


def quorum_answer(*voters):
    states = [
        DescribeQuorumResponse.ReplicaState(replica_id=node, replica_directory_id=DIRECTORY)
        for node in (1, 2, 3)
    ]
    part = DescribeQuorumResponse.PartitionData(
        leader_id=2,
        current_voters=[state for state in states if state.replica_id in voters],
        observers=[state for state in states if state.replica_id not in voters],
    )
    topic = DescribeQuorumResponse.TopicData(topic_name="__cluster_metadata", partitions=[part])
    return DescribeQuorumResponse(topics=[topic])


def test_the_controller_is_asked_first_and_then_the_others(asking):
    answers = Answers(quorum_answer(1, 2, 3), silent=("n2",))
    asking(answers).quorum()
    assert [namespace for namespace, _ in answers.asked] == ["n2", "n1"]


def test_nobody_answers(asking):
    with pytest.raises(ConnectionError, match="node 3: silent"):
        asking(Answers(quorum_answer(), silent=("n1", "n2", "n3"))).quorum()
    cluster = FakeCluster()
    for node in cluster.nodes.values():
        node.pid = None
    with pytest.raises(ConnectionError, match="none runs"):
        Administration(cluster).quorum()


def test_the_quorum_is_read(asking):
    quorum = asking(Answers(quorum_answer(1, 2))).quorum()
    assert quorum is not None and quorum.leader == 2
    assert quorum.voter(1) == Voter(1, DIRECTORY) and quorum.voter(3) is None
    assert quorum.observer(3) == Voter(3, DIRECTORY) and quorum.observer(1) is None
    assert asking(Answers(DescribeQuorumResponse(error_code=41))).quorum() is None


def test_a_voter_is_added_with_its_controller_listener(asking):
    answers = Answers(AddRaftVoterResponse(error_code=0))
    assert asking(answers).add_voter(Voter(3, DIRECTORY)) is ErrorCode.NONE
    (_, message) = answers.asked[0]
    assert isinstance(message, AddRaftVoterRequest)
    assert (message.voter_id, message.voter_directory_id) == (3, DIRECTORY)
    assert (message.listeners[0].host, message.listeners[0].port) == ("10.77.0.13", 9094)


def test_a_reassignment_groups_keys_by_topic(asking):
    Response = AlterPartitionReassignmentsResponse
    part = Response.ReassignablePartitionResponse(partition_index=1, error_code=85)
    topic = Response.ReassignableTopicResponse(name="t", partitions=[part])
    answers = Answers(Response(responses=[topic]))
    told = asking(answers).reassign({"t/0": [1, 2], "u/0": [2, 1], "t/1": None})
    assert told == {"t/1": ErrorCode.NO_REASSIGNMENT_IN_PROGRESS}
    (_, message) = answers.asked[0]
    assert isinstance(message, AlterPartitionReassignmentsRequest)
    assert {topic.name: len(topic.partitions) for topic in message.topics} == {"t": 2, "u": 1}
    refused = asking(Answers(Response(error_code=41))).reassign({"t/0": [1]})
    assert refused == {"t/0": ErrorCode.NOT_CONTROLLER}
