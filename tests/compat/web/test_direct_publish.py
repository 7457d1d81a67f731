"""The FastAPI application that publishes from its view, under uvicorn and under its own test."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest
from tests.compat.web.shops import Deployment, GrpcNode
from tests.support.processes.programs import wait_for
from tests.support.processes.pytest_runs import PLUGIN

from odradek.client.sync import Consumer

pytestmark = pytest.mark.ci

ACCEPTED = 202
UNAVAILABLE = 503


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


def test_the_test_of_the_page_passes(tmp_path: Path) -> None:
    site = Deployment(tmp_path, "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1")
    assert "1 passed" in site.run(f"pytest -p {PLUGIN} test_signups.py")
