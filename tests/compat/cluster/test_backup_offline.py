"""Backups of three real nodes, one of which is lost with the only replica of a partition."""

import asyncio

import pytest
from confluent_kafka import Producer
from tests.support.processes.grpc_cluster import GrpcCluster

from odradek.client import sync
from odradek.client.backup.saving import create
from odradek.client.cli import exits
from odradek.client.filling import calls
from odradek.node.cli import main
from odradek.testing import BrokerThread


@pytest.mark.ci
def test_a_topic_goes_offline_during_a_backup_and_a_transaction(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))
    monkeypatch.setattr(create, "OFFLINE_S", 1)
    folder, real = str(tmp_path / "backups"), calls.Calls.send_to_leader

    def lose_node():
        cluster.stop(3)
        producer.commit_transaction(60)

    async def send_to_leader(self, topic, index, request, on_unread=None):
        if (topic, index) != ("scratch", 1):
            return await real(self, topic, index, request)
        await asyncio.to_thread(lose_node)
        with monkeypatch.context() as patch:
            patch.setattr(calls, "PATIENCE_S", 0)
            return await real(self, topic, index, request)

    with GrpcCluster(tmp_path / "nodes") as cluster:
        cluster.start()
        with sync.Admin(cluster.addresses()) as admin:
            admin.create_topic("orders", assignments=[[1, 2, 3]])
            admin.create_topic("scratch", assignments=[[1], [3]], configs={"min.insync.replicas": 1})
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "x", "log_level": 0})
        producer.init_transactions(60)
        producer.begin_transaction()
        for topic, index in ("orders", 0), ("scratch", 0), ("scratch", 1):
            producer.produce(topic, b"paid", partition=index)
        assert producer.flush(60) == 0
        monkeypatch.setattr(calls.Calls, "send_to_leader", send_to_leader)
        assert main(["backup", "create", folder, "-s", cluster.addresses()]) == exits.PARTLY
        assert "offline (scratch)" in capsys.readouterr().err
        cluster.stop(2)
        with monkeypatch.context() as patch:
            patch.setattr(calls, "PATIENCE_S", 0)
            patch.setattr(calls, "_ATTEMPT_MS", 1000)
            assert main(["backup", "create", folder, "-s", cluster.addresses().split(",")[0]]) == exits.FAILED
        assert "most controllers are down" in capsys.readouterr().err
    with BrokerThread(grpc=True) as target:
        assert main(["backup", "restore", folder, "-s", target.grpc_servers]) == exits.PARTLY
        assert "offline (scratch)" in capsys.readouterr().err
        assert [one.value for one in target.records("orders", committed=True)] == [b"paid"]
