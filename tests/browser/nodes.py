"""Three nodes in processes of their own that serve the console, without logins or with them."""

import itertools

from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.servers import HOST, quiet_ports

from odradek.client import Security
from odradek.client.descriptions import Acl
from odradek.client.sync import Admin, Consumer, Producer
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER

IDS = (1, 2, 3)
SETTINGS = {
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.heartbeat.interval.ms": "1000",
    "group.consumer.min.heartbeat.interval.ms": "1000",
}
#: The users of `SecuredNodes`: admin may do everything, reader may read the topic `orders`, and guest nothing.
PASSWORDS = {"admin": "admin-secret", "reader": "reader-secret", "guest": "guest-secret"}


class Nodes(Cluster):
    """A `Cluster` with HTTP and gRPC listeners. `urls` has each node's console, and `grpc` all addresses."""

    def __init__(self, folder, settings=None, http_ports=None):
        http = dict(zip(IDS, http_ports or quiet_ports(len(IDS)), strict=True))
        grpc = dict(zip(IDS, quiet_ports(len(IDS)), strict=True))
        self.urls = {node: f"http://{HOST}:{http[node]}/" for node in IDS}
        self.grpc = ",".join(f"{HOST}:{port}" for port in grpc.values())
        own = {
            node: {
                "odradek.http.listener": f"{HOST}:{http[node]}",
                "odradek.grpc.listener": f"{HOST}:{grpc[node]}",
                "broker.rack": f"rack-{node}",
            }
            for node in IDS
        }
        super().__init__(OdradekFromFile(), folder, len(IDS), SETTINGS | (settings or {}), own)

    @property
    def url(self):
        """The console of node 1."""
        return self.urls[1]

    def read(self, topic, count):
        """The first records of a topic, each as (key, value, headers)."""
        with Consumer(self.grpc, topics=[topic]) as consumer:
            return [record[-3:] for record in itertools.islice(consumer, count)]


class SecuredNodes(Nodes):
    """Nodes whose console and gRPC need a SCRAM login. The nodes themselves use the open Kafka listener."""

    def __init__(self, folder):
        protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,GRPC:SASL_PLAINTEXT,HTTP:SASL_PLAINTEXT"
        users = (f"SCRAM-SHA-512=[name={name},password={secret}]" for name, secret in PASSWORDS.items())
        settings = {
            "listener.security.protocol.map": protocols,
            "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "odradek.scram.users": ",".join(users),
            "authorizer.class.name": STANDARD_AUTHORIZER,
            "super.users": "User:admin;User:ANONYMOUS",
        }
        super().__init__(folder, settings)

    @staticmethod
    def login(user):
        """The `security` argument of a Python client."""
        return Security(tls=False, username=user, password=PASSWORDS[user])

    def fill(self):
        """Create `orders` and `payments` with three records each, and let reader read `orders`."""
        security = self.login("admin")
        with Admin(self.grpc, security=security) as admin, Producer(self.grpc, security=security) as producer:
            admin.create_acls([Acl("User:reader", "read", "topic", "orders")])
            for topic in "orders", "payments":
                admin.create_topic(topic, partition_count=3)
                for number in range(3):
                    producer.publish(topic, f"{topic} record {number}".encode(), partition=number)
