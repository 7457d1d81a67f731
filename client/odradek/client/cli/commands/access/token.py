"""`odradek token`: create, list, renew, delete delegation tokens."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Any

from odradek.client.cli import exits
from odradek.client.cli.arguments.times import format_time_ms
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.confirming import add_yes, confirm, is_shown
from odradek.client.cli.output.printing import show, show_rows
from odradek.client.cli.parsing import CommandParser, Verbs, argument
from odradek.client.cli.running import each
from odradek.client.text.quantities import parse_duration_with_unit_ms

if TYPE_CHECKING:
    from odradek.client.descriptions import DelegationToken

_COLUMNS = ("id", "owner", "renewers", "expires", "expires_at_latest")
_TIME_MS_MAX = 253_402_300_799_000
"""The end of the year 9999, after which a time cannot be written as a date."""


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser)
    create = verbs.add(
        "create",
        _create,
        "create a token, and print its id and password",
        output=True,
        examples="  odradek token create --lifetime 12h --renewer scheduler",
    )
    create.add_argument(
        "--owner",
        default="",
        type=_principal,
        metavar="USER",
        help="the user that the token authenticates as; default: you",
    )
    create.add_argument(
        "--renewer", action="append", default=[], type=_principal, metavar="USER",
        help="another user who may renew and delete the token; repeatable",
    )  # fmt: skip
    create.add_argument(
        "--lifetime", default=0, type=argument(_duration_ms), metavar="DURATION",
        help="the token's maximum lifetime, including renewals; the setting"
        " delegation.token.max.lifetime.ms is both the default and the highest value",
    )  # fmt: skip
    verbs.add(
        "list",
        _list,
        "list the tokens that you own, created or may renew, and those that an ACL lets you view",
        output=True,
    )
    renew = verbs.add(
        "renew",
        _renew,
        "keep tokens valid for another day (delegation.token.expiry.time.ms), up to their maximum lifetime",
    )
    renew.add_argument("ids", nargs="+", metavar="ID", help="ids of tokens")
    delete = verbs.add("delete", _delete, "revoke tokens")
    delete.add_argument("ids", nargs="+", metavar="ID", help="ids of tokens")
    add_yes(delete)


def _principal(text: str) -> str:
    return text if not text or text.startswith("User:") else f"User:{text}"


def _duration_ms(text: str) -> int:
    return min(parse_duration_with_unit_ms(text), _TIME_MS_MAX)


def _time(time_ms: int) -> str:
    return format_time_ms(min(time_ms, _TIME_MS_MAX))


def _row(token: DelegationToken) -> dict[str, Any]:
    values = (
        token.token_id,
        token.owner,
        list(token.renewers),
        *map(_time, (token.expiry_time_ms, token.max_time_ms)),
    )
    return dict(zip(_COLUMNS, values, strict=True))


async def _create(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.rendering import properties

    async with open_admin(options) as admin:
        token, password = await admin.create_token(
            owner=options.owner, renewers=options.renewer, max_lifetime_ms=options.lifetime
        )
    data = _row(token) | {"password": password}
    show(options, data, [properties(data)])
    return exits.OK


async def _list(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        rows = [_row(one) async for one in admin.list_tokens()]
    show_rows(options, rows, _COLUMNS)
    return exits.OK


async def _renew(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:

        async def renew(token_id: str) -> str:
            return f"{token_id}: expires at {_time(await admin.renew_token(token_id))}"

        return await each(options.ids, renew)


async def _delete(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.rendering import Table

    async with open_admin(options) as admin:
        if is_shown(options):
            rows = [_row(one) async for one in admin.list_tokens() if one.token_id in options.ids]
            confirm(options, Table(rows, _COLUMNS), "Delete these tokens?")

        async def delete(token_id: str) -> str:
            await admin.delete_token(token_id)
            return f"{token_id}: deleted"

        return await each(options.ids, delete)
