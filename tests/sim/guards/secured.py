"""A node with ACLs, on which everybody may do everything to all topics and groups, and view the cluster.

Only AMQP's clients log in. The tables' other clients are anonymous, and no administrators.
"""

from tests.sim.guards.clients import Clients
from tests.support.security import kafka_permissions

_USERS = " ".join(f'user_{name}="{name}"' for name in ("guest", "owner", "other"))
SECURED = kafka_permissions.AUTHORIZER | {
    "odradek.http.api": "read-write",
    "super.users": "User:guest",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,AMQP:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.amqp.plain.sasl.jaas.config": (
        f"org.apache.kafka.common.security.plain.PlainLoginModule required {_USERS};"
    ),
}
USUAL_ACLS = (
    "ALL TOPIC *",
    "ALL GROUP *",
    "ALL TRANSACTIONAL_ID *",
    "DESCRIBE CLUSTER",
    "DESCRIBE_CONFIGS CLUSTER",
)


def grant(clients: Clients, user: str, *texts: str) -> None:
    """Add ACLs like "READ TOPIC jobs", or "!READ TOPIC jobs" for a denial. Node 1 must be the controller."""
    clients.run(kafka_permissions.grant(clients.node, user, *texts))
