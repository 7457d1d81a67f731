"""`odradek standby`: keeps a second cluster at the newest backup, and promotes it. `client/standby` does the work."""

from __future__ import annotations

import argparse
import sys
from typing import TYPE_CHECKING, Final

from odradek.client.cli import exits
from odradek.client.cli.arguments.times import format_time_ms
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
from odradek.client.cli.output.printing import complain, say
from odradek.client.cli.parsing import CommandParser, Verbs, argument
from odradek.client.text.wording import counted

if TYPE_CHECKING:
    from odradek.client.backup.location.archive import Archive, Backup
    from odradek.client.backup.restoring.damage import BackupDamage
    from odradek.client.filling.calls import Calls
    from odradek.client.standby.follow import Follow
    from odradek.client.standby.promote import Promote
    from odradek.client.standby.state import Promotion, StandbyState

_NOT_FENCED: Final = (
    "the first site is not fenced, so its backups go on if it comes back: stop them yourself, or run `odradek standby"
    " promote` again once the location can be written"
)


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser)
    verb = verbs.add(
        "follow",
        follow,
        "keep an empty cluster filled with the records of another cluster's newest backup",
        examples="  odradek standby follow s3://backups/production -s second-site:50051",
    )
    _add_common(verb)
    verb.add_argument("--once", action="store_true", help="exit after the newest complete backup")
    verb = verbs.add(
        "promote",
        promote,
        "open a standby to applications, with the state of the newest complete backup",
        examples="  odradek standby promote s3://backups/production -s second-site:50051",
    )
    _add_common(verb)
    verb.add_argument("--backup", metavar="ID", help="promote as of this backup, which may be a partial one")
    verb.add_argument(
        "--without-location",
        action="store_true",
        help="promote with the backup that the standby holds, and neither read nor write the location",
    )
    add_expiry_choices(verb, lifted="retention limits")
    add_skip_damaged(verb)
    modes = verb.add_mutually_exclusive_group()
    modes.add_argument("--drill", action="store_true", help="promote, but let the first site's backups go on")
    modes.add_argument(
        "--dry-run",
        action="store_true",
        help="check the cluster and the whole backup, say what would expire, and change nothing",
    )


def _add_common(verb: CommandParser) -> None:
    add_location(verb)
    verb.add_argument(
        "--replicas",
        "--replication-factor",
        type=argument(positive),
        metavar="N",
        help="replicas per partition of new topics; the standby remembers it. Default: as many as in the backup, but"
        " at most one per machine",
    )


async def follow(options: argparse.Namespace) -> int:
    from odradek.client.standby.state import StandbyFencedError

    with open_archive(options) as archive:
        try:
            if options.once:
                await _follow_once(options, archive)
            else:
                await _serve(options, archive)
        except StandbyFencedError as fenced:
            say(_why_fenced(fenced.state))
    return exits.OK


async def _follow_once(options: argparse.Namespace, archive: Archive) -> None:
    async with open_calls(options) as calls, _follower(options, archive, calls) as follower:
        if await follower.once() is None:
            raise CommandError(f"there is no complete backup in {options.location}", exits.NOT_FOUND)
        follower.expect_next_run()


async def _serve(options: argparse.Namespace, archive: Archive) -> None:
    from odradek.client.cli.serving import open_connection, until_stopped
    from odradek.client.filling.calls import Calls

    async with open_connection(options) as connection:
        calls = Calls(connection, complain)
        async with _follower(options, archive, calls) as follower:
            await until_stopped(follower.forever(_describe))


def _follower(options: argparse.Namespace, archive: Archive, calls: Calls) -> Follow:
    from odradek.client.standby.follow import Follow

    return Follow(calls, archive, options.location, options.replicas, tell=complain, on_reached=_say_reached)


def _say_reached(backup: Backup) -> None:
    say(f"{backup.backup_id}: the standby has the records as of {_time_of(backup)}")
    sys.stdout.flush()


def _time_of(backup: Backup) -> str:
    return format_time_ms(backup.manifest.snapshot.time_ms)


def _describe(error: Exception) -> str:
    described = exits.describe(error)
    return described[1] if described else str(error)


def _why_fenced(state: StandbyState) -> str:
    from odradek.proto.standby import StandbyNote

    if state.promotion is None or state.step is not StandbyNote.PROMOTED:
        return "the cluster follows no more backups: its promotion has begun, which `odradek standby promote` finishes"
    moment = format_time_ms(state.promotion.time_ms)
    return (
        f"the cluster follows no more backups: it was promoted as of {moment}, and a standby must begin empty"
    )


async def promote(options: argparse.Namespace) -> int:
    from odradek.client.backup.location.archive import BackupError

    if not options.without_location:
        with open_archive(options) as archive:
            return await _promote(options, archive)
    try:
        return await _promote(options, None)
    except BackupError as error:
        raise CommandError(str(error)) from None


