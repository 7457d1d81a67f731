"""`odradek start --processes` on one host and on three, with real clients."""

import os
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import pika
import pytest
from confluent_kafka import KafkaException
from tests.support.clients import confluent, wire
from tests.support.clients.aws import aws_client
from tests.support.processes.clusters import Cluster, OdradekFromFile, make_topic
from tests.support.processes.hosts import Host
from tests.support.processes.presets import on_kafka
from tests.support.processes.servers import HOST, Odradek, Server, free_port
from tests.support.security.pki import Authority
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.timeout(300), pytest.mark.skipif(on_kafka(), reason="it starts Odradek")]

STEP = 1
"""`free_port` gives nobody the port after one that it returns."""
TWO = {"odradek.processes": "2", "odradek.processes.port.step": str(STEP)}


def start(server, *options):
    """Start a node, and wait for its start line."""
    server.log.write_text("")
    server.spawn(*options)
    wait_until(
        lambda: "Try it" in server.log_tail() or server.process.poll() is not None, 90, server.log_tail
    )
    assert server.process.poll() is None, server.log_tail()


def refusal(server, *options):
    server.spawn(*options)
    assert server.wait(90) == 2
    return server.log_tail().splitlines()[-1]


def kill(server, node_id, number=signal.SIGKILL):
    pid = re.findall(rf"node {node_id} serves as process (\d+)", server.log.read_text())[-1]
    os.kill(int(pid), number)


def odradek(grpc, *arguments):
    command = [str(Path(sys.executable).parent / "odradek"), *arguments, "-s", grpc]
    done = subprocess.run(command, capture_output=True, text=True, timeout=90)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def bound(port):
    try:
        return socket.create_server((HOST, port))
    except OSError:  # a killed process still has it
        return None


def get(port, path):
    with closing(HTTPConnection(HOST, port, timeout=30)) as connection:
        connection.request("GET", path)
        return connection.getresponse().read().decode()


def replicas(server, topic):
    with server.connect() as connection:
        return [tuple(one.replicas) for one in wire.cluster_view(connection, [topic]).topics[topic]]


def write_through(disturb, server, partitions, **settings):
    """Write to all partitions of "t" in a row, with `disturb` halfway. Returns the values, all acknowledged."""
    values, errors = [b"%d" % number for number in range(600)], []
    client = confluent.producer(server, enable_idempotence=True, **settings)
    for number, value in enumerate(values):
        client.produce(
            "t", value, partition=number % partitions, on_delivery=lambda error, _: errors.append(error)
        )
        client.poll(0.002)
        if number == len(values) // 2:
            disturb()
    assert client.flush(90) == 0 and not any(errors)
    return values


def read(server, count, **settings):
    client = confluent.consumer(server, "readers", **settings)
    try:
        client.subscribe(["t"])
        return sorted((one.value() for one in confluent.poll(client, count, 90)), key=int)
    finally:
        client.close()


def test_one_address_leads_a_client_to_all_processes(tmp_path):
    with Server(Odradek(), tmp_path, TWO) as server:
        server.start()
        with server.connect() as connection:
            make_topic(connection, "t", 2, replication=1)
            assert wire.create_topics(connection, {"u": 1}, replication=3)["u"][0] == 38
            assert wire.create_topics(connection, {"u": 1}, replication=2)["u"][0] == 0
        assert sorted(replicas(server, "t")) == [(1,), (1001,)]
        assert [confluent.send(server, "t", [b"0"], partition) for partition in (0, 1)] == [[0], [0]]
        assert server.stop() == 0
        assert (
            f"with 2 processes on the ports {server.port}, {server.port + STEP}\n" in server.log.read_text()
        )


