"""`odradek config`: list, get, set, delete settings of a topic, a group, a node or all nodes, and log levels."""

from __future__ import annotations

import argparse
import re
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from odradek.client.cli import exits
from odradek.client.cli.arguments.setting_values import parse_settings
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.confirming import add_yes
from odradek.client.cli.output.printing import complain, say, show_rows
from odradek.client.cli.parsing import CommandParser, Verbs, argument, completes

if TYPE_CHECKING:
    from odradek.client.admin import Admin
    from odradek.client.topic_descriptions import Config, ConfigResource

_EXAMPLES = """\
  odradek config list topic:orders
  odradek config get cluster log.retention.ms
  odradek config set node:1 log.retention.ms=7d log.retention.bytes=10GiB
  odradek config set group:billing consumer.session.timeout.ms=60000
  odradek config set loggers:1 odradek.node.replication=DEBUG
  odradek config delete topic:orders retention.ms"""
_RESOURCES = "topic:NAME, group:ID, node:ID, loggers:NODE, client-metrics:NAME or cluster"
_OF_LISTENER = re.compile(r"^listener\.name\.[^.]+\.([^.]+\.(?=sasl\.|connections\.))?")

_DETAILS: Final = {
    "set": """\
Durations accept the units ms, s, min, h, d and w. Sizes accept KiB, MiB, GiB and TiB, or kB, MB, GB
and TB for powers of 1000. Ambiguous values are rejected, such as a retention of 6m, which could
mean minutes or months.

If the change would delete existing records, as a lower retention can, the command asks first. In a
script, it then needs --yes. The same holds for `config delete` and `topic alter-config`.""",
}


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser, _DETAILS)
    listing = verbs.add(
        "list",
        _list,
        "list settings with their values, and where each value was set",
        output=True,
        examples=_EXAMPLES,
    )
    _resource(listing)
    listing.add_argument(
        "-c", "--changed", action="store_true", help="only settings that differ from the defaults"
    )
    listing.add_argument("--docs", action="store_true", help="explain each setting")
    get = verbs.add("get", _get, "print the values of settings", output=True)
    _resource(get)
    get.add_argument("names", nargs="+", metavar="NAME", help="names of settings")
    change = verbs.add("set", _set, "change settings; if one new value is rejected, no setting changes")
    _resource(change)
    change.add_argument(
        "settings", nargs="+", metavar="NAME=VALUE", help="the settings with their new values"
    )
    change.add_argument("--dry-run", action="store_true", help="check the change, but do not make it")
    add_yes(change)
    delete = verbs.add("delete", _delete, "reset settings to their defaults")
    _resource(delete)
    delete.add_argument("names", nargs="+", metavar="NAME", help="names of settings")
    delete.add_argument("--dry-run", action="store_true", help="check the change, but do not make it")
    add_yes(delete)


def _resource(parser: CommandParser) -> None:
    completes(
        parser.add_argument(
            "resource",
            metavar="RESOURCE",
            type=argument(parse_resource),
            help="what the settings apply to: topic:NAME, group:ID, node:ID, cluster (defaults for all"
            " nodes), loggers:NODE (a node's log levels) or client-metrics:NAME (a rule that asks"
            " clients to report their metrics)",
        ),
        "resource",
    )


def parse_resource(text: str) -> tuple[str, str]:
    """Parse a resource into its type and name. `cluster` is the node with an empty name."""
    kind, found, name = text.partition(":")
    if text == "cluster":
        return "node", ""
    if kind == "client-metrics" and name:
        return "client_metrics", name
    if (
        found
        and name
        and (kind in ("topic", "group") or (kind in ("node", "broker", "loggers") and name.isdecimal()))
    ):
        return "node" if kind == "broker" else kind, name
    raise ValueError(f"{text!r} has no settings: write {_RESOURCES}")


def _of(options: argparse.Namespace) -> ConfigResource:
    from odradek.client.topic_descriptions import ConfigResource

    return ConfigResource(*options.resource)


