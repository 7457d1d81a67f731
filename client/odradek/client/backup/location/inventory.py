"""What a command knows of the location that it writes, so that a series of backups need not list all files for each.

Every other command that writes or deletes there also changes the list of manifests, which is short. So `refresh`
compares only that. The exception is a file that no backup needs, which `prune` deletes without a trace. So a backup
counts on such a file only if it `is_just_listed`.

A listing is not trusted. A file that it should have and lacks is looked up by its name. If the file exists, the listing
may also lack a manifest of which nothing is known, so `check_listing` forbids all deletions.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from odradek.client.backup.location.archive import (
    CUT_OFF,
    PACKS,
    Archive,
    Backup,
    BackupError,
    backup_of_pack,
    describe,
    files_of,
    is_span,
    name_of,
    next_id,
    with_entries,
)
from odradek.client.backup.location.catalog import (
    CATALOG,
    Catalog,
    FoundBackups,
    find_backups,
    look_up,
    manifest_name,
    manifests_in,
)
from odradek.client.backup.location.identity import ClusterIdentity
from odradek.client.backup.location.settled import SettledChunks
from odradek.client.backup.snapshots import topic_ids
from odradek.common.object_store.store import StoreUnavailableError
from odradek.v1.backup_service_pb2 import BackupChunk, BackupManifest

LATE_WRITE_S: Final = 15 * 60
"""For how long a write without an answer may still take effect. S3 refuses a request whose signature is older."""
VANISHED_S: Final = 7 * 86_400
"""For how long the pruner keeps all records after all manifests have vanished, as when their folder is moved."""


class Inventory:
    """The files of a location. It is true from a `refresh` on, for as long as the caller holds the lock."""

    def __init__(self) -> None:
        self.manifests: dict[str, int] = {}
        """The size of each backup's manifest, by id."""
        self.sizes: dict[str, int] = {}
        """The size of each file below `records`."""
        self.damaged: set[str] = set()
        """The files that were found to be missing, unreadable or changed."""
        self.sources: list[Backup] = []
        """The newest whole backup, and for each topic that it lacks the last one that has the topic."""
        self.settled = SettledChunks()
        """What the spans of the `sources` stand for."""
        self.awaited: dict[str, float] = {}
        """The backups whose manifests may still arrive or come back, each with the Unix time until which they may."""
        self.listed_names: set[str] = set()
        """The files that were seen in the folder `backups` since the last `refresh`."""
        self.is_stale = True
        """Whether the next `refresh` lists all files."""
        self.is_just_listed = False
        """Whether the last `refresh` has done so."""
        self.knows_all_backups = False
        """Whether the last `refresh` has found a catalog with which it could check the listing."""
        self._catalog: Catalog | None = None
        self._unlisted = ""
        """A file that exists, and that a listing has lacked since the last `refresh`."""
        self._damaged_at_fold: frozenset[str] = frozenset()
        self._own_ids: set[str] = set()
        """The backups that this command has begun since its last complete one."""

    async def refresh(self, archive: Archive) -> None:
        self._unlisted = ""
        self.listed_names = set()
        found = await self._find_backups(archive)
        catalog = found.catalog
        await self._adopt(archive, catalog)
        named_ids = {*catalog.backup_ids, *catalog.announced} if catalog else set()
        self.knows_all_backups = not named_ids.isdisjoint(found.manifests)
        complete_ids = {*self.manifests, *(catalog.backup_ids if catalog else ())}
        self.is_stale |= self._may_have_damaged_span()
        self.is_just_listed = self.is_stale or found.manifests != self.manifests
        if self.is_just_listed:
            self.is_stale = True
            self.manifests = found.manifests
            await self.list_records(archive)
            await self._find_sources(archive)
            self.is_stale = bool(self._unlisted)
        have_all_vanished = not self.knows_all_backups and complete_ids.isdisjoint(self.manifests)
        if have_all_vanished and complete_ids and self.sizes:
            self.awaited[max(complete_ids)] = time.time() + VANISHED_S
        await self._end_waits(archive)

    async def _adopt(self, archive: Archive, catalog: Catalog | None) -> None:
        """Learn what other commands have put into the catalog. An operator deletes it to end all waits."""
        if catalog is None and self._catalog and not await look_up(archive.store, [CATALOG]):
            self.awaited.clear()
        if catalog and catalog != self._catalog:
            self.damaged |= catalog.damaged
            self.awaited |= catalog.announced
        self._catalog = catalog

    async def _find_backups(self, archive: Archive) -> FoundBackups:
        found = await find_backups(archive.store, remembered=[*self.manifests, *self.awaited])
        self.listed_names |= found.listed_names
        self._note_unlisted(map(manifest_name, found.unlisted_ids))
        return found

    async def list_records(self, archive: Archive) -> None:
        self.sizes = await archive.chunk_sizes()
        # A pack names the backup that has written it.
        later = {manifest_name(backup_id) for backup_id in self._later_packs().values()}
        found = await look_up(archive.store, later)
        self._note_unlisted(found)
        self.manifests |= manifests_in(found)
        self.damaged &= {*self.sizes, *map(manifest_name, self.manifests)}

    def _later_packs(self) -> dict[str, str]:
        """Return the packs that are newer than all backups, each with the id of the backup that has written it."""
        last_id = max(self.manifests, default="")
        ids = {
            name: backup_of_pack(name.removeprefix(PACKS)) for name in self.sizes if name.startswith(PACKS)
        }
        return {name: backup_id for name, backup_id in ids.items() if backup_id > last_id}

    async def _find_sources(self, archive: Archive) -> None:
        self.sources = []
        self.settled = SettledChunks()
        async for backup in archive.each(sorted(self.manifests, reverse=True)):
            is_foreign = self._catalog and self._catalog.is_foreign(
                backup.backup_id, backup.manifest.snapshot
            )
            if not backup.problem and not is_foreign:
                self._offer_source(backup)
                if not self._lacking():
                    break
        for source in self.sources:
            await self.look_up_files(archive, source.manifest)

    async def _end_waits(self, archive: Archive) -> None:
        """Forget the awaited manifests that have arrived, or no longer can."""
        at_hand = {one.backup_id: one for one in self.sources}
        for backup_id, until_s in list(self.awaited.items()):
            if not 0 < until_s - time.time() < 2 * VANISHED_S:  # the writer's clock may have been far ahead
                del self.awaited[backup_id]
            elif backup_id in self.manifests:
                backup = at_hand.get(backup_id) or await archive.read(backup_id, with_chunks=False)
                if backup.problem != CUT_OFF:
                    del self.awaited[backup_id]

    async def look_up_files(self, archive: Archive, manifest: BackupManifest) -> None:
        """Ask the store for the files of a backup that the listing lacks."""
        unseen = {name for name in files_of(manifest) if name not in self.sizes} - self.damaged
        found = await look_up(archive.store, unseen)
        self._note_unlisted(found)
        self.sizes |= found
        self.damaged |= unseen - found.keys()

    def _note_unlisted(self, names: Iterable[str]) -> None:
        self._unlisted = self._unlisted or max(names, default="")
        self.is_stale |= bool(self._unlisted)

    async def list_again(self, archive: Archive) -> None:
        """List the backups a second time, for `check_listing`."""
        found = await self._find_backups(archive)
        self._note_unlisted(map(manifest_name, found.manifests.keys() - self.manifests.keys()))

    def check_listing(self) -> None:
        """Raise BackupError if a listing has lacked a file."""
        if self._unlisted:
            raise BackupError(
                f"nothing is deleted, because a listing of the store lacked the file {self._unlisted}, which exists:"
                " try again, and check the store if this lasts"
            )

    def why_records_stay(self) -> str:
        """Tell the operator of an awaited manifest, if there is one."""
        if not self.awaited:
            return ""
        backup_id = max(self.awaited, key=self.awaited.__getitem__)
        until = datetime.fromtimestamp(self.awaited[backup_id], UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        return (
            f"no records are deleted until {until}, in case the missing {manifest_name(backup_id)} arrives late or is"
            f" put back: to give it up now, delete the file {CATALOG}"
        )

    def begin_backup(self) -> str:
        """Return an id that no backup has, and that no late write can have either."""
        used = [*self.manifests, *self.awaited, *self._own_ids]
        backup_id = next_id(used)
        self._own_ids.add(backup_id)
        return backup_id

    async def delete_abandoned_packs(self, archive: Archive) -> None:
        """Delete the packs of failed backups, which no later attempt can use, or failures would fill the location."""
        if self._unlisted or not self.is_just_listed:
            return
        for name, backup_id in self._later_packs().items():
            if backup_id not in self.awaited and (self.knows_all_backups or backup_id in self._own_ids):
                await archive.delete_records(name)
                del self.sizes[name]

    def has(self, chunk: BackupChunk) -> bool:
        """Whether a chunk's file is stored and intact. A span's files are, as any new damage unfolds it."""
        if is_span(chunk):
            return True
        name = name_of(chunk)
        return (
            self.sizes.get(name) == (chunk.pack_size_bytes or chunk.size_bytes) and name not in self.damaged
        )

    def add_file(self, name: str, size_bytes: int) -> None:
        self.sizes[name] = size_bytes
        self.damaged.discard(name)

    async def publish(self, archive: Archive, backup: Backup, *, takes_over: bool) -> None:
        """Write a backup's manifest, and make its cluster the location's owner. Raises BackupError and OSError."""
        # A topic that goes offline cancels the writes of its pass, and a pack also has chunks of the other topics.
        for chunk in backup.manifest.chunks:
            if not self.has(chunk):
                raise BackupError(f"{describe(chunk)} was not stored, or has vanished")
        backup_id = backup.backup_id
        announced = self.awaited | {backup_id: time.time() + LATE_WRITE_S}
        owner = ClusterIdentity.of(backup.manifest.snapshot)
        take_over_id = self._catalog.take_over_id if self._catalog else ""
        catalog = Catalog(
            owner=owner,
            last_id=backup_id,
            take_over_id=backup_id if takes_over else take_over_id,
            announced=announced,
        )
        await self._write_catalog(archive, catalog)
        self.awaited = dict(announced)
        try:
            manifest_bytes = await archive.write(backup_id, backup.manifest)
        except OSError as error:
            if not isinstance(error, StoreUnavailableError):  # so it is refused, and will not arrive later
                del self.awaited[backup_id]
                await self.update_catalog(archive)
            raise
        del self.awaited[backup_id]
        self._add_backup(backup, manifest_bytes)

    def fold(self) -> None:
        """Give the backup that was just published spans, unless its chunks have been folded before."""
        newest = self.sources[0]
        if newest.manifest.chunk_lists and not self.settled.has_spans:
            self.settled = SettledChunks(newest.manifest.chunks)
            self.sources[0] = newest._replace(manifest=with_entries(newest.manifest, self.settled.entries))
            self._damaged_at_fold = frozenset(self.damaged)

    def _may_have_damaged_span(self) -> bool:
        return self.settled.has_spans and not self.damaged <= self._damaged_at_fold

    def may_need_damaged_file(self) -> bool:
        """Whether the newest backup may need a file that is damaged."""
        if not self.damaged:
            return False
        needed = files_of(self.sources[0].manifest)
        return self._may_have_damaged_span() or not self.damaged.isdisjoint(needed)

    async def update_catalog(self, archive: Archive) -> None:
        """Bring the catalog up to date if there is one. A failure only costs later commands some time."""
        if self._catalog:
            with suppress(OSError):
                await self._write_catalog(archive, replace(self._catalog, announced=dict(self.awaited)))

    async def _write_catalog(self, archive: Archive, catalog: Catalog) -> None:
        damaged = frozenset(self.damaged & self.sizes.keys())  # the other kinds show without a checksum
        catalog = replace(catalog, backup_ids=frozenset(self.manifests), damaged=damaged)
        await archive.write_in_order(CATALOG, catalog.encode())
        self._catalog = catalog

    def _add_backup(self, backup: Backup, manifest_bytes: int) -> None:
        self.manifests[backup.backup_id] = manifest_bytes
        self._own_ids.clear()
        earlier = self.sources
        self.sources = [backup]
        for one in earlier:
            self._offer_source(one)

    def _offer_source(self, earlier: Backup) -> None:
        if not self.sources or self._lacking() & topic_ids(earlier.manifest.snapshot.topics):
            self.sources.append(earlier)

    def _lacking(self) -> set[bytes]:
        """Return the ids of the topics that are offline in the newest backup, and that no source has."""
        snapshots = [one.manifest.snapshot for one in self.sources]
        return topic_ids(snapshots[0].offline_topics) - topic_ids(*(one.topics for one in snapshots))
