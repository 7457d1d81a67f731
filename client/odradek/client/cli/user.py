"""`odradek user`: list, set, delete SCRAM users."""

from __future__ import annotations

import argparse
import os
import sys

from odradek.client.cli import exits, objections
from odradek.client.cli.commands import CommandParser, Verbs, each, open_admin, say, show_rows
from odradek.client.cli.confirming import add_yes, confirm, is_shown
from odradek.client.cli.credentials import ask_password, secret_in
from odradek.proto import text_files


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser)
    verbs.add("list", _list, "list the users that have SCRAM credentials", output=True)
    change = verbs.add(
        "set",
        _set,
        "create a user or change its password, which is asked for or read from stdin",
        examples="  odradek user set alice\n  odradek user set alice < alice.password",
    )
    change.add_argument("name", metavar="NAME")
    delete = verbs.add("delete", _delete, "delete users; their ACLs and quotas stay")
    delete.add_argument("names", nargs="+", metavar="NAME")
    add_yes(delete)


async def _list(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        rows = [{"name": one.name, "mechanisms": list(one.mechanisms)} async for one in admin.list_users()]
    show_rows(options, rows, ("name", "mechanisms"))
    return exits.OK


async def _set(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        objection = objections.to_user(options.name)
        if objection and options.name not in [one.name async for one in admin.list_users()]:
            is_principal = objections.without_type(options.name) != options.name
            objections.refuse_or_warn([objection._replace(is_certain=is_principal)])
        await admin.set_user(options.name, _new_password(options.name))
    say(f"{options.name}: password set")
    return exits.OK


def _new_password(name: str) -> str:
    if os.isatty(0):
        password = ask_password(f"New password of {name}: ")
        if password != ask_password("The same again: "):
            raise exits.CommandError("the passwords differ: nothing was changed")
    else:
        password = secret_in(text_files.decode(sys.stdin.buffer.read()), "stdin")
    if not password or "\n" in password:
        raise exits.usage("expected the password as one line on stdin")
    return password


async def _delete(options: argparse.Namespace) -> int:
    from odradek.client.cli.rendering import Table

    async with open_admin(options) as admin:
        if is_shown(options):
            confirm(
                options, Table([{"name": name} for name in options.names], ("name",)), "Delete these users?"
            )

        async def delete(name: str) -> str:
            await admin.delete_user(name)
            return f"{name}: deleted"

        return await each(options.names, delete)
