"""Backups in a store whose listings are empty or short, whose writes fail or come late, and whose files rot."""

import asyncio
import errno
import random
from contextlib import suppress

import pytest
from tests.support.memory_store import Memory
from tests.unit.client.backup.service_site import DAY_S, HOUR_S, Site, now_s, refusing, run

from odradek.client.backup.location.archive import Archive, BackupError, files_of
from odradek.client.backup.location.catalog import CATALOG, manifest_name
from odradek.client.backup.location.inventory import LATE_WRITE_S
from odradek.client.backup.location.keeping import newest, thinned
from odradek.common.object_store.store import StoreUnavailableError


def hide(store, hides, count=10**9):
    """Let the next listings that would have a file for which `hides` is true lack it."""
    left = iter(range(count))

    def sizes(folder):
        found = Memory.sizes(store, folder)
        if any(map(hides, found)) and next(left, None) is not None:
            return {name: size for name, size in found.items() if not hides(name)}
        return found

    store.sizes = sizes


@pytest.mark.ci
@pytest.mark.parametrize("hidden", ["newest manifest", "all manifests", "one pack", "all records"])
@pytest.mark.parametrize("command", ["service", "new service", "prune"])
def test_after_a_short_listing_nothing_is_deleted_and_that_is_said(site, hidden, command):
    async def scenario():
        site.cluster.create("t")
        await site.write_and_back_up(4)
        files = set(site.store.files)
        beginning = {
            "newest manifest": manifest_name(site.backups[-1].backup_id),
            "all manifests": "backups/",
            "one pack": min(site.store.sizes("records")),
            "all records": "records/",
        }[hidden]
        hide(site.store, lambda name: name.startswith(beginning))
        assert await site.ids() == [one.backup_id for one in site.backups]
        if command == "prune":
            with pytest.raises(BackupError, match="nothing is deleted, because a listing"):
                await site.prune(newest(1))
        else:
            if command == "new service":
                site.start()
            await site.back_up(DAY_S)
            assert "nothing is deleted, because a listing" in site.warnings[0]
            assert not site.backups[-1].manifest.added_bytes
        assert files <= site.store.files.keys()
        del site.store.sizes
        await site.back_up(DAY_S)
        assert len(await site.ids()) < 4

    run(scenario)


@pytest.mark.parametrize("count", [1, 2, 100])
@pytest.mark.parametrize("maker", ["service", "create"])
def test_without_a_catalog_only_files_of_deleted_backups_are_deleted(site, maker, count):
    async def scenario():
        (log,) = site.cluster.create("t")
        for _ in range(3):
            log.append(b"%d" % log.end)
            await (site.back_up() if maker == "service" else site.create())
        del site.store.files[CATALOG]
        last = manifest_name((await site.ids())[-1])
        hide(site.store, last.__eq__, count)
        with suppress(BackupError):
            await site.prune(newest(1))
        del site.store.sizes
        assert await site.content() == site.cluster.content()

    run(scenario)


def test_without_a_catalog_empty_listings_do_not_cost_an_idle_cluster_its_packs(site):
    async def scenario():
        site.cluster.create("t")
        await site.write_and_back_up(1)
        await site.back_up()
        await site.prune(newest(1))
        del site.store.files[CATALOG]
        hide(site.store, lambda name: name.startswith("backups/"))
        site.start()
        await site.back_up()
        await site.back_up()
        assert await site.content(site.backups[1]) == site.cluster.content()

    run(scenario)


@pytest.mark.parametrize("arrives", [True, False])
def test_the_files_of_a_manifest_that_may_still_arrive_stay(site, arrives):
    def write(name, data):
        if not name.startswith("backups/"):
            return Memory.write(site.store, name, data)
        late[name] = data
        raise StoreUnavailableError(errno.EIO, "timed out")

    async def scenario():
        site.cluster.create("t")
        await site.write_and_back_up(1)
        site.store.write = write
        await site.write_and_back_up(1)
        del site.store.write
        site.start()
        await site.back_up()
        await site.prune(newest(1))
        assert len(site.store.sizes("records")) == 3
        if arrives:
            site.store.files |= late
            backup = await Archive(site.store).read((await site.ids())[0])
            assert await site.content(backup) == site.cluster.content()
        else:
            await site.back_up(LATE_WRITE_S)
            assert len(site.store.sizes("records")) == 2

    late = {}
    run(scenario)


