"""AlterClientQuotas, and clients that go above a quota. For tests and benchmarks."""

import struct
import time

from confluent_kafka import Producer
from tests.support.clients import confluent, wire
from tests.support.clients.toolchains import kafka_tool

ALTER_CLIENT_QUOTAS = 49
CONFIG_COMMAND = "org.apache.kafka.tools.ConfigCommand"


def set_quota(server, entity, name, value):
    """`entity`: names by type, with None for a default. A value of None removes the quota."""
    parts = wire.array([wire.string(kind) + wire.string(one) for kind, one in entity.items()])
    change = wire.string(name) + struct.pack(">d?", value or 0, value is None)
    with server.connect(30) as connection:
        answer = connection.call(ALTER_CLIENT_QUOTAS, 0, wire.array([parts + wire.array([change])]) + b"\0")
    _, _, error, message = answer.int32(), answer.int32(), answer.int16(), answer.string()
    assert not error, message


def throttles_of_a_producer(server, topic, client_id, until_throttled_s=0):
    """The seconds that librdkafka reports for 30 KB. Repeats for so long if it reports none."""
    events, deadline = [], time.monotonic() + until_throttled_s
    settings = {"client.id": client_id, "throttle_cb": events.append, "batch.num.messages": 1}
    client = Producer({"bootstrap.servers": server.bootstrap} | settings)
    while True:
        for _ in range(3):
            client.produce(topic, bytes(10_000), partition=0)
        assert client.flush(confluent.DEADLINE_S) == 0
        client.poll(0)
        if events or time.monotonic() >= deadline:
            return [event.throttle_time for event in events if event.throttle_time]


def administer_quotas(bootstrap, restart):
    """With `kafka-configs`. Leaves the client id `app` with 25 KB/s."""

    def configs(arguments):
        return kafka_tool(CONFIG_COMMAND, "--bootstrap-server", bootstrap, *arguments.split())

    configs("--alter --client app --add-config producer_byte_rate=25000,consumer_byte_rate=7")
    configs("--alter --client app --delete-config consumer_byte_rate")
    configs("--alter --user CN=alice,O=x --client-defaults --add-config request_percentage=12.5")
    configs("--alter --user-defaults --add-config controller_mutation_rate=1000")
    configs("--alter --ip 10.1.2.3 --add-config connection_creation_rate=5")
    restart()
    assert "client-id 'app' are producer_byte_rate=25000.0\n" in configs("--describe --entity-type clients")
    assert "default user-principal are controller_mutation_rate=1000.0" in configs(
        "--describe --entity-type users"
    )
    both = configs("--describe --entity-type users --entity-type clients")
    assert "user-principal 'CN=alice,O=x', the default client-id are request_percentage=12.5" in both
    assert "ip '10.1.2.3' are connection_creation_rate=5.0" in configs("--describe --entity-type ips")
