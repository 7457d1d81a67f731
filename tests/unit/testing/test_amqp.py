"""The test broker's AMQP listener: its URL, its cost, a restart, and its clock."""

import socket
import subprocess
import sys
import weakref
from datetime import UTC, datetime, timedelta

import aio_pika
import pika
import pytest
from tests.support.processes.servers import HOST, free_port
from tests.unit.testing.leftovers import NOTHING, held_at_rest, left_since

from odradek.testing import Broker, BrokerThread

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated:DeprecationWarning")

UNUSED = """
import sys
from odradek.testing import BrokerThread
with BrokerThread() as broker:
    broker.create_topic("orders")
    broker.advance_clock(1)
    print(broker.amqp_url[:7], [name for name in sys.modules if name.startswith(("pamqp", "odradek.node.amqp"))])
"""


def connect(broker):
    return pika.BlockingConnection(pika.URLParameters(broker.amqp_url))


@pytest.fixture
def channel(odradek_broker):
    with connect(odradek_broker) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("work")
        yield channel


def receive(channel, timeout_s):
    """The properties and the body of the next message, or None for both."""
    _, properties, body = next(channel.consume("work", auto_ack=True, inactivity_timeout=timeout_s))
    channel.cancel()
    return properties, body


def by_exchange(channel):
    channel.exchange_declare("later", "x-delayed-message", arguments={"x-delayed-type": "fanout"})
    channel.queue_bind("work", "later")
    channel.basic_publish("later", "", b"due", pika.BasicProperties(headers={"x-delay": 3_600_000}))


def by_ttl(channel):
    dead = {"x-message-ttl": 3_600_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"}
    channel.queue_declare("waiting", arguments=dead)
    channel.basic_publish("", "waiting", b"due")


def by_countdown(channel, time_left=timedelta(hours=1)):
    headers = {"task": "add", "id": "1", "eta": (datetime.now(UTC) + time_left).isoformat()}
    channel.basic_publish("", "work", b"due", pika.BasicProperties(headers=headers))


@pytest.mark.ci
def test_nothing_of_amqp_is_loaded_until_a_client_connects():
    done = subprocess.run([sys.executable, "-c", UNUSED], capture_output=True, text=True)
    assert done.stdout == "amqp:// []\n", done.stderr


@pytest.mark.parametrize("on_disk", [False, True])
def test_a_restart_keeps_the_url_and_the_messages(tmp_path, on_disk):
    port = free_port()
    with BrokerThread(amqp_port=port, data=tmp_path if on_disk else None) as broker:
        with connect(broker) as connection:
            channel = connection.channel()
            channel.queue_declare("work", durable=True)
            channel.basic_publish("", "work", b"kept")
        assert [record.value for record in broker.wait_for_records("amqp.work")] == [b"kept"]
        broker.restart()
        assert broker.amqp_url == f"amqp://{HOST}:{port}"
        with connect(broker) as connection:
            assert receive(connection.channel(), 10)[1] == b"kept"


def test_a_port_that_is_lost_during_a_stop_matters_only_if_the_url_was_read():
    with BrokerThread(port=free_port()) as broker:
        port = broker.broker._amqp_port
        broker.stop()
        with socket.create_server((HOST, port)):
            broker.start()
        port = int(broker.amqp_url.rpartition(":")[2])
        broker.stop()
        with socket.create_server((HOST, port)), pytest.raises(ValueError, match="cannot listen"):
            broker.start()


def test_a_broker_without_the_listener_says_why():
    settings = {"odradek.amqp.listener": ""}
    with BrokerThread(settings=settings) as broker, pytest.raises(RuntimeError, match="no AMQP listener"):
        _ = broker.amqp_url


@pytest.fixture
def no_rounds(monkeypatch):
    """Puts off the node's own looks at the clock, so that only `advance_clock` can make a due message come."""
    monkeypatch.setattr("odradek.node.queues.leader.wakeups._READ_CLOCK_MS", 600_000)
    for module in "declared", "declared_log":
        monkeypatch.setattr(f"odradek.node.queues.upkeep.{module}.ROUND_MS", 600_000)


@pytest.mark.ci
@pytest.mark.usefixtures("no_rounds")
@pytest.mark.parametrize("publish", [by_exchange, by_ttl, by_countdown])
def test_a_delay_follows_the_clock_also_when_that_is_ahead_already(odradek_broker, channel, publish):
    odradek_broker.advance_clock(timedelta(days=1))
    publish(channel)
    odradek_broker.advance_clock(timedelta(minutes=59))
    assert receive(channel, 0.3) == (None, None)
    odradek_broker.advance_clock(61)
    properties, body = receive(channel, 30)
    assert body == b"due" and properties.headers.get("eta") is None


def test_a_task_keeps_an_eta_that_is_beyond_the_longest_delay(odradek_broker, channel):
    by_countdown(channel, timedelta(days=800))
    odradek_broker.advance_clock(timedelta(days=200))
    odradek_broker.advance_clock(timedelta(days=200))
    assert receive(channel, 10)[0].headers["eta"]


def test_a_message_expires_by_the_clock(odradek_broker, channel):
    for body, ttl_ms in (b"expired", "3600000"), (b"alive", "7200000"):
        channel.basic_publish("", "work", body, pika.BasicProperties(expiration=ttl_ms))
    odradek_broker.advance_clock(3601)
    assert receive(channel, 10)[1] == b"alive"


@pytest.mark.ci
async def test_nothing_is_left_of_a_broker_that_had_a_consumer():
    async def use():
        async with Broker(grpc=False) as broker:
            connection = await aio_pika.connect(broker.amqp_url)
            channel = await connection.channel()
            queue = await channel.declare_queue("work")
            await channel.default_exchange.publish(aio_pika.Message(b"one"), "work")
            async with queue.iterator() as messages:
                assert (await anext(messages)).body == b"one"
            node = weakref.ref(broker._server)
        await connection.close()
        return node

    await use()  # what is made once for the process
    before = await held_at_rest()
    node = await use()
    assert await left_since(before) == NOTHING
    assert node() is None
