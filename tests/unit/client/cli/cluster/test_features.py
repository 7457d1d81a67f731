import json

from odradek.client.cli import exits


def test_a_new_cluster_has_nothing_to_raise(odradek):
    rows = json.loads(odradek("cluster", "features", "list", "-o", "json").out)
    assert {"name": "group.version", "level": 1, "default_level": 1, "max_level": 1} in rows
    assert all(row["level"] == row["default_level"] for row in rows)
    for names in ((), ("streams.version",), ("odradek.data.version=9",)):
        outcome = odradek("cluster", "features", "upgrade", *names)
        assert (outcome.code, outcome.err) == (exits.OK, "") and "nothing to raise" in outcome.out


def test_wrong_features_and_levels_are_refused_with_the_cause(odradek):
    for feature, says in (
        ("queue.version", "there is no feature 'queue.version': known are eligible"),
        ("group.version=2", "its level is 1, and the highest 1"),
        ("odradek.data.version=99", "cannot be raised to 99: its level is 23"),
        ("group.version=0", "has no valid level"),
        ("group.version=", "has no valid level"),
    ):
        outcome = odradek("cluster", "features", "upgrade", feature)
        assert outcome.code != exits.OK and says in outcome.err