@pytest.mark.ci
@pytest.mark.parametrize("restarts", [True, False])
@pytest.mark.parametrize("outcome", ["put back", "given up", "forgotten"])
def test_when_all_manifests_vanish_their_records_stay_for_a_week(site, outcome, restarts):
    async def scenario():
        site.cluster.create("t")
        await site.write_and_back_up(3)
        packs = set(site.store.sizes("records"))
        moved = {name: site.store.files.pop(name) for name in site.store.sizes("backups")}
        if restarts:
            site.store.fault = refusing("write", CATALOG)
            with pytest.raises(OSError, match="refused"):  # which leaves an empty manifest
                await site.create()
            site.start()
        for fault in refusing("", ""), refusing("read", CATALOG, errno.EIO), refusing("", ""):
            site.store.fault = fault
            await site.write_and_back_up(1, after_s=DAY_S)
        await site.prune(newest(1))
        assert packs <= site.store.files.keys() and "is put back" in site.warnings[0]
        if outcome == "put back":
            site.store.files |= moved
            assert await site.content(site.backups[2])
        elif outcome == "given up":
            del site.store.files[CATALOG]
        await site.write_and_back_up(2, after_s=3 * DAY_S if outcome == "forgotten" else 30)
        await site.prune(newest(1))
        assert packs.isdisjoint(site.store.files)

    run(scenario)


