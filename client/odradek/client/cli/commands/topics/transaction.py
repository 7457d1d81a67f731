"""`odradek transaction`: list, describe, abort."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Any, Final

from odradek.client.cli import exits
from odradek.client.cli.arguments.times import format_time_ms, parse_time_ms
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.confirming import add_yes, confirm, is_shown
from odradek.client.cli.output.printing import show, show_rows
from odradek.client.cli.parsing import CommandParser, Verbs, argument, completes
from odradek.client.cli.running import each, report
from odradek.common.clock import wall_ms

if TYPE_CHECKING:
    from odradek.client.descriptions import Transaction

STATES = ("empty", "ongoing", "prepare_commit", "prepare_abort", "complete_commit", "complete_abort")
_COLUMNS = ("transactional_id", "state", "started", "timeout_ms", "producer_id", "coordinator")

_DETAILS: Final = {
    "list": """\
A transaction is in one of these states:

  empty            the producer has not begun a transaction
  ongoing          the transaction has begun, and is neither committed nor aborted
  prepare_commit   the commit is decided, and is being recorded in the partitions
  prepare_abort    the abort is decided, and is being recorded in the partitions
  complete_commit  the transaction is committed in every partition
  complete_abort   the transaction is aborted in every partition""",
    "abort": """\
If the transactional id has no unfinished transaction, the command changes nothing and exits with 1.
It does the same if the transaction that it has shown you, or the one that `--started` names, ends
first. It then leaves the producer's next transaction alone.""",
}


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser, _DETAILS)
    listing = verbs.add(
        "list",
        _list,
        "list transactional ids (the names of producers that use transactions), each with its latest transaction",
        examples="  odradek transaction list --state ongoing",
        output=True,
    )
    listing.add_argument(
        "--state",
        choices=STATES,
        action="append",
        default=[],
        help="list only transactions in this state, as explained above; repeatable",
    )
    describe = verbs.add(
        "describe",
        _describe,
        "show the state of transactions, and the partitions that they write to",
        output=True,
    )
    abort = verbs.add("abort", _abort, "abort open transactions; their producers must then be restarted")
    for verb in (describe, abort):
        completes(
            verb.add_argument(
                "ids",
                nargs="+",
                metavar="TRANSACTIONAL_ID",
                help="the transactional ids, as `transaction list` shows them",
            ),
            "transaction",
        )
    abort.add_argument(
        "--started",
        type=argument(lambda text: parse_time_ms(text, wall_ms())),
        metavar="TIME",
        help="abort only the transaction that started at this time, as `transaction list` shows it",
    )
    add_yes(abort)


def _row(one: Transaction) -> dict[str, Any]:
    return {
        "transactional_id": one.transactional_id,
        "state": one.state,
        "started": None if one.start_time_ms < 0 else format_time_ms(one.start_time_ms),
        "timeout_ms": one.timeout_ms,
        "producer_id": one.producer_id,
        "producer_epoch": one.producer_epoch,
        "coordinator": one.coordinator_id,
        "has_offsets": one.has_offsets,
    }


def _details(one: Transaction) -> dict[str, Any]:
    return _row(one) | {"partitions": [f"{topic}/{partition}" for topic, partition in sorted(one.partitions)]}


async def _list(options: argparse.Namespace) -> int:
    rows: list[dict[str, Any]] = []
    code = exits.OK
    async with open_admin(options) as admin:
        try:
            async for one in admin.list_transactions(options.state):
                rows.append(_row(one))  # noqa: PERF401  rows before an error are still shown
        except Exception as error:
            if not rows:
                raise
            report(error)
            code = exits.PARTLY
    show_rows(options, rows, _COLUMNS)
    return code


async def _describe(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.rendering import properties

    described, codes = [], []
    async with open_admin(options) as admin:
        for name in options.ids:
            try:
                described.append(_details(await admin.get_transaction(name)))
                codes.append(exits.OK)
            except Exception as error:
                codes.append(report(error, name))
    if described:
        show(options, described, map(properties, described))
    return exits.worst(codes)


async def _abort(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.rendering import Table
    from odradek.client.errors import OdradekError

    async with open_admin(options) as admin:
        shown: dict[str, Transaction] = {}
        if is_shown(options):
            for name in options.ids:
                try:
                    shown[name] = await admin.get_transaction(name)
                except OdradekError as error:
                    if error.reason != "TRANSACTIONAL_ID_NOT_FOUND":  # the abort itself reports an unknown id
                        raise
            rows = [_details(one) for one in shown.values()]
            lost = Table(rows, ("transactional_id", "state", "started", "partitions"))
            confirm(options, lost, "Abort these transactions, and fence their producers?")

        async def abort(name: str) -> str:
            start_ms = options.started
            if start_ms is None and is_shown(options):
                # No transaction has the start -1, so one that began after the question is not aborted.
                start_ms = shown[name].start_time_ms if name in shown else -1
            await admin.terminate_transaction(name, start_time_ms=start_ms)
            return f"{name}: aborted, and its producer is fenced"

        return await each(options.ids, abort)
