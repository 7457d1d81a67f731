"""The subjects of RabbitMQ's seven tutorials, with pika and its defaults."""

import contextlib
import itertools
import uuid

import pika
import pytest
from tests.support.processes.count import PROCESSES
from tests.support.waiting import wait_until


@pytest.fixture
def connect(amqp_url):
    """Returns a channel on a new connection, as each program of a tutorial has."""
    connections = []

    def channel():
        connections.append(pika.BlockingConnection(pika.URLParameters(amqp_url)))
        return connections[-1].channel()

    yield channel
    for connection in connections:
        with contextlib.suppress(pika.exceptions.ConnectionWrongStateError):
            connection.close()


class Inbox:
    """A consumer that keeps what it gets."""

    def __init__(self, channel, queue, auto_ack=True):
        self.channel, self.queue, self.deliveries = channel, queue, []
        channel.basic_consume(queue, lambda _, *delivery: self.deliveries.append(delivery), auto_ack=auto_ack)

    def take(self):
        """The method, the properties and the body of the next delivery."""

        def arrived():
            self.channel.connection.process_data_events()
            return bool(self.deliveries)

        wait_until(arrived, what=f"a message from {self.queue}")
        return self.deliveries.pop(0)

    def bodies_until_end(self, sender):
        """All that `sender` has sent here. One channel's messages stay in order, so a last one marks the end."""
        sender.basic_publish("", self.queue, "end")
        return list(iter(lambda: self.take()[2].decode(), "end"))


def subscribe(channel, exchange, kind, *keys):
    channel.exchange_declare(exchange, kind)
    queue = channel.queue_declare("", exclusive=True).method.queue
    for key in keys:
        channel.queue_bind(queue, exchange, key)
    return Inbox(channel, queue)


@pytest.mark.parametrize("arguments", [None, {"x-queue-type": "quorum"}], ids=["classic", "quorum"])
def test_hello_a_message_waits_for_a_later_receiver(connect, arguments):
    sender, receiver = connect(), connect()
    sender.queue_declare("hello", durable=True, arguments=arguments)
    sender.basic_publish("", "hello", "Dobrý den")
    sender.connection.close()

    receiver.queue_declare("hello", durable=True, arguments=arguments)
    method, _, body = Inbox(receiver, "hello").take()
    assert (body.decode(), method.exchange, method.routing_key) == ("Dobrý den", "", "hello")
    assert (method.delivery_tag, method.redelivered) == (1, False)


def test_work_queues_spare_a_busy_worker_and_give_its_task_to_another_when_it_leaves(connect):
    def worker():
        channel = connect()
        channel.basic_qos(prefetch_count=1)
        return Inbox(channel, "tasks", auto_ack=False)

    sender = connect()
    sender.queue_declare("tasks", durable=True)
    busy = worker()
    persistent = pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent)
    for number in range(10):
        sender.basic_publish("", "tasks", str(number), persistent)
    assert busy.take()[2] == b"0"

    quick = worker()
    for number in range(1, 10):
        method, properties, body = quick.take()
        assert (int(body), method.redelivered, properties.delivery_mode) == (number, False, 2)
        quick.channel.basic_ack(method.delivery_tag)

    busy.channel.connection.close()
    method, _, body = quick.take()
    assert (body, method.redelivered) == (b"0", True)


def test_work_queues_without_a_prefetch_limit_give_tasks_to_workers_in_turn(connect):
    sender = connect()
    sender.queue_declare("tasks", durable=True)
    workers = [Inbox(connect(), "tasks") for _ in range(2)]
    for number in range(10):
        sender.basic_publish("", "tasks", str(number))
    shares = [[int(worker.take()[2]) for _ in range(5)] for worker in workers]
    assert sorted(shares[0] + shares[1]) == list(range(10))
    if PROCESSES == 1:  # workers at different processes get as many, but in runs
        assert sorted(shares) == [[0, 2, 4, 6, 8], [1, 3, 5, 7, 9]]


