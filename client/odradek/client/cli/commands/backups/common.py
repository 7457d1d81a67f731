"""What the verbs of `odradek backup` and `odradek standby` share: they open a location, and describe a backup."""

from __future__ import annotations

import argparse
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import TYPE_CHECKING, Any

from odradek.client.cli import exits
from odradek.client.cli.arguments.times import format_time_ms
from odradek.client.cli.connecting.target import target_of
from odradek.client.cli.exits import CommandError
from odradek.client.cli.output.printing import complain
from odradek.client.cli.output.progress import ProgressBar
from odradek.client.cli.parsing import CommandParser, completes
from odradek.client.text.quantities import format_size
from odradek.common import heaps

if TYPE_CHECKING:
    from odradek.client.backup.location.archive import Archive, Backup
    from odradek.client.filling.calls import Calls
    from odradek.common.object_store.store import ObjectStore


def add_location(verb: CommandParser) -> None:
    completes(
        verb.add_argument("location", metavar="LOCATION", help="a directory, or s3://BUCKET/PREFIX"), "file"
    )


def positive(text: str) -> int:
    if not text.isdecimal() or not 0 < int(text) < 2**15:
        raise ValueError(f"{text!r} is not a number from 1 to 32767")
    return int(text)


async def existing_ids(archive: Archive, options: argparse.Namespace) -> list[str]:
    """Return the ids of all backups. Raises CommandError if there is none, or not that of --backup."""
    if not (ids := await archive.ids()):
        raise CommandError(f"there is no backup in {options.location}", exits.NOT_FOUND)
    if getattr(options, "backup", None) not in (None, *ids):
        raise CommandError(f"there is no backup {options.backup!r}: the newest is {ids[-1]}", exits.NOT_FOUND)
    return ids


@contextmanager
def open_archive(options: argparse.Namespace) -> Iterator[Archive]:
    from odradek.client.backup.location.archive import Archive

    with open_location(options) as store:
        yield Archive(store)


@contextmanager
def open_location(options: argparse.Namespace) -> Iterator[ObjectStore]:
    """Open the location, and turn the BackupErrors of the block into the command's."""
    from odradek.client.backup.location.archive import BackupError
    from odradek.common.object_store.opening import open_store

    _return_freed_chunks()
    try:
        store = open_store(options.location, complain)
    except ValueError as error:
        raise exits.usage(str(error)) from None
    try:
        yield store
    except BackupError as error:
        raise CommandError(str(error)) from None
    finally:
        store.close()


def _return_freed_chunks() -> None:
    """Keep glibc from holding on to freed chunks, in a heap for each thread. That would double the memory."""
    heaps.share_one_heap()
    # 4 MiB is less than a chunk, and more than a request.
    heaps.return_freed(buffer_bytes=4 << 20, spare_bytes=16 << 20)


@asynccontextmanager
async def open_calls(options: argparse.Namespace) -> AsyncIterator[Calls]:
    servers, client_id, security = target_of(options)
    from odradek.client.connection.cluster import ClusterConnection
    from odradek.client.filling.calls import Calls

    async with ClusterConnection(servers, client_id=client_id, security=security) as connection:
        yield Calls(connection, complain)


@contextmanager
def show_progress(what: str) -> Iterator[Callable[[int, int], None]]:
    with ProgressBar(what, 1000) as bar:
        yield lambda done, total: bar.update(1000 * done // max(total, 1))


def row_of(backup: Backup) -> dict[str, Any]:
    from odradek.client.backup.location.archive import CUT_OFF

    manifest, snapshot = backup.manifest, backup.manifest.snapshot
    state = "partial" if backup.missing_topics else "complete"
    state = "incomplete" if backup.problem == CUT_OFF else "damaged" if backup.problem else state
    row: dict[str, Any] = {"id": backup.backup_id, "state": state, "problem": backup.problem}
    if manifest.HasField("snapshot"):
        size_bytes = sum(chunk.size_bytes for chunk in manifest.chunks)
        row |= {"time": format_time_ms(snapshot.time_ms), "cluster_id": snapshot.cluster_id}
        row |= {"topics": len(snapshot.topics), "groups": len(snapshot.groups)}
        row |= {"size": format_size(size_bytes), "size_bytes": size_bytes}
        row |= {"added": format_size(manifest.added_bytes), "added_bytes": manifest.added_bytes}
        row |= {"missing_topics": backup.missing_topics}
    return row


def report_missing(backup: Backup) -> int:
    """Name the topics that a partial backup lacks, and return the exit code."""
    if names := ", ".join(backup.missing_topics):
        complain(
            f"backup {backup.backup_id} is partial: it lacks the topics that changed too fast, or were"
            f" unreadable or offline ({names})"
        )
    return exits.PARTLY if names else exits.OK
