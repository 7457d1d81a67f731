"""Between two listings, the service handles the settled chunks of a partition as one entry."""

import asyncio
import random

import pytest
from tests.unit.client.backup.service_site import HOUR_S, run

from odradek.client.backup.location.archive import Archive, files_of, is_span, name_of
from odradek.client.backup.location.pruning import Pruner
from odradek.client.backup.saving import create
from odradek.v1.backup_service_pb2 import BackupChunk

LARGE = 4000
CHUNK = 16_000


def add_chunks(log, count):
    for _ in range(count):
        log.append(random.Random(log.end).randbytes(CHUNK))


async def settle(site, **configs):
    """Returns the log of a new topic, after a backup that has put all its chunks but the last into a list."""
    (log,) = site.cluster.create("t", **configs)
    add_chunks(log, 30)
    await site.back_up()
    return log


async def assert_exactly_the_needed_files(site):
    needed = set()
    async for backup in Archive(site.store).each(await site.ids()):
        await site.content(backup)
        needed |= files_of(backup.manifest)
    assert set(site.store.sizes("records")) == needed


def test_later_backups_have_one_entry_for_them_and_store_all(site):
    async def scenario():
        log = await settle(site)
        log.retain(25)
        await site.write_and_back_up(1)
        span, *others = site.backups[-1].manifest.chunks
        assert is_span(span) and (span.first_offset, span.end_offset, len(others)) == (5, 29, 2)
        assert span.size_bytes == sum(len(log.batches[at]) for at in range(5, 29))
        assert await site.content() == site.cluster.content()
        assert site.backups[-1].manifest.trim_times_ms.keys() == set()

    run(scenario)


def test_a_backup_names_the_lists_that_it_still_needs(site):
    async def scenario():
        log = await settle(site)
        for count in 2, 3:
            add_chunks(log, 30)
            await site.back_up(HOUR_S)
            assert len(site.backups[-1].manifest.chunk_lists) == count
        log.retain(50)
        await site.back_up()
        assert len(site.backups[-1].manifest.chunk_lists) == 2
        assert await site.content() == site.cluster.content()

    run(scenario)


def test_after_a_restart_only_the_last_ones_are_compared(site, monkeypatch):
    async def scenario():
        await settle(site)
        site.cluster.run_id += 1
        site.cluster.fetch_count = 0
        await site.back_up()
        assert site.cluster.fetch_count == 5

    monkeypatch.setattr(create, "_COMPARED_BYTES", 5 * CHUNK)
    run(scenario)


def test_their_files_stay_when_others_are_found_to_be_unused(site):
    async def scenario():
        await settle(site)
        unused = name_of(BackupChunk(sha256="0" * 64))
        site.store.write(unused, b"x")
        site.service._inventory.add_file(unused, 1)
        await site.back_up()
        await assert_exactly_the_needed_files(site)

    run(scenario)


def test_a_trim_among_them_is_noticed(site):
    async def scenario():
        log = await settle(site, retention_ms=-1)
        log.retain(25)
        await site.back_up()
        assert "t" in site.backups[-1].manifest.trim_times_ms

    run(scenario)


@pytest.mark.ci
@pytest.mark.parametrize("is_rolled_back", [False, True])
def test_after_a_restart_only_changed_records_are_stored_again(site, is_rolled_back):
    async def scenario():
        (log,) = site.cluster.create("t")
        for number in range(30):  # each backup ends a chunk where a new copy would not
            log.append(random.Random(number).randbytes(LARGE))
            await site.back_up(1)
        site.cluster.run_id += 1
        if is_rolled_back:
            log.end -= 1
            log.append(b"other")
        await site.back_up()
        assert site.backups[-1].manifest.added_bytes == (len(log.batches[29]) if is_rolled_back else 0)
        assert await site.content() == site.cluster.content()

    run(scenario)


@pytest.mark.ci
def test_their_files_stay_for_exactly_the_backups_that_need_them(site):
    async def scenario():
        await asyncio.sleep(HOUR_S / 2)
        log = await settle(site)
        for _ in range(24):
            add_chunks(log, 6)
            log.retain(30)
            await site.back_up(HOUR_S / 7.5)
            await assert_exactly_the_needed_files(site)
        assert site.backups[0].backup_id not in await site.ids()

    run(scenario)


def test_a_file_that_only_later_backups_need_outlasts_the_folded_one(site):
    async def scenario():
        site.start(days=1)
        await asyncio.sleep(HOUR_S / 2)
        log = await settle(site)
        await site.back_up(HOUR_S / 3)  # the last of its hour
        log.retain(1)
        for _ in range(6):
            await site.back_up(HOUR_S / 3)
        assert site.backups[0].backup_id not in await site.ids()
        await assert_exactly_the_needed_files(site)

    run(scenario)


def test_their_files_stay_if_the_folded_backup_is_read_late_or_outdated(site, monkeypatch):
    async def scenario():
        with monkeypatch.context() as patches:
            patches.setattr(Pruner, "read", lambda *_: site.cluster.learn_leaders([]))
            await settle(site)
        site.cluster.offline = {"t"}  # which keeps the folded backup among the sources
        await site.back_up()
        site.cluster.offline = set()
        await site.back_up()
        monkeypatch.setattr(
            Pruner, "outdated", lambda pruner, _: [pruner._backups[min(pruner._backups)].summary]
        )
        await site.back_up()
        await site.back_up()
        assert await site.content() == site.cluster.content()

    run(scenario)


def test_a_damaged_file_among_them_is_not_inherited(site):
    async def scenario():
        await settle(site)
        name = name_of(site.backups[-1].manifest.chunks[3])
        site.store.files[name] = bytes(len(site.store.files[name]))
        site.service._inventory.damaged.add(name)  # as from a catalog that another command has written
        site.service._scrub = lambda *_: site.cluster.learn_leaders([])
        await site.back_up()
        assert await site.content() == site.cluster.content()

    run(scenario)
