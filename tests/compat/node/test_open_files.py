"""A node with a low `ulimit -n` shares it between the files of partitions and connections."""

import os
import signal
import socket
import sys
from contextlib import ExitStack

import grpc
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from tests.support.clients import wire
from tests.support.processes.servers import HOST, Odradek, Server, quiet_ports
from tests.support.security.pki import Authority

LIMIT = 664  # of which the node reserves 64
PARTITIONS = range(350)
CLIENTS = 300
BATCH = wire.record_batch([b"x"])


class WithFewFiles(Odradek):
    def command(self, folder, port, properties):
        program, start, _listen, _address, *options = super().command(folder, port, properties)
        return ["sh", "-c", f'ulimit -n {LIMIT} && exec "$@"', "sh", program, start, *options]


def connect(port, held):
    return held.enter_context(wire.Connection(HOST, port, 60))


def ask_kafka(connection, tls):
    assert wire.api_versions(connection)


def ask_kafka_with_tls(connection, tls):
    connection.socket = tls.wrap_socket(connection.socket, server_hostname=HOST)
    ask_kafka(connection, tls)


def ask_http(connection, tls):
    connection.send(b"GET /healthz/live HTTP/1.1\r\nHost: localhost\r\n\r\n")
    assert connection.socket.recv(12, socket.MSG_WAITALL) == b"HTTP/1.1 200"


def connect_grpc(port, held):
    own_connection = [("grpc.use_local_subchannel_pool", 1)]
    channel = held.enter_context(grpc.insecure_channel(f"{HOST}:{port}", own_connection))
    return health_pb2_grpc.HealthStub(channel).Check.future(health_pb2.HealthCheckRequest(), timeout=60)


def ask_grpc(call, tls):
    assert call.result().status == health_pb2.HealthCheckResponse.SERVING


@pytest.mark.skipif(sys.platform != "linux", reason="counts the descriptors in /proc")
@pytest.mark.parametrize(
    ("listener", "begin", "ask"),
    [
        pytest.param("PLAINTEXT", connect, ask_kafka, marks=pytest.mark.ci),
        pytest.param("SSL", connect, ask_kafka_with_tls, marks=pytest.mark.long),
        pytest.param("HTTP", connect, ask_http, marks=pytest.mark.ci),
        pytest.param("GRPC", connect_grpc, ask_grpc, marks=pytest.mark.long),
    ],
)
def test_more_than_a_quarter_of_files_stay_open_until_a_burst_of_clients_comes(
    tmp_path, listener, begin, ask
):
    ca = Authority(tmp_path)
    tls = ca.client_context()
    ports = dict(zip(["PLAINTEXT", "SSL", "HTTP", "GRPC"], quiet_ports(4)))
    settings = {
        "listeners": f"PLAINTEXT://{HOST}:{ports['PLAINTEXT']},SSL://{HOST}:{ports['SSL']}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,HTTP:PLAINTEXT,GRPC:PLAINTEXT",
        "odradek.http.listener": f"{HOST}:{ports['HTTP']}",
        "odradek.grpc.listener": f"{HOST}:{ports['GRPC']}",
        **ca.node_properties(),
    }
    with Server(WithFewFiles(), tmp_path, settings, ports["PLAINTEXT"]) as server, ExitStack() as held:
        server.start()
        writer = held.enter_context(server.connect(60))
        assert wire.create_topics(writer, {"t": len(PARTITIONS)}) == {"t": (0, None)}
        assert {one.offset for one in wire.produce(writer, {"t": PARTITIONS}, BATCH)} == {0}
        assert len(os.listdir(f"/proc/{server.pid}/fd")) > len(PARTITIONS)
        ask(begin(ports[listener], held), tls)

        os.kill(server.pid, signal.SIGSTOP)  # so that the node finds all clients in its backlog
        clients = [begin(ports[listener], held) for _ in range(CLIENTS)]
        os.kill(server.pid, signal.SIGCONT)
        for client in reversed(clients):
            ask(client, tls)
        assert {one.offset for one in wire.produce(writer, {"t": PARTITIONS}, BATCH)} == {1}
