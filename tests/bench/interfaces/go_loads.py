"""Loads of the Go program in `go_client`. Each returns the CPU seconds of the program and the node together.

A gRPC client leaves the record batches and the group to the node, so neither time alone would be a fair figure.
"""

import shutil
import sys
from functools import cache
from pathlib import Path

from tests.bench.interfaces import contents
from tests.bench.interfaces.side import expect_same
from tests.bench.stage import output_of
from tests.support.places import CACHE, ROOT

_PROTOS = [f"odradek/v1/{name}.proto" for name in ("error", "record", "record_service")]


@cache
def go_client():
    """Built in a copy of its folder, beside the code that protoc generates."""
    folder = CACHE / "bench" / "go_client"
    shutil.copytree(Path(__file__).with_name("go_client"), folder, dirs_exist_ok=True)
    options = []
    for plugin in "go", "go-grpc":
        program = output_of("go", "tool", "-n", f"protoc-gen-{plugin}", folder=folder).strip()
        options += [f"--plugin=protoc-gen-{plugin}={program}", f"--{plugin}_out=paths=source_relative:."]
    output_of(
        sys.executable, "-m", "grpc_tools.protoc", f"-I{ROOT / 'proto'}", *options, *_PROTOS, folder=folder
    )
    output_of("go", "build", "-mod=readonly", "-o", "go_client", ".", folder=folder)
    return folder / "go_client"


def _run(side, *arguments):
    program = go_client()
    connection = ("kafka", side.server.bootstrap) if side.is_peer else ("grpc", side.grpc_address)
    began_s = side.node_cpu_s()
    cpu_s, output = side.run(program, *connection, *arguments)
    return cpu_s + side.node_cpu_s() - began_s, output


def publish(side, count):
    file = side.file_with(contents.as_lines(map(b"\t".join, contents.records(count))))
    topic = side.topic_with([])
    cpu_s, _ = _run(side, "publish", topic, file)
    expect_same(side.stored(topic), contents.records(count))
    return cpu_s


def consume(side, count):
    topic = side.topic_with(contents.records(count))
    cpu_s, output = _run(side, "consume", topic, count)
    expect_same(output.splitlines(), contents.values(count))
    return cpu_s
