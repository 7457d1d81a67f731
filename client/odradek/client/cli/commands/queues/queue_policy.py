"""`odradek queue policy`: list, set, delete."""

from __future__ import annotations

import argparse
import json
from typing import Any, Final

from odradek.client.cli import exits
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.printing import complain, say, show
from odradek.client.cli.output.rendering import Table
from odradek.client.cli.parsing import CommandParser, Verbs, argument
from odradek.client.cli.running import each

_KINDS: Final = ("all", "queues", "classic_queues", "quorum_queues", "exchanges")
_PRIORITIES: Final = range(-(2**31), 2**31)
_COLUMNS: Final = ("virtual_host", "name", "pattern", "apply_to", "priority", "definition")
_DETAILS: Final = {
    "set": """\
The policy acts at once on the existing queues and exchanges of AMQP (RabbitMQ) clients, and on
those that are declared later. Of the policies that match a name, only the one with the highest
priority applies. A length limit or an expiry can delete messages that are already stored.""",
    "delete": "The queues and exchanges of a deleted policy get the next policy that matches them, if any.",
}


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser, _DETAILS)
    listing = verbs.add("list", _list, "list policies", output=True)
    listing.add_argument("--vhost", default="", help="list only the policies of this virtual host")
    _fill_set(verbs)
    delete = verbs.add("delete", _delete, "delete policies")
    delete.add_argument("names", nargs="+", metavar="NAME", help="the names of the policies")
    _add_vhost(delete)


def _fill_set(verbs: Verbs) -> None:
    example = (
        """  odradek queue policy set short-lived '^events\\.' '{"message-ttl": 60000}' --apply-to queues"""
    )
    parser = verbs.add("set", _set, "create a policy, or change one with --replace", examples=example)
    parser.add_argument("name", metavar="NAME", help="the policy's name")
    parser.add_argument(
        "pattern",
        metavar="PATTERN",
        help="a regular expression, which may match any part of a name; '.*' matches every name",
    )
    parser.add_argument(
        "definition", type=argument(_definition), metavar="DEFINITION", help="the options, as a JSON object"
    )
    parser.add_argument(
        "--apply-to", choices=_KINDS, default="all", help="what the policy is for; default: all"
    )
    parser.add_argument(
        "--priority", type=argument(_priority), default=0, metavar="N", help="the highest wins; default: 0"
    )
    parser.add_argument(
        "--replace", action="store_true", help="replace the policy of this name, with all its options"
    )
    _add_vhost(parser)


def _add_vhost(parser: CommandParser) -> None:
    parser.add_argument("--vhost", type=argument(_vhost), default="/", help="the virtual host; default: /")


def _vhost(text: str) -> str:
    if not text:  # usually an unset shell variable, and the default may be another team's
        raise ValueError("the virtual host is empty")
    return text


def _definition(text: str) -> dict[str, Any]:
    expected = """expected a JSON object such as '{"message-ttl": 60000}'"""
    try:
        definition = json.loads(text)
    except ValueError as error:
        raise ValueError(f"{expected}: {error}") from None
    if not isinstance(definition, dict):
        raise ValueError(expected)
    return definition


def _priority(text: str) -> int:
    if not text.removeprefix("-").isdecimal() or int(text) not in _PRIORITIES:
        raise ValueError(f"expected a whole number from {_PRIORITIES[0]} to {_PRIORITIES[-1]}")
    return int(text)


async def _list(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        policies = [one._asdict() async for one in admin.list_policies(options.vhost)]
    rows = [one | {"definition": json.dumps(one["definition"])} for one in policies]
    show(options, policies, [Table(rows, _COLUMNS)])
    return exits.OK


async def _set(options: argparse.Namespace) -> int:
    from odradek.client.policies import AmqpPolicy

    policy = AmqpPolicy(
        name=options.name,
        pattern=options.pattern,
        definition=options.definition,
        apply_to=options.apply_to,
        priority=options.priority,
        virtual_host=options.vhost,
    )
    async with open_admin(options) as admin:
        notes = await admin.set_policy(policy, replace=options.replace)
    for note in notes:
        complain(note)
    say(f"{policy.name}: set")
    return exits.OK


async def _delete(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:

        async def delete(name: str) -> str:
            await admin.delete_policy(name, virtual_host=options.vhost)
            return f"{name}: deleted"

        return await each(options.names, delete)
