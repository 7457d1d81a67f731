"""The health checks for alarms, on a host of two processes."""

from tests.support.in_process.cluster import http_cluster

LOCAL_ALARMS = "/api/health/checks/local-alarms"


async def test_a_full_memory_is_an_alarm_of_its_host_only(monkeypatch):
    async with http_cluster({}, {}) as (_, first, second):
        monkeypatch.setattr(second.node.memory, "limit_bytes", -1)
        assert (await first.send("GET", LOCAL_ALARMS)).status == 200
        monkeypatch.setattr(first.node.router, "siblings", (2,))
        answer = await first.send("GET", LOCAL_ALARMS)
        assert answer.status == 503 and "memory limit" in answer.json["reason"]
        monkeypatch.undo()
        monkeypatch.setattr(first.node.router, "siblings", (2,))
        assert (await first.send("GET", LOCAL_ALARMS)).status == 200