@pytest.mark.ci
def test_a_folder_goes_from_one_process_to_two_and_back(tmp_path):
    grpc, http = f"{HOST}:{free_port()}", free_port()
    settings = {"odradek.processes.port.step": str(STEP), "odradek.grpc.listener": grpc}
    settings["broker.session.timeout.ms"] = "2000"
    with Server(Odradek(), tmp_path, settings | {"odradek.http.listener": f"{HOST}:{http}"}) as server:
        start(server)
        confluent.send(server, "old", [b"kept"])
        assert server.stop() == 0
        with socket.create_server((HOST, server.port + STEP)):
            assert f"cannot listen on {HOST}:{server.port + STEP}" in refusal(server, "--processes", "2")

        start(server, "--processes", "2")
        odradek(grpc, "topic", "create", "t", "-p", "4")
        for port in (http, http + STEP):
            assert get(port, "/healthz/ready") == "ok\n" and "# TYPE" in get(port, "/metrics")
        kill(server, 1001, signal.SIGSTOP)
        wait_until(lambda: "does not serve: node 1001" in get(http, "/healthz/ready"), 30, server.log_tail)
        kill(server, 1001, signal.SIGCONT)
        values = write_through(lambda: kill(server, 1001), server, 4)
        values += write_through(lambda: kill(server, 1), server, 4)
        server.kill()
        advice = refusal(server)
        assert "start it with --processes 2" in advice and "`odradek cluster decommission 1001`" in advice

        shutil.move(tmp_path / "data" / "node1001", tmp_path / "away")
        assert "has the only replica of t-" in refusal(server, "--processes", "2")
        shutil.rmtree(tmp_path / "data" / "node1001")
        shutil.move(tmp_path / "away", tmp_path / "data" / "node1001")

        start(server, "--processes", "2")
        assert read(server, len(values)) == sorted(values, key=int)
        assert "restart node 1 with --processes 1" in odradek(
            grpc, "cluster", "decommission", "1001", "--yes"
        )
        odradek(grpc, "topic", "create", "late", "-p", "2")
        assert server.stop() == 0
        start(server)
        assert odradek(grpc, "consume", "old", "-e") == "kept\n"
        assert sorted(odradek(grpc, "consume", "t", "-e").encode().split()) == sorted(values)
        assert "1001" not in odradek(grpc, "cluster", "brokers").split()


@pytest.mark.long
def test_a_secured_node_needs_no_settings_for_its_processes(tmp_path):
    authority, port, grpc = Authority(tmp_path / "pki"), free_port(), f"{HOST}:{free_port()}"
    settings = TWO | authority.node_properties() | {
        "listeners": f"SASL_SSL://{HOST}:{port}",
        "log.dirs": str(tmp_path / "data"),
        "odradek.grpc.listener": grpc,
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "odradek.scram.users": "SCRAM-SHA-512=[name=admin,password=secret],SCRAM-SHA-512=[name=eve,password=secret]",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
    }  # fmt: skip
    (tmp_path / "password").write_text("secret")
    admin = "--tls-ca", authority.file, "--username", "admin", "--password-file", str(tmp_path / "password")
    login = {
        "security_protocol": "SASL_SSL",
        "ssl_ca_location": authority.file,
        "sasl_mechanism": "SCRAM-SHA-512",
    }
    login |= {"sasl_password": "secret"}
    with Server(OdradekFromFile(), tmp_path, settings, port) as server:
        start(server)
        odradek(grpc, "topic", "create", "t", "-p", "2", *admin)
        odradek(grpc, "acl", "add", "eve", "--consumer", "--topic", "t", "--group", "readers", *admin)
        values = write_through(lambda: kill(server, 1), server, 2, sasl_username="admin", **login)
        assert read(server, len(values), sasl_username="eve", **login) == values
        assert len(odradek(grpc, "consume", "t", "-e", *admin).split()) == len(values)
        for partition in (0, 1):
            with pytest.raises(KafkaException, match="TOPIC_AUTHORIZATION_FAILED"):
                confluent.send(server, "t", [b"no"], partition, sasl_username="eve", **login)
        for node in (1, 1001):
            listeners = odradek(grpc, "config", "get", f"node:{node}", "listeners", *admin)
            private = re.findall(r"ODRADEK_\w+://127.0.0.1:(\d+)", listeners)
            assert len(private) == (2 if node == 1 else 1)
            for one in private:
                with wire.Connection(HOST, int(one), 10) as connection, pytest.raises((wire.Closed, OSError)):
                    wire.metadata(connection, [])


@pytest.mark.long
def test_one_host_replicates_and_never_dials_the_private_ports_of_its_last_start(tmp_path):
    grpc = f"{HOST}:{free_port()}"
    with Server(Odradek(), tmp_path, TWO | {"odradek.grpc.listener": grpc}) as server:
        start(server)
        with server.connect() as connection:
            make_topic(connection, "t", 2, replication=2)
        values = write_through(lambda: kill(server, 1001), server, 2)
        with server.connect() as connection:  # so that the second process leads a partition again
            make_topic(connection, "u", 2, replication=2)
        listeners = odradek(grpc, "config", "get", "node:1001", "listeners")
        (port,) = re.findall(r"ODRADEK_BROKERS://127.0.0.1:(\d+)", listeners)
        server.kill()
        # The metadata still has this port. The first process must not send its new password to a program there.
        with wait_until(lambda: bound(int(port)), 30, server.log_tail) as other:
            start(server)
            assert read(server, len(values)) == values
            assert not select.select([other], [], [], 0)[0]


