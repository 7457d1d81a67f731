"""Three nodes of release 0.6.0 are upgraded as the manual says, while applications of each protocol run."""

import contextlib
import re

import pytest
from tests.promises.under_load.loads import CeleryTasks, FifoMessages, NativeJobs, SqsMessages, Transactions
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.earlier_code import (
    RELEASE_0_6_0,
    EarlierNode,
    unpack_commit,
)
from tests.support.processes.programs import PATIENCE_S
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

from odradek.client import sync
from odradek.common.version import VERSION
from odradek.node.cli import main

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]
NODES = (1, 2, 3)
#: All timeouts have their defaults, so that a busy machine causes no failover.
PROPERTIES = {"default.replication.factor": "3", "min.insync.replicas": "2"}
RELEASE = "0.6.0"
PROTOCOLS = ("grpc", "amqp", "aws")


@pytest.fixture
def cluster(tmp_path):
    unpack_commit(RELEASE_0_6_0, tmp_path)
    listeners = {
        node: {f"odradek.{name}.listener": f"{HOST}:{free_port()}" for name in PROTOCOLS} for node in NODES
    }
    with Cluster(EarlierNode(tmp_path), tmp_path, len(NODES), PROPERTIES, listeners) as cluster:
        cluster.start()
        yield cluster


def addresses(cluster, protocol):
    return [server.properties[f"odradek.{protocol}.listener"] for server in cluster.nodes.values()]


def grpc_servers(cluster):
    return ",".join(addresses(cluster, "grpc"))


def run_until_it_succeeds(cluster, command):
    arguments = [*command.split(), "-s", grpc_servers(cluster)]
    wait_until(lambda: main(arguments) == 0, PATIENCE_S, lambda: f"{command}\n{cluster.log_tails()}")


def await_progress(applications):
    for application in applications:
        application.await_progress()


@contextlib.contextmanager
def holding(queues):
    with contextlib.ExitStack() as stack:
        for queue in queues:
            stack.enter_context(queue.holding())
        yield


def restart(cluster, node, flavour, applications):
    """Replace a node's program while workers hold messages. All applications must also work without the node."""
    _, *queues = applications
    run_until_it_succeeds(cluster, f"cluster health --without {node}")
    with holding(queues):
        assert cluster.nodes[node].stop(PATIENCE_S) == 0
        await_progress(applications)
        cluster.nodes[node].flavour = flavour
        cluster.start([node])
    # The node gets its partitions back, as it would within five minutes, and so leads replicas of the other release.
    run_until_it_succeeds(cluster, "cluster health")
    run_until_it_succeeds(cluster, "cluster elect-leaders")
    await_progress(applications)


def releases(admin):
    return [node.version for node in admin.list_nodes()]


def has_newest_levels(admin):
    return all(feature.level >= feature.default_level for feature in admin.list_features())


def assert_no_errors_in_logs(cluster):
    for node, server in cluster.nodes.items():
        log = server.log.read_text()
        error = re.search(r"Traceback|\bERROR\b|\bCRITICAL\b", log)
        assert not error, f"node {node}: {log[error.start() :][:3000]}"


def test_transactions_and_the_workers_of_queues_lose_nothing_in_a_rolling_upgrade(cluster, tmp_path):
    with contextlib.ExitStack() as stack:
        servers = grpc_servers(cluster)
        admin = stack.enter_context(sync.Admin(servers))
        transactions = stack.enter_context(Transactions(cluster, tmp_path / "transactions"))
        tasks = stack.enter_context(CeleryTasks(admin, tmp_path / "tasks", addresses(cluster, "amqp")))
        jobs = stack.enter_context(NativeJobs(admin, tmp_path / "jobs", cluster, servers))
        queues = [tasks, jobs]
        transactions.start()
        tasks.start()
        jobs.start(EarlierNode(tmp_path), RELEASE)
        for kind in SqsMessages, FifoMessages:
            messages = stack.enter_context(kind(admin, tmp_path / kind.name, addresses(cluster, "aws")))
            messages.start()
            queues.append(messages)
        applications = [transactions, *queues]
        await_progress(applications)
        assert releases(admin) == [RELEASE] * len(NODES)

        for node in NODES:
            restart(cluster, node, OdradekFromFile(), applications)
        assert releases(admin) == [VERSION] * len(NODES)

        with holding(queues):
            assert main(["cluster", "features", "upgrade", "-s", servers]) == 0
            wait_until(lambda: has_newest_levels(admin), PATIENCE_S)
        await_progress(applications)
        # Only a restart makes a node read what was stored in the new formats.
        restart(cluster, 1, OdradekFromFile(), applications)

        transactions.finish_and_check()
        for queue in queues:
            queue.finish_and_check(restarts=len(NODES) + 1)
    assert_no_errors_in_logs(cluster)
