"""Keeps a standby at the newest complete backup of a location, until a promotion fences it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from typing import Final

from odradek.client.backup.location.archive import CUT_OFF, Archive, Backup, BackupError
from odradek.client.backup.location.promoted import replacement_of
from odradek.client.backup.snapshots import tiered_topics
from odradek.client.backup.watch import StandbyWatch, end_watch
from odradek.client.connection.node_link import OTHER_CLUSTER
from odradek.client.errors import AccessDeniedError, OdradekError
from odradek.client.filling.calls import Calls
from odradek.client.filling.node_settings import ALLOW_EVERYONE, differences_after_restore
from odradek.client.filling.settings import notes_on_tiers
from odradek.client.standby.catch_up import StandbyCatchUp, reached_backup
from odradek.client.standby.checks import check_continued, check_source, check_standby, make_standby
from odradek.client.standby.staging import StagedArchive
from odradek.client.standby.staging_log import OvertakenError
from odradek.client.standby.state import StandbyError, StandbyFencedError, StandbyState, backup_note
from odradek.client.text.wording import few
from odradek.common.object_store.store import WrongKeysError
from odradek.proto.progress_notes import Task

POLL_S: Final = 1.0
"""The shortest pause between two listings of the backups. A bucket charges for each."""
_POLL_S_MAX: Final = 10.0
_POLLS_PER_INTERVAL: Final = 10
LOOK_S: Final = 5.0
"""How often a follower without new backups asks whether it is fenced, and how long it pauses after a failure."""
_OVERTAKEN_PAUSE_S_MAX: Final = 1200.0
_UNREADABLE_S: Final = 60.0
_FAILURES: Final = (BackupError, OdradekError, OSError)


class NewestBackup:
    """Finds the newest complete backup. It reads each intact manifest at most once, and lists no records."""

    def __init__(self, archive: Archive) -> None:
        self._archive = archive
        self._newest: Backup | None = None
        self._passed: set[str] = set()
        self._retry_at_s: dict[str, float] = {}
        """When each unreadable manifest is read again. An outage of a mount can look like a bad sector."""
        self.unreadable: Backup | None = None
        """The newest backup that the last `find` has passed over, as it is damaged or of a newer release."""
        self.partial: Backup | None = None
        """The newest backup that the last `find` has passed over, as it lacks topics."""
        self.foreign: Backup | None = None
        """The newest backup that the last `find` has passed over, as it is not of the location's cluster."""

    async def find(self) -> Backup | None:
        ids = await self._archive.ids()
        self._passed.intersection_update(ids)
        now_s = asyncio.get_running_loop().time()
        self._retry_at_s = {one: at_s for one, at_s in self._retry_at_s.items() if at_s > now_s}
        self.unreadable = None
        self.partial = None
        self.foreign = None
        for backup_id in reversed(ids):
            if self._newest and backup_id <= self._newest.backup_id:
                break
            if backup_id not in self._passed and backup_id not in self._retry_at_s:
                with suppress(FileNotFoundError):  # it was pruned meanwhile
                    self._judge(await self._archive.read(backup_id), is_last=backup_id == ids[-1])
        return self._newest

    def _judge(self, backup: Backup, *, is_last: bool) -> None:
        if backup.problem == CUT_OFF:
            if not is_last:  # else it may still be running
                self._passed.add(backup.backup_id)
        elif self._archive.is_foreign(backup):
            self._passed.add(backup.backup_id)
            self.foreign = self.foreign or backup
        elif not backup.manifest.HasField("snapshot"):  # with one, only some chunks are lost
            self._retry_at_s[backup.backup_id] = asyncio.get_running_loop().time() + _UNREADABLE_S
            self.unreadable = self.unreadable or backup
        elif backup.missing_topics:
            self._passed.add(backup.backup_id)
            self.partial = self.partial or backup
        else:
            self._newest = backup


