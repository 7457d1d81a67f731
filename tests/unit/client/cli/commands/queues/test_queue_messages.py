import pytest
from tests.support.waiting import wait_until

from odradek.client.cli import exits
from odradek.client.sync import Admin, Producer, QueueConsumer
from odradek.testing import BrokerThread


def test_single_messages_are_cancelled_redriven_and_dropped(odradek, server):
    def change(verb, *ids):
        return odradek("queue", verb, "single", *ids)

    with Admin(server) as admin, Producer(server) as producer:
        admin.create_queue("single", partition_count=1)
        ids = [producer.publish("single", b"v", delay=delay).message_id for delay in (None, None, None, 3600)]
        assert [one.message_id for one in admin.peek_queue("single", "delayed")] == ids[3:] == ["single/0@3"]
        assert change("cancel", ids[3]).out == "single/0@3: cancelled\n"
        with QueueConsumer(server, "single", credit=3) as consumer:
            held = [next(consumer) for _ in range(3)]
            assert "in progress" in change("cancel", ids[0]).err
            for message in held:
                consumer.reject(message)
        wait_until(lambda: admin.describe_queue("single").counts.dead == 3, 30)
        assert change("redrive", ids[1]).out == "single/0@1: sent back\n"
        assert change("drop", ids[2]).out == "single/0@2: dropped\n"
        for verb, message_id, code, words in (
            ("cancel", ids[3], exits.NOT_FOUND, "does not wait"),
            ("cancel", ids[0], exits.NOT_FOUND, "does not wait"),
            ("cancel", "single/0@4", exits.NOT_FOUND, "no such offset"),
            ("cancel", "single/1@0", exits.NOT_FOUND, "no such topic or partition"),
            ("drop", "dlq.single/0@0", exits.NOT_FOUND, "no such topic or partition"),
            ("redrive", ids[2], exits.NOT_FOUND, "no dead letter"),
            ("redrive", "", exits.USAGE, "TOPIC/PARTITION@OFFSET"),
        ):
            refused = change(verb, message_id)
            assert refused.code == code and words in refused.err, refused
        counts = admin.describe_queue("single").counts
        assert (counts.ready, counts.delayed, counts.dead) == (1, 0, 1)


@pytest.mark.ci
def test_a_damaged_batch_that_stops_a_queue_is_reported(odradek, tmp_path):
    with BrokerThread(data=tmp_path, grpc=True) as broker, broker.producer() as producer:
        odradek("queue", "create", "q", "-p1", "--topic-config=retention.ms=1000", "-s", broker.grpc_servers)
        for value in b"damaged", b"later":
            producer.publish("q", value)
    (segment,) = tmp_path.rglob("q-0/*.log")
    segment.write_bytes(segment.read_bytes().replace(b"damaged", b"DAMAGED"))
    with BrokerThread(data=tmp_path, grpc=True) as broker, Admin(broker.grpc_servers) as admin:
        for command in ("queue", "describe", "q"), ("doctor", "--watch", "0"):
            assert "damaged at offset 0" in odradek(*command, "-s", broker.grpc_servers).out
        broker.advance_clock(15 * 86_400)
        assert admin.describe_queue("q").counts.held_bytes
        odradek("topic", "trim-prefix", "q", "-o", "1", "-s", broker.grpc_servers)
        wait_until(lambda: admin.describe_queue("q").counts.ready == 1)
        assert "damaged" not in odradek("queue", "describe", "q", "-s", broker.grpc_servers).out


@pytest.mark.ci
def test_peek_says_which_dead_message_lost_its_worker(odradek, server):
    odradek("queue", "create", "m-hint", "--max-deliveries", "1")
    for key in "ab":
        odradek("produce", "m-hint", "-k", key, "--tombstone")
    with QueueConsumer(server, "m-hint") as consumer:
        consumer.release(consumer.receive())
        consumer.receive()
    wait_until(lambda: odradek("queue", "peek", "m-hint", "--dead").out.count("the threshold.") == 2)
    out = odradek("queue", "peek", "m-hint", "--dead").out
    assert sorted("worker crashed" in line for line in out.splitlines()[1:]) == [False, True]
