"""What short programs must not import, because imports are most of their time."""

import subprocess
import sys

import pytest

pytestmark = [pytest.mark.ci, pytest.mark.odradek(grpc=True)]

NEVER = (
    "cryptography",
    "decimal",
    "email",
    "google.rpc",
    "importlib.metadata",
    "ipaddress",
    "opentelemetry",
    "pathlib",
    "pydantic",
    "shutil",
    "tempfile",
    "tomllib",
    "tqdm",
    "yaml",
    "odradek.client.backup",
    "odradek.client.descriptions",
    "odradek.client.lag",
    "odradek.client.patterns",
    "odradek.client.queue_descriptions",
    "odradek.node.config",
    "odradek.proto.kafka.messages",
    "odradek.proto.schemas.worker",
    "odradek.v1.backup_service_pb2",
    "odradek.v1.group_service_pb2",
    "odradek.v1.queue_service_pb2",
    "odradek.v1.security_service_pb2",
)
_COMMAND = "from odradek.node.cli import main; assert main({} + ['-s', address]) == 0"
_SCRIPT = """
from odradek.client.sync import Producer
with Producer(address) as producer:
    producer.publish("orders", b"one")
"""
#: Each program, and what it must not import besides.
PROGRAMS = {
    "produce": (_COMMAND.format(["produce", "orders"]), ["odradek.client.consumer"]),
    "consume": (_COMMAND.format(["consume", "orders", "-e"]), ["odradek.client.producer"]),
    "list": (_COMMAND.format(["topic", "list"]), ["odradek.client.consumer", "odradek.client.producer"]),
    "script": (_SCRIPT, ["argparse", "odradek.client.admin", "odradek.client.consumer"]),
}


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_short_program_imports_nothing_that_it_does_not_use(odradek_broker, name):
    program, unused = PROGRAMS[name]
    with odradek_broker.producer() as producer:
        producer.publish("orders", b"first")
    # Python itself imports some of these, depending on its version and on the installed packages.
    whole = (
        f"import sys, asyncio, grpc.aio\nbefore, address = set(sys.modules), sys.argv[1]\n{program}\n"
        "print(*set(sys.modules) - before)"
    )
    command = [sys.executable, "-c", whole, odradek_broker.grpc_servers]
    printed = subprocess.check_output(command, input="one\n", text=True, timeout=60)
    loaded = printed.splitlines()[-1].split()
    assert "odradek.client.connection.cluster" in loaded
    assert [one for one in (*NEVER, *unused) if one in loaded] == []
