"""Key stores and trust stores in PEM, PKCS12 and JKS. The content decides the format, not `ssl.*store.type`."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.exceptions import InternalError, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import pkcs12

from odradek.node.config import ConfigError
from odradek.node.config.security import ListenerSecurity
from odradek.node.security import der, jks
from odradek.proto import text_files

_TYPES: Final = ("JKS", "PKCS12", "PEM")
_KEYS: Final = (
    rsa.RSAPrivateKey,
    ec.EllipticCurvePrivateKey,
    ed25519.Ed25519PrivateKey,
    ed448.Ed448PrivateKey,
)
_FILE_BYTES_MAX: Final = 16 * 1024 * 1024
_PEM_BLOCK: Final = r"(?s)-----BEGIN\s*([A-Z0-9 ]+)-----(.*?)-----END"
_PKCS12_START: Final = rb"(?s)\x30.{1,5}\x02\x01\x03\x30"


class _Store(NamedTuple):
    """The names of its settings."""

    type: str
    location: str
    password: str


_KEY_STORE: Final = _Store("ssl.keystore.type", "ssl.keystore.location", "ssl.keystore.password")
_TRUST_STORE: Final = _Store("ssl.truststore.type", "ssl.truststore.location", "ssl.truststore.password")


class Identity(NamedTuple):
    key: PrivateKeyTypes
    chain: list[x509.Certificate]
    """The key's certificate, then its issuers."""


def read_identity(security: ListenerSecurity) -> Identity | None:
    """None if no key store is set. Raises ConfigError."""
    key_text, chain_text = security.text("ssl.keystore.key"), security.text("ssl.keystore.certificate.chain")
    if key_text or chain_text:
        _refuse_file_beside(security, "ssl.keystore.key", "ssl.keystore.location")
        with _reading(security, "ssl.keystore.certificate.chain"):
            certificates = _pem_certificates(chain_text)
        with _reading(security, "ssl.keystore.key"):
            return _identity(_pem_key(security, key_text), certificates)
    if not security.text("ssl.keystore.location"):
        return None
    with _reading(security, "ssl.keystore.location"):
        data = _read(security, _KEY_STORE)
        if data.startswith(jks.MAGIC):
            return _jks_identity(security, data)
        if re.match(_PKCS12_START, data):
            return _identity(*_open_pkcs12(security, _KEY_STORE, data))
        text = _pem_text(data)
        return _identity(_pem_key(security, text), _pem_certificates(text))


def read_trusted(security: ListenerSecurity) -> list[x509.Certificate]:
    """Empty if no trust store is set. Raises ConfigError."""
    if text := security.text("ssl.truststore.certificates"):
        _refuse_file_beside(security, "ssl.truststore.certificates", "ssl.truststore.location")
        with _reading(security, "ssl.truststore.certificates"):
            return _pem_certificates(text)
    if not security.text("ssl.truststore.location"):
        return []
    with _reading(security, "ssl.truststore.location"):
        data = _read(security, _TRUST_STORE)
        if data.startswith(jks.MAGIC):
            entries = _open_jks(security, _TRUST_STORE, data)
            trusted = [x509.load_der_x509_certificate(one) for entry in entries for one in entry.chain[:1]]
        elif re.match(_PKCS12_START, data):
            _, trusted = _open_pkcs12(security, _TRUST_STORE, data)
        else:
            trusted = _pem_certificates(_pem_text(data))
        if not trusted:
            raise ValueError("it has no certificate")
        return trusted


def _refuse_file_beside(security: ListenerSecurity, inline: str, location: str) -> None:
    if security.text(location):
        raise ConfigError(f"{security.name_of(inline)} and {security.name_of(location)} cannot both be set")


@contextmanager
def _reading(security: ListenerSecurity, setting: str) -> Iterator[None]:
    name = security.name_of(setting)
    if setting.endswith(".location"):
        name += f"={security.text(setting)}"
    try:
        yield
    except OSError as error:
        raise ConfigError(f"{name} cannot be read: {error.strerror}") from None
    except (ValueError, UnsupportedAlgorithm, InternalError, x509.InvalidVersion) as error:
        raise ConfigError(f"{name} cannot be used: {error}") from None


def _read(security: ListenerSecurity, store: _Store) -> bytes:
    if (kind := security.text(store.type)).upper() not in _TYPES:
        raise ValueError(f"{security.name_of(store.type)} is {kind}, not one of {', '.join(_TYPES)}")
    with open(security.text(store.location), "rb") as file:
        data = file.read(_FILE_BYTES_MAX + 1)
    if not 0 < len(data) <= _FILE_BYTES_MAX:
        raise ValueError(f"the file has more than {_FILE_BYTES_MAX} bytes" if data else "the file is empty")
    return data


