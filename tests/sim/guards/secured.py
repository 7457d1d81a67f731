"""A node with ACLs, on which the anonymous clients of the tables may do everything to all topics and groups.

They may only view the cluster, so they are no administrators. AMQP's clients log in.
"""

from tests.sim.guards.clients import Clients
from tests.support.security.kafka_permissions import AUTHORIZER, acl

from odradek.node.requests.router import after
from odradek.proto.kafka.messages.acls import CreateAclsRequest

_USERS = " ".join(f'user_{name}="{name}"' for name in ("guest", "owner", "other"))
SECURED = AUTHORIZER | {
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
    "DESCRIBE CLUSTER kafka-cluster",
    "DESCRIBE_CONFIGS CLUSTER kafka-cluster",
)


def grant(clients: Clients, user: str, *texts: str) -> None:
    """Add ACLs like "READ TOPIC jobs", or "!READ TOPIC jobs" for a denial."""
    request = CreateAclsRequest()
    for text in texts:
        fields = acl(text, f"User:{user}")._asdict()
        fields["resource_name"] = fields.pop("name")
        fields["resource_pattern_type"] = fields.pop("pattern_type")
        request.creations.append(request.AclCreation(**fields))

    async def create():
        router = clients.node.router
        return await router.send(router.own, request, after(5))

    assert not any(one.error_code for one in clients.run(create()).results)
