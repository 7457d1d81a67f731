"""Three real nodes with AMQP listeners, and a consumer of pika for them."""

import contextlib
import itertools

import pika
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.presets import OF_THREE, QUICK_GROUPS
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

NODES = (1, 2, 3)
SOON_S = 20
"""Less than the lock of a record, so that no test passes because a lock has run out."""
_numbers = itertools.count(1)


class AmqpCluster(Cluster):
    """Three nodes, each with an AMQP listener, and the connections that a test has to them."""

    def __init__(self, folder, *, has_grpc=False):
        self.ports = {node: free_port() for node in NODES}
        own = {node: {"odradek.amqp.listener": f"{HOST}:{port}"} for node, port in self.ports.items()}
        for settings in own.values() if has_grpc else ():
            settings["odradek.grpc.listener"] = f"{HOST}:{free_port()}"
        self._own = own
        properties = OF_THREE | QUICK_GROUPS
        super().__init__(OdradekFromFile(), folder, properties=properties, own=own)
        self.connections = []

    def grpc_address(self, node):
        return self._own[node]["odradek.grpc.listener"]

    def channel(self, node):
        """A channel with confirms, on a new connection."""
        self.connections.append(pika.BlockingConnection(pika.ConnectionParameters(HOST, self.ports[node])))
        channel = self.connections[-1].channel()
        channel.confirm_delivery()
        return channel

    def disconnect(self):
        while self.connections:
            if (connection := self.connections.pop()).is_open:
                with contextlib.suppress(pika.exceptions.AMQPError):  # its node may have been killed
                    connection.close()

    def queue(self, arguments=None):
        """A new durable queue, whose replicas are in sync. The nodes take turns to lead such queues."""
        name = f"queue-{next(_numbers)}"
        arguments = {"x-queue-leader-locator": "balanced"} | (arguments or {})
        self.channel(1).queue_declare(name, durable=True, arguments=arguments)
        self.await_in_sync({f"amqp.{name}": 1}, 3)
        return name

    def leader_and_others(self, queue):
        leader = self.leader_of(f"amqp.{queue}")
        return leader, *(node for node in NODES if node != leader)


class Inbox:
    """A consumer on a connection of its own. It acks only when it is told to."""

    def __init__(self, cluster, node, queue, prefetch=0):
        self.channel = cluster.channel(node)
        self.deliveries, self.cancels = [], []
        self.channel.add_on_cancel_callback(self.cancels.append)
        self.channel.basic_qos(prefetch_count=prefetch)
        self.tag = self.channel.basic_consume(queue, lambda _, *delivery: self.deliveries.append(delivery))

    def poll(self):
        self.channel.connection.process_data_events(0.01)
        return self

    def take(self, count):
        """Wait for that many deliveries, and return the body and the flag `redelivered` of all that have come."""
        wait_until(
            lambda: len(self.poll().deliveries) >= count, SOON_S, lambda: f"{count}: {self.deliveries}"
        )
        return [(body, method.redelivered) for method, _, body in self.deliveries]

    def ack(self):
        self.channel.basic_ack(self.deliveries[-1][0].delivery_tag, multiple=True)
