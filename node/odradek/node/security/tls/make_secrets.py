"""Creates the secrets of a cluster: a CA, a certificate for each node, a password for the first user, and a secret.

  FOLDER/ca.pem           the CA certificate, which nodes and clients trust
  FOLDER/ca.key           the CA's private key, which only this command needs
  FOLDER/HOST.pem         key and certificate of one node, as CN=node, for HOST and localhost
  FOLDER/admin.password   a random password
  FOLDER/token.secret     a random value for delegation.token.secret.key, which access keys and tokens need

Existing files are kept. To renew a node's certificate, remove its file and run the command again.
"""

import argparse
import ipaddress
import os
import re
import secrets
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat

from odradek.common.clock import wall_ms

AUTHORITY = x509.Name.from_rfc4514_string("CN=Odradek authority")
NODE = x509.Name.from_rfc4514_string("CN=node")
AUTHORITY_DAYS = 3650
NODE_DAYS = 365


def fill(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of `odradek make-secrets`."""
    parser.description = __doc__
    parser.add_argument("folder", metavar="FOLDER", type=Path, help="the directory for the new files")
    parser.add_argument(
        "hosts",
        metavar="HOST",
        nargs="+",
        type=_hosts,
        help="a node's host name or address; separate several names of one node with commas",
    )
    parser.add_argument(
        "--ca-key", metavar="FILE", type=Path, help="keep the CA's private key here instead of in FOLDER"
    )
    parser.set_defaults(run=partial(_run, parser))


def _hosts(text: str) -> list[str]:
    hosts = [host.strip() for host in text.split(",")]
    for host in hosts:
        if not re.fullmatch(r"(\*\.)?[\w.-]+|[\da-fA-F.]*:[\da-fA-F.]*:[\da-fA-F:.]*", host, re.ASCII):
            raise argparse.ArgumentTypeError(f"{host!r} is no host name or IP address")
    if hosts[0] == "ca":
        raise argparse.ArgumentTypeError("ca.pem is the authority's file: put another name first")
    return hosts


def _run(parser: argparse.ArgumentParser, options: argparse.Namespace) -> int:
    folder, key_file = options.folder, options.ca_key or options.folder / "ca.key"
    if (folder / "ca.pem").exists() and not key_file.exists():
        parser.error(f"{folder / 'ca.pem'} exists, but its key {key_file} does not")
    try:
        folder.mkdir(parents=True, exist_ok=True)
        write_new(key_file, key_pem(ec.generate_private_key(ec.SECP256R1())))
        signer = serialization.load_pem_private_key(key_file.read_bytes(), None)
        if not isinstance(signer, ec.EllipticCurvePrivateKey):
            parser.error(f"{key_file} is the key of another authority: choose an empty folder")
        write_new(folder / "ca.pem", certificate_pem(signer, signer, []), mode=0o644)
        for hosts in options.hosts:
            key = ec.generate_private_key(ec.SECP256R1())
            certificate = certificate_pem(key, signer, [*hosts, "localhost", "127.0.0.1"])
            write_new(folder / f"{hosts[0]}.pem", key_pem(key) + certificate)
        write_new(folder / "admin.password", secrets.token_hex(16).encode())
        write_new(folder / "token.secret", secrets.token_hex(32).encode())
    except (OSError, TypeError, ValueError) as error:
        parser.error(str(error))
    return 0


def write_new(path: Path, data: bytes, mode: int = 0o600) -> None:
    """Write a file unless it exists. It appears in one step, because a running node watches its key store."""
    if not path.exists():
        draft = path.with_name(f"{path.name}.tmp")
        with open(draft, "wb", opener=lambda name, flags: os.open(name, flags, mode)) as file:
            file.write(data)
        draft.replace(path)


def key_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, serialization.NoEncryption())


def certificate_pem(
    key: ec.EllipticCurvePrivateKey, signer: ec.EllipticCurvePrivateKey, hosts: list[str]
) -> bytes:
    """Make the authority's certificate if `key` signs itself, else that of a node, which is server and client."""
    is_authority, now = key is signer, datetime.fromtimestamp(wall_ms() / 1000, UTC)
    usage = x509.KeyUsage(True, False, False, False, False, is_authority, is_authority, False, False)
    builder = (
        x509.CertificateBuilder()
        .subject_name(AUTHORITY if is_authority else NODE)
        .issuer_name(AUTHORITY)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - timedelta(hours=1))  # clocks differ
        .not_valid_after(now + timedelta(days=AUTHORITY_DAYS if is_authority else NODE_DAYS))
        .add_extension(x509.BasicConstraints(is_authority, None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False
        )
    )
    if hosts:
        names = x509.SubjectAlternativeName(map(alternative_name, dict.fromkeys(hosts)))
        builder = builder.add_extension(names, critical=False)
    return builder.sign(signer, hashes.SHA256()).public_bytes(Encoding.PEM)


def alternative_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)
