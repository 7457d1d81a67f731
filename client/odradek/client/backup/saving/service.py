"""Makes a backup at each interval, thins out the old ones and verifies a few files, for `backup create --every`.

It holds the location's lock only during that, and outlasts every failure that time or an operator can mend. A missing
permission and an unusable location end it only before its first backup, when they are mistakes in the command. Wrong
keys end it later too, as only a new process can get others.
"""

from __future__ import annotations

import asyncio
import errno
import math
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, NoReturn

from odradek.client.backup.location.archive import (
    Archive,
    Backup,
    BackupError,
    FinalBackupError,
)
from odradek.client.backup.location.inventory import Inventory
from odradek.client.backup.location.keeping import thinned
from odradek.client.backup.location.lock import locked
from odradek.client.backup.location.owner import check_owner
from odradek.client.backup.location.promoted import refuse_if_replaced
from odradek.client.backup.location.pruning import Pruner
from odradek.client.backup.saving.create import copy_cluster, first_snapshot
from odradek.client.backup.saving.packing import ChunkWriter
from odradek.client.backup.saving.scrubbing import Scrubber
from odradek.client.backup.watch import watched_backup
from odradek.client.connection.cluster import ClusterConnection
from odradek.client.connection.node_link import TOO_OLD
from odradek.client.errors import AccessDeniedError, OdradekError
from odradek.client.filling.calls import Calls
from odradek.client.text.wording import few
from odradek.common.object_store.store import ObjectStore, WrongKeysError
from odradek.v1.cluster_service_pb2 import GetClusterRequest

_LISTING_S: Final = 3600.0
"""How often all files are listed, to notice those that were deleted by hand or left by a killed process."""
_UPKEEP_S_MIN: Final = 2.0
_RULES_SHARE_MAX: Final = 0.02
"""The part of its time that the service spends on choosing the backups to keep."""
_RETRY_S_MIN: Final = 2.0
_RETRY_S_MAX: Final = 60.0
_MENDING_PAUSE_S: Final = 900.0
"""The longest pause after a backup that lacks topics, or needs a damaged file."""
WRONG_KEYS_S: Final = 60.0
"""For how long keys that have worked may be refused. A store that has just started may not know its users yet."""
_REFUSED_S: Final = 86_400.0
"""For how long nothing is thinned after the location has refused to delete."""
_OF_WRONG_LOCATION: Final = (
    errno.EACCES,
    errno.EPERM,
    errno.EROFS,
    errno.ENOTDIR,
    errno.EEXIST,
    errno.EINVAL,
)


@dataclass(frozen=True, slots=True)
class ServiceOptions:
    """What the operator has asked for."""

    location: str
    interval_ms: int
    days: int
    is_full: bool
    """Whether the first backup writes all records again."""
    takes_over: bool = False
    """Whether the first backup may be made in another cluster's location."""