async def _promote(options: argparse.Namespace, archive: Archive | None) -> int:
    from odradek.client.standby.promote import Promote, PromoteOptions, PromotionMode

    mode = PromotionMode.DRILL if options.drill else PromotionMode.REAL
    if options.dry_run:
        mode = PromotionMode.DRY_RUN
    asked = PromoteOptions(
        mode=mode,
        backup_id=options.backup,
        replicas=options.replicas,
        keeps_expired=options.keep_expired,
        drops_expired=options.drop_expired,
    )
    async with open_calls(options) as calls:
        job = Promote(calls, archive, asked, complain, lambda damage: _settle(damage, options))
        state = await job.look()
        if done := await job.finished(state):
            _say_repeated(done, state)
            return exits.OK
        backup = await _check(job, state)
        if options.dry_run:
            with show_progress("checking") as progress:
                await job.read_all(backup, state, progress)
        else:
            backup = await _run(job, backup, state)
            show_commands_to_expire(job.commands_to_expire)
    _say_promoted(backup, "can be promoted" if options.dry_run else "promoted")
    if job.kind.is_unfenced:
        complain(_NOT_FENCED)
    return _report_losses(job, options) or report_missing(backup)


async def _check(job: Promote, state: StandbyState) -> Backup:
    from odradek.client.standby.promote import LocationAwayError

    try:
        return await job.check(state)
    except LocationAwayError as error:
        text = (
            f"{error}. The standby holds backup {error.staged.backup_id}: to promote it as of {_time_of(error.staged)},"
            " without any later backup and without fencing the first site, add --without-location"
        )
        raise CommandError(f"{text}. Otherwise, {error.advice}" if error.advice else text) from None


async def _run(job: Promote, backup: Backup, state: StandbyState) -> Backup:
    try:
        return await job.run(backup, state)
    except BaseException as error:
        complain("the promotion is not complete: the same command continues it")
        if isinstance(error, OSError) and state.staging:
            complain("if the location stays away, add --without-location")
        raise


def _settle(damage: BackupDamage, options: argparse.Namespace) -> None:
    """List what the promotion would lack. Raises CommandError unless the operator consents."""
    if not options.without_location:
        answers = argparse.Namespace(skip_damaged=options.skip_damaged, yes=False)
        settle_damage(damage, answers, is_dry_run=options.dry_run)
    elif damage.losses and not options.skip_damaged:
        _list_lacking(damage)
        raise CommandError(
            f"the standby has only a part of backup {damage.backup_id}: wait for the location, or add --skip-damaged"
            " to go on without these records"
        )


def _list_lacking(damage: BackupDamage) -> None:
    from odradek.client.backup.restoring.losses import consequences, loss_lines

    complain(f"the standby has not got these records of backup {damage.backup_id}:")
    for line in *loss_lines(damage.losses), *consequences(damage.snapshot, damage.losses):
        complain(line)


def _report_losses(job: Promote, options: argparse.Namespace) -> int:
    """List what the promoted cluster lacks, and return the exit code."""
    if job.damage is None or not job.damage.losses:
        if job.kind.has_losses:
            complain("the cluster lacks the records that the interrupted attempt has listed")
        return exits.PARTLY if job.kind.has_losses else exits.OK
    if options.without_location:
        _list_lacking(job.damage)
    elif not options.dry_run:
        report_losses(job.damage)
    return exits.PARTLY


def _say_repeated(done: Promotion, before: StandbyState) -> None:
    from odradek.client.backup.location.promoted import FILE

    has_fenced = before.promotion and before.promotion.is_unfenced and not done.is_unfenced
    change = (
        f"the first site is now fenced by {FILE} in the location" if has_fenced else "nothing was changed"
    )
    say(f"{done.backup_id}: already promoted as of {format_time_ms(done.time_ms)}; {change}")
    if done.is_unfenced:
        complain(_NOT_FENCED)


def _say_promoted(backup: Backup, done: str) -> None:
    """Give each partition's end too: the source's later records are lost, and new ones get their offsets."""
    from odradek.client.backup.restoring.aws import counts_of

    source = backup.manifest.snapshot
    for topic in source.topics:
        ends = " ".join(f"{index}:{one.high_watermark}" for index, one in enumerate(topic.partitions))
        say(f"{topic.name} ends at {ends}")
    counts = [
        counted(len(source.topics), "topic"),
        counted(len(source.groups), "group"),
        counted(len(source.amqp.queues), "AMQP queue"),
        *counts_of(source.aws),
        counted(len(source.users), "user"),
    ]
    say(f"{backup.backup_id}: {done} as of {_time_of(backup)} ({', '.join(counts)})")
