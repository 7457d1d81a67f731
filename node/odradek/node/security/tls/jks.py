"""Reads Java's key store format JKS: a list of entries and a SHA-1 digest. Keys and certificates stay in DER.

The library `pyjks` is not used, because it needs a compiler to install.
"""

from __future__ import annotations

import hashlib
import io
from typing import Final, NamedTuple

from odradek.node.security.tls import der

MAGIC: Final = bytes.fromhex("feedfeed")
_KEY_ENTRY: Final = 1
_DIGEST_BYTES: Final = 20
_DIGEST_SALT: Final = b"Mighty Aphrodite"


class JksEntry(NamedTuple):
    """One entry of a JKS file: an encrypted private key with its chain, or a trusted certificate with an empty key."""

    protected_key: bytes
    chain: list[bytes]


def has_password(store: bytes, password: str) -> bool:
    """Whether the store's digest matches the password. False for a damaged store too."""
    signed = password.encode("utf-16-be") + _DIGEST_SALT + store[:-_DIGEST_BYTES]
    return hashlib.sha1(signed).digest() == store[-_DIGEST_BYTES:]


def entries(store: bytes) -> list[JksEntry]:
    """Parses a JKS file, without checking its digest. Raises ValueError."""
    stream = io.BytesIO(store[len(MAGIC) : -_DIGEST_BYTES])

    def take(size: int) -> bytes:
        if len(data := stream.read(size)) < size:
            raise ValueError("the JKS file is cut off")
        return data

    def number(size: int = 4) -> int:
        return int.from_bytes(take(size))

    def certificate() -> bytes:
        take(number(2))  # its type
        return take(number())

    if (version := number()) != 2:
        raise ValueError(f"version {version} of JKS is not supported")
    found = []
    for _ in range(number()):
        kind = number()
        take(number(2) + 8)  # alias and date
        if kind == _KEY_ENTRY:
            found.append(JksEntry(take(number()), [certificate() for _ in range(number())]))
        else:
            found.append(JksEntry(b"", [certificate()]))
    return found


def decrypt_key(protected_key: bytes, password: str) -> bytes | None:
    """Returns the private key in PKCS#8, or None if the password is wrong. Raises ValueError."""
    _, (_, data, _) = der.children(protected_key)
    block, encrypted, check = data[:_DIGEST_BYTES], data[_DIGEST_BYTES:-_DIGEST_BYTES], data[-_DIGEST_BYTES:]
    secret, mask = password.encode("utf-16-be"), b""
    while len(mask) < len(encrypted):
        block = hashlib.sha1(secret + block).digest()
        mask += block
    key = bytes(one ^ other for one, other in zip(encrypted, mask, strict=False))
    return key if hashlib.sha1(secret + key).digest() == check else None
