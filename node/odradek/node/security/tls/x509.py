"""Parses X.509 certificates as leniently as Java does.

`cryptography` is stricter than Java and OpenSSL, and means to refuse the serial number 0 of several public roots. So a
certificate stays in DER, and only those of which the node needs details are parsed."""

from __future__ import annotations

import ssl
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import load_der_public_key

from odradek.node.security.tls import der

_RSA_BITS_MIN: Final = 2048
_EC_BITS_MIN: Final = 224
_WEAK_HASHES: Final = {"sha1": "SHA-1", "md5": "MD5"}
_UNREADABLE: Final = (ValueError, TypeError, UnsupportedAlgorithm, x509.InvalidVersion)


@dataclass(frozen=True)
class Certificate:
    """An X.509 certificate in DER, with its subject, issuer and public key."""

    encoded: bytes
    subject: bytes
    issuer: bytes
    """Subject and issuer are normalized for comparison, and not for display."""
    key: bytes

    @classmethod
    def of(cls, encoded: bytes) -> Certificate:
        """Reads a certificate in DER. Raises ValueError."""
        try:
            _, _, issuer, _, subject, key = _fields(encoded)[:6]
            return cls(encoded, _comparable(subject), _comparable(issuer), key.encoded)
        except ValueError:
            raise ValueError("a certificate is damaged") from None

    @cached_property
    def details(self) -> x509.Certificate:
        """The certificate as `cryptography` parses it, with its serial number made positive. Raises ValueError."""
        serial = _fields(self.encoded)[0]
        positive = serial.encoded
        if int.from_bytes(serial.content, signed=True) <= 0:
            positive = positive.removesuffix(serial.content) + b"\1" * len(serial.content)
        at = self.encoded.index(serial.encoded + _fields(self.encoded)[1].encoded)
        return x509.load_der_x509_certificate(
            self.encoded[:at] + positive + self.encoded[at + len(positive) :]
        )

    @property
    def name(self) -> str:
        """The subject as text, for error messages. Raises ValueError."""
        return self.details.subject.rfc4514_string()

    def is_issued_by(self, issuer: Certificate) -> bool:
        """Whether the name and the key of `issuer` match this certificate. OpenSSL checks whether it may issue any."""
        if self.issuer != issuer.subject:
            return False
        try:
            key: Any = load_der_public_key(issuer.key)
            how: list[Any] = [self.details.signature_algorithm_parameters]
            if not isinstance(key, ec.EllipticCurvePublicKey):  # ECDSA's parameters include the hash
                how.append(self.details.signature_hash_algorithm)
            key.verify(self.details.signature, der.children(self.encoded)[0].encoded, *filter(None, how))
        except (InvalidSignature, *_UNREADABLE):
            return False
        return True

    def weakness(self, *, is_trusted: bool = False) -> str:
        """Says why OpenSSL finds the key or signature too weak, or "". A root's or trusted signature is not checked."""
        try:
            key = load_der_public_key(self.key)
            if isinstance(key, rsa.RSAPublicKey) and key.key_size < _RSA_BITS_MIN:
                return f"the RSA key of {self.name} has {key.key_size} bits, and needs {_RSA_BITS_MIN}"
            if isinstance(key, ec.EllipticCurvePublicKey) and key.key_size < _EC_BITS_MIN:
                return f"the EC key of {self.name} has {key.key_size} bits, and needs {_EC_BITS_MIN}"
            if not is_trusted and self.subject != self.issuer:
                used = self.details.signature_hash_algorithm
                if used and used.name in _WEAK_HASHES:
                    return f"the certificate {self.name} is signed with {_WEAK_HASHES[used.name]}, and needs SHA-256"
        except _UNREADABLE:
            pass
        return ""


def pem_of(certificates: Iterable[Certificate]) -> bytes:
    return "".join(ssl.DER_cert_to_PEM_cert(one.encoded) for one in certificates).encode()


def _fields(encoded: bytes) -> list[der.Element]:
    """Returns the fields of a certificate's TBSCertificate, from the serial number on."""
    signed, _, _ = der.children(encoded)
    fields = der.elements(signed.content)
    return fields if fields and fields[0].tag == der.INTEGER else fields[1:]


def _comparable(name: der.Element) -> bytes:
    """Normalizes a distinguished name, so that case, blanks and ASN.1 string types do not matter."""
    attributes = (
        der.identified(one) for part in der.elements(name.content) for one in der.elements(part.content)
    )
    return repr([(kind, value.content.lower().split()) for kind, (value,) in attributes]).encode()
