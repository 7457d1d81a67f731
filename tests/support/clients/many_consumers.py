"""A consumer of pika for each of many queues, on a few connections that move to another node when theirs closes."""

import contextlib
import itertools
import threading
import time
from collections import Counter

import pika
from tests.support.processes.servers import HOST
from tests.support.waiting import wait_until

_PAUSE_S = 0.2


def open_channel(port):
    """A channel with confirms, on a connection of its own that needs no heartbeats."""
    parameters = pika.ConnectionParameters(HOST, port, heartbeat=0, stack_timeout=60, socket_timeout=60)
    channel = pika.BlockingConnection(parameters).channel()
    channel.confirm_delivery()
    return channel


class ManyConsumers:
    """Declares the queues and acknowledges their messages. `received` counts the deliveries by queue and body."""

    def __init__(self, ports, queues, connections, arguments=None):
        self.received = Counter()
        self.reconnects = 0
        self._ports = ports
        self._arguments = arguments
        self._consuming = [0] * connections
        self._count = len(queues)
        self._lock = threading.Lock()
        self._is_closing = False
        self._threads = [
            threading.Thread(target=self._run, args=(number, queues[number::connections]), daemon=True)
            for number in range(connections)
        ]

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *error):
        self._is_closing = True
        for thread in self._threads:
            thread.join(120)

    def await_consuming(self, timeout_s):
        wait_until(
            lambda: sum(self._consuming) == self._count,
            timeout_s,
            lambda: f"{self._count} consumers, not {sum(self._consuming)}",
        )

    def await_received(self, count, timeout_s):
        """Waits for so many different messages."""
        wait_until(
            lambda: len(self.received) >= count,
            timeout_s,
            lambda: f"{count} messages, not {len(self.received)}",
        )

    def _run(self, number, queues):
        undeclared = set(queues)
        for port in itertools.islice(itertools.cycle(self._ports), number, None):
            with contextlib.suppress(pika.exceptions.AMQPConnectionError):
                self._consume(number, queues, undeclared, open_channel(port))
            self._consuming[number] = 0
            if self._is_closing:
                return
            with self._lock:
                self.reconnects += 1
            time.sleep(_PAUSE_S)

    def _consume(self, number, queues, undeclared, channel):
        for queue in queues:
            if self._is_closing:
                break
            if queue in undeclared:
                channel.queue_declare(queue, durable=True, arguments=self._arguments)
                undeclared.remove(queue)
            channel.basic_consume(queue, self._on_message, consumer_tag=queue)
            self._consuming[number] += 1
        while not self._is_closing:
            channel.connection.process_data_events(_PAUSE_S)
        channel.connection.close()

    def _on_message(self, channel, method, properties, body):
        channel.basic_ack(method.delivery_tag)
        with self._lock:
            self.received[method.consumer_tag, body] += 1
