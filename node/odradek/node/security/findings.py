"""Checks a node's listeners, certificates, passwords and authorizer for unsafe settings, for `odradek doctor`.

The command reads the findings with DescribeConfigs, as JSON under the name `SETTING`. So any node can ask any other,
and only a principal that may see the settings sees them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.common.addresses import is_loopback
from odradek.node.config import ListenerSecurity, NodeConfig
from odradek.node.config.definitions import is_password, plain_name
from odradek.node.config.listeners import (
    AMQP_LISTENER,
    AWS_LISTENER,
    GRPC_LISTENER,
    HTTP_LISTENER,
    NON_KAFKA_LISTENERS,
    PRIVATE_LISTENERS,
)
from odradek.node.metadata import amqp_guard
from odradek.node.metadata.image import MetadataImage
from odradek.node.security.authentication import access_keys
from odradek.proto.kafka.config_types import trim

if TYPE_CHECKING:
    from odradek.node.security.tls.contexts import TlsContexts

SETTING: Final = "odradek.security.findings"
EXPIRES_SOON: Final = timedelta(days=30)
_PUBLIC: Final = ("ssl.keystore.certificate.chain", "ssl.truststore.certificates")
_SECRET_IN_JAAS: Final = r"(?i)\b(password|user_\S+|\w*secret)\s*="


class SecurityFinding(NamedTuple):
    """One security problem of a node, with advice. `subject` names the listeners or the setting concerned."""

    check: str
    subject: str
    problem: str
    advice: str
    severity: str = "warning"


def findings(
    config: NodeConfig, certificates: Mapping[str, TlsContexts], now_ms: int
) -> Iterator[SecurityFinding]:
    """Yields all security problems of a node. `certificates` are by listener name."""
    addresses = {
        one.name: (one.host, one.port) for one in config.listeners if one.name not in PRIVATE_LISTENERS
    }
    own = {
        GRPC_LISTENER: config.grpc_listener if config.is_broker else None,
        HTTP_LISTENER: config.http_listener,
        AMQP_LISTENER: config.amqp_listener if config.is_broker else None,
        AWS_LISTENER: config.aws_listener if config.is_broker else None,
    }
    addresses |= {name: address for name, address in own.items() if address is not None}
    if GRPC_LISTENER in addresses and config.grpc_internal and not is_loopback(config.grpc_internal[0]):
        addresses[GRPC_LISTENER] = config.grpc_internal
    listeners = [config.security_of(name) for name in addresses]
    yield from _open([one for one in listeners if not is_loopback(addresses[one.name][0])])
    for security in listeners:
        if security.name == AWS_LISTENER and own[AWS_LISTENER]:  # a Kafka listener may have that name
            yield from _aws_logins(config, security, listeners)
        elif security.uses_sasl:
            yield from _logins(config, security)
    yield from _certificates(certificates, datetime.fromtimestamp(now_ms / 1000, UTC))
    yield from _written_passwords(config)
    yield from _permissions(
        config, any(one.authenticates_clients for one in listeners if one.name not in NON_KAFKA_LISTENERS)
    )


def amqp_findings(config: NodeConfig, image: MetadataImage) -> Iterator[SecurityFinding]:
    """Yields a finding if `amqp_guard` keeps AMQP's exchanges from routing."""
    setting = config.amqp_authorization
    has_effect = setting == amqp_guard.GUARDED or (
        amqp_guard.is_guarded(image, setting) and amqp_guard.has_routes(image)
    )
    if has_effect and config.is_broker and config.value("authorizer.class.name"):
        yield SecurityFinding(
            "permissions", amqp_guard.AMQP_AUTHORIZATION,
            "AMQP's exchanges refuse publishers, and dead letters wait. The ACLs may be from release 0.4.0, in which a"
            " publisher also needed Write on each bound queue.",
            "Check that the publishers of each exchange may reach all queues that are bound to it"
            f" (`odradek queue exchanges`). Then run `{amqp_guard.COMMAND}`.",
            "critical",
        )  # fmt: skip


def _open(listeners: list[ListenerSecurity]) -> Iterator[SecurityFinding]:
    for what, names in (
        ("without TLS", [one.name for one in listeners if not one.uses_tls]),
        (
            "without a login or a certificate",
            [one.name for one in listeners if not one.authenticates_clients],
        ),
    ):
        if names:
            yield SecurityFinding(
                "open-listener", ",".join(names),
                f"These listeners are open to the network {what}: {', '.join(names)}.",
                "Give each SASL_SSL in listener.security.protocol.map, or SSL with ssl.client.auth=required, or the"
                " address 127.0.0.1.",
            )  # fmt: skip


