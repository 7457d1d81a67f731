"""`odradek user`: list, set, delete SCRAM users, close a user's connections, and manage access keys."""

from __future__ import annotations

import argparse
import sys
from typing import TYPE_CHECKING, Final

from odradek.client.cli import exits
from odradek.client.cli.arguments import name_checks
from odradek.client.cli.commands.access import user_key
from odradek.client.cli.connecting.credentials import ask_password
from odradek.client.cli.connecting.target import open_admin, target_of
from odradek.client.cli.output.confirming import add_yes, confirm, is_shown
from odradek.client.cli.output.printing import complain, say, show_rows
from odradek.client.cli.parsing import CommandParser, Verbs
from odradek.client.cli.running import each
from odradek.client.connecting.credentials import secret_in
from odradek.client.text.wording import counted
from odradek.common import text_files
from odradek.common.windows import is_terminal

if TYPE_CHECKING:
    from odradek.client.admin import Admin

_FEW_USERS: Final = 5

_DETAILS: Final = {
    "set": """\
The password works with both authentication mechanisms, SCRAM-SHA-256 and SCRAM-SHA-512.""",
    "disconnect": """\
The command closes connections of Kafka, AMQP, SQS and SNS clients, gRPC streams, console sessions,
and connections between nodes. Clients whose credentials are still valid connect again, so first
change the password. The command names each node that has not confirmed, and then exits with 5.""",
    "delete": """\
If the name can still be used in another way, such as with a certificate, its denials and quotas stay.

If you delete a super user (a user with every permission), the command warns when at most five super
users with a password remain. Deleting your own user could lock everyone out. In a script, that
deletion therefore needs --yes, unless the command can confirm that another super user remains.""",
}


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser, _DETAILS)
    verbs.add("list", _list, "list the users whose passwords the cluster stores (SCRAM users)", output=True)
    change = verbs.add(
        "set",
        _set,
        "create a user or change its password, which is asked for or read from stdin",
        examples="  odradek user set alice\n  odradek user set alice < alice.password",
    )
    change.add_argument("name", metavar="NAME", help="the user's name")
    delete = verbs.add(
        "delete",
        _delete,
        "delete users with their ACLs, quotas, keys and tokens, and close their connections",
    )
    delete.add_argument("names", nargs="+", metavar="NAME", help="names of users")
    add_yes(delete)
    disconnect = verbs.add("disconnect", _disconnect, "close a user's connections on all nodes")
    disconnect.add_argument("name", metavar="NAME", help="the user's name")
    verbs.add_filled(
        "key", "create, list or delete access keys, with which clients of SQS and SNS log in", user_key.fill
    )


async def _list(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        rows = [{"name": one.name, "mechanisms": list(one.mechanisms)} async for one in admin.list_users()]
    show_rows(options, rows, ("name", "mechanisms"))
    return exits.OK


async def _set(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        problem = name_checks.check_user(options.name)
        if problem and options.name not in [one.name async for one in admin.list_users()]:
            is_principal = name_checks.without_type(options.name) != options.name
            name_checks.refuse_or_warn([problem._replace(is_certain=is_principal)])
        await admin.set_user(options.name, _new_password(options.name))
    say(f"{options.name}: password set")
    return exits.OK


async def _disconnect(options: argparse.Namespace) -> int:
    name = name_checks.without_type(options.name)
    async with open_admin(options) as admin:
        nodes = await admin.disconnect_user(name)
    failed = [node for node in nodes if node.problem]
    closed = counted(sum(node.closed for node in nodes), "connection")
    say(f"{name}: closed {closed}; {len(nodes) - len(failed)} of {counted(len(nodes), 'node')} confirmed")
    for node in failed:
        complain(f"{name} may still be connected to node {node.node_id}: {node.problem}")
    return exits.PARTLY if failed else exits.OK


def _new_password(name: str) -> str:
    if is_terminal(0):
        password = ask_password(f"New password of {name}: ")
        if password != ask_password("The same again: "):
            raise exits.CommandError("the passwords differ: nothing was changed")
    else:
        password = secret_in(text_files.read_stream(sys.stdin.buffer, "stdin"), "stdin")
    if not password or "\n" in password:
        raise exits.usage("expected the password as one line on stdin")
    return password


async def _super_users(admin: Admin) -> set[str]:
    """Return the super users that can log in with SCRAM; without an authorizer, all who can. Raises OdradekError."""
    from odradek.client.topic_descriptions import ConfigResource
    from odradek.proto.kafka.config_types import trim

    node = ConfigResource.node((await admin.get_cluster()).answered_by)
    settings = {one.name: one.value or "" async for one in admin.list_configs(node)}
    enabled = ",".join(value for name, value in settings.items() if name.endswith("sasl.enabled.mechanisms"))
    principals = {trim(one) for one in settings.get("super.users", "").split(";")}
    return {
        one.name
        async for one in admin.list_users()
        if any(mechanism in enabled for mechanism in one.mechanisms)
        and (f"User:{one.name}" in principals or not settings.get("authorizer.class.name"))
    }


async def _lockout(admin: Admin, names: set[str], own: str | None) -> tuple[str, bool]:
    """Check whether deleting the users `names` leaves a super user who can log in. Returns a warning (or ""), and
    whether everybody may be locked out. `own` is the user that runs the command."""
    from odradek.client.errors import OdradekError

    way_back = "until a controller restarts with odradek.scram.recovery.users (docs/operate/recovery.md)."
    try:
        able = await _super_users(admin)
    except OdradekError as error:
        unknown = (
            f"The command could not check whether a super user remains ({error}). Without one, nobody can"
            f" set passwords {way_back}"
        )
        return (unknown, True) if own in names else ("", False)
    gone, kept = ", ".join(sorted(able & names)), sorted(able - names)
    if not kept and (gone or own in names):
        return (
            f"Without {gone or own} no super user has a SCRAM password. Unless one logs in another way, nobody can"
            f" set passwords {way_back}"
        ), own in names
    if gone and len(kept) <= _FEW_USERS:
        return (
            f"Of the users who may do everything, only {', '.join(kept)} will have a SCRAM password. Make sure that"
            f" somebody knows one, and that no node logs in as {gone}."
        ), False
    return "", False


async def _delete(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.rendering import Table

    async with open_admin(options) as admin:
        security = target_of(options).security
        warning, is_last = await _lockout(admin, {*options.names}, security.username if security else None)
        if is_last and not is_shown(options):
            raise exits.CommandError(f"{warning} Nothing was changed: --yes deletes without a question")
        if warning and (options.yes or not is_shown(options)):
            complain(f"warning: {warning}")
        if is_shown(options):
            question = f"{warning}\nDelete these users?".lstrip()
            confirm(options, Table([{"name": name} for name in options.names], ("name",)), question)

        async def delete(name: str) -> str:
            await admin.delete_user(name)
            return f"{name}: deleted"

        return await each(options.names, delete)
