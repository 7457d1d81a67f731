"""Compiles a Protobuf schema with protoc, which sees only a temporary folder with the schema and its references."""

import base64
import errno
import os
import re
import tempfile
from collections.abc import Iterable
from functools import cache, lru_cache
from importlib import import_module
from pathlib import Path
from typing import Any, cast

from google.protobuf.descriptor import FileDescriptor
from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message import DecodeError
from google.protobuf.message_factory import GetMessageClass

from odradek.proto.schemas.protobuf.mending import COMMENT, STRING, ProtoSources
from odradek.proto.schemas.protobuf.mending import messages as messages
from odradek.proto.schemas.protobuf.stand_ins import as_written, file_as_written, json_name
from odradek.proto.schemas.schema import CACHED_SCHEMAS, MissingExtraError, Schema, SchemaError

MAX_BRACES = 31  # inside each other; protoc has this limit for messages
_ROOT = "default"  # the file name that clients give to a schema
_MAP_MARK = 19_876  # a number that no field may have
_TOKENS = re.compile(
    rf"{COMMENT}|{STRING}|[{{}}<>]"
    r"|(?P<map>\boption\s+map_entry\s*=\s*true\b)|\((?P<meta>confluent\.\w+_meta)\)"
)
# What Confluent's clients import without registering it.
_CONFLUENT = {
    "meta": """package confluent; import "google/protobuf/descriptor.proto";
        message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3;
                       repeated Rule rules = 4; }
        message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
        extend google.protobuf.FileOptions { Meta file_meta = 1088; }
        extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
        extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
        extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
        extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }""",
    "type/decimal": """package confluent.type;
        message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }""",
    "type/variant": "package confluent.type; message Variant { bytes metadata = 1; bytes value = 2; }",
    "types/decimal": 'import public "confluent/type/decimal.proto";',
}


@lru_cache(CACHED_SCHEMAS)
def parse(schema: Schema) -> tuple[FileDescriptorProto, ...]:
    """The descriptors of the schema's imports, and last its own, with `stand_ins`. They must not be changed."""
    texts, compiled, built_in = {}, {}, built_in_files()
    for name, text in (dict(schema.references) | {_ROOT: schema.text}).items():
        has_drive = bool(Path(name).drive)  # only on Windows
        if {"", ".", ".."} & {*name.split("/")} or "\\" in name or has_drive or not name.isprintable():
            raise SchemaError(f"The name {name!r} of a reference must be a relative path without '.' or '..'")
        if name.startswith("google/protobuf/") and name in built_in:
            continue
        if not Schema(schema.format, text).is_serialized:
            texts[name] = _for_protoc(text)
            continue
        try:
            compiled[name] = FileDescriptorProto.FromString(base64.b64decode(text + "=="))
        except (ValueError, DecodeError):
            raise SchemaError("The schema is neither .proto text nor a descriptor in base64") from None
        compiled[name].name = name
    files = _compile_mended(ProtoSources(built_in, texts, compiled))
    every = (message for file in files for message in messages(file.message_type))
    entries = [each for each in every if [span.start for span in each.reserved_range] == [_MAP_MARK]]
    for entry in entries:
        entry.options.map_entry = True
        del entry.reserved_range[:], entry.oneof_decl[:]
        for field in entry.field:
            field.ClearField("proto3_optional")
            field.ClearField("oneof_index")
    return _compile([_ROOT], {}, files) if entries else files


def _compile_mended(sources: ProtoSources) -> tuple[FileDescriptorProto, ...]:
    while True:
        try:
            files = _compile([_ROOT], sources.texts, sources.compiled.values(), built_in_files().values())
            if sources.mend_json_names(files):
                continue
            return files
        except SchemaError as error:
            if sources.mend(str(error)):
                continue
            why = as_written(str(error))
        if "not defined" in why:
            for name in sources.dropped_imports[:5]:
                why += f' Import "{name}" was not found: no reference has this name.'
        raise SchemaError(why)


@lru_cache(CACHED_SCHEMAS)
def load(schema: Schema) -> FileDescriptor:
    """The schema in a pool of its own, which can decode records."""
    pool: Any = DescriptorPool()
    try:
        for file in parse(schema):
            pool.Add(file)
    except TypeError as error:
        raise SchemaError(as_written(str(error))) from None
    return cast(FileDescriptor, pool.FindFileByName(_ROOT))