def _aws_logins(
    config: NodeConfig, aws: ListenerSecurity, listeners: list[ListenerSecurity]
) -> Iterator[SecurityFinding]:
    """A signature does not reveal its secret, and needs no SASL mechanism."""
    secured = [one.name for one in listeners if one.authenticates_clients]
    if secured and not aws.authenticates_clients:
        yield SecurityFinding(
            "open-listener", aws.name,
            f"The listener for SQS and SNS accepts any key, although others need a login: {', '.join(secured)}.",
            f"Put {aws.name}:SASL_SSL into listener.security.protocol.map, and give its clients keys with"
            " `odradek user key create`.",
        )  # fmt: skip
    if aws.uses_sasl and not access_keys.are_enabled(config):
        yield SecurityFinding(
            "access-keys", access_keys.SETTING,
            f"No client can log in to SQS and SNS, because {access_keys.SETTING} is not set.",
            "Give all nodes the same long random secret in that setting, and restart them.",
        )  # fmt: skip


def _logins(config: NodeConfig, security: ListenerSecurity) -> Iterator[SecurityFinding]:
    name = security.name
    mechanisms = [one.upper() for one in config.elements(security.name_of("sasl.enabled.mechanisms"))]
    # gRPC, HTTP and AMQP clients send the password itself, even those of a SCRAM user.
    if not security.uses_tls and (
        name in NON_KAFKA_LISTENERS or {"PLAIN", "OAUTHBEARER"}.intersection(mechanisms)
    ):
        yield SecurityFinding(
            "plain-text-password", name,
            f"Passwords or tokens reach the listener {name} in plain text: it has logins without TLS.",
            f"Put {name}:SASL_SSL into listener.security.protocol.map.",
        )  # fmt: skip
    handler = security.text("sasl.server.callback.handler.class", "OAUTHBEARER")
    has_keys = (
        security.text("sasl.oauthbearer.jwks.endpoint.url", "OAUTHBEARER") and "Unsecured" not in handler
    )
    if "OAUTHBEARER" in mechanisms and not has_keys:
        yield SecurityFinding(
            "unsigned-token", name,
            f"The listener {name} takes OAUTHBEARER tokens without a signature: a client can be any user.",
            "Set sasl.oauthbearer.jwks.endpoint.url without the unsecured callback handler, or turn OAUTHBEARER off.",
        )  # fmt: skip


def _certificates(certificates: Mapping[str, TlsContexts], now: datetime) -> Iterator[SecurityFinding]:
    listeners: dict[tuple[datetime, str], list[str]] = {}
    for name, tls in certificates.items():
        for expiry in _expiries(tls):
            listeners.setdefault(expiry, []).append(name)
    for (end, subject), names in listeners.items():
        if end < now + EXPIRES_SOON:
            yield SecurityFinding(
                "certificate", ",".join(names),
                f"The certificate {subject} {'expired' if end < now else 'expires'} on {end:%Y-%m-%d %H:%M} UTC."
                " From then on clients and other nodes refuse to connect.",
                "Replace the file of ssl.keystore.location, or of ssl.truststore.location for an authority."
                " The node needs no restart.",
                "critical" if end < now else "warning",
            )  # fmt: skip


def _expiries(tls: TlsContexts) -> Iterator[tuple[datetime, str]]:
    """Yields the expiry time and subject of each certificate in a listener's chain, and of its trusted authority."""
    chain = [one.details for one in tls.chain]
    if chain and chain[-1].issuer != chain[-1].subject:
        with suppress(ValueError):  # OpenSSL reads more certificates than `cryptography`
            issuers = [one.details for one in tls.trusted if tls.chain[-1].is_issued_by(one)]
            chain += sorted(issuers, key=lambda one: one.not_valid_after_utc)[-1:]
    for one in chain:
        yield one.not_valid_after_utc, one.subject.rfc4514_string()


def _written_passwords(config: NodeConfig) -> Iterator[SecurityFinding]:
    names = [
        name
        for name, text in sorted(config.written().items())
        if is_password(name) and text.strip() and plain_name(name) not in _PUBLIC
        if not name.endswith("sasl.jaas.config") or re.search(_SECRET_IN_JAAS, text)
    ]
    if names:
        yield SecurityFinding(
            "plain-text-password", "settings",
            f"The settings hold passwords in plain text: {', '.join(names)}.",
            "Keep them in a file that only the node may read, and refer to it with config.providers and"
            " ${file:PATH:KEY}.",
        )  # fmt: skip


def _permissions(config: NodeConfig, authenticates_clients: bool) -> Iterator[SecurityFinding]:
    if not config.value("authorizer.class.name"):
        if authenticates_clients:
            yield SecurityFinding(
                "permissions", "authorizer.class.name",
                "Clients say who they are, but there is no authorizer: each of them may do everything.",
                "Set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer and super.users,"
                " and give the other users ACLs.",
            )  # fmt: skip
        return
    if config.value("allow.everyone.if.no.acl.found"):
        yield SecurityFinding(
            "permissions", "allow.everyone.if.no.acl.found",
            "Every client may do everything with a resource that has no ACL.",
            "Give each user ACLs, then remove allow.everyone.if.no.acl.found.",
        )  # fmt: skip
    if "User:ANONYMOUS" in map(trim, str(config.value("super.users")).split(";")):
        yield SecurityFinding(
            "permissions", "super.users",
            "User:ANONYMOUS is a super user: a client that does not say who it is may do everything.",
            "Let the nodes log in to each other, and name their principal in super.users instead.",
        )  # fmt: skip
