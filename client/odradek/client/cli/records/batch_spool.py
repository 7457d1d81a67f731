"""Keeps the encoded records of CSV files from their check until their writing, so that each row is encoded once."""

from __future__ import annotations

import pickle
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from tempfile import SpooledTemporaryFile
from typing import Final

from odradek.client.cli import exits
from odradek.client.cli.records.input_reader import InputBatch

_MEMORY_BYTES: Final = 32 * 1024 * 1024


class BatchSpool:
    """Holds batches in memory, or beyond `_MEMORY_BYTES` in a temporary file that has no name."""

    def __init__(self) -> None:
        self._file = SpooledTemporaryFile(_MEMORY_BYTES)  # noqa: SIM115 (`close` closes it)
        self._count = 0
        self._read_bytes = 0

    def close(self) -> None:
        with suppress(OSError):  # `add` has reported that the disk is full
            self._file.close()

    def on_read(self, count: int) -> None:
        """Note bytes of the input, which `batches` reports again with the next batch."""
        self._read_bytes += count

    def add(self, batch: InputBatch) -> None:
        """Keep a batch until it is sent. Raises CommandError."""
        try:
            pickle.dump((self._read_bytes, batch), self._file)
            self._file.flush()
        except OSError as error:
            raise exits.CommandError(
                f"the encoded rows cannot be kept in a temporary file ({error.strerror}): set TMPDIR to a folder with"
                " room for them, or give the file as standard input, which is not checked beforehand"
            ) from None
        self._count += 1
        self._read_bytes = 0

    async def batches(self, on_read: Callable[[int], None]) -> AsyncIterator[InputBatch]:
        """Yield the batches in their order, as `input_reader.feed` would."""
        self._file.seek(0)
        for _ in range(self._count):
            read_bytes, batch = pickle.load(self._file)
            on_read(read_bytes)
            yield batch
