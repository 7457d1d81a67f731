"""A backup that begins after an erasure needs no file that has the erased records."""

import pytest
from tests.unit.client.backup.service_site import DAY_S, now_s, run

from odradek.client.backup.location.archive import Archive, BackupError, files_of, name_of
from odradek.client.backup.saving.scrubbing import Scrubber

SECRET = b"secret"
MAKERS = ["service", pytest.param("create", marks=pytest.mark.ci)]


async def has_secret(site):
    """Whether a file of the newest backup has the secret. That backup must be whole."""
    assert await site.content() == site.cluster.content()
    backup = await Archive(site.store).read((await site.ids())[-1])
    return any(SECRET in site.store.files[name] for name in files_of(backup.manifest))


def back_up(site, maker):
    return site.back_up() if maker == "service" else site.create()


async def fill(site, *, rounds=0, size_bytes=1, **configs):
    """Back up a partition that begins with the secret. Its neighbours are idle, and so keep their first packs."""
    site.cluster.create("idle")[0].append(bytes(2000))
    log, neighbour = site.cluster.create("t", 2, **configs)
    neighbour.append(bytes(2000), key=b"other")
    for value in SECRET, b"kept":
        log.append(value, key=value[:1], time_ms=round(now_s() * 1000))
    await site.back_up()
    for number in range(rounds):
        log.append(bytes(size_bytes), key=b"%d" % number, time_ms=round(now_s() * 1000))
        await site.back_up()
    assert await has_secret(site)
    return log


def erase(log):
    log.append(None, key=SECRET[:1])
    log.compact()


@pytest.mark.parametrize("maker", MAKERS)
@pytest.mark.parametrize("rounds", [0, 14])
def test_a_value_that_compaction_has_removed_is_gone(site, maker, rounds):
    async def scenario():
        erase(await fill(site, rounds=rounds, cleanup_policy="compact"))
        await back_up(site, maker)
        assert not await has_secret(site)

    run(scenario)


@pytest.mark.parametrize("is_of_earlier_release", [False, True])
def test_a_value_is_gone_from_a_pack_that_other_topics_share(site, is_of_earlier_release):
    async def scenario():
        log = await fill(site, rounds=14)
        site.cluster.configs["t"]["cleanup.policy"] = "compact"
        if is_of_earlier_release:
            backup_id, manifest, _ = site.backups[-1]
            manifest.snapshot.topics[1].configs["cleanup.policy"] = "compact"
            manifest.copied_bytes["t/0"] = 1
            await Archive(site.store).write(backup_id, manifest)
            site.start()
        await site.back_up()
        erase(log)
        await site.back_up()
        assert not await has_secret(site)

    run(scenario)


def test_compaction_costs_only_the_chunks_that_it_has_changed(site):
    async def scenario():
        log = await fill(site, rounds=4, size_bytes=5000, cleanup_policy="compact")
        idle = site.backups[-1].manifest.chunks[0]
        site.store.bytes.clear()
        erase(log)
        await site.back_up()
        assert site.store.bytes["write", "records"] < 3000
        assert site.backups[-1].manifest.chunks[0] == idle

    run(scenario)


@pytest.mark.parametrize("maker", MAKERS)
@pytest.mark.parametrize(("rounds", "size_bytes"), [(0, 1), pytest.param(26, 5000, marks=pytest.mark.ci)])
def test_trimmed_records_are_gone(site, maker, rounds, size_bytes):
    async def scenario():
        log = await fill(site, rounds=rounds, size_bytes=size_bytes)
        assert bool(site.backups[-1].manifest.chunks[1].chunk_list) == bool(rounds)
        log.retain(log.end - 1)
        for _ in range(2):
            await back_up(site, maker)
            assert not await has_secret(site)

    run(scenario)


def test_records_are_gone_that_a_lowered_limit_deletes_some_backups_later(site):
    async def scenario():
        log = await fill(site)
        site.cluster.configs["t"]["retention.ms"] = "1000"
        await site.back_up()
        log.retain(1)
        await site.back_up()
        assert not await has_secret(site)

    run(scenario)


def test_expired_records_are_gone(site):
    async def scenario():
        log = await fill(site)
        log.retain(1)
        await site.back_up(8 * DAY_S)
        assert not site.backups[-1].manifest.trim_times_ms
        assert not await has_secret(site)

    run(scenario)


def test_the_records_of_a_deleted_topic_are_gone(site):
    async def scenario():
        await fill(site)
        site.cluster.create("t")
        await site.back_up()
        assert not await has_secret(site)

    run(scenario)


def test_a_damaged_chunk_that_must_be_cut_fails_only_one_single_backup(site, monkeypatch):
    monkeypatch.setattr(Scrubber, "_due_files", lambda _: [])  # as in a large location

    async def scenario():
        log = await fill(site)
        name = name_of(site.backups[-1].manifest.chunks[1])
        site.store.files[name] = site.store.files[name][::-1]
        log.retain(1)
        with pytest.raises(BackupError, match="copies its records again"):
            await site.create()
        await site.create()
        assert not await has_secret(site)

    run(scenario)
