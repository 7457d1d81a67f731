"""`odradek backup restore`: chooses a backup, reports what its restore would do, and runs it."""

from __future__ import annotations

import argparse
import time
from typing import TYPE_CHECKING

from odradek.client.cli import exits
from odradek.client.cli.arguments.setting_values import parse_settings
from odradek.client.cli.arguments.times import format_time_ms, parse_time_ms
from odradek.client.cli.commands.backups.choice import check_origin, chosen_backup
from odradek.client.cli.commands.backups.common import (
    add_location,
    open_archive,
    open_calls,
    positive,
    report_missing,
    show_progress,
)
from odradek.client.cli.commands.backups.damage import add_skip_damaged, report_losses, settle_damage
from odradek.client.cli.commands.backups.expiry import add_expiry_choices, show_commands_to_expire
from odradek.client.cli.exits import CommandError
from odradek.client.cli.output.confirming import offer
from odradek.client.cli.output.printing import complain, say
from odradek.client.cli.parsing import CommandParser, argument
from odradek.client.text.wording import counted

if TYPE_CHECKING:
    from odradek.client.backup.location.archive import Backup
    from odradek.client.backup.restoring.restore import Restore


def fill_restore(verb: CommandParser) -> None:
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
        help="restore to this point in time, such as 2026-01-31T08:00:00Z, leaving out later records",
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
    groups = verb.add_mutually_exclusive_group()
    groups.add_argument("--no-groups", action="store_true", help="leave out all groups and queues")
    groups.add_argument(
        "--with-groups",
        action="store_true",
        help="restore groups and queues even if they may skip work after --until, or repeat work after --as",
    )
    add_expiry_choices(verb, lifted="retention limits and expiry times")
    add_skip_damaged(verb)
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
        help="a setting for every restored topic; AMQP and SQS queues keep their retention",
    )
    verb.add_argument(
        "-y",
        "--yes",
        action="store_true",
        help="ask no questions: fail if records would be lost, unless another option says what to do",
    )
    verb.add_argument(
        "--dry-run", action="store_true", help="check the backup and the cluster, and change nothing"
    )


def _time_ms(text: str) -> int:
    return parse_time_ms(text, round(time.time() * 1000))


async def restore(options: argparse.Namespace) -> int:
    from odradek.client.backup.location.holds import held
    from odradek.client.backup.restoring.restore import RestoreOptions, prepare_restore

    settings = parse_settings(options.config)
    topics = {name: options.new_name or name for name in options.topic}
    if options.new_name is not None and (len(topics) != 1 or not options.new_name):
        raise exits.usage("--as needs a name, and exactly one --topic")
    with open_archive(options) as archive:
        backup, earlier = await chosen_backup(archive, options)
        snapshot = backup.manifest.snapshot
        skipped = _skipped_groups(backup, options)
        asked = RestoreOptions(
            backup.backup_id,
            options.until,
            topics,
            skipped,
            options.replicas,
            settings,
            insists_on_groups=options.with_groups,
        )
        advice = "stop the backup service, delete the topics that this restore has created, and restore another backup"
        async with (
            held(archive, backup, earlier, complain, advice=advice) as hold,
            open_calls(options) as calls,
        ):
            await check_origin(calls, archive, backup, options)
            with show_progress("checking") as progress:
                job = await prepare_restore(calls, archive, backup, earlier, asked, progress)
            plan = job.plan
            damage = plan.damage
            assert damage is not None
            settle_damage(damage, options, is_dry_run=options.dry_run)
            if plan.size_bytes and options.until is not None and not plan.record_count:
                raise CommandError(
                    f"backup {backup.backup_id} has no record from before {format_time_ms(options.until)}"
                )
            for note in job.notes:
                complain(note)
            _settle_expiry(job, options)
            if not options.dry_run:
                hold.is_still_needed = True
                await _run(job, backup)
                hold.is_still_needed = False
                show_commands_to_expire(job.commands_to_expire())
    until_ms = snapshot.time_ms if options.until is None else min(options.until, snapshot.time_ms)
    done = "can be restored" if options.dry_run else "restored"
    say(f"{backup.backup_id}: {done} as of {format_time_ms(until_ms)} ({', '.join(_counts(job, options))})")
    code = exits.OK if options.topic else report_missing(backup)
    if options.dry_run:
        return exits.PARTLY if damage.losses else code
    return report_losses(damage) or code


def _counts(job: Restore, options: argparse.Namespace) -> list[str]:
    from odradek.client.backup.restoring.aws import counts_of

    plan = job.plan
    counts = [
        counted(len(plan.topics), "topic"),
        counted(plan.record_count, "record"),
        counted(len(plan.groups), "group"),
    ]
    if (amqp := job.amqp.rows).ByteSize():
        counts += [counted(len(amqp.queues), "AMQP queue"), counted(len(amqp.exchanges), "exchange")]
    if amqp.policies:
        counts.append("1 policy" if len(amqp.policies) == 1 else f"{len(amqp.policies)} policies")
    counts += counts_of(job.aws.rows)
    return counts if options.topic else [*counts, counted(len(plan.snapshot.users), "user")]


def _skipped_groups(backup: Backup, options: argparse.Namespace) -> set[str]:
    saved = {group.group_id for group in backup.manifest.snapshot.groups}
    if unknown := sorted(set(options.skip_group) - saved):
        raise CommandError(f"backup {backup.backup_id} has no group {unknown[0]}", exits.NOT_FOUND)
    return saved if options.no_groups else set(options.skip_group)


def _settle_expiry(job: Restore, options: argparse.Namespace) -> None:
    """Ask a person who has not said what becomes of the unread records that would expire at once."""
    keeps = options.keep_expired
    if not (keeps or options.drop_expired or options.dry_run) and (warnings := job.expiry_warnings()):
        keeps = offer(options, "\n".join([*warnings, "Keep them?"]))
    job.settle_expiry(complain, keeps=keeps, drops=options.drop_expired)


async def _run(job: Restore, backup: Backup) -> None:
    try:
        with show_progress("restoring") as progress:
            await job.run(progress)
    except BaseException:
        complain(
            f"the restore is not complete: the same command continues it, with --backup {backup.backup_id}"
        )
        raise
