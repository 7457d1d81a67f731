"""An administrator changes the voters through a broker that is not the active controller."""

from tests.sim.settings.stage import Stage

from odradek.node.quorum import quorum

SHARDS_LAG_S = 1.5


def test_the_removal_of_the_active_controller_is_confirmed_after_its_successor_is_elected(monkeypatch):
    with Stage({}, 3, has_controller=False) as stage:
        update = {"feature": "kraft.version", "max_version_level": 1}
        assert not stage.ask("UPDATE_FEATURES", feature_updates=[update], timeout_ms=3000).error_code
        (active,) = [node for node in stage.cluster.nodes if node.is_controller()]
        others = [node for node in stage.cluster.nodes if node is not active]

        follow = quorum.follow
        follows_from_ms = stage.now_ms() + SHARDS_LAG_S * 1000

        def follow_late(metadata, shard):
            if stage.now_ms() >= follows_from_ms:
                follow(metadata, shard)

        monkeypatch.setattr(quorum, "follow", follow_late)
        answer = stage.ask(
            "REMOVE_RAFT_VOTER",
            to=others[0],
            cluster_id=None,
            voter_id=active.node_id,
            voter_directory_id=active.broker.node.quorum.directory_id,
        )

        assert (answer.error_code, answer.error_message) == (0, None)
        assert stage.now_ms() >= follows_from_ms
        assert any(node.is_controller() for node in others)
