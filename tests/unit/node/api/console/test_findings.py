"""The findings of `odradek doctor`, as a node finds them for the console."""

import asyncio

import pytest
from tests.support.in_process.handlers import Kafka
from tests.support.security.grpc_permissions import START, call
from tests.support.security.kafka_permissions import AUTHORIZER, grant, revoke

from odradek.node.api.console import findings
from odradek.node.api.console.findings import Findings
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.json_api.calls import ApiCalls
from odradek.node.quotas.buckets import QuotaType
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import after
from odradek.proto.kafka.messages.between_nodes import RestoreMetadataRequest
from odradek.proto.progress_notes import ProgressNote, Task
from odradek.testing import Broker


class Console:
    def __init__(self, node):
        self.called, self._calls = [], ApiCalls(node)
        self.findings = Findings(node, self._invoke)

    async def _invoke(self, context, name, request, timeout_s):
        self.called.append(name.partition("/")[2])
        return await self._calls.invoke(context, name, request, timeout_s)

    async def found(self, user="ANONYMOUS"):
        return (await self.findings.of(context_of(user)))["findings"]


def context_of(user):
    return RequestContext("test", f"User:{user}", "HTTP", "127.0.0.1", 1, "c", "127.0.0.1")


async def lagging(node, group, topic):
    await call(node, {}, "CreateTopic", {"name": topic})
    await call(node, {}, "SetGroupOffsets", {"group_id": group, "positions": [START | {"topic": topic}]})
    await call(node, {}, "Publish", {"topic": topic, "records": [{"value": "dg==", "timestamp_ms": 1000}]})


def of_check(found, check):
    return [one for one in found if one["check"] == check]


@pytest.fixture
async def node():
    async with Broker(settings=AUTHORIZER, grpc=False) as broker:
        yield Kafka(broker, 0).node


async def test_users_see_only_their_own_and_cause_no_denials(node):
    await lagging(node, "mine", "t")
    await lagging(node, "secret", "secret")
    await grant(node, "admin", "ALL CLUSTER", "ALL TOPIC *", "ALL GROUP *")
    await grant(node, "alice", "READ TOPIC t", "READ GROUP mine")
    console = Console(node)
    of_admin, of_alice, of_nobody = [await console.found(user) for user in ("admin", "alice", "nobody")]
    assert [one["subject"] for one in of_check(of_admin, "lag")] == ["mine", "secret"]
    assert of_check(of_admin, "quorum") and not of_check(of_admin, "unknown")
    assert [one["subject"] for one in of_check(of_alice, "lag")] == ["mine"]
    assert "secret" not in str(of_alice)
    assert {one["check"] for one in of_nobody} == {"unknown"} and "mine" not in str(of_nobody)
    assert not node.access.denials
    await revoke(node, "alice")
    assert "mine" not in str(await console.found("alice"))


@pytest.mark.ci
async def test_pages_share_a_run_that_does_not_ask_for_each_topic(node, monkeypatch):
    for number in range(3):
        await call(node, {}, "CreateTopic", {"name": f"t{number}"})
    await grant(node, "admin", "ALL CLUSTER", "ALL TOPIC *")
    console = Console(node)
    first = asyncio.create_task(console.found("admin"))
    others = asyncio.gather(*(console.found("admin") for _ in range(50)))
    await asyncio.sleep(0)
    first.cancel()
    assert all(await others) and await console.found("admin")
    assert console.called.count("GetCluster") == 1 and "GetTopic" not in console.called
    monkeypatch.setattr(findings, "USERS_MAX", 2)
    for user in "a", "b", "admin":
        await console.found(user)
    assert console.called.count("GetCluster") == 4


async def test_a_result_is_kept_by_its_cost(node, monkeypatch):
    monkeypatch.setattr(findings, "FRESH_S", 0)
    for share, runs in (float("inf"), 2), (1e-6, 1):
        monkeypatch.setattr(findings, "CPU_SHARE", share)
        console = Console(node)
        await console.found()
        await asyncio.sleep(0.01)
        await console.found()
        assert console.called.count("GetCluster") == runs


async def test_too_many_findings_are_counted(node, monkeypatch):
    monkeypatch.setattr(findings, "FINDINGS_MAX", 1)
    first, more = await Console(node).found("nobody")
    assert (first["check"], more["problem"]) == ("unknown", "There are more findings: 4.")


async def test_clocks_are_compared_for_those_who_may_describe_the_cluster(node, monkeypatch):
    report = node.history.report

    def ahead(after_ms):
        answer = report(after_ms)
        answer.wall_ms += 90_000
        return answer

    monkeypatch.setattr(node.history, "report", ahead)
    await grant(node, "admin", "ALL CLUSTER")
    (clock,) = of_check(await Console(node).found("admin"), "clock")
    assert clock["severity"] == "critical" and "ahead of the clock of node 1" in clock["problem"]
    assert not of_check(await Console(node).found("nobody"), "clock")


async def test_an_overdue_backup_is_shown_to_those_who_may_describe_the_cluster(node):
    note = ProgressNote(Task.BACKUP, "/backups", reached_ms=1, interval_ms=30_000)
    stored = RestoreMetadataRequest.Note(names=[note.key], values=[note.encode()])
    await GrpcCall(node, node.router.own, after(30)).send(RestoreMetadataRequest(migration_notes=[stored]))
    await grant(node, "watcher", "DESCRIBE CLUSTER")
    (backup,) = of_check(await Console(node).found("watcher"), "backup")
    assert backup["alert"] == "OdradekBackupOverdue"
    assert "/backups" not in str(await Console(node).found("nobody"))


@pytest.mark.ci
async def test_a_slow_node_delays_a_run_once_and_not_for_each_group(node, monkeypatch):
    monkeypatch.setattr(findings, "WAIT_S", 0.2)
    monkeypatch.setattr(findings, "_STALLED_S", 0.05)
    monkeypatch.setattr("odradek.client.doctor.fact_finding._CALLS_AT_ONCE", 1)
    for number in range(8):
        await lagging(node, f"g{number}", f"t{number}")
    await grant(node, "admin", "ALL CLUSTER", "ALL TOPIC *", "ALL GROUP *")
    console, calls = Console(node), ApiCalls(node)

    async def invoke(context, name, request, timeout_s):
        if name.endswith("/GetGroup"):
            await asyncio.sleep(0.1)
        if name.endswith(("/GetGroup", "/GetQuorum", "/ListNodes", "/ListLogDirs")):
            limits_s.append(timeout_s)
        return await calls.invoke(context, name, request, 30)

    limits_s = []
    console.findings = Findings(node, invoke)
    assert "Could not look at the groups" in str(await console.found("admin"))
    assert max(limits_s) == findings.WAIT_S


async def test_a_user_over_its_quota_delays_nobody_else_without_an_authorizer():
    async with Broker(grpc=False) as broker:
        node = Kafka(broker, 0).node
        await call(
            node, {}, "UpdateQuotas", {"entity": {"user": "slow"}, "values": {"request_percentage": 1}}
        )
        console = Console(node)
        for _ in range(20):  # each is a second of debt
            node.quotas.charge(context_of("slow"), QuotaType.REQUEST, 1)
        slow = asyncio.create_task(console.found("slow"))
        await asyncio.sleep(0)
        async with asyncio.timeout(5):
            assert await console.found("alice") == await console.found("bob")
        assert not slow.done() and console.called.count("GetCluster") == 2
        for checkup in console.findings._runs.values():
            checkup.task.cancel()
        await asyncio.wait([slow])
