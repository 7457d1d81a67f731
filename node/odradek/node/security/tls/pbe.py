"""Decrypts the password-based encryption (PBE) of PKCS12 files and of encrypted PKCS#8 keys.

`cryptography` has the ciphers, but decrypts only whole files, with one password, and not in all of Java's schemes.
Source: RFC 8018, RFC 7292 (appendix B), RFC 7914, RFC 2268.

RC2 is implemented here, because `pycryptodome` would be a second native library, and `oscrypto` is not maintained. This
code decrypts only the operator's own files.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import struct
from typing import Any, Final, TypeVar

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.decrepit.ciphers import algorithms as old
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from odradek.node.security.tls import der

_T = TypeVar("_T")
_ITERATIONS_MAX: Final = 5_000_000  # Java's limit
_SCRYPT_BYTES_MAX: Final = 256 * 1024 * 1024
_RSA, _NIST = "1.2.840.113549.", "2.16.840.1.101.3.4."
_PBES2, _PBMAC1 = f"{_RSA}1.5.13", f"{_RSA}1.5.14"
_PBES1: Final = {
    f"{_RSA}1.5.{n}": scheme
    for n, scheme in {3: ("md5", "DES"), 6: ("md5", "RC2"), 10: ("sha1", "DES"), 11: ("sha1", "RC2")}.items()
}
_SCRYPT: Final = "1.3.6.1.4.1.11591.4.11"
_HASHES: Final = {
    "1.3.14.3.2.26": "sha1",
    f"{_RSA}2.5": "md5",
    **{f"{_NIST}2.{n}": f"sha{bits}" for n, bits in enumerate((256, 384, 512, 224, "512_224", "512_256"), 1)},
    **{f"{_NIST}2.{n}": f"sha3_{bits}" for n, bits in enumerate((224, 256, 384, 512), 7)},
    **{
        f"{_RSA}2.{n}": f"sha{bits}"
        for n, bits in enumerate((1, 224, 256, 384, 512, "512_224", "512_256"), 7)
    },
}
"""The names of hash functions, by their object identifiers and by those of their HMACs."""
_PKCS12_CIPHERS: Final = {
    f"{_RSA}1.12.1.{n}": cipher
    for n, cipher in enumerate(
        [("RC4", 16), ("RC4", 5), ("DES", 24), ("DES", 16), ("RC2", 16), ("RC2", 5)], 1
    )
}
"""The cipher and its key length in bytes, by the object identifier of the scheme."""
_PBES2_CIPHERS: Final = {
    "1.3.14.3.2.7": ("DES", 8),
    f"{_RSA}3.7": ("DES", 24),
    f"{_RSA}3.2": ("RC2", 16),
    **{f"{_NIST}1.{2 + 20 * n}": ("AES", 16 + 8 * n) for n in range(3)},
    **{f"1.2.392.200011.61.1.1.1.{2 + n}": ("Camellia", 16 + 8 * n) for n in range(3)},
}
_RC2_PERMUTATION: Final = base64.b64decode(
    "2Xj5xBndte0o6f15SqDYncZ+N4MrdlOOYkxkiESL+6IXmln1h7NPE2FFbY0JgX0yvY9A64a3ewvwlSEiXGtOglTWZZPOYLIcc1bA"
    "FKeM8dwSdcofO77k0UI91DCjPLYmb78O2kZpB1cn8h2bvJRDA/gRx/aQ7z7nBsPVL8hmHtcI6OregFLu94Sqcqw1TWoqlhrScVoV"
    "SXRLn9BeBBik7MLgQW4PUcvMJJGvUKH0cDmZfDqFI7i0evwCNlslVZcxLV36mOOKkq4F3ykQZ2y6ydMA5s/hnqgsYxYBP1jiiakN"
    "ODQbqzP/sLtIDF+5sc0uxfPbR+WlnHcKpiBo/n/BrQ=="
)
_KEY, _IV, _MAC_KEY = 1, 2, 3


def decrypt(scheme: der.Element, data: bytes, password: str) -> bytes | None:
    """Decrypts `data` to an ASN.1 SEQUENCE; None if the password is wrong. Raises ValueError, UnsupportedAlgorithm."""
    name, (parameters,) = der.identified(scheme)
    first, second = der.elements(parameters.content)
    if name == _PBES2:
        name, (vector,) = der.identified(second)
        cipher, size = _known(_PBES2_CIPHERS, name)
        iv = vector.content[-8:] if cipher == "RC2" else vector.content
        return _decrypt(cipher, _derived(first, password, size), iv, data)
    if name in _PBES1:
        (hash_name, cipher), block = _PBES1[name], password.encode() + first.content
        for _ in range(_iterations(second)):
            block = hashlib.new(hash_name, block).digest()
        return _decrypt(cipher, block[:8], block[8:16], data)
    cipher, size = _known(_PKCS12_CIPHERS, name)
    for secret in _secrets(password):
        key, iv = (
            _pkcs12_derived("sha1", secret, first.content, _iterations(second), purpose, length)
            for purpose, length in ((_KEY, size), (_IV, 8))
        )
        if plain := _decrypt(cipher, key, iv, data):
            return plain
    return None


def has_password(mac: der.Element, data: bytes, password: str) -> bool:
    """Whether the MAC of a PKCS12 file is right. Raises ValueError, UnsupportedAlgorithm."""
    result, salt, *count = der.elements(mac.content)
    scheme, digest = der.elements(result.content)
    name, parameters = der.identified(scheme)
    if name == _PBMAC1:
        derivation, function = der.children(b"".join(one.encoded for one in parameters))
        hash_name = _known(_HASHES, der.identified(function)[0])
        keys = [_derived(derivation, password, len(digest.content))]
    else:
        hash_name, iterations = _known(_HASHES, name), _iterations(count[0]) if count else 1
        size = hashlib.new(hash_name).digest_size
        keys = [
            _pkcs12_derived(hash_name, secret, salt.content, iterations, _MAC_KEY, size)
            for secret in _secrets(password)
        ]
    return any(hmac.digest(key, data, hash_name) == digest.content for key in keys)


def _known(table: dict[str, _T], identifier: str) -> _T:
    if identifier not in table:
        raise UnsupportedAlgorithm(
            f"it is protected with the algorithm {identifier}, which is not supported: encrypt it with AES"
        )
    return table[identifier]


def _iterations(count: der.Element) -> int:
    if not 0 < (iterations := int.from_bytes(count.content)) <= _ITERATIONS_MAX:
        raise UnsupportedAlgorithm(f"its password is not hashed between 1 and {_ITERATIONS_MAX} times")
    return iterations


def _secrets(password: str) -> list[bytes]:
    """Returns the PKCS12 encodings of a password. Programs differ in whether an empty one ends with a zero."""
    return [(password + "\0").encode("utf-16-be")] if password else [b"\0\0", b""]


def _derived(derivation: der.Element, password: str, size: int) -> bytes:
    name, (parameters,) = der.identified(derivation)
    salt, count, *rest = der.elements(parameters.content)
    if name == _SCRYPT:
        n, r, p = map(_iterations, (count, *rest[:2]))
        return hashlib.scrypt(
            password.encode(), salt=salt.content, n=n, r=r, p=p, maxmem=_SCRYPT_BYTES_MAX, dklen=size
        )
    hash_name = "sha1"
    for one in rest:
        if one.tag == der.INTEGER:
            size = int.from_bytes(one.content[-1:])
        else:
            hash_name = _known(_HASHES, der.identified(one)[0])
    return hashlib.pbkdf2_hmac(hash_name, password.encode(), salt.content, _iterations(count), size)


def _pkcs12_derived(name: str, secret: bytes, salt: bytes, iterations: int, purpose: int, size: int) -> bytes:
    width = hashlib.new(name).block_size
    blocks = [
        int.from_bytes((part * width)[at : at + width])
        for part in (salt, secret)
        for at in range(0, len(part), width)
    ]
    derived = b""
    while len(derived) < size:
        digest = bytes([purpose]) * width + b"".join(one.to_bytes(width) for one in blocks)
        for _ in range(iterations):
            digest = hashlib.new(name, digest).digest()
        derived += digest
        step = int.from_bytes((digest * width)[:width]) + 1
        blocks = [(one + step) % 256**width for one in blocks]
    return derived[:size]


def _decrypt(cipher: str, key: bytes, iv: bytes, data: bytes) -> bytes | None:
    if cipher == "RC2":
        plain = _rc2(key, iv, data)
    elif cipher == "RC4":
        plain = Cipher(old.ARC4(key), None).decryptor().update(data)
    else:
        # Releases of `cryptography` differ in which module has Camellia.
        kind: Any = (
            old.TripleDES if cipher == "DES" else getattr(old, cipher, None) or getattr(algorithms, cipher)
        )
        plain = (
            Cipher(kind((key * 3)[:24] if cipher == "DES" else key), modes.CBC(iv)).decryptor().update(data)
        )
    if cipher != "RC4" and plain:
        plain = plain[: -plain[-1]] if plain.endswith(plain[-1:] * plain[-1]) else b""
    try:
        return plain if plain.startswith(b"\x30") and der.children(plain) is not None else None
    except ValueError:
        return None


def _rc2(key: bytes, iv: bytes, data: bytes) -> bytes:
    """Decrypts in CBC mode. `cryptography` lacks the keys of 40 bits with which Java 8 protects certificates."""
    table, size, expanded = _RC2_PERMUTATION, len(key), bytearray(key)
    for at in range(128 - size):
        expanded.append(table[(expanded[-1] + expanded[at]) & 0xFF])
    expanded[-size] = table[expanded[-size]]
    for at in reversed(range(128 - size)):
        expanded[at] = table[expanded[at + 1] ^ expanded[at + size]]
    words, blocks = struct.unpack("<64H", expanded), []
    for a, b, c, d in struct.iter_unpack("<4H", data[: len(data) // 8 * 8]):
        for at in range(60, -1, -4):
            d = ((d >> 5 | d << 11) - words[at + 3] - (c & b | ~c & a)) & 0xFFFF
            c = ((c >> 3 | c << 13) - words[at + 2] - (b & a | ~b & d)) & 0xFFFF
            b = ((b >> 2 | b << 14) - words[at + 1] - (a & d | ~a & c)) & 0xFFFF
            a = ((a >> 1 | a << 15) - words[at] - (d & c | ~d & b)) & 0xFFFF
            if at in (44, 20):
                d = (d - words[c & 63]) & 0xFFFF
                c = (c - words[b & 63]) & 0xFFFF
                b = (b - words[a & 63]) & 0xFFFF
                a = (a - words[d & 63]) & 0xFFFF
        blocks.append(struct.pack("<4H", a, b, c, d))
    return bytes(one ^ other for one, other in zip(b"".join(blocks), iv + data, strict=False))
