"""`odradek backup`: its verbs, and those that create, list and prune backups. `client/backup` does the work."""

from __future__ import annotations

import argparse
import shlex
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from odradek.client.cli import exits
from odradek.client.cli.commands.backups.common import (
    add_location,
    existing_ids,
    open_archive,
    open_calls,
    open_location,
    positive,
    report_missing,
    row_of,
    show_progress,
)
from odradek.client.cli.commands.backups.restore import fill_restore, restore
from odradek.client.cli.commands.backups.verify import verify
from odradek.client.cli.exits import CommandError
from odradek.client.cli.output.printing import complain, say, show, show_rows
from odradek.client.cli.parsing import CommandParser, Verbs, argument
from odradek.client.text.quantities import parse_duration_with_unit_ms
from odradek.client.text.wording import counted, few, printable

if TYPE_CHECKING:
    from odradek.client.backup.location.archive import Archive, Backup

_COLUMNS = ("id", "state", "time", "cluster_id:cluster", "topics", "groups", "size", "added")
_DAYS_KEPT = 7


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser)
    examples = "  odradek backup create /mnt/backups/orders --keep 14"
    examples += "\n  odradek backup create s3://backups/orders --every 30s --keep 14"
    verb = verbs.add(
        "create",
        create,
        "back up the cluster, copying only records that earlier backups lack",
        examples=examples,
        output=True,
    )
    add_location(verb)
    verb.add_argument(
        "--full", action="store_true", help="copy all records instead of reusing earlier backups"
    )
    verb.add_argument(
        "--keep",
        type=argument(positive),
        metavar="N",
        help="afterwards, keep only the newest N backups of this cluster. With --every, keep one backup for each of N"
        f" days (default: {_DAYS_KEPT}), besides one for each hour of the last day and all of the last hour",
    )
    verb.add_argument(
        "--every",
        type=argument(_interval_ms),
        metavar="DURATION",
        help="run until stopped, make a backup at this interval, such as 30s, and thin out the old ones",
    )
    verb.add_argument(
        "--take-over",
        action="store_true",
        help="make this cluster the owner of a location that has another cluster's backups, as after a restore",
    )
    add_location(
        verbs.add("list", list_backups, "list the backups in a directory or an S3 bucket", output=True)
    )
    verb = verbs.add("prune", prune, "delete old backups, and the files that no remaining backup needs")
    add_location(verb)
    rule = verb.add_mutually_exclusive_group(required=True)
    rule.add_argument(
        "--keep",
        type=argument(positive),
        metavar="N",
        help="keep the newest N backups. Those of a cluster that had the location earlier are not pruned",
    )
    rule.add_argument(
        "--keep-days",
        type=argument(positive),
        metavar="N",
        help="thin out the backups of `create --every`, as its --keep N does",
    )
    verb.add_argument(
        "-y", "--yes", action="store_true", help="let --keep count the backups of `create --every` too"
    )
    add_location(
        verbs.add("unwatch", unwatch, "stop the metrics and warnings about a location; its backups stay")
    )
    verb = verbs.add(
        "verify", verify, "check backups for damage, by reading them and verifying their checksums"
    )
    add_location(verb)
    verb.add_argument("--backup", metavar="ID", help="verify only this backup")
    examples = "  odradek backup restore /mnt/backups/orders --until 2026-01-31T08:00:00Z"
    examples += "\n  odradek backup restore /mnt/backups/orders --topic orders --as orders-restored"
    fill_restore(verbs.add("restore", restore, "restore a backup into a running cluster", examples=examples))


def _interval_ms(text: str) -> int:
    interval_ms = parse_duration_with_unit_ms(text)
    if interval_ms < 1000:
        raise ValueError(f"{text!r} is too short: the least is 1s")
    return interval_ms


async def create(options: argparse.Namespace) -> int:
    from odradek.client.backup.location.archive import Archive
    from odradek.client.backup.location.lock import locked
    from odradek.client.backup.saving.create import create_backup
    from odradek.client.backup.watch import watched_backup
    from odradek.client.cli.output.rendering import Table

    if options.every:
        return await _serve(options)
    with open_location(options) as store:
        async with (
            open_calls(options) as calls,
            watched_backup(calls, options.location) as attempt,
            locked(store, complain) as checked,
        ):
            archive = Archive(checked)
            with show_progress("copying") as progress:
                backup = await create_backup(
                    calls,
                    archive,
                    is_full=options.full,
                    takes_over=options.take_over,
                    progress=progress,
                    warn=complain,
                )
            attempt.made(backup.manifest.snapshot)
            show(options, row_of(backup), [Table([row_of(backup)], _COLUMNS)])
            _report_other_owner(options.location)
            code = report_missing(backup)
            if options.keep:
                await _prune(archive, options, may_count_series=False)
    return code


