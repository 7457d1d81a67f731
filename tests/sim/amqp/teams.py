"""A simulated node with logins and ACLs, for tests in which several AMQP users meet."""

import json

from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.health.checks import CheckedStage
from tests.support.security.kafka_permissions import AUTHORIZER, acl

from odradek.node.metadata.image import ResourceType
from odradek.node.security import findings
from odradek.node.security.authorization.acls import ANY

RULE = "odradek.amqp.authorization"
_USERS = " ".join(f'user_{name}="{name}"' for name in ("root", "ann", "bob", "eve"))
_SETTINGS = AUTHORIZER | {
    "super.users": "User:ANONYMOUS;User:root",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,AMQP:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.amqp.plain.sasl.jaas.config": (
        f"org.apache.kafka.common.security.plain.PlainLoginModule required {_USERS};"
    ),
}


def secured_stage():
    return listening(CheckedStage(_SETTINGS))


def is_guard_reported(stage):
    """Whether node 1 tells `odradek doctor` of the guard of its routes, and of the command that ends it."""
    resource = {"resource_type": ResourceType.BROKER, "resource_name": "1"}
    resource["configuration_keys"] = [findings.SETTING]
    (config,) = stage.ask("DESCRIBE_CONFIGS", resources=[resource]).results[0].configs
    return any(
        f"odradek config set cluster {RULE}=exchange" in one["advice"] for one in json.loads(config.value)
    )


class Teams:
    """The users of the virtual host `vhost`, of whom `root` is a super user."""

    def __init__(self, stage, vhost):
        self.stage = stage
        self.vhost = vhost
        self.root = self.client("root")

    def client(self, user):
        return StagedClient(self.stage, virtual_host=self.vhost, user=user, pause_s=0.05)

    def grant(self, user, *texts):
        """Add ACLs like "WRITE jobs", "READ GROUP jobs" or "!ALL mail.*".

        A name is one of the virtual host, unless it begins with /."""
        creations = []
        for text in texts:
            operation, *_, name = text.split()
            kind = "GROUP" if " GROUP " in text else "TOPIC"
            topic = name[1:] if name.startswith("/") else f"amqp-{self.vhost}.{name}"
            fields = acl(f"{operation} {kind} {topic}", f"User:{user}")._asdict()
            fields["resource_name"] = fields.pop("name")
            fields["resource_pattern_type"] = fields.pop("pattern_type")
            creations.append(fields)
        assert not any(one.error_code for one in self.stage.ask("CREATE_ACLS", creations=creations).results)

    def user(self, user, *texts):
        """Return a client of a user who has gained these ACLs."""
        self.grant(user, *texts)
        return self.client(user)

    def revoke(self, user):
        """Delete all ACLs of a user."""
        wanted = dict.fromkeys(
            ["resource_type_filter", "pattern_type_filter", "operation", "permission_type"], ANY
        )
        wanted |= {"principal_filter": f"User:{user}", "resource_name_filter": None, "host_filter": None}
        assert self.stage.ask("DELETE_ACLS", filters=[wanted]).filter_results[0].matching_acls

    def topic(self, configs=()):
        """Create the Kafka topic that has the name of the virtual host. Returns the arguments of an alias."""
        self.stage.create(self.vhost, configs)
        return {"x-odradek-topic": self.vhost}

    def records(self):
        return self.stage.values(self.vhost)

    def publish(self, user, exchange, key="", body=b"m", **properties):
        """Publish on a new connection. Returns "ack", "nack" or "returned", or the code of the refusal."""
        client = self.client(user)
        confirm = client.publish(exchange, key, body, **properties)
        self.stage.until(confirm.done)
        if confirm.result() is None:
            return client.closed.code
        client.close()
        if client.returned:
            return "returned"
        return "ack" if confirm.result() else "nack"

    def take(self, queue, after_s=0):
        """Return the bodies of a queue's ready messages."""
        self.stage.wait(after_s)
        return [one.body for one in iter(lambda: self.root.get(queue, no_ack=True), None)]

    def waiting_dead_letters(self, queue):
        """Return how many dead letters of a queue wait, and why."""
        amqp = self.stage.node.broker._node.amqp
        counting = amqp.queues.catalog.count(amqp.ports.image().declared_queues[f"amqp-{self.vhost}.{queue}"])
        task = self.stage.node.machine.loop.create_task(counting)
        self.stage.until(task.done)
        return task.result().archiving, task.result().problem
