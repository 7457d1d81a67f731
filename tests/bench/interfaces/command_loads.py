"""Loads that time a whole process. Each takes a side and a size, checks the outcome, and returns CPU seconds."""

import io
import json
import runpy
import sys
from pathlib import Path

import fastavro
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from tests.bench.interfaces import contents
from tests.bench.interfaces.side import expect_same
from tests.bench.stage import output_of

_HERE = Path(__file__).parent
_SCHEMA_ID_BYTES = 5


def _odradek(side, *arguments):
    return side.run(side.odradek, "-s", side.grpc_address, *arguments)


def _kcat(side, *arguments):
    return side.run("kcat", "-b", side.server.bootstrap, *arguments)


def _script(side, form, topic, file, *registry):
    return side.run(
        side.python, _HERE / "peer_script.py", form, side.server.bootstrap, topic, file, *registry
    )


def _produce_lines(side, lines, has_script):
    file = side.file_with(contents.as_lines(lines))
    topic = side.topic_with([])
    if not side.is_peer:
        cpu_s, _ = _odradek(side, "produce", topic, file)
    elif has_script:
        cpu_s, _ = _script(side, "lines", topic, file)
    else:
        cpu_s, _ = _kcat(side, "-P", "-t", topic, "-X", "enable.idempotence=true", "-l", file)
    expect_same(side.stored(topic), [(None, line) for line in lines])
    return cpu_s


def produce_lines(side, count):
    return _produce_lines(side, contents.values(count), has_script=False)


def start(side, size, has_script):
    return _produce_lines(side, [contents.text_of(size, 0)], has_script)


def consume_json(side, count):
    topic = side.topic_with(contents.records(count))
    if side.is_peer:
        (cpu_s, output), field = _kcat(side, "-C", "-t", topic, "-e", "-J"), "payload"
    else:
        (cpu_s, output), field = _odradek(side, "consume", topic, "-e", "-f", "json"), "value"
    printed = map(json.loads, output.splitlines())
    expect_same([(one["key"].encode(), one[field].encode()) for one in printed], contents.records(count))
    return cpu_s


def _produce(side, form, content):
    """Returns the CPU seconds, and the records in the topic."""
    file = side.file_with(content)
    topic = side.topic_with([])
    if side.is_peer:
        cpu_s, _ = _script(side, form, topic, file)
    else:
        cpu_s, _ = _odradek(side, "produce", topic, "-f", form, file)
    return cpu_s, side.stored(topic)


def produce_json(side, count):
    records = contents.records(count)
    lines = (contents.as_json({"key": key.decode(), "value": value.decode()}) for key, value in records)
    cpu_s, stored = _produce(side, "json", contents.as_lines(lines))
    expect_same(stored, records)
    return cpu_s


def produce_csv(side, count):
    cpu_s, stored = _produce(side, "csv", contents.as_csv(count))
    expect_same(stored, [(None, contents.as_json(contents.cells_of(one))) for one in contents.orders(count)])
    return cpu_s


def _encode(side, count, form, schema, schema_file):
    """Returns the CPU seconds, and the values in the topic without their schema's id."""
    is_csv = form == "csv"
    file = side.file_with(contents.as_csv(count) if is_csv else contents.as_lines(contents.values(count)))
    url = f"http://{side.http_address}"
    topic = side.topic_with([])
    with SchemaRegistryClient({"url": url}) as registry:
        registry.register_schema(f"{topic}-value", schema)
    if side.is_peer:
        cpu_s, _ = _script(side, f"{form}_{schema.schema_type.lower()}", topic, file, url, schema_file)
    else:
        options = ["-f", "csv"] if is_csv else []
        cpu_s, _ = _odradek(side, "produce", topic, file, "--encode", "--registry", url, *options)
    return cpu_s, [value[_SCHEMA_ID_BYTES:] for _, value in side.stored(topic)]


def encode_avro(side, count, form):
    schema_file = side.file_with(contents.AVRO_SCHEMA.encode(), "order.avsc")
    cpu_s, stored = _encode(side, count, form, Schema(contents.AVRO_SCHEMA, "AVRO"), schema_file)
    schema = fastavro.parse_schema(json.loads(contents.AVRO_SCHEMA))
    found = (fastavro.schemaless_reader(io.BytesIO(value), schema) for value in stored)
    expect_same(map(contents.as_json, found), contents.values(count))
    return cpu_s


def encode_protobuf(side, count):
    source = side.file_with(contents.PROTOBUF_SCHEMA.encode(), "order.proto")
    output_of(
        sys.executable, "-m", "grpc_tools.protoc", "-I.", "--python_out=.", source.name, folder=side.folder
    )
    module = side.folder / "order_pb2.py"
    cpu_s, stored = _encode(side, count, "json", Schema(contents.PROTOBUF_SCHEMA, "PROTOBUF"), module)
    order = runpy.run_path(module)["Order"]
    first_message = b"\0"
    expect_same(stored, [first_message + order(**one).SerializeToString() for one in contents.orders(count)])
    return cpu_s


def broker_for_tests(side, count):
    return side.run(side.python, _HERE / "broker_tests.py", "mock" if side.is_peer else "odradek", count)[0]
