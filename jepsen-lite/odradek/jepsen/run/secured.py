"""Sets up a secured cluster: its certificate, the settings of its nodes, its users and their ACLs."""

from __future__ import annotations

import contextlib
import ipaddress
import secrets
import time
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from odradek.jepsen import logins, wire
from odradek.jepsen.db.cluster import ServerCluster
from odradek.jepsen.db.network import sockets_in
from odradek.jepsen.db.odradek import CONTROLLER, HTTP, INTERNAL, KAFKA_PORTS, has_listener, ports_on
from odradek.jepsen.db.process_ids import node_of
from odradek.jepsen.workloads import metadata
from odradek.jepsen.workloads.spec import ACCESS, AMQP, AMQP_EXCHANGE, GUARDED_QUEUE, WorkerSpec
from odradek.proto.kafka.messages.acls import CreateAclsRequest, CreateAclsResponse
from odradek.proto.kafka.messages.scram import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
)

_HTTP_PORT: Final = 8080
_SESSION_MS: Final = 30_000
"""The time between logins. Each costs librdkafka 25 ms of CPU, and the workloads have about a hundred connections."""
_ANSWER_S: Final = 30.0
_AGAIN_S: Final = 0.1
# Constants of Kafka's protocol.
_SCRAM_SHA_512: Final = 2
_TOPIC, _GROUP, _CLUSTER, _TRANSACTIONAL_ID = 2, 3, 4, 5
_READ, _WRITE, _CREATE, _DELETE, _DESCRIBE, _ALTER_CONFIGS = 3, 4, 5, 6, 8, 11
_LITERAL, _PREFIXED, _ALLOW = 3, 4, 3


def configure(cluster: ServerCluster, folder: Path) -> None:
    """Configure TLS, SASL and the authorizer before the nodes start. The certificate and key go into `folder`."""
    store, ca = write_certificate(folder, [node.address for node in cluster.nodes.values()])
    cluster.ca = str(ca)
    for node in cluster.nodes.values():
        own = {"odradek.http.listener": f"{node.address}:{_HTTP_PORT}"}
        for name, value in (properties(store, ca) | own).items():
            node.set_property(name, value)


def properties(store: Path, ca: Path) -> dict[str, str]:
    """Return the security settings of every node. gRPC, HTTP and AMQP inherit theirs from the Kafka listeners."""
    first = (f"{logins.MECHANISM}=[name={user},password={password}]" for user, password in logins.FIRST)
    own_login = (
        "org.apache.kafka.common.security.scram.ScramLoginModule required "
        f'username="{logins.NODE.user}" password="{logins.NODE.password}";'
    )
    return {
        "listener.security.protocol.map": ",".join(f"{name}:SASL_SSL" for name in KAFKA_PORTS),
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(store),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(ca),
        "sasl.enabled.mechanisms": logins.MECHANISM,
        "sasl.mechanism.inter.broker.protocol": logins.MECHANISM,
        "sasl.mechanism.controller.protocol": logins.MECHANISM,
        **{
            f"listener.name.{name}.{logins.MECHANISM}.sasl.jaas.config".lower(): own_login
            for name in (INTERNAL, CONTROLLER)
        },
        "odradek.scram.users": ",".join(first),
        "connections.max.reauth.ms": str(_SESSION_MS),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": ";".join(f"User:{login.user}" for login in logins.FIRST),
    }


def write_certificate(folder: Path, addresses: Iterable[str]) -> tuple[Path, Path]:
    """Write a self-signed certificate for the addresses, and return the key store and the trust store."""
    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string("CN=jepsen")
    now = datetime.now(UTC)
    hosts = x509.SubjectAlternativeName(x509.IPAddress(ipaddress.ip_address(one)) for one in addresses)
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(days=30))  # faults move the clocks
        .not_valid_after(now + timedelta(days=365))
        .add_extension(hosts, critical=False)
        .sign(key, hashes.SHA256())
        .public_bytes(serialization.Encoding.PEM)
    )
    private = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    store, ca = folder.resolve() / "node.pem", folder.resolve() / "ca.pem"
    store.write_bytes(private + certificate)
    ca.write_bytes(certificate)
    return store, ca


