"""Ends a standby's restore with one backup. The notes of its steps let the same command continue after any of them.

1. The location gets a note, after which the source's backups fail.
2. `PROMOTING` ends the follower. Only then is the backup chosen, so it is no older than the follower's.
3. The copies are taken over, and catch up as they would for the follower. So far another backup could continue.
4. `OPENING` binds the standby to the backup. It gets users and ACLs, the last markers, groups and queues.
5. All topics open at once. From then on no step is repeated, as applications may have changed anything.

Without the location, the backup is the staged one, and step 1 is left to a later run.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import partial

from odradek.client.backup.location.archive import Archive, Backup
from odradek.client.backup.location.holds import Hold, held
from odradek.client.backup.location.promoted import FILE, note_promotion
from odradek.client.backup.restoring.damage import BackupDamage
from odradek.client.backup.restoring.expiry import TopicExpiry
from odradek.client.backup.restoring.restore import Restore, RestoreOptions, prepare_promotion
from odradek.client.backup.snapshots import topic_ids
from odradek.client.backup.watch import end_watch
from odradek.client.errors import OdradekError
from odradek.client.filling.calls import Calls, Progress
from odradek.client.standby.catch_up import StandbyCatchUp, fence_follower, reached_backup
from odradek.client.standby.checks import check_standby, make_standby
from odradek.client.standby.choice import LocationChoice, MissingBackupError, staged_backup, why_away
from odradek.client.standby.expiry import ExpirySearch
from odradek.client.standby.staging import StagedArchive
from odradek.client.standby.staging_log import delete_staging
from odradek.client.standby.state import (
    Promotion,
    StandbyError,
    StandbyFencedError,
    StandbyState,
    backup_note,
)
from odradek.proto.progress_notes import Task
from odradek.proto.standby import StandbyNote


class PromotionMode(Enum):
    """How much a promotion changes."""

    REAL = auto()
    DRILL = auto()
    """The location gets no note, so the source's backups go on."""
    DRY_RUN = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class PromoteOptions:
    """What the operator has asked for."""

    mode: PromotionMode
    backup_id: str | None
    replicas: int | None
    keeps_expired: bool = False
    """Whether to lift the limits of retention that would delete unread records at once."""
    drops_expired: bool = False
    """Whether the unread records that are not kept may expire."""


class LocationAwayError(StandbyError):
    """The location cannot be used, and the standby could be promoted with the backup `staged`.

    `advice` says how to go on with the location instead, if there is a way."""

    def __init__(self, why: str, staged: Backup, advice: str = "") -> None:
        super().__init__(why)
        self.staged = staged
        self.advice = advice


