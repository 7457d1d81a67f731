"""The clients of `amqp`, and their checker, on a broker in memory."""

import errno
import socket
from dataclasses import replace
from itertools import pairwise
from types import SimpleNamespace
from urllib.parse import urlsplit

from tests.unit.jepsen.workloads.bench import at_least

from odradek.jepsen import history
from odradek.jepsen.checkers import amqp


def test_a_client_that_is_refused_goes_to_another_node(bench, monkeypatch):
    monkeypatch.setattr("odradek.jepsen.workloads.amqp._AGAIN_S", 0.001)
    with socket.socket() as deaf:  # bound without listening, so that it refuses at both addresses
        deaf.bind(("", 0))
        spec = bench.spec("amqp-consume", {}, 1.0, port=deaf.getsockname()[1])
        spec = replace(spec, bootstrap="127.0.0.1:1,127.0.0.2:1")
        events = bench.run(spec, lambda events: len(events) >= 24)
    hosts = [event.value for event in events if event.type == "invoke"]
    assert len(hosts) >= 12
    assert all(host != following for host, following in pairwise(hosts))


def test_a_client_goes_on_after_a_reset_that_follows_its_connect(bench, monkeypatch):
    class Reset(socket.socket):
        def getpeername(self):
            raise OSError(errno.ENOTCONN, "not connected")

    monkeypatch.setattr("odradek.jepsen.workloads.amqp._AGAIN_S", 0.001)
    with socket.create_server(("127.0.0.1", 0)) as server:
        spec = bench.spec("amqp-consume", {}, 1.0, port=server.getsockname()[1])
        of_pika = SimpleNamespace(**vars(socket) | {"socket": Reset})
        monkeypatch.setattr("pika.adapters.utils.connection_workflow.socket", of_pika)
        events = bench.run(spec, lambda events: len(events) >= 4)
    assert [event.type for event in events[:4]] == ["invoke", "info"] * 2
    assert "not connected" in events[1].error


def test_the_drain_finishes_what_consumers_have_left(bench, monkeypatch):
    monkeypatch.setattr("odradek.jepsen.workloads.amqp._DRAINED_S", 0.3)

    def run(role, enough=lambda events: False):
        spec = bench.spec(role, {}, 2_000.0, port=urlsplit(bench.broker.amqp_url).port, limit_s=30)
        return bench.run(spec, enough)

    def has_done_everything(events):
        thens = {event.value["then"] for event in events if event.f == "amqp-delivery"}
        return thens >= {"ack", "reject", "requeue"}

    run("amqp-setup")
    run("amqp-send", at_least(100, "amqp-send"))
    run("amqp-consume", has_done_everything)
    run("amqp-send", at_least(100, "amqp-send"))
    assert any(amqp.Copies(history.join(bench.folder.glob("*.jsonl"))).unfinished())
    run("amqp-final")
    found = amqp.check(history.join(bench.folder.glob("*.jsonl")))
    assert [one for one in found if one.kind != "amqp-duplicate"] == []
