"""Writes to and reads from a test broker, for the tests of `odradek backup` and `odradek standby`."""

import asyncio

from confluent_kafka import Consumer, Producer

from odradek.client.connection.cluster import ClusterConnection
from odradek.client.filling.calls import Calls

SETTINGS = {"log.cleaner.backoff.ms": 10, "group.initial.rebalance.delay.ms": 0}
COMPACTED = {"cleanup.policy": "compact", "internal.segment.bytes": 100, "min.cleanable.dirty.ratio": 0}


def producer(broker, **settings):
    settings = {name.replace("_", "."): value for name, value in settings.items()}
    made = Producer({"bootstrap.servers": broker.bootstrap_servers, "retry.backoff.ms": 5, **settings})
    if "transactional.id" in settings:
        made.init_transactions(10)
    return made


def send(by, topic, *values, **more):
    for value in values:
        by.produce(topic, value, **({"partition": 0} | more))
    assert by.flush(10) == 0


def put(broker, topic, *values, **more):
    with broker.producer() as by:
        for value in values:
            by.publish(topic, value, **more)


def records(broker, topic, committed=False):
    found = broker.records(topic, committed=committed)
    return sorted(
        (one.partition, one.offset, one.timestamp_ms, one.key, one.value, one.headers) for one in found
    )


def values(broker, topic):
    return [one[4] for one in records(broker, topic, committed=True)]


def committed(broker, group):
    with broker.admin() as admin:
        return [(one.topic, one.offset, one.metadata.rstrip("\0")) for one in admin.list_group_offsets(group)]


def commit(broker, group, *offsets):
    consumer = Consumer({"bootstrap.servers": broker.bootstrap_servers, "group.id": group})
    consumer.commit(offsets=list(offsets), asynchronous=False)
    consumer.close()


def call(broker, request):
    async def sending():
        async with ClusterConnection(broker.grpc_servers) as connection:
            return await Calls(connection, print).send(request)

    return asyncio.run(sending())


def fail_at(monkeypatch, name, number=1):
    """Lose the answer to one call, and the process with it."""
    real, seen = ClusterConnection._send, []

    async def sending(self, link, method, request, *more):
        response = await real(self, link, method, request, *more)
        seen.append(request.DESCRIPTOR.name)
        if seen[-1] == name and seen.count(name) == number:
            raise OSError("killed")
        return response

    monkeypatch.setattr(ClusterConnection, "_send", sending)
