"""Deletes old backups, and the files that no remaining one needs. The caller holds the location's lock.

A file is deleted only if every manifest is known, has been read, and does without it. So nothing is deleted after a
listing that was short, and no file of records while a manifest may still arrive. A location without a catalog may have
manifests that two listings have lacked, so it loses only files that the deleted backups have named.

A backup that lacks files takes no whole one's place. In the location of a service, pruning goes on, as the service
would otherwise fill the location. If the file is a chunk list, all files that it may name stay. For any other damaged
backup that stays, and for a damaged manifest, nothing is deleted.
"""

from __future__ import annotations

import asyncio
import math
from dataclasses import dataclass
from itertools import chain, filterfalse

from odradek.client.backup.location.archive import CUT_OFF, PACKS, Archive, Backup, BackupError, files_of
from odradek.client.backup.location.catalog import manifest_name
from odradek.client.backup.location.holds import held_ids
from odradek.client.backup.location.inventory import Inventory
from odradek.client.backup.location.keeping import Rule, Summary, kept_ids, of_newest_cluster
from odradek.client.backup.location.settled import SpanStart, span_starts
from odradek.client.filling.calls import for_each


@dataclass(frozen=True, slots=True)
class _Known:
    """A manifest that the pruner has read."""

    summary: Summary
    manifest_bytes: int
    bit: int
    """Stands for this backup among the users of a file."""
    is_readable: bool
    """Whether all files that it needs are known."""
    problem: str