def _wrong_password(security: ListenerSecurity, setting: str, of: str) -> ValueError:
    if not security.text(setting):
        return ValueError(f"{of} needs a password, and {security.name_of(setting)} is not set")
    return ValueError(f"{security.name_of(setting)} is wrong, or {of} is damaged")


def _key_password_setting(security: ListenerSecurity) -> str:
    falls_back = security.text("ssl.keystore.password") and not security.text("ssl.key.password")
    return "ssl.keystore.password" if falls_back else "ssl.key.password"


def _identity(key: PrivateKeyTypes | None, certificates: list[x509.Certificate]) -> Identity:
    """Stores have the chain in any order, and other certificates beside it."""
    if key is None:
        raise ValueError("it has no private key")
    if not isinstance(key, _KEYS):
        raise ValueError("its key is not for RSA, EC or EdDSA (keytool -keyalg)")
    chain = [one for one in certificates if one.public_key() == key.public_key()][:1]
    if not chain:
        raise ValueError("the private key does not match any of the certificates")
    while issuers := [one for one in certificates if one.subject == chain[-1].issuer and one not in chain]:
        chain += dict.fromkeys(issuers)
    return Identity(key, chain)


def _open_jks(security: ListenerSecurity, store: _Store, data: bytes) -> list[jks.Entry]:
    password = security.text(store.password)
    if password and not jks.has_password(data, password):  # as in Java, it only guards against changes
        raise _wrong_password(security, store.password, "the file")
    return jks.entries(data)


def _jks_identity(security: ListenerSecurity, data: bytes) -> Identity:
    entry = next((one for one in _open_jks(security, _KEY_STORE, data) if one.protected_key), None)
    if entry is None:
        raise ValueError("it has no private key")
    setting = _key_password_setting(security)
    key = jks.decrypt_key(entry.protected_key, security.text(setting))
    if key is None:
        raise _wrong_password(security, "ssl.key.password", "the key")
    chain = [x509.load_der_x509_certificate(one) for one in entry.chain]
    return _identity(serialization.load_der_private_key(key, None), chain)


def _open_pkcs12(
    security: ListenerSecurity, store: _Store, data: bytes
) -> tuple[PrivateKeyTypes | None, list[x509.Certificate]]:
    try:
        key, own, others = pkcs12.load_key_and_certificates(
            data, security.text(store.password).encode() or None
        )
    except ValueError:
        raise _wrong_password(security, store.password, "the file") from None
    return key, [own, *others] if own else others


def _pem_text(data: bytes) -> str:
    text = text_files.decode(data)
    if "-----BEGIN" not in text:
        raise ValueError(f"its format is none of {', '.join(_TYPES)}")
    return text


def _pem_blocks(text: str, label: str) -> list[bytes]:
    """Line ends do not matter, because a properties file joins the lines of a value."""
    bodies = [body for name, body in re.findall(_PEM_BLOCK, text) if name.endswith(label)]
    if any("Proc-Type:" in body for body in bodies):
        raise ValueError("the key has OpenSSL's old encryption: convert it with openssl pkcs8 -topk8")
    try:
        return [base64.b64decode(re.sub(r"\s|\\[nr]?", "", body), validate=True) for body in bodies]
    except ValueError:
        raise ValueError(f"the Base64 of a {label} is damaged") from None


def _pem_certificates(text: str) -> list[x509.Certificate]:
    blocks = _pem_blocks(text, "CERTIFICATE")
    if not blocks:
        raise ValueError("it has no certificate (-----BEGIN CERTIFICATE-----)")
    # A TRUSTED CERTIFICATE of OpenSSL has a second element.
    return [
        x509.load_der_x509_certificate(one.encoded) for block in blocks for one in der.elements(block)[:1]
    ]


def _pem_key(security: ListenerSecurity, text: str) -> PrivateKeyTypes:
    blocks = _pem_blocks(text, "PRIVATE KEY")
    if len(blocks) != 1:
        raise ValueError(
            f"it has {len(blocks) or 'no'} private keys (-----BEGIN PRIVATE KEY-----), and needs one"
        )
    if "ENCRYPTED PRIVATE KEY" not in text:
        return serialization.load_der_private_key(blocks[0], None)
    setting = _key_password_setting(security)
    try:
        return serialization.load_der_private_key(blocks[0], security.text(setting).encode())
    except (ValueError, TypeError):
        raise _wrong_password(security, setting, "the key") from None