def with_options(schema: Schema, which: int = -1) -> Any:
    """A copy of a descriptor from `parse`, with custom options as known fields, and no stand-ins or implied names."""
    try:
        type_ = GetMessageClass(
            load(schema).pool.FindMessageTypeByName("google.protobuf.FileDescriptorProto")
        )
    except KeyError:
        type_ = FileDescriptorProto
    file: Any = type_.FromString(file_as_written(parse(schema)[which]).SerializeToString())
    inner = (field for each in messages(file.message_type) for field in (*each.field, *each.extension))
    for field in (*file.extension, *inner):
        if field.json_name == json_name(field.name):
            field.ClearField("json_name")
    return file


def has_entries(schema: Schema) -> bool:
    """Whether the schema has its maps as messages, as descriptors and Java's generated classes do."""
    return schema.is_serialized or any(token["map"] for token in _TOKENS.finditer(schema.text))


def _for_protoc(text: str) -> str:
    """Mends what Java prints and protoc refuses: a map as a message, and Confluent's options without their import."""
    depth, uses_meta, imports_meta = 0, False, False

    def mend(token: re.Match[str]) -> str:
        nonlocal depth, uses_meta, imports_meta
        depth += (token[0] in "{<") - (token[0] in "}>")
        if depth > MAX_BRACES:
            raise SchemaError(f"The schema is nested more than {MAX_BRACES} levels deep")
        imports_meta |= token[0][1:-1].endswith("confluent/meta.proto") and token[0][0] != "/"
        if token["meta"]:
            uses_meta = True
            return f"(.{token['meta']})"
        return f"reserved {_MAP_MARK}" if token["map"] else token[0]

    text = _TOKENS.sub(mend, re.sub("\r\n?", "\n", text))
    return text + '\nimport "confluent/meta.proto";' if uses_meta and not imports_meta else text


@cache
def built_in_files() -> dict[str, FileDescriptorProto]:
    try:
        standard = Path(import_module("grpc_tools").__path__[0], "_proto/google/protobuf")
    except ImportError:
        raise MissingExtraError(
            "Protobuf schemas need the package grpcio-tools: install it, or Odradek as odradek[protobuf]"
        ) from None
    texts = {f"confluent/{name}.proto": f'syntax = "proto3"; {text}' for name, text in _CONFLUENT.items()}
    for folder in standard, *map(Path, import_module("google.type").__path__):
        for path in folder.rglob("*.proto"):
            texts[path.relative_to(folder.parents[1]).as_posix()] = path.read_text("utf-8")
    return {file.name: file for file in _compile(texts, texts, ())}


def _compile(
    names: Iterable[str], texts: dict[str, str], *compiled: Iterable[FileDescriptorProto]
) -> tuple[FileDescriptorProto, ...]:
    from grpc_tools import protoc

    with tempfile.TemporaryDirectory(prefix="odradek-") as folder, tempfile.TemporaryFile() as log:
        sources, result = Path(folder, "sources"), Path(folder, "result")
        sources.mkdir()
        for name, text in texts.items():
            try:
                (sources / name).parent.mkdir(parents=True, exist_ok=True)
                (sources / name).write_bytes(text.encode(errors="replace"))
            except OSError as error:
                if error.errno in (errno.ENOSPC, errno.EMFILE, errno.ENFILE):
                    raise  # the machine is at fault, and not the file's name
                raise SchemaError(f"The file {name!r} cannot be compiled: {error.strerror}") from None
        # In one set, a registered copy of a built-in file would conflict with it.
        sets = {f"{folder}/{index}": FileDescriptorSet(file=files) for index, files in enumerate(compiled)}
        for name, files in sets.items():
            Path(name).write_bytes(files.SerializeToString())
        options = [
            f"-I{sources.as_posix()}",
            f"--descriptor_set_in={os.pathsep.join(sets)}",
            f"-o{result}",
            "--include_imports",
        ]
        inputs = [(sources / name).as_posix() if name in texts else name for name in names]
        stderr = os.dup(2)
        try:
            os.dup2(log.fileno(), 2)  # protoc has no other way to report errors.
            failed = protoc.main(["protoc", *options, *inputs])
        finally:
            os.dup2(stderr, 2)
            os.close(stderr)
        if not failed:
            return tuple(FileDescriptorSet.FromString(result.read_bytes()).file)
        log.seek(0)
        report = log.read(1 << 16).decode(errors="replace").replace(f"{sources.as_posix()}/", "")
    report = re.sub(rf"(?m)^{_ROOT}:(\d+):(\d+)", r"Line \1, column \2", report)
    report = report.replace("File not found.", "No reference has this name.")
    errors = [line for line in report.splitlines() if not re.search(r"^W\d{4} |^WARNING|: warning: ", line)]
    raise SchemaError(" ".join(line.removeprefix(f"{_ROOT}: ") for line in errors[:5]))
