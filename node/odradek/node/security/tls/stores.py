"""Reads key stores and trust stores in PEM, PKCS12 and JKS. The content decides the format, not `ssl.*store.type`.

The node uses the first key of a key store. As in Java, it trusts every certificate of a PEM trust store. In PKCS12
and JKS it trusts the imported certificates and each key's own certificate, but not the issuers in a key's chain.
Unlike Java, it also trusts all certificates of a file from `openssl pkcs12 -nokeys`.
"""

from __future__ import annotations

import base64
import logging
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.exceptions import InternalError, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes

from odradek.common import text_files
from odradek.node.config import ConfigError, ListenerSecurity
from odradek.node.security.tls import der, jks, pbe, pkcs12
from odradek.node.security.tls.x509 import Certificate

_TYPES: Final = ("JKS", "PKCS12", "PEM")
_KEYS: Final = (
    rsa.RSAPrivateKey,
    ec.EllipticCurvePrivateKey,
    ed25519.Ed25519PrivateKey,
    ed448.Ed448PrivateKey,
)
_FILE_BYTES_MAX: Final = 16 * 1024 * 1024
_PEM_BLOCK: Final = r"(?s)-----BEGIN\s*([A-Z0-9 ]+)-----(.*?)-----END"

log = logging.getLogger(__name__)


class _Store(NamedTuple):
    """The names of the three settings of a key store or a trust store."""

    type: str
    location: str
    password: str


_KEY_STORE: Final = _Store("ssl.keystore.type", "ssl.keystore.location", "ssl.keystore.password")
_TRUST_STORE: Final = _Store("ssl.truststore.type", "ssl.truststore.location", "ssl.truststore.password")


class TlsIdentity(NamedTuple):
    """A listener's private key and its certificate chain: the key's certificate, then its issuers."""

    key: PrivateKeyTypes
    chain: list[Certificate]


def read_identity(security: ListenerSecurity) -> TlsIdentity | None:
    """Reads a listener's key and chain; None if no key store is set. Raises ConfigError."""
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
        if re.match(pkcs12.START, data):
            store = _open_pkcs12(security, _KEY_STORE, data)
            key = _key(security, store.key) if store.key else None
            return _identity(key, [*map(Certificate.of, store.certificates)])
        text = _pem_text(data)
        return _identity(_pem_key(security, text), _pem_certificates(text))


def read_trusted(security: ListenerSecurity) -> list[Certificate]:
    """Reads a listener's trusted certificates; empty if no trust store is set. Raises ConfigError."""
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
            trusted = [Certificate.of(one) for entry in entries for one in entry.chain[:1]]
        elif re.match(pkcs12.START, data):
            trusted = _trusted_in_pkcs12(security, data)
        else:
            trusted = _pem_certificates(_pem_text(data))
        if not trusted:
            raise ValueError("it has no certificate")
        return trusted


def _trusted_in_pkcs12(security: ListenerSecurity, data: bytes) -> list[Certificate]:
    store = _open_pkcs12(security, _TRUST_STORE, data)
    if others := [Certificate.of(one).name for one in store.certificates if one not in store.trusted]:
        text = (
            f"as in Java, only imported certificates and those of keys are trusted, and not {'; '.join(others)}."
            " To trust an issuer, add it with keytool -importcert, or use it in PEM as the trust store"
        )
        if not store.trusted:
            raise ValueError(text)
        log.warning("%s: %s", trust_store_name(security), text)
    return [*map(Certificate.of, store.trusted)]


def _refuse_file_beside(security: ListenerSecurity, inline: str, location: str) -> None:
    if security.text(location):
        raise ConfigError(f"{security.name_of(inline)} and {security.name_of(location)} cannot both be set")


def key_store_name(security: ListenerSecurity) -> str:
    """Names the setting and the file of a listener's key store, for error messages."""
    return _name(security, "ssl.keystore.location") or security.name_of("ssl.keystore.certificate.chain")


def trust_store_name(security: ListenerSecurity) -> str:
    """Names the setting and the file of a listener's trust store, for error messages."""
    if security.text("ssl.truststore.certificates"):
        return security.name_of("ssl.truststore.certificates")
    return _name(security, "ssl.truststore.location") or "the system's trust store"


def _name(security: ListenerSecurity, location: str) -> str:
    return security.text(location) and f"{security.name_of(location)}={security.text(location)}"


@contextmanager
def _reading(security: ListenerSecurity, setting: str) -> Iterator[None]:
    name = _name(security, setting) if setting.endswith(".location") else security.name_of(setting)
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
        own = " of its own" if of == "the key" and security.text("ssl.keystore.password") else ""
        return ValueError(f"{of} needs a password{own}, and {security.name_of(setting)} is not set")
    return ValueError(f"{security.name_of(setting)} is wrong, or {of} is damaged")


