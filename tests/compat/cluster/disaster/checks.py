"""Compares a site with what the applications have noted."""

from collections import Counter
from contextlib import closing

import pika
import pytest
from confluent_kafka import OFFSET_BEGINNING, KafkaError, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryError
from confluent_kafka.schema_registry.avro import AvroDeserializer
from tests.compat.cluster.disaster.applications import (
    EVENTS,
    INVOICES,
    JOBS,
    ORDERS,
    PARTITIONS,
    PRICES,
    event_request,
    is_delayed,
    is_poison,
    number_of,
    order_of,
)
from tests.compat.cluster.disaster.load import await_nothing
from tests.compat.cluster.disaster.sites import PATIENCE_S

from odradek.client import AccessDeniedError, AuthenticationError, Position, sync
from odradek.client import TopicPartition as Partition


def records(login, topic):
    """The committed records, by their partition and offset."""
    found = {}
    with closing(login.consumer(f"{login.user}.check", **{"enable.partition.eof": True})) as consumer:
        consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(PARTITIONS)])
        unread = set(range(PARTITIONS))
        while unread:
            message = consumer.poll(PATIENCE_S)
            if not message.error():
                found[message.partition(), message.offset()] = message
                continue
            assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
            unread.discard(message.partition())
    return found


def values(site, topic):
    login = site.login(topic.partition(".")[0])
    found = records(login, topic)
    if topic != ORDERS:
        return {place: one.value().decode() for place, one in found.items()}
    deserializer = AvroDeserializer(login.registry())
    return {place: order_of(deserializer, one) for place, one in found.items()}


def waiting_letters(site, queue):
    with site.login("mail").amqp_connection() as connection:
        channel = connection.channel()
        count = channel.queue_declare(queue, passive=True).method.message_count
        messages = channel.consume(queue)
        return [next(messages)[2].decode() for _ in range(count)]


def check_acknowledged(site, load):
    """What was acknowledged, and is not lost with the first site, is there once, and at its offset."""

    def kept(kind):
        return [one for one in load.entries(kind) if load.is_kept(one)]

    for topic in ORDERS, EVENTS, JOBS:
        found = values(site, topic)
        assert len(set(found.values())) == len(found), topic
        assert [one for one in kept(topic) if found.get((one.partition, one.offset)) != one.value] == []
    invoices = Counter(values(site, INVOICES).values())
    assert set(invoices.values()) == {1}
    assert {one.value for one in kept(INVOICES)} <= set(invoices) <= set(values(site, ORDERS).values())
    copies = waiting_letters(site, "copies")
    assert len(set(copies)) == len(copies)
    assert {one.value for one in kept("letter")} <= set(copies)
    prices = {int(one.key()): one for one in records(site.login("shop"), PRICES).values()}
    for key, last in {number_of(one.value) % 7: one for one in kept(PRICES)}.items():
        assert prices[key].offset() >= last.offset
        if prices[key].offset() == last.offset:
            assert prices[key].value() == (None if is_poison(last.value) else last.value.encode())


def await_all_processed(site, load):
    """The consumers have dealt with all that the site has. What they did after the last backup, they do again."""

    def done(kind):
        return {one.value for one in load.entries(kind) if not load.is_lost(one)}

    orders = set(values(site, ORDERS).values())
    jobs = set(values(site, JOBS).values())
    letters = set(waiting_letters(site, "copies"))
    await_nothing(lambda: orders - set(values(site, INVOICES).values()))
    await_nothing(lambda: orders - load.values("order read"))
    await_nothing(lambda: {one for one in jobs if not is_delayed(one)} - done("job begun"))
    await_nothing(lambda: letters - done("letter read"))
    await_nothing(lambda: set(filter(is_poison, letters)) ^ set(waiting_letters(site, "failed")))
    mail = site.login("mail")
    with sync.Admin(mail.grpc, security=mail.security) as admin:
        await_nothing(lambda: admin.describe_queue(JOBS).counts.dead != sum(map(is_poison, jobs)))
        assert admin.describe_queue(JOBS).counts.delayed == sum(map(is_delayed, jobs))
    assert not any(map(is_delayed, load.values("job begun")))
    assert max(Counter(one.value for one in load.entries("order read")).values()) == 1
    settled = {one.value: one.run for one in reversed(load.entries("job settled")) if load.is_kept(one)}
    assert [one for one in load.entries("job begun") if one.run > settled.get(one.value, one.run)] == []


def check_repeated_event(site, load):
    """The site recognises the named producer's last request that it has."""
    stored = values(site, EVENTS)
    last = max(stored, key=lambda place: number_of(stored[place]))
    (name,) = load.values("producer name")
    repeated = site.login("mail").publish(event_request(name, stored[last]))
    assert (repeated.partitions[0], repeated.offsets[0]) == last


def check_teams_apart(site, *, has_users=True):
    shop = site.login("shop")
    partitions = {Partition(EVENTS, 0): Position.earliest()}
    with (
        pytest.raises(AccessDeniedError if has_users else AuthenticationError),
        sync.Consumer(shop.grpc, partitions=partitions, security=shop.security) as consumer,
    ):
        consumer.poll(timeout_ms=PATIENCE_S * 1000)
    with pytest.raises(pika.exceptions.AMQPConnectionError, match="530" if has_users else "403"):
        shop.amqp_connection()
    with pytest.raises(SchemaRegistryError):
        site.login("mail").registry().get_latest_version(f"{ORDERS}-value")
    if has_users:
        with closing(shop.consumer("shop.check")) as consumer:
            error = consumer.list_topics(EVENTS, PATIENCE_S).topics[EVENTS].error
        assert error.code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