def test_publish_subscribe_gives_each_subscriber_what_is_sent_while_it_is_there(connect):
    sender = connect()
    sender.confirm_delivery()  # so that a message is routed before the next subscriber binds
    sender.exchange_declare("logs", "fanout")
    sender.basic_publish("logs", "", "to nobody")
    early = subscribe(connect(), "logs", "fanout", None)
    sender.basic_publish("logs", "", "to one")
    late = subscribe(connect(), "logs", "fanout", None)
    sender.basic_publish("logs", "ignored", "to both")
    assert early.bodies_until_end(sender) == ["to one", "to both"]
    assert late.bodies_until_end(sender) == ["to both"]

    def is_gone():
        with pytest.raises(pika.exceptions.ChannelClosedByBroker) as refused:
            sender.connection.channel().queue_declare(early.queue, passive=True)
        return refused.value.reply_code == 404  # 405 while its owner is there

    assert not is_gone()
    early.channel.connection.close()
    wait_until(is_gone)


def test_routing_delivers_by_equal_keys(connect):
    pager = subscribe(connect(), "levels", "direct", "error")
    screen = subscribe(connect(), "levels", "direct", "info", "warning", "error")
    sender = connect()
    for level in ("debug", "info", "error", "warning", "error.disk"):
        sender.basic_publish("levels", level, level)
    assert pager.bodies_until_end(sender) == ["error"]
    assert screen.bodies_until_end(sender) == ["info", "error", "warning"]


def test_topics_deliver_by_patterns_and_once_to_each_queue(connect):
    keys = ["disk.full", "disk", "disk.sda.full", "net.full", "net.down", ""]
    expected = {
        ("#",): keys,
        ("disk.*",): ["disk.full"],
        ("disk.#", "*.full"): ["disk.full", "disk", "disk.sda.full", "net.full"],
    }
    inboxes = {patterns: subscribe(connect(), "events", "topic", *patterns) for patterns in expected}
    sender = connect()
    for key in keys:
        sender.basic_publish("events", key, key)
    assert {patterns: inbox.bodies_until_end(sender) for patterns, inbox in inboxes.items()} == expected


def test_rpc_answers_each_client_on_its_own_queue(connect):
    server = connect()
    server.queue_declare("square", durable=True)
    server.basic_qos(prefetch_count=1)
    requests = Inbox(server, "square", auto_ack=False)

    calls = []
    for number in (3, 12):
        client = connect()
        replies = Inbox(client, client.queue_declare("", exclusive=True).method.queue)
        asked = pika.BasicProperties(reply_to=replies.queue, correlation_id=str(uuid.uuid4()))
        client.basic_publish("", "square", str(number), asked)
        calls.append((replies, asked.correlation_id, number**2))

    for _ in calls:
        method, asked, body = requests.take()
        answered = pika.BasicProperties(correlation_id=asked.correlation_id)
        server.basic_publish("", asked.reply_to, str(int(body) ** 2), answered)
        server.basic_ack(method.delivery_tag)

    for replies, correlation_id, square in calls:
        _, answered, body = replies.take()
        assert (answered.correlation_id, int(body)) == (correlation_id, square)


def test_publisher_confirms_one_at_a_time(connect):
    sender = connect()
    sender.queue_declare("orders", durable=True)
    sender.confirm_delivery()
    for number in range(5):
        sender.basic_publish("", "orders", str(number), mandatory=True)
    assert connect().queue_declare("orders", passive=True).method.message_count == 5
    with pytest.raises(pika.exceptions.UnroutableError) as returned:
        sender.basic_publish("", "no-such-queue", "lost", mandatory=True)
    assert [(one.method.reply_code, one.body) for one in returned.value.messages] == [(312, b"lost")]


def test_publisher_confirms_of_many_messages_in_flight_cover_each_once(connect, amqp_url):
    receiver = connect()
    receiver.queue_declare("orders", durable=True)
    count = 1000
    unconfirmed, wrong = set(range(1, count + 1)), []

    def confirmed(frame):
        tag = frame.method.delivery_tag
        if not isinstance(frame.method, pika.spec.Basic.Ack) or tag not in unconfirmed:
            wrong.append(frame.method)
        unconfirmed.difference_update(range(1, tag + 1) if frame.method.multiple else [tag])

    with pika.Connection(pika.URLParameters(amqp_url)) as connection:
        sender = connection.channel()
        sender.confirm_delivery(confirmed)
        for number in range(count):
            sender.basic_publish("", "orders", str(number))
        wait_until(lambda: not unconfirmed)
    assert wrong == []
    deliveries = receiver.consume("orders", auto_ack=True, inactivity_timeout=30)
    assert [int(body) for _, _, body in itertools.islice(deliveries, count)] == list(range(count))