async def _serve(options: argparse.Namespace) -> int:
    from odradek.client.backup.saving.service import BackupService, ServiceOptions
    from odradek.client.cli.serving import open_connection, show_line, until_stopped

    def report(backup: Backup) -> None:
        row = row_of(backup)
        counts = f"{counted(row['topics'], 'topic')}, {row['size']}, {row['added']} added"
        show_line(options, row, f"{row['id']}: {row['state']} as of {row['time']} ({counts})")

    if options.take_over:
        complain(
            "leave --take-over out when the service starts again, or a copy of its command can take the location"
        )
    asked = ServiceOptions(
        location=options.location,
        interval_ms=options.every,
        days=options.keep or _DAYS_KEPT,
        is_full=options.full,
        takes_over=options.take_over,
    )
    with open_location(options) as store:
        async with open_connection(options) as connection:
            await until_stopped(BackupService(connection, store, asked, report, complain).run())
    return exits.OK


def _report_other_owner(location: str) -> None:
    """Warn if the new backup has another owner than the one before it, as after `sudo`."""
    folder, owners = Path(location).expanduser(), []
    with suppress(OSError):
        owners = [one.stat().st_uid for one in sorted(folder.glob("backups/[0-9]*.backup"))[-2:]]
    if len(set(owners)) > 1 and owners[0] != 0:
        complain(
            f"user {owners[0]} made the last backup and cannot read this one, so that user's next will fail:"
            f" run `chown -R {owners[0]} {shlex.quote(str(folder))}`"
        )


async def unwatch(options: argparse.Namespace) -> int:
    from odradek.client.backup.watch import delete_notes, read_report, subject_of

    subject = subject_of(options.location)
    async with open_calls(options) as calls:
        notes = (await read_report(calls)).backups
        if not (chosen := [one for one in notes if one.subject == subject]):
            known = printable(", ".join(one.subject for one in notes)) or "none"
            raise CommandError(
                f"the cluster does not watch this location; it watches: {known}", exits.NOT_FOUND
            )
        await delete_notes(calls, chosen)
    say(f"{subject}: no longer watched, until the next backup there")
    return exits.OK


async def prune(options: argparse.Namespace) -> int:
    with open_archive(options) as archive:
        await existing_ids(archive, options)  # a mistyped location gets no lock
    async with _archive_to_prune(options) as archive:
        if note := await _prune(archive, options, may_count_series=options.yes):
            complain(note)
    return exits.OK


async def _prune(archive: Archive, options: argparse.Namespace, *, may_count_series: bool) -> str:
    """Return why no records were deleted, if they were not."""
    from odradek.client.backup.location.inventory import Inventory
    from odradek.client.backup.location.keeping import newest, thinned
    from odradek.client.backup.location.pruning import Pruner

    inventory = Inventory()
    await inventory.refresh(archive)
    pruner = Pruner(inventory)
    await pruner.read(archive)
    inventory.check_listing()
    outdated = pruner.outdated(newest(options.keep) if options.keep else thinned(options.keep_days))
    # One at a time is how a location changes from the service to single backups.
    if options.keep and not may_count_series and (count := sum(one.is_of_service for one in outdated)) > 1:
        raise CommandError(
            f"nothing is deleted: without --every, --keep counts backups and not days, and would delete {count} that"
            f" `create --every` has made. Run `odradek backup prune` with --keep-days {options.keep}, or with"
            f" --keep {options.keep} --yes"
        )
    deleted = await pruner.delete(archive, outdated)
    if deleted and getattr(options, "output", "table") == "table":
        say(f"deleted: {', '.join(sorted(deleted))}")
    if deleted:
        await inventory.update_catalog(archive)
    if held := [one.backup_id for one in outdated if one.backup_id not in deleted]:
        complain(f"kept for an unfinished restore, for a week at most: {few(held)}")
    return inventory.why_records_stay()


async def list_backups(options: argparse.Namespace) -> int:
    from odradek.client.backup.location.archive import files_of
    from odradek.client.backup.location.catalog import look_up

    with open_archive(options) as archive:
        ids = await existing_ids(archive, options)
        sizes = await archive.chunk_sizes()
        asked: set[str] = set()
        rows = []
        async for backup in archive.each(ids):
            unlisted = files_of(backup.manifest) - sizes.keys() - asked
            sizes |= await look_up(archive.store, unlisted)
            asked |= unlisted
            rows.append(row_of(backup.checked(sizes)))
            if archive.catalog and backup.manifest.HasField("snapshot"):
                rows[-1]["is_of_owner"] = archive.catalog.owner.matches(backup.manifest.snapshot)
    columns = list(_COLUMNS)
    if any(row.get("missing_topics") for row in rows):
        columns.append("missing_topics:missing")
    if not all(row.get("is_of_owner", True) for row in rows):
        columns.append("is_of_owner:owner")
    show_rows(options, rows, columns)
    return exits.OK


@asynccontextmanager
async def _archive_to_prune(options: argparse.Namespace) -> AsyncIterator[Archive]:
    from odradek.client.backup.location.archive import Archive
    from odradek.client.backup.location.lock import locked

    with open_location(options) as store:
        async with locked(store, complain, only_deletes=True) as checked:
            yield Archive(checked)
