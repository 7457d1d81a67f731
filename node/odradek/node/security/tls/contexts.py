"""Makes the `ssl.SSLContext`s of a listener from its `ssl.*` settings. It reads files, so it blocks.

Unlike in Kafka, `ssl.cipher.suites` cannot reorder the suites of TLS 1.3, and the node does not tell clients which
CAs it trusts. The default suites of TLS 1.2 use ECDHE and no SHA-1.
"""

from __future__ import annotations

import ctypes
import logging
import os
import re
import secrets
import ssl
import sys
import tempfile
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat

from odradek.node.config import ConfigError, ListenerSecurity, NodeConfig
from odradek.node.config.listeners import GRPC_LISTENER
from odradek.node.security.tls.same_subject import context_trusting
from odradek.node.security.tls.stores import (
    TlsIdentity,
    key_store_name,
    read_identity,
    read_trusted,
    trust_store_name,
)
from odradek.node.security.tls.subjects import MappingRules, subject_of
from odradek.node.security.tls.x509 import Certificate, pem_of

_VERSIONS: Final = {"TLSv1.2": ssl.TLSVersion.TLSv1_2, "TLSv1.3": ssl.TLSVersion.TLSv1_3}
_VERIFY_MODES: Final = {"required": ssl.CERT_REQUIRED, "requested": ssl.CERT_OPTIONAL, "none": ssl.CERT_NONE}
_DEFAULT_CIPHERS: Final = "ECDHE+AES128+AESGCM:ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AES+SHA256:ECDHE+AES+SHA384"
"""The default cipher suites of TLS 1.2. AES-128 comes first, because it costs the least."""
_WEAK: Final = {
    66: "its key is too short: RSA needs 2048 bits, and EC 224",
    67: "the key of an issuer, in its chain or in {}, is too short: RSA needs 2048 bits, and EC 224",
    68: "it, or an issuer in its chain, is signed with SHA-1 or MD5, and needs SHA-256",
}
"""Explanations for a peer's weak certificate, by OpenSSL's verification code."""
_MFD_CLOEXEC: Final = 1

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, eq=False)
class TlsContexts:
    """The SSL contexts, certificates and principal mapping rules of one listener, until they are reloaded."""

    listener: str
    server_context: ssl.SSLContext
    client_context: ssl.SSLContext
    new_client_context: Callable[[], ssl.SSLContext]
    key_pem: bytes = field(repr=False)
    chain: list[Certificate]
    """The node's certificate chain. Empty, like the key, if the node only connects to this listener and has no key."""
    trusted: list[Certificate]
    trust_store: str
    """The setting and the file of the trust store, for error messages."""
    client_auth: str
    """The effective `ssl.client.auth`: required, requested or none."""
    expires_ms: int
    """When the listener's own certificate expires; 0 without one."""
    cipher_suites: frozenset[str]
    """The allowed suites, by OpenSSL's names. Checked after a handshake: Python cannot turn off those of TLS 1.3."""
    rules: MappingRules
    uses_sasl: bool
    """With SASL the login names the principal, so no mapping rule needs to match a client's certificate."""

    @property
    def chain_pem(self) -> bytes:
        return pem_of(self.chain)

    @property
    def trusted_pem(self) -> bytes:
        return pem_of(self.trusted)

    def reason(self, error: BaseException) -> str:
        """Explains a failed handshake in words for the log."""
        code = getattr(error, "reason", None)
        text = getattr(error, "verify_message", None) or (
            code.lower().replace("_", " ") if code else str(error)
        )
        if code == "PEER_DID_NOT_RETURN_A_CERTIFICATE":
            return "it has sent no certificate, and ssl.client.auth is required"
        if isinstance(error, ssl.SSLCertVerificationError):
            cause = _WEAK.get(error.verify_code, "").format(self.trust_store) or text
            return f"its certificate is refused: {cause}"
        if code in ("CA_MD_TOO_WEAK", "CA_KEY_TOO_SMALL"):  # OpenSSL has completed the node's own chain
            return f"an issuer of this node's certificate in {self.trust_store} has a short key or is signed with SHA-1"
        return text

    def principal(self, certificate: bytes | None) -> str:
        """Returns a client's principal from its certificate in DER. Raises ValueError if no mapping rule applies."""
        return "User:" + (self.rules.name_of(subject_of(certificate)) if certificate else "ANONYMOUS")


