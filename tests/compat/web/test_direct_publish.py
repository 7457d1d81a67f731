"""The FastAPI application that publishes from its view, under uvicorn."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest
from tests.compat.web.shops import Deployment, GrpcNode
from tests.support.processes.programs import wait_for

from odradek.client.sync import Consumer
from odradek.testing import BrokerThread

ACCEPTED = 202
UNAVAILABLE = 503


def test_a_signup_is_published(tmp_path: Path) -> None:
    with (
        BrokerThread(grpc=True) as broker,
        Deployment(tmp_path, f"ODRADEK_SERVER={broker.grpc_servers}") as site,
    ):
        web = site.serve("uvicorn signups:app", "--port {port}")
        wait_for(lambda: site.post("/signups?email=first") == ACCEPTED, "a signup", web)
        assert broker.records("newsletter")[0].value == b'{"email":"first"}'


@pytest.mark.ci
def test_the_view_answers_whatever_the_node_does(tmp_path: Path) -> None:
    with (
        GrpcNode(tmp_path / "node") as node,
        Deployment(tmp_path, f"ODRADEK_SERVER={node.grpc_address}") as site,
    ):
        web = site.serve("uvicorn signups:app", "--port {port}")
        assert site.post("/signups?email=before") == UNAVAILABLE
        node.start()
        wait_for(lambda: site.post("/signups?email=first") == ACCEPTED, "a signup", web)
        os.kill(node.pid, signal.SIGSTOP)
        assert site.post("/signups?email=frozen") == UNAVAILABLE
        node.kill()
        node.start()
        wait_for(lambda: site.post("/signups?email=last") == ACCEPTED, "a signup after the restart", web)

        with Consumer(node.grpc_address, topics=["newsletter"]) as consumer:
            assert next(consumer).value == b'{"email":"first"}'
            assert any(record.value == b'{"email":"last"}' for record in consumer)
