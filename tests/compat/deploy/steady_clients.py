"""The programs that `test_deploy` runs in containers beside the nodes of deploy/compose.yaml.

They are a Kafka consumer, a Celery worker and a Python worker with default timeouts, and a sender for each. NODES has
the names of the nodes, in the order in which to try them. For each message that is acknowledged to its sender, or
handled, they print a line such as `sent kafka 7 at 1700000000.25`.
"""

import itertools
import os
import sys
import threading
import time
import traceback
from collections.abc import Callable

import confluent_kafka
from celery import Celery

from odradek.client import QueueMessage
from odradek.client.patterns import WorkQueue
from odradek.client.sync import Producer

PAUSE_S = 0.2


def addresses(port: int) -> list[str]:
    return [f"{node}:{port}" for node in os.environ["NODES"].split()]


def note(verb: str, client: str, number: int) -> None:
    os.write(1, f"{verb} {client} {number} at {time.time()}\n".encode())  # Celery replaces sys.stdout


app = Celery("steady_clients", broker=[f"amqp://{address}" for address in addresses(5672)])
app.conf.task_acks_late = True
app.conf.broker_transport_options = {"confirm_publish": True}


@app.task(name="task")
def task(number: int) -> None:
    note("got", "celery", number)


def handle(message: QueueMessage) -> None:
    note("got", "python", int(message.value))


worker = WorkQueue(",".join(addresses(50051)), queue="jobs", handler=handle)


def consume() -> None:
    settings = {"bootstrap.servers": ",".join(addresses(19092)), "auto.offset.reset": "earliest"}
    consumer = confluent_kafka.Consumer(settings | {"group.id": "readers"})
    consumer.subscribe(["t"])
    while True:
        for message in consumer.consume(timeout=1):
            if not message.error():
                note("got", "kafka", int(message.value()))


def keep_sending(client: str, send: Callable[[int], object]) -> None:
    for number in itertools.count():
        try:
            send(number)
        except Exception:
            traceback.print_exc()
        else:
            note("sent", client, number)
        time.sleep(PAUSE_S)


def send_all() -> None:
    # These are the manual's short timeouts, so that the consumer has something to read as soon as it has moved.
    timeouts = {"socket.timeout.ms": 3000, "socket.connection.setup.timeout.ms": 2000}
    kafka = confluent_kafka.Producer({"bootstrap.servers": ",".join(addresses(19092)), **timeouts})

    def send_record(number: int) -> None:
        errors = []
        kafka.produce("t", str(number), on_delivery=lambda error, _: errors.append(error))
        kafka.flush()
        assert errors == [None], errors

    threading.Thread(target=keep_sending, args=["kafka", send_record]).start()
    threading.Thread(target=keep_sending, args=["celery", task.delay]).start()
    with Producer(",".join(addresses(50051))) as producer:
        keep_sending("python", lambda number: producer.publish("jobs", b"%d" % number))


if __name__ == "__main__":
    {"consume": consume, "send": send_all}[sys.argv[1]]()
