"""What one node promises beyond RabbitMQ's replies: durability, disk, delays, and the way to Kafka's side."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic
from tests.support.clients.amqp_wire import Refused, connect, content_frames, method_frame
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

from odradek.client.sync import Admin


@pytest.fixture
def client(amqp_node, amqp_url):
    with connect(HOST, amqp_node.amqp_port, (1, 2), virtual_host=amqp_url.rpartition("/")[2]) as connection:
        yield connection


@pytest.fixture
def node(start_amqp_node):
    grpc = f"{HOST}:{free_port()}"
    started = start_amqp_node({"odradek.grpc.listener": grpc})
    started.grpc = grpc
    return started


def publish_confirmed(client, queue, bodies, **properties):
    client.call(2, "Confirm.Select")
    for body in bodies:
        client.publish(2, "", queue, body, **properties)
    while client.expect(2, "Basic.Ack")["delivery_tag"] < len(bodies):
        pass
    client.call(2, "Channel.Close", reply_code=200, class_id=0, method_id=0)
    client.call(2, "Channel.Open")


def ready(client, queue):
    return client.call(1, "Queue.Declare", queue=queue, passive=True)["message_count"]


def get(client, queue, no_ack=True):
    return client.call(1, "Basic.Get", queue=queue, no_ack=no_ack)


@pytest.mark.ci
def test_after_kill_9_unacknowledged_messages_come_at_once_in_order_and_marked(node):
    with connect(HOST, node.amqp_port, (1, 2)) as client:
        client.call(1, "Queue.Declare", queue="work")
        client.call(1, "Queue.Bind", queue="work", exchange="amq.fanout")
        client.call(1, "Queue.Declare", queue="mine", exclusive=True)
        publish_confirmed(client, "work", [b"0", b"1", b"2", b"3"])
        client.call(1, "Tx.Select")
        tags = [get(client, "work", no_ack=False)["delivery_tag"] for _ in range(3)]
        client.send(1, "Basic.Ack", delivery_tag=tags[1])
        client.call(1, "Tx.Commit")
        node.kill()
    node.start()
    with connect(HOST, node.amqp_port) as client:
        client.publish(1, "amq.fanout", "", b"4")
        again = [get(client, "work") for _ in range(5)]
        assert [one.body for one in again] == [b"0", b"2", b"3", b"4", None]
        assert again[0]["redelivered"] and again[1]["redelivered"]
    with Admin(node.grpc) as admin:
        wait_until(lambda: [one.group_id for one in admin.list_groups()] == ["amqp.work"])
        assert [one.name for one in admin.list_topics()] == ["amqp.work"]


def test_what_a_client_sends_just_before_it_exits_is_stored(amqp_node, client, amqp_url):
    client.call(1, "Queue.Declare", queue="q")
    with connect(HOST, amqp_node.amqp_port, virtual_host=amqp_url.rpartition("/")[2]) as hasty:
        declare = method_frame(1, "Queue.Declare", queue="other", nowait=True)
        publish = method_frame(1, "Basic.Publish", routing_key="q") + content_frames(1, bytes(2000))
        hasty.socket.sendall(declare + publish * 5000)
    wait_until(lambda: ready(client, "q") == 5000)


def test_each_of_256_priorities_counts(client):
    client.call(1, "Queue.Declare", queue="q", arguments={"x-max-priority": 255})
    for priority in sorted(range(256), key=lambda one: one * 101 % 256):
        client.publish(1, "", "q", bytes([priority]), priority=priority)
    assert ready(client, "q") == 256
    client.call(1, "Basic.Qos", prefetch_count=10)
    client.call(1, "Basic.Consume", queue="q")
    for priority in reversed(range(256)):
        one = client.expect(1, "Basic.Deliver")
        assert one.body[0] == priority
        client.send(1, "Basic.Ack", delivery_tag=one["delivery_tag"])


def test_a_quorum_queue_has_two_priorities(client):
    client.call(1, "Queue.Declare", queue="q", arguments={"x-queue-type": "quorum"})
    for priority in 0, 4, 5, 9:
        client.publish(1, "", "q", bytes([priority]), priority=priority)
    assert ready(client, "q") == 4
    client.call(1, "Basic.Consume", queue="q")
    assert [client.expect(1, "Basic.Deliver").body[0] for _ in range(4)] == [5, 9, 0, 4]


def test_a_deletion_is_answered_before_the_channel_s_consumer_is_cancelled(client):
    client.call(1, "Queue.Declare", queue="q")
    client.call(1, "Basic.Consume", queue="q")
    client.send(1, "Queue.Delete", queue="q")
    assert [client.read().name, client.read().name] == ["Queue.DeleteOk", "Basic.Cancel"]


def test_a_client_that_writes_on_behind_its_close_gets_no_reset(client):
    client.call(0, "Connection.Close", reply_code=200, class_id=0, method_id=0)
    client.publish(1, "", "q")
    assert not client.has_input(0.1)


def test_a_channel_that_is_closed_behind_an_error_of_its_connection_returns_its_messages(amqp_node):
    with connect(HOST, amqp_node.amqp_port, virtual_host="crossed") as client:
        client.call(1, "Queue.Declare", queue="q")
        client.publish(1, "", "q", b"x")
        get(client, "q", no_ack=False)
        slow, wrong = (
            method_frame(1, "Queue.Declare", queue="r"),
            method_frame(1, "Basic.Qos", prefetch_size=1),
        )
        client.socket.sendall(
            slow + wrong + method_frame(1, "Channel.Close", reply_code=200, class_id=0, method_id=0)
        )
        client.expect(0, "Connection.Close")
    with connect(HOST, amqp_node.amqp_port, virtual_host="crossed") as client:
        wait_until(lambda: ready(client, "q") == 1, 10)


def test_consumers_that_share_a_prefetch_count_take_turns(client):
    for queue in "ab":
        client.call(1, "Queue.Declare", queue=queue)
        publish_confirmed(client, queue, [queue.encode()] * 20)
    client.call(1, "Basic.Qos", prefetch_count=1, global_=True)
    for queue in "ab":
        client.call(1, "Basic.Consume", queue=queue)
    bodies = b""
    while len(bodies) < 12:
        one = client.expect(1, "Basic.Deliver")
        assert not (one["redelivered"] or client.has_input(0.01))
        bodies += one.body
        client.send(1, "Basic.Ack", delivery_tag=one["delivery_tag"])
    assert bodies.count(b"a") >= 4 and bodies.count(b"b") >= 4, bodies


def test_two_consumers_of_one_channel_get_a_burst_in_turns_and_in_order(client):
    client.call(1, "Queue.Declare", queue="a")
    for tag in "xy":
        client.call(1, "Basic.Consume", queue="a", consumer_tag=tag)
    client.call(2, "Tx.Select")
    for number in range(10):
        client.publish(2, "", "a", b"%d" % number)
    client.call(2, "Tx.Commit")
    got = [client.expect(1, "Basic.Deliver") for _ in range(10)]
    assert b"".join(one.body for one in got) == b"0123456789"
    assert "".join(one["consumer_tag"] for one in got) in ("xy" * 5, "yx" * 5)


@pytest.mark.ci
def test_a_queue_that_an_older_copy_of_the_metadata_lacks_keeps_its_log(node, tmp_path):
    """The queue is durable, which counts for more than its auto-delete flag."""
    data = node.folder / "data"

    def declare(queue):
        with connect(HOST, node.amqp_port, (1, 2)) as client:
            client.call(1, "Queue.Declare", queue=queue, durable=True, auto_delete=True)
            publish_confirmed(client, queue, [b"x"])
        node.stop()

    declare("old")
    shutil.copytree(data / "raft", tmp_path / "copy")
    node.start()
    declare("new")
    shutil.rmtree(data / "raft")
    shutil.copytree(tmp_path / "copy", data / "raft")
    node.start()
    declare("old")
    assert any(data.rglob("amqp.new-0"))


def test_a_dead_letter_that_a_client_publishes_again_is_in_no_cycle(client):
    for queue, to in ("work", "dead"), ("wait", "work"):
        dead_letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": to, "x-message-ttl": 1}
        client.call(1, "Queue.Declare", queue=queue, arguments=dead_letters)
    client.call(1, "Queue.Declare", queue="dead")
    client.call(1, "Basic.Consume", queue="dead", no_ack=True)
    client.publish(1, "", "work")
    client.publish(1, "", "wait", **client.expect(1, "Basic.Deliver").properties)
    deaths = client.expect(1, "Basic.Deliver").properties["headers"]["x-death"]
    assert [(one["queue"], one["count"]) for one in deaths] == [("work", 2), ("wait", 1)]


def test_a_full_queue_takes_dead_letters(client):
    client.call(
        1, "Queue.Declare", queue="dead", arguments={"x-max-length": 1, "x-overflow": "reject-publish"}
    )
    dead_letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
    client.call(1, "Queue.Declare", queue="work", arguments=dead_letters | {"x-max-length": 0})
    publish_confirmed(client, "work", [b"1", b"2"])
    wait_until(lambda: ready(client, "dead") == 2)


def test_a_client_that_connects_again_gets_its_auto_delete_queue_anew(amqp_node):
    for _ in range(10):
        with connect(HOST, amqp_node.amqp_port, virtual_host="again") as client:
            client.call(1, "Queue.Declare", queue="q", auto_delete=True)
            client.call(1, "Basic.Consume", queue="q")
            client.publish(1, "", "q", b"x")
            assert client.expect(1, "Basic.Deliver").body == b"x"


def test_a_channel_can_be_opened_again_behind_many_frames_of_the_one_that_failed(client):
    lost = method_frame(1, "Basic.Publish", exchange="missing") + content_frames(1, b"x")
    client.socket.sendall(lost * 1000)
    with pytest.raises(Refused, match="no exchange"):
        client.expect(1, "Basic.Ack")
    client.call(1, "Channel.Open")


def test_a_dead_letter_that_cannot_be_written_and_a_deleted_topic_hold_up_no_others(amqp_node, client):
    admin = AdminClient({"bootstrap.servers": amqp_node.bootstrap})
    admin.create_topics([NewTopic("small", 1, config={"max.message.bytes": "5000"})])["small"].result()
    client.call(
        1,
        "Queue.Declare",
        queue="work",
        arguments={"x-dead-letter-exchange": "amq.fanout", "x-message-ttl": 1},
    )
    for queue, arguments in ("to-kafka", {"x-odradek-topic": "small"}), ("dead", {}):
        client.call(1, "Queue.Declare", queue=queue, arguments=arguments)
        client.call(1, "Queue.Bind", queue=queue, exchange="amq.fanout")
    client.call(1, "Basic.Consume", queue="dead", no_ack=True)
    for body in bytes(10_000), b"small":
        client.publish(1, "", "work", body)
    assert [client.expect(1, "Basic.Deliver").body for _ in range(2)] == [bytes(10_000), b"small"]
    admin.delete_topics(["small"])["small"].result()
    client.publish(1, "", "work", b"next")
    assert client.expect(1, "Basic.Deliver").body == b"next"


@pytest.mark.parametrize(
    "arguments",
    [
        {"x-queue-type": "stream"},
        {"x-odradek-topik": "a"},
    ],
)
def test_what_is_not_served_is_refused_by_name(client, arguments):
    with pytest.raises(Refused, match=next(iter(arguments))) as refused:
        client.call(1, "Queue.Declare", queue="q", arguments=arguments)
    assert refused.value.code == 406


def test_a_declaration_and_a_deletion_never_hit_a_kafka_topic(amqp_node):
    admin = AdminClient({"bootstrap.servers": amqp_node.bootstrap})
    admin.create_topics([NewTopic("amqp.of-kafka", 1)])["amqp.of-kafka"].result()
    with connect(HOST, amqp_node.amqp_port, (1, 2)) as client:
        with pytest.raises(Refused, match="no AMQP queue"):
            client.call(2, "Queue.Declare", queue="of-kafka")
        client.call(1, "Queue.Delete", queue="of-kafka")
    assert "amqp.of-kafka" in admin.list_topics(timeout=10).topics


def test_deleting_its_topic_deletes_a_queue_with_its_bindings_and_consumers(amqp_node):
    admin = AdminClient({"bootstrap.servers": amqp_node.bootstrap})
    with connect(HOST, amqp_node.amqp_port, virtual_host="by-kafka") as client:
        client.call(1, "Queue.Declare", queue="q")
        client.call(1, "Queue.Bind", queue="q", exchange="amq.fanout")
        client.call(1, "Basic.Consume", queue="q")
        with pytest.raises(KafkaException, match="has one partition"):
            admin.create_partitions([NewPartitions("amqp-by-kafka.q", 2)])["amqp-by-kafka.q"].result()
        admin.delete_topics(["amqp-by-kafka.q"])["amqp-by-kafka.q"].result()
        client.expect(1, "Basic.Cancel")
        client.call(1, "Queue.Declare", queue="q", durable=True)
        client.publish(1, "amq.fanout", "", mandatory=True)
        client.expect(1, "Basic.Return")


def test_an_exchange_feeds_a_kafka_topic(amqp_node, client):
    cluster = {"bootstrap.servers": amqp_node.bootstrap}
    admin = AdminClient(cluster)
    admin.create_topics([NewTopic("events", 3)])["events"].result()
    client.call(1, "Queue.Declare", queue="to-kafka", arguments={"x-odradek-topic": "events"})
    client.call(1, "Queue.Bind", queue="to-kafka", exchange="amq.topic", routing_key="order.#")
    client.publish(1, "amq.topic", "user.new", b"no")
    client.publish(1, "amq.topic", "order.paid", b"yes", headers={"n": 7, "odradek.x": "y"})
    client.call(1, "Queue.Delete", queue="to-kafka")
    with pytest.raises(Refused, match=r"max\.message\.bytes"):
        client.call(2, "Queue.Declare", queue="again", arguments={"x-odradek-topic": "events"})
        client.publish(2, "", "again", bytes(2_000_000))
        client.expect(2, "Basic.Ack")
    with Consumer(
        cluster | {"group.id": "g", "group.protocol": "consumer", "auto.offset.reset": "earliest"}
    ) as c:
        c.subscribe(["events"])
        record = c.poll(20)
        assert (record.key(), record.value(), dict(record.headers())["n"]) == (b"order.paid", b"yes", b"7")
        assert c.poll(0.1) is None


@pytest.mark.ci
def test_an_amqp_consumer_works_on_a_queue_of_the_command(node):
    def odradek(*arguments):
        command = [Path(sys.executable).parent / "odradek", *arguments, "-s", node.grpc]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout

    odradek("queue", "create", "mails", "-p", "3", "--max-deliveries", "2")
    producer = Producer({"bootstrap.servers": node.bootstrap, "compression.type": "zstd"})
    for number in range(30):
        forged = ("amqp.properties", b"\xff\xfc")
        producer.produce(
            "mails", b"%d" % number, key=b"k", partition=number % 3, headers=[("a", b"b"), forged]
        )
    assert producer.flush(10) == 0
    admin = AdminClient({"bootstrap.servers": node.bootstrap})
    assert "POLICY_VIOLATION" in str(admin.delete_consumer_groups(["mails"])["mails"].exception())
    with connect(HOST, node.amqp_port) as client:
        declared = client.call(1, "Queue.Declare", queue="m", arguments={"x-odradek-queue": "mails"})
        assert declared["message_count"] == 30
        client.publish(1, "", "m", b"30")
        client.call(1, "Basic.Qos", prefetch_count=4)
        client.call(1, "Basic.Consume", queue="m")
        got = {}
        for _ in range(32):
            one = client.expect(1, "Basic.Deliver")
            got.setdefault(int(one.body), []).append(one.properties.get("headers"))
            answer = {"requeue": True} if one.body == b"7" else {}
            client.send(
                1, "Basic.Nack" if answer else "Basic.Ack", delivery_tag=one["delivery_tag"], **answer
            )
        client.close()
    assert sorted(got) == list(range(31)) and got[7] == [{"a": "b", "x-odradek-key": "k"}] * 2
    wait_until(
        lambda: (
            "0 ready, 0 in progress, 0 backing off, 0 delayed, 1 dead"
            in odradek("queue", "describe", "mails")
        )
    )
