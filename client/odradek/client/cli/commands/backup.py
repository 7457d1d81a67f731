"""`odradek backup`: creates, lists, prunes, verifies and restores backups. `client/backup` does the work."""

from __future__ import annotations

import argparse
import shlex
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from odradek.client.cli import exits
from odradek.client.cli.arguments.setting_values import parse_settings
from odradek.client.cli.arguments.times import format_time_ms, parse_time_ms
from odradek.client.cli.exits import CommandError
from odradek.client.cli.main import (
    CommandParser,
    Verbs,
    argument,
    complain,
    completes,
    say,
    show,
    show_rows,
    target_of,
)
from odradek.client.cli.output.confirming import offer
from odradek.client.cli.output.progress import ProgressBar
from odradek.client.quantities import format_size, parse_duration_with_unit_ms
from odradek.client.wording import counted, printable

if TYPE_CHECKING:
    from odradek.client.backup.archive import Archive, Backup
    from odradek.client.backup.restore import Restore
    from odradek.client.backup.store import BackupStore
    from odradek.client.filling.calls import Calls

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
        f" days (default: {_DAYS_KEPT}), besides one for each of 24 hours and all of the last hour",
    )
    verb.add_argument(
        "--every",
        type=argument(_interval_ms),
        metavar="DURATION",
        help="run until stopped, make a backup at this interval, such as 30s, and thin out the old ones",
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
        help="keep the newest N backups. If several clusters share LOCATION, only the cluster with the"
        " most recent backup is pruned",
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
    _fill_restore(verbs.add("restore", restore, "restore a backup into a running cluster", examples=examples))


def _fill_restore(verb: CommandParser) -> None:
    add_location(verb)
    verb.add_argument(
        "--backup",
        metavar="ID",
        help="the backup to restore; default: the newest, or the first backup made after the time in --until",
    )
    verb.add_argument(
        "--until",
        type=argument(_time_ms),
        metavar="TIME",
        help="restore to this point in time, such as 2026-01-31T08:00:00Z (UTC by default), leaving out later records",
    )
    verb.add_argument(
        "--topic",
        action="append",
        default=[],
        metavar="NAME",
        help="restore only this topic, with its groups and queues; repeatable",
    )
    verb.add_argument(
        "--as",
        dest="new_name",
        metavar="NAME",
        help="restore the topic under this name; needs exactly one --topic",
    )
    verb.add_argument(
        "--skip-group", action="append", default=[], metavar="NAME", help="leave out this group or queue"
    )
    verb.add_argument("--no-groups", action="store_true", help="leave out all groups and queues")
    verb.add_argument(
        "--keep-expired",
        action="store_true",
        help="keep records that would be deleted right after the restore, by removing the retention"
        " limits and expiry times that they exceed",
    )
    verb.add_argument(
        "--replicas",
        "--replication-factor",
        type=argument(positive),
        metavar="N",
        help="replicas per partition; default: as many as in the backup, but at most one per machine",
    )
    verb.add_argument(
        "-c",
        "--config",
        action="append",
        default=[],
        metavar="KEY=VALUE",
        help="a setting for every restored topic",
    )
    verb.add_argument(
        "-y",
        "--yes",
        action="store_true",
        help="do not ask whether to keep restored records that are past their retention time; they are"
        " deleted unless you add --keep-expired",
    )
    verb.add_argument(
        "--dry-run", action="store_true", help="check the backup and the cluster, and change nothing"
    )


def add_location(verb: CommandParser) -> None:
    completes(
        verb.add_argument("location", metavar="LOCATION", help="a directory, or s3://BUCKET/PREFIX"), "file"
    )


def positive(text: str) -> int:
    if not text.isdecimal() or not 0 < int(text) < 2**15:
        raise ValueError(f"{text!r} is not a number from 1 to 32767")
    return int(text)


def _interval_ms(text: str) -> int:
    interval_ms = parse_duration_with_unit_ms(text)
    if interval_ms < 1000:
        raise ValueError(f"{text!r} is too short: the least is 1s")
    return interval_ms


def _time_ms(text: str) -> int:
    return parse_time_ms(text, round(time.time() * 1000))


async def create(options: argparse.Namespace) -> int:
    from odradek.client.backup.archive import Archive
    from odradek.client.backup.create import create_backup
    from odradek.client.backup.lock import locked
    from odradek.client.backup.watch import watched_backup
    from odradek.client.cli.output.rendering import Table

    if options.every:
        return await _serve(options)
    with _store(options) as store:
        async with (
            open_calls(options) as calls,
            watched_backup(calls, options.location) as attempt,
            locked(store, complain) as checked,
        ):
            archive = Archive(checked)
            with show_progress("copying") as progress:
                backup = await create_backup(
                    calls, archive, is_full=options.full, progress=progress, warn=complain
                )
            attempt.made(backup.manifest.snapshot)
            show(options, _row(backup), [Table([_row(backup)], _COLUMNS)])
            _report_other_owner(options.location)
            code = report_missing(backup)
            if options.keep:
                await _prune(archive, options, may_count_series=False)
    return code


async def _serve(options: argparse.Namespace) -> int:
    from odradek.client.backup.service import BackupService, ServiceOptions
    from odradek.client.cli.serving import open_connection, show_line, until_stopped

    def report(backup: Backup) -> None:
        row = _row(backup)
        counts = f"{counted(row['topics'], 'topic')}, {row['size']}, {row['added']} added"
        show_line(options, row, f"{row['id']}: {row['state']} as of {row['time']} ({counts})")

    asked = ServiceOptions(options.location, options.every, options.keep or _DAYS_KEPT, options.full)
    with _store(options) as store:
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
        report = await read_report(calls)
        notes = report.backups if report else []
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
        await _ids(archive, options)  # a mistyped location gets no lock
    async with _archive_to_prune(options) as archive:
        await _prune(archive, options, may_count_series=options.yes)
    return exits.OK


async def _prune(archive: Archive, options: argparse.Namespace, *, may_count_series: bool) -> None:
    from odradek.client.backup.inventory import Inventory
    from odradek.client.backup.pruning import Pruner, newest, thinned

    inventory = Inventory()
    await inventory.refresh(archive)
    pruner = Pruner(inventory)
    await pruner.read(archive)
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


async def list_backups(options: argparse.Namespace) -> int:
    with open_archive(options) as archive:
        ids = await _ids(archive, options)
        sizes = await archive.chunk_sizes()
        rows = [_row(one.checked(sizes)) async for one in archive.each(ids)]
    is_partial = any(row.get("missing_topics") for row in rows)
    show_rows(options, rows, (*_COLUMNS, "missing_topics:missing") if is_partial else _COLUMNS)
    return exits.OK


def report_missing(backup: Backup) -> int:
    """Name the topics that a partial backup lacks, and return the exit code."""
    if names := ", ".join(backup.missing_topics):
        complain(
            f"backup {backup.backup_id} is partial: it lacks the topics that changed too fast or were offline ({names})"
        )
    return exits.PARTLY if names else exits.OK


def _row(backup: Backup) -> dict[str, Any]:
    from odradek.client.backup.archive import CUT_OFF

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


async def verify(options: argparse.Namespace) -> int:
    from odradek.client.backup.archive import CUT_OFF

    async def is_replaced(backup_id: str) -> bool:
        return not options.backup and (
            backup_id != ids[-1] or max(await archive.ids(), default="") > backup_id
        )

    codes = set()
    problems: dict[tuple[str, str, int], str] = {}
    with open_archive(options) as archive:
        ids = await _ids(archive, options)
        for backup_id in [options.backup] if options.backup else ids:
            try:
                backup = await archive.read(backup_id)
            except FileNotFoundError:
                if not await is_replaced(backup_id):
                    raise
                continue
            found = await _damage(archive, backup, problems)
            if is_pruned := bool(found) and backup_id not in await archive.ids():
                found = ["it was pruned meanwhile"]
            if (is_pruned or backup.problem == CUT_OFF) and await is_replaced(backup_id):
                state = "pruned meanwhile" if is_pruned else "incomplete"
                say(f"{backup_id}: {state}, and replaced by a later one")
            else:
                codes.add(_report_verified(backup, found))
    return exits.FAILED if exits.FAILED in codes else max(codes, default=exits.OK)


async def _damage(archive: Archive, backup: Backup, problems: dict[tuple[str, str, int], str]) -> list[str]:
    """Return what is wrong with a backup. Backups share chunks, so `problems` has the result for each that was read."""
    from odradek.client.backup.archive import BackupError, with_previous_ends
    from odradek.client.filling.calls import for_each

    async def check(key: tuple[str, str, int]) -> None:
        try:
            await archive.read_chunk(chunks[key], previous_end=key[-1])
            problems[key] = ""
        except BackupError as error:
            problems[key] = str(error)
        progress(len(problems) - checked, len(unread))

    chunks = {(one.pack, one.sha256, end): one for one, end in with_previous_ends(backup.manifest.chunks)}
    checked = len(problems)
    unread = [key for key in chunks if key not in problems]
    with show_progress(backup.backup_id) as progress:
        await for_each(unread, check)
    return list(filter(None, [backup.problem, *(problems[key] for key in chunks)]))


def _report_verified(backup: Backup, problems: list[str]) -> int:
    from odradek.client.backup.archive import files_of

    for problem in problems:
        complain(f"backup {backup.backup_id}: {problem}")
    if problems:
        return exits.FAILED
    code = report_missing(backup)
    state = "partial, not damaged" if code else "intact"
    say(
        f"{backup.backup_id}: {state} ({counted(len(files_of(backup.manifest)), 'file')}, {_row(backup)['size']})"
    )
    return code


async def restore(options: argparse.Namespace) -> int:
    from odradek.client.backup.restore import RestoreOptions, choose_backup, prepare_restore

    settings = parse_settings(options.config)
    topics = {name: options.new_name or name for name in options.topic}
    if options.new_name is not None and (len(topics) != 1 or not options.new_name):
        raise exits.usage("--as needs a name, and exactly one --topic")
    with open_archive(options) as archive:
        backup, earlier = await choose_backup(
            archive, await _ids(archive, options), options.backup, options.until
        )
        snapshot = backup.manifest.snapshot
        await _check_topics(archive, backup, options.topic)
        skipped = _skipped_groups(backup, options)
        asked = RestoreOptions(backup.backup_id, options.until, topics, skipped, options.replicas, settings)
        async with open_calls(options) as calls:
            if options.topic and not options.backup:
                await _check_origin(calls, archive, backup)
            with show_progress("checking") as progress:
                job = await prepare_restore(calls, archive, backup, earlier, asked, progress)
            plan = job.plan
            if plan.size_bytes and options.until is not None and not plan.record_count:
                raise CommandError(
                    f"backup {backup.backup_id} has no record from before {format_time_ms(options.until)}"
                )
            for note in job.notes:
                complain(note)
            _settle_expiry(job, options)
            if not options.dry_run:
                await _run(job)
    counts = [
        counted(len(plan.topics), "topic"),
        counted(plan.record_count, "record"),
        counted(len(plan.groups), "group"),
    ]
    if (amqp := job.amqp.rows).ByteSize():
        counts += [counted(len(amqp.queues), "AMQP queue"), counted(len(amqp.exchanges), "exchange")]
    if amqp.policies:
        counts.append("1 policy" if len(amqp.policies) == 1 else f"{len(amqp.policies)} policies")
    counts += [] if options.topic else [counted(len(snapshot.users), "user")]
    until_ms = snapshot.time_ms if options.until is None else min(options.until, snapshot.time_ms)
    done = "can be restored" if options.dry_run else "restored"
    say(f"{backup.backup_id}: {done} as of {format_time_ms(until_ms)} ({', '.join(counts)})")
    return exits.OK if options.topic else report_missing(backup)


def _skipped_groups(backup: Backup, options: argparse.Namespace) -> set[str]:
    saved = {group.group_id for group in backup.manifest.snapshot.groups}
    if unknown := sorted(set(options.skip_group) - saved):
        raise CommandError(f"backup {backup.backup_id} has no group {unknown[0]}", exits.NOT_FOUND)
    return saved if options.no_groups else set(options.skip_group)


def _settle_expiry(job: Restore, options: argparse.Namespace) -> None:
    """Say which unread records would expire right after the restore, and keep them if the operator wants that."""
    warnings = [] if options.keep_expired else job.expiry_warnings()
    for line in warnings:
        complain(line)
    if options.keep_expired or (warnings and not options.dry_run and offer(options, "Keep them?")):
        for line in job.keep_expired():
            complain(line)
    elif warnings:
        complain("restore with --keep-expired to keep them")


async def _check_topics(archive: Archive, backup: Backup, names: list[str]) -> None:
    """Refuse a topic that the backup lacks, and name the newest backup that has it."""
    for name in sorted(set(names) - {topic.name for topic in backup.manifest.snapshot.topics}):
        text = f"backup {backup.backup_id} has no topic {name}"
        text += " (it changed too fast or was offline)" if name in backup.missing_topics else ""
        async for other in archive.each(reversed(await archive.ids())):
            if any(topic.name == name for topic in other.manifest.snapshot.topics):
                raise CommandError(
                    f"{text}: the newest that has it is --backup {other.backup_id}", exits.NOT_FOUND
                )
        raise CommandError(f"{text}, and no other has", exits.NOT_FOUND)


async def _check_origin(calls: Calls, archive: Archive, backup: Backup) -> None:
    """Refuse another cluster's backup if this cluster has made an earlier one, as when two share a location."""
    from odradek.v1.cluster_service_pb2 import GetClusterRequest

    cluster_id = (await calls.send(GetClusterRequest())).cluster_id
    if backup.manifest.snapshot.cluster_id != cluster_id:
        async for other in archive.each(
            one for one in reversed(await archive.ids()) if one < backup.backup_id
        ):
            if other.manifest.snapshot.cluster_id == cluster_id:
                raise CommandError(
                    f"backup {backup.backup_id} is of another cluster: name it with --backup, or take this"
                    f" cluster's with --backup {other.backup_id}"
                )


async def _run(job: Restore) -> None:
    try:
        with show_progress("restoring") as progress:
            await job.run(progress)
    except BaseException:
        complain("the restore is not complete: the same command continues it")
        raise


async def _ids(archive: Archive, options: argparse.Namespace) -> list[str]:
    """Return the ids of all backups. Raises CommandError if there is none, or not that of --backup."""
    if not (ids := await archive.ids()):
        raise CommandError(f"there is no backup in {options.location}", exits.NOT_FOUND)
    if getattr(options, "backup", None) not in (None, *ids):
        raise CommandError(f"there is no backup {options.backup!r}: the newest is {ids[-1]}", exits.NOT_FOUND)
    return ids


@contextmanager
def open_archive(options: argparse.Namespace) -> Iterator[Archive]:
    from odradek.client.backup.archive import Archive

    with _store(options) as store:
        yield Archive(store)


@asynccontextmanager
async def _archive_to_prune(options: argparse.Namespace) -> AsyncIterator[Archive]:
    from odradek.client.backup.archive import Archive
    from odradek.client.backup.lock import locked

    with _store(options) as store:
        async with locked(store, complain, only_deletes=True) as checked:
            yield Archive(checked)


@contextmanager
def _store(options: argparse.Namespace) -> Iterator[BackupStore]:
    """Open the location, and turn the BackupErrors of the block into the command's."""
    from odradek.client.backup.archive import BackupError
    from odradek.client.backup.store import open_store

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


@asynccontextmanager
async def open_calls(options: argparse.Namespace) -> AsyncIterator[Calls]:
    servers, client_id, security = target_of(options)
    from odradek.client.connection import ClusterConnection
    from odradek.client.filling.calls import Calls

    async with ClusterConnection(servers, client_id=client_id, security=security) as connection:
        yield Calls(connection, complain)


@contextmanager
def show_progress(what: str) -> Iterator[Callable[[int, int], None]]:
    with ProgressBar(what, 1000) as bar:
        yield lambda done, total: bar.update(1000 * done // max(total, 1))
