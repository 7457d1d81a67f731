"""Single active consumers, priorities, timeouts and the consistent-hash exchange, with pika and a gRPC worker."""

import asyncio

import pika
import pytest
from tests.support.processes.hosts import queue_broker
from tests.support.waiting import wait_until

from odradek.client import OdradekError
from odradek.client.patterns import WorkQueue

pytestmark = pytest.mark.ci


@pytest.fixture(scope="module")
def broker():
    with queue_broker(grpc=True) as broker:
        yield broker


@pytest.fixture
def connection(broker):
    with pika.BlockingConnection(pika.URLParameters(broker.amqp_url)) as connection:
        yield connection


def consume(connection, queue, prefetch=0, **arguments):
    """Start a consumer that acknowledges nothing, on a channel of its own. Returns the list of its bodies."""
    bodies = []
    channel = connection.channel()
    channel.basic_qos(prefetch_count=prefetch)
    arguments = {f"x-{name}".replace("_", "-"): value for name, value in arguments.items()}
    channel.basic_consume(queue, lambda *delivery: bodies.append(delivery[-1].decode()), arguments=arguments)
    return bodies


def await_count(connection, bodies, count):
    wait_until(lambda: connection.sleep(0.01) or len(bodies) >= count, 30, f"{count} deliveries")


def test_the_standby_gets_the_messages_of_a_consumer_that_hangs_and_no_worker_does(broker, connection):
    channel = connection.channel()
    channel.queue_declare("ledger", durable=True, arguments={"x-single-active-consumer": True})
    consume(connection, "ledger", prefetch=2, consumer_timeout=200)
    standby = consume(connection, "ledger")
    with pytest.raises(OdradekError, match="single active consumer"):
        asyncio.run(WorkQueue(broker.grpc_servers, queue="amqp.ledger", handler=print).run())
    for body in "abcd":
        channel.basic_publish("", "ledger", body)
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="timed out"):
        await_count(connection, standby, 5)
    await_count(connection, standby, 4)
    assert standby == list("abcd")


def test_a_preferred_consumer_gets_the_keys_that_a_hash_of_their_ids_leads_to_its_queue(connection):
    channel = connection.channel()
    channel.confirm_delivery()
    channel.exchange_declare("spread", "x-consistent-hash", arguments={"hash-property": "message_id"})
    for queue in "left", "right":
        channel.queue_declare(queue, durable=True)
        channel.queue_bind(queue, "spread", "1")
    spare = consume(connection, "left", priority=-1)
    left = consume(connection, "left")
    right = consume(connection, "right")
    ids = [str(number) for number in range(20)] * 2
    for message_id in ids:
        channel.basic_publish("spread", "one key", message_id, pika.BasicProperties(message_id=message_id))
    wait_until(lambda: connection.sleep(0.01) or len(left + right + spare) == len(ids), 30, "all deliveries")
    assert left and right and not spare
    assert set(left).isdisjoint(right)
