"""`odradek acl`: list, add, delete ACLs."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from odradek.client.cli import exits
from odradek.client.cli.arguments import name_checks
from odradek.client.cli.arguments.name_checks import NameProblem
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.confirming import add_yes, confirm, is_shown
from odradek.client.cli.output.printing import say, show_rows
from odradek.client.cli.parsing import CommandParser, Verbs, completes
from odradek.client.text.wording import counted

if TYPE_CHECKING:
    from odradek.client.descriptions import Acl

_COLUMNS: Final = ("principal", "operation", "resource_type", "resource_name", "prefixed", "deny", "host")
_OPERATIONS: Final = (
    *("all", "read", "write", "create", "delete", "alter", "describe", "cluster_action", "describe_configs"),
    *("alter_configs", "idempotent_write", "create_tokens", "describe_tokens", "two_phase_commit"),
)
_RESOURCES: Final = {
    "topic": "topic",
    "group": "group",
    "transactional_id": "transaction",
    "user": "",
    "delegation_token": "",
}
"""The resource types, each with the kind of name that shell completion offers for it."""
_CONFIGS: Final = ("describe_configs", "alter_configs")
_CHECKED: Final = {
    "topic": ("read", "write", "create", "delete", "alter", "describe", *_CONFIGS),
    "group": ("read", "delete", "describe", *_CONFIGS),
    "transactional_id": ("write", "describe", "two_phase_commit"),
    "user": ("create_tokens", "describe_tokens"),
    "delegation_token": ("describe",),
    "cluster": ("create", "delete", "alter", "describe", "cluster_action", "idempotent_write", *_CONFIGS),
}
"""The operations that a request can need on each type of resource."""
_IMPLY_DESCRIBE: Final = ("read", "write", "delete", "alter")
_ROLES: Final = {
    "producer": {"topic": ("write", "describe", "create"), "transactional_id": ("write", "describe")},
    "consumer": {"topic": ("read", "describe"), "group": ("read",)},
}
"""The operations that --producer and --consumer grant, as in `kafka-acls`."""
_EXAMPLES: Final = """\
  odradek acl add alice --producer --topic orders
  odradek acl add bob --consumer --topic orders --group billing
  odradek acl add User:ops --operation describe --cluster
  odradek acl add '*' --deny --operation delete --topic prod. --prefixed"""

_DETAILS: Final = {
    "add": """\
An ACL matches a user, topic or group by its exact name, and * is a wildcard only when it stands
alone. The command rejects names that can never match, and warns about names that look mistyped.
Write `--topic prod --prefixed` instead of `--topic 'prod*'`, and repeat an option instead of
listing names with commas.

The values of --operation stand for these actions:

  all               every operation
  read              read a topic, or consume in a group or queue
  write             write to a topic, or use a transactional id
  create            create topics
  delete            delete topics, records or groups
  alter             add partitions; with --cluster, also set ANY password and grant ANY permission
  describe          see that a resource exists, and view its state
  describe_configs  view settings
  alter_configs     change settings
  cluster_action    act as a node; NEVER grant this to an application
  idempotent_write  start an idempotent producer; write on any topic allows this too
  create_tokens     create delegation tokens (temporary passwords) for the user in --user
  describe_tokens   list the delegation tokens of the user in --user
  two_phase_commit  nothing; Odradek accepts this name for compatibility with Kafka""",
}


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser, _DETAILS)
    listing = verbs.add("list", _list, "list ACLs", output=True)
    listing.add_argument(
        "principal", nargs="?", type=_principal, metavar="PRINCIPAL", help="list only this user's ACLs"
    )
    add = verbs.add(
        "add", _add, "add ACLs that allow or deny a user actions such as reading a topic", examples=_EXAMPLES
    )
    delete = verbs.add("delete", _delete, "delete ACLs; give the same arguments as you gave to `acl add`")
    add_yes(delete)
    _acl_arguments(add, delete)


def _acl_arguments(*verbs: CommandParser) -> None:
    for verb in verbs:
        verb.add_argument(
            "principal",
            type=_principal,
            metavar="PRINCIPAL",
            help="the user, such as alice or User:alice; * means everyone",
        )
        verb.add_argument(
            "--operation",
            type=_operation,
            choices=_OPERATIONS,
            action="append",
            default=[],
            metavar="NAME",
            help="the action to allow or deny, such as read or write; `acl add --help` explains all values; repeatable",
        )
        verb.add_argument(
            "--producer",
            action="store_true",
            help="the permissions that a producer needs: to write to, view and create each --topic, and to"
            " use and view each --transactional-id",
        )
        verb.add_argument(
            "--consumer",
            action="store_true",
            help="the permissions that a consumer needs: to read and view each --topic, and to consume in each --group",
        )
        for kind, words in _RESOURCES.items():
            flag = f"--{kind.replace('_', '-')}"
            resource = (
                "the delegation tokens (temporary passwords) of this user"
                if kind == "user"
                else f"this {kind.replace('_', ' ')}"
            )
            completes(
                verb.add_argument(
                    flag,
                    action="append",
                    default=[],
                    metavar="NAME",
                    help=f"apply the ACL to {resource}, or to all with *; repeatable",
                ),
                words,
            )
        verb.add_argument(
            "--cluster",
            action="store_const",
            const=["kafka-cluster"],
            default=[],
            help="apply the ACL to cluster-wide actions, such as managing users or viewing metrics",
        )
        verb.add_argument(
            "--prefixed",
            action="store_true",
            help="treat resource names as prefixes, so that `--topic shop` covers all topics that start with shop",
        )
        verb.add_argument(
            "--deny", action="store_true", help="deny instead of allow; a deny overrides any allow"
        )
        verb.add_argument(
            "--host",
            default="*",
            metavar="IP",
            help="apply the ACL only to clients at this IP address, or in a range such as 10.0.0.0/8",
        )


def _operation(text: str) -> str:
    """Accept an operation as Kafka's tools and the manual spell it too, such as DescribeConfigs."""
    letters = text.lower().replace("_", "").replace("-", "")
    return next((one for one in _OPERATIONS if one.replace("_", "") == letters), text)


