"""`odradek schema`: list, get, register and check schemas, and import another registry."""

from __future__ import annotations

import argparse
import os
import re
import sys
from typing import Any, Final

from odradek.client.cli import exits
from odradek.client.cli.connecting import credentials
from odradek.client.cli.connecting.registry import add_registry_option, open_registry
from odradek.client.cli.output.printing import complain, say, show, show_rows
from odradek.client.cli.parsing import CommandParser, Verbs, completes
from odradek.client.cli.running import Run
from odradek.client.connecting.errors import SettingsError
from odradek.client.text.wording import printable
from odradek.common import text_files

_SOURCE_SETTINGS: Final = ("username", "password_file", "token_file", "tls_ca", "tls_cert", "tls_key")


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser)

    def add(name: str, run: Run, help_text: str, example: str) -> CommandParser:
        verb = verbs.add(name, run, help_text, output=True, examples=f"  odradek schema {name} {example}")
        add_registry_option(verb)
        if run is not _import:
            nargs = "?" if run in (_list, _get) else None
            completes(
                verb.add_argument(
                    "subject",
                    nargs=nargs,
                    metavar="SUBJECT",
                    help="the name under which a schema's versions are registered, such as orders-value",
                ),
                "subject",
            )
        return verb

    listing = add("list", _list, "list subjects (schema names), or one subject's versions", "orders-value")
    get = add("get", _get, "print a schema", "orders-value --version 1")
    get.add_argument("--version", metavar="N", help="the version to print; default: latest")
    get.add_argument("--id", type=int, help="look the schema up by id instead of by subject")
    for verb in (listing, get):
        verb.add_argument(
            "--deleted",
            action="store_true",
            help="include versions that were soft-deleted (hidden, but still stored)",
        )
    register = add(
        "register", _register, "add a schema as a subject's next version", "orders-value order.avsc"
    )
    check = add(
        "check",
        _check,
        "test whether the registry would accept a schema as a subject's next version; exit with 1"
        " if the change is incompatible",
        "orders-value order.avsc",
    )
    check.add_argument("--allow-new", action="store_true", help="accept a subject that has no versions yet")
    for verb in (register, check):
        verb.add_argument("file", metavar="FILE", help="the schema file, or - for stdin")
        verb.add_argument(
            "--type", type=str.lower, choices=("avro", "protobuf", "json"),
            help="the schema's format; default: detected from the file's name or content",
        )  # fmt: skip
        verb.add_argument(
            "--reference", action="append", default=[], type=_reference, metavar="NAME=SUBJECT:VERSION",
            help="a registered schema that FILE uses; NAME is what FILE calls it: an Avro type name, a"
            " Protobuf import path or a JSON Schema $ref; repeatable",
        )  # fmt: skip
    copy = add(
        "import",
        _import,
        "copy all schemas from another registry, keeping their ids",
        "http://registry:8081 --dry-run",
    )
    _import_arguments(copy)


def _import_arguments(copy: CommandParser) -> None:
    copy.add_argument("url", metavar="URL", help="the source registry, which is not modified")
    copy.add_argument(
        "--dry-run",
        action="store_true",
        help="check that the schemas can be imported and count them, but import nothing",
    )
    copy.add_argument(
        "--drop-rules",
        action="store_true",
        help="import schemas without the rules for validating or transforming records that Confluent's"
        " registry can attach, which Odradek does not support",
    )
    group = copy.add_argument_group(
        "credentials for the source (or use variables such as ODRADEK_SOURCE_PASSWORD)"
    )
    for name in _SOURCE_SETTINGS:
        flag, kind = name.replace("_", "-"), "NAME" if name == "username" else "FILE"
        group.add_argument(
            f"--source-{flag}", metavar=kind, help=f"like --{flag}, but for the source registry"
        )


def _reference(text: str) -> dict[str, Any]:
    if not (found := re.fullmatch(r"(.+?)=(.+):([0-9]{1,9})", text)):
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=SUBJECT:VERSION, such as money.proto=money:1")
    return {"name": found[1], "subject": found[2], "version": int(found[3])}


def _subject(options: argparse.Namespace, *rest: object) -> str:
    from odradek.client.schemas.registry import path_of

    if not options.subject:
        raise exits.usage("SUBJECT is empty")
    return path_of("subjects", options.subject, *rest)


def _row(version: dict[str, Any]) -> dict[str, Any]:
    row = {name: version.get(name) for name in ("subject", "version", "id")}
    row["deleted"] = version.get("deleted", False)
    return row | {"type": version.get("schemaType", "AVRO"), "references": version.get("references", [])}


def _tell(options: argparse.Namespace, data: Any, text: str) -> None:
    if options.output == "table":
        say(text)
    else:
        show(options, data, [])


