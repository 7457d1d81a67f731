"""`odradek definitions`: import, export."""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from typing import TYPE_CHECKING, Final

from odradek.client.cli import exits
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.printing import complain, say, show
from odradek.client.cli.output.rendering import Table
from odradek.client.cli.parsing import CommandParser, Verbs, argument, completes
from odradek.client.text.wording import counted
from odradek.proto.definitions import DEFINITIONS_BYTES_MAX, TOO_LARGE

if TYPE_CHECKING:
    from odradek.client.definitions import DefinitionsReport

_OUTCOMES: Final = ("unchanged", "create", "update", "skipped", "failed", "blocking")
"""In the order of the table, which ends with what needs attention."""
_COLUMNS: Final = ("outcome", "kind", "virtual_host:vhost", "name", "place", "note")
_DETAILS: Final = {
    "import": """\
The file is an export of RabbitMQ, or is written like one, in JSON or YAML. It can also declare
topics, native queues, SQS queues and SNS topics.
The command checks all entries first, and lists what it does with each.
If an entry blocks, it changes nothing and exits with 1, or with 6 if you only lack permissions.
An import can be repeated, and deletes nothing but the ACLs that a permission denies.""",
    "export": """\
The export has the virtual hosts, policies, exchanges, queues, bindings, topics, native queues, SQS
queues and SNS topics that you may see. It has no users and no messages. RabbitMQ can import it
too, and leaves out the last four kinds.""",
}


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser, _DETAILS)
    importing = verbs.add(
        "import",
        _import,
        "create what a definitions file declares",
        examples="  odradek definitions import definitions.json --dry-run",
        output=True,
    )
    completes(importing.add_argument("file", metavar="FILE", help="the file, or - for stdin"), "file")
    importing.add_argument("--dry-run", action="store_true", help="check the file, but change nothing")
    importing.add_argument(
        "--partial", action="store_true", help="load the other entries if some block, and exit with 5"
    )
    importing.add_argument(
        "--json", dest="output", action="store_const", const="json", help="the same as -o json"
    )
    _add_vhost(importing, "put all entries into this virtual host, for the export of a single one")
    exporting = verbs.add(
        "export",
        _export,
        "write the cluster's definitions as JSON",
        examples="  odradek definitions export definitions.json",
    )
    file = exporting.add_argument("file", nargs="?", default="-", metavar="FILE", help="default: stdout")
    completes(file, "file")
    _add_vhost(exporting, "export only this virtual host, without topics, native queues, SQS and SNS")


def _add_vhost(parser: CommandParser, help_text: str) -> None:
    parser.add_argument("--vhost", type=argument(_vhost), help=help_text)


def _vhost(text: str) -> str:
    if not text:  # usually an unset shell variable
        raise ValueError("the virtual host is empty")
    return text


async def _import(options: argparse.Namespace) -> int:
    from odradek.client.errors import InvalidRequestError

    content = _read(options.file)
    async with open_admin(options) as admin:
        try:
            report = await admin.import_definitions(
                content,
                virtual_host=options.vhost or "",
                validate_only=options.dry_run,
                partial=options.partial,
            )
        except InvalidRequestError as error:
            raise exits.CommandError(f"{_shown_name(options.file)}: {error.message}") from None
    items = [item._asdict() for item in report.items]
    rows = sorted(items, key=lambda item: _OUTCOMES.index(item["outcome"]))
    show(options, {"applied": report.applied, "items": items}, [Table(rows, _COLUMNS)])
    if options.output == "table":
        say(_summary(report, is_dry_run=options.dry_run))
    if report.obstacles and not report.applied:
        blocking = counted(len(report.obstacles), "item")
        complain(f"{blocking} cannot be loaded: change the file, or load the rest with --partial")
    return _exit_code(report)


def _read(path: str) -> bytes:
    if path == "-":
        content = sys.stdin.buffer.read(DEFINITIONS_BYTES_MAX + 1)
    else:
        with open(path, "rb") as file:
            content = file.read(DEFINITIONS_BYTES_MAX + 1)
    if len(content) > DEFINITIONS_BYTES_MAX:
        raise exits.CommandError(f"{_shown_name(path)}: {TOO_LARGE}")
    return content


def _shown_name(path: str) -> str:
    return "stdin" if path == "-" else path


def _summary(report: DefinitionsReport, *, is_dry_run: bool) -> str:
    counts = Counter(item.outcome for item in report.items)
    listed = ", ".join(f"{outcome} {counts[outcome]}" for outcome in _OUTCOMES if counts[outcome])
    if report.applied:
        state = "imported in part" if report.obstacles else "imported"
    else:
        state = "dry run, nothing was changed" if is_dry_run else "nothing was changed"
    return f"{state}: {listed or 'no entries'}"


def _exit_code(report: DefinitionsReport) -> int:
    causes = {item.cause for item in report.obstacles}
    if not causes:
        return exits.OK
    if report.applied:
        return exits.PARTLY
    if causes == {"permission"}:
        return exits.DENIED
    return exits.UNREACHABLE if causes == {"unavailable"} else exits.FAILED


async def _export(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        content = await admin.export_definitions(virtual_host=options.vhost or "")
    _write(options.file, content)
    return exits.OK


def _write(path: str, content: str) -> None:
    if path == "-":
        say(content)
        return
    with open(path, "w", encoding="utf-8") as file:
        file.write(content)