def _principal(text: str) -> str:
    if not text:
        raise argparse.ArgumentTypeError("it is empty")
    return text if ":" in text else f"User:{text}"


def _acls(options: argparse.Namespace) -> list[Acl]:
    from odradek.client.descriptions import Acl

    roles = [needs for role, needs in _ROLES.items() if getattr(options, role)]
    if not (roles or options.operation):
        raise exits.usage("give --operation, --producer or --consumer")
    acls = []
    for kind in (*_RESOURCES, "cluster"):
        operations = [*options.operation, *(one for needs in roles for one in needs.get(kind, ()))]
        if getattr(options, kind) and not operations:
            raise exits.usage(f"--{kind.replace('_', '-')} is not a part of this role: give --operation")
        is_prefixed = options.prefixed and kind != "cluster"
        acls += [
            Acl(options.principal, operation, kind, name, is_prefixed, options.deny, options.host)
            for name in getattr(options, kind)
            for operation in operations
        ]
    if not acls:
        raise exits.usage("give a resource, such as --topic NAME")
    return list(dict.fromkeys(acls))


def _check_operations(acls: list[Acl]) -> Iterator[NameProblem]:
    """Find ACLs whose operation does not apply to their resource type: a warning, or an error if all are like that."""
    odd = [acl for acl in acls if acl.operation not in ("all", *_CHECKED[acl.resource_type])]
    for acl in odd:
        known = _CHECKED[acl.resource_type]
        text = f"a {acl.resource_type.replace('_', ' ')} has no operation {acl.operation}, only {', '.join(known)}"
        if not acl.deny and acl.operation in _IMPLY_DESCRIBE and "describe" in known:
            yield NameProblem(f"{text}. This ACL allows only describe")
        else:
            yield NameProblem(text, len(odd) == len(acls))


async def _list(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        acls = [acl async for acl in admin.list_acls(options.principal or "")]
    show_rows(options, [acl._asdict() for acl in acls], _COLUMNS)
    name_checks.warn(one for acl in acls for one in name_checks.check_acl(acl) if one.is_certain)
    if options.principal and not acls:
        name_checks.warn([name_checks.check_principal(options.principal)])
    return exits.OK


async def _add(options: argparse.Namespace) -> int:
    acls = _acls(options)
    name_checks.refuse_or_warn(
        [*(one for acl in acls for one in name_checks.check_acl(acl)), *_check_operations(acls)]
    )
    async with open_admin(options) as admin:
        await admin.create_acls(acls)
    say(f"{options.principal}: {counted(len(acls), 'ACL')} added")
    return exits.OK


async def _delete(options: argparse.Namespace) -> int:
    """Delete ACLs. Their names are not validated first, because other tools may have stored invalid ones."""
    from odradek.client.cli.output.rendering import Table

    acls = _acls(options)
    async with open_admin(options) as admin:
        if is_shown(options):
            confirm(options, Table([acl._asdict() for acl in acls], _COLUMNS), "Delete these ACLs?")
        deleted = await admin.delete_acls(acls)
    name_checks.warn(one for acl in acls if acl not in deleted for one in name_checks.check_acl(acl))
    if not deleted:
        raise exits.CommandError(
            f"{options.principal} has no such ACL: see odradek acl list", exits.NOT_FOUND
        )
    say(f"{options.principal}: {counted(len(deleted), 'ACL')} deleted")
    return exits.OK
