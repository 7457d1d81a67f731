"""Loads on the Python client. Each takes a side and a size, checks the outcome, and returns seconds."""

import pika
from tests.bench.amqp import amqp_ports
from tests.bench.interfaces import contents
from tests.bench.interfaces.side import expect_same
from tests.support.clients.many_consumers import open_channel
from tests.support.processes.servers import HOST
from tests.support.waiting import wait_until

from odradek.client.sync import Admin

CREDIT = 100
_PUBLISHES = 200
PERSISTENT = pika.BasicProperties(delivery_mode=2)


def _read(side, program, count, expected):
    topic = side.topic_with(contents.records(count))
    cpu_s, found = side.call(program, topic=topic, count=count)
    expect_same(found, expected)
    with Admin(side.grpc_address) as admin:
        committed = sum(one.offset for one in admin.list_group_offsets(topic))
    assert committed == count, f"the group has committed {committed} of {count} records"
    return cpu_s


def loop(side, count):
    return _read(side, "loop", count, contents.values(count))


def loop_json(side, count):
    return _read(side, "loop_json", count, range(count))


def commit_each(side, count):
    return _read(side, "commit_each", count, contents.values(count))


def accept_each(side, count, waits):
    """`waits` for each accept to be stored, which AMQP cannot do."""
    queue = side.new_name()
    if side.is_peer:
        cpu_s, found = _drain_amqp_queue(side, queue, count)
    else:
        cpu_s, found = _drain_native_queue(side, queue, count, waits)
    expect_same(found, contents.values(count))
    return cpu_s


def _drain_native_queue(side, queue, count, waits):
    with Admin(side.grpc_address) as admin:
        admin.create_queue(queue, partition_count=1)
        side.fill(queue, [(None, value) for value in contents.values(count)])
        result = side.call("accept_each", queue=queue, count=count, credit=CREDIT, waits=waits)
        counts = admin.describe_queue(queue).counts
        assert counts.ready == counts.in_progress == counts.backing_off == 0, counts
        admin.delete_queue(queue)
    return result


def _drain_amqp_queue(side, queue, count):
    (port,) = amqp_ports(side)
    with open_channel(port).connection as connection:
        channel = connection.channel()  # without confirms, for which pika would wait one by one

        def ready():
            return channel.queue_declare(queue, durable=True).method.message_count

        ready()
        for value in contents.values(count):
            channel.basic_publish("", queue, value, PERSISTENT)
        wait_until(lambda: ready() == count)
        result = side.call(
            "accept_each", url=f"amqp://{HOST}:{port}", queue=queue, count=count, credit=CREDIT
        )
        assert ready() == 0, "messages have returned to the queue"
        channel.queue_delete(queue)
    return result


def send(side, count):
    topic = side.topic_with([])
    cpu_s, _ = side.call("send", topic=topic, records=contents.records(count))
    expect_same(side.stored(topic), contents.records(count))
    return cpu_s


def publish(side, size):
    values = [contents.text_of(size, seed) for seed in range(side.scaled(_PUBLISHES))]
    topic = side.topic_with([])
    wait_s = side.call("publish", topic=topic, values=values)
    expect_same(side.stored(topic), [(None, value) for value in values])
    return wait_s