class LyingStore(Memory):
    """Lies at random while `is_lying`. `before_delete` is told of each file that is deleted."""

    def __init__(self, rng):
        super().__init__()
        self.rng = rng
        self.is_lying = False
        self.hidden = set()
        """The files that all listings lack for now."""
        self.late = []
        self.before_delete = None
        self.lists = {}
        """Each chunk list as it was sent, before it could rot or be deleted."""

    def _lies(self, chance):
        return self.is_lying and self.rng.random() < chance

    def sizes(self, folder):
        names = sorted(super().sizes(folder).keys() - self.hidden)
        if folder != "locks" and self._lies(0.1):
            names = self.rng.choice([[], names[:-1], names[: len(names) // 2], names[1:], names[::2]])
        return {name: len(self.files[name]) for name in sorted(names)}

    def write_in_order(self, name, data):
        found = self.files.get(name)
        self.write(name, data, condition=lambda: self.files.get(name) == found)

    def write(self, name, data, condition=lambda: True):
        if name.endswith(".list"):
            self.lists[name] = data
        if name.startswith("locks") or not self._lies(0.08):
            return super().write(name, data)
        outcome = self.rng.choice(["refused", "lost", "unanswered", "late", "also late"])
        if outcome == "refused":
            raise OSError(errno.ENOSPC, "full")
        if outcome in ("unanswered", "also late"):
            super().write(name, data)
        if outcome in ("late", "also late"):
            self.late.append((now_s() + self.rng.uniform(0, 300), name, data, condition))
        if outcome != "also late":  # in which the first attempt comes after the one that has succeeded
            raise StoreUnavailableError(errno.EIO, "timed out")
        return None

    def delete(self, name):
        if not name.startswith("locks"):
            if self._lies(0.05):
                raise StoreUnavailableError(errno.EIO, "timed out")
            self.before_delete(name)
        super().delete(name)

    def finish_late_writes(self):
        for due_s, name, data, condition in self.late:
            if due_s <= now_s() and condition():
                self.files[name] = data
        self.late = [one for one in self.late if one[0] > now_s()]


def test_a_late_catalog_and_short_listings_do_not_cost_another_commands_backup_its_records(monkeypatch):
    async def scenario():
        store = LyingStore(random.Random(0))
        store.before_delete = lambda _: None
        site = Site(monkeypatch, store)
        (log,) = site.cluster.create("t")
        await site.write_and_back_up(1)
        store.rng.choice = lambda _: "late"
        store._lies = lambda chance: chance == 0.08 and not store.late
        await site.back_up()
        assert [name for _, name, *_ in store.late] == [CATALOG]
        log.append(b"only in the single backup")
        await asyncio.sleep(LATE_WRITE_S)
        single = await site.create()
        store.finish_late_writes()
        del store._lies
        store.hidden = {manifest_name(single.backup_id)}
        await asyncio.sleep(LATE_WRITE_S)
        with suppress(BackupError):
            await site.prune(newest(5))
        assert await site.content(single) == site.cluster.content()

    run(scenario)


class History:
    """Random work of a cluster and of its operator. It checks each deletion against what was really stored."""

    def __init__(self, monkeypatch, seed):
        self.rng = random.Random(seed)
        self.store = LyingStore(self.rng)
        self.store.before_delete = self.check_deletion
        self.site = Site(monkeypatch, self.store)
        self.cluster = self.site.cluster
        self.written = {}
        """Each backup whose manifest was sent to the store, with the cluster's records at that time."""
        self.dropped_ids = set()
        self.rotten = set()
        self.kept_count = None
        write = Archive.write

        async def note_write(archive, backup_id, manifest):
            if manifest.HasField("snapshot"):
                # The service folds old chunks into spans, which name no files. A reader finds those in the lists.
                honest = Memory()
                honest.files |= self.store.lists
                await write(Archive(honest), backup_id, manifest)
                backup = await Archive(honest).read(backup_id)
                assert not backup.problem
                self.written[backup_id] = backup.manifest, self.cluster.content()
            return await write(archive, backup_id, manifest)

        monkeypatch.setattr(Archive, "write", note_write)

    def stored_ids(self):
        """Return the backups whose whole manifests the store has, and that were never deleted."""
        sizes = {one: len(self.store.files.get(manifest_name(one), b"")) for one in self.written}
        return [one for one, size in sizes.items() if size > 100 and one not in self.dropped_ids]

    def check_deletion(self, name):
        ids = self.stored_ids()
        if name.startswith("records"):
            assert not [one for one in ids if name in files_of(self.written[one][0])], name
            return
        backup_id = name.removeprefix("backups/").removesuffix(".backup")
        if backup_id not in ids:
            return
        manifest = self.written[backup_id][0]
        if self.kept_count:
            assert backup_id not in ids[-self.kept_count :]
        else:
            times_ms = [
                self.written[one][0].snapshot.time_ms for one in ids if self.written[one][0].interval_ms
            ]
            age_s = (times_ms[-1] - manifest.snapshot.time_ms) / 1000
            later = (self.written[one][0].snapshot.topics for one in ids if one > backup_id)
            later_ids = {topic.topic_id for topics in later for topic in topics}
            is_last = any(topic.topic_id not in later_ids for topic in manifest.snapshot.topics)
            assert manifest.interval_ms and age_s >= (2 * DAY_S if is_last else HOUR_S)
        self.dropped_ids.add(backup_id)

    def change_cluster(self):
        rng = self.rng
        name = rng.choice("abc")
        if name not in self.cluster.topics or rng.random() < 0.05:
            self.cluster.create(name, 2)
        elif rng.random() < 0.05:
            del self.cluster.topics[name]
        for log in (log for logs in self.cluster.topics.values() for log in logs):
            if rng.random() < 0.5:
                log.append(rng.randbytes(rng.choice([10, 300, 5000])))
                log.retain(12)

    def rot(self):
        names = sorted(name for name in self.store.files if name.startswith("records"))
        if names:
            name = self.rng.choice(names)
            data = bytearray(self.store.files[name])
            data[self.rng.randrange(len(data))] ^= 1
            self.store.files[name] = bytes(data)
            self.rotten.add(name)

    async def step(self):
        rng = self.rng
        await asyncio.sleep(rng.choices([30, 600, 5 * HOUR_S], [6, 3, 1])[0])
        self.store.finish_late_writes()
        self.change_cluster()
        names = sorted(name for name in self.store.files if not name.startswith("locks"))
        manifests = [name for name in names if name.startswith("backups")]
        choices = [], rng.sample(names, 2), manifests[-1:], manifests
        self.store.hidden = set(rng.choices(choices, [7, 1, 1, 1])[0])
        action = rng.choices(["serve", "restart", "create", "prune", "thin", "rot"], [20, 3, 2, 1, 2, 1])[0]
        self.kept_count = rng.randint(1, 6) if action == "prune" else None
        with suppress(BackupError, OSError):
            if action == "serve":
                await self.site.service.run_once()
            elif action == "restart":
                self.site.start()
            elif action == "create":
                await self.site.create()
            elif action == "rot":
                self.rot()
            else:
                await self.site.prune(newest(self.kept_count) if self.kept_count else thinned(2))

    async def check_backups(self):
        """Each backup that the store has is whole, unless one of its own files has rotted."""
        for backup_id in self.stored_ids():
            manifest, content = self.written[backup_id]
            if self.rotten.isdisjoint(files_of(manifest)):
                backup = await Archive(self.store).read(backup_id)
                assert await self.site.content(backup) == content


SEEDS = [pytest.param(one, marks=pytest.mark.ci if one < 4 else pytest.mark.long) for one in range(1, 80)]


@pytest.mark.parametrize("seed", SEEDS)
def test_no_deletion_harms_a_backup_that_the_policy_keeps(monkeypatch, seed):
    async def scenario():
        history = History(monkeypatch, seed)
        site = history.site
        site.cluster.create("lasting")
        await site.write_and_back_up(1)
        history.store.is_lying = True
        for _ in range(4):
            for _ in range(30):
                await history.step()
            await history.check_backups()
        history.store.is_lying = False
        history.store.hidden = set()
        history.kept_count = None
        # In two passes over the files, the service finds what has rotted. It leaves no file that nobody needs.
        for _ in range(10 + len(site.store.files) // 4):
            await site.back_up(LATE_WRITE_S)
        await history.check_backups()
        assert await site.content() == site.cluster.content() and history.dropped_ids
        needed = {name for one in history.stored_ids() for name in files_of(history.written[one][0])}
        has_rotten_list = any(name.endswith(".list") for name in needed & history.rotten)
        assert site.store.sizes("records/packs" if has_rotten_list else "records").keys() <= needed

    run(scenario)
