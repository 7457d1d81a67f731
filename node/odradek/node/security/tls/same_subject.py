"""Lets a trust store hold several certificates with the same subject and different keys, as after a CA's renewal.

Java tries each of them. OpenSSL tries only the first, unless the peer's certificate names its issuer's key. So a
handshake switches to a context that has only the right one, as soon as the peer has sent its certificates."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from itertools import islice
from typing import Any, Final

from odradek.node.security.tls.x509 import Certificate

_HANDSHAKE_RECORD, _CERTIFICATE_MESSAGE = 22, 11
_CHAIN_MAX: Final = 10
"""The most certificates of a peer that are looked at, as in Java."""
_CONTEXTS_MAX: Final = 32
_NO_COMPRESSED_CERTIFICATES: Final = 1 << 33
"""SSL_OP_NO_RX_CERTIFICATE_COMPRESSION of OpenSSL 3.2, for which Python has no name."""


def context_trusting(
    trusted: Sequence[Certificate],
    own: Sequence[Certificate],
    new_context: Callable[[Sequence[Certificate]], ssl.SSLContext],
) -> ssl.SSLContext:
    """Returns an SSL context that trusts all of `trusted`. `new_context` builds a context from a list of certificates.

    OpenSSL completes the node's chain `own` from the trust store, so certificates with the name of its issuer but
    another key are left out."""
    keys: dict[bytes, set[bytes]] = {}
    for one in trusted:
        keys.setdefault(one.subject, set()).add(one.key)
    same_subject = [one for one in trusted if len(keys[one.subject]) > 1]
    if not same_subject:
        return new_context(trusted)

    def misleading(chain: Sequence[Certificate]) -> frozenset[Certificate]:
        right: dict[bytes, bytes] = {}
        for link in chain:
            for one in same_subject:
                if one.subject not in right and (one == link or link.is_issued_by(one)):
                    right[one.subject] = one.key
        return frozenset(one for one in same_subject if right.get(one.subject, one.key) != one.key)

    @lru_cache(_CONTEXTS_MAX)
    def without(left_out: frozenset[Certificate]) -> ssl.SSLContext:
        return new_context([one for one in trusted if one not in left_out])

    def on_message(
        connection: Any, direction: str, version: int, record: int, kind: int, data: bytes
    ) -> None:
        if (direction, record, kind) == ("read", _HANDSHAKE_RECORD, _CERTIFICATE_MESSAGE):
            chain = list(islice(_certificates(data, version >= ssl.TLSVersion.TLSv1_3), _CHAIN_MAX))
            connection.context = without(misleading(chain))

    left_out = misleading(own)
    context = new_context([one for one in trusted if one not in left_out])
    if ssl.OPENSSL_VERSION_INFO >= (3, 2):
        context.options |= _NO_COMPRESSED_CERTIFICATES
    context._msg_callback = on_message  # type: ignore[attr-defined]  # Python has no other way to see them in time
    return context


def _certificates(message: bytes, is_tls_13: bool) -> Iterator[Certificate]:
    """Parses a TLS Certificate message (RFC 8446, section 4.4.2). OpenSSL refuses a malformed one afterwards."""
    at = 8 + int.from_bytes(message[4:5]) if is_tls_13 else 7
    with suppress(ValueError):
        while at < len(message):
            end = at + 3 + int.from_bytes(message[at : at + 3])
            yield Certificate.of(message[at + 3 : end])
            at = end + 2 + int.from_bytes(message[end : end + 2]) if is_tls_13 else end
