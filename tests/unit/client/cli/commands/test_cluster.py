import json

import pytest
import yaml

from odradek.client import AccessDeniedError, sync
from odradek.client.admin import Admin
from odradek.client.cli import exits
from odradek.client.descriptions import Acl, ConfigResource, NodeCondition
from odradek.common.version import VERSION
from odradek.node.cluster.slow_disks import SlowDisks
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER
from odradek.storage.directory.log_dir import LogDirectory
from odradek.testing import BrokerThread


def test_a_cluster_of_one(odradek, server):
    odradek("topic", "create", "c-topic", "-p", "1", "--if-not-exists")
    odradek("produce", "c-topic", "-k", "k", "--tombstone")
    info = json.loads(odradek("cluster", "info", "-o", "json").out)
    assert info["controller"] == 1 and f"GRPC://{server}" in info["nodes"][0]["listeners"]
    health = odradek("cluster", "health", "-o", "yaml")
    assert health.code == exits.OK and yaml.safe_load(health.out)["healthy"] is True
    without = odradek("cluster", "health", "--without", "1", "-o", "json")
    assert without.code == exits.FAILED
    assert "c-topic/0" in json.loads(without.out)["without"]["offline_partitions"]
    assert odradek("cluster", "health", "--without", "9").code == exits.NOT_FOUND
    assert json.loads(odradek("cluster", "brokers", "-o", "json").out)[0]["node"] == 1
    quorum = json.loads(odradek("cluster", "quorum", "-o", "json").out)
    assert quorum["voters"][0]["leader"] is True
    assert json.loads(odradek("cluster", "logdirs", "-o", "json").out)[0]["error"] is None
    assert "c-topic" in odradek("cluster", "logdirs", "--partitions").out
    assert odradek("cluster", "logdirs", "9").code == exits.NOT_FOUND
    rows = json.loads(odradek("cluster", "partitions", "c-topic", "-o", "json").out)
    assert [(row["partition"], row["leader"], row["in_sync_replicas"]) for row in rows] == [(0, 1, [1])]
    assert odradek("cluster", "partitions", "--unhealthy").out.count("\n") == 1
    assert odradek("cluster", "partitions", "ghost").code == exits.NOT_FOUND


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (["reassign"], exits.OK),
        (["reassign", "c-moves/0:1", "--wait"], exits.OK),
        (["reassign", "c-moves/0:7"], exits.FAILED),
        (["reassign", "c-moves/0:1", "c-moves/1:7"], exits.PARTLY),
        (["reassign", "c-moves/9:1"], exits.NOT_FOUND),
        (["reassign", "c-moves"], exits.USAGE),
        (["elect-leaders"], exits.OK),
        (["elect-leaders", "c-moves/0", "--unclean"], exits.OK),
        (["elect-leaders", "ghost"], exits.NOT_FOUND),
        (["unregister", "1"], exits.FAILED),
        (["unregister", "9"], exits.NOT_FOUND),
    ],
)
def test_moves_and_elections(odradek, arguments, code):
    odradek("topic", "create", "c-moves", "-p", "2", "--if-not-exists")
    assert odradek("cluster", *arguments).code == code


def test_a_reassignment_asks_once_for_a_topic_that_several_arguments_name(odradek, monkeypatch):
    odradek("topic", "create", "c-moves", "-p", "2", "--if-not-exists")
    asked, get_topic = [], Admin.get_topic
    monkeypatch.setattr(Admin, "get_topic", lambda admin, name: asked.append(name) or get_topic(admin, name))
    moved = odradek("cluster", "reassign", "c-moves/1:1", "c-moves/0:1", "-o", "json")
    assert sorted(row["partition"] for row in json.loads(moved.out)) == [0, 1]
    assert asked == ["c-moves"]


def test_the_release_is_shown_also_without_a_verb(odradek):
    (node,) = json.loads(odradek("cluster", "-o", "json").out)["nodes"]
    assert (node["version"], node["roles"]) == (VERSION, ["broker", "voter"])
    assert odradek("cluster", "brokers").out.split()[-1] == VERSION


