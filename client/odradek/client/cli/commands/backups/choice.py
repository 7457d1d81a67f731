"""Chooses the backup for `odradek backup restore`, and names another one where that may be meant."""

from __future__ import annotations

import argparse
import math
from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from odradek.client.cli import exits
from odradek.client.cli.arguments.times import format_time_ms
from odradek.client.cli.commands.backups.common import existing_ids
from odradek.client.cli.exits import CommandError
from odradek.client.cli.output.printing import complain
from odradek.client.text.wording import counted, few

if TYPE_CHECKING:
    from odradek.client.backup.location.archive import Archive, Backup
    from odradek.client.backup.restoring.choice import TopicVersion
    from odradek.client.filling.calls import Calls

_SEARCH_S: Final = 10.0
"""For how long the restore of a whole cluster looks through earlier backups, as it may be urgent."""
_NAMED_TOPICS_MAX: Final = 5


async def chosen_backup(archive: Archive, options: argparse.Namespace) -> tuple[Backup, Backup | None]:
    """Return the backup to restore, and with `--until` the last whole one from before that time."""
    from odradek.client.backup.restoring.choice import choose_backup, refuse_emptied

    ids = await existing_ids(archive, options)
    backup, earlier = await choose_backup(archive, ids, options.backup, options.until)
    saved = {topic.name for topic in backup.manifest.snapshot.topics}
    if lacking := sorted(set(options.topic) - saved):
        raise await _lacking_topic(archive, ids, backup, lacking[0])
    if not options.backup:
        if not options.topic:
            await refuse_emptied(archive, ids, backup)
        patience_s = math.inf if options.topic else _SEARCH_S
        await _name_earlier_backups(archive, ids, backup, options.topic or saved, patience_s)
    return backup, earlier


async def _name_earlier_backups(
    archive: Archive, ids: list[str], backup: Backup, names: Collection[str], patience_s: float
) -> None:
    """Name the backups with the records that these topics have lost."""
    from odradek.client.backup.restoring.choice import earlier_versions

    found = await earlier_versions(archive, ids, backup, names, patience_s)
    for name in list(found)[:_NAMED_TOPICS_MAX]:
        complain(
            f"{name} was made again or trimmed before backup {backup.backup_id}: its earlier records are in"
            f" {_described(found[name])}. If a restore made it again, you do not need them"
        )
    if others := list(found)[_NAMED_TOPICS_MAX:]:
        complain(f"{few(others)} were made again or trimmed too: --topic NAME --dry-run names their backups")


async def _lacking_topic(archive: Archive, ids: list[str], backup: Backup, name: str) -> CommandError:
    from odradek.client.backup.restoring.choice import earlier_versions, versions_in

    text = f"backup {backup.backup_id} has no topic {name}"
    if name in backup.missing_topics:
        text += " (it changed too fast, or was unreadable or offline)"
    newest = backup if backup.backup_id == ids[-1] else await archive.read(ids[-1], with_chunks=False)
    versions = (await earlier_versions(archive, ids, newest, [name])).get(name, [])
    if version := versions_in(newest, [name]).get(name):
        versions.insert(0, version)
    if not versions:
        return CommandError(f"{text}, and no other has", exits.NOT_FOUND)
    text += f": the newest that has it is {_described(versions[:1])}"
    if versions[1:]:
        text += f". It was made again or trimmed before that, and its earlier records are in {_described(versions[1:])}"
    return CommandError(text, exits.NOT_FOUND)


def _described(versions: list[TopicVersion]) -> str:
    return " and ".join(
        f"--backup {one.backup_id} ({counted(one.offset_count, 'offset')} as of {format_time_ms(one.time_ms)})"
        for one in versions
    )


async def check_origin(calls: Calls, archive: Archive, backup: Backup, options: argparse.Namespace) -> None:
    """Refuse another cluster's backup if this cluster has made an earlier one, as when two share a location."""
    from odradek.v1.cluster_service_pb2 import GetClusterRequest

    if options.backup or not options.topic:
        return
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
