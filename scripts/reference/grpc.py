"""Writes docs/reference/grpc.md from the .proto files of `odradek.v1` and their comments."""

import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    EnumDescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
    FileDescriptorSet,
    ServiceDescriptorProto,
)
from grpc_tools import protoc
from scripts.reference.markdown import DOCS, escaped, table, title

_PROTO = DOCS.parent / "proto"
_INTRODUCTION = """\
This page describes every service and message of the package `odradek.v1`. [gRPC](../use/grpc.md) shows how to generate
a client and use it, and [Concepts](../start/concepts.md) explains terms such as partition, offset and replica.

This page writes an error as its gRPC status code, followed by a more specific reason in parentheses, as in `NOT_FOUND`
(`GROUP_ID_NOT_FOUND`). [Error](#error) says where a client finds the reason. A call needs the permissions that this
page names, such as Read or Describe, if the cluster enforces [ACLs](../secure/permissions.md). Otherwise it needs none.

Fields whose names end in `_ms` are in milliseconds, and Unix time counts from 1970-01-01 UTC. If several fields are
marked with the same `oneof` name, a message can set only one of them. To get a field's default, leave the field unset.
Setting a numeric field to 0 is the same as leaving it unset, unless the field is marked `optional`.

A *dead* message is a queue message that was rejected, expired or failed too often. A *streams group* belongs to an
application of the Java library Kafka Streams, which transforms the records of topics. [AMQP](../use/amqp.md) is the
protocol of RabbitMQ's clients.

A transaction is *open* until it is either *committed* (its writes take effect) or *aborted* (its writes are cancelled).
A queue's worker *settles* a message by reporting its outcome: *accept* (done), *release* (retry) or *reject* (give up).
Until then, a *lock* reserves the message for that worker for a limited time.
"""
_CONNECTIONS = """\
## Connections

Any call can have this metadata:

* `authorization` has the credentials. A stream ends with `UNAUTHENTICATED` when its token expires.
* `client-id` names the client for [quotas](../secure/quotas.md). If a quota would delay a call beyond its deadline, the
  call fails at once with `RESOURCE_EXHAUSTED`.
* `odradek-cluster-id` has the id that `GetCluster` returns. A node of another cluster, as behind a reused address,
  refuses the call with `UNAVAILABLE` (`INCONSISTENT_CLUSTER_ID`) before it checks the credentials.

A node that is cut off from its cluster ends streams and refuses writes with `UNAVAILABLE` (`BROKER_NOT_AVAILABLE`). It
still answers queries, possibly with outdated data. `GetCluster` shows this state in `why_out_of_service`.

`grpc.health.v1.Health/Check` needs no password, but it needs a client certificate if the port requires one. With
`ssl.client.auth=requested`, an `SSL` port requires a certificate, and a `SASL_SSL` port asks for none. gRPC ignores
`ssl.cipher.suites`, unless the node runs on Linux and the port requires client certificates.

If no single address suits all clients, as when some run in containers, open a second port with the
[setting](settings.md) `odradek.grpc.internal.listener`. The node's certificate must then be valid for both addresses.
"""
_FIRST = ("RecordService", "QueueService", "TopicService", "GroupService")

#: The compiler locates a comment by the field numbers and indexes that lead to its element in the file's descriptor.
Location = tuple[int, ...]


def _compile() -> list[FileDescriptorProto]:
    sources = sorted(path.relative_to(_PROTO).as_posix() for path in _PROTO.glob("odradek/v1/*.proto"))
    with tempfile.TemporaryDirectory() as directory:
        output = Path(directory, "descriptors")
        if protoc.main(["protoc", f"-I{_PROTO}", "--include_source_info", f"-o{output}", *sources]):
            raise SystemExit("protoc rejected the .proto files")
        return list(FileDescriptorSet.FromString(output.read_bytes()).file)


def _link(type_name: str) -> str:
    name = type_name.removeprefix(".odradek.v1.")
    return f"[{name}](#{name.lower().replace('.', '')})"


def _type(field: FieldDescriptorProto, message: DescriptorProto) -> str:
    for entry in message.nested_type:
        if entry.options.map_entry and field.type_name.endswith(f".{entry.name}"):
            return f"map from {' to '.join(_type(part, entry) for part in entry.field)}"
    scalar = FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()
    name = _link(field.type_name) if field.type_name else scalar
    if field.proto3_optional:
        return f"optional {name}"
    if field.HasField("oneof_index"):
        return f"{name} (oneof `{message.oneof_decl[field.oneof_index].name}`)"
    return f"repeated {name}" if field.label == field.LABEL_REPEATED else name


