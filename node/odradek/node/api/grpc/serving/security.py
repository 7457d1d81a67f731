"""Configures TLS for the gRPC listener and authenticates its calls.

gRPC does the handshakes itself, unless `relay` does, and its Python API has few options. Where it cannot
follow a setting, the listener becomes stricter, or the node says so at its start.
"""

from __future__ import annotations

import logging
import ssl
import sys
from collections.abc import Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

import grpc

from odradek.node.api.grpc.refusal import StatusError, refused
from odradek.node.api.grpc.serving.relay import Caller, TlsRelay
from odradek.node.config import ConfigError
from odradek.node.config.listeners import GRPC_LISTENER
from odradek.node.node import Node
from odradek.node.security.authentication.authenticator import Login, LoginError, TryLaterError
from odradek.proto.kafka.errors import ErrorCode

if TYPE_CHECKING:
    from odradek.node.security.tls.contexts import TlsContexts

AUTHORIZATION_KEY: Final = "authorization"
_ANONYMOUS: Final = Login("User:ANONYMOUS")
_OWN: Final = "listener.name.grpc."

log = logging.getLogger(__name__)


class GrpcSecurity:
    """Finds the principal of each gRPC call, by client certificate or header. Bad TLS settings raise ConfigError."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._security = node.config.security_of(GRPC_LISTENER)
        self._requires_certificate = False
        self.relay: TlsRelay | None = None
        self.needs_login = self._security.uses_sasl
        self.credentials = self._credentials() if self._security.uses_tls else None
        if self.needs_login:
            node.authenticator.prepare(GRPC_LISTENER)

    def peer(self, context: Any) -> str:
        """Return the client's address, in gRPC's notation. Raises StatusError."""
        return str(context.peer()) if self.relay is None else _caller(self.relay, context).peer

    async def identify(self, context: Any, metadata: Mapping[str, Any], client_host: str) -> Login:
        """Authenticate a call, given gRPC's `context` for it. Raises StatusError."""
        try:
            login = self._by_handshake(context) if self._security.uses_tls else _ANONYMOUS
            if self.needs_login:
                header = metadata.get(AUTHORIZATION_KEY)
                return await self._node.authenticator.by_header(GRPC_LISTENER, header, client_host)
        except TryLaterError as error:
            raise refused(ErrorCode.BROKER_NOT_AVAILABLE, str(error)) from None
        except LoginError as error:
            raise refused(ErrorCode.SASL_AUTHENTICATION_FAILED, str(error)) from None
        return login

    async def until_refused(self, context: Any) -> StatusError:
        """Wait until the login of a stream expires or is revoked, and return the error that ends the stream."""
        header = dict(context.invocation_metadata()).get(AUTHORIZATION_KEY)
        try:
            await self._node.authenticator.watch_header(GRPC_LISTENER, header)
        except TryLaterError as error:
            return refused(ErrorCode.BROKER_NOT_AVAILABLE, str(error))
        except LoginError:
            message = "the login has expired, or holds no longer: open a new stream"
            return refused(ErrorCode.SASL_AUTHENTICATION_FAILED, message)

    def _by_handshake(self, context: Any) -> Login:
        tls = self._node.certificates.of(GRPC_LISTENER)
        if self.relay is None:
            facts = context.auth_context()
            least, most = tls.server_context.minimum_version, tls.server_context.maximum_version
            if least == most and facts.get("ssl_tls_version") != [least.name.replace("_", ".").encode()]:
                raise LoginError(f"this listener accepts only {least.name.replace('_', '.')}")
            pem = facts.get("x509_pem_cert")
            certificate = ssl.PEM_cert_to_DER_cert(pem[0].decode()) if pem else None
        else:
            certificate = _caller(self.relay, context).certificate
        if not certificate and (
            tls.client_auth == "required" or (self._requires_certificate and not self.relay)
        ):
            raise LoginError("this listener requires a client certificate")
        return _by_certificate(tls, certificate) if certificate and not self.needs_login else _ANONYMOUS

    def _credentials(self) -> grpc.ServerCredentials | None:
        """Return gRPC's server credentials, or None if the relay does the handshakes."""
        certificates = self._node.certificates
        tls = certificates.of(GRPC_LISTENER)
        # With SASL the principal comes from the login, so an optional certificate is not needed.
        is_optional = tls.client_auth == "requested" and not self.needs_login
        if is_optional:
            log.warning(
                "gRPC cannot make a client certificate optional, so the gRPC listener requires one:"
                " %sssl.client.auth=none admits all clients as User:ANONYMOUS",
                _OWN,
            )
        self._requires_certificate = is_optional or tls.client_auth == "required"
        if self._requires_certificate and sys.platform == "linux":
            self.relay = TlsRelay(certificates, self._node.connections)
            return None
        context = tls.server_context
        if context.minimum_version == context.maximum_version and not _reports_tls_version():
            raise ConfigError(
                f"gRPC can follow {self._security.name_of('ssl.enabled.protocols')} only with grpcio 1.85 or newer,"
                f" and this is {grpc.__version__}: upgrade it, or set {_OWN}ssl.enabled.protocols=TLSv1.2,TLSv1.3"
            )
        if self._security.value("ssl.cipher.suites"):
            name = self._security.name_of("ssl.cipher.suites")
            text = f"gRPC cannot follow {name}, and has its own suites: AES-GCM and ChaCha20, with ECDHE"
            if name.startswith(_OWN):
                raise ConfigError(text)
            log.warning("%s", text)  # the setting was written for Kafka's listeners

        def if_replaced() -> Any:
            """Return the new certificates, or None if unchanged. A gRPC thread calls this before each handshake."""
            nonlocal tls
            before, tls = tls, certificates.of(GRPC_LISTENER)
            return None if tls is before else _configuration(tls)

        return grpc.dynamic_ssl_server_credentials(
            _configuration(tls), if_replaced, self._requires_certificate
        )


def _reports_tls_version() -> bool:
    return [int(part) for part in grpc.__version__.split(".")[:2]] >= [1, 85]


def _caller(relay: TlsRelay, context: Any) -> Caller:
    if (caller := relay.callers.get(context.peer())) is None:
        raise refused(ErrorCode.SASL_AUTHENTICATION_FAILED, "calls must come through the gRPC listener")
    return caller


def _configuration(tls: TlsContexts) -> grpc.ServerCertificateConfiguration:
    return grpc.ssl_server_certificate_configuration([(tls.key_pem, tls.chain_pem)], tls.trusted_pem or None)


@lru_cache(maxsize=1024)
def _by_certificate(tls: TlsContexts, certificate: bytes) -> Login:
    try:
        return Login(tls.principal(certificate))
    except ValueError as error:
        raise LoginError(f"the client certificate gives no principal: {error}") from None