def admit(cluster: ServerCluster, workers: Sequence[WorkerSpec]) -> None:
    """Create the workers' ACLs and the users of `logins.LATER`, and wait until every node has them. Raises OSError."""
    broker = cluster.roles.brokers[0]
    created = cluster.ask(broker, acls_request(workers), 3, CreateAclsResponse, _ANSWER_S)
    altered = cluster.ask(broker, users_request(), 0, AlterUserScramCredentialsResponse, _ANSWER_S)
    if any(one.error_code for one in created.results) or any(one.error_code for one in altered.results):
        raise OSError(f"the cluster does not store the ACLs and users: {created} {altered}")
    deadline = time.monotonic() + _ANSWER_S
    for node in sorted({*cluster.nodes, *cluster.roles.broker_ids}):
        # Nodes apply changes in their order: one that has the last user has the ACLs too.
        while not all(_logs_in(cluster, node, login) for login in logins.LATER):
            if time.monotonic() > deadline:
                raise TimeoutError(f"node {node} does not know the new users\n{cluster.log_tails([node])}")
            time.sleep(_AGAIN_S)


def _logs_in(cluster: ServerCluster, node: int, login: logins.Login) -> bool:
    with sockets_in(cluster.nodes[node_of(node)].namespace):
        connection = wire.Wire(_ANSWER_S)
    with connection, contextlib.suppress(OSError):
        connection.connect(cluster.address_of(node), cluster.ca, login)
        return True
    return False


def users_request() -> AlterUserScramCredentialsRequest:
    """Build the request that adds the later users, changes one bootstrap user's password, and deletes another."""
    salt = secrets.token_bytes(16)
    deletion = AlterUserScramCredentialsRequest.ScramCredentialDeletion(
        name=logins.DELETED_USER.user, mechanism=_SCRAM_SHA_512
    )
    upsertions = [
        AlterUserScramCredentialsRequest.ScramCredentialUpsertion(
            name=user,
            mechanism=_SCRAM_SHA_512,
            iterations=wire.ITERATIONS,
            salt=salt,
            salted_password=wire.salted(password, salt),
        )
        for user, password in logins.LATER
    ]
    return AlterUserScramCredentialsRequest(deletions=[deletion], upsertions=upsertions)


def acls_request(workers: Sequence[WorkerSpec]) -> CreateAclsRequest:
    """Build the request for exactly the ACLs that these workers need."""
    creations = [
        CreateAclsRequest.AclCreation(
            resource_type=resource,
            resource_name=name.removesuffix("*"),
            resource_pattern_type=_PREFIXED if name.endswith("*") else _LITERAL,
            principal=f"User:{login.user}",
            host="*",
            operation=operation,
            permission_type=_ALLOW,
        )
        for login, operation, resource, name in sorted({one for spec in workers for one in _needs(spec)})
    ]
    return CreateAclsRequest(creations=creations)


def _needs(spec: WorkerSpec) -> Iterator[tuple[logins.Login, int, int, str]]:
    """Yield a worker's permissions as (user, operation, resource type, name). A trailing star marks a prefix."""
    user, options = logins.WORKLOAD, spec.options
    for topic in spec.topics:
        yield from ((user, operation, _TOPIC, topic) for operation in (_READ, _WRITE))
    # librdkafka looks for the coordinator of a group also when it never joins. Such groups are named after workers.
    yield user, _DESCRIBE, _GROUP, f"{spec.workload}-*"
    if "group" in options:
        yield user, _READ, _GROUP, options["group"]
    if "transactional_id" in options:
        yield user, _WRITE, _TRANSACTIONAL_ID, options["transactional_id"]
        yield user, _READ, _GROUP, options["transactional_id"]
    if spec.role == "kafka-streams":
        yield from ((user, operation, _TOPIC, f"{options['group']}-*") for operation in (_CREATE, _READ))
    if spec.role == "kafka-admin":
        for topic in metadata.TOPICS:
            yield from ((user, operation, _TOPIC, topic) for operation in (_CREATE, _DELETE, _ALTER_CONFIGS))
    if spec.workload == AMQP:
        yield user, _WRITE, _TOPIC, f"amqp.{AMQP_EXCHANGE}"
        yield from ((user, _READ, _GROUP, topic) for topic in spec.topics)
        yield from ((logins.READER, _READ, kind, f"amqp.{GUARDED_QUEUE}") for kind in (_TOPIC, _GROUP))
    if spec.workload == ACCESS:
        yield logins.READER, _DESCRIBE, _CLUSTER, "kafka-cluster"
        yield from ((logins.READER, _READ, _TOPIC, topic) for topic in spec.topics)


def listeners(cluster: ServerCluster) -> list[tuple[int, str, str, int]]:
    """Return the id, name, host and port of every listener of every process."""
    return [
        (process, name, node.address, port)
        for node in cluster.nodes.values()
        for name, first_port in {**cluster.ports, HTTP: _HTTP_PORT}.items()
        if name == HTTP or has_listener(cluster.roles, node.id, name)
        for process, port in ports_on(cluster.roles, node.id, name, first_port).items()
    ]