@pytest.mark.long
def test_three_hosts_in_two_zones_survive_the_loss_of_one(tmp_path):
    settings = TWO | {"default.replication.factor": "3", "min.insync.replicas": "2"}
    zones = {node: {"broker.rack": zone} for node, zone in enumerate("aab", start=1)}
    with Cluster(OdradekFromFile(), tmp_path, properties=settings, own=zones) as cluster:
        cluster.start()
        wait_until(lambda: len(cluster.view().brokers) == 6, 60, cluster.log_tails)
        admin = confluent.admin(cluster)
        admin.create_topics([confluent.api.NewTopic("t", 6)])["t"].result()
        admin.create_partitions([confluent.api.NewPartitions("t", 12)])["t"].result()
        cluster.await_in_sync({"t": 12}, 3)
        placed = replicas(cluster.nodes[1], "t")
        assert all(sorted(one % 1000 for one in partition) == [1, 2, 3] for partition in placed)
        assert {one for partition in placed for one in partition} == {1, 2, 3, 1001, 1002, 1003}
        values = write_through(lambda: cluster.kill(3), cluster, 12)
        assert read(cluster, len(values)) == values
        cluster.start([3])
        cluster.await_in_sync({"t": 12}, 3)
        assert cluster.nodes[1].stop() == 0


@pytest.mark.long
def test_a_process_does_not_take_the_id_of_a_broker_that_is_down(tmp_path):
    with Cluster(
        OdradekFromFile(), tmp_path, nodes=1, properties={"odradek.processes.port.step": str(STEP)}
    ) as cluster:
        first, port = cluster.nodes[1], free_port()
        address = f"PLAINTEXT://{HOST}:{port}"
        own = {"node.id": "1001", "process.roles": "broker", "log.dirs": str(tmp_path / "other" / "data")}
        own |= {"listeners": address, "advertised.listeners": address}
        start(first)
        with Server(OdradekFromFile(), tmp_path / "other", first.properties | own, port) as other:
            start(other)
        assert first.stop() == 0
        assert "another broker is registered as node 1001" in refusal(first, "--processes", "2")


class QueueHost(Host):
    """A node with the processes 1 and 1001, which share the ports of AMQP and SQS."""

    def __init__(self, folder, properties=None):
        self.amqp_port = free_port()
        self.aws_address = f"{HOST}:{free_port()}"
        listeners = {
            "odradek.amqp.listener": f"{HOST}:{self.amqp_port}",
            "odradek.aws.listener": self.aws_address,
        }
        super().__init__(folder, listeners | (properties or {}), processes=2)

    def amqp(self):
        return pika.BlockingConnection(pika.ConnectionParameters(HOST, self.amqp_port, stack_timeout=60))

    def aws_status(self, headers):
        """The status of ListQueues on a new connection, which the next process gets."""
        with closing(HTTPConnection(self.aws_address, timeout=30)) as connection:
            connection.request("GET", "/?Action=ListQueues", headers=headers)
            return connection.getresponse().status

    def leaders(self, names):
        return Counter(replicas(self, f"amqp.{name}")[0][0] for name in names)

    def processes_of(self, connections):
        """Count the connections of each process. An exclusive queue is led by the process of its connection."""
        names = [f"own-{id(connection)}" for connection in connections]
        for name, connection in zip(names, connections, strict=True):
            connection.channel().queue_declare(name, exclusive=True)
        return self.leaders(names)

    def leaders_of_new_queues(self, connection):
        channel = connection.channel()
        for name in "abcd":
            channel.queue_declare(name, durable=True)
        return self.leaders("abcd")


def test_both_processes_serve_amqp_and_sqs_and_lead_the_queues_of_one_connection(tmp_path):
    with QueueHost(tmp_path) as host, ExitStack() as stack:
        start(host)
        connections = [stack.enter_context(host.amqp()) for _ in range(4)]
        assert host.leaders_of_new_queues(connections[0]) == {1: 2, 1001: 2}
        assert host.processes_of(connections) == {1: 2, 1001: 2}
        sender, receiver = (aws_client("sqs", f"http://{host.aws_address}") for _ in range(2))
        url = sender.create_queue(QueueName="jobs")["QueueUrl"]
        assert receiver.get_queue_url(QueueName="jobs")["QueueUrl"] == url
        sender.send_message(QueueUrl=url, MessageBody="task")
        assert receiver.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"][0]["Body"] == "task"
        for headers, status in ({}, 200), ({"Host": "page.example"}, 403), ({"Origin": "page.example"}, 403):
            assert [host.aws_status(headers) for _ in range(2)] == [status, status]


@pytest.mark.ci
def test_the_setting_keeps_connections_and_their_queues_in_the_first_process(tmp_path):
    with QueueHost(tmp_path, {"odradek.processes.spread.connections": "false"}) as host, ExitStack() as stack:
        start(host)
        connections = [stack.enter_context(host.amqp()) for _ in range(4)]
        assert host.leaders_of_new_queues(connections[0]) == {1: 4}
        assert host.processes_of(connections) == {1: 4}