def load(config: NodeConfig, listener: str) -> TlsContexts:
    """Reads a listener's key store and trust store, and builds its contexts. Raises ConfigError."""
    security = config.security_of(listener)
    identity, client_auth = read_identity(security), _client_auth(security)
    if identity is None and _is_served(config, listener):
        raise ConfigError(
            f"the listener {listener} uses {security.protocol} and has no key: set ssl.keystore.location,"
            " or ssl.keystore.key and ssl.keystore.certificate.chain"
        )
    require_trust_store(config, listener)
    chain, trusted = identity.chain if identity else [], read_trusted(security)
    if cause := "; ".join(filter(None, (one.weakness() for one in chain))):  # OpenSSL may not check
        raise ConfigError(f"{key_store_name(security)} cannot be used: {cause}")
    server = context_trusting(trusted, chain, partial(_context, security, identity, ssl.PROTOCOL_TLS_SERVER))
    new_client = partial(
        context_trusting, trusted, chain, partial(_context, security, identity, ssl.PROTOCOL_TLS_CLIENT)
    )
    client = new_client()
    suites = _set_versions_and_ciphers(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), security)
    try:
        rules = MappingRules(security.text("ssl.principal.mapping.rules"))
    except ValueError as error:
        raise ConfigError(f"{security.name_of('ssl.principal.mapping.rules')}: {error}") from None
    trust_store = trust_store_name(security)
    if weak := [text for one in trusted if (text := one.weakness(is_trusted=True))]:
        log.warning("%s has entries that no handshake accepts: %s", trust_store, "; ".join(weak))
    trusted = trusted or [*map(Certificate.of, client.get_ca_certs(True))]
    key_pem, expires_ms = b"", 0
    if identity is not None:
        key_pem = identity.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, serialization.NoEncryption())
        expires_ms = int(chain[0].details.not_valid_after_utc.timestamp() * 1000)
    return TlsContexts(
        listener, server, client, new_client, key_pem, chain, trusted, trust_store, client_auth, expires_ms, suites,
        rules, security.uses_sasl,
    )  # fmt: skip


def require_trust_store(config: NodeConfig, listener: str) -> None:
    """Raises ConfigError if a listener asks for client certificates, and names no CAs that may issue them."""
    security = config.security_of(listener)
    has_store = security.text("ssl.truststore.location") or security.text("ssl.truststore.certificates")
    if _client_auth(security) != "none" and not has_store and _is_served(config, listener):
        raise ConfigError(
            f"{security.name_of('ssl.client.auth')}={_client_auth(security)} needs a trust store for the listener"
            f" {listener}, or anybody with a certificate of a public CA could connect: set ssl.truststore.location to"
            " the file with the CA of your clients"
        )


def _is_served(config: NodeConfig, listener: str) -> bool:
    """False for the controllers' listener on a node that only connects to it."""
    return config.is_controller or listener not in config.controller_listener_names


def client_context(security: ListenerSecurity) -> ssl.SSLContext:
    """Builds the context of a client that is no node, and may have no key. Raises ConfigError."""
    identity = read_identity(security)
    make = partial(_context, security, identity, ssl.PROTOCOL_TLS_CLIENT)
    return context_trusting(read_trusted(security), identity.chain if identity else [], make)


def _context(
    security: ListenerSecurity, identity: TlsIdentity | None, side: int, trusted: Sequence[Certificate]
) -> ssl.SSLContext:
    context = ssl.SSLContext(side)
    if side == ssl.PROTOCOL_TLS_SERVER:
        context.verify_mode = _VERIFY_MODES[_client_auth(security)]
        if security.name == GRPC_LISTENER:
            context.set_alpn_protocols(["h2"])
        context.num_tickets = 0  # connections last long, and a resumed session would outlive its certificate
    else:
        context.check_hostname = _checks_host(security)
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # Java trusts each entry, not only roots
    _set_versions_and_ciphers(context, security)
    try:
        if trusted:
            context.load_verify_locations(cadata=pem_of(trusted).decode())
        elif side == ssl.PROTOCOL_TLS_CLIENT:
            context.set_default_verify_paths()
    except ssl.SSLError:
        raise ConfigError(f"{trust_store_name(security)} cannot be used: a certificate is damaged") from None
    if identity is not None:
        try:
            _set_identity(context, identity)
        except OSError as error:
            raise ConfigError(f"{key_store_name(security)} cannot be used: {error}") from None
    return context


def _client_auth(security: ListenerSecurity) -> str:
    if security.uses_sasl and security.name_of("ssl.client.auth") == "ssl.client.auth":
        return "none"  # KIP-684: on SASL_SSL, ssl.client.auth counts only with the listener's prefix
    return security.text("ssl.client.auth")


