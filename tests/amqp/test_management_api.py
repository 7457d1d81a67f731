"""RabbitMQ's management API over HTTP, beside a pika program. `tests/sim/amqp` has the tests of each route."""

import pika
from tests.support.clients.management_api import ManagementApi
from tests.support.processes.hosts import queue_broker
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until


def test_a_queue_is_declared_counted_and_deleted():
    address = f"{HOST}:{free_port()}"
    api = ManagementApi(address)
    with queue_broker(settings={"odradek.http.listener": address}) as broker:
        api.ok("PUT queues/%2F/jobs", {"durable": True})
        api.ok("POST bindings/%2F/e/amq.direct/q/jobs", {"routing_key": "mail"})
        with pika.BlockingConnection(pika.URLParameters(broker.amqp_url)) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            for _ in range(3):
                channel.basic_publish("amq.direct", "mail", b"job", mandatory=True)
        wait_until(lambda: api.ok("GET queues/%2F/jobs")["messages_ready"] == 3)
        assert api.names("queues") == ["jobs"]
        api.ok("DELETE queues/%2F/jobs")
        assert api.ask("GET queues/%2F/jobs").status == 404
