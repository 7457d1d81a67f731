"""`make bench-queues ARGS="--only many-one-listing"`: how long the management API takes to list many queues.

These loads have nodes of their own, because RabbitMQ's management plugin would add to the costs in `many_queues`.
"""

import base64
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from statistics import median

import pika
from tests.bench.amqp import AmqpCluster, amqp_ports
from tests.bench.definitions import RABBITMQ, Line, Load, Runs, Scenario
from tests.bench.stage import PATIENCE_S
from tests.support.clients.many_consumers import ManyConsumers, open_channel
from tests.support.waiting import wait_until

_QUEUES = 10_000
_CONNECTIONS = 12
_LISTINGS = 5
_PAUSE_S = 10
"""Both brokers keep a list's numbers for less time than this."""
_ASKING_PAUSE_S = 0.002
_PERSISTENT = pika.BasicProperties(delivery_mode=2)
_LOGIN = {"Authorization": "Basic " + base64.b64encode(b"guest:guest").decode()}


def _get_queues(stage):
    with closing(
        HTTPConnection(stage.server.properties["odradek.http.listener"], timeout=PATIENCE_S)
    ) as http:
        http.request("GET", "/api/queues", headers=_LOGIN)
        response = http.getresponse()
        body = response.read()
    assert response.status == 200, body[:200]
    return body


def _totals(body):
    queues = json.loads(body)
    return [sum(queue.get(field, 0) for queue in queues) for field in ("consumers", "messages")]


def _leave_messages(port, queues):
    channel = open_channel(port)
    for queue in queues:
        channel.queue_declare(queue, durable=True)
        channel.basic_publish("", queue, b"task", _PERSISTENT)
    channel.connection.close()


def _longest_wait_ms(channel, is_over):
    longest_s = 0
    while not is_over.wait(_ASKING_PAUSE_S):
        began_s = time.perf_counter()
        channel.basic_qos(prefetch_count=1)
        longest_s = max(longest_s, time.perf_counter() - began_s)
    return 1000 * longest_s


def _timed_listing(stage, channel, expected):
    """Returns the seconds of one listing, and the longest wait of another request. It parses the list afterwards."""
    is_over = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(_longest_wait_ms, channel, is_over)
        began_s = time.perf_counter()
        try:
            body = _get_queues(stage)
        finally:
            took_s = time.perf_counter() - began_s
            is_over.set()
    assert _totals(body) == expected
    return took_s, waiting.result()


def _list_queues(stage):
    ports = amqp_ports(stage)
    half = stage.scaled(_QUEUES // 2)
    waiting = [f"waiting-{number}" for number in range(half)]
    with ThreadPoolExecutor(_CONNECTIONS) as pool:
        parts = [waiting[number::_CONNECTIONS] for number in range(_CONNECTIONS)]
        list(pool.map(_leave_messages, ports * _CONNECTIONS, parts))
    with ManyConsumers(ports, [f"served-{number}" for number in range(half)], _CONNECTIONS) as consumers:
        consumers.await_consuming(4 * PATIENCE_S)
        # RabbitMQ's queues report their numbers only every five seconds.
        wait_until(
            lambda: _totals(_get_queues(stage)) == [half, half], PATIENCE_S, "the numbers of all queues"
        )
        channel = open_channel(ports[0])
        samples = []
        for _ in range(_LISTINGS):
            time.sleep(_PAUSE_S * stage.scale)
            samples.append(_timed_listing(stage, channel, [half, half]))
        channel.connection.close()
    times_s, waits_ms = zip(*samples)
    return median(times_s), max(waits_ms)


def scenario(title, name, nodes):
    lines = [
        Line(f"`GET /api/queues` with {_QUEUES:,} queues", "s", bound=2),
        Line("Longest wait of another request meanwhile", "ms", bound=50),
    ]
    load = Load(name, _list_queues, lines, [RABBITMQ], Runs.ONCE)
    return Scenario(title, [load], nodes, cluster=AmqpCluster, has_http=True)