@pytest.mark.ci
def test_a_stop_closes_the_clients_of_the_first_process_before_the_leaders_of_their_queues_stop(tmp_path):
    with QueueHost(tmp_path) as host:
        start(host)
        kill(host, 1001, signal.SIGSTOP)  # so the first process gets the client, and no SIGTERM
        connection = host.amqp()
        host.process.terminate()
        with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="shutting down"):
            connection.sleep(60)
        assert "[node 1] node: stopping" not in host.log.read_text()
        kill(host, 1001, signal.SIGCONT)
        assert host.wait(90) == 0


@pytest.mark.ci
def test_clients_get_past_a_frozen_process_and_are_told_when_no_process_serves(tmp_path):
    def refusal():
        try:
            host.amqp().close()
        except pika.exceptions.AMQPConnectionError as error:
            return repr(error)
        return None

    with QueueHost(tmp_path, {"broker.session.timeout.ms": "2000"}) as host:
        start(host)
        kill(host, 1001, signal.SIGSTOP)
        assert [refusal() for _ in range(4)] == [None] * 4
        kill(host, 1001)
        wait_until(lambda: host.log.read_text().count("node 1001 serves as") == 2, 90, host.log_tail)
        with host.amqp() as one, host.amqp() as other:
            assert host.processes_of([one, other]) == {1: 1, 1001: 1}

        kill(host, 1, signal.SIGSTOP)  # the only controller
        assert "no contact with the active controller" in wait_until(refusal, 90, host.log_tail)
        kill(host, 1)
        wait_until(lambda: not refusal(), 90, host.log_tail)
        assert host.stop() == 0


@pytest.mark.ci
def test_a_shared_port_follows_the_tls_and_the_limits_that_the_first_process_gets_at_runtime(tmp_path):
    authority, grpc = Authority(tmp_path / "pki"), f"{HOST}:{free_port()}"
    settings = authority.node_properties() | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,AMQP:SSL",
        "odradek.grpc.listener": grpc,
    }

    def admitted(context, count):
        """Open `count` connections, which reach the two processes in turn, and count those that are greeted."""
        greeted = 0
        with ExitStack() as stack:
            for _ in range(count):
                plain = stack.enter_context(socket.create_connection((HOST, host.amqp_port), 60))
                with suppress(OSError):
                    client = stack.enter_context(context.wrap_socket(plain, server_hostname="localhost"))
                    client.send(b"AMQP\x00\x00\x09\x01")
                    greeted += bool(client.recv(1))
        return greeted

    with QueueHost(tmp_path, settings) as host:
        start(host)
        anonymous, known = authority.client_context(), authority.client_context(authority.issue())
        assert admitted(anonymous, 4) == 4
        odradek(grpc, "config", "set", "node:1", "listener.name.amqp.ssl.client.auth=required")
        wait_until(lambda: admitted(anonymous, 4) == 0, what="both processes ask for a certificate")
        assert admitted(known, 4) == 4
        odradek(grpc, "config", "set", "node:1", "listener.name.amqp.max.connections=1")
        wait_until(lambda: admitted(known, 4) == 2, what="each process admits one client")


@pytest.mark.ci
def test_a_full_host_admits_as_many_clients_as_have_left_whichever_process_served_them(tmp_path):
    http = free_port()
    settings = {"listener.name.amqp.max.connections": "2", "max.connections.per.ip": "3"}

    def close_quietly(connection):
        with suppress(pika.exceptions.AMQPError):  # it is closed already, or its process was killed
            connection.close()

    def amqp():
        with suppress(pika.exceptions.AMQPConnectionError):
            connection = host.amqp()
            stack.callback(close_quietly, connection)
            return connection

    def aws():
        connection = stack.enter_context(closing(HTTPConnection(host.aws_address, timeout=30)))
        with suppress(ConnectionError):
            connection.request("GET", "/?Action=ListQueues")
            connection.getresponse().read()
            return connection

    def fill(connect, room):
        clients = [wait_until(connect, 90, host.log_tail) for _ in range(room)]
        assert not any(connect() for _ in range(3))
        return clients

    def has_five_aws_clients():
        return 'odradek_listener_connections{listener="AWS"} 5' in get(http, "/metrics")

    with (
        QueueHost(tmp_path, settings | {"odradek.http.listener": f"{HOST}:{http}"}) as host,
        ExitStack() as stack,
    ):
        start(host)
        leaving = fill(aws, 6)[0]
        for _ in range(4):  # the same process has room each time, but does not always have the turn
            leaving.close()
            wait_until(has_five_aws_clients, 90, host.log_tail)
            leaving = aws()
            assert leaving
        fill(amqp, 4)
        kill(host, 1001)
        fill(amqp, 2)
