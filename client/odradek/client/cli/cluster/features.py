"""`odradek cluster features`: list, upgrade."""

from __future__ import annotations

import argparse
import sys

from odradek.client.cli import exits
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.confirming import add_yes, confirm, is_shown
from odradek.client.cli.output.printing import say, show_rows
from odradek.client.cli.parsing import CommandParser, Verbs, argument

_NO_WAY_BACK = "There is no way back: afterwards no node can run a release without these levels."


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser)
    verbs.add(
        "list",
        _list,
        "show each feature's current level, and the level with which a newly created cluster would start",
        output=True,
    )
    upgrade = verbs.add(
        "upgrade",
        _upgrade,
        "raise feature levels; you can then no longer downgrade to a release that does not support the new levels",
        examples="  odradek cluster features upgrade --dry-run\n  odradek cluster features upgrade group.version",
    )
    upgrade.add_argument(
        "features", nargs="*", metavar="NAME[=LEVEL]", type=argument(_parse_feature),
        help="a feature from `features list` and its new level, by default the highest. Without this"
        " argument, all features rise to the levels with which a new cluster starts",
    )  # fmt: skip
    upgrade.add_argument("--dry-run", action="store_true", help="check the change, but do not make it")
    add_yes(upgrade)


def _parse_feature(text: str) -> tuple[str, int]:
    """Parse NAME or NAME=LEVEL. The level 0 stands for the highest."""
    name, has_level, level = text.partition("=")
    if has_level and not (level.isdecimal() and len(level) < 5 and int(level) > 0):
        raise ValueError(f"{text!r} has no valid level: write NAME=1 or higher, or NAME for the highest")
    return name, int(level or 0)


async def _list(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        rows = [feature._asdict() for feature in await admin.list_features()]
    show_rows(options, rows, ("name", "level", "default_level", "max_level"))
    return exits.OK


async def _upgrade(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.rendering import Table, render

    async with open_admin(options) as admin:
        planned = await admin.upgrade_features(dict(options.features), validate_only=True)
        if not planned:
            say("nothing to raise: the cluster has these levels")
            return exits.OK
        if not options.dry_run:
            plan = Table([one._asdict() for one in planned], ("name", "old_level", "new_level"))
            if is_shown(options) and not options.yes:
                confirm(options, plan, f"{_NO_WAY_BACK} Raise them?")
            else:
                sys.stderr.write(f"{render(None, [plan], 'table')}{_NO_WAY_BACK}\n")
            await admin.upgrade_features({one.name: one.new_level for one in planned})
    for one in planned:
        done = "could be raised" if options.dry_run else "raised"
        say(f"{one.name}: {done} from {one.old_level} to {one.new_level}")
    if options.dry_run:
        say(_NO_WAY_BACK)
    return exits.OK
