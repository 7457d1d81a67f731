"""Real clients of the management API: Flower, rabbit-hole (Go, which Terraform uses) and Hop (Java)."""

import json
import subprocess
from contextlib import suppress
from urllib.request import ProxyHandler, build_opener

import pytest
from celery import Celery
from tests.support.clients import toolchains
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


@pytest.fixture
def node(start_amqp_node):
    return start_amqp_node({"odradek.http.listener": f"{HOST}:{free_port()}"})


def http_url(node):
    return f"http://{node.properties['odradek.http.listener']}"


@pytest.fixture
def rabbit_hole():
    return [str(toolchains.go_program("rabbit-hole", "./management"))]


@pytest.fixture
def hop(tmp_path):
    jars = toolchains.jars("hop", "5.7.0", ["com.rabbitmq:http-client"])
    return [*toolchains.java_with("Hop.java", tmp_path, f"{jars}/*"), "Hop"]


@pytest.mark.parametrize("client", ["rabbit_hole", "hop"])
def test_a_client_library_declares_reads_and_deletes(request, node, client):
    command = [*request.getfixturevalue(client), http_url(node), "shop/eu"]
    assert toolchains.run(command, timeout_s=120).splitlines()[-1] == "done"


@pytest.mark.parametrize("vhost", ["/", "shop"])
def test_flower_shows_the_length_of_a_queue(node, vhost):
    with Celery(broker=node.url(vhost), broker_transport_options={"confirm_publish": True}) as app:
        for _ in range(3):
            app.send_task("add")
        app.send_task("add", countdown=3600)
    port = free_port()
    python = toolchains.flower_environment() / "bin" / "python"
    command = [python, "-m", "celery", f"--broker={node.url(vhost)}", "flower"]
    command += [f"--broker-api={http_url(node)}/api/", f"--address={HOST}", f"--port={port}"]

    def page(path):
        with (
            suppress(OSError),
            build_opener(ProxyHandler({})).open(f"http://{HOST}:{port}/{path}") as response,
        ):
            return response.read().decode()

    def queues():
        """Flower has none if the node needs two seconds, as it may for its first HTTP request on a busy machine."""
        text = page("api/queues/length")
        return (text and json.loads(text)["active_queues"]) or None

    with subprocess.Popen(command, env={"FLOWER_UNAUTHENTICATED_API": "true"}) as flower:
        try:
            (queue,) = wait_until(queues, 120, "Flower's queues")
            assert (queue["name"], queue["messages"], queue["consumers"]) == ("celery", 3, 0)
            wait_until(lambda: "<td>3</td>" in page("broker"), 60, "the length on Flower's page")
        finally:
            flower.kill()