class _File:
    """Formats the definitions of one .proto file, as blocks of Markdown."""

    def __init__(self, file: FileDescriptorProto) -> None:
        self._file = file
        self._comments = {
            tuple(one.path): "\n".join(
                [*one.leading_detached_comments, one.leading_comments, one.trailing_comments]
            )
            for one in file.source_code_info.location
        }

    def comment(self, at: Location) -> str:
        text = re.sub(r"(?m)^ ", "", self._comments.get(at, "")).strip()
        text = re.sub(
            r"(`[^`]*`)|\b(?:[A-Z]+(?:_[A-Z0-9]+)+|ABORTED|UNAVAILABLE|UNIMPLEMENTED)\b",
            lambda found: found[1] or f"`{found[0]}`",
            text,
        )
        return re.sub(r"docs/([\w/-]+\.md(?:#[\w-]+)?)", r"[\g<0>](../\1)", escaped(text))

    def blocks(self) -> Iterator[str]:
        for index, service in enumerate(self._file.service):
            yield from self._service(service, (self._file.SERVICE_FIELD_NUMBER, index))
        yield f"## Messages in {Path(self._file.name).name}"
        for index, message in enumerate(self._file.message_type):
            yield from self._message(message, "", (self._file.MESSAGE_TYPE_FIELD_NUMBER, index))
        for index, enum in enumerate(self._file.enum_type):
            yield from self._enum(enum, "", (self._file.ENUM_TYPE_FIELD_NUMBER, index))

    def _service(self, service: ServiceDescriptorProto, at: Location) -> Iterator[str]:
        yield from (f"## {service.name}", self.comment(at))
        for index, method in enumerate(service.method):
            request = "a stream of " * method.client_streaming + _link(method.input_type)
            response = "a stream of " * method.server_streaming + _link(method.output_type)
            yield f"### {service.name}.{method.name}"
            yield self.comment((*at, service.METHOD_FIELD_NUMBER, index))
            yield f"`{method.name}` takes {request} and returns {response}."

    def _message(self, message: DescriptorProto, scope: str, at: Location) -> Iterator[str]:
        name = scope + message.name
        yield from (f"### {name}", self.comment(at))
        for index in range(len(message.oneof_decl)):
            yield self.comment((*at, message.ONEOF_DECL_FIELD_NUMBER, index))
        rows = [
            (f"`{field.name}`", _type(field, message), self.comment((*at, message.FIELD_FIELD_NUMBER, index)))
            for index, field in enumerate(message.field)
        ]
        yield table(("Field", "Type", "Meaning"), rows) if rows else "This message has no fields."
        for index, nested in enumerate(message.nested_type):
            if not nested.options.map_entry:
                yield from self._message(nested, f"{name}.", (*at, message.NESTED_TYPE_FIELD_NUMBER, index))
        for index, enum in enumerate(message.enum_type):
            yield from self._enum(enum, f"{name}.", (*at, message.ENUM_TYPE_FIELD_NUMBER, index))

    def _enum(self, enum: EnumDescriptorProto, scope: str, at: Location) -> Iterator[str]:
        rows = [
            (f"`{value.name}`", str(value.number), self.comment((*at, enum.VALUE_FIELD_NUMBER, index)))
            for index, value in enumerate(enum.value)
        ]
        yield from (f"### {scope}{enum.name}", self.comment(at), table(("Value", "Number", "Meaning"), rows))


def _rank(file: FileDescriptorProto) -> tuple[bool, int, str]:
    """The services that most programs use come first, and the shared messages last."""
    name = file.service[0].name if file.service else ""
    return not name, _FIRST.index(name) if name in _FIRST else len(_FIRST), file.name


def pages() -> dict[Path, str]:
    files = sorted(_compile(), key=_rank)
    services = [
        (
            _link(service.name),
            re.split(r"(?<=\.)\s", _File(file).comment((file.SERVICE_FIELD_NUMBER, index)))[0],
        )
        for file in files
        for index, service in enumerate(file.service)
    ]
    blocks = [
        title("gRPC reference", "proto/odradek/v1/*.proto") + _INTRODUCTION,
        table(("Service", "What it does"), services),
        _CONNECTIONS,
        *(block for file in files for block in _File(file).blocks()),
    ]
    return {DOCS / "reference" / "grpc.md": "\n".join(f"{block.rstrip()}\n" for block in blocks if block)}
