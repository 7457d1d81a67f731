"""Reads the key and certificates of a PKCS12 file, as Java does. Keys stay encrypted, and certificates in DER.

`cryptography` is not enough: it opens such a file with only one password, and does not say which entries are trusted.

Source: RFC 7292; the JDK's keytool, observed.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from odradek.node.security.tls import der, pbe

START: Final = rb"(?s)\x30.{1,5}\x02\x01\x03\x30"
_PLAIN_DATA: Final = "1.2.840.113549.1.7.1"
_PLAIN_KEY, _ENCRYPTED_KEY, _CERTIFICATE = (f"1.2.840.113549.1.12.10.1.{n}" for n in (1, 2, 3))
_NAME, _KEY_ID = "1.2.840.113549.1.9.20", "1.2.840.113549.1.9.21"
_TRUSTED: Final = "2.16.840.1.113894.746875.1.1"
"""The attribute of a certificate that `keytool -importcert` has added."""


class Store(NamedTuple):
    """The contents of a PKCS12 file: its first private key, all certificates, and those that Java would trust."""

    key: bytes
    """The private key in PKCS#8, which may be encrypted. Empty if there is none."""
    certificates: list[bytes]
    trusted: list[bytes]
    """The certificates that were imported as trusted, and that of each key, but not its issuers."""


class _Bag(NamedTuple):
    """One SafeBag of a PKCS12 file: a key or a certificate, with its attributes."""

    kind: str
    value: bytes
    attributes: dict[str, bytes]


class WrongPasswordError(Exception):
    """The password does not open the PKCS12 file."""


def read(data: bytes, password: str) -> Store:
    """Reads a PKCS12 file. Raises WrongPasswordError, ValueError, UnsupportedAlgorithm."""
    bags = list(_bags(data, password))
    keys = [one for one in bags if one.kind in (_PLAIN_KEY, _ENCRYPTED_KEY)]
    certificates = [one for one in bags if one.kind == _CERTIFICATE]
    trusted = [one for one in certificates if _TRUSTED in one.attributes]
    for key in keys:
        trusted += _certificate_of(key, certificates)
    if len(keys) == 1 and bags[0] is keys[0] and _KEY_ID not in keys[0].attributes:
        trusted += certificates[:1]  # Java pairs them by their order
    if not keys and not trusted:  # from `openssl pkcs12 -nokeys`, in which Java finds nothing
        trusted = certificates
    return Store(
        keys[0].value if keys else b"", [one.value for one in certificates], [one.value for one in trusted]
    )


def _certificate_of(key: _Bag, certificates: list[_Bag]) -> list[_Bag]:
    for name in _KEY_ID, _NAME:
        for one in certificates:
            if name in key.attributes and one.attributes.get(name) == key.attributes[name]:
                return [one]
    return []


def _bags(data: bytes, password: str) -> Iterator[_Bag]:
    _, content, *mac = der.children(der.first(data).encoded)
    parts = der.octets(_wrapped(content)[1])
    if mac and password and not pbe.has_password(mac[0], parts, password):  # optional, as for JKS
        raise WrongPasswordError
    for part in der.children(parts):
        kind, value = _wrapped(part)
        if kind == _PLAIN_DATA:
            plain: bytes | None = der.octets(value)
        else:
            _, encrypted = der.elements(value.content)
            _, scheme, secret = der.elements(encrypted.content)
            plain = pbe.decrypt(scheme, der.octets(secret), password)
        if plain is None:
            raise WrongPasswordError
        for bag in der.children(plain):
            kind, value = _wrapped(bag)
            listed = (one for rest in der.elements(bag.content)[2:] for one in der.elements(rest.content))
            attributes = {name: values.content for name, (values,) in map(der.identified, listed)}
            yield _Bag(
                kind, der.octets(_wrapped(value)[1]) if kind == _CERTIFICATE else value.encoded, attributes
            )


def _wrapped(element: der.Element) -> tuple[str, der.Element]:
    """The type and the value of a ContentInfo, a SafeBag or a CertBag."""
    kind, (value, *_) = der.identified(element)
    return kind, der.first(value.content)
