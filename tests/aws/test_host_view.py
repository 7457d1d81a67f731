"""A host of two processes, as its operator sees it: the metrics, the management API, and ending a user's access.

As by default, only the first process has an HTTP listener. Connections that are opened in a row reach all processes.
"""

import itertools
import os
import re
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.client import HTTPConnection

import pytest
from botocore.exceptions import ConnectionClosedError
from prometheus_client.parser import text_string_to_metric_families
from tests.aws.secured import acl, code_of
from tests.support.clients import amqp_wire
from tests.support.clients.aws import aws_client
from tests.support.clients.management_api import ManagementApi
from tests.support.processes.hosts import Host
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

from odradek.client.sync import Admin
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER

pytestmark = [pytest.mark.ci, pytest.mark.timeout(300)]

PROCESSES = 2
RIGHTS = ("all topic amqp*", "all group amqp*", "all topic sqs.*", "all group sqs.*")
PUBLISHED = "odradek_amqp_published_messages_total"


class WatchedHost:
    """AMQP and SQS need logins. gRPC and HTTP are open, to a super user."""

    def __init__(self, folder, stack):
        self._stack = stack
        self._numbers = itertools.count()
        self._http, self._amqp, self._aws = free_port(), free_port(), free_port()
        grpc = f"{HOST}:{free_port()}"
        settings = {
            "odradek.grpc.listener": grpc,
            "odradek.http.listener": f"{HOST}:{self._http}",
            "odradek.http.required": "false",
            "odradek.http.api": "read-write",
            "odradek.amqp.listener": f"{HOST}:{self._amqp}",
            "odradek.aws.listener": f"{HOST}:{self._aws}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,AMQP:SASL_PLAINTEXT,AWS:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256",
            "delegation.token.secret.key": "token-secret",
            "connection.failed.authentication.delay.ms": "0",
            "authorizer.class.name": STANDARD_AUTHORIZER,
            "super.users": "User:ANONYMOUS",
        }
        self.server = stack.enter_context(Host(folder, settings, PROCESSES))
        self.server.start()
        self.admin = stack.enter_context(Admin(grpc))
        self.api = ManagementApi(f"{HOST}:{self._http}", authorization=None)

    def new_user(self):
        user = f"user{next(self._numbers)}"
        self.admin.set_user(user, "password")
        self.admin.create_acls([acl(user, right) for right in RIGHTS])
        return user

    def connect(self, user, password="password"):
        connection = amqp_wire.connect(HOST, self._amqp, timeout_s=60, user=user, password=password)
        return self._stack.enter_context(connection)

    def connect_to_all(self, user):
        return [self.connect(user) for _ in range(PROCESSES)]

    def sqs_of_all(self, user):
        """Return a new key's id, and clients that connect with their first request."""
        key, secret = self.admin.create_access_key(user)
        url = f"http://{HOST}:{self._aws}"
        clients = [
            aws_client("sqs", url, key=key.key_id, secret=secret, reconnects=False) for _ in range(PROCESSES)
        ]
        return key.key_id, [self._stack.enter_context(closing(one)) for one in clients]

    def samples(self):
        with closing(HTTPConnection(HOST, self._http, timeout=60)) as connection:
            connection.request("GET", "/metrics/node")
            text = connection.getresponse().read().decode()
        return [sample for family in text_string_to_metric_families(text) for sample in family.samples]

    def metric(self, name, **labels):
        """The sum of a metric's series that have these labels."""
        return total(self.samples(), name, **labels)

    def await_metric(self, name, value):
        wait_until(lambda: self.metric(name) == value, 60, lambda: f"{name} is {self.metric(name)}")


def total(samples, name, **labels):
    return sum(one.value for one in samples if one.name == name and labels.items() <= one.labels.items())


def publish(connection, queue, exchange=""):
    connection.call(1, "Confirm.Select")
    connection.publish(1, exchange, queue, b"m")
    connection.expect(1, "Basic.Ack")


@pytest.fixture(scope="module")
def host(tmp_path_factory):
    with ExitStack() as stack:
        yield WatchedHost(tmp_path_factory.mktemp("host"), stack)


