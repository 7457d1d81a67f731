import pytest

from odradek.client.cli.output.queue_views import queue_data, queue_text, queues_table
from odradek.client.queue_descriptions import queue_of
from odradek.v1 import queue_service_pb2 as pb


def test_what_the_node_does_not_say_is_not_shown_as_zero_or_none():
    silent = {"topic": "t", "partition": 1, "error": {"reason": "LEADER_NOT_AVAILABLE"}}
    queue = queue_of(pb.Queue(name="q", topics=[{"topic": "t"}], partitions=[silent]))
    data, text = queue_data(queue), queue_text(queue)
    assert data["max_deliveries"] is data["topics"][0]["bindings"] is data["partitions"][0]["ready"] is None
    assert "lacks DescribeConfigs" in text and "dropped" not in text and "all messages" not in text
    assert text.splitlines()[-1].split() == ["t", "1", *"------"]


@pytest.mark.parametrize(
    "partition",
    [
        {"partition": -1, "error": {"reason": "TOPIC_AUTHORIZATION_FAILED"}},
        {"topic": "t", "error": {"reason": "LEADER_NOT_AVAILABLE"}},
    ],
    ids=["hidden topic", "no leader"],
)
def test_a_queue_that_cannot_be_counted_has_no_totals(partition):
    queue = queue_of(pb.Queue(name="q", partitions=[partition]))
    assert queue_data(queue)["ready"] is queues_table([queue]).rows[0]["ready"] is None
    assert "0 ready" not in queue_text(queue)


def test_the_text_of_clients_does_not_reach_the_terminal():
    odd = "\x1b[2J\n"
    message = pb.Queue(
        name=odd,
        max_deliveries=1,
        topics=[{"topic": "t", "bindings": [odd]}],
        counts={"dead_pending": 1},
        partitions=[{"topic": "t", "dead_letter_error": odd}],
        workers=[{"member_id": odd, "client_id": odd}],
    )
    text = queue_text(queue_of(message))
    assert text.count(r"\x1b[2J\n") == 5 and "\x1b" not in text
