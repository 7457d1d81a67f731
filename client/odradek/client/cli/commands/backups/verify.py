"""`odradek backup verify`: reads every chunk of the backups, and compares its checksum."""

from __future__ import annotations

import argparse
from collections import defaultdict
from typing import TYPE_CHECKING, Final

from odradek.client.cli import exits
from odradek.client.cli.commands.backups.common import (
    existing_ids,
    open_archive,
    report_missing,
    row_of,
    show_progress,
)
from odradek.client.cli.output.printing import complain, say
from odradek.client.text.wording import counted

if TYPE_CHECKING:
    from odradek.client.backup.location.archive import Archive, Backup

_ChunkKey = tuple[str, str, int]
"""A chunk's pack and checksum, and the end of the chunk before it."""
_ADVICE: Final = (
    "a running backup service copies damaged records again by itself; without one, run `odradek backup create --full`."
    " If the cluster no longer has them, `odradek backup restore --skip-damaged` brings all that is intact"
)


async def verify(options: argparse.Namespace) -> int:
    from odradek.client.backup.location.archive import CUT_OFF

    async def is_replaced(backup_id: str) -> bool:
        return not options.backup and (
            backup_id != ids[-1] or max(await archive.ids(), default="") > backup_id
        )

    codes = set()
    has_damaged_records = False
    faults: dict[_ChunkKey, str] = {}
    with open_archive(options) as archive:
        ids = await existing_ids(archive, options)
        for backup_id in [options.backup] if options.backup else ids:
            try:
                backup = await archive.read(backup_id)
            except FileNotFoundError:
                if not await is_replaced(backup_id):
                    raise
                continue
            found = await _damage(archive, backup, faults)
            if is_pruned := bool(found) and backup_id not in await archive.ids():
                found = ["it was pruned meanwhile"]
            if (is_pruned or backup.problem == CUT_OFF) and await is_replaced(backup_id):
                state = "pruned meanwhile" if is_pruned else "incomplete"
                say(f"{backup_id}: {state}, and replaced by a later one")
            else:
                codes.add(_report_verified(backup, found))
                has_damaged_records |= bool(found and backup.manifest.chunks) and not is_pruned
    if has_damaged_records:
        complain(_ADVICE)
    return exits.FAILED if exits.FAILED in codes else max(codes, default=exits.OK)


async def _damage(archive: Archive, backup: Backup, faults: dict[_ChunkKey, str]) -> list[str]:
    """Return what is wrong with a backup. Backups share chunks, so `faults` has the result for each that was read."""
    from odradek.client.backup.location.archive import CHUNKS_AT_ONCE, MixedHistoriesError, with_previous_ends
    from odradek.client.backup.restoring.chunk_files import read_twice
    from odradek.client.backup.restoring.chunk_reader import chunks_by_partition
    from odradek.client.backup.restoring.losses import fault_lines, offset_lines
    from odradek.client.filling.calls import for_each

    async def check(key: _ChunkKey) -> None:
        try:
            _, faults[key] = await read_twice(archive, chunks[key], previous_end=key[-1])
        except MixedHistoriesError as error:
            faults[key] = str(error)
        progress(len(faults) - checked, len(unread))

    partitions = chunks_by_partition(backup.manifest).values()
    entries = [
        ((one.pack, one.sha256, end), one) for some in partitions for one, end in with_previous_ends(some)
    ]
    chunks = dict(entries)
    checked = len(faults)
    unread = [key for key in chunks if key not in faults]
    with show_progress(backup.backup_id) as progress:
        await for_each(unread, check, CHUNKS_AT_ONCE)
    damaged = defaultdict(list)
    for key, chunk in entries:
        if faults[key]:
            damaged[chunk.topic, chunk.partition].append(range(chunk.first_offset, chunk.end_offset))
    lines = [backup.problem] if backup.problem else []
    lines += fault_lines(faults[key] for key, chunk in entries if faults[key] and chunk.sha256)
    for (topic, index), ranges in sorted(damaged.items()):
        lines += offset_lines(topic, index, ranges, "damage in")
    return lines


def _report_verified(backup: Backup, problems: list[str]) -> int:
    from odradek.client.backup.location.archive import files_of

    for problem in problems:
        complain(f"backup {backup.backup_id}: {problem}")
    if problems:
        return exits.FAILED
    code = report_missing(backup)
    state = "partial, not damaged" if code else "intact"
    say(
        f"{backup.backup_id}: {state} ({counted(len(files_of(backup.manifest)), 'file')}, {row_of(backup)['size']})"
    )
    return code
