"""A broker in this process whose AWS listener has TLS, keys and ACLs. gRPC is open, to a super user."""

import itertools
import json
from contextlib import ExitStack, closing, contextmanager

from tests.support.clients.aws import aws_client
from tests.support.processes.hosts import queue_broker
from tests.support.security.pki import Authority

from odradek.client.descriptions import Acl
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER

SETTINGS = {
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,AWS:SASL_SSL",
    "delegation.token.secret.key": "token-secret",
    "connection.failed.authentication.delay.ms": "0",
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:root;User:ANONYMOUS",
}


class SecuredBroker:
    def __init__(self, folder, settings, stack):
        self.ca = Authority(folder / "ca")
        self._audit = folder / "audit.log"
        self._stack = stack
        self._numbers = itertools.count(1)
        own = SETTINGS | self.ca.node_properties() | {"odradek.audit.log": str(self._audit)}
        self.broker = stack.enter_context(queue_broker(settings=own | settings, grpc=True))
        self.url = self.broker.aws_endpoint_url
        self.admin = stack.enter_context(self.broker.admin())

    @property
    def node(self):
        return self.broker.broker._server._node

    def user(self, *rights, name=None):
        """Create a user with a key. A right is written as in `acl`."""
        name = name or f"user{next(self._numbers)}"
        self.admin.set_user(name, "password")
        key, secret = self.admin.create_access_key(name)
        if rights:
            self.admin.create_acls([acl(name, right) for right in rights])
        return KeyUser(self, name, key.key_id, secret)

    def client(self, service, key, secret, **config):
        client = aws_client(service, self.url, key=key, secret=secret, verify=self.ca.file, **config)
        return self._stack.enter_context(closing(client))

    def audited(self, event, principal):
        lines = map(json.loads, self._audit.read_text().splitlines())
        return [line for line in lines if (line["event"], line.get("principal")) == (event, principal)]


class KeyUser:
    def __init__(self, secured, name, key, secret):
        self.name = name
        self.principal = f"User:{name}"
        self.key = key
        self.secret = secret
        self._secured = secured

    def client(self, service="sqs", **config):
        return self._secured.client(service, self.key, self.secret, **config)


def acl(user, right):
    """`right` is such as "read topic sqs.orders". A name that ends with `*` is a prefix."""
    operation, resource_type, name = right.split()
    return Acl(f"User:{user}", operation, resource_type, name.removesuffix("*"), prefixed=name.endswith("*"))


@contextmanager
def secured_broker(folder, settings=None):
    with ExitStack() as stack:
        yield SecuredBroker(folder, settings or {}, stack)


def code_of(call, **parameters):
    """The code of the error that a call of boto3 ends with, or None."""
    from botocore.exceptions import ClientError

    try:
        call(**parameters)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None
