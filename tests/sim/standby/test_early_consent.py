"""`promote` looks for damage before it fences anything, which must not be in the way of an ordinary promotion."""

import pytest
from tests.sim.standby.sites import Sites, paused_at, paused_at_a_new_backup

from odradek.client.standby import staging_log
from odradek.client.standby.comparison import CopyComparison
from odradek.proto.standby import STAGING_TOPIC

pytestmark = pytest.mark.ci


def one_backup_behind(sites):
    """Return the paused follower, and the id of the backup that it lacks."""
    for name in "a", "b":
        sites.source.admin("create_topic", name, partition_count=1)
        sites.source.write(name, b"first")
    follower, _ = paused_at_a_new_backup(sites)
    sites.source.write("a", b"second")
    return follower, sites.run(sites.serve_once()).result().backup_id


def test_the_follower_may_go_on_meanwhile(monkeypatch):
    with Sites(monkeypatch, 0, {}) as sites:
        follower, _ = one_backup_behind(sites)
        promotion = sites.run(sites.promote())
        paused_at(monkeypatch, promotion, CopyComparison, "run")
        sites.source.wait(2)
        sites.source.admin("delete_topic", "a")
        later_id = sites.run(sites.serve_once()).result().backup_id
        follower.resume()
        follower.run_until(lambda: sites.reached_id == later_id)
        promotion.resume()
        assert promotion.result() == later_id


def test_an_offline_staging_topic_is_not_waited_for(monkeypatch):
    monkeypatch.setattr(staging_log, "_REPLICAS", 1)
    with Sites(monkeypatch, 0, {}, 3) as sites:
        sites.source.admin("create_topic", "a", partition_count=1)
        sites.source.write("a", b"first")
        follower, _ = paused_at_a_new_backup(sites)
        follower.kill()
        follower.result()
        sites.source.write("a", b"second")
        backup_id = sites.run(sites.serve_once()).result().backup_id
        sites.standby.admin("alter_reassignments", {("a", 0): [2], (STAGING_TOPIC, 0): [3]})
        sites.source.wait(10)
        sites.standby.stop(sites.standby.cluster.nodes[2])
        sites.source.wait(20)
        offline = sites.run(sites._calls(sites.standby).snapshot()).result().offline_topics
        assert [one.name for one in offline] == [STAGING_TOPIC]
        began_ms = sites.source.now_ms()
        assert sites.run(sites.promote()).result() == backup_id
        assert sites.source.now_ms() - began_ms < 30_000
