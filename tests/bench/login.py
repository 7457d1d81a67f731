"""`--login`: nodes with a SASL listener and ACLs for the load. The plain listener serves the nodes and the checks."""

from tests.support.clients import kafka_messages
from tests.support.processes.clusters import Cluster
from tests.support.processes.servers import HOST, quiet_ports

from odradek.proto.kafka.api import ApiKey

USER = "bench"
"""Also the password, and the prefix of the topics and groups that the user may use."""
_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
JAVA = {"sasl.jaas.config": f'{_MODULE} username="{USER}" password="{USER}";'}
LIBRDKAFKA = {"sasl.username": USER, "sasl.password": USER}
_TOPIC, _GROUP, _PREFIXED, _READ, _WRITE, _ALLOW = 2, 3, 4, 3, 4, 3
_PROPERTIES = {
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.login.plain.sasl.jaas.config": f'{_MODULE} user_{USER}="{USER}";',
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


class LoginCluster(Cluster):
    def __init__(self, flavour, folder, nodes, properties):
        self.addresses = {node: f"{HOST}:{port}" for node, port in enumerate(quiet_ports(nodes), 1)}
        super().__init__(flavour, folder, nodes, _PROPERTIES | properties)

    def properties_of(self, node, port=None):
        properties = super().properties_of(node, port)
        for name in "listeners", "advertised.listeners":
            properties[name] += f",LOGIN://{self.addresses[node]}"
        properties["listener.security.protocol.map"] += ",LOGIN:SASL_PLAINTEXT"
        return properties

    def start(self):
        super().start()
        rule = {"principal": f"User:{USER}", "host": "*", "permission_type": _ALLOW}
        rule |= {"resource_name": USER, "resource_pattern_type": _PREFIXED}
        allowed = (_TOPIC, _READ), (_TOPIC, _WRITE), (_GROUP, _READ)
        acls = [rule | {"resource_type": kind, "operation": operation} for kind, operation in allowed]
        response = kafka_messages.ask(self.nodes[1], ApiKey.CREATE_ACLS, 3, creations=acls)
        assert not any(one.error_code for one in response.results), response


def client_settings(stage, credentials):
    """How a client reaches the nodes, with or without a login. `credentials` are `JAVA` or `LIBRDKAFKA`."""
    if not isinstance(stage.cluster, LoginCluster):
        return {"bootstrap.servers": stage.server.bootstrap}
    sasl = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
    return {"bootstrap.servers": stage.cluster.addresses[1], **sasl, **credentials}


def generator_flags(stage):
    """The same for the Go program."""
    settings = client_settings(stage, LIBRDKAFKA)
    return {"address": settings["bootstrap.servers"], "user": settings.get("sasl.username", "")}
