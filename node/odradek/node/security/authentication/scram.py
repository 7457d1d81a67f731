"""The server and client sides of SASL/SCRAM (RFC 5802, RFC 7677), without channel binding. It does no I/O.

As in Kafka, names and passwords are UTF-8 without SASLprep, and the extension `tokenauth=true` says that the name is
the id of a delegation token."""

from __future__ import annotations

import hashlib
import hmac
import os
import re
from base64 import b64decode, b64encode
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from odradek.node.security.authentication.sasl import Login, LoginError, SaslStep, check_identity, text_of

ITERATIONS_MIN: Final = 4096
ITERATIONS_MAX: Final = 16384
_SALT_BYTES: Final = 24
_SALT_BYTES_MAX: Final = 1024
_MESSAGE_BYTES_MAX: Final = 16 * 1024

_NAME: Final = r"(?:[^=,\0]|=2C|=3D)+"
_NONCE: Final = r"[!-+\--~]+"
_BASE64: Final = r"(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?"
_MORE: Final = r"(?:,[A-Za-z]+=[^,]*)*"
_CLIENT_FIRST: Final = rf"[ny],(?:a=({_NAME}))?,(n=({_NAME}),r=({_NONCE})({_MORE}))"
_SERVER_FIRST: Final = rf"r=({_NONCE}),s=({_BASE64}),i=([0-9]{{1,9}}){_MORE}"
_CLIENT_FINAL: Final = rf"(c={_BASE64},r=({_NONCE}){_MORE}),p=({_BASE64})"
_USER: Final = r"""[\s,;]*['"]?([\w-]+)=\[((?>="[^"]*"(?=[,\]])|[^\]])*+)\]['"]?[\s,;]*"""
_USER_OPTION: Final = r'\s*(name|password|saltedpassword|salt|iterations)=(?:"([^"]*)"|([^,]*))(?:,|$)'


@dataclass(frozen=True, repr=False)
class Credential:
    """The SCRAM credential of a user for one mechanism: salt, iterations, StoredKey and ServerKey."""

    iterations: int
    salt: bytes
    stored_key: bytes
    server_key: bytes
    password: str = field(default="", compare=False)
    """The password itself, only for a user that is defined in the settings."""


class ScramMechanism(NamedTuple):
    """The cryptographic functions of SCRAM-SHA-256 or SCRAM-SHA-512."""

    name: str
    number: int
    """The mechanism's id in AlterUserScramCredentials and in the metadata log."""
    digest: str

    def stretch(self, password: str, salt: bytes, iterations: int) -> bytes:
        """Computes the salted password with PBKDF2. That takes milliseconds, so it belongs on a thread."""
        return hashlib.pbkdf2_hmac(self.digest, password.encode(), salt, iterations)

    def credential(self, salted_password: bytes, salt: bytes, iterations: int) -> Credential:
        """Builds a credential from a salted password. Raises ValueError."""
        _check_iterations(iterations)
        if not salted_password or not 0 < len(salt) <= _SALT_BYTES_MAX:
            raise ValueError(f"expected a salted password, and a salt of 1 to {_SALT_BYTES_MAX} bytes")
        stored_key = self.hash(self.sign(salted_password, "Client Key"))
        return Credential(iterations, salt, stored_key, self.sign(salted_password, "Server Key"))

    def derive(self, password: str, salt: bytes = b"", iterations: int = ITERATIONS_MIN) -> Credential:
        """Builds a credential from a password, which is as slow as `stretch`. Raises ValueError."""
        _check_iterations(iterations)
        salt = salt or os.urandom(_SALT_BYTES)
        return self.credential(self.stretch(password, salt, iterations), salt, iterations)

    def matches(self, password: str, credential: Credential) -> bool:
        """Whether a password is that of a credential. As slow as `stretch`."""
        derived = self.derive(password, credential.salt, credential.iterations)
        return hmac.compare_digest(derived.stored_key, credential.stored_key)

    def decoy(self, user: str, model: Credential) -> Credential:
        """Fakes a credential for an unknown user: it looks like `model`, has a stable salt, and matches no password."""
        salt = hashlib.shake_256(self.sign(model.server_key, f"decoy {user}")).digest(len(model.salt))
        if model.salt.isalnum():  # as the salts of Java clients are
            salt = bytes(b"0123456789abcdefghijklmnopqrstuvwxyz"[byte % 36] for byte in salt)
        return Credential(model.iterations, salt, self.hash(os.urandom(_SALT_BYTES)), b"")

    def sign(self, key: bytes, text: str) -> bytes:
        return hmac.digest(key, text.encode(), self.digest)

    def hash(self, data: bytes) -> bytes:
        return hashlib.new(self.digest, data).digest()


MECHANISMS: Final = {
    mechanism.name: mechanism
    for mechanism in (
        ScramMechanism("SCRAM-SHA-256", 1, "sha256"),
        ScramMechanism("SCRAM-SHA-512", 2, "sha512"),
    )
}


