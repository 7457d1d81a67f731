"""Checks whether new certificates may replace those of a running listener. Source: Kafka 4.4.0, SslFactory."""

from __future__ import annotations

import ssl
from contextlib import suppress

from cryptography import x509

from odradek.common.clock import wall_ms
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.security.tls.contexts import TlsContexts


def check_replacement(
    config: NodeConfig, old: TlsContexts, new: TlsContexts, *, compares_names: bool = True
) -> None:
    """Raises ConfigError if the new certificate has expired, has other names, or would lock out other nodes."""
    listener = new.listener
    if old.chain and old.chain != new.chain:
        if not new.chain:
            raise ConfigError(f"the key store of the listener {listener} cannot be removed")
        if (end := new.chain[0].details.not_valid_after_utc).timestamp() * 1000 < wall_ms():
            raise ConfigError(f"the new certificate expired on {end:%Y-%m-%d}")
        if compares_names:
            _check_names(config, old.chain[0].details, new.chain[0].details)
    is_between_nodes = listener in (config.inter_broker_listener_name, *config.controller_listener_names)
    if is_between_nodes and not _handshake_failure(old) and (failure := _handshake_failure(new)):
        raise ConfigError(
            f"nodes connect to each other on the listener {listener}, and its trust store would refuse its"
            f" own certificate: {failure}"
        )


def _check_names(config: NodeConfig, old: x509.Certificate, new: x509.Certificate) -> None:
    before, after = old.subject.rfc4514_string(), new.subject.rfc4514_string()
    if before.lower() != after.lower() and not config.value("ssl.allow.dn.changes"):
        raise ConfigError(
            f"the new certificate is for {after}, not {before}, and ssl.allow.dn.changes is false"
        )
    lost = _alternative_names(old) - _alternative_names(new)
    if lost and not config.value("ssl.allow.san.changes"):
        names = ", ".join(sorted(lost))
        raise ConfigError(f"the new certificate lacks the names {names}, and ssl.allow.san.changes is false")


def _alternative_names(certificate: x509.Certificate) -> set[str]:
    lists = [
        one.value for one in certificate.extensions if isinstance(one.value, x509.SubjectAlternativeName)
    ]
    return {str(name.value) for names in lists for name in names}


def _handshake_failure(tls: TlsContexts) -> str:
    """Tries a handshake of a listener with itself, without the host name check. Returns why it fails, or ""."""
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    context = tls.new_client_context()
    context.check_hostname = False
    client = context.wrap_bio(back, there)
    server = tls.server_context.wrap_bio(there, back, server_side=True)
    try:
        for side in (client, server) * 3:
            with suppress(ssl.SSLWantReadError):
                side.do_handshake()
    except ssl.SSLError as error:
        return tls.reason(error).removeprefix("its certificate is refused: ")
    return ""