def test_the_first_process_shows_the_clients_and_queues_of_all(host):
    user = host.new_user()
    queues = [f"q{number}" for number in range(PROCESSES)]
    connections = host.connect_to_all(user)
    host.api.ok("PUT queues/%2F/idle", {"durable": True})
    for connection, queue in zip(connections, queues):
        connection.call(1, "Queue.Declare", queue=queue, durable=True)
        connection.call(1, "Basic.Consume", queue="idle")
        host.api.ok(f"POST bindings/%2F/e/amq.direct/q/{queue}", {"routing_key": queue})
        publish(connection, queue, "amq.direct")
        with pytest.raises((amqp_wire.Refused, amqp_wire.Disconnected)):
            host.connect(user, "wrong")
    for sqs in host.sqs_of_all(user)[1]:
        sqs.list_queues()

    samples = host.samples()
    for name in "connections", "channels", "consumers", "published_messages_total":
        assert total(samples, f"odradek_amqp_{name}") == PROCESSES, name
    assert total(samples, "odradek_failed_logins_total", listener="AMQP") == PROCESSES
    assert total(samples, "odradek_aws_requests_total", action="ListQueues", outcome="ok") == PROCESSES
    assert total(samples, "odradek_listener_connections", listener="AWS") == PROCESSES
    for queue in queues:
        assert total(samples, "kafka_server_brokertopicmetrics_messagesin_total", topic=f"amqp.{queue}") == 1
    wait_until(lambda: host.metric("odradek_queue_messages", state="ready") == PROCESSES, 60)

    listed = {one["name"]: one for one in host.api.ok("GET queues")}
    assert "odradek@1001" in [listed[queue]["node"] for queue in queues]
    assert [listed[queue]["messages_ready"] for queue in queues] == [1] * PROCESSES
    assert listed["idle"]["consumers"] == PROCESSES
    overview = host.api.ok("GET overview")
    assert overview["object_totals"]["consumers"] == overview["queue_totals"]["messages"] == PROCESSES
    assert host.api.ok("GET health/checks/alarms") == {"status": "ok"}

    host.api.ok("DELETE vhosts/%2F")
    for connection in connections:
        connection.expect(1, "Basic.Cancel")
        connection.close()


@pytest.mark.parametrize("loss", ["connections", "user", "key", "acls"])
def test_a_users_access_ends_in_all_processes(host, loss):
    user = host.new_user()
    connections = host.connect_to_all(user)
    for connection in connections:
        connection.call(1, "Queue.Declare", queue="tasks", durable=True)
        connection.call(1, "Basic.Consume", queue="tasks")
    key_id, clients = host.sqs_of_all(user)
    urls = [sqs.create_queue(QueueName="tasks")["QueueUrl"] for sqs in clients]
    with ThreadPoolExecutor(PROCESSES) as threads:
        polls = [
            threads.submit(code_of, sqs.receive_message, QueueUrl=url, WaitTimeSeconds=20)
            for sqs, url in zip(clients, urls)
        ]
        host.await_metric("odradek_sqs_waiting_polls", PROCESSES)
        if loss == "connections":
            assert host.admin.disconnect_user(user) == [(1, 2, ""), (1001, 2, "")]
            assert all(isinstance(poll.exception(), ConnectionClosedError) for poll in polls)
        elif loss == "acls":
            host.admin.delete_acls([acl(user, right) for right in RIGHTS])
            for _ in range(PROCESSES):
                with pytest.raises(amqp_wire.Refused), host.connect(user) as connection:
                    connection.call(1, "Queue.Declare", queue="new", durable=True)
            assert [poll.result() for poll in polls] == ["AccessDenied"] * PROCESSES
        else:
            if loss == "user":
                host.admin.delete_user(user)
            else:
                host.admin.delete_access_key(key_id)
            assert [poll.result() for poll in polls] == ["InvalidClientTokenId"] * PROCESSES
    for connection in connections:
        if loss == "key":
            connection.close()
        else:
            with pytest.raises(amqp_wire.Refused):
                connection.expect(1, "Basic.Deliver")
            connection.socket.close()


def test_counters_keep_their_value_while_a_process_is_frozen_and_after_it_is_killed(host):
    user = host.new_user()
    for connection in host.connect_to_all(user):
        publish(connection, "nowhere")
    published = host.metric(PUBLISHED)
    second_pid = int(re.findall(r"node 1001 serves as process (\d+)", host.server.log.read_text())[-1])
    os.kill(second_pid, signal.SIGSTOP)
    try:
        samples = host.samples()
        assert total(samples, "odradek_node_silent_processes") == 1
        assert total(samples, PUBLISHED) == published
        problems = {one.node_id: one.problem for one in host.admin.disconnect_user(user)}
        assert problems == {1: "", 1001: "it does not answer"}
    finally:
        os.kill(second_pid, signal.SIGKILL)
    wait_until(
        lambda: host.server.log.read_text().count("node 1001 serves as") == 2, 90, host.server.log_tail
    )
    host.await_metric("odradek_node_silent_processes", 0)
    for connection in host.connect_to_all(user):
        publish(connection, "nowhere")
    assert host.metric(PUBLISHED) == published + PROCESSES