def _row(config: Config) -> dict[str, Any]:
    return {
        "name": config.name,
        "value": config.value,
        "source": config.source,
        "read_only": config.read_only,
        "sensitive": config.sensitive,
        "documentation": config.documentation,
    }


async def _list(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        rows = [
            _row(config)
            async for config in admin.list_configs(_of(options))
            if config.source != "default" or not options.changed
        ]
    columns = ("name", "value", "source", "read_only")
    show_rows(options, rows, (*columns, "documentation") if options.docs else columns)
    return exits.OK


async def _get(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        found = {config.name: config async for config in admin.list_configs(_of(options), options.names)}
    missing = [name for name in options.names if name not in found]
    rows = [_row(found[name]) for name in options.names if name in found]
    if options.output == "table" and len(options.names) == 1 and rows:
        # The bare value, for `$(odradek config get ...)`.
        say(rows[0]["value"] or "")
    elif rows:
        show_rows(options, rows, ("name", "value", "source"))
    if missing:
        raise exits.CommandError(
            f"there is no setting {', '.join(missing)} (`odradek config list` shows all)",
            exits.PARTLY if rows else exits.NOT_FOUND,
        )
    return exits.OK


async def _set(options: argparse.Namespace) -> int:
    from odradek.client.cli.arguments.setting_warnings import update_settings, warn_of_ignored
    from odradek.client.topic_descriptions import ConfigChange

    settings = parse_settings(options.settings)
    changes = [ConfigChange(name, value) for name, value in settings.items()]
    async with open_admin(options) as admin:
        await update_settings(options, admin, _of(options), changes)
        await warn_of_ignored(admin, _of(options), settings)
        if options.resource[0] == "node":
            await _warn_of_unknown(admin, list(settings))
    for change in changes:
        say(f"{change.name}: {'could be set to' if options.dry_run else 'is now'} {change.value}")
    return exits.OK


async def _warn_of_unknown(admin: Admin, names: list[str]) -> None:
    """Warn of names that are no broker settings. As in Kafka, the cluster stores them: a tool may read them."""
    from odradek.client.errors import OdradekError
    from odradek.client.topic_descriptions import ConfigResource

    with suppress(OdradekError):  # a user may be allowed to change settings, but not to read them
        node_id = (await admin.get_cluster()).answered_by
        # A node also lists the unknown names that it stores, as sensitive and without documentation.
        listed = admin.list_configs(ConfigResource.node(node_id))
        known = {one.name async for one in listed if one.documentation or not one.sensitive}
        for name in names:
            if name not in known and _OF_LISTENER.sub("", name) not in known:
                advice = f"`odradek config list node:{node_id}` shows all"
                complain(f"warning: {name} has no effect here, because it is not a broker setting ({advice})")


async def _delete(options: argparse.Namespace) -> int:
    from odradek.client.cli.arguments.setting_warnings import update_settings
    from odradek.client.topic_descriptions import ConfigChange

    changes = [ConfigChange(name, operation="delete") for name in options.names]
    async with open_admin(options) as admin:
        unknown = await _unknown(admin, options)
        await update_settings(options, admin, _of(options), changes)
    for name in options.names:
        if name in unknown:
            complain(f"there is no setting {name} (`odradek config list` shows all)")
        else:
            say(f"{name}: {'could be reset' if options.dry_run else 'reset'} to its default")
    return exits.worst([exits.NOT_FOUND if name in unknown else exits.OK for name in options.names])


async def _unknown(admin: Admin, options: argparse.Namespace) -> set[str]:
    """Return the names that are no settings of the resource. A node deletes them without an error."""
    from odradek.client.errors import OdradekError
    from odradek.client.topic_descriptions import ConfigResource

    resources = [_of(options)]
    with suppress(OdradekError):  # a user may be allowed to change settings, but not to read them
        if options.resource == ("node", ""):  # the cluster lists only what has been set
            resources.append(ConfigResource.node((await admin.get_cluster()).answered_by))
        known = {config.name for one in resources async for config in admin.list_configs(one)}
        return {name for name in options.names if not known & {name, _OF_LISTENER.sub("", name)}}
    return set()
