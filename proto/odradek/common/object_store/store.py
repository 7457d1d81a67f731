"""The interface of a folder and of a bucket, and their errors.

A file is written whole or not at all, and is durable when `write` returns. On Windows its new name may take a moment
longer. Calls block, in any thread. Every failure is an OSError:

* FileNotFoundError, only if the store itself has said that the file does not exist.
* `StoreUnavailableError`, if the store has given no answer of its own.
* PermissionError, if it has refused the request. If it does not know the caller at all, that is `WrongKeysError`.
* `ArchivedFileError`, if the file exists in a storage class from which it cannot be read.

In any other error, EIO comes from a file system. A bucket's other refusals have EINVAL or EPROTO.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol


class StoreUnavailableError(OSError):
    """The store was away, busy or behind a proxy that failed. A write that ends so may still take effect later."""


class WrongKeysError(PermissionError):
    """The store does not know the access key, or the secret or the token is wrong or has expired."""


class ArchivedFileError(OSError):
    """The file is in a storage class such as Glacier, and cannot be read until somebody brings it back."""


class ObjectStore(Protocol):
    """Files by their names, such as `backups/20260131-080000.backup`."""

    @property
    def refuses_reads(self) -> bool:
        """Whether reads are being repeated because the store fails them, and is not just slow."""

    def read(self, name: str) -> bytes: ...
    def read_part(self, name: str, position: int, size: int) -> bytes:
        """Return `size` bytes of a file, or fewer if it ends before."""

    def size(self, name: str) -> int:
        """Return the size of a file, without a listing."""

    def write(self, name: str, data: bytes) -> None:
        """Make or replace a file. An attempt that had no answer may still arrive later, even if another succeeded."""

    def write_in_order(self, name: str, data: bytes) -> None:
        """Like `write`, but a late attempt cannot replace what a later call of this method has written.

        In a bucket without conditional writes it is the same as `write`."""

    def delete(self, name: str) -> None: ...
    def sizes(self, folder: str) -> dict[str, int]:
        """List the size of each file below a folder, which need not exist.

        Some stores leave files out now and then, so a listing never proves that a file is missing."""

    def checked(self, check: Callable[[], None]) -> ObjectStore:
        """Return a view of this store that runs `check` before each attempt to write or delete."""

    def close(self) -> None:
        """End the calls that wait for a server in other threads."""
