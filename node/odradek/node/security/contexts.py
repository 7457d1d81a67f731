"""Makes the `ssl.SSLContext`s of a listener from its `ssl.*` settings. It reads files, so it blocks."""

from __future__ import annotations

import os
import re
import secrets
import ssl
import tempfile
from dataclasses import dataclass, field
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.config.security import ListenerSecurity
from odradek.node.security.stores import Identity, read_identity, read_trusted
from odradek.node.security.subjects import MappingRules, subject_of

_VERSIONS: Final = {"TLSv1.2": ssl.TLSVersion.TLSv1_2, "TLSv1.3": ssl.TLSVersion.TLSv1_3}
_VERIFY_MODES: Final = {"required": ssl.CERT_REQUIRED, "requested": ssl.CERT_OPTIONAL, "none": ssl.CERT_NONE}
_DEFAULT_CIPHERS: Final = "ECDHE+AES128+AESGCM:ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AES+SHA256:ECDHE+AES+SHA384"
"""For TLS 1.2. AES-128 costs the least."""


@dataclass(frozen=True, slots=True)
class Tls:
    """What one listener uses, until its certificates are replaced."""

    listener: str
    server_context: ssl.SSLContext
    client_context: ssl.SSLContext
    key_pem: bytes = field(repr=False)
    chain_pem: bytes
    """Empty, like the key, if the node only connects to this listener and has no key store for it."""
    trusted_pem: bytes
    client_auth: str
    """required, requested or none."""
    expires_ms: int
    """Of the listener's own certificate; 0 without one."""
    cipher_suites: frozenset[str]
    """OpenSSL's names. A handshake must be checked against them: Python cannot turn off those of TLS 1.3."""
    rules: MappingRules

    def principal(self, certificate: bytes | None) -> str:
        """Of a client, from its certificate in DER. Raises ValueError if no mapping rule applies."""
        return "User:" + (self.rules.name_of(subject_of(certificate)) if certificate else "ANONYMOUS")


def load(config: NodeConfig, listener: str) -> Tls:
    """Raises ConfigError."""
    security = config.security_of(listener)
    identity, client_auth = read_identity(security), _client_auth(security)
    if identity is None and (config.is_controller or listener not in config.controller_listener_names):
        raise ConfigError(
            f"the listener {listener} uses {security.protocol} and has no key: set ssl.keystore.location,"
            " or ssl.keystore.key and ssl.keystore.certificate.chain"
        )
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server.verify_mode = _VERIFY_MODES[client_auth]
    server.num_tickets = 0  # connections last long, and a resumed session would outlive its certificate
    client.check_hostname = _checks_host(security)
    trusted_pem = _pem(read_trusted(security))
    for context in server, client:
        context.options |= ssl.OP_NO_RENEGOTIATION
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # Java trusts each entry, not only roots
        suites = _set_versions_and_ciphers(context, security)
        if trusted_pem:
            context.load_verify_locations(cadata=trusted_pem.decode())
        elif context.verify_mode != ssl.CERT_NONE:
            context.set_default_verify_paths()
        if identity is not None:
            _set_identity(context, identity, listener)
    try:
        rules = MappingRules(security.text("ssl.principal.mapping.rules"))
    except ValueError as error:
        raise ConfigError(f"{security.name_of('ssl.principal.mapping.rules')}: {error}") from None
    trusted_pem = trusted_pem or "".join(map(ssl.DER_cert_to_PEM_cert, client.get_ca_certs(True))).encode()
    key_pem, chain_pem, expires_ms = b"", b"", 0
    if identity is not None:
        key_pem = identity.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, serialization.NoEncryption())
        chain_pem = _pem(identity.chain)
        expires_ms = int(identity.chain[0].not_valid_after_utc.timestamp() * 1000)
    return Tls(
        listener, server, client, key_pem, chain_pem, trusted_pem, client_auth, expires_ms, suites, rules
    )


def _pem(certificates: list[x509.Certificate]) -> bytes:
    return b"".join(one.public_bytes(Encoding.PEM) for one in certificates)


def _client_auth(security: ListenerSecurity) -> str:
    if security.uses_sasl and security.name_of("ssl.client.auth") == "ssl.client.auth":
        return "none"  # KIP-684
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
    """Returns the cipher suites that are allowed."""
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
    """Returns those of `wanted` that OpenSSL has, and those of `versions` that have one of them."""
    context.set_ciphers("HIGH:!aNULL:!PSK:!SRP:!kDHE")
    known = context.get_ciphers()
    of_13 = [one["name"] for one in known if one["protocol"] == "TLSv1.3"]
    of_12 = {one["name"] for one in known}.difference(of_13)
    new = [name for name in wanted if name in of_13]
    old = [_openssl_name(name) for name in wanted if "_WITH_" in name and _openssl_name(name) in of_12]
    if old:
        context.set_ciphers(":".join(old))
    if new and of_13[0] not in new:  # it would be chosen in nearly every handshake, and then refused
        new = []
    versions = {one for one in versions if (new if one is ssl.TLSVersion.TLSv1_3 else old)}
    if not versions:
        raise ConfigError(
            f"{setting} has no suite that this node can use with ssl.enabled.protocols. TLS 1.3 needs"
            f" {of_13[0]} in the list. TLS 1.2 needs one such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
        )
    return new + old, versions


def _openssl_name(iana: str) -> str:
    """TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256 is ECDHE-RSA-AES128-SHA256."""
    name = re.sub(r"^TLS_(RSA_WITH_)?|WITH_|CBC_|(?<=AES)_|(?<=POLY1305)_SHA256", "", iana)
    return name.replace("_", "-")


def _set_identity(context: ssl.SSLContext, identity: Identity, listener: str) -> None:
    """Python takes a key only from a file. That file is encrypted, and on Linux it is in memory."""
    password = secrets.token_hex().encode()
    encryption = serialization.BestAvailableEncryption(password)
    data = identity.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, encryption) + _pem(identity.chain)
    in_memory = hasattr(os, "memfd_create")
    try:
        with open(os.memfd_create("key"), "wb") if in_memory else tempfile.NamedTemporaryFile() as file:
            file.write(data)
            file.flush()
            path = f"/proc/self/fd/{file.fileno()}" if in_memory else file.name
            context.load_cert_chain(path, password=password)
    except OSError as error:
        raise ConfigError(f"OpenSSL refuses the key store of the listener {listener}: {error}") from None
