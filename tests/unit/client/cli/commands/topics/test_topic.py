import json

import pytest

from odradek.client.cli import exits
from odradek.testing import BrokerThread


def test_the_life_of_a_topic(odradek):
    assert odradek("topic", "create", "life", "-p", "3", "-c", "retention.ms=5000").out == (
        "life: created (3 partitions, 1 replica)\n"
    )
    again = odradek("topic", "create", "life")
    assert (again.code, "TOPIC_ALREADY_EXISTS" in again.err) == (exits.FAILED, True)
    assert odradek("topic", "create", "life", "--if-not-exists").code == exits.OK
    added = odradek("topic", "add-partitions", "life", "-n", "2")
    assert added.out == "life: has 5 partitions now\n"
    assert "keys may move" in added.err and "5 minutes" in added.err
    assert (
        odradek("topic", "alter-config", "life", "--set", "retention.ms=7000", "--set", "x=1").code
        == exits.FAILED
    )
    assert odradek("topic", "alter-config", "life", "--set", "retention.ms=7000").out == "life: changed\n"
    described = json.loads(odradek("topic", "describe", "life", "-o", "json").out)[0]
    assert described["configs"] == {"retention.ms": "7000"}
    assert [row["partition"] for row in described["partitions"]] == [0, 1, 2, 3, 4]
    assert described["partitions"][0]["high_watermark"] == 0
    assert {"name": "life", "partitions": 5, "replicas": 1} in json.loads(
        odradek("topic", "list", "-o", "json").out
    )
    assert "life" not in odradek("topic", "list", "-r", "lif").out
    deleted = odradek("topic", "delete", "life", "ghost")
    assert (deleted.code, deleted.out) == (exits.PARTLY, "life: deleted\n")
    assert "ghost" in deleted.err
    assert odradek("topic", "describe", "life").code == exits.NOT_FOUND


def test_nothing_happens_in_a_dry_run(odradek):
    assert "could be created" in odradek("topic", "create", "dry", "-a", "1", "-a", "1", "--dry-run").out
    assert odradek("topic", "describe", "dry").code == exits.NOT_FOUND
    assert odradek("topic", "create", "dry", "-a", "1", "-p", "2").code == exits.USAGE


def test_trimming(odradek):
    odradek("topic", "create", "trim", "-p", "1")
    for value in "abc":
        assert odradek("topic", "produce", "trim", "-k", value, "--tombstone").code == exits.OK
    assert odradek("topic", "trim-prefix", "trim", "-o", "-1").out == "trim/0: begins at 2 now\n"
    assert odradek("topic", "trim-prefix", "trim", "-o", "99").code == exits.FAILED
    assert odradek("topic", "trim-prefix", "trim", "-o", "0", "-p", "4").code == exits.NOT_FOUND
    table = odradek("topic", "describe", "trim").out
    assert table.splitlines()[2].split() == [
        *("PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "OFFLINE", "START", "END")
    ]
    assert table.splitlines()[3].split()[-2:] == ["2", "3"]


def test_the_options_of_kafkas_tool(odradek):
    options = "--topic t-kafka --partitions 3 --replication-factor 1 --config retention.ms=7d"
    assert odradek("topic", "create", *options.split()).out == "t-kafka: created (3 partitions, 1 replica)\n"
    odradek("topic", "alter-config", "--topic", "t-kafka", "--set", "retention.bytes=10GiB")
    described = odradek("topic", "describe", "--topic", "t-kafka").out
    assert "retention.bytes=10737418240, retention.ms=604800000" in described
    assert odradek("topic", "delete").code == exits.USAGE


@pytest.mark.ci
def test_settings_that_the_user_may_not_read_are_called_hidden(alone, monkeypatch):
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }
    with BrokerThread(settings=settings, grpc=True) as broker:
        monkeypatch.setenv("ODRADEK_SERVER", broker.grpc_servers)
        alone("topic", "create", "t")
        assert "settings: none set" in alone("topic", "describe", "t").out
        added = alone("acl", "add", "User:ANONYMOUS", "--topic", "t", "--operation", "describe")
        assert added.code == exits.OK, added
        assert "settings: hidden" in alone("topic", "describe", "t").out


def test_a_compacted_topic_gets_more_partitions_only_while_it_is_empty(odradek):
    odradek("topic", "create", "t-table", "-p", "1", "-c", "cleanup.policy=compact")
    assert odradek("topic", "add-partitions", "t-table", "-n", "1").code == exits.OK
    odradek("produce", "t-table", "-k", "k", "-p", "1", "--tombstone")
    for flags in (), ("--dry-run",):
        refused = odradek("topic", "add-partitions", "t-table", "-n", "1", *flags)
        assert refused.code == exits.FAILED and "is compacted and has records" in refused.err
        assert "create NEW -p 3 -c cleanup.policy=compact" in refused.err
    assert "t-table: 2 partitions" in odradek("topic", "describe", "t-table").out
