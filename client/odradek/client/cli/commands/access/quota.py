"""`odradek quota`: list, set, delete the quotas of users, client ids and addresses."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from odradek.client.cli import exits
from odradek.client.cli.arguments import name_checks
from odradek.client.cli.arguments.name_checks import NameProblem
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.printing import say, show_rows
from odradek.client.cli.parsing import CommandParser, Verbs, argument
from odradek.common.addresses import canonical_host
from odradek.common.setting_rules import without_unit

if TYPE_CHECKING:
    from odradek.client.descriptions import QuotaEntity

_KINDS: Final = ("user", "client_id", "ip")
_DEFAULT: Final = "<default>"
_NAMES: Final = (
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
)
_EXAMPLES: Final = f"""\
  odradek quota set --user alice producer_byte_rate=10MiB request_percentage=50
  odradek quota set --ip '{_DEFAULT}' connection_creation_rate=100"""


_MEANINGS: Final = """\
The quotas limit these rates:

  producer_byte_rate        bytes per second written to each node
  consumer_byte_rate        bytes per second read from each node
  request_percentage        percentage of each node's processing time
  controller_mutation_rate  partitions created or deleted per second, in the whole cluster
  connection_creation_rate  new connections per second to each node; only with --ip

A client id is a name that an application chooses for itself when it connects."""


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser, {"set": _MEANINGS, "delete": _MEANINGS})
    verbs.add("list", _list, "list quotas", output=True)
    change = verbs.add(
        "set", _set, "set rate limits for a user, an application or an IP address", examples=_EXAMPLES
    )
    change.add_argument(
        "values",
        nargs="+",
        type=argument(_parse),
        metavar="NAME=VALUE",
        help="a quota from the list above with its limit, such as producer_byte_rate=10MiB",
    )
    delete = verbs.add("delete", _delete, "delete quotas")
    delete.add_argument(
        "names", nargs="+", choices=_NAMES, metavar="NAME", help="the quotas to remove, from the list above"
    )
    for verb in (change, delete):
        for kind, noun in zip(_KINDS, ("user", "client id", "IP address"), strict=True):
            verb.add_argument(
                f"--{kind.replace('_', '-')}",
                metavar="NAME",
                help=f"the {noun} that the quota limits; the name {_DEFAULT} stands for each {noun}"
                " that has no quota of its own",
            )


def _parse(text: str) -> tuple[str, float]:
    name, _, value = text.partition("=")
    if name not in _NAMES or not value:
        raise ValueError(f"{text!r} is not NAME=VALUE with one of the names {', '.join(_NAMES)}")
    number = without_unit(name, value.removesuffix("%") if name == "request_percentage" else value)
    try:
        return name, float(number)
    except ValueError:
        raise ValueError(f"{name} must be a number, not {value!r}") from None


async def _list(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        quotas = [quota async for quota in admin.list_quotas()]
    rows = [
        {kind: _DEFAULT if one == "" else one for kind, one in quota.entity._asdict().items()}
        | {"name": name, "value": int(value) if value.is_integer() else value}
        for quota in quotas
        for name, value in sorted(quota.values.items())
    ]
    show_rows(options, rows, (*_KINDS, "name", "value"))
    name_checks.warn(
        one for quota in quotas if _meant(quota.entity) != quota.entity for one in _problems(quota.entity)
    )
    return exits.OK


async def _set(options: argparse.Namespace) -> int:
    entity, values = _meant(_entity(options)), dict(options.values)
    name_checks.refuse_or_warn(_problems(entity))
    async with open_admin(options) as admin:
        await admin.update_quotas(entity, values)
    say(f"{', '.join(values)}: set")
    return exits.OK


async def _delete(options: argparse.Namespace) -> int:
    """Delete quotas. If no quota has the user name exactly as typed, a `User:` prefix is removed from it."""
    entity, values = _entity(options), dict.fromkeys(options.names)
    async with open_admin(options) as admin:
        if any(_problems(entity)) and entity not in [quota.entity async for quota in admin.list_quotas()]:
            entity = _meant(entity)
            name_checks.refuse_or_warn(_problems(entity))
        await admin.update_quotas(entity, values)
        if entity.ip and ":" in entity.ip:  # the node applies a quota to every spelling of an IPv6 address
            for other in [quota.entity async for quota in admin.list_quotas()]:
                if other.ip and canonical_host(other.ip) == canonical_host(entity.ip):
                    await admin.update_quotas(other, values)
    say(f"{', '.join(values)}: deleted")
    return exits.OK


def _entity(options: argparse.Namespace) -> QuotaEntity:
    from odradek.client.descriptions import QuotaEntity

    names = {kind: name for kind in _KINDS if (name := getattr(options, kind)) is not None}
    if not names or "" in names.values():
        raise exits.usage(f"give --user, --client-id or --ip, with a name or '{_DEFAULT}'")
    return QuotaEntity(**{kind: "" if name == _DEFAULT else name for kind, name in names.items()})


def _meant(entity: QuotaEntity) -> QuotaEntity:
    """Strip `User:` from the entity's user, so that quota commands accept a principal as `odradek acl` does."""
    user = name_checks.without_type(entity.user or "")
    return entity._replace(user="" if user == _DEFAULT else user) if user else entity


def _problems(entity: QuotaEntity) -> Iterator[NameProblem | None]:
    advice = f". For each one without a quota of its own, give '{_DEFAULT}'"
    if "default" in (entity.user, entity.client_id):
        yield NameProblem(f"'default' is only a name{advice}")
    if entity.user:
        yield name_checks.check_user(entity.user, advice)
    if entity.client_id:
        yield name_checks.check_name("client id", entity.client_id, advice=advice)
    if entity.ip:
        yield name_checks.check_quota_address(entity.ip)
