"""Thinning keeps the last backup before a topic has lost records, and a restore finds it."""

import pytest
from tests.unit.client.backup.service_site import DAY_S, HOUR_S, now_s, run

from odradek.client.backup.location.archive import Archive
from odradek.client.backup.restoring.choice import earlier_versions


def write(log, count, age_s=0):
    for _ in range(count):
        log.append(bytes(100), time_ms=round((now_s() - age_s) * 1000))


def delete(cluster):
    del cluster.topics["t"]


def make_again(cluster):
    write(cluster.create("t")[0], 1)


def trim(cluster):
    cluster.topics["t"][0].retain(9)


def lower_retention(cluster):
    cluster.configs["t"]["retention.ms"] = "1000"


def roll_back(cluster):
    (log,) = cluster.topics["t"]
    log.end -= 1
    del log.batches[log.end]


async def is_kept_after(site, change, *, age_s=0, **configs):
    """Return whether the last backup before a change outlasts the hour and the day, in which it is not the last."""
    site.cluster.create("other")
    write(site.cluster.create("t", **configs)[0], 10, age_s)
    await site.back_up()
    await site.back_up()
    last = site.backups[-1]
    change(site.cluster)
    await site.back_up()
    await site.back_up()
    site.start()
    await site.back_up(2 * HOUR_S)
    await site.back_up(DAY_S)
    assert not site.warnings
    return last.backup_id in await site.ids()


@pytest.mark.parametrize("change", [delete, make_again, trim, lower_retention, roll_back])
def test_the_last_backup_before_a_loss_stays_for_the_days_to_keep(site, change):
    async def scenario():
        assert await is_kept_after(site, change)
        last = site.backups[1]
        assert site.backups[0].backup_id not in await site.ids()
        assert len((await site.content(last))["t", 0]) > 1000
        found = await earlier_versions(
            Archive(site.store), await site.ids(), site.backups[-1], ["t", "other"]
        )
        assert {name: [one.backup_id for one in versions] for name, versions in found.items()} == {
            "t": [last.backup_id]
        }
        await site.back_up(DAY_S)
        assert last.backup_id not in await site.ids()

    run(scenario)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("age_s", "configs", "is_kept"),
    [
        (8 * DAY_S, {}, False),
        (8 * DAY_S, {"retention_ms": -1}, True),
        (0, {"retention_bytes": 1500}, False),
        (0, {"retention_bytes": 1600}, True),
    ],
)
def test_retention_is_no_trim(site, age_s, configs, is_kept):
    async def scenario():
        assert await is_kept_after(site, trim, age_s=age_s, **configs) == is_kept

    run(scenario)


@pytest.mark.parametrize(("change", "is_kept"), [(trim, False), (delete, True)])
def test_a_queue_counts_only_when_it_is_deleted_with_messages(site, change, is_kept):
    async def scenario():
        site.cluster.amqp_queues = {"t", "empty"}
        write(site.cluster.create("empty")[0], 1)
        site.cluster.commits["empty"] = 1
        site.cluster.create("lasting")
        await site.back_up()
        del site.cluster.topics["empty"]
        assert await is_kept_after(site, change) == is_kept
        assert site.backups[0].backup_id not in await site.ids()

    run(scenario)


@pytest.mark.ci
def test_a_program_that_trims_all_the_time_keeps_ten_backups_and_then_one_each_hour(site):
    async def scenario():
        (log,) = site.cluster.create("t")
        for _ in range(3 * 15):
            write(log, 2)
            log.retain(2)
            await site.back_up(240)
        await site.back_up(DAY_S)
        first = [one.backup_id for one in site.backups[:10]]
        hourly = [one.backup_id for one in site.backups[13::15]]
        assert await site.ids() == [*first, *hourly, *(one.backup_id for one in site.backups[-2:])]

    run(scenario)


def test_the_backups_before_all_topics_were_made_again_are_thinned_too(site):
    async def scenario():
        site.cluster.create("t")
        await site.write_and_back_up(5)
        site.cluster.create("t")
        await site.write_and_back_up(1)
        await site.write_and_back_up(1, after_s=2 * HOUR_S)
        assert await site.ids() == [one.backup_id for one in site.backups[-3:]]

    run(scenario)
