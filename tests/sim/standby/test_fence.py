"""The follower may change a copy after a promotion has read its settings, and before the promotion fences it."""

import asyncio

import pytest
from tests.sim.standby.sites import Sites
from tests.sim.standby.traffic import amqp_client

from odradek.client.standby import catch_up

pytestmark = pytest.mark.ci


def paused_at(monkeypatch, command, owner, name):
    """Run a command until it is about to call a function for the first time."""
    real = getattr(owner, name)
    calls = []

    async def pausing(*arguments):
        if asyncio.get_running_loop() is command.loop and not calls:
            calls.append(arguments)
            command.pause()
            await asyncio.sleep(0)
        return await real(*arguments)

    monkeypatch.setattr(owner, name, pausing)
    command.run_until(lambda: calls)
    assert calls


def promote_while_the_follower_goes_on(monkeypatch, sites, follower):
    promotion = sites.run(sites.promote())
    paused_at(monkeypatch, promotion, catch_up, "set_topics")
    follower.resume()
    follower.result()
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
        first = sites.run(sites.serve_once()).result()
        follower = sites.run(sites.follow())
        follower.run_until(lambda: sites.reached_id == first.backup_id)
        follower.pause()
        sites.source.admin("delete_topic", "deleted")
        sites.source.wait(2)
        second = sites.run(sites.serve_once()).result()
        follower.resume()
        paused_at(monkeypatch, follower, catch_up.StandbyCatchUp, "_delete")

        assert promote_while_the_follower_goes_on(monkeypatch, sites, follower) == second.backup_id
        image = sites.standby.clients.node.image
        assert image.topic("kept") and not image.topic("deleted")
