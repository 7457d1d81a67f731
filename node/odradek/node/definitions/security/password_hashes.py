"""Notices that a user's `password_hash` has changed since the last import, and the password in the cluster has not.

No SCRAM credential can be made from RabbitMQ's hash, or compared with it. So an import leaves a note for each user,
with marks of the hash and of the credential that it has found.
"""

from __future__ import annotations

import hashlib
from base64 import b64decode
from functools import partial
from typing import Final, NamedTuple

from odradek.node.definitions.once import store_notes
from odradek.node.definitions.plan import Change, ImportScope
from odradek.node.metadata.image import MIGRATION_NOTES
from odradek.proto.definitions import LOADED_NOTE

_ALGORITHMS: Final = ("sha256", "sha512", "md5")
_SALT_BYTES: Final = 4
_HASHES_KEPT: Final = 8
_NO_CREDENTIAL: Final = "-"


def is_hash_of(password_hash: str, password: str) -> bool:
    """Whether RabbitMQ would accept this password. Its hash is a salt, and the digest of that and the password."""
    try:
        decoded = b64decode(password_hash)
    except ValueError:
        return False
    salted = decoded[:_SALT_BYTES] + password.encode()
    digests = (hashlib.new(name, salted, usedforsecurity=False).digest() for name in _ALGORITHMS)
    return decoded[_SALT_BYTES:] in digests


class _Marks(NamedTuple):
    """The value of a note. The hash of the last import comes first."""

    credential: str
    hashes: list[str]


class HashHistory:
    """Compares one user's hash in a file with those of earlier imports."""

    def __init__(self, scope: ImportScope, user: str, password_hash: str) -> None:
        self._scope = scope
        self._name = f"{LOADED_NOTE}password_hash {user}"
        self._hash = _mark(password_hash.encode(errors="replace"))
        row = scope.image.scram.get(user)
        salts = b"".join(one.salt for one in row.credentials) if row else b""
        self._credential = _mark(salts) if row else _NO_CREDENTIAL
        credential, *hashes = scope.image.config(*MIGRATION_NOTES).get(self._name, _NO_CREDENTIAL).split()
        self._noted = _Marks(credential, hashes)

    @property
    def _is_known(self) -> bool:
        """A start also takes an earlier hash, because the node's file may be older than the last import's."""
        return self._hash in self._noted.hashes[: None if self._scope.options.is_at_start else 1]

    @property
    def has_outdated_password(self) -> bool:
        """Whether the hash has changed, and nothing shows that a password has been set since."""
        was_set = self._noted.credential not in (_NO_CREDENTIAL, self._credential)
        return bool(self._noted.hashes) and not self._is_known and not was_set

    def acceptance(self) -> Change | None:
        """Return the change that notes the hash and the credential, unless the note has them."""
        if self._is_known:
            return self._storing(self._noted.hashes)
        return self._storing([self._hash, *self._noted.hashes][:_HASHES_KEPT])

    async def note_refusal(self) -> None:
        """Note the credential alone, so that the next import can tell whether it was replaced. Raises RequestError."""
        change = self._storing(self._noted.hashes)
        if change is not None and not self._scope.options.is_dry_run:
            await change()

    def _storing(self, hashes: list[str]) -> Change | None:
        if _Marks(self._credential, hashes) == self._noted:
            return None
        return partial(store_notes, self._scope.node, {self._name: " ".join([self._credential, *hashes])})


def _mark(value: bytes) -> str:
    """A mark is no longer than the salt of a hash, so that it cannot confirm a guess of the password."""
    return hashlib.sha256(value).digest()[:_SALT_BYTES].hex()
