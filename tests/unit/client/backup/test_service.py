"""`backup create --every` in virtual time. test_backup_service.py has the command, with real nodes."""

import asyncio
import errno
import random
from contextlib import nullcontext
from hashlib import sha256

import pytest
from tests.unit.client.backup.service_site import DAY_S, HOUR_S, refusing, run

from odradek.client.backup.location import archive, holds
from odradek.client.backup.location.archive import Archive, BackupError, FinalBackupError, files_of, name_of
from odradek.client.backup.location.keeping import newest
from odradek.client.backup.restoring.history import common_end
from odradek.client.backup.saving import packing
from odradek.client.errors import from_reason
from odradek.client.standby.follow import NewestBackup
from odradek.common.object_store.store import WrongKeysError
from odradek.proto.kafka.record_batch import iter_headers, iter_records


@pytest.mark.parametrize(
    ("count", "retained"),
    [pytest.param(600, 20, marks=pytest.mark.ci), pytest.param(10_000, 300, marks=pytest.mark.long)],
)
@pytest.mark.timeout(600)
def test_bytes_files_and_manifests_stay_level_and_each_kept_backup_is_whole(site, count, retained):
    async def scenario():
        rng = random.Random(1)
        logs = site.cluster.create("t", 3)
        expected = {}
        peaks = []
        for _ in range(4):
            files = size = manifest = 0
            for _ in range(count // 4):
                for log, size_bytes in zip(logs, (1, 300, rng.choice([0, 10, 5000])), strict=True):
                    if size_bytes:
                        log.append(rng.randbytes(size_bytes))
                    log.retain(retained)
                await site.back_up(after_s=300)
                expected[site.backups.pop().backup_id] = hash(frozenset(site.cluster.content().items()))
                sizes = {name: len(data) for name, data in site.store.files.items()}
                files = max(files, len(sizes))
                size = max(size, sum(sizes.values()))
                manifest = max(manifest, *(one for name, one in sizes.items() if name.startswith("backups")))
            peaks.append((files, size, manifest))
        assert all(last < 1.3 * second for second, last in zip(peaks[1], peaks[3], strict=True)), peaks
        needed = set()
        async for backup in Archive(site.store).each(await site.ids()):
            assert hash(frozenset((await site.content(backup)).items())) == expected[backup.backup_id]
            needed |= files_of(backup.manifest)
        assert set(site.store.sizes("records")) == needed and not site.warnings

    run(scenario)


@pytest.mark.ci
@pytest.mark.parametrize("size_bytes", [1, 1000])
def test_without_retention_the_manifest_stays_small_and_uploads_grow_with_the_records(site, size_bytes):
    async def scenario():
        logs = site.cluster.create("t", 2)
        for number in range(120):
            for log in logs:
                log.append(random.Random(number).randbytes(size_bytes))
            await site.back_up()
        assert max(site.store.sizes("backups").values()) < 20_000
        assert site.store.bytes["write", "records"] < 4 * sum(map(len, site.cluster.content().values()))
        assert await site.content() == site.cluster.content()

    run(scenario)


def test_a_backup_writes_one_pack_and_lists_no_records(site):
    async def scenario():
        site.cluster.create("t", 20)
        await site.write_and_back_up(3)
        site.store.calls.clear()
        await site.write_and_back_up(1)
        calls = {key: count for key, count in site.store.calls.items() if key[1] != "locks"}
        assert calls == {
            ("read", "catalog.json"): 2,
            ("list", "backups"): 1,
            ("write", "records"): 1,
            ("write", "catalog.json"): 1,
            ("write", "backups"): 1,
            ("read", "backups"): 1,
            ("read", "records"): 4,
        }

    run(scenario)


@pytest.mark.ci
def test_a_reader_at_the_end_downloads_only_what_is_new(site):
    async def scenario():
        (log,) = site.cluster.create("t")
        await site.write_and_back_up(1)
        for _ in range(40):
            await site.write_and_back_up(2)
            earlier, later = (one.manifest.chunks for one in site.backups[-3::2])
            assert [one.first_offset for one in later if one.end_offset > log.end - 2] == [
                log.end - 2,
                log.end - 1,
            ]
            site.store.calls.clear()
            assert await common_end(Archive(site.store), earlier, later, range(log.end - 2)) == log.end - 2
            assert not site.store.calls

    run(scenario)


def test_records_that_were_taken_back_begin_a_new_copy(site):
    async def scenario():
        (log,) = site.cluster.create("t")
        await site.write_and_back_up(3)
        log.end = 1
        for value in b"x", b"y", b"z":
            log.append(value)
        await site.back_up()
        earlier, later = (one.manifest.chunks for one in site.backups[-2:])
        assert await common_end(Archive(site.store), earlier, later, range(3)) == 1
        assert await site.content() == site.cluster.content()

    run(scenario)


@pytest.mark.ci
def test_the_last_hour_stays_and_one_backup_of_each_hour_and_day_also_after_an_outage(site):
    async def scenario():
        site.cluster.create("t")
        site.start(days=3)
        await site.write_and_back_up(17, after_s=4 * HOUR_S)
        await site.write_and_back_up(83, after_s=1200)
        hours = [f"20270119-{hour:02}4000" for hour in range(23)]
        days = ["20270117-200000", "20270118-234000"]
        assert await site.ids() == [*days, *hours, "20270119-230000", "20270119-232000", "20270119-234000"]
        await site.write_and_back_up(1, after_s=30 * DAY_S)
        assert await site.ids() == [days[1], *hours[1:], "20270119-234000", "20270218-234000"]

    run(scenario)


@pytest.mark.ci
def test_a_reader_finds_the_chunks_of_a_backup_that_was_thinned_out(site):
    async def scenario():
        site.cluster.create("t", 2)
        await site.write_and_back_up(5, after_s=300)
        begun = site.backups[-1]
        expected = site.cluster.content()
        await site.write_and_back_up(30, after_s=300)
        assert not files_of(begun.manifest) & site.store.files.keys()
        assert await site.content(begun) == expected
        del site.store.files[name_of(site.backups[-1].manifest.chunks[-1])]
        with pytest.raises(BackupError, match="is missing"):
            await site.content()

    run(scenario)


async def table_of(site):
    (data,) = (await site.content()).values()
    values = {one.key: one.value for at, _ in iter_headers(data) for one in iter_records(data, at)}
    return {key: value for key, value in values.items() if value is not None}


def filled_table(site):
    (log,) = site.cluster.create("table", cleanup_policy="compact")
    for key in range(100):
        log.append(b"first", key=b"%d" % key)
    return log


@pytest.mark.parametrize("pause_s", [30, 2 * DAY_S])
def test_a_deleted_key_does_not_come_back(site, pause_s):
    async def scenario():
        log = filled_table(site)
        await site.back_up()
        log.append(None, key=b"7")
        log.append(b"second", key=b"8")
        log.compact(drops_tombstones=pause_s > DAY_S)
        await site.back_up(pause_s)
        table = await table_of(site)
        assert (len(table), table.get(b"7"), table[b"8"]) == (99, None, b"second")

    run(scenario)


@pytest.mark.parametrize("place", ["cluster", "locks", "records", "backups"])
def test_a_failure_is_told_once_and_piles_up_no_files(site, place):
    async def scenario():
        site.cluster.create("t")
        await site.write_and_back_up(1)
        site.cluster.fault = from_reason("UNAVAILABLE", "away") if place == "cluster" else None
        site.store.fault = refusing("write", place)
        await site.write_and_back_up(3)
        assert (len(site.backups), len(site.warnings)) == (1, 1) and len(site.store.sizes("records")) <= 2
        site.cluster.fault = None
        site.store.fault = refusing("", "")
        await site.write_and_back_up(2)
        assert site.warnings[1:] == ["backups work again"]
        assert await site.content() == site.cluster.content()

    run(scenario)


def test_a_refusal_ends_the_service_only_at_its_start_or_if_it_is_final(site):
    async def scenario():
        site.cluster.create("t")
        await site.write_and_back_up(1)
        site.store.fault = refusing("write", "", errno.EACCES)
        await site.back_up()
        site.start()
        with pytest.raises(PermissionError):
            await site.back_up()
        site.cluster.fault = FinalBackupError()
        with pytest.raises(FinalBackupError):
            await site.back_up()

    run(scenario)


def test_keys_that_may_not_delete_make_backups(site):
    async def scenario():
        site.cluster.create("t")
        site.store.fault = refusing("delete", "", errno.EACCES)
        await site.write_and_back_up(10, after_s=1200)
        assert len(await site.ids()) == 10
        assert len(site.warnings) == 1 and "not deleted" in site.warnings[0]

    run(scenario)


@pytest.mark.ci
@pytest.mark.parametrize("harm", ["pruned", "emptied", "lost", "changed", "unreadable"])
def test_the_service_notices_what_has_happened_to_its_files(site, harm):
    async def scenario():
        site.cluster.create("t")
        await site.write_and_back_up(3)
        first = name_of(site.backups[0].manifest.chunks[0])
        if harm == "pruned":
            await site.prune(newest(1))
        elif harm == "emptied":
            site.store.files.clear()
        elif harm == "lost":
            del site.store.files[first]
            await asyncio.sleep(HOUR_S)
        elif harm == "unreadable":
            site.store.fault = refusing("read", first, errno.EIO)
        else:
            site.store.files[first] = site.store.files[first][::-1]
        await site.write_and_back_up(12)
        assert await site.content() == site.cluster.content()
        assert len(site.warnings) == {"lost": 1, "changed": 1, "unreadable": 1}.get(harm, 0), site.warnings

    run(scenario)


def test_an_offline_topic_stays_in_its_last_backup_and_continues_from_there(site):
    async def scenario():
        site.cluster.create("t")
        site.cluster.create("offline")[0].append(bytes(3000))
        await site.back_up()
        site.cluster.offline = {"offline"}
        await site.write_and_back_up(5, after_s=DAY_S)
        assert site.backups[0].backup_id in await site.ids() and len(site.warnings) == 1
        site.cluster.offline = set()
        await site.back_up()
        assert site.backups[-1].manifest.added_bytes < 3000
        assert await site.content() == site.cluster.content()

    run(scenario)


def test_no_backup_names_a_pack_whose_write_was_cancelled(site, monkeypatch):
    async def slow_checksum(data):
        await asyncio.sleep(1)
        return sha256(data).hexdigest()

    async def send_to_leader(topic, index, request, on_unread=None):
        if topic == "z":
            await asyncio.sleep(0.5)
            site.cluster.offline = {"z"}
            raise from_reason("UNAVAILABLE", "away")
        return await fetch(topic, index, request)

    async def scenario():
        for log in site.cluster.create("t", 6):
            log.append(bytes(3000))
        site.cluster.create("z")[0].append(b"z")
        await site.back_up()
        await site.back_up()
        assert site.backups
        for backup in site.backups:
            assert len(await site.content(backup)) == 6

    fetch = site.cluster.send_to_leader
    monkeypatch.setattr(site.cluster, "send_to_leader", send_to_leader)
    monkeypatch.setattr(packing, "checksum", slow_checksum)
    run(scenario)


def test_damaged_backups_neither_stop_the_thinning_nor_replace_whole_ones(site):
    async def scenario():
        site.cluster.create("t")
        await site.write_and_back_up(2)
        whole, damaged = await site.ids()
        del site.store.files[name_of(site.backups[-1].manifest.chunks[-1])]
        site.cluster.topics["t"][0].retain(0)
        site.start()
        await asyncio.sleep(DAY_S)
        await site.write_and_back_up(12, after_s=600)
        ids = await site.ids()
        assert ids[:2] == [whole, damaged] and len(ids) < 12
        assert len(site.warnings) == 1 and "damaged" in site.warnings[0]

    run(scenario)


@pytest.mark.parametrize("may_write", [True, False])
def test_a_restore_holds_its_backup_for_a_week_or_fails_clearly(site, monkeypatch, may_write):
    async def scenario():
        (log,) = site.cluster.create("t")
        await site.write_and_back_up(1)
        expected = site.cluster.content()
        site.store.fault = refusing("" if may_write else "write", "backups", errno.EACCES)
        async with holds.held(
            Archive(site.store), site.backups[0], None, site.warnings.append, advice=""
        ) as hold:
            site.store.fault = refusing("", "")
            hold.is_still_needed = True
            log.retain(0)
            await site.write_and_back_up(8, after_s=600)
            assert await site.content(site.backups[0]) == expected
        await site.back_up(6 * DAY_S)
        assert await site.content(site.backups[0]) == expected
        await site.back_up(DAY_S)
        assert not any(site.backups[0].backup_id in name for name in site.store.sizes("backups"))
        assert not site.warnings

    monkeypatch.setattr(holds, "time", archive.time)
    with nullcontext() if may_write else pytest.raises(BackupError, match="was deleted meanwhile"):
        run(scenario)


def test_an_idle_partition_costs_a_backup_one_request(site):
    async def scenario():
        site.cluster.create("t", 5)
        await site.write_and_back_up(1)
        site.cluster.fetch_count = 0
        await site.back_up()
        assert site.cluster.fetch_count == 5
        assert await site.content() == site.cluster.content()

    run(scenario)


def test_other_topics_are_backed_up_while_one_is_restored(site):
    async def scenario():
        site.cluster.create("copy", internal_restore_id="a")
        await site.back_up()
        assert not site.backups and "finish the restore" in site.warnings[0]
        site.cluster.create("t")
        await site.write_and_back_up(1)
        assert list(await site.content()) == [("t", 0)] and not site.backups[0].missing_topics

    run(scenario)


@pytest.mark.parametrize(("harm", "pause_s"), [("refused", 60), ("offline", 900)])
def test_a_daily_service_tries_again_soon_and_then_rests(site, harm, pause_s):
    async def scenario():
        site.cluster.create("t")
        site.store.fault = refusing("write" if harm == "refused" else "", "backups")
        site.cluster.offline = {"t"} if harm == "offline" else set()
        site.start(interval_s=DAY_S)
        running = asyncio.create_task(site.service.run())
        await asyncio.sleep(400)
        site.store.fault = refusing("", "")
        site.cluster.offline = set()
        for seconds in pause_s, DAY_S / 2:
            await asyncio.sleep(seconds)
            assert sum(not one.missing_topics for one in site.backups) == 1
        running.cancel()

    run(scenario)


def test_keys_that_have_worked_end_the_service_when_they_stay_wrong(site):
    def refuse(*_):
        raise WrongKeysError(errno.EACCES, "unknown key")

    async def scenario():
        site.cluster.create("t")
        for _ in range(2):
            site.store.fault = refusing("", "")
            await site.back_up()
            site.store.fault = refuse
            await site.write_and_back_up(2)
        with pytest.raises(WrongKeysError):
            await site.back_up()

    run(scenario)


def test_a_follower_reads_a_manifest_again_that_was_unreadable(site):
    async def scenario():
        site.cluster.create("t")
        await site.write_and_back_up(1)
        backups = NewestBackup(Archive(site.store))
        site.store.fault = refusing("read", "backups", errno.EIO)
        assert await backups.find() is None
        site.store.fault = refusing("", "")
        await asyncio.sleep(61)
        assert await backups.find() == site.backups[0]

    run(scenario)
