"""`odradek user key`: create, list and delete the access keys with which clients of SQS and SNS log in."""

from __future__ import annotations

import argparse
import sys
from typing import TYPE_CHECKING, Any, Final

from odradek.client.cli import exits
from odradek.client.cli.arguments import name_checks
from odradek.client.cli.arguments.times import format_time_ms
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.confirming import add_yes, confirm, is_shown
from odradek.client.cli.output.printing import show, show_rows
from odradek.client.cli.parsing import CommandParser, Verbs
from odradek.client.cli.running import each

if TYPE_CHECKING:
    from odradek.client.descriptions import AccessKey

_COLUMNS: Final = ("id", "user", "created")
_DETAILS: Final = {
    "create": """\
Give the id to an AWS SDK as AWS_ACCESS_KEY_ID, and the secret as AWS_SECRET_ACCESS_KEY. The secret
is shown only once. The key has its user's permissions, and is valid until it or its user is
deleted. All nodes need the same setting delegation.token.secret.key.""",
}


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser, _DETAILS)
    create = verbs.add(
        "create",
        _create,
        "create an access key, and print its id and secret",
        output=True,
        examples="  odradek user key create shop\n  odradek user key create shop --env > shop.env",
    )
    create.add_argument("user", nargs="?", default="", metavar="USER", help="the key's user; default: you")
    create.add_argument(
        "--env", action="store_true", help="print shell commands that export the key for SDKs"
    )
    listing = verbs.add("list", _list, "list access keys, without their secrets", output=True)
    listing.add_argument(
        "user",
        nargs="?",
        default="",
        metavar="USER",
        help="only this user's keys; default: all that you may see",
    )
    delete = verbs.add("delete", _delete, "revoke access keys")
    delete.add_argument("ids", nargs="+", metavar="ID", help="ids of keys")
    add_yes(delete)


def _row(key: AccessKey) -> dict[str, Any]:
    return {"id": key.key_id, "user": key.user, "created": format_time_ms(key.create_time_ms)}


async def _create(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.rendering import properties

    async with open_admin(options) as admin:
        key, secret = await admin.create_access_key(name_checks.without_type(options.user))
    if options.env:
        sys.stdout.write(f"export AWS_ACCESS_KEY_ID={key.key_id}\nexport AWS_SECRET_ACCESS_KEY={secret}\n")
    else:
        data = _row(key) | {"secret": secret}
        show(options, data, [properties(data)])
    return exits.OK


async def _list(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        rows = [_row(one) async for one in admin.list_access_keys(name_checks.without_type(options.user))]
    show_rows(options, rows, _COLUMNS)
    return exits.OK


async def _delete(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.rendering import Table

    async with open_admin(options) as admin:
        if is_shown(options):
            rows = [_row(one) async for one in admin.list_access_keys() if one.key_id in options.ids]
            confirm(options, Table(rows, _COLUMNS), "Delete these keys?")

        async def delete(key_id: str) -> str:
            await admin.delete_access_key(key_id)
            return f"{key_id}: deleted"

        return await each(options.ids, delete)