class Follow:
    """The work of one `odradek standby follow`, as an asynchronous context manager.

    Its methods raise StandbyFencedError once a promotion has begun. `on_reached` is told of each copied backup."""

    def __init__(
        self,
        calls: Calls,
        archive: Archive,
        location: str,
        replicas: int | None,
        *,
        tell: Callable[[str], object],
        on_reached: Callable[[Backup], object],
    ) -> None:
        self._calls = calls
        self._archive = archive
        self._staged_archive = StagedArchive(archive)
        self._location = location
        self._replicas = replicas
        self._tell = tell
        self._on_reached = on_reached
        self._backups = NewestBackup(archive)
        self._reached: Backup | None = None
        self._has_read_location = False
        self._looked_s = float("-inf")
        self._watch: StandbyWatch | None = None
        self._differences: list[str] = []
        self._exits = AsyncExitStack()

    async def __aenter__(self) -> Follow:
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self._exits.aclose()
        if self._watch and isinstance(error, StandbyFencedError):
            await end_watch(self._calls, Task.STANDBY)

    async def once(self) -> Backup | None:
        """Reach the newest complete backup, if there is one. Raises BackupError, OdradekError and OSError."""
        backup = None
        try:
            backup = await self._newest()
            while backup is not None and backup is not self._reached:
                backup = await self._reach_or_newer(backup)
        except StandbyError:
            raise
        except _FAILURES as error:
            if not isinstance(error, OdradekError) or error.status != "UNAVAILABLE":
                with suppress(OdradekError):
                    await self._look(backup)  # a promotion is the better reason
            raise
        if asyncio.get_running_loop().time() >= self._looked_s + LOOK_S:
            await self._look(backup)
        return backup

    def expect_next_run(self) -> None:
        """Keep the exit after `once` from being reported as a stopped standby."""
        if self._watch:
            self._watch.expect_next_run()

    async def forever(self, describe: Callable[[Exception], str]) -> None:
        """Follow through outages of the location and the cluster. Raises StandbyError and OdradekError."""
        told = ""
        overtaken_pause_s = LOOK_S
        while True:
            try:
                problem = "" if await self.once() else f"there is no complete backup in {self._location} yet"
                pause_s = self._poll_s()
                overtaken_pause_s = LOOK_S
            except _FAILURES as error:
                if _is_lasting(error):
                    raise
                problem = f"{describe(error)}; trying again"
                pause_s = LOOK_S
                if isinstance(error, OvertakenError):  # each new attempt ends that of the other follower
                    pause_s = overtaken_pause_s
                    overtaken_pause_s = min(2 * pause_s, _OVERTAKEN_PAUSE_S_MAX)
                if self._watch:
                    self._watch.failed()
            if problem and problem != told:
                self._tell(problem)
            told = problem
            await asyncio.sleep(pause_s)

    def _poll_s(self) -> float:
        if self._reached is None:
            return POLL_S
        interval_s = backup_note(self._reached.manifest.snapshot).expected_interval_ms / 1000
        return min(max(interval_s / _POLLS_PER_INTERVAL, POLL_S), _POLL_S_MAX)

    async def _newest(self) -> Backup | None:
        try:
            backup = await self._backups.find()
        except WrongKeysError as error:
            if self._has_read_location:  # a token may have expired, and be renewed soon
                raise
            why = error.strerror or error
            raise StandbyError(
                f"{self._location}: {why}. Correct the keys, and start the command again"
            ) from None
        self._has_read_location = True
        if self._backups.foreign:
            self._tell(why_foreign(self._backups.foreign))
        for other in filter(None, (self._backups.unreadable, self._backups.partial)):
            self._calls.tell_once(why_passed(other))
        if self._watch and backup is not None and backup is self._reached:
            self._watch.reached(backup.manifest.snapshot)  # an outage of the location is over
        return backup

    async def _look(self, backup: Backup | None) -> StandbyState:
        self._looked_s = asyncio.get_running_loop().time()
        state = StandbyState.of(await self._calls.snapshot())
        if state.following and state.promotion:
            if backup is not None:
                check_source(state.following, backup)
            raise StandbyFencedError(state)
        return state

    async def _reach_or_newer(self, backup: Backup) -> Backup | None:
        """Reach a backup and return it. If that fails, as when it is pruned meanwhile, return a newer one."""
        try:
            await self._reach(backup)
        except BackupError as error:
            if isinstance(error, StandbyError) or (newer := await self._newest()) is backup:
                raise
            return newer
        self._reached = backup
        return backup

    async def _reach(self, backup: Backup) -> None:
        # The backup was read before this look. So a promotion that begins later chooses no older one.
        state = await self._look(backup)
        await check_standby(self._calls, state, backup)
        check_continued(state, backup)
        if state.following is None:
            await self._refuse_replaced(backup)
            await make_standby(self._calls, backup, self._replicas)
            state = await self._look(backup)
        assert state.following is not None
        if self._watch is None:  # only now, so that a cluster that is no standby gets no note
            self._watch = await self._exits.enter_async_context(StandbyWatch(self._calls, self._location))
        if backup.backup_id < state.following.begun_id:
            self._tell(
                f"the standby has begun backup {state.following.begun_id}, which is newer than {backup.backup_id}"
            )
            return
        self._tell_differences(backup, state)
        self._watch.saw(backup.manifest.snapshot)
        known = [backup, self._reached] if self._reached else [backup]
        reached = await reached_backup(self._archive, state, known)
        catch_up = StandbyCatchUp(self._calls, self._staged_archive, backup, state, reached, self._tell)
        await catch_up.follow(self._replicas)
        self._watch.reached(backup.manifest.snapshot)
        self._on_reached(backup)

    async def _refuse_replaced(self, backup: Backup) -> None:
        """A standby stays with its first cluster. On the way back, that must not be the one that was lost."""
        if what := await replacement_of(self._archive, backup.manifest.snapshot):
            raise BackupError(
                f"backup {backup.backup_id} is of cluster {backup.manifest.snapshot.cluster_id}, and {what}: follow"
                " the location of the cluster that is in use, or wait for its first backup in this one"
            )

    def _tell_differences(self, backup: Backup, state: StandbyState) -> None:
        """Name each setting in which the sites' nodes differ, when that begins."""
        told = self._differences
        source = backup.manifest.snapshot
        self._differences = differences_after_restore(source, state.snapshot)
        self._differences += notes_on_tiers(tiered_topics(source), state.snapshot)
        for line in self._differences:
            # A standby must not allow everyone until it has the ACLs.
            if line not in told and not line.startswith(ALLOW_EVERYONE):
                self._tell(line)


def why_passed(backup: Backup) -> str:
    """Say what is wrong with an unreadable or a partial backup."""
    why = backup.problem or f"it lacks {few(backup.missing_topics)}"
    advice = ": upgrade the standby and this command first" if "this release" in backup.problem else ""
    return f"backup {backup.backup_id} is passed over: {why}{advice}"


def why_foreign(backup: Backup) -> str:
    cluster_id = backup.manifest.snapshot.cluster_id
    return f"backup {backup.backup_id} is passed over: another cluster ({cluster_id}) has put it into this location"


def _is_lasting(error: Exception) -> bool:
    if isinstance(error, OdradekError):
        return isinstance(error, AccessDeniedError) or error.reason == OTHER_CLUSTER
    return isinstance(error, StandbyError)