@pytest.mark.parametrize(
    ("command", "code", "said"),
    [
        ("cluster rebalance", exits.OK, "as evenly as they can be"),
        ("cluster rebalance ghost", exits.NOT_FOUND, "ghost"),
        ("cluster rebalance --throttle 50", exits.USAGE, "50MiB"),
        ("cluster decommission 1 --yes", exits.FAILED, "no running broker would be left"),
        ("cluster decommission 9 --yes", exits.NOT_FOUND, "no node 9"),
        ("cluster decommission 4,5", exits.USAGE, "with spaces"),
        ("cluster voters list", exits.OK, "voter"),
        ("cluster voters add 1", exits.OK, "the voters are 1"),
        ("cluster voters add 2", exits.NOT_FOUND, "controller.quorum.bootstrap.servers="),
        ("cluster voters remove 1 --yes", exits.FAILED, "no voter"),
        ("topic set-replicas c-moves 1", exits.OK, "has 1 replica"),
        ("topic set-replicas c-moves 2 --yes", exits.FAILED, "room for 1"),
        ("topic set-replicas c-moves 0", exits.USAGE, "at least 1"),
        ("topic set-replicas ghost 1", exits.NOT_FOUND, "ghost"),
    ],
)
def test_tasks_on_a_single_node(odradek, command, code, said):
    odradek("topic", "create", "c-moves", "-p", "2", "--if-not-exists")
    outcome = odradek(*command.split())
    assert outcome.code == code and said in outcome.out + outcome.err


def test_health_says_why_a_node_refuses_writes(odradek, monkeypatch):
    monkeypatch.setattr(LogDirectory, "unwritable_reason", lambda *_: "its disk hangs")
    health = odradek("cluster", "health", "-o", "json")
    assert health.code == exits.FAILED and "of node 1 takes no writes: its disk hangs" in health.err
    assert json.loads(health.out)["nodes_refusing_writes"] == [1]


def test_health_names_a_slow_disk_unless_it_hangs(odradek, server, monkeypatch):
    with sync.Admin(server) as admin:
        (log_dir,) = admin.list_log_dirs(1)
    monkeypatch.setattr(SlowDisks, "slow_ms", lambda _: {log_dir.path: 300})
    health = odradek("cluster", "health", "-o", "json")
    assert health.code == exits.FAILED and "of node 1 is slow: a sync takes 300 ms" in health.err
    assert json.loads(health.out)["nodes_with_slow_disks"] == [1]
    monkeypatch.setattr(LogDirectory, "unwritable_reason", lambda *_: "its disk hangs")
    assert "slow" not in odradek("cluster", "health").err


def test_a_node_reports_its_condition(server):
    with sync.Admin(server) as admin:
        (status,) = admin.list_nodes()
    assert status.condition == NodeCondition(1, controller_id=1)


@pytest.mark.ci
def test_health_finds_a_full_disk_for_a_user_who_may_only_describe_the_cluster(alone, monkeypatch):
    settings = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": True}
    with BrokerThread(settings=settings, grpc=True) as broker:
        monkeypatch.setenv("ODRADEK_SERVER", broker.grpc_servers)
        with sync.Admin(broker.grpc_servers) as admin:
            admin.create_acls([Acl("User:ANONYMOUS", "describe", "cluster", "kafka-cluster")])
            with pytest.raises(AccessDeniedError):
                list(admin.list_configs(ConfigResource.node(1), ["odradek.storage.problems", "log.dirs"]))
        unknown = alone("cluster", "health", "-o", "json")
        assert unknown.code == exits.FAILED and json.loads(unknown.out)["healthy"] is None
        monkeypatch.setattr(LogDirectory, "unwritable_reason", lambda *_: "its disk is full")
        health = alone("cluster", "health", "-o", "json")
    assert health.code == exits.FAILED and json.loads(health.out)["nodes_refusing_writes"] == [1]
    assert "cannot tell whether a certificate has expired" in health.err


@pytest.mark.ci
def test_health_without_permissions_promises_nothing(alone, monkeypatch):
    settings = {"authorizer.class.name": STANDARD_AUTHORIZER}
    with BrokerThread(settings=settings, grpc=True) as broker:
        monkeypatch.setenv("ODRADEK_SERVER", broker.grpc_servers)
        health = alone("cluster", "health", "-o", "json")
        assert health.code == exits.DENIED and "cannot tell whether all controllers run" in health.err
        assert json.loads(health.out)["healthy"] is None
        assert "cannot tell whether all nodes take writes" in health.err
        assert json.loads(health.out)["nodes_that_may_stop"] is None
        assert json.loads(health.out)["nodes_refusing_writes"] is None
        with sync.Admin(broker.grpc_servers) as admin, pytest.raises(AccessDeniedError):
            list(admin.list_configs(ConfigResource.node(1), ["odradek.storage.problems"]))
        assert alone("cluster", "health", "--without", "1").code == exits.DENIED
        assert alone("cluster", "brokers").out.split()[-1] == VERSION
        assert alone("cluster", "rebalance").code == exits.DENIED
