"""A restore brings back the order, limits, consumer rules and policies of queues, and they still act."""

import json

import pytest
from tests.support.clients.amqp_admin import bind, channel_of, declare, exchange, publish, take
from tests.support.clients.amqp_wire import Refused
from tests.support.processes.hosts import queue_broker

from odradek.client import QueueFullError
from odradek.client.policies import AmqpPolicy

KEYS = [f"key {number}" for number in range(20)]
VHOST = {"name": "shop", "metadata": {"description": "Shop", "tags": ["eu"], "default_queue_type": "quorum"}}


def fill_native(broker):
    """Make an ordered queue, and one that is over its limit."""
    with broker.admin() as admin, broker.producer() as producer:
        admin.create_queue("payouts", ordered=True)
        for value in b"a1", b"a2", b"b1":
            producer.publish("payouts", value, key=value[:1])
        admin.create_queue("bounded", partition_count=1)
        for value in b"1", b"2", b"3":
            producer.publish("bounded", value)
        admin.create_queue("bounded", max_length=2)


def fill_amqp(broker):
    """Declare a queue for each of AMQP's rules. Returns the keys that the hash gives to the queue `left`."""
    with channel_of(broker) as client, broker.admin() as admin:
        declare(client, "newest", {"x-max-length": 2})
        declare(client, "single", {"x-single-active-consumer": True})
        declare(client, "hasty", {"x-consumer-timeout": 100})
        declare(client, "by-policy")
        admin.import_definitions({"vhosts": [VHOST]})
        admin.set_policy(AmqpPolicy("short", "^by-policy$", {"max-length": 1, "overflow": "reject-publish"}))
        for queue in "newest", "newest", "single", "single", "hasty", "by-policy":
            publish(client, "", queue, b"saved")
        exchange(client, "spread", "x-consistent-hash")
        for queue, weight in ("left", "1"), ("right", "2"):
            declare(client, queue)
            bind(client, "spread", queue, weight)
        return keys_of_left(client)


def keys_of_left(client):
    for key in KEYS:
        publish(client, "spread", key, key.encode())
    keys = take(client, "left")
    assert 0 < len(keys) < len(KEYS)
    return keys


def assert_ordered(broker):
    with broker.queue_consumer("payouts", credit=3) as worker:
        first = worker.receive()
        assert [first.value, worker.receive().value] == [b"a1", b"b1"]
        worker.accept(first)
        assert worker.receive().value == b"a2"


def assert_full_and_whole(broker, topic):
    with broker.producer() as producer, pytest.raises(QueueFullError):
        producer.publish(topic, b"4")
    with broker.admin() as admin:
        assert [one.record.value for one in admin.peek_queue("bounded")] == [b"1", b"2", b"3"]


def assert_drops_head(client, queue):
    publish(client, "", queue, b"new")
    assert take(client, queue) == [b"saved", b"new"]


def assert_refuses(client, queue):
    client.publish(1, "", queue, b"new")
    assert client.expect(1, "Basic.Ack", "Basic.Nack").name == "Basic.Nack"
    assert take(client, queue) == [b"saved"]


def assert_single_active(client):
    client.call(1, "Basic.Qos", prefetch_count=1)
    for tag in "active", "standby":
        client.call(1, "Basic.Consume", queue="single", consumer_tag=tag)
    for _ in range(2):
        delivery = client.expect(1, "Basic.Deliver")
        assert delivery["consumer_tag"] == "active"
        client.send(1, "Basic.Ack", delivery_tag=delivery["delivery_tag"])


def assert_times_out(client):
    client.call(1, "Basic.Consume", queue="hasty")
    with pytest.raises(Refused, match="timed out"):
        client.expect(1, "Basic.Cancel")


def vhosts_of(broker):
    with broker.admin() as admin:
        return json.loads(admin.export_definitions())["vhosts"]


@pytest.mark.ci
@pytest.mark.in_process
def test_each_rule_acts_after_a_restore(backup):
    with queue_broker(grpc=True) as source:
        fill_native(source)
        left = fill_amqp(source)
        backup(source, "create")

    with queue_broker(grpc=True) as whole:
        backup(whole, "restore")
        assert VHOST in vhosts_of(whole)
        assert_ordered(whole)
        assert_full_and_whole(whole, "bounded")
        with channel_of(whole) as client:
            assert_drops_head(client, "newest")
            assert_refuses(client, "by-policy")
            assert keys_of_left(client) == left
            assert_single_active(client)
            assert_times_out(client)

    with queue_broker(grpc=True) as chosen, channel_of(chosen) as client:
        backup(chosen, "restore --topic amqp.hasty --topic bounded --dry-run")
        backup(chosen, "restore --topic amqp.newest --as amqp.copy")
        assert_drops_head(client, "copy")
        backup(chosen, "restore --topic payouts --topic amqp.by-policy")
        assert VHOST not in vhosts_of(chosen)
        assert_ordered(chosen)
        assert_refuses(client, "by-policy")
        backup(chosen, "restore --topic bounded --as renamed")
        assert_full_and_whole(chosen, "renamed")


@pytest.mark.ci
def test_a_queue_that_exists_keeps_its_own_rules_for_a_restored_topic(backup):
    with queue_broker(grpc=True) as broker, broker.admin() as admin:
        fill_native(broker)
        backup(broker, "create")
        admin.create_queue("payouts", ordered=False)
        admin.delete_topic("payouts")
        assert "group:payouts odradek.share.ordered=true" in backup(broker, "restore --topic payouts")
        admin.delete_topic("bounded")
        backup(broker, "restore --topic bounded --as renamed")
        assert_full_and_whole(broker, "renamed")
