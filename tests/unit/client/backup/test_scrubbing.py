"""The service finds damaged files, and mends or reports them."""

import errno

import pytest
from tests.unit.client.backup.service_site import DAY_S, refusing, run

from odradek.client.backup import watch
from odradek.client.backup.location.archive import Archive, files_of, list_name, name_of
from odradek.client.backup.saving import scrubbing
from odradek.common.object_store.store import StoreUnavailableError


@pytest.fixture
def noted(monkeypatch):
    """The number of damaged files of which the service has told the cluster in each round."""
    counts = []

    async def write(_, note, change):
        change(note)
        counts.append(note.damaged_file_count)
        return note

    monkeypatch.setattr(watch, "_write", write)
    return counts


def flip(site, name):
    data = bytearray(site.store.files[name])
    data[len(data) // 2] ^= 1
    site.store.files[name] = bytes(data)


async def assert_all_whole(site):
    async for backup in Archive(site.store).each(await site.ids()):
        await site.content(backup)


@pytest.mark.ci
@pytest.mark.parametrize("kind", ["pack", "log", "list"])
@pytest.mark.parametrize("harm", ["changed", "cut off", "deleted"])
def test_a_file_is_mended_for_all_its_backups(site, noted, kind, harm):
    async def scenario():
        for number, log in enumerate(site.cluster.create("t", 21 if kind == "list" else 2)):
            log.append(bytes(100 if kind == "pack" else 5000) + b"%d" % number)
        await site.back_up()
        await site.write_and_back_up(1)
        manifest = site.backups[-1].manifest
        name = list_name(manifest.chunk_lists[0]) if kind == "list" else name_of(manifest.chunks[0])
        assert name.endswith(kind)
        if harm == "changed":
            flip(site, name)
        elif harm == "cut off":
            site.store.files[name] = site.store.files[name][:50]
        else:
            del site.store.files[name]
        for _ in range(6):
            await site.back_up()
        await assert_all_whole(site)
        assert site.warnings == [f"{name} was damaged or missing, and is written again"] and not any(noted)

    run(scenario)


@pytest.mark.ci
def test_what_the_cluster_has_lost_is_reported_until_its_last_backup_is_gone(site, noted):
    async def scenario():
        (log,) = site.cluster.create("t", cleanup_policy="compact")
        log.append(b"first", key=b"k")
        await site.back_up()
        log.append(b"second", key=b"k")
        log.compact()
        flip(site, name_of(site.backups[0].manifest.chunks[0]))
        await site.back_up()
        assert noted[-1] == 1 and "cannot be mended" in site.warnings[0]
        site.start()
        await site.back_up()
        assert noted[-1] == 1 and await site.content() == site.cluster.content()
        await site.write_and_back_up(25, after_s=DAY_S)
        assert noted[-1] == 0

    run(scenario)


def test_a_damaged_manifest_is_reported_and_stops_all_deletions_until_it_is_given_up(site, noted):
    async def scenario():
        site.cluster.create("t")
        await site.write_and_back_up(3)
        name = f"backups/{site.backups[0].backup_id}.backup"
        flip(site, name)
        files = set(site.store.files)
        site.start()
        await site.back_up(DAY_S)
        assert noted[-1] == 1 and f"delete the file {name}" in site.warnings[0]
        assert files <= site.store.files.keys()
        del site.store.files[name]
        await site.back_up()
        assert noted[-1] == 0 and len(await site.ids()) == 3

    run(scenario)


@pytest.mark.ci
@pytest.mark.parametrize("is_lost_for_good", [False, True])
def test_a_file_that_only_a_single_backup_needs_is_mended_and_stops_no_thinning(
    site, noted, is_lost_for_good
):
    async def scenario():
        (log,) = site.cluster.create("t")
        log.append(b"first")
        name = name_of((await site.create()).manifest.chunks[0])
        await site.write_and_back_up(15)
        assert name not in files_of(site.backups[-1].manifest)
        del site.store.files[name]
        log.retain(0 if is_lost_for_good else 100)
        await site.back_up(DAY_S)
        assert (name not in site.store.files, noted[-1]) == (is_lost_for_good, is_lost_for_good)
        assert len(await site.ids()) == 3

    run(scenario)


def test_an_outage_is_no_damage(site, noted):
    def fail_after_the_manifest(verb, name):
        if (verb, name[:8]) == ("write", "backups/"):
            is_away.append(True)
        elif is_away and verb == "read" and name.startswith("records"):
            raise StoreUnavailableError(errno.EIO, "away")

    async def scenario():
        site.cluster.create("t")
        await site.write_and_back_up(2)
        site.store.fault = fail_after_the_manifest
        await site.back_up()
        site.store.fault = refusing("", "")
        assert not any(noted) and "old files are not verified" in site.warnings[0]

    is_away = []
    run(scenario)


def test_a_round_reads_its_share_and_a_pass_reads_all(site, monkeypatch):
    monkeypatch.setattr(scrubbing, "ROUND_BYTES", 8000)

    async def scenario():
        for number, log in enumerate(site.cluster.create("t", 10)):
            log.append(bytes(15_000) + b"%d" % number)
        read = []
        site.store.fault = lambda verb, name: verb == "read" and name.endswith(".log") and read.append(name)
        for _ in range(19):
            await site.back_up()
        assert set(read) == set(site.store.sizes("records")) and len(read) <= 11

    run(scenario)