class BackupService:
    """Tells `on_backup` of each backup, and `warn` of each problem once for as long as it lasts."""

    def __init__(
        self,
        connection: ClusterConnection,
        store: ObjectStore,
        options: ServiceOptions,
        on_backup: Callable[[Backup], object],
        warn: Callable[[str], object],
    ) -> None:
        self._connection = connection
        self._store = store
        self._options = options
        self._on_backup = on_backup
        self._warn = warn
        self._inventory = Inventory()
        self._pruner = Pruner(self._inventory)
        self._scrubber = Scrubber(self._inventory, self._pruner, options.interval_ms, warn)
        self._has_worked = False
        self._retry_s = 0.0
        """The pause after the last attempt if that has failed, else 0."""
        self._wrong_keys_since_s: float | None = None
        self._list_at_s = 0.0
        self._thin_at_s = 0.0
        self._told: set[str] = set()
        self._met: set[str] = set()
        """The problems since the last backup that has worked."""

    async def run(self) -> NoReturn:
        """Run until cancelled. Raises BackupError, OdradekError or OSError for what no repetition mends."""
        interval_s = self._options.interval_ms / 1000
        while True:
            due_s = _now_s() + interval_s
            await self.run_once()
            # Even if backups take longer than the interval, another command must be able to get the lock.
            pause_s = max(due_s - _now_s(), interval_s / 10)
            await asyncio.sleep(min(pause_s, self._longest_pause_s()))

    def _longest_pause_s(self) -> float:
        if self._retry_s:
            return self._retry_s
        if self._inventory.sources[0].missing_topics or self._inventory.may_need_damaged_file():
            return _MENDING_PAUSE_S
        return math.inf

    async def run_once(self) -> None:
        try:
            await self._back_up_and_thin()
        except (BackupError, OdradekError, OSError) as error:
            if not isinstance(error, WrongKeysError):
                self._wrong_keys_since_s = None
            elif self._wrong_keys_since_s is None:
                self._wrong_keys_since_s = _now_s()
            if self._is_final(error):
                raise
            self._inventory.is_stale = True
            self._retry_s = min(max(2 * self._retry_s, _RETRY_S_MIN), _RETRY_S_MAX)
            self._tell_failure("backups fail, and are tried again", error)
            return
        if self._retry_s:
            self._warn("backups work again")
        self._retry_s = 0.0
        self._wrong_keys_since_s = None
        self._told = self._met
        self._met = set()

    def _is_final(self, error: Exception) -> bool:
        if isinstance(error, FinalBackupError | BrokenPipeError):
            return True
        if self._wrong_keys_since_s is not None:
            return not self._has_worked or _now_s() >= self._wrong_keys_since_s + WRONG_KEYS_S
        if self._has_worked:
            return False
        if isinstance(error, OdradekError):
            return isinstance(error, AccessDeniedError) or error.reason == TOO_OLD
        return isinstance(error, OSError) and error.errno in _OF_WRONG_LOCATION

    async def _back_up_and_thin(self) -> None:
        calls = Calls(self._connection, self._tell)
        await calls.send(GetClusterRequest())  # the wait for a cluster that is away needs no lock
        async with (
            watched_backup(calls, self._options.location, self._options.interval_ms) as attempt,
            locked(self._store, self._tell) as store,
        ):
            archive = Archive(store)
            backup = await self._back_up(calls, archive)
            attempt.made(backup.manifest.snapshot)
            self._has_worked = True
            self._on_backup(backup)
            if backup.missing_topics:
                self._tell(f"backups are partial: they lack {few(backup.missing_topics)}")
            if note := self._inventory.why_records_stay():
                self._tell(note)
            await self._thin(archive)
            self._inventory.fold()
            await self._scrub(calls, archive)
            attempt.damaged_file_count = len(self._inventory.damaged)

    async def _back_up(self, calls: Calls, archive: Archive) -> Backup:
        inventory = self._inventory
        snapshot = await first_snapshot(calls, self._tell)
        await refuse_if_replaced(archive, snapshot)
        takes_over = self._options.takes_over and not self._has_worked
        if not takes_over:
            await check_owner(archive, snapshot)
        if _now_s() >= self._list_at_s:
            inventory.is_stale = True
            self._list_at_s = _now_s() + _LISTING_S
        await inventory.refresh(archive)
        with suppress(PermissionError):
            await inventory.delete_abandoned_packs(archive)
        backup_id = inventory.begin_backup()
        writer = ChunkWriter(archive, inventory, backup_id, packs=True)
        is_full = self._options.is_full and not self._has_worked
        manifest = await copy_cluster(
            calls, writer, inventory, snapshot, is_full=is_full, progress=lambda *_: None, warn=self._tell
        )
        await refuse_if_replaced(archive, snapshot)
        manifest.interval_ms = self._options.interval_ms
        backup = Backup(backup_id, manifest)
        await inventory.publish(archive, backup, takes_over=takes_over)
        return backup

    def _upkeep_end_s(self) -> float:
        """Thinning and scrubbing each get a part of the interval. What is left is done after the next backup."""
        return _now_s() + max(self._options.interval_ms / 4000, _UPKEEP_S_MIN)

    async def _thin(self, archive: Archive) -> None:
        if _now_s() < self._thin_at_s:
            return
        until_s = self._upkeep_end_s()
        try:
            if await self._pruner.read(archive, until_s):
                began_s = _now_s()
                outdated = self._pruner.outdated(thinned(self._options.days))
                # With thousands of topics that come and go, the rules take seconds.
                self._thin_at_s = began_s + (_now_s() - began_s) / _RULES_SHARE_MAX
                await self._pruner.delete(archive, outdated, until_s)
        except (BackupError, OSError) as error:
            self._tell_failure("old backups are not deleted", error)
            if isinstance(error, OSError):
                self._inventory.is_stale = True
            if isinstance(error, PermissionError) and not isinstance(error, WrongKeysError):
                self._thin_at_s = _now_s() + _REFUSED_S
                self._pruner.forget_all()

    async def _scrub(self, calls: Calls, archive: Archive) -> None:
        try:
            await self._scrubber.run(calls, archive, self._upkeep_end_s())
        except OSError as error:
            self._tell_failure("old files are not verified", error)
        if damaged := sorted(self._inventory.damaged):
            self._tell(
                f"files of earlier backups are damaged or missing, and cannot be mended ({few(damaged)}):"
                " `odradek backup verify` names their records",
                kind="damage",
            )

    def _tell_failure(self, what: str, error: Exception) -> None:
        cause = str(error)
        if isinstance(error, OSError) and error.filename:
            cause = f"{error.filename}: {error.strerror}"
        # The names of files and the counts of attempts differ each time.
        self._tell(f"{what}: {cause}", kind=what + re.sub(r"\S*\d\S*", "", cause))

    def _tell(self, text: str, kind: str = "") -> None:
        kind = kind or text
        if kind not in self._told and kind not in self._met:
            self._warn(text)
        self._met.add(kind)


def _now_s() -> float:
    return asyncio.get_running_loop().time()