async def _list(options: argparse.Namespace) -> int:
    from urllib.parse import quote

    subject, deleted = options.subject, f"deleted={options.deleted}".lower()
    path = (
        f"/schemas?subjectPrefix={quote(subject)}"
        if subject
        else f"/schemas?latestOnly={not options.deleted}"
    )
    async with await open_registry(options) as registry:
        if subject is not None:
            await registry.get(f"{_subject(options)}/versions?{deleted}")  # fails for an unknown one
        found = await registry.get(f"{path}&{deleted}")
    rows = [_row(one) for one in found if subject in (None, one["subject"])]
    show_rows(options, rows, ["subject", "version", "id", "type", *["deleted"] * options.deleted])
    return exits.OK


async def _get(options: argparse.Namespace) -> int:
    is_by_id = options.id is not None
    if (options.subject or options.version) if is_by_id else options.subject is None:
        raise exits.usage("give either SUBJECT, with or without --version, or --id")
    path = (
        f"/schemas/ids/{options.id}"
        if is_by_id
        else _subject(options, "versions", options.version or "latest")
    )
    async with await open_registry(options) as registry:
        found = {"id": options.id} | await registry.get(path + "?deleted=true" * options.deleted)
    text = found["schema"]
    shown = "\n".join(map(printable, text.expandtabs().splitlines())) if sys.stdout.isatty() else text
    _tell(options, _row(found) | {"schema": text}, shown)
    return exits.OK


def _request(options: argparse.Namespace) -> dict[str, Any]:
    name = options.file
    try:
        text = text_files.checked(
            text_files.read_stream(sys.stdin.buffer, "stdin") if name == "-" else text_files.read(name)
        )
    except text_files.EncodingError as error:
        raise exits.usage(f"{name}: {error}") from None
    if not text.strip():
        raise exits.usage(f"{name} is empty")
    kind = (
        options.type
        or {"avsc": "avro", "proto": "protobuf"}.get(name.lower().rpartition(".")[2])
        or _type_of(text)
    )
    return {
        "schemaType": kind.upper(),
        "schema": re.sub("\r\n?", "\n", text),
        "references": options.reference,
    }


def _type_of(text: str) -> str:
    """Tell the format by its content: both Avro and JSON Schema are kept in files named `.json`."""
    text = re.sub(r"\A(\s+|//[^\r\n]*|/\*.*?\*/)*", "", text, flags=re.DOTALL)
    if re.match(r"(syntax|edition|package|import|option|message|enum)\b", text):
        return "protobuf"
    if not text.startswith(("{", "[", '"')):
        raise exits.usage(
            "the schema is neither JSON nor Protobuf: convert Avro IDL and YAML to JSON, or give --type"
        )
    if text[0] != "{" or re.search(r'"type"\s*:\s*"(record|enum|fixed)"', text):
        return "avro"
    if re.search(r'"(\$schema|\$ref|properties)"\s*:|"type"\s*:\s*"(object|integer|number)"', text):
        return "json"
    raise exits.usage("the schema may be Avro or JSON Schema: give --type")


async def _register(options: argparse.Namespace) -> int:
    path, request = _subject(options), _request(options)
    async with await open_registry(options) as registry:
        row = _row(await registry.call("POST", f"{path}/versions", request))
    _tell(options, row, f"{printable(options.subject)}: version {row['version']}, id {row['id']}")
    return exits.OK


async def _check(options: argparse.Namespace) -> int:
    path, request = f"/compatibility{_subject(options)}/versions?verbose=true", _request(options)
    async with await open_registry(options) as registry:
        answer = await registry.call("POST", path, request)
        is_new = not await registry.get(_subject(options, "versions"), [])
    if is_new and not options.allow_new:
        raise exits.CommandError(
            f"the subject {printable(options.subject)} has no version to compare with: check its name with"
            " `odradek schema list`, or add --allow-new if it is new",
            exits.NOT_FOUND,
        )
    fits, reasons = answer["is_compatible"], answer.get("messages", [])
    verdict = "compatible" + ", as it has no versions yet" * is_new if fits else "not compatible"
    text = "\n  ".join(map(printable, [f"{options.subject}: {verdict}", *reasons]))
    _tell(options, {"subject": options.subject, "compatible": fits, "reasons": reasons}, text)
    return exits.OK if fits else exits.FAILED


async def _import(options: argparse.Namespace) -> int:
    from odradek.client.schemas.importing import import_schemas
    from odradek.client.schemas.registry import RegistryClient

    flags = argparse.Namespace(**{name: getattr(options, f"source_{name}") for name in _SOURCE_SETTINGS})
    variables = {name.replace("_SOURCE", ""): one for name, one in os.environ.items() if "_SOURCE_" in name}
    try:
        settings = credentials.settings_of(
            flags, variables, {"tls": options.url.lower().startswith("https:")}
        )
        security = credentials.security_of(settings)
    except (exits.CommandError, SettingsError) as error:
        why = str(error).replace("ODRADEK_", "ODRADEK_SOURCE_").replace(" --", " --source-")
        raise exits.usage(f"the source: {why}") from None
    async with (
        RegistryClient(options.url, security=security) as source,
        await open_registry(options) as target,
    ):
        report = await import_schemas(source, target, dry_run=options.dry_run, drop_rules=options.drop_rules)
    for warning in report.warnings:
        complain(warning)
    _tell(options, vars(report), report.summary(options.dry_run))
    return exits.OK
