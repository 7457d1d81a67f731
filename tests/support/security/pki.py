"""A certificate authority for tests.

ca = Authority(tmp_path)
properties = ca.node_properties()
alice = ca.issue("CN=alice,O=Example")
"""

from __future__ import annotations

import ipaddress
import ssl
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat, pkcs12

PASSWORD = "store-secret"
LOCAL = ("localhost", "127.0.0.1")


def _pem(*certificates) -> str:
    return "".join(one.public_bytes(Encoding.PEM).decode() for one in certificates)


def _encryption(password):
    return (
        serialization.BestAvailableEncryption(password.encode()) if password else serialization.NoEncryption()
    )


def _alternative_name(host: str):
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


@dataclass
class Identity:
    """A key and its certificates. Each `*_file` writes the file and returns its path."""

    key: ec.EllipticCurvePrivateKey
    chain: list[x509.Certificate]
    folder: Path

    @property
    def certificate(self) -> x509.Certificate:
        return self.chain[0]

    @property
    def der(self) -> bytes:
        return self.certificate.public_bytes(Encoding.DER)

    @property
    def chain_pem(self) -> str:
        return _pem(*self.chain)

    def key_pem(self, password: str = "") -> str:
        return self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, _encryption(password)).decode()

    def key_file(self, password: str = "") -> str:
        return self._write("encrypted.key" if password else "key", self.key_pem(password).encode())

    def chain_file(self) -> str:
        return self._write("crt", self.chain_pem.encode())

    def pem_file(self) -> str:
        """Key and chain, as `ssl.keystore.type=PEM` wants them."""
        return self._write("pem", (self.key_pem() + self.chain_pem).encode())

    def pkcs12_file(self, password: str = PASSWORD) -> str:
        first, *rest = self.chain
        store = pkcs12.serialize_key_and_certificates(b"key", self.key, first, rest, _encryption(password))
        return self._write("p12", store)

    def _write(self, suffix: str, data: bytes) -> str:
        path = self.folder / f"{self.certificate.serial_number:x}.{suffix}"
        if not path.exists() or path.read_bytes() != data:  # a node may be reading it
            path.write_bytes(data)
        return str(path)


class Authority:
    """Writes its files to `folder`. With a `parent` it is an intermediate authority.

    Without `names_keys` its certificates have no key identifiers, like those of `openssl x509 -req` before version 3.
    """

    def __init__(
        self,
        folder: Path,
        subject: str = "CN=Test CA",
        parent: Authority | None = None,
        names_keys: bool = True,
    ) -> None:
        self._names_keys = names_keys
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = folder
        self._parent = parent
        self.own = self._sign(parent and parent.own, subject, (), -1, 365, is_authority=True)
        self.pem = _pem(self.own.certificate)
        self.file = self.own._write("ca.pem", self.pem.encode())
        """Its certificate: a trust store in PEM."""

    def issue(self, subject="CN=localhost", hosts=LOCAL, days: float = 90, from_days: float = -1) -> Identity:
        """For a server or a client. `subject`: RFC 4514 or an `x509.Name`. Negative `days` make an expired one."""
        identity = self._sign(self.own, subject, hosts, min(from_days, days - 1), days, is_authority=False)
        if self._parent is not None:
            identity.chain.append(self.own.certificate)
        return identity

    def pkcs12_file(self, password: str = PASSWORD) -> str:
        """A trust store that Java reads too."""
        trusted = [pkcs12.PKCS12Certificate(self.own.certificate, b"ca")]
        return self.own._write("ca.p12", pkcs12.serialize_java_truststore(trusted, _encryption(password)))

    def node_properties(self, identity: Identity | None = None, prefix: str = "") -> dict[str, str]:
        """Kafka's names, so they serve Java clients too. `prefix`: such as `listener.name.internal.`"""
        return {
            f"{prefix}ssl.keystore.type": "PEM",
            f"{prefix}ssl.keystore.location": (identity or self.issue("CN=node")).pem_file(),
            f"{prefix}ssl.truststore.type": "PEM",
            f"{prefix}ssl.truststore.location": self.file,
        }

    def librdkafka_properties(self, identity: Identity | None = None) -> dict[str, str]:
        properties = {"security.protocol": "SSL", "ssl.ca.location": self.file}
        if identity is not None:
            properties["ssl.certificate.location"] = identity.chain_file()
            properties["ssl.key.location"] = identity.key_file()
        return properties

    def client_context(self, identity: Identity | None = None) -> ssl.SSLContext:
        context = ssl.create_default_context(cadata=self.pem)
        if identity is not None:
            context.load_cert_chain(identity.pem_file())
        return context

    def _sign(self, issuer, subject, hosts, from_days, days, is_authority) -> Identity:
        key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
        name = x509.Name.from_rfc4514_string(subject) if isinstance(subject, str) else subject
        signer = issuer.key if issuer else key
        usage = x509.KeyUsage(True, False, False, False, False, is_authority, is_authority, False, False)
        builder = (
            x509.CertificateBuilder()
            .subject_name(name)
            .issuer_name(issuer.certificate.subject if issuer else name)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now + timedelta(days=from_days))
            .not_valid_after(now + timedelta(days=days))
            .add_extension(x509.BasicConstraints(is_authority, None), critical=True)
            .add_extension(usage, critical=True)
        )
        if self._names_keys:
            builder = builder.add_extension(
                x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False
            )
            named = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
            builder = builder.add_extension(named, critical=False)
        if hosts:
            names = x509.SubjectAlternativeName([_alternative_name(host) for host in hosts])
            builder = builder.add_extension(names, critical=False)
        return Identity(key, [builder.sign(signer, hashes.SHA256())], self.folder)


def renewed(folder: Path) -> tuple[Authority, Authority, str]:
    """Two authorities that only a signature tells apart, and a trust store with both."""
    old, new = (Authority(folder, names_keys=False) for _ in range(2))
    return old, new, old.own._write("both.pem", (old.pem + new.pem).encode())


def weak(folder: Path, *, bits: int = 2048, has_sha1: bool = False) -> tuple[str, str]:
    """A key store for CN=weak, and the trust store of its issuer, which has the same RSA key."""
    key, now = rsa.generate_private_key(65537, bits), datetime.now(UTC)
    root, name = map(x509.Name.from_rfc4514_string, ("CN=root", "CN=weak"))
    issuer, own = (
        x509.CertificateBuilder(root, subject, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(1))
        .not_valid_after(now + timedelta(1))
        .add_extension(x509.BasicConstraints(subject is root, None), critical=True)
        .sign(key, hashes.SHA256())
        for subject in (root, name)
    )
    if has_sha1:  # `cryptography` signs no such certificate
        oids = bytes.fromhex("2a864886f70d01010b"), bytes.fromhex("2a864886f70d010105")
        signature = key.sign(own.tbs_certificate_bytes.replace(*oids), padding.PKCS1v15(), hashes.SHA1())
        encoded = own.public_bytes(Encoding.DER).replace(*oids).replace(own.signature, signature)
        own = x509.load_der_x509_certificate(encoded)
    return Identity(key, [own], folder).pem_file(), Identity(key, [issuer], folder).chain_file()
