"""Clusters of each form whose clients log in as admin or alice, and need permissions."""

from confluent_kafka.admin import AclBinding, AdminClient
from tests.support.clients.toolchains import kafka_tool
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.roles import Isolated
from tests.support.processes.servers import HOST, quiet_ports

from odradek.node.security.authorization.access import STANDARD_AUTHORIZER

MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
USERS = " ".join(f'user_{name}="{name}-secret"' for name in ("admin", "node", "alice"))
FORMS = {
    "one node": lambda folder: Cluster(OdradekFromFile(), folder, 1),
    "three nodes": lambda folder: Cluster(OdradekFromFile(), folder, 3),
    "separate roles": lambda folder: Isolated(folder, brokers=2, controllers=1),
}


def jaas(user):
    return f'{MODULE} username="{user}" password="{user}-secret"'


class Secured:
    """The listener PLAINTEXT, whose clients have no permission, tells `Cluster` whether a node serves."""

    def __init__(self, cluster):
        self.cluster, addresses = cluster, []
        for server in cluster.nodes.values():
            given, address = server.properties, f"{HOST}:{quiet_ports(1)[0]}"
            settings = {
                "authorizer.class.name": STANDARD_AUTHORIZER,
                "super.users": "User:admin;User:node",  # until the first ACL exists
                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
                "sasl.enabled.mechanisms": "PLAIN",
                "sasl.mechanism.controller.protocol": "PLAIN",
                "listener.name.controller.plain.sasl.jaas.config": (
                    f"{jaas('admin' if 'controller' in given['process.roles'] else 'node')} {USERS};"
                ),
                "group.initial.rebalance.delay.ms": "0",
                "odradek.audit.log": str(cluster.folder / "audit.log"),
            }
            if "broker" in given["process.roles"]:
                addresses.append(address)
                settings |= {
                    "listeners": f"{given['listeners']},SASL://{address}",
                    "advertised.listeners": f"PLAINTEXT://{server.bootstrap},SASL://{address}",
                    "inter.broker.listener.name": "SASL",
                    "sasl.mechanism.inter.broker.protocol": "PLAIN",
                    "listener.name.sasl.plain.sasl.jaas.config": f"{jaas('node')} {USERS};",
                }
            server.configure(settings)
        self.bootstrap, self.brokers = ",".join(addresses), len(addresses)
        cluster.start()
        self.admin = AdminClient(self.login("admin"))

    def login(self, user):
        return {
            "bootstrap.servers": self.bootstrap,
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.username": user,
            "sasl.password": f"{user}-secret",
        }

    def java_login(self, user):
        """The path of a file with the settings of a Java client."""
        file = self.cluster.folder / f"{user}.properties"
        file.write_text(
            f"bootstrap.servers={self.bootstrap}\nsecurity.protocol=SASL_PLAINTEXT\n"
            f"sasl.mechanism=PLAIN\nsasl.jaas.config={jaas(user)};\n"
        )
        return str(file)

    def tool(self, user, name, arguments):
        """What a tool of Kafka prints."""
        connection = "--bootstrap-server", self.bootstrap, "--command-config", self.java_login(user)
        return kafka_tool(f"org.apache.kafka.tools.{name}", *connection, *arguments.split(), timeout_s=120)


def results(futures):
    return [future.result(60) for future in futures.values()]


def allow(resource, name, user, operation, kind=AclBinding):
    return kind(resource, name, "LITERAL", f"User:{user}", "*", operation, "ALLOW")