class ScramServer:
    """The server's side of one SCRAM exchange, built from the client's first message. It raises LoginError."""

    def __init__(self, mechanism: ScramMechanism, message: bytes) -> None:
        self._mechanism = mechanism
        authorization_id, self._bare, name, self._client_nonce, more = _parse(_CLIENT_FIRST, message)
        self.user = _unescaped(name)
        self.is_token = re.search(r",tokenauth=(?ai:true)(?:,|\Z)", more) is not None
        check_identity(_unescaped(authorization_id), self.user)

    def challenge(
        self, credential: Credential, login: Login, own_nonce: str
    ) -> tuple[bytes, Callable[[bytes], SaslStep]]:
        """Returns the server's first message, and a function that checks the client's proof and then grants `login`."""
        mechanism, nonce = self._mechanism, self._client_nonce + own_nonce
        first = f"r={nonce},s={b64encode(credential.salt).decode()},i={credential.iterations}"

        def verify(message: bytes) -> SaslStep:
            without_proof, echoed, proof = _parse(_CLIENT_FINAL, message)
            # CVE-2024-56128. Before 2.6.1, librdkafka puts its own nonce in front once more.
            if echoed not in (nonce, self._client_nonce + nonce):
                raise LoginError("Authentication failed: the nonce is not that of this login")
            signed = f"{self._bare},{first},{without_proof}"
            client_key = _xor(b64decode(proof), mechanism.sign(credential.stored_key, signed))
            if not hmac.compare_digest(mechanism.hash(client_key), credential.stored_key):
                raise LoginError(
                    "Authentication failed during authentication due to invalid credentials with SASL"
                    f" mechanism {mechanism.name}",
                    user=self.user,
                )
            return SaslStep(b"v=" + b64encode(mechanism.sign(credential.server_key, signed)), login)

        return first.encode(), verify


class ScramClient:
    """The client's side of one SCRAM exchange. It raises LoginError."""

    def __init__(self, mechanism: ScramMechanism, user: str, nonce: str) -> None:
        self._mechanism = mechanism
        self._nonce = nonce
        self._bare = f"n={user.replace('=', '=3D').replace(',', '=2C')},r={nonce}"
        self.first = f"n,,{self._bare}".encode()

    def salt_of(self, challenge: bytes) -> tuple[bytes, int]:
        """Returns the salt and the iteration count from the server's first message."""
        nonce, salt, iterations = _parse(_SERVER_FIRST, challenge)
        if not nonce.startswith(self._nonce) or not ITERATIONS_MIN <= int(iterations) <= ITERATIONS_MAX:
            raise LoginError("the server's nonce or its number of iterations is not acceptable")
        return b64decode(salt), int(iterations)

    def final(self, challenge: bytes, salted_password: bytes) -> tuple[bytes, bytes]:
        """Returns the client's final message, and the reply to expect from a server that has the credential."""
        sign = self._mechanism.sign
        without_proof = f"c=biws,r={_parse(_SERVER_FIRST, challenge)[0]}"
        signed = f"{self._bare},{challenge.decode()},{without_proof}"
        client_key = sign(salted_password, "Client Key")
        proof = _xor(client_key, sign(self._mechanism.hash(client_key), signed))
        expected = sign(sign(salted_password, "Server Key"), signed)
        return f"{without_proof},p=".encode() + b64encode(proof), b"v=" + b64encode(expected)


def parse_users(text: str) -> dict[tuple[str, ScramMechanism], Credential]:
    """Parses any number of `SCRAM-SHA-256=[name=alice,password=secret]`, as for `kafka-storage format --add-scram`.

    It hashes the passwords, which is slow. Raises ValueError, which quotes nothing of the text."""
    users = {}
    for number, (name, options) in enumerate(_all(_USER, text.strip()), 1):
        try:
            if name not in MECHANISMS:
                raise ValueError(f"expected the mechanism {' or '.join(MECHANISMS)}")
            given = {key: quoted or bare for key, quoted, bare in _all(_USER_OPTION, options)}
            users[given.get("name", ""), MECHANISMS[name]] = _credential_of(MECHANISMS[name], given)
        except ValueError as error:
            raise ValueError(f"user {number}: {error}") from None
    return users


def _credential_of(mechanism: ScramMechanism, given: dict[str, str]) -> Credential:
    if not given.get("name") or not (given.get("password") or given.get("saltedpassword")):
        raise ValueError("expected name, and password or saltedpassword")
    count = given.get("iterations", str(ITERATIONS_MIN))
    iterations, salt = int(count) if count.isdecimal() else 0, b64decode(given.get("salt", ""), validate=True)
    if "saltedpassword" in given:
        return mechanism.credential(b64decode(given["saltedpassword"], validate=True), salt, iterations)
    return replace(mechanism.derive(given["password"], salt, iterations), password=given["password"])


def _all(pattern: str, text: str) -> list[tuple[str, ...]]:
    if re.sub(pattern, "", text):
        raise ValueError("expected the form SCRAM-SHA-256=[name=NAME,password=PASSWORD]")
    return re.findall(pattern, text)


def _check_iterations(iterations: int) -> None:
    if not ITERATIONS_MIN <= iterations <= ITERATIONS_MAX:
        amount = "few" if iterations < ITERATIONS_MIN else "many"
        raise ValueError(f"Too {amount} iterations: expected {ITERATIONS_MIN} to {ITERATIONS_MAX}")


def _parse(pattern: str, message: bytes) -> tuple[str, ...]:
    found = re.fullmatch(pattern, text_of(message)) if len(message) <= _MESSAGE_BYTES_MAX else None
    if found is None:
        raise LoginError("Authentication failed: the message does not have the form that SCRAM requires")
    return found.groups("")


def _unescaped(name: str) -> str:
    return name.replace("=2C", ",").replace("=3D", "=")


def _xor(left: bytes, right: bytes) -> bytes:
    """Returns the XOR of two byte strings; empty if their lengths differ."""
    return bytes(a ^ b for a, b in zip(left, right, strict=True)) if len(left) == len(right) else b""