def _identity(key: PrivateKeyTypes | None, certificates: list[Certificate]) -> TlsIdentity:
    """Builds the chain of a key from a store's certificates, which may be in any order and include others."""
    if key is None:
        raise ValueError("it has no private key")
    if not isinstance(key, _KEYS):
        raise ValueError("its key is not for RSA, EC or EdDSA (keytool -keyalg)")
    chain = [one for one in certificates if _has_key(one, key)][:1]
    if not chain:
        raise ValueError("the private key does not match any of the certificates")
    while issuers := [one for one in certificates if one not in chain and chain[-1].is_issued_by(one)]:
        chain += dict.fromkeys(issuers)
    for one in chain:
        _ = one.details  # parse now, so that a damaged certificate is reported with its file
    return TlsIdentity(key, chain)


def _has_key(certificate: Certificate, key: PrivateKeyTypes) -> bool:
    try:
        return serialization.load_der_public_key(certificate.key) == key.public_key()
    except (ValueError, UnsupportedAlgorithm):
        return False


def _open_jks(security: ListenerSecurity, store: _Store, data: bytes) -> list[jks.JksEntry]:
    # As in Java, the store password only checks integrity, so a store also opens without one.
    if all(one and not jks.has_password(data, one) for one in security.possible_passwords(store.password)):
        raise _wrong_password(security, store.password, "the file")
    return jks.entries(data)


def _jks_identity(security: ListenerSecurity, data: bytes) -> TlsIdentity:
    entry = next((one for one in _open_jks(security, _KEY_STORE, data) if one.protected_key), None)
    if entry is None:
        raise ValueError("it has no private key")
    setting = "ssl.key.password" if security.text("ssl.key.password") else "ssl.keystore.password"
    key = next(
        filter(
            None, (jks.decrypt_key(entry.protected_key, one) for one in security.possible_passwords(setting))
        ),
        None,
    )
    if key is None:
        raise _wrong_password(security, "ssl.key.password", "the key")
    chain = [Certificate.of(one) for one in entry.chain]
    return _identity(serialization.load_der_private_key(key, None), chain)


def _open_pkcs12(security: ListenerSecurity, store: _Store, data: bytes) -> pkcs12.Store:
    try:
        for password in security.possible_passwords(store.password):
            with suppress(pkcs12.WrongPasswordError):
                return pkcs12.read(data, password)
    except ValueError:
        raise ValueError("the PKCS12 file is cut off or damaged") from None
    raise _wrong_password(security, store.password, "the file")


def _key(security: ListenerSecurity, encoded: bytes) -> PrivateKeyTypes:
    """Loads a private key from DER, and decrypts it if it is encrypted PKCS#8."""
    try:
        scheme, *rest = der.children(encoded)
        if scheme.tag != der.INTEGER:  # an unencrypted key begins with its version, an INTEGER
            (data,) = map(der.octets, rest)
            # keytool gives the key of a PKCS12 file the store's password, whatever -keypass says.
            passwords = dict.fromkeys(
                security.possible_passwords("ssl.key.password")
                + security.possible_passwords("ssl.keystore.password")
            )
            encoded = next(filter(None, (pbe.decrypt(scheme, data, one) for one in passwords)), b"")
    except ValueError:
        raise ValueError("its private key is damaged") from None
    if not encoded:
        raise _wrong_password(security, "ssl.key.password", "the key")
    return serialization.load_der_private_key(encoded, None)


def _pem_text(data: bytes) -> str:
    text = text_files.decode(data)
    if "-----BEGIN" not in text:
        raise ValueError(f"its format is none of {', '.join(_TYPES)}")
    return text


def _pem_blocks(text: str, label: str) -> list[bytes]:
    """Decodes the PEM blocks with a label. Line ends do not matter, because a properties file joins a value's lines."""
    bodies = [body for name, body in re.findall(_PEM_BLOCK, text) if name.endswith(label)]
    if any("Proc-Type:" in body for body in bodies):
        raise ValueError("the key has OpenSSL's old encryption: convert it with openssl pkcs8 -topk8")
    try:
        return [base64.b64decode(re.sub(r"\s|\\[nr]?", "", body), validate=True) for body in bodies]
    except ValueError:
        raise ValueError(f"the Base64 of a {label} is damaged") from None


def _pem_certificates(text: str) -> list[Certificate]:
    blocks = _pem_blocks(text, "CERTIFICATE")
    if not blocks:
        raise ValueError("it has no certificate (-----BEGIN CERTIFICATE-----)")
    # A TRUSTED CERTIFICATE of OpenSSL has a second element.
    return [Certificate.of(one.encoded) for block in blocks for one in der.elements(block)[:1]]


def _pem_key(security: ListenerSecurity, text: str) -> PrivateKeyTypes:
    blocks = _pem_blocks(text, "PRIVATE KEY")
    if len(blocks) != 1:
        raise ValueError(
            f"it has {len(blocks) or 'no'} private keys (-----BEGIN PRIVATE KEY-----), and needs one"
        )
    return _key(security, blocks[0])
