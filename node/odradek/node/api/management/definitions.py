"""Handles the routes under `definitions`. The package `definitions` has their rules and permissions."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from http import HTTPStatus
from typing import Final

from odradek.node.api.management import errors
from odradek.node.api.management.answer import DONE, LongAnswer, ShortAnswer, array_parts, encode
from odradek.node.api.management.call import ManagementCall
from odradek.node.api.management.errors import ManagementError
from odradek.node.calls.call import CallError
from odradek.node.definitions.exporting import export_definitions
from odradek.node.definitions.importing import import_file
from odradek.node.definitions.plan import EntryOutcome, ImportOptions, ObstacleCause, Report
from odradek.node.definitions.reading.errors import UnreadableError

_PARAMETERS: Final = ("dry-run", "partial", "report")
_OBSTACLES_NAMED_MAX: Final = 100

log = logging.getLogger(__name__)


async def get_definitions(call: ManagementCall) -> LongAnswer:
    try:
        return LongAnswer(iter(await export_definitions(call.node, call.context, call.listed_vhost)))
    except CallError as failure:
        raise errors.unavailable(str(failure)) from None


async def post_definitions(call: ManagementCall) -> ShortAnswer | LongAnswer:
    _check_parameters(call)
    options = ImportOptions(
        call.listed_vhost, is_dry_run=call.flag("dry-run"), is_partial=call.flag("partial")
    )
    try:
        report = await import_file(call.node, call.context, call.body, options)
    except UnreadableError as error:
        raise errors.bad_request(str(error)) from None
    if any(map(call.flag, _PARAMETERS)):
        return LongAnswer(_report_parts(report))
    if report.obstacles:
        raise _refusal(report)
    if report.counts[EntryOutcome.SKIPPED]:  # RabbitMQ's response has no body that could say so
        text = "definitions from %s are imported: %s. With ?report=true, the response says why entries are skipped"
        log.warning(text, call.context.client_host, report.summary())
    return DONE


def _check_parameters(call: ManagementCall) -> None:
    """Refuse a misspelt dry run, which would otherwise be a real import."""
    for name, value in call.query.items():
        is_misspelt = name not in _PARAMETERS and "dry" in name.lower()
        if is_misspelt or (name in _PARAMETERS and value not in ("true", "false")):
            raise errors.bad_request("the parameters are dry-run=true, partial=true and report=true")


def _report_parts(report: Report) -> Iterator[str]:
    yield f'{{"applied":{encode(report.is_applied)},"items":'
    yield from array_parts(item.to_json() for item in report.items)
    yield "}"


def _refusal(report: Report) -> ManagementError:
    state = "the import is incomplete" if report.is_applied else "nothing was imported"
    lines = [f"{state} ({report.summary()})", *map(str, report.obstacles[:_OBSTACLES_NAMED_MAX])]
    if len(report.obstacles) > _OBSTACLES_NAMED_MAX:
        lines.append("with ?dry-run=true, the response lists all entries")
    reason = "\n".join(lines)
    causes = {item.verdict.cause for item in report.obstacles}
    if causes == {ObstacleCause.PERMISSION}:
        return errors.not_permitted(reason)
    return ManagementError(
        HTTPStatus.SERVICE_UNAVAILABLE if causes == {ObstacleCause.UNAVAILABLE} else HTTPStatus.BAD_REQUEST,
        reason,
    )