def _checks_host(security: ListenerSecurity) -> bool:
    setting = "ssl.endpoint.identification.algorithm"
    algorithm = security.text(setting)
    if algorithm.lower() not in ("https", "ldaps", ""):
        raise ConfigError(f"{security.name_of(setting)}={algorithm} is not valid: it must be https or empty")
    return bool(algorithm)


def _elements(security: ListenerSecurity, setting: str) -> tuple[str, ...]:
    value = security.value(setting)
    return value if isinstance(value, tuple) else ()


def _set_versions_and_ciphers(context: ssl.SSLContext, security: ListenerSecurity) -> frozenset[str]:
    """Applies the settings for TLS versions and cipher suites to a context, and returns the allowed suites."""
    enabled = _elements(security, "ssl.enabled.protocols")
    if not enabled:  # as in Java, ssl.protocol only gives the default
        enabled = ("TLSv1.2",) if security.text("ssl.protocol") == "TLSv1.2" else tuple(_VERSIONS)
    versions = {_VERSIONS[name] for name in enabled if name in _VERSIONS}
    if not versions:
        raise ConfigError(f"{security.name_of('ssl.enabled.protocols')} has neither TLSv1.2 nor TLSv1.3")
    context.set_ciphers(_DEFAULT_CIPHERS)
    suites = [one["name"] for one in context.get_ciphers()]
    if wanted := _elements(security, "ssl.cipher.suites"):
        suites, versions = _choose_ciphers(context, security.name_of("ssl.cipher.suites"), wanted, versions)
    context.minimum_version, context.maximum_version = min(versions), max(versions)
    return frozenset(suites)


def _choose_ciphers(
    context: ssl.SSLContext, setting: str, wanted: tuple[str, ...], versions: set[ssl.TLSVersion]
) -> tuple[list[str], set[ssl.TLSVersion]]:
    """Returns the `wanted` cipher suites that OpenSSL has, and the TLS `versions` that can use one of them."""
    context.set_ciphers("HIGH:!aNULL:!PSK:!SRP:!kDHE")
    known = context.get_ciphers()
    of_13 = [one["name"] for one in known if one["protocol"] == "TLSv1.3"]
    of_12 = {one["name"] for one in known}.difference(of_13)
    new = [name for name in wanted if name in of_13]
    old = [_openssl_name(name) for name in wanted if "_WITH_" in name and _openssl_name(name) in of_12]
    if old:
        context.set_ciphers(":".join(old))
    if new and of_13[0] not in new:  # most handshakes would choose OpenSSL's first suite, and be refused
        new = []
    versions = {one for one in versions if (new if one is ssl.TLSVersion.TLSv1_3 else old)}
    if not versions:
        raise ConfigError(
            f"{setting} has no suite that this node can use with ssl.enabled.protocols. TLS 1.3 needs"
            f" {of_13[0]} in the list. TLS 1.2 needs one such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
        )
    return new + old, versions


def _openssl_name(iana: str) -> str:
    """Translates a cipher suite's name: TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256 is ECDHE-RSA-AES128-SHA256."""
    name = re.sub(r"^TLS_(RSA_WITH_)?|WITH_|CBC_|(?<=AES)_|(?<=POLY1305)_SHA256", "", iana)
    return name.replace("_", "-")


def _set_identity(context: ssl.SSLContext, identity: TlsIdentity) -> None:
    """Loads key and chain into a context. Python needs a file for that: it is encrypted, and on Linux in memory."""
    password = secrets.token_hex().encode()
    encryption = serialization.BestAvailableEncryption(password)
    data = identity.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, encryption) + pem_of(identity.chain)
    with ExitStack() as stack:
        if (descriptor := _create_memory_file()) >= 0:
            stack.callback(os.close, descriptor)
            path = Path(f"/proc/self/fd/{descriptor}")
        else:  # not a NamedTemporaryFile, which Windows lets nobody else open
            path = Path(stack.enter_context(tempfile.TemporaryDirectory()), "key")
        path.write_bytes(data)
        context.load_cert_chain(path, password=password)


def _create_memory_file() -> int:
    """Returns the descriptor of a new file in memory, or -1. conda-forge's Python lacks `os.memfd_create`."""
    create = getattr(ctypes.CDLL(None), "memfd_create", None) if sys.platform == "linux" else None
    return -1 if create is None else int(create(b"key", _MFD_CLOEXEC))
