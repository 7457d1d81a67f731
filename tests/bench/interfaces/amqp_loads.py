"""Loads that pika puts on a node of Odradek or RabbitMQ. Each checks the outcome, and returns the node's CPU time."""

import contextlib
import random

from tests.bench.amqp import amqp_ports
from tests.bench.interfaces import contents
from tests.bench.interfaces.client_loads import PERSISTENT
from tests.bench.interfaces.side import expect_same
from tests.support.clients.management_api import ManagementApi
from tests.support.clients.many_consumers import open_channel


@contextlib.contextmanager
def _channel(side):
    channel = open_channel(*amqp_ports(side))
    with channel.connection:
        yield channel


def _take(channel, queue):
    """The bodies of all messages in the queue, which is then deleted."""
    count = channel.queue_declare(queue, passive=True).method.message_count
    deliveries = channel.consume(queue, auto_ack=True, inactivity_timeout=30)
    bodies = [next(deliveries)[2] for _ in range(count)]
    channel.cancel()
    channel.queue_delete(queue)
    return bodies


def _routing_keys(count):
    chance = random.Random(count)
    return [
        f"{chance.choice(['order', 'user', 'stock'])}.{number}.{chance.randrange(99)}"
        for number in range(count)
    ]


def consume_and_cancel(side, count):
    queue = side.new_name()
    with _channel(side) as channel:
        channel.queue_declare(queue, durable=True)
        began_s = side.node_cpu_s()
        for _ in range(count):
            channel.basic_cancel(channel.basic_consume(queue, lambda *delivery: None))
        cpu_s = side.node_cpu_s() - began_s
        channel.basic_publish("", queue, b"for no cancelled consumer", PERSISTENT)
        expect_same(_take(channel, queue), [b"for no cancelled consumer"])
    return cpu_s


def bind_and_publish(side, count):
    name, keys, bodies = side.new_name(), _routing_keys(count), contents.values(count)
    with _channel(side) as channel:
        channel.exchange_declare(name, "topic", durable=True)
        channel.queue_declare(name, durable=True)
        began_s = side.node_cpu_s()
        for key, body in zip(keys, bodies):
            channel.queue_bind(name, name, key)
            channel.basic_publish(name, key, body, PERSISTENT)
        cpu_s = side.node_cpu_s() - began_s
        expect_same(_take(channel, name), bodies)
        channel.exchange_delete(name)
    return cpu_s


def _definitions(exchange, keys_by_queue):
    common = {"vhost": "/", "durable": True, "auto_delete": False, "arguments": {}}
    binding = {"vhost": "/", "source": exchange, "destination_type": "queue", "arguments": {}}
    return {
        "exchanges": [common | {"name": exchange, "type": "topic"}],
        "queues": [
            common | {"name": queue, "arguments": {"x-message-ttl": 600_000 + number} if number % 3 else {}}
            for number, queue in enumerate(keys_by_queue)
        ],
        "bindings": [
            binding | {"destination": queue, "routing_key": key} for queue, key in keys_by_queue.items()
        ],
    }


def import_definitions(side, count):
    exchange = side.new_name()
    keys_by_queue = {f"{exchange}-{number}": key for number, key in enumerate(_routing_keys(count))}
    api, definitions = ManagementApi(side.http_address), _definitions(exchange, keys_by_queue)
    began_s = side.node_cpu_s()
    api.ok("POST definitions", definitions)
    cpu_s = side.node_cpu_s() - began_s
    bindings = api.ok(f"GET exchanges/%2F/{exchange}/bindings/source")
    expect_same([(one["destination"], one["routing_key"]) for one in bindings], keys_by_queue.items())
    with _channel(side) as channel:
        for queue in keys_by_queue:
            channel.queue_delete(queue)
        channel.exchange_delete(exchange)
    return cpu_s