class Pruner:
    """Prunes a location any number of times, and reads each manifest only once.

    A step stops at `until_s` on the event loop's clock, and the next call continues it."""

    def __init__(self, inventory: Inventory) -> None:
        self._inventory = inventory
        self._backups: dict[str, _Known] = {}
        self._users: dict[str, int] = {}
        """The bits of the backups that need each file."""
        self._bits = 0
        self._settled = inventory.settled
        self._settled_users: dict[str, int] = {}
        """Takes the place of `_users` for the files of spans. These all stay until `_settled` is replaced."""
        self._span_users: dict[SpanStart, int] = {}
        """The bits of the backups that have each span, and so need its files too."""
        self._stale_bits = 0
        """The bits of forgotten backups that the two tables above still have. No new backup may get one."""

    def forget_all(self) -> None:
        """Free the memory, while nothing may be deleted."""
        self._forget(list(self._backups))

    def backups_that_need(self, name: str) -> list[str]:
        """Return the ids of the backups that were read and need a file, oldest first."""
        bits = self._users_of({name})
        return sorted(backup_id for backup_id, one in self._backups.items() if one.bit & bits)

    async def read(self, archive: Archive, until_s: float = math.inf) -> bool:
        """Catch up with the inventory, which is refreshed. Returns whether all manifests are read."""
        inventory = self._inventory
        self._follow_fold()
        known = self._backups.items()
        self._forget([key for key, one in known if inventory.manifests.get(key) != one.manifest_bytes])
        if inventory.is_just_listed:  # files may have vanished, or come back
            lost = self._users_of(self._users.keys() - inventory.sizes.keys())
            self._forget([key for key, one in known if one.bit & lost or one.problem])
        at_hand = {one.backup_id: one for one in inventory.sources}
        for backup_id in sorted(inventory.manifests.keys() - self._backups.keys()):
            if _is_over(until_s):
                return False
            backup = at_hand.get(backup_id) or await archive.read(backup_id)
            await inventory.look_up_files(archive, backup.manifest)
            self._add(backup)
        return True

    def _follow_fold(self) -> None:
        """Bring the files of outdated spans back into `_users`, and take out those of new ones."""
        if self._settled is self._inventory.settled:
            return
        for name, bits in chain(self._settled_users.items(), self._settled.users_of_files(self._span_users)):
            if left := bits & self._bits:
                self._users[name] = self._users.get(name, 0) | left
        self._settled = self._inventory.settled
        self._settled_users = {name: self._users.pop(name, 0) for name in self._settled.files()}
        self._users = dict(self._users)  # a dict does not shrink by itself
        self._span_users = {}
        self._stale_bits = 0

    def outdated(self, rule: Rule) -> list[Summary]:
        """Return the backups to delete, oldest first. Raises BackupError."""
        backups = [self._backups[one] for one in sorted(self._backups, reverse=True)]
        own = of_newest_cluster(one.summary for one in backups if one.problem != CUT_OFF)
        kept = kept_ids(rule, own)
        if damaged := self._damaged_ids():
            kept |= kept_ids(rule, [one for one in own if one.backup_id not in damaged])
        has_service = any(one.is_of_service for one in own)
        # Without its time, no rule can tell that a backup is old.
        unwanted = {one.backup_id for one in own if one.time_ms} - kept
        outdated = []
        for one in backups:
            backup_id = one.summary.backup_id
            if backup_id in unwanted or one.problem == CUT_OFF:  # with the lock held, none is running
                outdated.append(one.summary)
            elif one.problem and not (has_service and one.summary.time_ms):
                advice = f"to give it up, delete the file {manifest_name(backup_id)}"
                raise BackupError(
                    f"nothing is deleted because of backup {backup_id}: {one.problem}; {advice}"
                )
        return outdated[::-1]

    def _damaged_ids(self) -> set[str]:
        files = self._inventory.damaged
        bits = self._users_of(files)
        return {
            backup_id
            for backup_id, one in self._backups.items()
            if one.problem or one.bit & bits or manifest_name(backup_id) in files
        }

    def _users_of(self, files: set[str]) -> int:
        bits = 0
        for name in files:
            bits |= self._users.get(name, 0) | self._settled_users.get(name, 0)
        return bits

    async def delete(self, archive: Archive, backups: list[Summary], until_s: float = math.inf) -> list[str]:
        """Delete these backups unless they are held, and then the files that none needs. Returns the deleted ids.

        Raises BackupError if a listing was short."""
        inventory = self._inventory
        assert self._backups.keys() == inventory.manifests.keys(), "an unread backup may need any file"
        assert self._settled is inventory.settled, "a span may stand for any file"
        unused = self._unused_files()
        if backups or unused:
            await inventory.list_again(archive)
        inventory.check_listing()
        held = await held_ids(archive, inventory.listed_names) if backups else set()
        deleted = []
        for one in backups:
            if one.backup_id in held or _is_over(until_s):
                continue
            await archive.delete(one.backup_id)
            del inventory.manifests[one.backup_id]
            inventory.damaged.discard(manifest_name(one.backup_id))
            deleted.append(one.backup_id)
        released = self._forget(deleted)
        files = {name for name in released if name in inventory.sizes}
        inventory.damaged -= released - files
        if inventory.knows_all_backups:
            files |= unused
        if not all(one.is_readable or one.problem == CUT_OFF for one in self._backups.values()):
            files = {name for name in files if name.startswith(PACKS)}  # a chunk list names no packs
        if not inventory.awaited:
            await self._delete_files(archive, files, until_s)
        return deleted

    async def _delete_files(self, archive: Archive, names: set[str], until_s: float) -> None:
        async def delete(name: str) -> None:
            if not _is_over(until_s):
                await archive.delete_records(name)
                del self._inventory.sizes[name]
                self._inventory.damaged.discard(name)

        # One at a time, a bucket would delete fewer files in its part of an interval than a busy cluster adds.
        await for_each(sorted(names), delete)

    def _add(self, backup: Backup) -> None:
        previous = next(reversed(self._backups.values()), None)
        taken = self._bits | self._stale_bits
        bit = ~taken & (taken + 1)  # the lowest that is free
        self._bits |= bit
        self._backups[backup.backup_id] = _Known(
            summary=Summary.of(backup, previous.summary if previous else None),
            manifest_bytes=self._inventory.manifests[backup.backup_id],
            bit=bit,
            is_readable=not backup.problem,
            problem=backup.checked(self._inventory.sizes).problem,
        )
        for name in files_of(backup.manifest):
            self._users[name] = self._users.get(name, 0) | bit
        for start in span_starts(backup.manifest.chunks):
            self._span_users[start] = self._span_users.get(start, 0) | bit
        if backup.problem != CUT_OFF and not backup.manifest.HasField("snapshot"):
            self._inventory.damaged.add(manifest_name(backup.backup_id))

    def _forget(self, backup_ids: list[str]) -> set[str]:
        """Return the files that only these backups have needed."""
        if not backup_ids:
            return set()
        for backup_id in backup_ids:
            bit = self._backups.pop(backup_id).bit
            self._bits &= ~bit
            if self._settled_users:
                self._stale_bits |= bit
        before = self._users
        self._users = {name: left for name, bits in before.items() if (left := bits & self._bits)}
        return {name for name in before if not self._is_used(name)}

    def _is_used(self, name: str) -> bool:
        return name in self._users or name in self._settled_users

    def _unused_files(self) -> set[str]:
        sizes = self._inventory.sizes
        # Most backups leave none, and the search takes as long as the history is.
        if not self._inventory.is_just_listed and len(sizes) == len(self._users) + len(self._settled_users):
            return set()
        return set(filterfalse(self._is_used, sizes))


def _is_over(until_s: float) -> bool:
    return asyncio.get_running_loop().time() > until_s
