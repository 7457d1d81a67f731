"""The follower may change a copy after a promotion has read its settings, and before the promotion fences it."""

import asyncio
from random import Random
from types import SimpleNamespace

import pytest
from tests.sim.standby.reading import records_of
from tests.sim.standby.sites import Sites
from tests.sim.standby.traffic import Traffic, amqp_client

from odradek.client.backup.plan import RestorePlan
from odradek.client.standby import catch_up
from odradek.client.standby.history import CopyHistory, Mismatch
from odradek.client.standby.state import FollowingNote

pytestmark = pytest.mark.ci


def paused_at(monkeypatch, command, owner, name):
    """Run a command until it is about to call a function for the first time."""
    real = getattr(owner, name)
    calls = []

    async def pausing(*arguments, **options):
        if asyncio.get_running_loop() is command.loop and not calls:
            calls.append(arguments)
            command.pause()
            await asyncio.sleep(0)
        return await real(*arguments, **options)

    monkeypatch.setattr(owner, name, pausing)
    command.run_until(lambda: calls)
    assert calls


def paused_at_a_new_backup(sites):
    """Return a follower that has reached a new backup, and the id of that."""
    backup_id = sites.run(sites.serve_once()).result().backup_id
    follower = sites.run(sites.follow())
    follower.run_until(lambda: sites.reached_id == backup_id)
    follower.pause()
    sites.source.wait(2)
    return follower, backup_id


def promote_while_the_follower_goes_on(monkeypatch, sites, follower, backup_id=None):
    promotion = sites.run(sites.promote(backup_id))
    paused_at(monkeypatch, promotion, catch_up, "set_topics")
    follower.resume()
    sites.source.wait(3)
    promotion.resume()
    return promotion.result()


def test_the_follower_makes_a_copy_a_queue(monkeypatch):
    with Sites(monkeypatch, 0, {}) as sites:
        with amqp_client(sites.source) as client:
            client.declare("mails")
            client.publish("", "mails", b"hello")
        backup = sites.run(sites.serve_once()).result()
        follower = sites.run(sites.follow())
        paused_at(monkeypatch, follower, catch_up, "set_topics")

        assert promote_while_the_follower_goes_on(monkeypatch, sites, follower) == backup.backup_id
        with amqp_client(sites.standby) as client:
            assert client.get("mails").body == b"hello"


def test_the_follower_deletes_a_copy(monkeypatch):
    with Sites(monkeypatch, 0, {}) as sites:
        for name in "kept", "deleted":
            sites.source.admin("create_topic", name, partition_count=1)
        follower, _ = paused_at_a_new_backup(sites)
        sites.source.admin("delete_topic", "deleted")
        second = sites.run(sites.serve_once()).result()
        follower.resume()
        paused_at(monkeypatch, follower, catch_up.StandbyCatchUp, "_delete")

        assert promote_while_the_follower_goes_on(monkeypatch, sites, follower) == second.backup_id
        image = sites.standby.clients.node.image
        assert image.topic("kept") and not image.topic("deleted")


def test_the_follower_has_a_copy_compacted_that_an_older_backup_has_whole(monkeypatch):
    with Sites(monkeypatch, 0, {"log.cleaner.backoff.ms": 200}) as sites:
        configs = {"internal.segment.bytes": 300, "min.cleanable.dirty.ratio": 0}
        sites.source.admin("create_topic", "prices", partition_count=1, configs=configs)
        for _ in range(20):
            sites.source.write("prices", bytes(100), keys=[b"key"])
        follower, _ = paused_at_a_new_backup(sites)
        for _ in range(3):  # for which the copy, with its settings by then, closes a segment
            sites.source.write("prices", bytes(100), keys=[b"key"])
        older_id = sites.run(sites.serve_once()).result().backup_id
        follower.resume()
        follower.run_until(lambda: sites.reached_id == older_id)
        follower.pause()
        sites.source.configure("TOPIC", "prices", {"cleanup.policy": "compact"})
        sites.source.wait(2)
        sites.run(sites.serve_once()).result()
        follower.resume()
        paused_at(monkeypatch, follower, catch_up, "set_topics")

        assert promote_while_the_follower_goes_on(monkeypatch, sites, follower, older_id) == older_id
        assert len(records_of(sites.standby, "prices", "committed")) == 23


def test_the_follower_begins_a_later_backup(monkeypatch):
    """Only then does a promotion look for commit markers that its own backup does not count."""
    with Sites(monkeypatch, 0, {}) as sites:
        sites.source.admin("create_topic", "orders", partition_count=1)
        follower, older_id = paused_at_a_new_backup(sites)
        later_id = sites.run(sites.serve_once()).result().backup_id
        follower.resume()
        paused_at(monkeypatch, follower, FollowingNote, "write")
        begun_ids = []
        compare = catch_up.StandbyCatchUp._log_mismatch

        def noting(self, *arguments):
            begun_ids.append(self._following.begun_id)
            return compare(self, *arguments)

        monkeypatch.setattr(catch_up.StandbyCatchUp, "_log_mismatch", noting)
        assert promote_while_the_follower_goes_on(monkeypatch, sites, follower, older_id) == older_id
        assert begun_ids[0] == later_id


def test_a_late_note_of_the_follower_hides_that_an_interrupted_promotion_began_a_later_backup(monkeypatch):
    with Sites(monkeypatch, 0, {}) as sites:
        traffic = Traffic(sites.source, Random(0))
        traffic.transact()
        traffic.end_transaction()
        follower, _ = paused_at_a_new_backup(sites)
        older_id = sites.run(sites.serve_once()).result().backup_id
        follower.resume()
        paused_at(monkeypatch, follower, FollowingNote, "write")
        sites.source.wait(2)
        sites.run(sites.serve_once()).result()
        interrupted = sites.run(sites.promote())
        paused_at(monkeypatch, interrupted, catch_up.StandbyCatchUp, "_set_settings")
        interrupted.kill()
        interrupted.result()
        follower.resume()
        sites.source.wait(3)

        # The backup's last batches are replaced by a marker that it does not count.
        async def last_batches(*_):
            return [SimpleNamespace(header=SimpleNamespace(is_control=True), data=None)]

        async def no_mismatch(*_):
            return None

        def is_uncounted(plan, data, header):
            return data is None or real_is_uncounted(plan, data, header)

        real_is_uncounted = RestorePlan.is_uncounted
        monkeypatch.setattr(CopyHistory, "last_batches", last_batches)
        monkeypatch.setattr(CopyHistory, "log_mismatch", no_mismatch)
        monkeypatch.setattr(RestorePlan, "is_uncounted", is_uncounted)
        repeated = sites.run(sites.promote(older_id))
        repeated.run_until(lambda: any(Mismatch.AHEAD in one for one in sites.told))
        assert any(Mismatch.AHEAD in one for one in sites.told)