class Promote:
    """The work of one `odradek standby promote`. Its methods raise BackupError, OdradekError and OSError.

    Without an `archive`, it does without the location. `consent` is told once of the damage that the standby cannot
    make up for, and raises an error to refuse it."""

    def __init__(
        self,
        calls: Calls,
        archive: Archive | None,
        options: PromoteOptions,
        tell: Callable[[str], object],
        consent: Callable[[BackupDamage], object],
    ) -> None:
        self._calls = calls
        self._archive = archive
        self._options = options
        self._tell = tell
        self._consent = consent
        self._choice = LocationChoice(archive, options.backup_id, tell) if archive else None
        self.kind = Promotion(is_drill=options.mode is PromotionMode.DRILL)
        """What all notes of this attempt have in common."""
        self.damage: BackupDamage | None = None
        """The last that `consent` has accepted."""
        self._expiries: Mapping[str, TopicExpiry] = {}
        self.commands_to_expire: list[str] = []
        """After `run`, the commands that undo `keeps_expired`."""

    async def look(self) -> StandbyState:
        return StandbyState.of(await self._calls.snapshot())

    async def finished(self, state: StandbyState) -> Promotion | None:
        """Return the promotion that has opened the cluster's topics, if there was one.

        If that has not fenced the first site, it tries to now, and returns it without `is_unfenced` if it could."""
        has_just_opened = state.step is StandbyNote.OPENING and not state.copies
        if not has_just_opened and state.step is not StandbyNote.PROMOTED:
            return None
        done = state.promotion
        assert done is not None
        if (has_just_opened or state.staging) and self._options.mode is not PromotionMode.DRY_RUN:
            await self._finish(done)
        is_real = self._options.mode is PromotionMode.REAL
        if self._options.backup_id not in (None, done.backup_id):
            raise _other_promotion(done)
        if self._archive and done.is_unfenced and is_real:
            return await self._fence_late(self._archive, state, done)
        if self._archive and not done.is_unfenced:
            await self._check_repetition(self._archive, state, done)
        if done.is_drill and is_real:
            self._tell(
                "that promotion was a drill, so the first site's backups go on: to replace the first site with this"
                " cluster all the same, run `odradek backup create --take-over` here"
            )
        return done

    async def _check_repetition(self, archive: Archive, state: StandbyState, done: Promotion) -> None:
        """Refuse to call a promotion done that is another one, as in a cluster that is left from a drill."""
        ids = await archive.ids()
        # Without the location, a promotion could not hold its backup.
        if done.backup_id not in ids and (done.is_drill or not await _last_of_source(archive, state)):
            raise _other_promotion(done)
        if ids[-1] != done.backup_id:
            self._tell(
                f"the location has later backups, up to {ids[-1]}, which a promoted cluster does not take"
            )

    async def _fence_late(self, archive: Archive, state: StandbyState, done: Promotion) -> Promotion:
        if why := await why_away(archive):
            self._tell(why)
            return done
        backup = await _last_of_source(archive, state)
        if backup is None:
            raise _other_promotion(done)
        if backup.backup_id > done.backup_id:
            self._tell(
                f"the first site has later backups, up to {backup.backup_id}, which a promoted cluster does not take"
            )
        if await self._stop_backups(backup, state):
            done = replace(done, is_unfenced=False)
            await done.write(self._calls, StandbyNote.PROMOTED)
        return done

    async def check(self, state: StandbyState) -> Backup:
        """Choose the backup, and refuse a promotion that cannot succeed. It changes nothing."""
        if self._archive and state.staging:
            await self._refuse_if_away(self._archive, state)
        if self._choice:
            backup = await self._choose_in_location(self._choice, state)
        else:
            backup = await staged_backup(self._calls, state, self._options.backup_id)
        await check_standby(self._calls, state, backup)
        job = await self._restore(backup, state)
        for note in job.notes:
            self._tell(note)
        if self._options.mode is not PromotionMode.DRY_RUN:  # which counts the records in `read_all`
            await self._search_expiring(job, state)
        # Rather than lose records, the operator may let the first site's backups and the follower go on.
        if self._archive is None:
            await self._settle_expected(backup)
        elif _needs_records(state, backup):
            await self._settle_beside_follower(backup, state)
        return backup

    async def _search_expiring(self, job: Restore, state: StandbyState) -> None:
        if self._options.drops_expired and not self._options.keeps_expired:
            return
        archive = StagedArchive(self._archive)
        if state.following:
            await archive.load(self._calls, state)
        self._expiries = job.new_expiries()
        await ExpirySearch(self._calls, archive, job.plan, state).run(self._expiries)
        job.note_expiries(self._expiries)
        self._settle_expiry(job)

    def _settle_expiry(self, job: Restore) -> None:
        job.settle_expiry(self._tell, keeps=self._options.keeps_expired, drops=self._options.drops_expired)

    async def _refuse_if_away(self, archive: Archive, state: StandbyState) -> None:
        """A standby that needs the location waits for it, however slow it is."""
        why = await why_away(archive)
        if why and (staged := await self._usable_staged(state)):
            raise LocationAwayError(why, staged)

    async def _choose_in_location(self, choice: LocationChoice, state: StandbyState) -> Backup:
        try:
            return await choice.choose(state)
        except MissingBackupError as error:
            staged = await self._usable_staged(state)
            if staged and staged.backup_id > error.usable_id:
                raise LocationAwayError(error.why, staged, error.advice) from None
            raise
        except OSError as error:
            if staged := await self._usable_staged(state):
                why = f"the location cannot be read ({error.strerror or error})"
                raise LocationAwayError(why, staged) from None
            raise

    async def _usable_staged(self, state: StandbyState) -> Backup | None:
        """Return the backup with which this promotion could do without the location."""
        try:
            return await staged_backup(self._calls, state, self._options.backup_id)
        except StandbyError:
            return None

    async def read_all(self, backup: Backup, state: StandbyState, progress: Progress) -> None:
        """Verify all chunks, and count the records that would expire right after the promotion."""
        if self._archive is None:
            await self._search_expiring(await self._restore(backup, state), state)
            return
        damage = BackupDamage(self._archive, backup)
        job = await self._restore(backup, state, damage)
        await job.read(None, progress)
        if state.following and damage.losses:  # the standby may have these records
            self._tell(f"backup {backup.backup_id} is damaged: see `odradek backup verify`")
            await self._settle_expected(backup)
        else:
            self._settle(damage)
        self._settle_expiry(job)

    async def _settle_expected(self, backup: Backup) -> None:
        state = await self.look()
        catch_up = await self._catch_up_for(backup, state)
        self._settle_before_opening(backup, state, await catch_up.expected_losses())

    async def _settle_beside_follower(self, backup: Backup, state: StandbyState) -> None:
        """Ask for consent early, unless the follower disturbs the search. It is repeated once that is fenced."""
        try:
            catch_up = await self._catch_up_for(backup, state)
            damage = await catch_up.expected_losses()
        except OdradekError:
            return
        if damage.losses and (await self.look()).following == state.following:
            self._settle_before_opening(backup, state, damage)

    def _settle_before_opening(self, backup: Backup, state: StandbyState, damage: BackupDamage) -> None:
        earlier_id = state.following.backup_id if state.following else ""
        if damage.losses and self.damage is None and self._archive and "" < earlier_id < backup.backup_id:
            self._tell(
                f"the standby has reached the earlier backup {earlier_id} whole, which you may choose instead"
            )
        self._settle(damage)

    def _settle(self, damage: BackupDamage) -> None:
        """Get consent to damage, unless it has that already."""
        if not damage.faults:  # the files may have been mended since
            self.damage = None
        elif self.damage is None or self.damage.losses != damage.losses:
            self._consent(damage)
            self.damage = damage

    async def run(self, backup: Backup, state: StandbyState) -> Backup:
        """Promote with the backup that `check` has returned, or with one that was completed since. Returns it."""
        assert self._options.mode is not PromotionMode.DRY_RUN
        if self._options.mode is PromotionMode.REAL:
            self.kind = replace(self.kind, is_unfenced=not await self._stop_backups(backup, state))
        elif state.promotion and not (state.promotion.is_drill or state.promotion.is_unfenced):
            self._tell(f"the promotion was begun without --drill: delete {FILE} in the location")
        if state.step is StandbyNote.OPENING:
            assert state.promotion is not None
            self.kind = replace(self.kind, has_losses=state.promotion.has_losses)
            await self._promotion_of(backup).write(self._calls, StandbyNote.OPENING)
        else:
            backup = await self._end_follower(backup, state)
        async with self._held(backup) as hold:
            hold.is_still_needed = True
            if state.step is not StandbyNote.OPENING:
                await self._catch_up(backup)
            await self._open(backup)
            hold.is_still_needed = False
        await self._finish(self._promotion_of(backup))
        return backup

    def _held(self, backup: Backup) -> AbstractAsyncContextManager[Hold]:
        if self._archive is None:
            return nullcontext(Hold())
        return held(self._archive, backup, None, self._tell, advice="run the command again")

    async def _restore(
        self, backup: Backup, state: StandbyState, damage: BackupDamage | None = None
    ) -> Restore:
        replicas = self._options.replicas or (state.following.replicas if state.following else None)
        options = RestoreOptions(backup.backup_id, replicas=replicas, is_promotion=True)
        archive = self._archive or StagedArchive(None)
        return await prepare_promotion(self._calls, archive, backup, state.snapshot, options, damage)

    async def _stop_backups(self, backup: Backup, state: StandbyState) -> bool:
        """Return whether the location has got the note."""
        if self._archive is None:
            return False
        try:
            await note_promotion(self._archive, backup.manifest.snapshot, state.snapshot)
        except OSError as error:
            self._tell(f"the location cannot be written ({error.strerror})")
            return False
        return True

    async def _end_follower(self, backup: Backup, state: StandbyState) -> Backup:
        """Return the promotion's backup, which is a later one if the follower may have begun with that."""
        if state.following is None:
            await make_standby(self._calls, backup, self._options.replicas)
        earlier = state.promotion or Promotion()
        if not earlier.backup_id and not (self._choice and self._options.backup_id):
            await self.kind.write(self._calls, StandbyNote.PROMOTING)
            if self._choice:
                backup = await self._choice.newest(await self.look())
        if self._choice is None:
            fenced = await fence_follower(self._calls, await self.look())
            backup = await staged_backup(self._calls, fenced, self._options.backup_id)
        await check_standby(self._calls, state, backup)
        promotion = replace(self._promotion_of(backup), begun_id=max(earlier.begun_id, backup.backup_id))
        await promotion.write(self._calls, StandbyNote.PROMOTING)
        return backup

    async def _catch_up_for(self, backup: Backup, state: StandbyState) -> StandbyCatchUp:
        reached = None
        if self._archive and state.step is not StandbyNote.OPENING:
            reached = await reached_backup(self._archive, state, [backup])
        return StandbyCatchUp(self._calls, StagedArchive(self._archive), backup, state, reached, self._tell)

    async def _catch_up(self, backup: Backup) -> None:
        """Bring the copies up to a backup, and bind the standby to it."""
        state = await self._expect(backup)
        catch_up = await self._catch_up_for(backup, state)
        await catch_up.promote(self._options.replicas, partial(self._settle_before_opening, backup, state))
        if backup.manifest.snapshot.topics:  # without any, the note would count as the end of the promotion
            await self._expect(backup)
            await self._promotion_of(backup).write(self._calls, StandbyNote.OPENING)

    async def _expect(self, backup: Backup) -> StandbyState:
        """Return the state, unless a second `promote` has changed it."""
        state = await self.look()
        if state.step is not StandbyNote.PROMOTING or state.promotion != self._promotion_of(backup):
            raise StandbyFencedError(state)
        return state

    async def _open(self, backup: Backup) -> None:
        state = await self.look()
        has_opened = state.step is not StandbyNote.PROMOTING and not state.copies
        if has_opened or state.promotion != self._promotion_of(backup):
            raise StandbyFencedError(state)
        job = await self._restore(backup, state)
        catch_up = await self._catch_up_for(backup, state)
        damage = await catch_up.find_last_losses(self._options.replicas)
        self._settle(damage)
        if damage.losses:
            self.kind = replace(self.kind, has_losses=True)
            await self._promotion_of(backup).write(self._calls, StandbyNote.OPENING)
        await catch_up.apply()
        job.brings_commits = not self.kind.has_losses  # no commit says which topics it is about
        if self._options.keeps_expired:
            job.note_expiries(self._expiries)
            job.keep_expired()
        await job.finish_promotion({one.name: catch_up.restore_id(one) for one in job.plan.topics})
        self.commands_to_expire = job.commands_to_expire()

    def _promotion_of(self, backup: Backup) -> Promotion:
        return replace(self.kind, backup_id=backup.backup_id, time_ms=backup.manifest.snapshot.time_ms)

    async def _finish(self, promotion: Promotion) -> None:
        await promotion.write(self._calls, StandbyNote.PROMOTED)
        await delete_staging(self._calls, await self.look())
        await end_watch(self._calls, Task.STANDBY)


def _other_promotion(done: Promotion) -> StandbyError:
    return StandbyError(
        f"this cluster was promoted with backup {done.backup_id}, and takes no other: name a standby with --server,"
        " or start this one with empty data directories"
    )


async def _last_of_source(archive: Archive, state: StandbyState) -> Backup | None:
    """Return the newest backup of the cluster that a promoted one has replaced, and that may have the same id."""
    following = state.following
    assert following is not None and state.promotion is not None
    own_ids = topic_ids(state.snapshot.topics, state.snapshot.offline_topics)
    async for backup in archive.each(reversed(await archive.ids())):
        source = backup.manifest.snapshot
        if source.cluster_id != following.source_cluster_id or own_ids & topic_ids(source.topics):
            continue
        has_same_start = 0 != following.source_since_ms == backup_note(source).since_ms
        if has_same_start or source.time_ms == state.promotion.time_ms:
            return backup
    return None


def _needs_records(state: StandbyState, backup: Backup) -> bool:
    """Whether a follower has filled the standby, but is not at this backup, as when that is damaged."""
    following = state.following
    if following is None or state.step is not StandbyNote.FOLLOWING or state.is_staging_offline:
        return False
    return (following.is_filled or bool(following.backup_id)) and following.backup_id != backup.backup_id
