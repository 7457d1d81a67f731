"""The sums over the processes of a host. tests/aws/test_host_view.py checks them with real processes."""

import asyncio
from collections import Counter

import pytest
from prometheus_client.parser import text_string_to_metric_families

from odradek.common.slices import finish
from odradek.node.api.http.scrapes import Content, Scrapes
from odradek.node.api.metrics import host
from odradek.node.api.metrics.host import OtherProcesses
from odradek.node.api.processes.counts import TRAFFIC, as_reported
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import ReportTrafficRequest, ReportTrafficResponse

STARTED_MS = 1000
"""When the first process started."""
RECORDS = "kafka_server_brokertopicmetrics_messagesin_total"
PUBLISHED = "odradek_amqp_published_messages_total"


def report(started_ms, published, connections=0):
    return ReportTrafficResponse(
        started_ms=started_ms,
        counters=list(as_reported({"amqp_published": {(): published}})),
        gauges=list(as_reported({"amqp_connections": {(): connections}})),
    )


def sums_after(others, reports):
    finish(others.update(reports, ()))
    return others.counters["amqp_published"][()], others.gauges["amqp_connections"][()]


def test_a_counter_does_not_fall_when_a_process_is_silent_or_restarts():
    others = OtherProcesses(STARTED_MS)
    assert sums_after(others, {1001: report(1001, 50, 2), 2001: report(1002, 7, 1)}) == (57, 3)
    assert sums_after(others, {2001: report(1002, 8, 1)}) == (58, 1)
    assert sums_after(others, {1001: report(1001, 60, 2), 2001: report(1002, 8, 1)}) == (68, 3)
    assert sums_after(others, {1001: report(5000, 3), 2001: report(5000, 100)}) == (171, 0)


def test_a_first_process_that_has_restarted_does_not_show_old_counts_again():
    others = OtherProcesses(STARTED_MS)
    assert sums_after(others, {1001: report(STARTED_MS - 1, 5000, 2)}) == (0, 2)
    assert sums_after(others, {1001: report(STARTED_MS - 1, 5004, 2)}) == (4, 2)


def test_the_traffic_of_a_deleted_topic_stays_only_in_the_total():
    others, topic_id = OtherProcesses(STARTED_MS), b"t" * 16
    traffic = {(topic_id.hex(), "messages_in"): 5, ("", "messages_in"): 5}
    reported = ReportTrafficResponse(started_ms=1001, counters=list(as_reported({TRAFFIC: traffic})))
    finish(others.update({1001: reported}, {topic_id}))
    assert others.counters[TRAFFIC] == traffic
    finish(others.update({}, ()))
    assert others.counters[TRAFFIC] == {("", "messages_in"): 5}


class Twin:
    """Plays process 1001 of the node's host, with the node's own numbers."""

    def __init__(self, node):
        self.node = node
        self.requests = 0
        self.answers = True
        self.absent = []

    async def send(self, context, request, deadline, to):
        assert to == 1001
        self.requests += 1
        await asyncio.sleep(0)
        if not self.answers:
            return ReportTrafficResponse(error_code=ErrorCode.REQUEST_TIMED_OUT)
        return await self.node.router.attempt(context, request, deadline, to=self.node.node_id)


@pytest.fixture
def twin(node, monkeypatch):
    twin, send = Twin(node), node.router.send

    def send_or_play(context, request, *rest, **named):
        return (twin.send if isinstance(request, ReportTrafficRequest) else send)(
            context, request, *rest, **named
        )

    node.history.stop()
    monkeypatch.setattr(node.router, "send", send_or_play)
    monkeypatch.setattr(node.config, "process_ids", (node.node_id, 1001))
    monkeypatch.setattr(host, "absent_processes", lambda *_: twin.absent)
    node.amqp.counts.update(published=3)
    node.aws_answers["sqs", "SendMessage", "ok"] = 4
    node.authenticator.failures = Counter({("AMQP", "PLAIN"): 5})
    return twin


async def scrape(scrapes):
    """Values by name, then by the values of the labels, joined by blanks."""
    text = b"".join((await scrapes.scrape("", Content.NODE)).chunks).decode()
    found = {}
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            found.setdefault(sample.name, {})[" ".join(sample.labels.values())] = sample.value
    return found


async def test_the_first_process_shows_the_sums_and_counts_the_silent_processes(server, twin):
    scrapes = Scrapes(server._sources)
    for answers, absent, silent, requests in (True, [], 0, 1), (False, [], 1, 2), (True, [1001], 1, 2):
        twin.answers, twin.absent = answers, absent
        found = await scrape(scrapes)
        assert found[PUBLISHED] == {"": 6}
        assert found["odradek_aws_requests_total"] == {"sqs unknown refused": 0, "sqs SendMessage ok": 8}
        assert found["odradek_failed_logins_total"] == {"AMQP PLAIN": 10}
        assert (found["odradek_node_silent_processes"], twin.requests) == ({"": silent}, requests)


async def test_concurrent_scrapes_share_one_report(node, twin):
    metrics = host.HostMetrics(node)
    await asyncio.gather(metrics.refresh(), metrics.refresh())
    assert twin.requests == 1


async def test_another_process_shows_none_of_the_sums(server, node, twin, monkeypatch):
    monkeypatch.setattr(node.config, "host_id", 1001)
    found = await scrape(Scrapes(server._sources))
    assert not {PUBLISHED, "odradek_failed_logins_total", "odradek_sqs_waiting_polls"} & set(found)
    assert RECORDS in found and twin.requests == 0


@pytest.mark.parametrize(("has_listener", "expected"), [(True, 7), (False, 14)])
async def test_only_a_process_without_an_http_listener_adds_its_topics(
    broker, server, node, twin, monkeypatch, has_listener, expected
):
    await broker.create_topic("t", 1)
    node.replicas.traffic.of("t").messages_in = 7
    if not has_listener:
        monkeypatch.setattr(node.config, "http_listener", None)
    found = await scrape(Scrapes(server._sources))
    assert found[RECORDS] == {"": expected, "t": expected}
