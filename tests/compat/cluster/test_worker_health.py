"""`odradek worker --health` while its connection stays open, and it still cannot receive."""

import subprocess
import sys

import pytest
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

from odradek.client.cli.exits import CommandError
from odradek.client.cli.worker_health.probe import HealthAddress, check_health
from odradek.client.sync import Admin, Producer

WORKER = [sys.executable, "-P", "-c", "from odradek.node.cli import main; raise SystemExit(main())", "worker"]
TASKS = """
import os
from odradek.client.patterns import WorkQueue

assert not os.path.exists("broken")

def handle(message):
    open("broken", "w").close()
    os._exit(1)

worker = WorkQueue(queue="health", handler=handle)
"""


@pytest.mark.long
def test_the_check_names_why_a_connected_worker_gets_no_messages(cluster, tmp_path):
    address = HealthAddress(HOST, free_port())

    def verdict():
        try:
            check_health(address)
        except CommandError as error:
            return str(error)
        return "healthy"

    def wait_for(words):
        wait_until(lambda: words in verdict(), 60, verdict)

    cluster.create_topic("health", 1, 1)
    leader = cluster.leader_of("health")
    own, third = (node for node in cluster.running if node != leader)
    (tmp_path / "tasks.py").write_text(TASKS)
    options = ["--server", cluster.grpc[own], "--health", str(address), "--processes", "1"]
    with subprocess.Popen([*WORKER, "tasks:worker", *options], cwd=tmp_path) as worker:
        try:
            wait_for("healthy")
            assert subprocess.run([*WORKER, "--check-health", str(address)]).returncode == 0
            cluster.pause(own)
            assert f"the node at {cluster.grpc[own]} does not answer" in verdict()
            cluster.resume(own)
            cluster.kill(leader)
            wait_for("no partition of health has a leader")
            assert subprocess.run([*WORKER, "--check-health", str(address)]).returncode == 1
            cluster.kill(third)
            wait_for("knows no active controller")
            cluster.heal()
            wait_for("healthy")
            with Producer(cluster.addresses()) as producer:
                producer.publish("health", b"crash")
            wait_for("no handler process of health has loaded tasks:worker")
        finally:
            worker.kill()
    with Admin(cluster.addresses()) as admin:
        admin.delete_topic("health")
