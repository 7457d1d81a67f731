import json
import time
from contextlib import closing

import pytest
from confluent_kafka import Consumer

from odradek.client.cli import exits
from odradek.client.sync import Admin


@pytest.fixture
def orders(odradek):
    """A topic with five records in its only partition."""
    odradek("topic", "create", "g-orders", "-p", "1", "--if-not-exists")
    if not odradek("consume", "g-orders", "-e").out:
        for key in "abcde":
            odradek("produce", "g-orders", "-k", key, "--tombstone")
    return odradek


def test_seek_describe_delete(orders):
    assert orders("group", "seek", "g-one", "--to", "start").code == exits.NOT_FOUND
    moved = orders("group", "seek", "g-one", "--to", "-2", "-t", "g-orders", "-o", "json")
    assert json.loads(moved.out) == [{"topic": "g-orders", "partition": 0, "from": None, "to": 3}]
    dry = orders("group", "seek", "g-one", "--to", "start", "--dry-run", "-o", "json")
    assert json.loads(dry.out)[0]["to"] == 0
    for flags in ([], ["--dry-run"]):
        refused = orders("group", "seek", "g-one", "--to", "20261219", *flags)
        assert refused.code == exits.FAILED and "holds the offsets 0 to 5, not 20261219" in refused.err
    described = json.loads(orders("group", "describe", "g-one", "-o", "json").out)[0]
    assert (described["state"], described["lag"], described["partitions"][0]["offset"]) == ("empty", 2, 3)
    assert 0 < described["lag_ms"] == described["partitions"][0]["lag_ms"] < 600_000
    head, titles, row = orders("group", "describe", "g-one").out.splitlines()
    assert "lag 2" in head and head.endswith("s behind") and titles.endswith("BEHIND") and row.endswith("s")
    assert orders("group", "seek", "g-two", "--to-group", "g-one").code == exits.OK
    assert orders("group", "seek", "g-two", "--to", "@2000-01-01T00:00Z").out.split()[-1] == "0"
    assert orders("group", "seek", "g-two", "--to", "@-1h").out.split()[-1] == "0"
    assert orders("group", "seek", "g-two", "--to", "@-0s").out.split()[-1] == "5"
    names = [
        row["group"] for row in json.loads(orders("group", "list", "-o", "json", "--state", "empty").out)
    ]
    assert {"g-one", "g-two"} <= set(names)
    assert orders("group", "offset-delete", "g-two", "-t", "g-orders/0").code == exits.OK
    deleted = orders("group", "delete", "g-one", "g-nobody")
    assert (deleted.code, deleted.out) == (exits.PARTLY, "g-one: deleted\n")
    assert "g-nobody" in deleted.err


def test_who_is_not_there(orders):
    assert orders("group", "describe", "g-none").code == exits.NOT_FOUND
    assert orders("group", "seek", "g-none", "--to", "noon").code == exits.USAGE
    assert orders("group", "seek", "g-none", "--to-group", "g-none").code == exits.NOT_FOUND
    assert orders("group", "remove-member", "g-none", "--member", "m").code == exits.NOT_FOUND


@pytest.mark.ci
def test_a_group_of_the_consumer_protocol(orders, server):
    with Admin(server) as admin:
        (node,) = admin.get_cluster().nodes
    (kafka,) = (f"{one.host}:{one.port}" for one in node.listeners if one.name == "PLAINTEXT")
    settings = {"group.id": "g-new", "group.protocol": "consumer", "client.id": "a\x1b[2J"}
    with closing(Consumer(settings | {"bootstrap.servers": kafka})) as consumer:
        consumer.subscribe(["g-orders"])
        deadline = time.monotonic() + 20
        # librdkafka's close() can block for ever if no poll has taken the assignment yet.
        while not consumer.assignment():
            assert time.monotonic() < deadline
            consumer.poll(0.05)
        while "moved   1 partition" not in (shown := orders("group", "describe", "g-new").out):
            assert time.monotonic() < deadline, shown
            consumer.poll(0.05)
        assert "type consumer" in shown and r"(a\x1b[2J at " in shown and "\x1b" not in shown
        listed = json.loads(orders("group", "list", "--type", "consumer", "-o", "json").out)
        assert ("g-new", "consumer") in [(row["group"], row["type"]) for row in listed]
        assert "g-new" not in orders("group", "list", "--type", "classic").out
        as_in_kafka = (
            "--type",
            "Consumer",
            "--state",
            "Stable",
            "--state",
            "Reconciling",
            "--state",
            "NotReady",
        )
        assert "g-new" in orders("group", "list", *as_in_kafka).out
    assert orders("group", "delete", "g-new").code == exits.OK


@pytest.mark.ci
def test_seek_leaves_out_the_partitions_without_a_committed_offset_and_says_so(odradek):
    def seek(*flags):
        rows = json.loads(odradek("group", "seek", "g-half", "-o", "json", "--to", *flags).out)
        return {row["partition"]: row["to"] for row in rows}

    odradek("topic", "create", "g-halves", "-p", "2")
    odradek("produce", "g-halves", "-p", "1", "-k", "a", "--tombstone")
    assert seek("start", "-t", "g-halves/0") == seek("0") == seek("end") == {0: 0}
    assert "with -t g-halves" in odradek("group", "seek", "g-half", "--to", "end").err
    assert seek("end", "-t", "g-halves") == {0: 0, 1: 1}
    assert not odradek("group", "seek", "g-half", "--to", "end").err
