"""Each program runs in a process of its own, because gRPC chooses its fork handlers once."""

import os
import subprocess
import sys

import pytest

from odradek.testing import BrokerThread

START = """
import asyncio, gc, os, signal, socket, sys
from odradek import client
from odradek.client.sync import Admin, Producer

SERVER = sys.argv[1]

def in_child(work):
    if not (pid := os.fork()):
        signal.alarm(20)
        work()
        sys.exit()
    assert os.waitpid(pid, 0)[1] == 0

def use():
    with Admin(SERVER) as admin:
        admin.list_topics()

def use_other_library():
    channel = grpc.insecure_channel(SERVER, [("grpc.use_local_subchannel_pool", 1)])
    channel.unary_unary("/grpc.health.v1.Health/Check")(b"")
    return channel

def is_refused(call):
    try:
        call()
        sys.exit(f"{call} did not fail")
    except RuntimeError as error:
        assert "was forked" in str(error)
"""
CONNECTED = """
import odradek.client.patterns

host, port = SERVER.split(":")
own = socket.create_connection((host, port))
socket.setdefaulttimeout(5)
admin, loop = client.Admin(SERVER), asyncio.new_event_loop()
loop.run_until_complete(admin.get_cluster())
producer = Producer(SERVER, linger_ms=60_000)
pending = producer.send("t", b"x")

def child():
    global admin
    assert own.getpeername() and os.get_blocking(own.fileno())
    for call in (use, pending.result, producer.flush, lambda: asyncio.run(admin.get_cluster())):
        is_refused(call)
    producer.close()
    asyncio.run(admin.close())
    del admin
    gc.collect()

in_child(child)
producer.close()
pending.result()
loop.run_until_complete(admin.get_cluster())
"""
CLOSED = """
import odradek.client.patterns
use()
in_child(use)
assert "GRPC_ENABLE_FORK_SUPPORT" not in os.environ

if sys.platform == "linux":
    import grpc
    channel = use_other_library()
    in_child(lambda: (is_refused(use), is_refused(use_other_library)))
"""
OTHER_LIBRARY = """
import grpc, odradek.client.patterns
use()
channel = use_other_library()
in_child(use)
in_child(use_other_library)
"""


@pytest.fixture
def broker():
    with BrokerThread(grpc=True) as broker:
        yield broker


def run(broker, program):
    environ = {name: value for name, value in os.environ.items() if name != "GRPC_ENABLE_FORK_SUPPORT"}
    subprocess.run(
        [sys.executable, "-c", START + program, broker.grpc_servers], env=environ, timeout=60, check=True
    )


@pytest.mark.ci
def test_the_child_of_a_connected_process_gets_errors_and_leaves_the_parent_alone(broker):
    """This also fails if grpcio renames its thread."""
    run(broker, CONNECTED)


@pytest.mark.ci
@pytest.mark.parametrize("program", [CLOSED, OTHER_LIBRARY], ids=["closed", "other library"])
def test_the_children_of_a_pre_fork_server_can_connect(broker, program):
    run(broker, program)
